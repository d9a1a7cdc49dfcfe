//! Compares the audit logs of Java 3.9.6 and ours after the same requests, line by line.

use oxkeeper_compat_tests::clients::wire::{acl, op, open, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use oxkeeper_testkit::TemporaryDirectory;

const SEQUENTIAL: i32 = 2;
const EPHEMERAL_SEQUENTIAL: i32 = 3;

fn send_sample_requests(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("b", &request::auth("digest", b"user:password"));
    client.add_superuser_auth("b");
    client.call("a", &request::create("/audit", "data"));
    client.call("a", &request::create("/audit", "data"));
    client.call("b", &request::create2("/audit/two <é>\"\\", "data"));
    client.call("a", &request::create_flags("/audit/e", 1));
    client.call("a", &request::create_flags("/audit/s", SEQUENTIAL));
    client.call("a", &request::create_flags("/audit/es", EPHEMERAL_SEQUENTIAL));
    client.call("a", &request::create_flags("/audit/s", 9));
    client.call("a", &request::create_as(op::CREATE_CONTAINER, "/audit/c", Some(b""), &open(), 4));
    client.call("a", &request::create_ttl("/audit/ttl", &open(), 5, 100_000));
    client.call("a", &request::create_ttl("/audit/ttls", &open(), 6, 100_000));
    client.call("a", &request::create("/audit/c/child", ""));
    client.call("a", &request::create("/none/child", ""));
    client.call("a", &request::create("/bad//path", ""));
    client.call("a", &request::create_acl("/audit/noacl", &[]));
    client.call("a", &request::set_data("/audit", Some(b"x"), -1));
    client.call("a", &request::set_data("/audit", Some(b"x"), 77));
    client.call("a", &request::set_data("/none", None, -1));
    client.call(
        "b",
        &request::set_acl("/audit/c", &[acl(31, "world", "anyone"), acl(3, "ip", "127.0.0.1")], -1),
    );
    client.call("a", &request::set_acl("/none", &[acl(31, "world", "anyone")], -1));
    client.call("b", &request::set_acl("/audit/c/child", &[acl(31, "auth", "")], -1));
    client.call("a", &request::set_data("/audit/c/child", Some(b"x"), -1));
    client.call("a", &request::delete("/audit/c", -1));
    client.call("a", &request::delete("/none", -1));
    // Reads and checks are not audited.
    client.call("a", &request::read(op::DATA, "/audit", true));
    client.call("a", &request::path(op::SYNC, "/audit"));
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                request::create("/audit/m", "x"),
                request::create_flags("/audit/ms", SEQUENTIAL),
                request::create2("/audit/m2", "x"),
                request::set_data("/audit/m", Some(b"y"), -1),
                request::check("/audit/m", 1),
                request::delete("/audit/m", -1),
            ],
        ),
    );
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[request::create("/audit/m", "x"), request::check("/audit", 99)],
        ),
    );
    client.call("a", &request::multi(op::MULTI, &[]));
    let many: Vec<_> =
        (0..20).map(|number| request::create(&format!("/audit/p{number}"), "")).collect();
    client.pipeline("a", &many);
    client.call("a", &request::delete("/audit/two <é>\"\\", -1));
    client.call("a", &request::without_body(op::CLOSE_SESSION));
    client.drain("b");
    assert!(!client.is_unresponsive());
}

/// Returns the audit lines with masked session ids.
fn lines(subject: Subject) -> Vec<String> {
    // The tests' configuration of the logger shows only WARN, so this test has its own.
    let mut server = Server::start(subject, &options(subject));
    let mut client = ScriptRunner::begin(server.address());
    send_sample_requests(&mut client);
    // Closes the sessions, since waiting for their expiry would take long.
    client.call("b", &request::without_body(op::CLOSE_SESSION));
    let _ = server.terminate();
    let log = std::fs::read_to_string(server.log_path()).expect("a log");
    let mut names: Vec<String> = Vec::new();
    log.lines()
        .filter(|line| line.contains("Slf4jAuditLogger"))
        .map(|line| {
            let level =
                ["INFO", "ERROR"].into_iter().find(|level| line.contains(level)).unwrap_or("?");
            let text = line.splitn(3, "] - ").nth(2).unwrap_or(line);
            let mut shown = format!("{level} {text}");
            if let Some(session) =
                text.strip_prefix("session=").and_then(|rest| rest.split('\t').next())
            {
                if !names.iter().any(|name| name == session) {
                    names.push(session.to_owned());
                }
                let number = names.iter().position(|name| name == session).expect("added above");
                shown = shown.replace(session, &format!("#{number}"));
            }
            shown
        })
        .collect()
}

