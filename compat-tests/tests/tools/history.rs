//! `oxkeeper history` on the data directories of ZooKeeper and Oxkeeper: exports at every zxid,
//! imports, session histories and invalid input.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{self, Request, op, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, oxkeeper_binary};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_history::{Budget, Data, Error, History, Kind, Node, Point, Source, Value};
use oxkeeper_proto::{AclEntry, SessionId, Zxid};
use oxkeeper_testkit::{Rng, is_soak, rng, wait_until};

type State = BTreeMap<String, Node>;

/// The subtree `/m` after each zxid that a reply has had.
struct Model {
    states: BTreeMap<Zxid, State>,
    random: Rng,
}

impl Model {
    /// Sends random writes in a few sessions, and closes them.
    fn write(&mut self, address: SocketAddr) {
        for _ in 0..2 {
            let mut client = Client::connect(address);
            let mut state = self.states.values().next_back().cloned().unwrap_or_default();
            for _ in 0..25 {
                let mut after = state.clone();
                let is_multi = self.random.usize(..5) == 0;
                let mut part = || self.request(&mut after, SessionId(client.session.id), is_multi);
                let sent =
                    if is_multi { request::multi(op::MULTI, &[part(), part()]) } else { part() };
                let reply = client.call(&sent);
                state = if reply.is_ok() { after } else { state };
                self.states.insert(Zxid(reply.zxid), state.clone());
            }
            state.retain(|_, node| node.kind != Kind::Ephemeral(SessionId(client.session.id)));
            self.states.insert(Zxid(client.close().zxid), state);
        }
    }

    /// Draws a request, and changes the state as it would if the server accepts it.
    fn request(&mut self, state: &mut State, session: SessionId, is_in_multi: bool) -> Request {
        let random = &mut self.random;
        let other = format!("10.0.0.{}", random.u8(..4));
        let entries = [(31, "world", "anyone"), (1, "ip", other.as_str())];
        let entries = &entries[..random.usize(1..=2)];
        let acl: Vec<_> = entries.iter().map(|(perms, s, id)| wire::acl(*perms, s, id)).collect();
        let entry = |&(perms, scheme, id): &(i32, &str, &str)| AclEntry {
            perms,
            scheme: scheme.into(),
            id: id.into(),
        };
        let bytes = (random.usize(..5) > 0).then(|| random.u64(..).to_be_bytes());
        let bytes = bytes.as_ref().map(|bytes| &bytes[..]);
        let data = bytes.map_or(Data::Null, |bytes| Data::Bytes(bytes.into()));
        let mut value = Value { data, acl: Some(entries.iter().map(entry).collect()) };
        let Some(path) = random.choice(state.keys().cloned().collect::<Vec<_>>()) else {
            state.insert("/m".to_owned(), Node { value, kind: Kind::Persistent, next_sequence: 0 });
            return request::create_as(op::CREATE, "/m", bytes, &acl, 0);
        };
        let node = state.get_mut(&path).expect("it was drawn from there");
        let name = format!("{path}/n{}", random.u8(..3));
        let ephemeral = Kind::Ephemeral(session);
        let create = |code, flags| request::create_as(code, &name, bytes, &acl, flags);
        let (sent, kind) = match random.usize(..11) {
            0 | 1 => {
                node.value.data = value.data;
                return request::set_data(&path, bytes, -1);
            }
            2 if !is_in_multi => {
                node.value.acl = value.acl;
                return request::set_acl(&path, &acl, -1);
            }
            2..=4 => {
                state.remove(&path);
                return request::delete(&path, -1);
            }
            5 => (create(op::CREATE, 0), Kind::Persistent),
            6 => (create(op::CREATE, 1), ephemeral),
            7 => (create(op::CREATE2, 2), Kind::Persistent),
            8 => (create(op::CREATE2, 3), ephemeral),
            9 => (create(op::CREATE_CONTAINER, 4), Kind::Container),
            _ => {
                value.data = Data::Bytes(b"t"[..].into());
                (request::create_ttl(&name, &acl, 5, 3_600_000), Kind::Ttl(3_600_000))
            }
        };
        let number = if matches!(sent.flag, 2 | 3) {
            format!("{:010}", node.next_sequence)
        } else {
            String::new()
        };
        node.next_sequence += 1;
        state.insert(name + &number, Node { value, kind, next_sequence: 0 });
        sent
    }

