//! What local and remote callers get from the AdminServer. A forwarding header makes a caller
//! remote, since tests have only loopback addresses.

use oxkeeper_admin_api::routes::Route;
use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_monitor::admin::access::Endpoint;
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_testkit::launcher::Server;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{TIMEOUT, wait_for_ok, wait_until};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use tempfile::TempDir;

const LOCAL: &str = "";
const REMOTE: &str = "X-Forwarded-For: 192.0.2.2\r\n";
const ANONYMOUS: &str = "";
const MADE_UP: &str = "Authorization: digest nobody:made-up\r\n";
const OPS: &str = "Authorization: digest ops:secret\r\n";
const SUPER: &str = "Authorization: digest super:secret\r\n";

const DOWNLOADS: [&str; 2] = ["GET /commands/snapshot", "GET /commands/snapshot?persist=false"];
const RESTORE: &str = "POST /commands/restore";
/// The status of an admitted restore, since the tests send no snapshot.
const NO_SNAPSHOT: u16 = 500;

fn run(arguments: &[&str]) -> String {
    let output = Command::new(crate::binary()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

struct Fixture {
    /// A session of `ops`.
    client: ZooKeeper,
    server: Server,
    port: u16,
    directory: TempDir,
}

impl Fixture {
    fn start(options: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let port = free_port().unwrap();
        let options = format!(
            "clientPortAddress=127.0.0.1\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={port}\n\
             admin.rateLimiterIntervalInMS=0\nDigestAuthenticationProvider.superDigest={}\n{options}",
            run(&["digest", "super:secret"])
        );
        let server = Server::start(crate::binary(), directory.path(), &options).unwrap();

        let client = ZooKeeper::connect(&server.address.to_string(), 30_000).unwrap();
        assert!(client.wait_connected(TIMEOUT).is_connected());
        client.add_auth("digest", b"ops:secret").unwrap();

        let this = Self { client, server, port, directory };
        wait_until("readiness", || this.status("GET /readyz", LOCAL, ANONYMOUS) == 200);
        this
    }

    /// Returns the status and the response.
    fn send(&self, request: &str, place: &str, user: &str) -> (u16, String) {
        let mut stream =
            wait_for_ok("the AdminServer", || TcpStream::connect(("127.0.0.1", self.port)));
        let common = "Host: localhost\r\nContent-Length: 0\r\nConnection: close";
        write!(stream, "{request} HTTP/1.1\r\n{common}\r\n{place}{user}\r\n").unwrap();

        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        let response = String::from_utf8_lossy(&response).into_owned();
        (response.split(' ').nth(1).unwrap().parse().unwrap(), response)
    }

    fn status(&self, request: &str, place: &str, user: &str) -> u16 {
        self.send(request, place, user).0
    }

    /// Returns whether the caller may download all data, and whether it may replace it.
    fn rights(&self, place: &str, user: &str) -> [bool; 2] {
        let [saved, streamed] = DOWNLOADS.map(|request| self.status(request, place, user));
        let restored = self.status(RESTORE, place, user);
        assert!(saved == streamed && [200, 403].contains(&saved), "{saved}, {streamed}");
        assert!([NO_SNAPSHOT, 403].contains(&restored), "{restored}");
        [saved == 200, restored == NO_SNAPSHOT]
    }

    /// `acl` is in the shell's syntax, and `OPS` in it stands for that user.
    fn set_acl(&self, path: &str, acl: &str) {
        let acl = acl.replace("OPS", &format!("digest:{}", run(&["digest", "ops:secret"])));
        let credentials = self.directory.path().join("credentials");
        std::fs::write(&credentials, "super:secret").unwrap();
        let server = self.server.address.to_string();
        let shell = ["cli", "-server", &server, "--auth-file", credentials.to_str().unwrap()];
        run(&[&shell[..], &["setAcl", path, &acl]].concat());
    }

    fn create(&self, path: &str, mode: CreateMode) {
        self.client.create(path, Some(b"value"), &Acl::open(), mode, -1).unwrap();
    }

    fn has_backup_warning(&self) -> bool {
        self.send("GET /api/health", REMOTE, ANONYMOUS).1.contains("backup-refused")
    }
}

#[test]
fn remote_strangers_get_only_health_metrics_and_monitoring_commands() {
    let monitoring = "/ /index.html /livez /readyz /quorumz /metrics /api/health /api/beans \
        configuration connection_stat_reset connections dirs dump environment get_trace_mask hash \
        initial_configuration is_read_only last_snapshot leader monitor \
        observer_connection_stat_reset observers ruok server_stats stat_reset stats \
        system_properties voting_view watch_summary watches watches_by_path zabstate";
    let fixture = Fixture::start("oxkeeper.console.edit=true\noxkeeper.endSession.enabled=true\n");

    let commands = AdminCommand::ALL.iter().map(|&command| {
        (Endpoint::Command(command), command.name(), format!("/commands/{}", command.name()))
    });
    let routes =
        Route::ALL.iter().map(|&route| (Endpoint::Route(route), route.path(), route.path().into()));
    for (endpoint, name, path) in commands.chain(routes) {
        assert!(endpoint.rule().is_some(), "the table of endpoints lacks {name}");

        for method in ["GET", "POST"] {
            let request = format!("{method} {path}?path=/&level=x");
            let is_denied = |place, user| {
                let status = fixture.status(&request, place, user);
                (status != 405).then_some(matches!(status, 401 | 403))
            };

            let is_restricted = !monitoring.split(' ').any(|open| open == name);
            for user in [ANONYMOUS, MADE_UP] {
                assert_ne!(is_denied(REMOTE, user), Some(!is_restricted), "{request}, {user}");
            }
            for (place, user) in [(LOCAL, MADE_UP), (LOCAL, SUPER), (REMOTE, SUPER)] {
                assert_ne!(is_denied(place, user), Some(true), "{request}, {place}{user}");
            }
        }
    }
}

#[test]
fn all_data_is_given_only_to_a_local_caller_who_gains_nothing() {
    let fixture = Fixture::start("");
    fixture.create("/a", CreateMode::PERSISTENT);

    for (path, acl, stranger, ops) in [
        ("/a", "OPS:cdrwa", [false, false], [true, true]),
        // A download would reveal the hash.
        ("/a", "OPS:cdrwa,world:anyone:cdrw", [false, false], [true, true]),
        ("/a", "world:anyone:r", [true, false], [true, false]),
        ("/a", "world:anyone:cdwa", [false, false], [false, false]),
        ("/a", "ip:127.0.0.1:cdrwa", [true, true], [true, true]),
        ("/zookeeper/quota", "OPS:cdrwa", [false, true], [true, true]),
        ("/a", "OPS:cdrwa", [false, false], [true, true]),
    ] {
        fixture.set_acl(path, acl);
        assert_eq!(fixture.rights(LOCAL, MADE_UP), stranger, "{path} {acl}");
        assert_eq!(fixture.rights(LOCAL, OPS), ops, "{path} {acl}");
        assert_eq!(fixture.rights(REMOTE, OPS), [false; 2], "{path} {acl}");
        assert_eq!(fixture.rights(REMOTE, SUPER), [true; 2], "{path} {acl}");
    }

    // A snapshot that is not sent reveals nothing.
    let request = "GET /commands/snapshot?streaming=false";
    assert_eq!([LOCAL, REMOTE].map(|place| fixture.status(request, place, MADE_UP)), [200, 403]);
}

#[test]
fn name_in_the_root_acl_gives_no_right_to_all_data() {
    for (options, expected) in [
        ("", [false, false]),
        ("admin.snapshot.enabled=true", [true, false]),
        ("admin.restore.enabled=true", [false, true]),
    ] {
        let fixture = Fixture::start(options);
        assert_eq!(fixture.rights(REMOTE, MADE_UP), expected, "an open tree, {options}");

        fixture.create("/a", CreateMode::PERSISTENT);
        fixture.set_acl("/a", "digest:other:hash:cdrwa");
        fixture.set_acl("/", "OPS:cdrwa,world:anyone:cdrwa");
        for place in [LOCAL, REMOTE] {
            assert_eq!(fixture.rights(place, OPS), [false; 2], "{options}");
            assert_eq!(fixture.rights(place, SUPER), [true; 2], "{options}");
        }
    }
}

#[test]
fn require_auth_gives_all_data_only_to_the_superuser() {
    for option in ["oxkeeper.admin.requireAuth", "oxkeeper.admin.snapshot.requireAuth"] {
        let fixture = Fixture::start(&format!("{option}=true\nadmin.snapshot.enabled=true\n"));
        fixture.set_acl("/", "OPS:cdrwa,world:anyone:cdrwa");

        for place in [LOCAL, REMOTE] {
            assert_eq!(fixture.rights(place, OPS), [false; 2], "{option}");
            assert!(fixture.has_backup_warning(), "{option}");
            assert_eq!(fixture.rights(place, SUPER), [true; 2], "{option}");
        }
    }
}

#[test]
fn all_data_is_refused_if_the_client_port_would_not_admit_the_caller() {
    let fixture = Fixture::start("enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    assert_eq!(fixture.rights(LOCAL, "Authorization: ip\r\n"), [false; 2]);
    assert_eq!(fixture.rights(LOCAL, OPS), [true; 2]);
}

#[test]
fn restore_is_refused_if_a_znode_is_protected_during_the_upload() {
    let fixture = Fixture::start("");
    fixture.create("/a", CreateMode::PERSISTENT);
    fixture.send("GET /commands/snapshot?streaming=false", LOCAL, MADE_UP);
    let snapshot = fixture.directory.path().join("data/version-2/snapshot.2");
    let snapshot = std::fs::read(snapshot).unwrap();

    // The server asks for the body once it has admitted the request.
    let mut stream = TcpStream::connect(("127.0.0.1", fixture.port)).unwrap();
    let headers = format!("Content-Length: {}\r\nExpect: 100-continue\r\n", snapshot.len());
    write!(stream, "{RESTORE} HTTP/1.1\r\nHost: localhost\r\n{MADE_UP}{headers}\r\n").unwrap();
    let mut line = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
    stream.read_exact(&mut line).unwrap();
    assert!(line.starts_with(b"HTTP/1.1 100"));

    fixture.set_acl("/a", "OPS:cdrwa");
    stream.write_all(&snapshot).unwrap();
    stream.read_exact(&mut line).unwrap();
    assert!(line.starts_with(b"HTTP/1.1 403"), "{}", line.escape_ascii());
}

#[test]
fn only_a_refusal_beyond_zookeepers_raises_a_warning_and_names_the_option() {
    let fixture = Fixture::start("admin.restore.enabled=false\n");
    let download = DOWNLOADS[1];
    assert_eq!(fixture.status(download, REMOTE, ANONYMOUS), 401);
    assert_eq!(fixture.status("POST /commands/snapshot", REMOTE, MADE_UP), 405);
    assert_eq!(fixture.status(RESTORE, REMOTE, MADE_UP), 503);
    assert!(!fixture.has_backup_warning());

    let (status, response) = fixture.send(download, REMOTE, MADE_UP);
    assert!(status == 403 && response.contains("admin.snapshot.enabled=true"), "{response}");
    assert!(fixture.has_backup_warning());

    assert_eq!(fixture.status(download, REMOTE, SUPER), 200);
    assert!(!fixture.has_backup_warning());
}

#[test]
fn console_is_opened_only_by_its_option() {
    let request = "GET /api/node?path=/";
    let fixture = Fixture::start("oxkeeper.admin.hostNames=*\n");
    let (status, response) = fixture.send(request, REMOTE, OPS);
    assert!(status == 403 && response.contains("oxkeeper.console.enabled=true"), "{response}");

    let fixture = Fixture::start("oxkeeper.console.enabled=true\n");
    assert_eq!(fixture.status(request, REMOTE, ANONYMOUS), 200);
    assert_eq!(fixture.status("POST /api/log_level", REMOTE, MADE_UP), 403);
}

#[test]
fn remote_operations_need_the_superuser() {
    let fixture = Fixture::start("");
    fixture.set_acl("/", "OPS:cdrwa,world:anyone:cdrwa");
    for request in ["POST /api/log_level", "GET /commands/stmk?traceMask=1"] {
        assert_eq!([SUPER, OPS].map(|user| fixture.status(request, REMOTE, user)), [200, 403]);
    }
}

#[test]
fn metrics_name_top_level_znodes_only_to_a_caller_who_may_list_the_root() {
    let fixture = Fixture::start("");
    fixture.create("/tenant", CreateMode::PERSISTENT);
    fixture.client.get("/tenant", false).unwrap();

    for (acl, expected) in [("world:anyone:cdrwa", [true; 3]), ("OPS:cdrwa", [false, true, true])] {
        fixture.set_acl("/", acl);
        for request in ["GET /metrics", "GET /commands/monitor"] {
            let pages = [ANONYMOUS, OPS, SUPER].map(|user| fixture.send(request, REMOTE, user).1);
            assert!(pages.iter().all(|page| page.contains("write_per_namespace")), "{request}");
            assert_eq!(pages.map(|page| page.contains("tenant")), expected, "{request}, {acl}");
        }
    }
}

#[test]
fn commands_omit_the_paths_that_the_caller_could_not_list() {
    let fixture = Fixture::start("");
    for path in ["/open", "/private", "/private/open"] {
        fixture.create(path, CreateMode::PERSISTENT);
    }
    let paths = ["/open/locked", "/private/one", "/private/open/two", "/top"];
    for path in paths {
        fixture.create(path, CreateMode::EPHEMERAL);
    }
    for path in ["/open/locked", "/private"] {
        fixture.set_acl(path, "OPS:cdrwa");
    }
    for path in paths {
        fixture.client.get(path, true).unwrap();
    }

    for command in ["dump", "watches", "watches_by_path"] {
        for (user, expected) in [
            (ANONYMOUS, [true, false, false, true]),
            ("Authorization: Basic b3BzOnNlY3JldA==\r\n", [true, false, false, true]),
            (OPS, [true; 4]),
            (SUPER, [true; 4]),
        ] {
            let (_, response) = fixture.send(&format!("GET /commands/{command}"), REMOTE, user);
            assert_eq!(paths.map(|path| response.contains(path)), expected, "{user}{response}");
        }
    }
}

#[test]
fn commands_list_no_paths_to_a_caller_whom_the_client_port_refuses() {
    let fixture = Fixture::start("enforce.auth.enabled=true\nenforce.auth.schemes=digest\n");
    fixture.create("/lock", CreateMode::EPHEMERAL);
    let dump = |user| fixture.send("GET /commands/dump", LOCAL, user).1.contains("/lock");
    assert_eq!([ANONYMOUS, OPS].map(dump), [false, true]);
}
