//! Real clients, as their users use them: each program of `clients/` runs against a Java server and
//! ours, checks its own expectations, and prints a transcript. The transcripts must be equal. This
//! file builds (offline) and runs the programs.
//!
//! `cargo xtask test` downloads the clients; the tests fail without them.
//!
//! `OXKEEPER_CLIENT_SUBJECTS` selects the two servers (`java396`, `java380`, `oxkeeper`; default
//! `java396,oxkeeper`), for instance to check the programs on two Java versions.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, class_path, retry_java_startup_race,
};
use oxkeeper_compat_tests::support::jdk::{LOCALE, jdk_command};
use oxkeeper_compat_tests::support::paths::target_directory;
use oxkeeper_testkit::{ChildGuard, TemporaryDirectory};

/// Time limit of a client program.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(180);

/// For short runs, in which the optimising compiler and G1 only cost CPU time.
const JVM_FLAGS: [&str; 4] =
    ["-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"];

/// Returns the reference and the compared server.
fn subjects() -> [Subject; 2] {
    let names =
        std::env::var("OXKEEPER_CLIENT_SUBJECTS").unwrap_or_else(|_| "java396,oxkeeper".into());
    let (reference, subject) =
        names.split_once(',').expect("OXKEEPER_CLIENT_SUBJECTS: two names and a comma");
    [reference, subject].map(|name| match name {
        "java396" => Subject::Java39,
        "java380" => Subject::Java38,
        "oxkeeper" => Subject::Oxkeeper,
        other => panic!("OXKEEPER_CLIENT_SUBJECTS: no subject {other:?}"),
    })
}

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients")
}

/// Returns a directory that `cargo xtask test` has filled.
fn prerequisite(name: &str) -> PathBuf {
    let path = target_directory().join("clients").join(name);
    assert!(path.exists(), "{} is missing: run the test with `cargo xtask test`", path.display());
    path
}

/// Starts a server with TTL nodes and frequent checks for expired nodes. Its log is kept.
fn start_server(subject: Subject, name: &str) -> Server {
    let options = Options::test_defaults()
        .line("forceSync", "yes")
        .line("preAllocSize", "256")
        .property("zookeeper.extendedTypesEnabled", "true")
        .property("znode.container.checkIntervalMs", "200");
    let log = output_directory().join(format!("{name}.{subject:?}.server.log"));
    File::create(&log).expect("server log");
    Server::start_prepared(subject, &options, |directory| {
        std::os::unix::fs::symlink(log, directory.join("server.log")).expect("a link");
    })
}

fn control_server(server: &mut Server, command: &str) {
    match command {
        "stop" => _ = server.terminate(),
        "start" => server.restart(),
        "restart" => {
            server.terminate();
            server.restart();
        }
        other => panic!("a client asks for {other:?}"),
    }
}

/// Directory that keeps transcripts and logs.
fn output_directory() -> PathBuf {
    let path = target_directory().join("clients/out");
    fs::create_dir_all(&path).expect("directory of transcripts");
    path
}

/// Runs a program and returns its output. A line `@stop`, `@start` or `@restart` controls the
/// server, is confirmed on the program's input, and is not part of the output.
fn run_client(mut command: Command, server: &mut Server, name: &str) -> String {
    let log = output_directory().join(format!("{name}.{:?}.client.log", server.subject));
    command
        .envs([LOCALE])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(File::create(&log).expect("client log"));
    let mut child = ChildGuard::spawn(&mut command);
    let mut stdin = child.stdin.take().expect("input of a client");
    let output = child.stdout.take().expect("output of a client");
    let (sender, lines) = mpsc::channel();
    let reader = thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n') {
            let line = String::from_utf8_lossy(&line.expect("output of a client")).into_owned();
            if sender.send(line).is_err() {
                break;
            }
        }
    });
    let end = Instant::now() + CLIENT_TIMEOUT;
    let mut transcript = String::new();
    loop {
        match lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok(line) => match line.strip_prefix('@') {
                Some(request) => {
                    control_server(server, request);
                    writeln!(stdin, "done").expect("answer a client");
                }
                None => writeln!(transcript, "{line}").expect("write to a string"),
            },
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                save_transcript(name, server.subject, &transcript);
                panic!(
                    "{name} on {:?} does not end; last output:\n{}",
                    server.subject,
                    tail(&transcript)
                );
            }
        }
    }
    reader.join().expect("reader of a client");
    let status = child.wait().expect("wait for a client");
    save_transcript(name, server.subject, &transcript);
    assert!(
        status.success(),
        "{name} on {:?} ended with {status} after:\n{}\nand wrote to {}:\n{}",
        server.subject,
        tail(&transcript),
        log.display(),
        tail(&fs::read_to_string(&log).unwrap_or_default())
    );
    transcript
}