    /// Checks that no directory has a wrong state, and that one of them has each from `since` on.
    fn check(&self, directories: &[impl AsRef<Path>], since: Zxid) {
        let (last, _) = self.states.last_key_value().expect("a write");
        let open = |directory: &Path| {
            let files = directory.join("version-2");
            History::open(&Source::new(files.clone(), files), Budget::UNLIMITED).expect("files")
        };
        let export = |history: &History<'_>, zxid| match history.export("/m", Point::Zxid(zxid)) {
            Ok(export) => Some((export.nodes, export.inconsistent_zxid)),
            Err(Error::NoNode(..)) => Some(Default::default()),
            Err(Error::NoSnapshot { .. } | Error::InGap(_) | Error::NoSuchZxid { .. }) => None,
            Err(error) => panic!("{zxid}: {error}"),
        };
        for directory in directories {
            // A follower may not have logged it yet.
            wait_until("the last write", || export(&open(directory.as_ref()), *last).is_some());
        }
        let histories: Vec<_> = directories.iter().map(|path| open(path.as_ref())).collect();
        for (zxid, state) in &self.states {
            let found: Vec<_> = histories.iter().filter_map(|files| export(files, *zxid)).collect();
            assert!(!found.is_empty() || *zxid < since, "no directory has {zxid}");
            for (nodes, inconsistent_zxid) in &found {
                assert_eq!((nodes, inconsistent_zxid), (state, &None), "at {zxid}");
            }
        }
    }
}

fn options() -> Options {
    Options::test_defaults()
        .property("zookeeper.extendedTypesEnabled", "true")
        .line("tickTime", "200")
}

/// Runs `oxkeeper` beside the server's `zoo.cfg`, with `DATA` and `SERVER` replaced.
fn tool(server: &Server, line: &str, input: &str) -> Outcome {
    let line = line.replace("DATA", &server.data_directory().display().to_string());
    let mut command = Command::new(oxkeeper_binary());
    command.args(line.replace("SERVER", &server.address().to_string()).split(' '));
    run(command, &server_directory(server), input)
}

fn server_directory(server: &Server) -> std::path::PathBuf {
    server.configuration().parent().expect("a directory").to_owned()
}

fn output(server: &Server, line: &str) -> String {
    let outcome = tool(server, line, "");
    assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
    outcome.output
}

fn expect_failure(server: &Server, line: &str, code: i32, cause: &str) -> String {
    let outcome = tool(server, line, "");
    assert!(outcome.code == Some(code) && outcome.errors.contains(cause), "{line}: {outcome:?}");
    outcome.output
}

fn purge_and_restore(_name: &str, subject: Subject, compression: &str) {
    let options = options()
        .property("zookeeper.snapCount", "16")
        .property("zookeeper.snapshot.compression.method", compression)
        .property("zookeeper.closeSessionTxn.enabled", "false");
    let mut server = Server::start(subject, &options);
    let mut model = Model { states: BTreeMap::new(), random: rng() };
    let data = server.data_directory();
    let backup = server_directory(&server).join("backup");
    let mut since = Zxid::ZERO;
    for _ in 0..if is_soak() { 12 } else { 1 } {
        model.write(server.address());
        model.check(&[&data], since);
        server.kill();
        output(&server, "backup --from DATA --to backup --once");
        output(&server, "cleanup --data-dir DATA");
        model.check(&[&data, &backup], since);

        // The state after a session's end, so that no session expires in the new history.
        let has_no_ephemerals =
            |state: &State| state.values().all(|n| !matches!(n.kind, Kind::Ephemeral(_)));
        let restore_point =
            model.states.iter().rev().skip(20).find(|(_, state)| has_no_ephemerals(state));
        since = *restore_point.expect("the end of the first session").0;
        let restore = "restore --from backup --to DATA --move-aside --to-zxid";
        output(&server, &format!("{restore} {since}"));
        model.states.retain(|zxid, _| *zxid <= since);
        server.restart();
    }
    model.write(server.address());
    model.check(&[&data], since);
}

