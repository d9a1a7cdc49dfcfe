//! The command line: runs the same commands in Java's zkCli 3.9.6 and `oxkeeper cli`, each on a new
//! server. Both output streams, their order and the exit codes must be equal. Also tests our own
//! features.
//!
//! Times, session ids and the server's port are masked. Events are compared separately, since Java
//! prints them from another thread.

mod gate;
mod interrupt;
mod search;
mod subtrees;
mod terminal;
mod watch;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, class_path, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::short_lived_java;
use oxkeeper_compat_tests::support::jdk::{LOCALE, jdk_command};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::{ChildGuard, wait_for_ok};

/// Time limit of a program.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Which command line to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cli {
    /// Java's, the reference.
    Java,
    Oxkeeper,
    /// Our `zkCli.sh`, which executes the same client.
    Script,
}

impl Cli {
    fn command(self) -> Command {
        match self {
            Cli::Java => java("WholeLines"),
            Cli::Oxkeeper => {
                let mut command = Command::new(oxkeeper_binary());
                command.arg("cli").envs([LOCALE]);
                command
            }
            Cli::Script => {
                let mut command = Command::new(workspace().join("packaging/bin/zkCli.sh"));
                command.env("OXKEEPER", oxkeeper_binary()).envs([LOCALE]);
                command
            }
        }
    }
}

fn sources() -> PathBuf {
    workspace().join("compat-tests/clients/zkcli")
}

fn script(name: &str) -> String {
    let path = sources().join(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Compiles the Java programs of `clients/zkcli` once, and returns the directory of their classes.
fn classes() -> &'static Path {
    static CLASSES: OnceLock<PathBuf> = OnceLock::new();
    CLASSES.get_or_init(|| {
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("zkcli");
        let mut compile = jdk_command("javac");
        compile.args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC", "-proc:none"]);
        compile.arg("-nowarn").arg("-d").arg(&directory);
        compile.arg("-cp").arg(class_path(Subject::Java39));
        compile.args(["OneShots.java", "WholeLines.java"].map(|name| sources().join(name)));
        let output = compile.output().expect("javac");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        directory
    })
}

fn java(class: &str) -> Command {
    let mut command = short_lived_java(Subject::Java39);
    command.args(["-Xmx256m", "-Dfile.encoding=UTF-8"]);
    // From Java 24, Netty's use of `Unsafe` in `get -x` prints a warning.
    command.arg("-Dio.netty.noUnsafe=true");
    command.arg(format!("-Dlogback.configurationFile={}", sources().join("logback.xml").display()));
    command.arg("-cp").arg(format!("{}:{}", class_path(Subject::Java39), classes().display()));
    command.arg(class);
    command
}

fn server(subject: Subject) -> Server {
    // Each run of Java keeps its connection until the JVM ends.
    let options = Options::test_defaults()
        .property("zookeeper.extendedTypesEnabled", "true")
        .line("tickTime", "2000")
        .line("maxClientCnxns", "0");
    Server::start(subject, &options)
}

fn host_port(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

/// Masks values that differ between runs.
fn masked(line: &str, server: &str) -> String {
    let line = line.trim_end().replace(server, "HOST:PORT");
    for label in ["ctime = ", "mtime = ", "ZooKeeper CLI version: 3.9."] {
        if line.starts_with(label) {
            return format!("{label}(masked)");
        }
    }
    // A session id has 15 digits; the owner of a container or TTL node has 16.
    match line.strip_prefix("ephemeralOwner = 0x") {
        Some(owner) if owner.len() == 15 => "ephemeralOwner = (a session)".to_owned(),
        _ => line,
    }
}

/// Returns whether a line belongs to Java's stack traces, or is empty, as between events.
fn is_noise(line: &str) -> bool {
    line.is_empty()
        || line == "WATCHER::"
        || line.starts_with("\tat ")
        || line.starts_with("\t... ")
        || line.starts_with("Caused by: ")
}

/// The output of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct CliOutput {
    out: Vec<String>,
    err: Vec<String>,
    events: Vec<String>,
    code: Option<i32>,
}

impl CliOutput {
    fn new(out: &str, err: &str, code: Option<i32>, server: &str) -> CliOutput {
        let lines = |text: &str| -> Vec<String> {
            text.lines().map(|line| masked(line, server)).filter(|line| !is_noise(line)).collect()
        };
        let (events, out) =
            lines(out).into_iter().partition(|line| line.starts_with("WatchedEvent "));
        CliOutput { out, err: lines(err), events, code }
    }
}

/// Reads the lines of a stream on a thread.
fn lines_of(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(stream).split(b'\n') {
            let Ok(line) = line else { break };
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                break;
            }
        }
    });
    lines
}

