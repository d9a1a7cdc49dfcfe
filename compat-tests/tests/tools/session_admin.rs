//! `who`, `disconnect` and `endsession` in ensembles: with the locks of Curator and kazoo, with a
//! member that is down, and with one that runs Java. `security/authorization.rs` tests their
//! permissions.

use std::net::SocketAddr;
use std::path::Path;

use oxkeeper_compat_tests::clients::client::{Client, Session};
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, Connection, ReceiveError};
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::Subject;
use oxkeeper_compat_tests::servers::tools::{Outcome, run_oxkeeper};
use oxkeeper_testkit::TIMEOUT;
use serde_json::{Value, json};

const EPHEMERAL_SEQUENTIAL: i32 = 3;

fn cli(server: impl ToString, arguments: &[&str]) -> Outcome {
    run_oxkeeper(&[&["cli", "-server", &server.to_string()], arguments].concat(), Path::new("/"))
}

fn cli_json(server: impl ToString, arguments: &[&str]) -> Value {
    let outcome = cli(server, &[&["--json"], arguments].concat());
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    serde_json::from_str(&outcome.output).expect("JSON")
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[key].clone()).collect()
}

/// Opens a session that contends for `/lock`.
fn contend(address: SocketAddr) -> Client {
    let mut client = Client::with_session_timeout(address, 30_000);
    client.call(&request::create("/lock", ""));
    client.call_ok(&request::create_flags("/lock/x-", EPHEMERAL_SEQUENTIAL));
    client
}

fn is_closed(connection: &mut Connection) -> bool {
    matches!(connection.receive(TIMEOUT), Err(ReceiveError::Closed))
}

#[test]
fn lock_holders_are_listed_and_disconnected_before_their_session_closes() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[Subject::Oxkeeper])
        .with_admin()
        .line("oxkeeper.endSession.enabled", "true");
    let mut ensemble = Ensemble::new("session-admin", &plan);
    ensemble.start_all();
    let members = ensemble.addresses();
    let mut curator = BackgroundClient::curator_mutexes(&[2, 0, 3, 1, 0].map(|at| members[at]));
    let lines = curator.wait_until("ready", |_| true);
    let sessions: Vec<&str> =
        lines.iter().filter_map(|line| line.strip_prefix("session ")).collect();
    for member in &members {
        // Each waiter watches the znode before its own, a moment after it has made that.
        let lock = ensemble.wait_for("four watchers", || {
            Some(cli_json(member, &["who", "/mutex"])).filter(|lock| lock["watch_count"] == 4)
        });
        let rows = &lock["ephemerals"];
        assert_eq!(column(rows, "session"), json!(sessions));
        assert_eq!(column(rows, "role"), json!(["holder", "waiter", "waiter", "waiter", "waiter"]));
        assert_eq!(column(rows, "member"), json!([3, 1, 4, 2, 1]));
        assert_eq!(rows[3]["identities"], json!(["digest:client3"]));
        assert_eq!(column(&lock["watchers"], "session"), json!(sessions[1..]));
        assert_eq!(lock["watchers"][2]["path"], rows[2]["path"]);
        assert_eq!(lock["missing"], json!([]));
        let connections = ensemble.admin(2, "connections");
        assert!(connections.contains(rows[0]["address"].as_str().expect("an address")));
    }

    let mut kazoo = BackgroundClient::kazoo_locks(4000, &members[1..2], &members[2..3]);
    let lock = cli_json(format!("{}/kazoo", members[0]), &["who", "/0"]);
    assert_eq!(column(&lock["ephemerals"], "role"), json!(["holder", "waiter"]));
    assert_eq!(column(&lock["ephemerals"], "member"), json!([2, 3]));
    assert!(lock["ephemerals"][0]["path"].as_str().is_some_and(|path| path.starts_with("/0/")));
    let holder = lock["ephemerals"][0]["session"].as_str().expect("a session");
    let result = cli_json(members[0], &["endsession", holder]);
    assert_eq!((&result["has_ended"], &result["closed"][0]["member"]), (&json!(true), &json!(2)));
    let lines = kazoo.wait_until("a new holder", |lines| {
        lines.iter().any(|line| line.ends_with("contender acquired"))
    });
    let mut events: Vec<&str> =
        lines.iter().filter_map(|line| Some(line.split_once(" 0 ")?.1)).collect();
    events.dedup();
    assert_eq!(events[..3], ["holder acquired", "holder told", "contender acquired"]);

    // So many watchers and contenders need several questions, and answers in several parts.
    let mut crowd = ScriptRunner::begin(members[1]);
    crowd.connect("a");
    crowd.call("a", &request::create("/crowd", ""));
    let name = |number: usize| format!("/crowd/{:040}-{number:010}", 999 - number);
    let creates: Vec<_> = (0..500).map(|number| request::create_flags(&name(number), 1)).collect();
    crowd.call("a", &request::multi(op::MULTI, &creates));
    let reads: Vec<_> = (0..500).map(|at| request::read(op::DATA, &name(at), true)).collect();
    crowd.pipeline("a", &reads);
    let lock = cli_json(members[3], &["who", "/crowd"]);
    for rows in [&lock["ephemerals"], &lock["watchers"]] {
        assert_eq!(column(rows, "path"), (0..500).map(name).collect::<Value>());
        assert_eq!(column(rows, "member"), json!(vec![2; 500]));
    }

    let admin = SocketAddr::new(members[0].ip(), 8080);
    let all = http::get_at(admin, "/api/ensemble_clients").expect("an answer").text();
    assert!(sessions.iter().all(|session| all.contains(session)), "{all}");
}