cases!(
    exports_match_the_model_across_purges_and_restores,
    purge_and_restore,
    [oxkeeper(Subject::Oxkeeper, "snappy"), java39(Subject::Java39, "gz"),]
);

fn change_leaders(name: &str, subject: Subject) {
    let mut plan = Plan::new(&[subject; 3], &[]);
    plan.options = (plan.options.property("zookeeper.extendedTypesEnabled", "true"))
        .property("zookeeper.snapCount", "30")
        // A member that returns gets a snapshot, which leaves a hole in its logs.
        .property("zookeeper.commitLogCount", "5")
        .property("zookeeper.snapshotSizeFactor", "-1");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_all();
    let mut model = Model { states: BTreeMap::new(), random: rng() };
    let data: Vec<_> = ensemble.members.iter().map(|m| m.server.data_directory()).collect();
    let mut since = Zxid::ZERO;
    for _ in 0..if is_soak() { 8 } else { 2 } {
        let old = ensemble.wait_for_leader();
        ensemble.kill(old);
        model.write(ensemble.address(ensemble.wait_for_leader()));
        ensemble.start(old);
        model.write(ensemble.address(old));
        model.check(&data, since);
        since = *model.states.keys().next_back().expect("a write");
    }
}

cases!(
    exports_match_the_model_across_leader_changes,
    change_leaders,
    [
        oxkeeper(Subject::Oxkeeper),
        #[ignore = "part of the release check"]
        java39(Subject::Java39),
    ]
);

/// Returns the objects of `history --json` that have this type.
fn objects(server: &Server, arguments: &str, kind: &str) -> Vec<serde_json::Value> {
    let printed = output(server, &format!("history --json {arguments}"));
    let lines = printed.lines().map(|line| serde_json::from_str(line).expect("JSON"));
    lines.filter(|object: &serde_json::Value| object["type"] == kind).collect()
}

#[test]
fn a_deleteall_is_found_and_undone() {
    let server = Server::start(Subject::Oxkeeper, &options());
    let script = "create /app v1\ncreate /app/q\ncreate -s /app/q/n-\ncreate -s /app/q/n-\n\
                  delete /app/q/n-0000000001\ncreate /app/k x world:anyone:cdra,ip:10.0.0.1:w\n\
                  set /app --file -\nfirst\n\u{1b}[2J\u{202e}\n";
    assert_eq!(tool(&server, "cli -server SERVER", script).code, Some(0));
    let exported = || {
        let mut lines: Vec<String> =
            output(&server, "cli -server SERVER export /app").lines().map(Into::into).collect();
        lines.sort();
        lines
    };
    let before = exported();
    output(&server, "cli -server SERVER deleteall /app");

    let listed = output(&server, "history --config zoo.cfg --diff --only /app");
    let difference = "    - v1\n    \\ no trailing newline\n    + first\n    + \\u001b[2J\\u202e\n";
    assert!(listed.contains(difference) && listed.contains("starts at zxid 0x1 "), "{listed}");
    let deleteall = || {
        let changes = objects(&server, "--from DATA /app", "change");
        changes.into_iter().find(|change| change["multi"] == true).expect("the deleteall")
    };
    // No request waits for a note to be written.
    server.wait_until("the note of the client", || !deleteall()["client"].is_null());
    let deleted = deleteall();
    let (zxid, time) = (deleted["zxid"].as_str().unwrap(), deleted["time"].as_str().unwrap());
    assert!(deleted["client"].as_str().is_some_and(|client| client.starts_with("127.0.0.1:")));
    expect_failure(
        &server,
        &format!("history --from DATA --export --at {zxid} /app"),
        1,
        "did not exist",
    );
    let past = output(&server, &format!("history --from DATA --export --before {zxid} /app"));
    assert_eq!(
        output(&server, &format!("history --from DATA --export --before {time} /app")),
        past
    );
    fs::write(server_directory(&server).join("app.json"), &past).expect("a file");

    let plan = output(&server, "cli -server SERVER import --dry-run app.json /app");
    for part in ["create   /app/k  (1 bytes)", "counter  /app/q  (from 1 to 2)", "import 4 znodes"]
    {
        assert!(plan.contains(part), "{plan}");
    }
    expect_failure(&server, "cli -server SERVER get /app", 1, "does not exist");
    expect_failure(
        &server,
        "cli -server SERVER import --dry-run app.json /x/y",
        1,
        "/x does not exist",
    );
    assert_eq!(tool(&server, "cli -server SERVER import - /app", &past).code, Some(0));
    assert_eq!(exported(), before);

    fs::write(server_directory(&server).join("value"), b"\xff\0\r\n").expect("a file");
    output(&server, "cli -server SERVER set --file value /app/q");
    assert!(output(&server, "cli -server SERVER get -b /app/q").contains("\n/wANCg==\n"));
    expect_failure(&server, "cli -server SERVER set /app x --file value", 1, "not both");
    expect_failure(&server, "cli -server SERVER set /app --file=none", 1, "none: No such file");
    expect_failure(&server, "cli -server SERVER import --dry-run app.json /app", 1, "`import -f`");
    let plan = output(&server, "cli -server SERVER import -f --dry-run app.json /app");
    assert!(plan.contains("replace  /app/q  (different data)\nWould import 0"), "{plan}");
}

