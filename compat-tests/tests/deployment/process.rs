//! The server as a process: startup, signals, shutdown and exit codes.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::comparisons::directory::dump;
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_binary, serves,
};
use oxkeeper_testkit::{ChildGuard, Wait};

/// A start that must fail.
struct StartupFailure {
    options: fn() -> Options,
    /// Changes the directory or the text of zoo.cfg.
    prepare: fn(&Server),
    /// Our exit code if it differs from Java's, with the reason.
    oxkeeper_exit_code: Option<(i32, &'static str)>,
}

const fn configured(options: fn() -> Options) -> StartupFailure {
    StartupFailure { options, prepare: |_| {}, oxkeeper_exit_code: None }
}

cases!(
    startup_failures_have_the_exit_codes_of_java_39,
    compare_exit_codes,
    [
        invalid_tick_time(configured(|| Options::default().line("tickTime", "abc"))),
        invalid_client_port(configured(|| Options::default().line("clientPort", "abc"))),
        client_port_out_of_range(configured(|| Options::default().line("clientPort", "70000"))),
        min_session_timeout_above_max(configured(|| {
            Options::default().line("minSessionTimeout", "9000").line("maxSessionTimeout", "4000")
        })),
        invalid_reconfig_enabled(
            configured(|| Options::default().line("reconfigEnabled", "maybe"))
        ),
        unknown_client_address(configured(|| {
            Options::default().line("clientPortAddress", "no.such.host.invalid")
        })),
        invalid_snap_retain_count(configured(|| {
            Options::default().line("autopurge.snapRetainCount", "x")
        })),
        invalid_standalone_enabled(configured(|| {
            Options::default().line("standaloneEnabled", "x")
        })),
        missing_config(StartupFailure {
            options: Options::default,
            prepare: |server| fs::remove_file(server.configuration()).expect("removable"),
            oxkeeper_exit_code: None,
        }),
        config_without_data_dir(StartupFailure {
            options: Options::default,
            prepare: |server| {
                fs::write(server.configuration(), "clientPort=1\ntickTime=500\n").expect("writable")
            },
            oxkeeper_exit_code: None,
        }),
        config_is_a_directory(StartupFailure {
            options: Options::default,
            prepare: |server| {
                fs::remove_file(server.configuration()).expect("removable");
                fs::create_dir(server.configuration()).expect("writable");
            },
            oxkeeper_exit_code: None,
        }),
        data_dir_is_a_file(StartupFailure {
            options: Options::default,
            prepare: |server| fs::write(server.data_directory(), "x").expect("writable"),
            oxkeeper_exit_code: None,
        }),
        version_2_is_a_file(StartupFailure {
            options: Options::default,
            prepare: |server| {
                fs::create_dir(server.data_directory()).expect("writable");
                fs::write(server.data_directory().join("version-2"), "x").expect("writable");
            },
            oxkeeper_exit_code: Some((3, "3 stands for an unusable data directory")),
        }),
        missing_data_dir_without_autocreate(StartupFailure {
            options: || Options::default().property("zookeeper.datadir.autocreate", "false"),
            prepare: |_| {},
            oxkeeper_exit_code: None,
        }),
        only_a_corrupt_snapshot(StartupFailure {
            options: Options::default,
            prepare: |server| {
                let directory = server.data_directory().join("version-2");
                fs::create_dir_all(&directory).expect("writable");
                fs::write(directory.join("snapshot.0"), "nonsense").expect("writable");
            },
            oxkeeper_exit_code: None,
        }),
    ]
);

fn fail(subject: Subject, failure: &StartupFailure) -> (Option<i32>, String) {
    let directory = TemporaryDirectory::new();
    let mut server = Server::prepare(subject, &(failure.options)(), &directory.path);
    (failure.prepare)(&server);
    server.spawn();
    let status = server.wait_until_serving_or_exited();
    (status.and_then(|status| status.code()), server.log_tail())
}

fn compare_exit_codes(_case: &str, failure: StartupFailure) {
    let (java_code, _) = fail(Subject::Java39, &failure);
    if oxkeeper_testkit::is_soak() {
        assert_eq!(fail(Subject::Java39, &failure).0, java_code, "Java's exit code varies");
    }
    let (exit_code, log) = fail(Subject::Oxkeeper, &failure);
    let expected = failure.oxkeeper_exit_code.map(|(code, _)| code).or(java_code);
    assert_eq!(exit_code, expected, "Java exits with {java_code:?}\n{log}");
    assert!(exit_code.is_none() || !log.trim().is_empty(), "exited without a message");
}

#[test]
fn occupied_client_port_gives_the_exit_code_of_java() {
    let codes = [Subject::Java39, Subject::Oxkeeper].map(|subject| {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let directory = TemporaryDirectory::new();
        let options = Options::default().line("clientPort", &port.to_string());
        let mut server = Server::spawn_in(subject, &options, &directory.path);
        let code = server.wait_for_exit().code();
        let log = server.log_tail();
        assert!(
            subject != Subject::Oxkeeper || log.contains(&port.to_string()),
            "the port is not named: {log}"
        );
        code
    });
    assert_eq!(codes[0], codes[1]);
}

#[test]
fn sigterm_exits_with_0_and_keeps_all_data() {
    let mut server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    let creates: Vec<_> = (0..100).map(|at| request::create(&format!("/n{at}"), "data")).collect();
    let replies = client.pipeline("a", &creates);
    assert!(replies.iter().flatten().all(|reply| reply.header.error == 0) && replies.len() == 100);
    let before = dump(server.address());
    let status = server.terminate();
    assert_eq!(status.code(), Some(0), "{}", server.log_tail());
    server.restart();
    assert_eq!(before, dump(server.address()));
}

fn send_signal(process_id: u32, name: &str) {
    let status = Command::new("kill").args([name, &process_id.to_string()]).status();
    assert!(status.expect("kill runs").success(), "kill {name}");
}

/// Runs a command on the zoo.cfg of a prepared server, and waits until it serves. Returns the
/// process, and a function that reads its standard output.
fn launch(mut command: Command, server: &Server) -> (ChildGuard, impl Fn() -> String) {
    let output = server.directory.join("stdout");
    command
        .arg(server.configuration())
        .current_dir(&server.directory)
        .stdout(fs::File::create(&output).expect("writable"))
        .stderr(fs::File::create(server.log_path()).expect("log file"));
    let child = ChildGuard::spawn(&mut command);
    server.wait_until("the start", || serves(server.address()));
    (child, move || fs::read_to_string(&output).unwrap_or_default())
}

/// As in Java: with `nohup` the server survives its terminal.
#[test]
fn signals_ignored_at_startup_stay_ignored() {
    let directory = TemporaryDirectory::new();
    let server = Server::prepare(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
    let mut command = Command::new("sh");
    command.args(["-c", r#"trap "" HUP INT; exec "$0" "$@""#]).arg(oxkeeper_binary());
    let (mut child, output) = launch(command, &server);
    // A thread dump proves that the server has installed its handlers. The kernel discards the
    // signals that are still ignored then.
    send_signal(child.id(), "-QUIT");
    server.wait_until("a thread dump", || output().contains("\nServer: "));
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).expect("it runs");
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t")).expect("a mask");
    const HUP_AND_INT: u64 = 0b11;
    assert_eq!(u64::from_str_radix(ignored, 16).expect("hex") & HUP_AND_INT, HUP_AND_INT);
    send_signal(child.id(), "-HUP");
    send_signal(child.id(), "-INT");
    assert!(serves(server.address()), "{}", server.log_tail());
    send_signal(child.id(), "-TERM");
    assert_eq!(child.wait_for_exit().code(), Some(0), "{}", server.log_tail());
}

/// `kill -3` and `jstack` request a thread dump from a JVM.
#[test]
fn sigquit_prints_a_thread_dump_and_oxkeeper_continues() {
    let directory = TemporaryDirectory::new();
    let server = Server::prepare(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
    let (mut child, dumps) = launch(Command::new(oxkeeper_binary()), &server);
    for count in 1..=2 {
        send_signal(child.id(), "-QUIT");
        server.wait_until("a thread dump", || dumps().matches("\nServer: ").count() == count);
    }
    assert!(serves(server.address()), "{}{}", dumps(), server.log_tail());
    send_signal(child.id(), "-TERM");
    assert_eq!(child.wait_for_exit().code(), Some(0), "{}", server.log_tail());
    for expected in [
        "Full thread dump",
        "\"main\" tid=",
        "\"SyncThread:0\" tid=",
        "\"NIOWorkerThread",
        "Server: Leading",
    ] {
        assert!(dumps().contains(expected), "{expected}: {}", dumps());
    }
}

/// A soft quota only logs a warning, whose text monitoring tools expect.
fn an_exceeded_quota_causes_a_warning(_case: &str, subject: Subject) {
    let server = Server::start(subject, &Options::test_defaults().line("enforceQuota", "true"));
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    for (root, limits) in
        [("/soft", "count=2,bytes=-1"), ("/hard", "count=-1,bytes=-1=;byteHardLimit=3")]
    {
        let quota = format!("/zookeeper/quota{root}");
        for (path, data) in [
            (root.to_owned(), ""),
            (quota.clone(), ""),
            (format!("{quota}/zookeeper_limits"), limits),
            (format!("{quota}/zookeeper_stats"), "count=1,bytes=0"),
            (format!("{root}/one"), "123"),
            (format!("{root}/two"), "4"),
        ] {
            client.call("a", &request::create(&path, data)).expect("an answer");
        }
    }
    let log = fs::read_to_string(server.log_path()).expect("a log");
    for expected in
        ["/soft [current count=3, softCountLimit=2]", "/hard [current bytes=4, hardByteLimit=3]"]
    {
        let is_warning = |line: &str| {
            line.contains("WARN") && line.contains(&format!("Quota exceeded: {expected}"))
        };
        assert_eq!(
            log.lines().filter(|line| is_warning(line)).count(),
            1,
            "{subject}, {expected}: {log}"
        );
    }
}

cases!(
    an_exceeded_quota_causes_a_warning,
    an_exceeded_quota_causes_a_warning,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// Lists the ports on which a process listens.
fn listening_ports(process: u32) -> Vec<u16> {
    let descriptors = fs::read_dir(format!("/proc/{process}/fd")).expect("it runs").flatten();
    let sockets: Vec<String> = descriptors
        .filter_map(|entry| {
            Some(
                fs::read_link(entry.path())
                    .ok()?
                    .to_str()?
                    .strip_prefix("socket:[")?
                    .trim_end_matches(']')
                    .to_owned(),
            )
        })
        .collect();
    let tables = ["tcp", "tcp6"].map(|table| {
        fs::read_to_string(format!("/proc/{process}/net/{table}")).unwrap_or_default()
    });
    let rows = tables
        .iter()
        .flat_map(|table| table.lines().skip(1))
        .map(|row| row.split_whitespace().collect::<Vec<_>>());
    let mut ports: Vec<u16> = rows
        .filter(|row| row[3] == "0A" && sockets.iter().any(|socket| socket == row[9]))
        .map(|row| {
            u16::from_str_radix(row[1].rsplit_once(':').expect("a port").1, 16).expect("a number")
        })
        .collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

/// As in Java: `server.N` lines in the format of 3.4 contain no client port, so the server opens
/// none.
#[test]
fn a_member_without_a_client_port_opens_none() {
    let directory = TemporaryDirectory::new();
    let [election, quorum, other, another] = [(); 4].map(|()| free_port());
    let data = directory.path.join("data");
    fs::create_dir(&data).expect("writable");
    fs::write(data.join("myid"), "1\n").expect("writable");
    let text = format!(
        "dataDir={}\ninitLimit=5\nsyncLimit=2\nadmin.enableServer=false\nserver.1=127.0.0.1:\
         {quorum}:{election}\nserver.2=127.0.0.1:{other}:{another}\nserver.3=127.0.0.1:{other}:\
         {another}\n",
        data.display()
    );
    let (file, log) = (directory.path.join("zoo.cfg"), directory.path.join("log"));
    fs::write(&file, text).expect("writable");
    let child = ChildGuard::spawn(
        Command::new(oxkeeper_binary())
            .arg(&file)
            .stderr(fs::File::create(&log).expect("writable")),
    );
    let logged = || fs::read_to_string(&log).unwrap_or_default();
    let is_up =
        || logged().contains("without a client port") && !listening_ports(child.id()).is_empty();
    assert!(Wait::DEFAULT.holds(is_up), "{}", logged());
    let ports = listening_ports(child.id());
    drop(child);
    assert_eq!(ports, [election], "{}", logged());
    assert!(
        logged()
            .lines()
            .any(|line| line.contains("WARN") && line.contains("clientPort is not set")),
        "{}",
        logged()
    );
}

#[test]
fn sigkill_loses_no_acknowledged_write() {
    let options = Options::test_defaults().line("forceSync", "yes");
    let mut server = Server::start(Subject::Oxkeeper, &options);
    for round in 0..5 {
        let mut client = ScriptRunner::begin(server.address());
        client.connect("a");
        let creates: Vec<_> =
            (0..50).map(|at| request::create(&format!("/n{round}-{at}"), "data")).collect();
        client.pipeline("a", &creates);
        let before = dump(server.address());
        assert!(before.len() > 150 * (round + 1));
        server.kill();
        server.restart();
        assert_eq!(before, dump(server.address()));
    }
}

/// After a pause, the server must not expire the sessions that it could not hear.
#[test]
fn oxkeeper_expires_no_session_after_its_own_pause() {
    let server =
        Server::start(Subject::Oxkeeper, &Options::test_defaults().line("tickTime", "500"));
    let mut client = Client::with_session_timeout(server.address(), 4000);
    send_signal(server.process_id(), "-STOP");
    std::thread::sleep(Duration::from_secs(6));
    send_signal(server.process_id(), "-CONT");
    // The server logs this when it looks for expired sessions for the first time after the pause.
    server.wait_for_log("Process paused for");
    let reply = client.call(&request::create("/after", "data"));
    assert_eq!(reply.error, 0, "{}", server.log_tail());
}

/// A peer that does not read its replies has stopped or disappeared.
fn leave_replies_unread(_case: &str, subject: Subject) {
    let directory = TemporaryDirectory::new();
    let server = Server::start_in(subject, &Options::test_defaults(), &directory.path);
    let mut client = Client::with_session_timeout(server.address(), 4_000);
    client.call_ok(&request::create("/large", &"x".repeat(900_000)));
    // More than all buffers can hold.
    client.send_all(&vec![request::read(op::DATA, "/large", false); 38]);
    let count = || {
        four_letter(server.address(), b"cons")
            .map_or(0, |text| text.lines().filter(|line| line.contains("sid=0x")).count())
    };
    assert_eq!(count(), 1);
    assert!(POLL.holds(|| count() == 0), "{subject} keeps the connection");
    drop(client);
}

cases!(
    unread_connection_is_closed_when_its_session_expires,
    leave_replies_unread,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

/// Its socket takes only a part of some reply, and the rest must come before the next one.
#[test]
fn a_client_that_reads_late_gets_all_replies_in_order() {
    let directory = TemporaryDirectory::new();
    let server = Server::start_in(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
    let mut client = Client::with_session_timeout(server.address(), 30_000);
    let mut other = Client::connect(server.address());
    // The replies repeat the paths.
    let name = "x".repeat(100_000);
    let path = |xid: i32| format!("/{name}{xid}");
    let mut sent = 0;
    // One after the other, until so much waits for this client that the server reads no more from
    // it.
    let mut is_served = true;
    while is_served {
        sent += 1;
        client.send(&request::create(&path(sent), ""));
        let wait = Wait::DEFAULT.within(Duration::from_secs(3)).every(Duration::from_millis(1));
        is_served = wait.holds(|| other.exists(&path(sent)));
    }
    for xid in 1..=sent {
        let reply = client.receive();
        assert_eq!((reply.xid, reply.error), (xid, 0), "{}", server.log_tail());
        assert!(
            reply.payload.ends_with(path(xid).as_bytes()),
            "the reply to {xid} has {} bytes",
            reply.payload.len()
        );
    }
}

#[test]
fn oxkeeper_refuses_a_directory_in_use() {
    let directory = TemporaryDirectory::new();
    let first = Server::start_in(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
    let other = TemporaryDirectory::new();
    let options =
        Options::test_defaults().line("dataDir", &first.data_directory().display().to_string());
    let mut second = Server::spawn_in(Subject::Oxkeeper, &options, &other.path);
    let code = second.wait_for_exit().code();
    assert!(code.is_some_and(|code| code != 0), "{}", second.log_tail());
    assert!(!dump(first.address()).is_empty(), "the first server is not affected");
}

/// The arguments `<port> <dataDir> [tickTime] [maxClientCnxns]`, as in Java.
fn start_with_arguments(_case: &str, subject: Subject, more: &[&str]) {
    let directory = TemporaryDirectory::new();
    let options = Options::default().property("zookeeper.admin.enableServer", "false");
    let mut server = Server::prepare(subject, &options, &directory.path);
    let port = free_port();
    server.port = port;
    let data = directory.path.join("other");
    let mut arguments = vec![port.to_string(), data.display().to_string()];
    arguments.extend(more.iter().map(|more| (*more).to_owned()));
    server.spawn_with(&arguments);
    server.wait_until_serving();
    assert!(data.join("version-2").exists());
}

cases!(
    server_accepts_port_and_data_directory_as_arguments,
    start_with_arguments,
    [
        java39(Subject::Java39, &[]),
        java39_with_tick_time(Subject::Java39, &["700"]),
        java39_with_connection_limit(Subject::Java39, &["700", "5"]),
        oxkeeper(Subject::Oxkeeper, &[]),
        oxkeeper_with_tick_time(Subject::Oxkeeper, &["700"]),
        oxkeeper_with_connection_limit(Subject::Oxkeeper, &["700", "5"]),
    ]
);

#[test]
fn unreadable_data_directory_fails_startup() {
    // Needs another user, since root can read any directory.
    let directory = TemporaryDirectory::new();
    let server = Server::prepare(Subject::Oxkeeper, &Options::test_defaults(), &directory.path);
    fs::create_dir_all(server.data_directory()).expect("writable");
    fs::set_permissions(&directory.path, fs::Permissions::from_mode(0o755)).expect("permitted");
    fs::set_permissions(server.data_directory(), fs::Permissions::from_mode(0o000))
        .expect("permitted");
    let program = oxkeeper_binary();
    let copy = directory.path.join("oxkeeper");
    // With `fs::copy`, a concurrent fork could inherit the open file and cause ETXTBSY.
    assert!(Command::new("cp").arg(program).arg(&copy).status().expect("cp runs").success());
    let output = Command::new("setpriv")
        .args(["--reuid=65534", "--regid=65534", "--clear-groups"])
        .arg(&copy)
        .arg(server.configuration())
        .current_dir("/")
        .output()
        .expect("setpriv runs");
    let code = output.status.code();
    assert_eq!(code, Some(3), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn the_version_is_printed() {
    let output = Command::new(oxkeeper_binary()).arg("--version").output().expect("runs");
    assert!(output.status.success());
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(text.to_lowercase().contains("oxkeeper"), "{text}");
}