#[test]
fn who_command_gives_partial_results_with_stopped_or_java_members() {
    let subjects = [Subject::Oxkeeper, Subject::Oxkeeper, Subject::Java39];
    let plan = Plan::new(&subjects, &[]).line("oxkeeper.endSession.enabled", "true");
    let mut ensemble = Ensemble::new("session-admin-mixed", &plan);
    ensemble.start_with_leader(2);
    let (members, positions) = (ensemble.addresses(), ensemble.log_positions());
    let mut at_java = contend(members[2]);
    let at_oxkeeper = contend(members[0]);
    let sessions = [at_java.session.id, at_oxkeeper.session.id].map(|id| format!("{id:#x}"));
    ensemble.kill(1);

    let lock = cli_json(members[0], &["who", "/lock"]);
    assert_eq!(column(&lock["ephemerals"], "session"), json!(sessions));
    assert_eq!(column(&lock["ephemerals"], "is_connected"), json!([null, true]));
    assert_eq!(column(&lock["ephemerals"], "opened_on"), json!([3, 1]));
    let output = cli(members[0], &["who", "/lock"]).output;
    for cause in
        ["2 is not responding, so its clients are not listed: it is down", "runs ZooKeeper"]
    {
        assert!(output.contains(cause), "{output}");
    }

    let lock = cli_json(members[2], &["who", "/lock"]);
    assert_eq!(column(&lock["ephemerals"], "session"), json!(sessions));
    assert_eq!(column(&lock["ephemerals"], "role"), json!(["holder", "waiter"]));
    let refused = cli(members[2], &["endsession", &sessions[0]]);
    assert!(refused.code == Some(1) && refused.errors.contains("runs ZooKeeper"), "{refused:?}");

    assert_eq!(cli_json(members[0], &["endsession", "-f", &sessions[0]])["is_told_first"], false);
    assert!(is_closed(&mut at_java.connection));
    assert_eq!(
        column(&cli_json(members[0], &["who", "/lock"])["ephemerals"], "session")[0],
        sessions[1]
    );
    let log = ensemble.log_since(2, &positions);
    for symptom in ["LOOKING", "malformed", "unknown type", "Len error"] {
        assert!(!log.contains(symptom), "{symptom}: {log}");
    }
}

#[test]
fn leader_that_serves_no_clients_closes_local_and_global_sessions() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
        .with_admin()
        .line("leaderServes", "no")
        .line("localSessionsEnabled", "true")
        .line("localSessionsUpgradingEnabled", "true")
        .line("oxkeeper.endSession.enabled", "true");
    let mut ensemble = Ensemble::new("session-admin-local", &plan);
    ensemble.all_members().into_iter().for_each(|index| ensemble.spawn(index));
    let has_role = |index: usize, role: &str| ensemble.admin(index, "stats").contains(role);
    let (leader, followers) = ensemble.wait_for("a leader and two followers", || {
        let leader = (0..3).find(|index| has_role(*index, "\"leader\""))?;
        let followers: Vec<usize> =
            (0..3).filter(|index| has_role(*index, "\"follower\"")).collect();
        (followers.len() == 2).then_some((leader, followers))
    });
    let [home, other] = [0, 1].map(|at| ensemble.address(followers[at]));
    let end = |session: &Session, more: &str| {
        let request = format!(
            "POST /api/end_session?session={}{more} HTTP/1.1\r\nHost: localhost\r\nConnection: \
             close\r\nAuthorization: digest super:secret\r\n\r\n",
            session.id
        );
        let admin = SocketAddr::new(ensemble.address(leader).ip(), 8080);
        let response = http::exchange_at(admin, request.as_bytes()).expect("an answer");
        let response = http::parse(&response).expect("HTTP");
        assert_eq!(response.status, 200, "{}", response.text());
    };

    let Client { mut connection, session: local, .. } = Client::with_session_timeout(home, 30_000);
    assert_eq!(cli_json(other, &["disconnect", &format!("{:#x}", local.id)])["closed_count"], 1);
    assert!(is_closed(&mut connection));
    let resume = || Client::try_connect_with(home, Some(&local), 30_000);
    let mut connection = resume().expect("the session is still open").connection;
    end(&local, "");
    assert!(is_closed(&mut connection) && resume().is_none());

    // A banned client gets no answer at any member, and keeps its lock meanwhile.
    let Client { mut connection, session: global, .. } = contend(home);
    ensemble.wait_until("the lock", || cli_json(other, &["who", "/lock"])["ephemeral_count"] == 1);
    end(&global, "");
    assert!(is_closed(&mut connection));
    for address in [home, other] {
        let password = Some(global.password.clone());
        let mut again = Connection::open(address).expect("it listens");
        again.send(
            &ConnectRequest { session: global.id, password, ..ConnectRequest::default() }.frame(),
        );
        assert!(is_closed(&mut again));
    }
    assert_eq!(cli_json(other, &["who", "/lock"])["ephemerals"][0]["is_connected"], false);
    end(&global, "&now=true");
    assert_eq!(cli_json(other, &["who", "/lock"])["ephemeral_count"], 0);
}