#[test]
fn import_validates_first_reports_failures_and_can_resume() {
    let server = Server::start(Subject::Oxkeeper, &options());
    let mut client = Client::connect(server.address());
    let children = (0..600).map(|number| format!("/app/t{number:03}"));
    for path in ["/app", "/app/a", "/app/a/b"].map(String::from).into_iter().chain(children) {
        client.call_ok(&request::create(&path, "old"));
    }
    let changed = Zxid(client.call_ok(&request::set_data("/app", Some(b"bad"), -1)).zxid);
    let export = |options: &str| {
        output(&server, &format!("history --from DATA --export {options}--before {changed} /app"))
    };
    let all = export("");
    let one = export("--only ");
    let import = |options: &str, input: &str| {
        tool(&server, &format!("cli -server SERVER {options} - /app"), input)
    };
    let read = |command: &str| output(&server, &format!("cli -server SERVER {command}"));
    let count = || read("getAllChildrenNumber /app").lines().last().map(str::to_owned);

    output(&server, "cli -server SERVER deleteall /app");
    client.call_ok(&request::create("/app", "new"));
    let conflict = import("import", &all);
    assert_eq!((conflict.code, &*conflict.errors), (Some(1), "Node already exists: /app\n"));
    assert!(conflict.output.contains("exists   /app  (different data)\nNothing was imported"));
    let cut = import("import -f", all.trim_end().rsplit_once('\n').expect("lines").0);
    let orphan = import("import -f", &all.replace("/t599", "/none/t599"));
    assert_eq!((cut.code, orphan.code, count()), (Some(1), Some(1), Some("0".to_owned())));
    assert_eq!(read("get --value /app"), "new");

    // The third znode cannot be created, which shows only when further ones are in flight.
    client.call_ok(&request::create_acl("/app/a", &[wire::acl(17, "world", "anyone")]));
    let stopped = import("--json import --skip-existing", &all);
    let report: serde_json::Value = serde_json::from_str(&stopped.output).expect("JSON");
    let number = |key: &str| report[key].as_u64().expect(key);
    assert_eq!((stopped.code, &report["failed"][0]["path"]), (Some(1), &"/app/a/b".into()));
    assert_eq!((number("kept"), number("created") + number("notAttempted")), (2, 600));
    assert_eq!(count(), Some((1 + number("created")).to_string()));

    client.call_ok(&request::set_acl("/app/a", &wire::open(), -1));
    assert_eq!(import("import --skip-existing", &all).code, Some(0));
    assert_eq!((count(), read("get --value /app")), (Some("602".to_owned()), "new".to_owned()));

    assert_eq!(import("import -f", &one).code, Some(0));
    assert_eq!([read("get --value /app"), read("get --value /app/a")], ["old", "d"]);
    client.call_ok(&request::delete("/app/a/b", -1));
    client.call_ok(&request::set_data("/app/a", Some(b"old"), -1));
    let again = import("import", &all).output;
    assert!(again.contains("Imported 1 znodes") && again.contains("kept 602 existing"), "{again}");
}