/// Sends a script to a program's input. `@until TEXT` waits for a line of output that begins with
/// the text.
fn run_script(mut command: Command, script: &str, server: &str) -> CliOutput {
    let mut child = ChildGuard::spawn(
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()),
    );
    let mut input = child.stdin.take().expect("input");
    let (out, err) = (
        lines_of(child.stdout.take().expect("output")),
        lines_of(child.stderr.take().expect("errors")),
    );
    let end = Instant::now() + TIMEOUT;
    let mut captured = Vec::new();
    for line in script.lines() {
        let Some(awaited) = line.strip_prefix("@until ") else {
            // Fails if the program has ended, which the exit code shows.
            let _ = writeln!(input, "{}", line.replace("@HOSTPORT@", server));
            continue;
        };
        loop {
            let Ok(line) = out.recv_timeout(end.saturating_duration_since(Instant::now())) else {
                panic!(
                    "{command:?} does not print {awaited:?}; it printed last:\n{}",
                    captured[captured.len().saturating_sub(25)..].join("\n")
                );
            };
            let is_found = line.starts_with(awaited);
            captured.push(line);
            if is_found {
                break;
            }
        }
    }
    drop(input);
    loop {
        match out.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok(line) => captured.push(line),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                panic!(
                    "{command:?} does not end; it printed last:\n{}",
                    captured[captured.len().saturating_sub(25)..].join("\n")
                )
            }
        }
    }
    let err: Vec<String> = err.iter().collect();
    let code = child.wait_for_exit().code();
    CliOutput::new(&captured.join("\n"), &err.join("\n"), code, server)
}

/// Splits a line of a script at blanks, except within quotes that begin a word.
fn split_arguments(line: &str) -> Vec<String> {
    let mut arguments = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (argument, after) = match first {
            '"' | '\'' => rest[1..].split_once(first).expect("a closing quote"),
            _ => rest.split_once(' ').unwrap_or((rest, "")),
        };
        arguments.push(argument.to_owned());
        rest = after.trim_start();
    }
    arguments
}

/// Runs zkCli once for each line and returns the output of each run.
fn one_shots(cli: Cli, server: &Server, lines: &[&str]) -> Vec<CliOutput> {
    let address = host_port(server);
    // Waits for the connection: otherwise a command without a request may end before the session is
    // open.
    let with_options = |line: &str| {
        let options = ["-server", &address, "-timeout", "60000", "-waitforconnection"];
        options
            .iter()
            .map(|argument| (*argument).to_owned())
            .chain(split_arguments(line))
            .collect::<Vec<String>>()
    };
    match cli {
        Cli::Oxkeeper | Cli::Script => {
            let run = |line: &&str| {
                let output = cli
                    .command()
                    .args(with_options(line))
                    .stdin(Stdio::null())
                    .output()
                    .expect("run oxkeeper cli");
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                CliOutput::new(
                    &text(&output.stdout),
                    &text(&output.stderr),
                    output.status.code(),
                    &address,
                )
            };
            lines.iter().map(run).collect()
        }
        Cli::Java => {
            let input: String =
                lines.iter().map(|line| with_options(line).join("\t") + "\n").collect();
            let mut command = java("OneShots");
            let mut child = ChildGuard::spawn(
                command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()),
            );
            let mut stdin = child.stdin.take().expect("input");
            let (out, err) = (
                lines_of(child.stdout.take().expect("output")),
                lines_of(child.stderr.take().expect("errors")),
            );
            stdin.write_all(input.as_bytes()).expect("lines for java");
            drop(stdin);
            let end = Instant::now() + TIMEOUT;
            let part = |stream: &Receiver<String>, number: usize| {
                let mut text = String::new();
                loop {
                    let left = end.saturating_duration_since(Instant::now());
                    let line = stream.recv_timeout(left).unwrap_or_else(|_| {
                        panic!("java stops at {:?} after:\n{text}", lines[number])
                    });
                    match line.strip_prefix(&format!("== {number} ")) {
                        Some(code) => return (text, code.parse().expect("an exit code")),
                        None => text += &(line + "\n"),
                    }
                }
            };
            let run = |number| {
                let ((out, code), (err, _)) = (part(&out, number), part(&err, number));
                CliOutput::new(&out, &err, Some(code), &address)
            };
            (0..lines.len()).map(run).collect()
        }
    }
}

/// Replaces the zxids of Stats by their rank, since expiring sessions use zxids too.
fn rank_zxids(captured: &mut [CliOutput]) {
    let zxid = |line: &str| -> Option<(String, u64)> {
        let (label, zxid) = line.split_once("Zxid = 0x")?;
        Some((label.to_owned(), u64::from_str_radix(zxid, 16).ok()?))
    };
    let shown: BTreeSet<u64> = captured
        .iter()
        .flat_map(|captured| &captured.out)
        .filter_map(|line| Some(zxid(line)?.1))
        .collect();
    for line in captured.iter_mut().flat_map(|captured| &mut captured.out) {
        if let Some((label, zxid)) = zxid(line) {
            *line =
                format!("{label}Zxid is number {} of those shown", shown.range(..=zxid).count());
        }
    }
}

fn assert_equal(what: &str, reference: &[String], oxkeeper_result: &[String]) {
    let Some(at) = (0..reference.len().max(oxkeeper_result.len()))
        .find(|&at| reference.get(at) != oxkeeper_result.get(at))
    else {
        return;
    };
    let around = |lines: &[String]| {
        lines[at.saturating_sub(6).min(lines.len())..(at + 4).min(lines.len())].join("\n")
    };
    panic!(
        "{what} differs at line {}\n- Java:\n{}\n+ ours:\n{}",
        at + 1,
        around(reference),
        around(oxkeeper_result)
    );
}

