//! Sends each guarded request of the AdminServer as each kind of caller, and compares the status,
//! the error, the audit line and the visibility of a protected znode with `admin_responses.txt`.
//! `OXKEEPER_BLESS=1` rewrites that file.

use oxkeeper_admin_api::routes::Route;
use oxkeeper_testkit::launcher::Server;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{wait_for_ok, wait_until};
use std::fmt::Write as _;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

const EXPECTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/binary/admin_responses.txt");

/// The name of a child and the data of `/locked`, which only `ops` may read.
const SECRET: &str = "classified";

const SETUPS: [(&str, &str); 3] = [
    ("defaults", ""),
    (
        "all features, requireAuth",
        "oxkeeper.admin.requireAuth=true\noxkeeper.console.edit=true\n\
         oxkeeper.endSession.enabled=true\noxkeeper.admin.shedConnections.enabled=true\n",
    ),
    (
        "no console, enforced authentication",
        "oxkeeper.console.enabled=false\nenforce.auth.enabled=true\nenforce.auth.schemes=digest\n",
    ),
];

const CALLERS: [(&str, &str); 7] = [
    ("anonymous", ""),
    ("unknown scheme", "Authorization: other a\r\n"),
    ("address", "Authorization: ip\r\n"),
    ("stranger", "Authorization: digest ops:wrong\r\n"),
    ("ops", "Authorization: digest ops:secret\r\n"),
    ("super", "Authorization: digest super:secret\r\n"),
    ("cross-site", "Authorization: digest ops:secret\r\nOrigin: http://other.example\r\n"),
];

/// Each is sent with GET and with POST. The arguments of operations are invalid, so that no rate
/// limit is used up.
const TARGETS: &[&str] = &[
    "/commands/ruok",
    "/commands/crst",
    "/commands/stmk?traceMask=x",
    "/commands/snapshot?streaming=false&persist=false",
    "/commands/restore",
    "/commands/shed",
    "/commands/unknown",
    "/",
    "/index.html",
    "/livez",
    "/readyz",
    "/quorumz",
    "/metrics",
    "/unknown",
    "/api/beans",
    "/api/changes?path=/locked",
    "/api/clients",
    "/api/consoles",
    "/api/disconnect?session=x",
    "/api/end_session?session=x",
    "/api/ensemble_clients",
    "/api/health",
    "/api/history",
    "/api/largest",
    "/api/log_level?level=x",
    "/api/move_leader",
    "/api/node?path=/locked",
    "/api/overview",
    "/api/session?id=x",
    "/api/unknown",
    "/api/watches",
    "/api/who?path=/locked",
];

fn run(arguments: &[&str]) -> String {
    let output = Command::new(crate::binary()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

struct Admin {
    server: Server,
    port: u16,
    audit_lines: usize,
}

impl Admin {
    fn start(directory: &std::path::Path, options: &str) -> Self {
        let port = free_port().unwrap();
        let options = format!(
            "clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n\
             audit.enable=true\nadmin.rateLimiterIntervalInMS=0\n\
             DigestAuthenticationProvider.superDigest={}\n{options}",
            run(&["digest", "super:secret"])
        );
        let server = Server::start(crate::binary(), directory, &options).unwrap();

        let credentials = directory.join("credentials");
        fs::write(&credentials, "ops:secret").unwrap();
        let address = server.address.to_string();
        let ops = format!("digest:{}:cdrwa", run(&["digest", "ops:secret"]));
        let root = format!("world:anyone:r,{ops}");
        let child = format!("/locked/{SECRET}");
        for command in [
            &["create", "/locked", SECRET, &ops][..],
            &["create", &child, "", &ops],
            &["setAcl", "/", &root],
        ] {
            let shell = ["cli", "-server", &address, "--auth-file", credentials.to_str().unwrap()];
            run(&[&shell, command].concat());
        }

        let mut admin = Self { server, port, audit_lines: 0 };
        wait_until("readiness", || admin.send("GET /readyz", "").0 == "200");
        admin.audit_lines = admin.audited_operations().len();
        admin
    }

    /// Returns the status, the header `Allow` and the body.
    fn send(&self, request: &str, headers: &str) -> (String, Option<String>, String) {
        let mut stream =
            wait_for_ok("the AdminServer", || TcpStream::connect(("127.0.0.1", self.port)));
        let common = "Host: localhost\r\nContent-Length: 0\r\nConnection: close";
        write!(stream, "{request} HTTP/1.1\r\n{common}\r\n{headers}\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();

        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let allow = head.lines().find_map(|line| line.strip_prefix("Allow: ")).map(str::to_owned);
        (head.split(' ').nth(1).unwrap().to_owned(), allow, body.to_owned())
    }

    /// Returns the audit lines of the AdminServer, which have an address but no session.
    fn audited_operations(&self) -> Vec<String> {
        let log = fs::read_to_string(self.server.log_path()).unwrap();
        let lines = log.lines().filter(|line| line.contains("\tip=") && !line.contains("\tznode="));
        lines.map(|line| line[line.find("user=").unwrap()..].replace('\t', " ")).collect()
    }

    fn outcome(&mut self, request: &str, headers: &str) -> String {
        let (mut outcome, allow, body) = self.send(request, headers);
        if body.starts_with("<") {
            outcome += " HTML";
        } else if outcome != "200" || body.contains("\"error\" : \"") {
            // The form shows whether the JSON is indented.
            outcome += &format!(" {}", body.replace("\n  ", " ").replace('\n', " ").trim());
        } else if body.contains(SECRET) && !request.contains("/api/largest") {
            // That list is computed in the background, so it may not have the znode yet.
            outcome += " shows the secret";
        }
        assert!(!body.contains(SECRET) || headers.contains(":secret"), "{request}: {body}");

        if let Some(methods) = allow {
            write!(outcome, " [Allow: {methods}]").unwrap();
        }
        for line in self.audited_operations().into_iter().skip(self.audit_lines) {
            write!(outcome, " [audit: {line}]").unwrap();
            self.audit_lines += 1;
        }
        outcome
    }
}

#[test]
fn each_route_answers_and_audits_each_caller_as_recorded() {
    for route in Route::ALL {
        let is_tested = |target: &&str| target.split('?').next() == Some(route.path());
        assert!(TARGETS.iter().any(is_tested), "{route:?}");
    }

    let mut text = String::new();
    for (setup, options) in SETUPS {
        let directory = tempfile::tempdir().unwrap();
        let mut admin = Admin::start(directory.path(), options);
        writeln!(text, "# {setup}").unwrap();

        for request in TARGETS.iter().flat_map(|it| [format!("GET {it}"), format!("POST {it}")]) {
            let outcomes = CALLERS.map(|(name, headers)| (name, admin.outcome(&request, headers)));
            writeln!(text, "{request}").unwrap();
            for group in outcomes.chunk_by(|(_, one), (_, other)| one == other) {
                let names: Vec<_> = group.iter().map(|(name, _)| *name).collect();
                let names =
                    if names.len() == CALLERS.len() { "all".into() } else { names.join(", ") };
                writeln!(text, "  {names}: {}", group[0].1.trim_end()).unwrap();
            }
        }
    }

    if std::env::var_os("OXKEEPER_BLESS").is_some() {
        fs::write(EXPECTED, &text).unwrap();
    }
    let expected = fs::read_to_string(EXPECTED).unwrap();
    for (number, (found, expected)) in (1..).zip(text.lines().zip(expected.lines())) {
        assert_eq!(found, expected, "line {number}");
    }
    assert_eq!(text.len(), expected.len());
}