/// Returns an export of znodes, each with its path, its only ACL entry and its counter.
fn export_of(nodes: &[(&str, &str, u32)]) -> String {
    let line = |(path, acl, next): &(&str, &str, u32)| {
        let [scheme, id, perms] = acl.split(' ').collect::<Vec<_>>()[..] else { panic!("{acl}") };
        let acl = serde_json::json!([{"scheme": scheme, "id": id, "perms": perms}]);
        serde_json::json!({"path": path, "data": "old", "acl": acl, "nextSequence": next})
            .to_string()
    };
    let lines = nodes.iter().map(line).collect::<Vec<_>>().join("\n");
    format!(
        "{{\"format\":\"oxkeeper-export\",\"version\":1}}\n{lines}\n{{\"end\":{}}}\n",
        nodes.len()
    )
}

const OPEN: &str = "world anyone cdrwa";

#[test]
fn import_reports_existing_znodes_accurately() {
    let server = Server::start(Subject::Oxkeeper, &options());
    let mut client = Client::connect(server.address());
    let expect = |arguments: &str, nodes: &[(&str, &str, u32)], code: i32, part: &str| {
        let script = format!("addauth digest alice:wonder\nimport {arguments}\n");
        fs::write(server_directory(&server).join("f"), export_of(nodes)).expect("a file");
        let outcome = match arguments.strip_prefix("as-alice ") {
            Some(_) => tool(&server, "cli -server SERVER", &script.replace("as-alice ", "")),
            None => tool(&server, &format!("cli -server SERVER import {arguments}"), ""),
        };
        let printed = outcome.output + &outcome.errors;
        assert!(outcome.code == Some(code) && printed.contains(part), "{arguments}: {printed}");
    };
    let read = |command: &str| output(&server, &format!("cli -server SERVER {command}"));
    let world = |perms| [wire::acl(perms, "world", "anyone")];

    // An unreadable parent stops no other counter, and needs its own only if it gets children.
    client.call_ok(&request::create("/c", "old"));
    client.call_ok(&request::create_acl("/c/secret", &world(4)));
    let nodes = [("", OPEN, 0), ("/secret", OPEN, 5), ("/q", OPEN, 3)];
    expect("--dry-run --skip-existing f /c", &nodes, 0, "raise 1 sequence counters");
    expect("--skip-existing f /c", &nodes, 0, "Imported 1 znodes");
    client.call_ok(&request::create_flags("/c/q/n", 2));
    assert!(read("ls /c/q").contains("[n0000000003]"));
    let nodes = [("", OPEN, 0), ("/secret", OPEN, 5), ("/secret/k", OPEN, 0)];
    expect("--skip-existing f /c", &nodes, 3, "/c/secret: next sequence number is unknown");

    let masked = [("", "digest alice:8y0lhh/7xkdEiwhX7vo9i+/Nmzc= cdrw", 0)];
    expect("f /masked", &masked, 0, "Imported 1 znodes");
    expect("as-alice f /masked", &masked, 0, "hashes of 1 existing znodes are masked");
    expect("as-alice -f f /masked", &masked, 0, "replaced 0");

    let one = [("", OPEN, 0)];
    client.call_ok(&request::create_acl("/tight", &world(3)));
    expect("-f f /tight", &one, 1, "0 of 1 znodes were created and 1 replaced");
    client.call_ok(&request::create_acl("/later", &world(19)));
    expect("-f --keep-acls f /later", &one, 0, "replaced 1");
    assert!(read("getAcl /later").contains(": rwa") && read("get --value /later") == "old");
    expect("-f --keep-acls --dry-run f /later", &one, 0, "replace 0, find 1 unchanged");

    client.call_ok(&request::create_flags("/c/e", 1));
    let nodes = [("", OPEN, 0), ("/first", OPEN, 0), ("/e", OPEN, 0), ("/e/k", OPEN, 0)];
    expect("--dry-run --skip-existing f /c", &nodes, 1, "would fail: /c/e is ephemeral");
    expect("--skip-existing f /c", &nodes, 1, "Nothing was imported: /c/e is ephemeral");
    expect("f /c/e", &one, 1, "/c/e  (different data and kind)");
    expect("-f f /c/e", &one, 0, "/c/e stays an ephemeral znode");
}

