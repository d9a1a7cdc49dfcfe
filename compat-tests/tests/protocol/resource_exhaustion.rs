//! Exhausts each resource. The server continues as far as it can, reports what is missing, and
//! recovers by itself. Limits are set on the test's own servers; mounts and other users need root.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::environment::small_disk::{FileSystem, SmallDisk};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, POLL, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, four_letter, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::ChildGuard;

const SYSTEM_ERROR: i32 = -1;
/// A user without other processes, since the limit counts all processes of a user.
const UNUSED_UID: &str = "61733";

/// Repeats a query until it returns something.
fn wait_for<T>(what: &str, log: &Path, mut query: impl FnMut() -> Option<T>) -> T {
    POLL.poll(|| query().ok_or(()))
        .unwrap_or_else(|()| panic!("{what}:\n{}", fs::read_to_string(log).unwrap_or_default()))
}

fn log_contains(log: &Path, text: &str) -> Option<()> {
    fs::read_to_string(log).expect("log").contains(text).then_some(())
}

/// Runs a command and requires success.
fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}

fn with_admin(port: u16) -> Options {
    Options::test_defaults()
        .line("maxClientCnxns", "0")
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.serverPort", &port.to_string())
}

fn is_ruok(admin: u16) -> Option<()> {
    http::get(admin, "/commands/ruok").is_ok_and(|response| response.status == 200).then_some(())
}

#[test]
fn connected_clients_are_served_at_the_open_file_limit() {
    let admin = free_port();
    let server = Server::start(Subject::Oxkeeper, &with_admin(admin));
    let (address, log, process) = (server.address(), server.log_path(), server.process_id());
    let mut first = Client::connect(address);
    let open = fs::read_dir(format!("/proc/{process}/fd")).expect("its descriptors").count();
    run("prlimit", &["--pid", &process.to_string(), &format!("--nofile={0}:{0}", open + 10)])
        .expect("a limit");
    let connections: Vec<TcpStream> =
        (0..60).map(|_| TcpStream::connect(address).expect("a connection")).collect();
    wait_for("the server does not report the missing descriptors", &log, || {
        log_contains(&log, "Too many open files")
    });
    first.call_ok(&request::create("/full", ""));
    first.call_ok(&request::read(op::DATA, "/full", false));
    drop(connections);
    let mut later =
        wait_for("the server accepts no new session", &log, || Client::try_connect(address));
    later.call_ok(&request::create("/later", ""));
    wait_for("the AdminServer is silent", &log, || is_ruok(admin));
}

/// Each port of the leader gets more silent connections than it may keep.
#[test]
fn leaked_connections_cannot_use_reserved_file_descriptors() {
    const LIMIT: usize = 300;
    let mut plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
        .with_admin()
        .line("maxClientCnxns", "0")
        .line("oxkeeper.reactors", "2")
        .line("snapCount", "10");
    plan.options = plan.options.property("zookeeper.nio.sessionlessCnxnTimeout", "600000");
    let mut ensemble = Ensemble::new("leaks", &plan);
    ensemble.start_with_leader(2);
    let address = ensemble.address(2);
    let log = ensemble.members[2].server.log_path();
    let at = |port| SocketAddr::new(address.ip(), port);
    let mut first = Client::connect(address);
    let process = ensemble.members[2].server.process_id().to_string();
    run("prlimit", &["--pid", &process, &format!("--nofile={LIMIT}:{LIMIT}")]).expect("a limit");
    let _leaked: Vec<TcpStream> =
        [(address, LIMIT), (at(8080), 80), (at(2888), 80), (at(3888), 80)]
            .into_iter()
            .flat_map(|(port, count)| (0..count).filter_map(move |_| TcpStream::connect(port).ok()))
            .collect();
    for text in [
        "Too many open files",
        "HTTP connection limit reached",
        "Too many unidentified connections",
    ] {
        wait_for(text, &log, || log_contains(&log, text));
    }
    // Every write now needs the member that has joined since, and some need new files.
    ensemble.kill(0);
    ensemble.start(0);
    ensemble.kill(1);
    for number in 0..40 {
        first.call_ok(&request::create(&format!("/{number}"), ""));
    }
    assert_eq!(http::get_at(at(8080), "/livez").expect("an answer").status, 200);
    // A collector that never closes its connections.
    let _unclosed: Vec<TcpStream> = (0..LIMIT / 4)
        .map(|_| {
            let mut stream = TcpStream::connect(address).expect("open");
            let mut response = String::new();
            stream.write_all(b"srvr").expect("sent");
            stream.read_to_string(&mut response).expect("an answer");
            assert!(response.contains("Mode: leader"), "{response}");
            stream
        })
        .collect();
    let text = fs::read_to_string(&log).expect("log");
    assert_eq!(text.matches("Too many open files").count(), 1, "{text}");
}

/// A server that runs as another user.
struct UnprivilegedServer {
    child: ChildGuard,
    _directory: TemporaryDirectory,
}