fn save_transcript(name: &str, subject: Subject, transcript: &str) {
    fs::write(output_directory().join(format!("{name}.{subject:?}.txt")), transcript)
        .expect("keep a transcript");
}

/// The last lines of a text.
fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(25)..].join("\n")
}

/// Describes the first difference between two transcripts, with the lines before it.
fn difference(reference: &str, subject: &str) -> Option<String> {
    let left: Vec<&str> = reference.lines().collect();
    let right: Vec<&str> = subject.lines().collect();
    let at = (0..left.len().max(right.len())).find(|&i| left.get(i) != right.get(i))?;
    let mut text = String::new();
    for line in &left[at.saturating_sub(5)..at] {
        writeln!(text, "  {line}").expect("write to a string");
    }
    for (sign, side) in [('-', &left), ('+', &right)] {
        for line in side.iter().skip(at).take(5) {
            writeln!(text, "{sign} {line}").expect("write to a string");
        }
    }
    Some(format!("line {} (- reference, + subject):\n{text}", at + 1))
}

/// Runs a client on a new server of each kind and compares the transcripts. Most clients have
/// the server restarted, so Java's reference may be tried again.
fn compare_transcripts(name: &str, run: impl Fn(&mut Server) -> String) {
    let transcripts = subjects().map(|subject| {
        retry_java_startup_race(subject != Subject::Oxkeeper, || {
            run(&mut start_server(subject, name))
        })
    });
    // Two short transcripts could be equal by mistake.
    assert!(
        transcripts[0].lines().count() >= 10,
        "{name}: a transcript of {} lines",
        transcripts[0].lines().count()
    );
    if let Some(difference) = difference(&transcripts[0], &transcripts[1]) {
        panic!("{name}: {:?} differ at {difference}", subjects());
    }
}