fn commands(script: &str) -> Vec<&str> {
    script.lines().filter(|line| !line.starts_with('@')).collect()
}

#[test]
fn one_shot_commands_match_zkcli() {
    let (everything, uncaught) = (script("everything.txt"), script("uncaught.txt"));
    let lines: Vec<&str> = commands(&everything).into_iter().chain(commands(&uncaught)).collect();
    let [mut reference, oxkeeper_result] = [Cli::Java, Cli::Oxkeeper].map(|cli| {
        let mut captured = one_shots(cli, &server(Subject::Oxkeeper), &lines);
        rank_zxids(&mut captured);
        for captured in &mut captured {
            // Java's runs share one JVM and see changes of later runs.
            captured.events.clear();
        }
        captured
    });

    // The intended difference: zkCli prints these failures, but exits with 0.
    for failing in [
        "setAcl -R /e/box nobody:x:r",
        "setquota -n 5 /zookeeper/quota/x",
        "setquota -n x /e/deep",
        "setquota -n 0 /e/deep",
        "setquota -b -1 /e/deep",
        "setquota -b x /e/deep",
        "setquota -N 0 /e/deep",
        "setquota -B -1 /e/deep",
        "deleteall /zookeeper/config",
        "addauth nosuch x",
    ] {
        let at = lines.iter().position(|line| *line == failing).expect(failing);
        assert_eq!(reference[at].code.replace(1), Some(0), "{failing}");
    }

    let mut differences = String::new();
    for ((line, reference), oxkeeper_result) in lines.iter().zip(&reference).zip(&oxkeeper_result) {
        if reference != oxkeeper_result {
            differences += &format!("$ {line}\n- {reference:?}\n+ {oxkeeper_result:?}\n");
        }
    }
    assert!(differences.is_empty(), "{differences}");
    let failed = reference.iter().filter(|captured| captured.code != Some(0)).count();
    assert!(
        lines.len() > 250 && failed > 100,
        "{} commands, {failed} refused: the script has become too short",
        lines.len()
    );
}

/// Runs one script in both shells, on a server of each kind.
fn compare_shell_script(name: &str, exit_code: i32) {
    let script = script(name);
    let mut all = Vec::new();
    for subject in [Subject::Oxkeeper, Subject::Java39] {
        let [reference, oxkeeper_result] = [Cli::Java, Cli::Script].map(|cli| {
            let server = server(subject);
            let mut command = cli.command();
            command.arg("-server").arg(host_port(&server));
            run_script(command, &script, &host_port(&server))
        });
        let on = |stream: &str| format!("{name} on {subject}: {stream}");
        assert_equal(&on("standard output"), &reference.out, &oxkeeper_result.out);
        assert_equal(&on("standard error"), &reference.err, &oxkeeper_result.err);
        assert_equal(&on("events"), &reference.events, &oxkeeper_result.events);
        assert_eq!(
            (reference.code, oxkeeper_result.code),
            (Some(exit_code), Some(exit_code)),
            "{name} on {subject}"
        );
        all.push(reference);
    }
    assert!(
        all.iter().all(|captured| captured.out.len() > 50 && captured.err.len() > 5),
        "{name}: too little output"
    );
}

#[test]
fn interactive_commands_match_zkcli() {
    compare_shell_script("everything.txt", 0);
}

#[test]
fn shell_builtins_watches_and_sessions_match_zkcli() {
    compare_shell_script("shell.txt", 1);
}

#[test]
fn non_interactive_shell_exits_on_an_exception() {
    let server = server(Subject::Oxkeeper);
    let script = "@until WatchedEvent state:SyncConnected\ncreate /x\ndelete -v x /x\ndelete /x\n";
    for cli in [Cli::Java, Cli::Oxkeeper] {
        let mut command = cli.command();
        command.arg("-server").arg(host_port(&server));
        let captured = run_script(command, script, &host_port(&server));
        assert_eq!(captured.code, Some(1), "{cli:?}");
        let last = captured.err.last().map(String::as_str);
        assert_eq!(
            last,
            Some(
                "Exception in thread \"main\" java.lang.NumberFormatException: For input string: \
                 \"x\""
            ),
            "{cli:?}"
        );
        // The last line was not executed.
        let output = run(&server, &["delete", "/x"]);
        assert_eq!(output.code, Some(0), "{cli:?}: {output:?}");
    }
}