fn options(subject: Subject) -> Options {
    let options =
        Options::test_defaults().line("audit.enable", "true").line("extendedTypesEnabled", "true");
    match subject {
        Subject::Oxkeeper => options,
        // This has priority over the configuration in the class path.
        _ => {
            let file = oxkeeper_compat_tests::support::paths::workspace()
                .join("compat-tests/java/logback-audit.xml");
            options.property("logback.configurationFile", &file.display().to_string())
        }
    }
}

#[test]
fn audit_log_matches_java_39() {
    let (reference, oxkeeper_result) = (lines(Subject::Java39), lines(Subject::Oxkeeper));
    // Java deletes ephemerals in the order of a hash set.
    let sorted = |lines: &[String]| {
        let mut lines: Vec<String> = lines.to_vec();
        let is_gone = |line: &String| line.contains("ephemeralZNodeDeletion");
        let at: Vec<usize> = (0..lines.len()).filter(|at| is_gone(&lines[*at])).collect();
        let mut gone: Vec<String> = at.iter().map(|at| lines[*at].clone()).collect();
        gone.sort();
        at.into_iter().zip(gone).for_each(|(at, line)| lines[at] = line);
        lines
    };
    let (reference, oxkeeper_result) = (sorted(&reference), sorted(&oxkeeper_result));
    assert!(reference.len() > 50, "{reference:#?}");
    for (java_line, line) in reference.iter().zip(&oxkeeper_result) {
        assert_eq!(line, java_line);
    }
    assert_eq!(oxkeeper_result.len(), reference.len(), "{oxkeeper_result:#?}");
}

/// Checks the audit file in the layout of ZooKeeper's logback.xml, and a start that fails.
#[test]
fn audit_file_has_the_logback_layout_and_failed_startup_is_audited() {
    let server = Server::start(
        Subject::Oxkeeper,
        &Options::test_defaults()
            .line("audit.enable", "true")
            .line("auditlog.file", "zookeeper_audit.log")
            .line("log.dir", "logs/deep"),
    );
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    client.call("a", &request::create("/x", ""));
    let text = std::fs::read_to_string(server.directory.join("logs/deep/zookeeper_audit.log"))
        .expect("the file");
    let line =
        text.lines().find(|line| line.contains("znode=/x\t")).unwrap_or_else(|| panic!("{text}"));
    let (time, rest) = line.split_at(23);
    assert!(
        time.chars()
            .enumerate()
            .all(|(at, character)| character == "0000-00-00 00:00:00,000".chars().nth(at).unwrap()
                || character.is_ascii_digit())
    );
    assert!(rest.starts_with(" INFO o.a.z.a.Slf4jAuditLogger: session=0x"), "{line}");
    assert!(
        !std::fs::read_to_string(server.log_path()).expect("a log").contains("operation=create"),
        "the server's log contains it too"
    );

    let directory = TemporaryDirectory::new();
    let taken = std::net::TcpListener::bind(("127.0.0.1", 0)).expect("a port");
    let port = taken.local_addr().expect("bound").port().to_string();
    let options = Options::test_defaults().line("audit.enable", "true").line("clientPort", &port);
    let mut server = Server::spawn_in(Subject::Oxkeeper, &options, &directory.path);
    assert_eq!(server.wait_for_exit().code(), Some(1));
    assert!(
        server.log_tail().contains("operation=serverStart\tresult=failure"),
        "{}",
        server.log_tail()
    );
}