#[test]
fn health_probes_are_answered_at_the_thread_limit() {
    let admin = free_port();
    let directory = TemporaryDirectory::new();
    let server = Server::prepare(Subject::Oxkeeper, &with_admin(admin), &directory.path);
    // Copies the binary, since other users may not read the build directory.
    let program = directory.path.join("oxkeeper");
    fs::copy(oxkeeper_binary(), &program).expect("the program");
    run("chown", &["-R", UNUSED_UID, &directory.path.display().to_string()])
        .expect("this test needs root to change owners");
    let log = server.log_path();
    let output = File::create(&log).expect("log");
    let mut command = Command::new("setpriv");
    command
        .args(["--reuid", UNUSED_UID, "--regid", UNUSED_UID, "--clear-groups"])
        .args([&program, &server.configuration()])
        .current_dir(&directory.path)
        .stdin(Stdio::null())
        .stdout(output.try_clone().expect("log"))
        .stderr(output);
    let child = ChildGuard::spawn(&mut command);
    let unprivileged = UnprivilegedServer { child, _directory: directory };
    let address = server.address();
    wait_for("it does not serve", &log, || {
        four_letter(address, b"srvr").is_ok_and(|text| text.contains("Mode:")).then_some(())
    });
    // Changes the limit as the server's user, since root may lack the right in a container.
    let limit_threads = |max: usize| {
        let process = unprivileged.child.id().to_string();
        let limit = format!("--nproc={max}:10000");
        run(
            "setpriv",
            &[
                "--reuid",
                UNUSED_UID,
                "--regid",
                UNUSED_UID,
                "--clear-groups",
                "prlimit",
                "--pid",
                &process,
                &limit,
            ],
        )
        .expect("a limit");
    };
    limit_threads(1);
    for _ in 0..3 {
        assert_eq!(is_ruok(admin), Some(()), "{}", fs::read_to_string(&log).expect("log"));
    }
    // An incomplete request does not block others either.
    let mut slow = TcpStream::connect(("127.0.0.1", admin)).expect("a connection");
    slow.write_all(b"GET /comm").expect("the beginning of a request");
    assert_eq!(is_ruok(admin), Some(()));
    Client::connect(address).call_ok(&request::create("/thread", ""));
    let reported =
        fs::read_to_string(&log).expect("log").matches("Cannot start an HTTP thread").count();
    assert_eq!(reported, 1, "one log line for all connections");
    limit_threads(10_000);
    assert_eq!(is_ruok(admin), Some(()));
}

#[test]
fn writes_resume_after_a_full_disk_on_tmpfs() {
    fill_and_free_disk(FileSystem::Tmpfs);
}

#[test]
fn writes_resume_after_a_full_disk_on_overlay() {
    fill_and_free_disk(FileSystem::Overlay);
}

#[test]
fn writes_resume_after_a_full_disk_on_ext4() {
    fill_and_free_disk(FileSystem::Ext4);
}

#[test]
#[ignore = "needs mkfs.xfs"]
fn writes_resume_after_a_full_disk_on_xfs() {
    fill_and_free_disk(FileSystem::Xfs);
}

fn fill_and_free_disk(file_system: FileSystem) {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::with_file_system(directory.path.join("disk"), file_system);
    let data = disk.path.join("data").display().to_string();
    let options = Options::test_defaults()
        .line("dataDir", &data)
        .line("preAllocSize", "64")
        .line("forceSync", "yes");
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let address = server.address();
    let log = server.log_path();
    let mut client = Client::connect(address);
    client.call_ok(&request::create("/before", ""));
    disk.fill();
    let large = "x".repeat(100_000);
    let refused = wait_for("writes are not refused", &log, || {
        client
            .try_call(&request::set_data("/before", Some(large.as_bytes()), -1))
            .ok()
            .map(|reply| reply.error)
            .filter(|error| *error != 0)
    });
    assert_eq!(refused, SYSTEM_ERROR);
    client.call_ok(&request::read(op::DATA, "/before", false));
    disk.free_space();
    wait_for("writes do not succeed again", &log, || {
        client
            .try_call(&request::create("/after", ""))
            .ok()
            .map(|reply| reply.error)
            .filter(|error| *error == 0)
    });
    server.kill();
    server.restart();
    let mut client = Client::connect(address);
    for path in ["/before", "/after"] {
        client.call_ok(&request::read(op::EXISTS, path, false));
    }
}

/// A slow disk delays the server, and a failing one ends it. No acknowledged write is lost.
#[test]
fn slow_and_failing_fsyncs_lose_no_acknowledged_write() {
    let directory = TemporaryDirectory::new();
    let faults = directory.path.join("faults");
    let source = workspace().join("compat-tests/c/disk_faults.c");
    let library = oxkeeper_testkit::compile_preload_library(&source, &directory.path);
    fs::write(&faults, "").expect("writable");
    let mut options = Options::test_defaults().line("forceSync", "yes");
    options.environment = vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("DISK_FAULTS".to_owned(), faults.display().to_string()),
    ];
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let mut client = Client::connect(server.address());
    let mut acknowledged = Vec::new();
    let mut create = |client: &mut Client| {
        let path = format!("/n{}", acknowledged.len());
        let response = client.try_call(&request::create(&path, "")).ok().map(|reply| reply.error);
        acknowledged.extend(response.filter(|error| *error == 0).map(|_| path));
        response
    };
    assert_eq!(create(&mut client), Some(0));
    fs::write(&faults, "slow").expect("writable");
    for _ in 0..20 {
        assert_eq!(create(&mut client), Some(0));
    }
    fs::write(&faults, "fail").expect("writable");
    while create(&mut client) == Some(0) {}
    assert!(!server.wait_for_exit().success(), "the state of the disk is unknown");
    assert!(acknowledged.len() >= 21);

    fs::write(&faults, "").expect("writable");
    server.spawn();
    server.wait_until_serving();
    let mut client = Client::connect(server.address());
    for path in &acknowledged {
        client.call_ok(&request::read(op::DATA, path, false));
    }
}