#[test]
fn connection_and_argument_errors_match_zkcli() {
    let run_once = |cli: Cli, arguments: &[&str]| {
        let output = cli
            .command()
            .args(arguments)
            .stdin(Stdio::null())
            .output()
            .expect("run a command line");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CliOutput::new(
            &text(&output.stdout),
            &text(&output.stderr),
            output.status.code(),
            "no server",
        )
    };
    // Arguments, and whether the server is unreachable: then our message also contains the reason.
    let cases: &[(&[&str], bool)] = &[
        (&["-server", "127.0.0.1:1", "ls", "/"], true),
        (&["-server", "127.0.0.1:1", "version"], false),
        (&["-server", "127.0.0.1:1", "-waitforconnection", "-timeout", "500", "ls", "/"], true),
        (&["-server", "nobody.invalid:1", "get", "/a"], true),
        (&["-server", "127.0.0.1:1/bad/", "ls", "/"], false),
        (&["-server", "127.0.0.1:x", "ls", "/"], false),
        (&["-server", "", "ls", "/"], false),
        (&["-timeout", "soon", "ls", "/"], false),
        (&["-server"], false),
    ];
    for (arguments, is_unreachable) in cases {
        let (reference, mut oxkeeper_result) =
            (run_once(Cli::Java, arguments), run_once(Cli::Oxkeeper, arguments));
        let reasons =
            oxkeeper_result.err.iter().filter(|line| line.starts_with("oxkeeper cli: ")).count();
        assert!(
            !is_unreachable || reasons > 0,
            "{arguments:?} gives no reason: {oxkeeper_result:?}"
        );
        oxkeeper_result.err.retain(|line| !line.starts_with("oxkeeper cli: "));
        assert_eq!(reference, oxkeeper_result, "{arguments:?}");
    }
    let arguments = &["-client-configuration", "/no/such/file", "ls", "/"];
    let (reference, oxkeeper_result) =
        (run_once(Cli::Java, arguments), run_once(Cli::Oxkeeper, arguments));
    assert_eq!((reference.code, oxkeeper_result.code), (Some(2), Some(2)));
    assert_eq!(
        oxkeeper_result.err,
        ["Error while processing /no/such/file: No such file or directory"]
    );
}

fn run(server: &Server, arguments: &[&str]) -> CliOutput {
    let address = host_port(server);
    let output = Cli::Oxkeeper
        .command()
        .args(["-server", &address])
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .expect("run oxkeeper cli");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    CliOutput::new(&text(&output.stdout), &text(&output.stderr), output.status.code(), &address)
}