fn build(mut command: Command) {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    assert!(
        output.status.success(),
        "{command:?} failed:\n{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Compares the transcripts of a program whose argument is the server's address.
fn compare_program(name: &str, program: impl Fn() -> Command) {
    compare_transcripts(name, |server| {
        let mut command = program();
        command.arg(server.address().to_string());
        run_client(command, server, name)
    });
}

/// Compiles `clients/<source>/src/Observe.java` with the jars of the named client, and compares its
/// transcripts.
fn compare_java_program(name: &str, source: &str) {
    compare_java_program_with(name, source, &format!("{}/*", prerequisite(name).display()));
}

fn compare_java_program_with(name: &str, source: &str, jars: &str) {
    let classes = TemporaryDirectory::new();
    let class_path = format!("{}:{jars}", classes.path.display());
    let mut compile = jdk_command("javac");
    compile.args(JVM_FLAGS.map(|flag| format!("-J{flag}")));
    compile.args(["-nowarn", "-proc:none", "-cp", &class_path, "-d"]).arg(&classes.path);
    compile.arg(sources().join(source).join("src/Observe.java"));
    build(compile);
    let logback = sources().join("java/logback.xml");
    compare_program(name, || {
        let mut command = jdk_command("java");
        command.args(JVM_FLAGS).arg(format!("-Dlogback.configurationFile={}", logback.display()));
        command.args(["-cp", &class_path, "Observe"]);
        command
    });
}

#[test]
#[ignore = "needs ZooKeeper 3.10"]
fn java_client_3_10_behaves_as_on_zookeeper() {
    compare_java_program_with("java-3.10", "java", &class_path(Subject::Java310));
}

#[test]
fn java_client_3_9_behaves_as_on_zookeeper() {
    compare_java_program("java-3.9", "java");
}

#[test]
fn java_client_3_8_behaves_as_on_zookeeper() {
    compare_java_program("java-3.8", "java");
}

#[test]
fn curator_behaves_as_on_zookeeper() {
    compare_java_program("curator", "curator");
}

#[test]
fn kazoo_behaves_as_on_zookeeper() {
    compare_program("kazoo", || {
        let mut command = Command::new(prerequisite("venv/bin/python"));
        command.arg("-B").arg(sources().join("kazoo/observe.py"));
        command
    });
}

#[test]
fn go_client_behaves_as_on_zookeeper() {
    let name = "go";
    let program = target_directory().join("clients/go-observe");
    let mut compile = Command::new("go");
    compile.args(["build", "-o"]).arg(&program).arg(".").current_dir(sources().join("go"));
    build(compile);
    compare_program(name, || Command::new(&program));
}

#[test]
fn node_client_behaves_as_on_zookeeper() {
    compare_program("node", || {
        let mut command = Command::new("node");
        command
            .env("NODE_PATH", prerequisite("node/node_modules"))
            .arg(sources().join("node/observe.js"));
        command
    });
}

#[test]
fn rust_client_behaves_as_on_zookeeper() {
    let name = "rust";
    let directory = target_directory().join("clients/rust");
    let mut compile = Command::new(env!("CARGO"));
    compile.args(["build", "--quiet", "--offline", "--locked", "--target-dir"]).arg(&directory);
    // Removes cargo's variables of this test, which would affect the other workspace's build.
    compile
        .env_remove("RUSTFLAGS")
        .env_remove("CARGO_ENCODED_RUSTFLAGS")
        .current_dir(sources().join("rust"));
    build(compile);
    let program = directory.join("debug/zookeeper-client-observe");
    compare_program(name, || Command::new(&program));
}

/// Masks values of a command-line client that differ between runs.
fn masked(line: &str, server: &Server) -> String {
    let mut line = line.replace(&server.address().to_string(), "HOST:PORT");
    for label in [
        "ctime = ",
        "mtime = ",
        "\tctime = ",
        "\tmtime=",
        "Got a new session id: ",
        "session Id = ",
        "time = ",
    ] {
        if line.starts_with(label) {
            line = format!("{label}(masked)");
        }
    }
    // An unordered list.
    if let Some(list) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        let mut words: Vec<&str> = list.split(", ").collect();
        words.sort_unstable();
        line = format!("[{}]", words.join(", "));
    }
    // A session id in a Stat has 15 digits (`0x1000...` or `1000...`); containers and TTLs have 16.
    if let Some(owner) = line.trim_start().strip_prefix("ephemeralOwner = ")
        && owner.trim_start_matches("0x").len() == 15
    {
        line = "ephemeralOwner = (a session)".into();
    }
    line
}

/// Runs a command-line client that reads commands from its input. `paced` waits for the output of
/// each command. A line `@until TEXT` waits for a line of output that begins with `TEXT`.
fn run_cli_script(
    mut command: Command,
    script: &str,
    server: &mut Server,
    name: &str,
    paced: bool,
) -> Vec<String> {
    command.envs([LOCALE]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
    let mut child = ChildGuard::spawn(&mut command);
    let mut input = child.stdin.take().expect("input of a client");
    let output = child.stdout.take().expect("output of a client");
    let (sender, lines) = mpsc::channel();
    let reader = thread::spawn(move || {
        for line in BufReader::new(output).split(b'\n') {
            let line = line.expect("output of a client");
            if sender.send(String::from_utf8_lossy(&line).trim_end().to_owned()).is_err() {
                break;
            }
        }
    });
    let end = Instant::now() + CLIENT_TIMEOUT;
    let mut printed = Vec::new();
    // Reads at least one line, then until the output pauses.
    let take = |printed: &mut Vec<String>, first: Duration| {
        let mut timeout = first;
        while let Ok(line) = lines.recv_timeout(timeout) {
            printed.push(line);
            timeout = Duration::from_millis(50);
        }
    };
    if paced {
        take(&mut printed, Duration::from_secs(20));
    }
    for line in script.lines() {
        if let Some(text) = line.strip_prefix("@until ") {
            loop {
                let Ok(line) = lines.recv_timeout(end.saturating_duration_since(Instant::now()))
                else {
                    panic!(
                        "{name} does not print {text:?}; last output:\n{}",
                        tail(&printed.join("\n"))
                    );
                };
                let found = line.starts_with(text);
                printed.push(line);
                if found {
                    break;
                }
            }
            continue;
        }
        writeln!(input, "{}", line.replace("@HOSTPORT@", &server.address().to_string()))
            .expect("command to a client");
        input.flush().expect("command to a client");
        if paced {
            let silent = line.starts_with("addauth") || line == "verbose" || line == "quit";
            take(&mut printed, Duration::from_millis(if silent { 100 } else { 2_000 }));
        }
    }
    drop(input);
    loop {
        match lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok(line) => printed.push(line),
            Err(mpsc::RecvTimeoutError::Disconnected) => break,
            Err(mpsc::RecvTimeoutError::Timeout) => {
                panic!("{name} does not end; last output:\n{}", tail(&printed.join("\n")))
            }
        }
    }
    reader.join().expect("reader of a client");
    let status = child.wait().expect("wait for a client");
    printed.push(format!("exit code {:?}", status.code()));
    let mut lines: Vec<String> = printed.iter().map(|line| masked(line, server)).collect();
    lines.retain(|line| !line.is_empty() && !line.starts_with("SLF4J"));
    // `ls` of cli_mt prints one child a line, in the server's order.
    for names in lines.chunk_by_mut(|a, b| {
        [a, b].iter().all(|line| line.starts_with('\t') && !line.contains('='))
    }) {
        names.sort();
    }
    lines
}

/// Moves the lines of one thread to the end, since two threads print concurrently.
fn one_thread_last(lines: Vec<String>, prefixes: &[&str]) -> String {
    let (apart, rest): (Vec<_>, Vec<_>) =
        lines.into_iter().partition(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)));
    format!("{}\n== {}\n{}\n", rest.join("\n"), prefixes.join(", "), apart.join("\n"))
}