#[test]
fn an_interrupted_import_reports_its_progress() {
    let server = Server::start(Subject::Oxkeeper, &options());
    // Raising this counter takes hours.
    let file = server_directory(&server).join("f");
    fs::write(&file, export_of(&[("", OPEN, 2_000_000_000)])).expect("a file");
    let mut command = Command::new(oxkeeper_binary());
    command.args(["cli", "-server", &server.address().to_string(), "import", "-s"]);
    let child = command.arg(&file).arg("/i").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let child = child.expect("a process");
    let mut client = Client::connect(server.address());
    wait_until("the znode", || client.exists("/i"));
    let kill = Command::new("sh").args(["-c", &format!("kill -TERM {}", child.id())]).status();
    assert!(kill.expect("a shell").success());
    let outcome = child.wait_with_output().expect("its output");
    let printed = String::from_utf8_lossy(&[outcome.stdout, outcome.stderr].concat()).into_owned();
    assert_eq!(outcome.status.signal(), Some(15), "{printed}");
    for part in ["Imported 1 znodes", "counters are not restored", "Interrupted by a signal"] {
        assert!(printed.contains(part), "{printed}");
    }
}

#[test]
fn history_omits_the_old_client_address_after_a_session_moves() {
    let mut ensemble =
        Ensemble::new("history of a moved session", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.start_with_leader(2);
    let mut first = Client::connect(ensemble.address(0));
    first.call_ok(&request::create("/moved", "1"));
    let clients = |ensemble: &Ensemble| -> Vec<bool> {
        let changes = objects(&ensemble.members[0].server, "--from DATA /moved", "change");
        changes.iter().map(|change| !change["client"].is_null()).collect()
    };
    wait_until("the note of the client", || clients(&ensemble) == [true]);
    let status = output(&ensemble.members[1].server, "status --cluster SERVER");
    assert_eq!(status.lines().filter(|line| line.contains(" yes ")).count(), 3, "{status}");

    ensemble.kill(0);
    // The end of the connection is known to a tick of the kernel's clock.
    std::thread::sleep(std::time::Duration::from_millis(20));
    Client::resume(ensemble.address(1), &first.session).call_ok(&request::set_data(
        "/moved",
        Some(b"2"),
        -1,
    ));
    let down = ensemble.members[0].server.data_directory().display().to_string();
    let arguments = format!("--from DATA --clients-from {down} /moved");
    wait_until("no client beyond the logs of the killed member", || {
        let changes = objects(&ensemble.members[2].server, &arguments, "change");
        changes.iter().map(|change| change["client"].is_null()).eq([false, true])
    });
    ensemble.start(0);
    wait_until("the end of the connection", || clients(&ensemble) == [true, false]);
}

fn query_sessions_and_invalid_input(_name: &str, subject: Subject) {
    let mut server = Server::start(subject, &options().line("dataLogDir", "logs"));
    let mut expiring = Client::with_session_timeout(server.address(), 1000);
    let mut closing = Client::connect(server.address());
    expiring.call_ok(&request::create_flags("/lock", 1));
    closing.call_ok(&request::auth("digest", b"al\nice:password"));
    // An identity counts only for transactions of a later millisecond.
    std::thread::sleep(std::time::Duration::from_millis(20));
    closing.call_ok(&request::create_acl("/own", &[wire::acl(31, "auth", "")]));
    closing.call_ok(&request::without_body(op::CLOSE_SESSION));
    let session_history = |client: &Client, from: &str| {
        output(&server, &format!("history {from} --session {}", SessionId(client.session.id)))
    };
    let from = "--config zoo.cfg";
    server.wait_until("the expiry", || session_history(&expiring, from).contains("(expired: "));
    assert!(session_history(&expiring, from).contains("/lock  (ephemeral, its session expired)"));
    assert!(session_history(&closing, from).contains("(closed by its client"));
    if subject == Subject::Oxkeeper {
        server.wait_until("the note of the login", || {
            session_history(&closing, from).contains("(as ")
        });
    }
    let created = &objects(&server, "--config zoo.cfg --data /own", "change")[0];
    assert_eq!((&created["data"], &created["acl"][0]["id"]), (&"d".into(), &"al\nice:x".into()));
    assert_eq!(created["client"].is_null(), subject == Subject::Java39);

    let logs = server_directory(&server).join("logs/version-2");
    output(&server, "backup --config zoo.cfg --to backup --once");
    if subject == Subject::Oxkeeper {
        for from in ["--from DATA", "--from backup"] {
            assert!(
                session_history(&closing, from).contains("/own  (as digest:al\\u000aice)"),
                "{from}"
            );
        }
        let notes = fs::read_to_string(logs.join("oxkeeper.sessions")).expect("the notes");
        assert!(notes.contains(" digest:al%0aice\n") && !notes.contains('='), "{notes}");
        let mode = |name| fs::metadata(logs.join(name)).expect("a file").permissions().mode();
        assert_eq!(mode("oxkeeper.sessions"), mode("log.1"));
    } else {
        assert!(output(&server, "history --from DATA /").contains("pass it with --log-dir"));
    }

    for (arguments, code, cause) in [
        ("--session 0x1234", 1, "Session 0x1234 not found"),
        ("--session lock", 2, "Invalid session id"),
        ("own", 2, "does not begin with /"),
        ("--export --at 2001-01-01 /", 1, "before the history"),
        ("--until 2001-01-01 /", 1, "before the history"),
        ("--export --at 01/02/2026 /", 2, "ambiguous"),
        ("--since 2026-10-25T02:30 /", 2, "ambiguous"),
        ("--since 0x5 --until 0x4 /", 2, "later than"),
        ("--export --at 0x999 /", 1, "the last zxid is"),
        ("--since 0x999 /", 1, "the last zxid is"),
        ("--since 2026 /", 2, "outside the history"),
        ("--until 2026 /", 2, "outside the history"),
        ("--export --at 2026 /", 2, "outside the history"),
        ("--aside none /", 2, "Unknown --aside label"),
        ("--json --export /none", 1, "\"type\":\"error\""),
    ] {
        expect_failure(&server, &format!("history --config zoo.cfg {arguments}"), code, cause);
    }
    for since in ["20200101", "2h", "-2h", "yesterday"] {
        let arguments = format!("--config zoo.cfg --since {since} /own");
        assert_eq!(objects(&server, &arguments, "change").len(), 1, "{since}");
    }
    let restore = "restore --from backup --check --to-time 2026-10-25T02:30";
    expect_failure(&server, restore, 2, "the clocks were set back");
    expect_failure(&server, "history --from nowhere /", 1, "No such file or directory");
    expect_failure(&server, "history --from . /", 1, "no transaction log and no snapshot");
    server.kill();
    let log = server_directory(&server).join("backup/version-2/log.1");
    let mut bytes = fs::read(&log).expect("the log");
    bytes[100] ^= 1;
    fs::write(&log, bytes).expect("the log");
    let listed = expect_failure(&server, "history --from backup /", 1, "log.1 is corrupt");
    assert!(listed.contains("--- gap from "), "{listed}");
}

cases!(
    history_explains_sessions_and_rejects_invalid_input,
    query_sessions_and_invalid_input,
    [oxkeeper(Subject::Oxkeeper), java39(Subject::Java39),]
);