#[test]
fn json_flag_prints_results_and_errors_as_json() {
    let server = server(Subject::Java39);
    for (arguments, line) in [
        (&["create", "/j", "data"][..], r#"{"created":"/j"}"#),
        (&["create", "/j/ü", "grüße \"x\""], r#"{"created":"/j/ü"}"#),
        (&["set", "-b", "/j", "/w=="], ""),
        (&["get", "/j"], r#"{"dataBase64":"/w==","path":"/j"}"#),
        (&["get", "/j/ü"], r#"{"data":"grüße \"x\"","path":"/j/ü"}"#),
        (&["ls", "/j"], r#"{"children":["ü"],"path":"/j"}"#),
        (
            &["getAcl", "/j"],
            r#"{"acl":[{"id":"anyone","perms":"cdrwa","scheme":"world"}],"path":"/j"}"#,
        ),
        (&["getAllChildrenNumber", "/j"], r#"{"number":1,"path":"/j"}"#),
        (&["getEphemerals"], r#"{"ephemerals":[],"prefix":"/"}"#),
        (&["sync", "/j"], r#"{"path":"/j","rc":0}"#),
        (&["whoami"], r#"[{"scheme":"ip","user":"127.0.0.1"}]"#),
        (&["deleteall", "/j"], r#"{"complete":true,"count":2,"deleted":"/j"}"#),
    ] {
        let captured = run(&server, &[&["--json"], arguments].concat());
        assert_eq!(
            (captured.code, captured.err.as_slice()),
            (Some(0), &[] as &[String]),
            "{arguments:?}"
        );
        assert_eq!(captured.out.len(), 1, "{arguments:?}: {captured:?}");
        let value = &captured.out[0];
        assert!(line.is_empty() || value == line, "{arguments:?}: {value}");
    }
    let failed = run(&server, &["--json", "get", "/none"]);
    assert_eq!(failed.code, Some(1));
    assert_eq!(
        failed.err,
        [r#"{"code":-101,"error":"NoNode","message":"Node does not exist: /none","path":"/none"}"#]
    );
}

#[test]
fn get_value_prints_only_the_raw_data() {
    let server = server(Subject::Oxkeeper);
    assert_eq!(run(&server, &["create", "/v"]).code, Some(0));
    assert_eq!(run(&server, &["set", "-b", "/v", "AP+ACg=="]).code, Some(0));
    let get = |arguments: &[&str]| {
        let mut command = Cli::Oxkeeper.command();
        command
            .arg(format!("--server={}", host_port(&server)))
            .args(arguments)
            .stdin(Stdio::null())
            .output()
            .expect("run oxkeeper cli")
    };
    let found = get(&["get", "--value", "/v"]);
    assert_eq!(
        (found.status.code(), found.stdout.as_slice()),
        (Some(0), &[0, 0xff, 0x80, b'\n'][..])
    );
    assert_eq!(get(&["get", "/v", "-b", "--value"]).stdout, b"AP+ACg==");
    let missing = get(&["get", "--value", "/none"]);
    assert_eq!((missing.status.code(), missing.stdout.len()), (Some(1), 0));
}

#[test]
fn connection_failure_states_its_cause() {
    // Answers everything as a web server does.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let web = listener.local_addr().expect("bound").to_string();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 512]);
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n");
        }
    });
    let mut ensemble = Ensemble::new("reasons", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.spawn(0);
    let leaderless = ensemble.address(0).to_string();
    wait_for_ok("the port of the member", || TcpStream::connect(&leaderless));
    for (address, reason) in [(web, "does not speak ZooKeeper"), (leaderless, "is up, ")] {
        let output = Cli::Oxkeeper
            .command()
            .args(["-server", &address, "get", "/a"])
            .stdin(Stdio::null())
            .output()
            .expect("run oxkeeper cli");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(errors.contains(&format!("oxkeeper cli: {address} {reason}")), "{errors}");
    }
}

#[test]
fn a_subtree_is_shown_exported_and_imported() {
    let (from, to) = (server(Subject::Oxkeeper), server(Subject::Java39));
    let directory = TemporaryDirectory::new();
    let file = |name: &str| directory.path.join(name).display().to_string();
    for arguments in [
        &["create", "/s", "root"][..],
        &["create", "/s/null"],
        &["create", "/s/empty", ""],
        &["create", "-c", "/s/box"],
        &["create", "/s/box/in", "x", "world:anyone:cr,ip:127.0.0.1:cdrwa"],
        &["create", "-t", "3600000", "/s/ttl", "t"],
        &["create", "/s/bytes"],
        &["set", "-b", "/s/bytes", "AP+A"],
        &["create", "-e", "/s/eph"],
        &["create", "/s/ümlaut", "grüße"],
    ] {
        assert_eq!(run(&from, arguments).code, Some(0), "{arguments:?}");
    }
    let tree_output = run(&from, &["tree", "/s"]);
    let tree = [
        "/s",
        "├── box",
        "│   └── in",
        "├── bytes",
        "├── empty",
        "├── eph",
        "├── null",
        "├── ttl",
        "└── ümlaut",
        "9 znodes",
    ];
    assert_eq!(tree_output.out[1..], tree);
    assert_eq!(run(&from, &["tree", "-d", "1", "/s"]).out.len(), tree.len());

    let exported = run(&from, &["export", "/s", &file("a")]);
    assert_eq!(
        (exported.code, exported.out.last()),
        (Some(0), Some(&format!("Exported 8 znodes of /s to {}", file("a"))))
    );
    let imported = run(&to, &["import", &file("a"), "/copy"]);
    assert_eq!(
        imported.out.last().map(String::as_str),
        Some("Imported 8 znodes into /copy, replaced 0, skipped 0 ephemeral znodes")
    );
    let again = run(&to, &["export", "/copy", &file("b")]);
    assert_eq!(again.code, Some(0));
    let lines = |name| {
        fs::read_to_string(file(name))
            .expect("an export")
            .lines()
            .skip(1)
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(lines("a"), lines("b"));
    assert_eq!(lines("a").len(), 9);

    // Existing nodes are kept unless replacement is requested.
    assert_eq!(run(&to, &["set", "/copy/empty", "changed"]).code, Some(0));
    let refused = run(&to, &["import", &file("a"), "/copy"]);
    assert_eq!(
        (refused.code, refused.err),
        (Some(1), vec!["Node already exists: /copy".to_owned()])
    );
    let replaced = run(&to, &["import", "-f", &file("a"), "/copy"]);
    assert_eq!(
        replaced.out.last().map(String::as_str),
        Some(
            "Imported 0 znodes into /copy, replaced 1, skipped 0 ephemeral znodes, kept 7 existing ones"
        )
    );
    assert_eq!(run(&to, &["get", "/copy/empty"]).out.get(1).map(String::as_str), None);

    fs::write(directory.path.join("no-export"), "{}\n").expect("a file");
    let whole = fs::read_to_string(file("a")).expect("an export");
    let (cut, _) = whole.trim_end().rsplit_once('\n').expect("lines");
    fs::write(directory.path.join("cut-off"), cut).expect("a file");
    for (arguments, reason) in [
        (["import", &file("missing"), "/x"], "No such file or directory"),
        (["import", &file("no-export"), "/x"], "line 1: not a version 1 export"),
        (["import", &file("cut-off"), "/x"], "is truncated after 8 znodes"),
        (["export", "/s", "/no/such/directory/file"], "No such file or directory"),
    ] {
        let captured = run(&to, &arguments);
        assert!(
            captured.code == Some(1) && captured.err.len() == 1 && captured.err[0].contains(reason),
            "{arguments:?}: {captured:?}"
        );
    }
    // Nothing has been changed.
    assert_eq!(run(&to, &["stat", "/x"]).code, Some(1));
}

#[test]
fn watch_command_prints_events_of_a_subtree() {
    let server = server(Subject::Oxkeeper);
    assert_eq!(run(&server, &["create", "/w"]).code, Some(0));
    let mut command = Cli::Oxkeeper.command();
    command.args(["-server", &host_port(&server), "--json", "watch", "-d", "-n", "4", "/w"]);
    let mut child = ChildGuard::spawn(command.stdin(Stdio::null()).stdout(Stdio::piped()));
    let lines = lines_of(child.stdout.take().expect("output"));

    server.wait_until("the watch", || four_letters(&server, "wchs").contains("Total watches:1"));
    for arguments in [
        &["set", "/w", "one"][..],
        &["create", "/w/a", "two"],
        &["create", "/other"],
        &["set", "/w/a", "three"],
        &["delete", "/w/a"],
    ] {
        assert_eq!(run(&server, arguments).code, Some(0), "{arguments:?}");
    }
    let mut events = Vec::new();
    while let Ok(line) = lines.recv_timeout(TIMEOUT) {
        let parts = ["event", "path"].map(|key| {
            line.split(&format!("\"{key}\":"))
                .nth(1)
                .expect(key)
                .split(',')
                .next()
                .expect(key)
                .to_owned()
        });
        if parts[0] != "\"None\"" {
            events.push(parts.join(" "));
        }
    }
    assert_eq!(
        events,
        [
            "\"NodeDataChanged\" \"/w\"",
            "\"NodeCreated\" \"/w/a\"",
            "\"NodeDataChanged\" \"/w/a\"",
            "\"NodeDeleted\" \"/w/a\""
        ]
    );
    assert_eq!(child.wait_for_exit().code(), Some(0));
}

fn four_letters(server: &Server, argument: &str) -> String {
    oxkeeper_compat_tests::servers::subject::four_letter(server.address(), argument.as_bytes())
        .expect("a four-letter word")
}

#[test]
fn top_shows_two_servers() {
    let servers = [server(Subject::Oxkeeper), server(Subject::Java39)];
    let list = servers.each_ref().map(host_port).join(",");
    let run_top = |list: &str| {
        let output = Cli::Oxkeeper
            .command()
            .args(["-server", list, "top", "-b", "-n", "2", "-i", "0.2"])
            .output()
            .expect("run top");
        (
            output.status.code(),
            String::from_utf8_lossy(&output.stdout).into_owned(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
    };
    // A client to be shown.
    let mut shell = Cli::Oxkeeper.command();
    shell.args(["-server", &host_port(&servers[0])]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut shell = ChildGuard::spawn(&mut shell);
    let lines = lines_of(shell.stdout.take().expect("output"));
    while !lines
        .recv_timeout(TIMEOUT)
        .expect("the shell connects")
        .starts_with("WatchedEvent state:SyncConnected")
    {}
    let mut input = shell.stdin.take().expect("input");
    input
        .write_all(
            format!("create /somewhere x\n{}delete /somewhere\n", "get /somewhere\n".repeat(50))
                .as_bytes(),
        )
        .expect("a pipe");
    let (code, text) = wait_for_ok("the change on the screen", || {
        let (code, text, _) = run_top(&list);
        let rates: Vec<f64> =
            text.lines().rfind(|line| line.starts_with("/somewhere ")).map_or(Vec::new(), |line| {
                line.split_whitespace().skip(1).filter_map(|rate| rate.parse().ok()).collect()
            });
        // Fifty reads and two writes; an early picture may have only the first of each.
        if matches!(rates[..], [reads, writes] if reads > writes && writes > 0.0) {
            return Ok((code, text));
        }
        Err(text)
    });
    assert_eq!(code, Some(0), "{text}");
    assert!(text.starts_with("2 of 2 servers answer"), "{text}");
    for (server, version) in servers.iter().zip(["3.9.7", "3.9.6"]) {
        let row = text
            .lines()
            .rfind(|line| line.starts_with(&host_port(server)))
            .expect("a row for each server");
        assert!(row.contains("standalone") && row.contains(version), "{row}");
    }
    assert!(
        text.lines().any(|line| line.contains("0x1") && line.contains("127.0.0.1:")),
        "no client is shown:\n{text}"
    );
    let (code, _, reason) = run_top("127.0.0.1:1");
    assert_eq!(code, Some(1));
    assert_eq!(reason, "top: no server is responding (127.0.0.1:1: Connection refused)\n");
}

/// With the commands that are allowed by default, and with the decimals of the Prometheus provider.
#[test]
fn top_falls_back_to_the_admin_server() {
    let [admin_port, metrics_port] = [free_port(), free_port()];
    let options = Options::test_defaults()
        .line("4lw.commands.whitelist", "srvr")
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &admin_port.to_string())
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpPort", &metrics_port.to_string());
    let server = Server::start(Subject::Oxkeeper, &options);
    assert_eq!(run(&server, &["create", "/data", &"x".repeat(3000)]).code, Some(0));
    let list = host_port(&server);
    let output = Cli::Oxkeeper
        .command()
        .args(["-server", &list, "top", "-b", "-a", &admin_port.to_string()])
        .output()
        .expect("run top");
    let text = String::from_utf8_lossy(&output.stdout);
    let titles: Vec<&str> = text
        .lines()
        .find(|line| line.starts_with("SERVER "))
        .expect("titles")
        .split_whitespace()
        .collect();
    let row: Vec<&str> = text
        .lines()
        .find(|line| line.starts_with(&list))
        .expect("a row")
        .split_whitespace()
        .collect();
    // `LAT avg` and `max ms` are two words each.
    let data = titles.iter().position(|title| *title == "DATA").expect("a column") - 2;
    assert!(row[data].parse::<u64>().is_ok_and(|bytes| bytes > 3000), "{text}");
    assert!(!text.contains("whitelist"), "{text}");
}

/// On a terminal: a prompt, and completion of commands and existing paths.
#[test]
fn terminal_has_a_prompt_and_tab_completion() {
    let server = server(Subject::Oxkeeper);
    assert_eq!(run(&server, &["create", "/completed", "found it"]).code, Some(0));
    let mut terminal = terminal::Terminal::start(server.address(), "");
    terminal.expect("JLine support is enabled");
    terminal.expect("SyncConnected");
    terminal.expect("(CONNECTED) 0] ");
    terminal.send("get /comp\t\r");
    terminal.expect("found it");
    terminal.send("whoam\t\r");
    terminal.expect("Auth scheme: User");
    // An error that ends Java's shell does not end this one.
    terminal.send("delete -v x /completed\r");
    terminal.expect("NumberFormatException");
    terminal.send("get /none\r");
    terminal.expect("Node does not exist: /none");
    terminal.expect("(CONNECTED) 4] ");
    terminal.send("\x04");
    assert_eq!(terminal.exit_code(), Some(1));
}

#[test]
fn mistyped_command_gets_a_suggestion_only_on_a_terminal() {
    let server = server(Subject::Oxkeeper);
    let mut terminal = terminal::Terminal::start(server.address(), "craete /a");
    let shown = terminal.expect("Command not found: craete. Did you mean `create`?");
    assert!(!shown.contains("addauth"), "{shown}");
    assert_eq!(terminal.exit_code(), Some(127));

    let mut piped = terminal::Terminal::start(server.address(), "craete /a | cat");
    assert!(piped.expect("Command not found: Command not found craete").contains("addauth"));
}

#[test]
fn one_shot_command_tries_every_server() {
    let server = server(Subject::Oxkeeper);
    // Accepts connections and closes them, as a member without a leader does.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let closing = listener.local_addr().expect("bound");
    thread::spawn(move || listener.incoming().for_each(drop));
    let dead = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let failing = format!("{},{closing},{}", dead[0], dead[1]);
    let call = |list: &str, arguments: &[&str]| {
        let output =
            Cli::Oxkeeper.command().args(["-server", list]).args(arguments).output().expect("cli");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // The order is random: a client that gives up at the first failure passes once in a million.
    for arguments in [&["ls", "/"][..], &["export", "/"]].repeat(5) {
        let list = format!("{failing},{}", host_port(&server));
        assert_eq!(call(&list, arguments), (Some(0), String::new()), "{arguments:?}");
    }
    let (code, errors) = call(&failing, &["ls", "/"]);
    assert_eq!(code, Some(1));
    for address in failing.split(',') {
        assert!(errors.contains(&format!("oxkeeper cli: {address}")), "{errors}");
    }
    assert!(errors.ends_with("KeeperErrorCode = ConnectionLoss for /\n"), "{errors}");
}

fn shell(server: &Server, script: &str) -> CliOutput {
    let mut command = Cli::Oxkeeper.command();
    command.args(["-server", &host_port(server)]);
    run_script(command, script, &host_port(server))
}

#[test]
fn exit_command_quits_and_closes_the_session() {
    let server = server(Subject::Oxkeeper);
    assert_eq!(shell(&server, "create -e /before\nexit\ncreate /after\n").code, Some(0));
    assert_eq!(run(&server, &["ls", "/"]).out.last().map(String::as_str), Some("[zookeeper]"));
}

fn export_and_import_masked_acl(_case: &str, subject: Subject) {
    let server = server(subject);
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("export").display().to_string();
    let add_auth = "addauth digest alice:wonder";
    let creation = shell(&server, &format!("{add_auth}\ncreate /a v auth::cdrwa,world:anyone:r\n"));
    assert_eq!(creation.code, Some(0), "{creation:?}");
    let refuses = |arguments: &[&str]| {
        let captured = run(&server, arguments);
        assert!(
            captured.code == Some(1) && captured.err[0].contains("digest:alice:x"),
            "{captured:?}"
        );
    };
    refuses(&["export", "/a", &file]);
    assert!(!Path::new(&file).exists());
    assert_eq!(run(&server, &["export", "-m", "/a", &file]).code, Some(0));
    refuses(&["import", &file, "/copy"]);
    assert_eq!(run(&server, &["stat", "/copy"]).code, Some(1));
    assert_eq!(run(&server, &["import", "--open-acls", &file, "/open"]).code, Some(0));
    assert_eq!(run(&server, &["import", "-m", &file, "/locked"]).code, Some(0));
    let whole = format!("{add_auth}\nexport /a {file}\nimport {file} /copy\nset /copy w\n");
    let captured = shell(&server, &whole);
    assert!(captured.code == Some(0) && captured.err.is_empty(), "{subject}: {captured:?}");
}

cases!(
    masked_acl_hashes_are_neither_exported_nor_imported,
    export_and_import_masked_acl,
    [oxkeeper(Subject::Oxkeeper), java39(Subject::Java39),]
);

#[test]
fn an_import_names_the_znode_that_is_too_long() {
    let server = server(Subject::Oxkeeper);
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("export");
    let acl = r#""acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;
    let text = format!(
        r#"{{"format":"oxkeeper-export","version":1}} {{"path":"",{acl}}} {{"path":"/large","data":"{}",{acl}}} {{"end":2}}"#,
        "x".repeat(1 << 20)
    );
    fs::write(&file, text).expect("a file");
    let captured = run(&server, &["import", &file.display().to_string(), "/i"]);
    assert_eq!(captured.code, Some(1));
    assert!(captured.err[0].contains("for /i/large. This znode has 1048576 bytes"), "{captured:?}");
}

#[test]
fn escape_sequences_in_data_are_escaped_on_terminals() {
    let server = server(Subject::Oxkeeper);
    let sequences = "\x1b]0;title\x07\u{9b}2J";
    let acl = format!("world:anyone:cdrwa,digest:{}:hash:r", sequences.replace(';', ""));
    assert_eq!(run(&server, &["create", "/e", sequences, &acl]).code, Some(0));
    let cli = format!("cli -server {}", host_port(&server));
    let log = format!("txnlog {}/version-2/log.1", server.data_directory().display());
    for (arguments, is_raw_in_a_pipe) in [
        (format!("{cli} get /e"), true),
        (format!("{cli} get --value /e"), true),
        (format!("{cli} getAcl /e"), true),
        (format!("{cli} --json get /e"), false),
        (format!("{cli} export /e"), false),
        (log, true),
    ] {
        let line = format!("{} {arguments}", oxkeeper_binary().display());
        let text = |command: &mut Command| {
            let output = command.stdin(Stdio::null()).output().expect("it runs");
            String::from_utf8_lossy(&output.stdout).into_owned()
        };
        let is_raw = |text: &str| text.contains(['\x1b', '\x07', '\u{9b}']);
        let shown = text(Command::new("script").args(["--quiet", "--command", &line, "/dev/null"]));
        assert!(!is_raw(&shown) && shown.contains("title\\u0007\\u009b2J"), "{line}: {shown:?}");
        let piped = text(Command::new("sh").args(["-c", &line]));
        assert_eq!(is_raw(&piped), is_raw_in_a_pipe, "{line}: {piped:?}");
    }
}

#[test]
fn progress_appears_on_a_terminal_only() {
    let server = server(Subject::Oxkeeper);
    let directory = TemporaryDirectory::new();
    let (file, screen) = (directory.path.join("export"), directory.path.join("screen"));
    let (binary, address) = (oxkeeper_binary(), host_port(&server));
    let line = format!("{} cli -server {address} export / {}", binary.display(), file.display());
    let start = |line: &str, screen: &Path| {
        let mut command = Command::new("script");
        command.args(["--quiet", "--flush", "--command", line]).arg(screen).env("TERM", "xterm");
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        oxkeeper_testkit::ChildGuard::spawn(&mut command)
    };
    let shown = |screen: &Path| fs::read_to_string(screen).unwrap_or_default();
    // The exports last until the server continues.
    server.pause();
    let mut piped = start(&format!("{line}2 | cat"), &screen.with_extension("piped"));
    let mut direct = start(&line, &screen);
    server.wait_until("the progress", || shown(&screen).matches("Exporting: 0 znodes").count() > 1);
    server.resume();
    assert!(direct.wait_for_exit().success() && piped.wait_for_exit().success());
    let piped = shown(&screen.with_extension("piped"));
    assert!(piped.contains("Exported 1 znodes") && !piped.contains("Exporting"), "{piped:?}");
}

#[test]
fn non_whitelisted_command_fails_and_top_causes_no_log_lines() {
    let server = Server::start(
        Subject::Oxkeeper,
        &Options::test_defaults().line("4lw.commands.whitelist", "srvr"),
    );
    let address = host_port(&server);
    let run_oxkeeper = |arguments: &[&str]| {
        let output = Command::new(oxkeeper_binary())
            .args(arguments)
            .env("COLUMNS", "80")
            .output()
            .expect("it runs");
        let text = [output.stdout, output.stderr].concat();
        (output.status.code(), String::from_utf8_lossy(&text).into_owned())
    };
    let (code, text) =
        run_oxkeeper(&["cli", "-server", &address, "top", "-b", "-a", &free_port().to_string()]);
    assert!(code == Some(0) && text.contains("VERSION"), "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert!(!server.log().contains("command from"), "{}", server.log());
    for (argument, expected, part) in [
        ("srvr", 0, "Mode: standalone"),
        ("cons", 1, "add it to 4lw.commands.whitelist"),
        ("what", 1, "does not know the command what"),
    ] {
        let (code, text) = run_oxkeeper(&["4lw", argument, &address]);
        assert!(code == Some(expected) && text.contains(part), "{argument}: {code:?} {text}");
    }
}