/// Moves watch events to the end, which another thread prints.
fn events_last(mut lines: Vec<String>) -> String {
    lines.retain(|line| line != "WATCHER::");
    one_thread_last(lines, &["WatchedEvent "])
}

/// Replaces the zxids of Stats by their rank. One-shot runs of zkCli leave sessions to expire, each
/// of which uses a zxid at an unpredictable time.
fn zxids_ranked(transcript: &str) -> String {
    let zxid = |line: &str| -> Option<(String, u64)> {
        let (label, zxid) = line.split_once("Zxid = 0x")?;
        Some((format!("{label}Zxid"), u64::from_str_radix(zxid, 16).ok()?))
    };
    let shown: BTreeSet<u64> = transcript.lines().filter_map(|line| Some(zxid(line)?.1)).collect();
    let mut ranked = String::new();
    for line in transcript.lines() {
        match zxid(line) {
            Some((label, zxid)) => writeln!(
                ranked,
                "{label} is number {} of those shown",
                shown.range(..=zxid).count()
            ),
            None => writeln!(ranked, "{line}"),
        }
        .expect("write to a string");
    }
    ranked
}

/// Returns JVM flags that halve the cost of a one-shot zkCli. The first run writes a class data
/// archive, which needs the jar at the start of the class path.
fn one_shot_flags(archive: &Path) -> String {
    let option = if archive.exists() { "SharedArchiveFile" } else { "ArchiveClassesAtExit" };
    let class_path = "/usr/share/java/zookeeper.jar:/etc/zookeeper/conf";
    format!("-Xint -Xlog:disable -cp {class_path} -XX:{option}={}", archive.display())
}

