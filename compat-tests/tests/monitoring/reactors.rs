//! The number of reactors, and the detection of a stalled reactor.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};
use oxkeeper_testkit::{ChildGuard, Wait};
use std::io::{self, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, iter, thread};

fn reactor_count_is_configurable(
    _case: &str,
    option: Option<&str>,
    variable: &str,
    expected: usize,
) {
    let mut options = option
        .into_iter()
        .fold(Options::test_defaults(), |options, count| options.line("oxkeeper.reactors", count));
    options.environment.push(("OXKEEPER_REACTORS".to_owned(), variable.to_owned()));
    let mut server = Server::start(Subject::Oxkeeper, &options);
    assert!(server.terminate().success());
    let log = fs::read_to_string(server.log_path()).expect("the server writes a log");
    assert!(log.contains(&format!("with {expected} reactors")), "{option:?}, {variable:?}: {log}");
}

cases!(
    reactor_count_is_configurable,
    reactor_count_is_configurable,
    [
        by_option(Some("3"), "", 3),
        option_overrides_variable(Some("3"), "5", 3),
        by_variable(None, "5", 5),
        variable_with_numeric_suffix(None, "4/2", 4),
        variable_with_any_suffix(None, "4/any", 4),
    ]
);

/// The log file is a pipe that nobody reads, as on a hung disk. The reactor blocks in one of its
/// lines while it holds neither the core nor the tree. On the console, the lines would be dropped.
#[test]
fn stalled_reactor_fails_the_probes_and_the_watchdog() {
    let (directory, admin) = (TemporaryDirectory::new(), free_port());
    let options = Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.serverPort", &admin.to_string());
    let server = Server::prepare(Subject::Oxkeeper, &options, &directory.path);
    let socket = directory.path.join("notify");
    let manager = UnixDatagram::bind(&socket).expect("a socket");
    manager.set_nonblocking(true).expect("a socket");
    let watchdog_pings = || {
        let mut datagram = [0; 4096];
        let is_ping =
            || manager.recv(&mut datagram).ok().map(|length| datagram[..length] == *b"WATCHDOG=1");
        iter::from_fn(is_ping).filter(|is_ping| *is_ping).count()
    };
    let status = |path| http::get(admin, path).map_or(0, |response| response.status);
    let is_stall_reported =
        || http::get(admin, "/api/health").expect("an answer").text().contains("reactor-stalled");
    let log_file = directory.path.join("stalled.log");
    symlink("/dev/stderr", &log_file).expect("a link");
    let mut command = server.command();
    command
        .arg("-Dzookeeper.root.logger=DEBUG,ROLLINGFILE")
        .arg(format!("-Dzookeeper.log.file={}", log_file.display()))
        .arg(server.configuration())
        .env("NOTIFY_SOCKET", &socket)
        .env("WATCHDOG_USEC", "200000")
        .env("RUST_LOG", "debug");
    let mut running = ChildGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::piped()));
    let mut log = running.stderr.take().expect("piped");
    // A dead server would fail its probes too.
    let mut until = |what: &str, holds: &dyn Fn() -> bool| {
        Wait::DEFAULT.every(Duration::from_millis(20)).until(what, || {
            assert!(running.is_running(), "the server has ended before {what}");
            holds()
        });
    };
    until("watchdog pings of an idle server", &|| {
        watchdog_pings() > 0 && status("/livez") == 200 && !is_stall_reported()
    });

    until("a finding about the reactor", &|| {
        for _ in 0..5 {
            // Each command is a line in the log. The port's backlog is full in the end.
            let _ = TcpStream::connect_timeout(&server.address(), Duration::from_millis(20))
                .and_then(|mut to| to.write_all(b"ruok"));
        }
        watchdog_pings();
        is_stall_reported()
    });
    watchdog_pings();
    until("a failure of /livez", &|| status("/livez") == 503);
    assert_eq!((watchdog_pings(), status("/readyz")), (0, 503));

    let reader = thread::spawn(move || io::copy(&mut log, &mut io::sink()));
    until("the recovery", &|| {
        watchdog_pings() > 0
            && status("/livez") == 200
            && status("/readyz") == 200
            && !is_stall_reported()
    });
    drop(running);
    reader.join().expect("no panic").expect("readable");
}
