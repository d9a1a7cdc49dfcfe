//! `oxkeeper.admin.requireAuth`, and the headers that carry credentials.

use oxkeeper_testkit::launcher::Server;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{wait_for_ok, wait_until};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Command;

const MODIFYING_REQUESTS: &[&str] = &[
    "GET /commands/stat_reset",
    "GET /commands/crst",
    "GET /commands/observer_connection_stat_reset",
    "GET /commands/set_trace_mask?traceMask=1",
    "GET /commands/snapshot?streaming=false",
    "POST /commands/restore",
    "POST /commands/shed_connections",
    "POST /api/log_level?level=info",
    "POST /api/move_leader",
    "POST /api/disconnect?session=0x1",
    "POST /api/end_session?session=0x1",
    "POST /api/node?do=create&path=/a",
];

fn status(port: u16, request: &str, authorization: Option<&str>) -> u16 {
    let header = authorization.map_or(String::new(), |it| format!("Authorization: {it}\r\n"));
    status_with_headers(port, request, &header)
}

/// Each line of `headers` ends with CRLF.
fn status_with_headers(port: u16, request: &str, headers: &str) -> u16 {
    let text =
        format!("{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n{headers}\r\n");
    let mut stream = wait_for_ok("the AdminServer", || TcpStream::connect(("127.0.0.1", port)));
    stream.write_all(text.as_bytes()).unwrap();

    let line = BufReader::new(stream).lines().next().unwrap().unwrap();
    line.split(' ').nth(1).unwrap().parse().unwrap()
}

fn run(line: &str) -> String {
    let output = Command::new(crate::binary()).args(line.split(' ')).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

#[test]
fn every_modifying_request_but_a_console_edit_needs_the_superuser() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_port().unwrap();
    let options = format!(
        "clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n\
         oxkeeper.admin.requireAuth=true\noxkeeper.console.edit=true\n\
         oxkeeper.endSession.enabled=true\nDigestAuthenticationProvider.superDigest={}\n",
        run("digest super:secret")
    );
    let server = Server::start(crate::binary(), directory.path(), &options).unwrap();
    let acl = format!("world:anyone:cdrwa,digest:{}:cdrwa", run("digest ops:secret"));
    run(&format!("cli -server {} setAcl / {acl}", server.address));
    wait_until("readiness", || status(port, "GET /readyz", None) == 200);

    for request in MODIFYING_REQUESTS {
        let is_denied = |user| matches!(status(port, request, user), 401 | 403);
        assert!(is_denied(None) && !is_denied(Some("digest super:secret")), "{request}");

        if request.contains("/api/node") {
            assert!(!is_denied(Some("digest ops:secret")), "{request}");
            continue;
        }
        assert_eq!(status(port, request, None), 401, "{request}");
        for user in ["digest ops:secret", "digest super:wrong", "ip"] {
            assert_eq!(status(port, request, Some(user)), 403, "{request} as {user}");
        }
    }

    for request in ["GET /commands/mntr", "GET /metrics", "GET /api/log_level", "GET /api/overview"]
    {
        assert_eq!(status(port, request, None), 200, "{request}");
    }
}

#[test]
fn credentials_of_a_login_proxy_grant_and_deny_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let port = free_port().unwrap();
    let options = format!(
        "clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n\
         oxkeeper.console.edit=true\noxkeeper.endSession.enabled=true\n"
    );
    let server = Server::start(crate::binary(), directory.path(), &options).unwrap();
    wait_until("readiness", || status(port, "GET /readyz", None) == 200);

    // The default ACL of `/` admits any credentials that the server accepts.
    for login in ["Basic b3BzOnNlY3JldA==", "basic b3BzOnNlY3JldA==", "BEARER a.b.c", "Bearer"] {
        for request in ["GET /api/overview", "GET /api/log_level", "GET /api/beans", "GET /readyz"]
        {
            assert_eq!(status(port, request, Some(login)), 200, "{request} with {login}");
        }
        for request in MODIFYING_REQUESTS.iter().filter(|request| request.contains("/api/")) {
            assert_eq!(status(port, request, Some(login)), 401, "{request} with {login}");
        }
    }
    let log = std::fs::read_to_string(server.log_path()).unwrap();
    assert!(!log.contains("authentication failed"), "{log}");

    let basic = "Authorization: Basic b3BzOnNlY3JldA==\r\n";
    let digest = "Authorization: digest ops:secret\r\n";
    let logged_in = "X-Oxkeeper-Authorization: digest ops:secret\r\n";
    let logged_out = "X-Oxkeeper-Authorization: none\r\n";
    let as_proxy = "X-Oxkeeper-Authorization: x509\r\n";
    let other_port = "Origin: http://localhost:81\r\n";
    let edit = "POST /api/node?do=set&path=/a";
    for (request, headers, expected) in [
        ("POST /api/log_level?level=trace", [basic, logged_in], 200),
        ("POST /api/node?do=create&path=/a", [basic, logged_in], 200),
        (edit, [basic, logged_out], 403),
        (edit, [digest, logged_out], 200),
        (edit, [basic, as_proxy], 403),
        (edit, [other_port, logged_in], 403),
        ("GET /api/overview", [basic, as_proxy], 200),
        ("GET /api/overview", ["Authorization: Basically wrong\r\n", ""], 401),
        ("GET /commands/snapshot", [basic, logged_in], 401),
        ("GET /commands/snapshot", [logged_in, ""], 401),
        ("POST /commands/shed_connections", [basic, logged_in], 401),
    ] {
        let status = status_with_headers(port, request, &headers.concat());
        assert_eq!(status, expected, "{request} with {headers:?}");
    }
    let log = std::fs::read_to_string(server.log_path()).unwrap();
    assert!(!log.contains("ops:secret") && !log.contains("b3BzOnNlY3JldA"), "{log}");
}