fn zk_cli(server: &Server, jvm_flags: &str) -> Command {
    let mut command = Command::new("sh");
    // zkCli prints some replies to its error stream, so both are read.
    command.args([
        "-c",
        "exec \"$0\" \"$@\" 2>&1",
        "/usr/share/zookeeper/bin/zkCli.sh",
        "-server",
        &server.address().to_string(),
    ]);
    command.env(
        "CLIENT_JVMFLAGS",
        format!("{} -Dfile.encoding=UTF-8 {jvm_flags}", JVM_FLAGS.join(" ")),
    );
    command
}

#[test]
fn interactive_zkcli_behaves_as_on_zookeeper() {
    compare_interactive_shell("zkcli-interactive", |server| zk_cli(server, ""));
}

#[test]
#[ignore = "needs ZooKeeper 3.10"]
fn interactive_zkcli_3_10_behaves_as_on_zookeeper() {
    let logback = sources().join("zkcli/logback.xml");
    compare_interactive_shell("zkcli-3.10", |server| {
        let mut command = Command::new("sh");
        command.args(["-c", "exec java \"$@\" 2>&1", "sh", "-Dfile.encoding=UTF-8"]);
        command.args(JVM_FLAGS).arg(format!("-Dlogback.configurationFile={}", logback.display()));
        command.args(["-cp", &class_path(Subject::Java310), "org.apache.zookeeper.ZooKeeperMain"]);
        command.args(["-server", &server.address().to_string()]);
        command
    });
}

fn compare_interactive_shell(name: &str, shell: impl Fn(&Server) -> Command) {
    let script = fs::read_to_string(sources().join("zkcli/interactive.txt")).expect("script");
    compare_transcripts(name, |server| {
        let transcript = events_last(run_cli_script(shell(server), &script, server, name, false));
        assert!(transcript.contains("Created /"), "{transcript}");
        save_transcript(name, server.subject, &transcript);
        transcript
    });
}

#[test]
fn one_shot_zkcli_behaves_as_on_zookeeper() {
    let name = "zkcli-oneshot";
    let directory = TemporaryDirectory::new();
    let script = fs::read_to_string(sources().join("zkcli/oneshot.txt")).expect("script");
    compare_transcripts(name, |server| {
        let mut transcript = String::new();
        for line in script.lines() {
            let mut command = zk_cli(server, &one_shot_flags(&directory.path.join("zkcli.jsa")));
            // Without it, a command that sends no request may end before the session is open, and
            // its event may be printed anywhere.
            command.arg("-waitforconnection").args(line.split(' '));
            writeln!(transcript, "$ {line}").expect("write to a string");
            transcript += &events_last(run_cli_script(command, "", server, name, false));
        }
        let transcript = zxids_ranked(&transcript);
        save_transcript(name, server.subject, &transcript);
        transcript
    });
}

#[test]
fn cli_mt_behaves_as_on_zookeeper() {
    let name = "cli_mt";
    let script = fs::read_to_string(sources().join("cli_mt/script.txt")).expect("script");
    compare_transcripts(name, |server| {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            "exec stdbuf -oL /usr/lib/zookeeper/bin/cli_mt \"$0\" 2>&1",
            &server.address().to_string(),
        ]);
        // One thread prints the requests, another one the replies.
        let request_prefixes = ["Creating [", "Path must start with ", "session Id = "];
        let transcript = one_thread_last(
            run_cli_script(command, &script, server, name, true),
            &request_prefixes,
        );
        save_transcript(name, server.subject, &transcript);
        transcript
    });
}
