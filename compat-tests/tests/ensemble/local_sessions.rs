//! Local sessions (`localSessionsEnabled`) and their upgrade to global ones
//! (`localSessionsUpgradingEnabled`): one conversation through follower, leader and observer, each
//! compared with the same role in a Java ensemble.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::{acl, op, open, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, server_under_test};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{Subject, applied_zxid, four_letter};

/// Three voters, the last of which leads, and an observer.
type Members = [Subject; 4];

const LEADER: usize = 2;
const ROLES: [(usize, &str); 3] = [(0, "follower"), (LEADER, "leader"), (3, "observer")];

fn start(name: &str, members: Members, upgrading: bool) -> Ensemble {
    let mut plan = Plan::new(&members[..3], &members[3..]);
    plan.options.lines.retain(|(key, _)| key != "forceSync");
    let plan = plan.line("forceSync", "no").line("localSessionsEnabled", "true");
    let plan = plan.line("localSessionsUpgradingEnabled", if upgrading { "true" } else { "false" });
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(LEADER);
    ensemble
}

/// Records the numbers of sessions that monitoring shows.
fn record_session_counts(client: &mut ScriptRunner, ensemble: &Ensemble, server: usize) {
    let lines_of = |command: &[u8], prefixes: &[&str]| -> Vec<String> {
        let text = four_letter(ensemble.address(server), command).unwrap_or_default();
        let mut lines: Vec<String> = text
            .lines()
            .filter(|line| prefixes.iter().any(|prefix| line.starts_with(prefix)))
            .map(str::to_owned)
            .collect();
        lines.sort();
        lines
    };
    let sessions = ["zk_global_sessions", "zk_local_sessions", "zk_ephemerals_count"];
    let mut lines = lines_of(b"mntr", &sessions);
    // The number of buckets depends on timing.
    let sets = lines_of(b"dump", &["Local Session Sets", "Global Session", "Sessions with"]);
    lines.extend(sets.into_iter().map(|line| {
        line.split_once("Sets (").map_or(line.clone(), |(before, behind)| {
            format!(
                "{before}Sets {}",
                behind.split_once('/').map_or(behind, |(_, sessions)| sessions)
            )
        })
    }));
    client.note("numbers of sessions");
    for line in lines {
        client.note(format!("< {line}"));
    }
}

fn close(client: &mut ScriptRunner, name: &str) {
    client.call(name, &request::without_body(op::CLOSE_SESSION));
    client.expect_close(name);
}

/// Waits until a member has applied all that the member at `server` has.
fn wait_until_applied(ensemble: &Ensemble, member: usize, server: usize) {
    let zxid = applied_zxid(ensemble.address(server)).expect("it serves");
    ensemble.wait_until(format!("{zxid:#x} at server {}", member + 1), || {
        applied_zxid(ensemble.address(member)).is_some_and(|applied| applied >= zxid)
    });
}

/// Returns whether a member silently drops some requests of a session that is being upgraded.
///
/// Java's `LearnerSessionTracker.touchSession` drops a request unless the session is global or,
/// checked afterwards, being upgraded by this member. Neither holds if the upgrade is committed
/// between the two checks, or if another member's upgrade has not been applied here yet.
fn drops_requests_during_upgrades(ensemble: &Ensemble, member: usize) -> bool {
    member != LEADER && ensemble.members[member].server.subject != Subject::Oxkeeper
}

/// Waits until the probe's session is the only local one.
fn wait_for_expiry(ensemble: &Ensemble, server: usize) {
    ensemble.wait_until("the expiry of a local session", || {
        ensemble.mntr(server).get("local_sessions").is_some_and(|count| count == "1")
    });
}

/// A session without ephemerals, which stays local.
fn use_local_session(client: &mut ScriptRunner, ensemble: &Ensemble, server: usize) {
    client.note("opening it needs no transaction");
    client.drain("probe");
    client.connect("a");
    client.drain("a");
    client.call("a", &request::create("/local", "x"));
    client.call("a", &request::read(op::DATA, "/local", true));
    client.call("a", &request::set_data("/local", Some(b"y"), -1));
    client.call("a", &request::create_as(op::CREATE_CONTAINER, "/local/c", None, &open(), 4));
    client.call("a", &request::create_flags("/local/s", 2));
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[request::create("/local/m", "x"), request::check("/local", 1)],
        ),
    );
    client.call("a", &request::path(op::SYNC, "/"));
    client.call("a", &request::path(op::EPHEMERALS, "/"));
    client.call("a", &request::without_body(op::WHO_AM_I));
    record_session_counts(client, ensemble, server);
    client.note("resumed at the same server");
    client.reconnect("b", "a");
    client.expect_close("a");
    client.drain("b");
    client.call("b", &request::set_data("/local", Some(b"z"), -1));
    client.note("unknown at another");
    for (other, role) in ROLES.into_iter().filter(|(other, _)| *other != server) {
        client.note(role);
        client.address = ensemble.address(other);
        client.reconnect("elsewhere", "b");
        client.expect_close("elsewhere");
    }
    client.address = ensemble.address(server);
    client.note("and still known here");
    client.drain("b");
    client.note("closing it needs no transaction");
    close(client, "b");
    client.drain("probe");
    client.note("a silent session expires without a transaction");
    client
        .connect_with("silent", &ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() });
    client.disconnect_and_save_session("silent", "gone");
    wait_for_expiry(ensemble, server);
    client.reconnect("late", "gone");
    client.expect_close("late");
    client
        .connect_with("silent", &ConnectRequest { timeout_ms: 1000, ..ConnectRequest::default() });
    client.expect_close("silent");
    // Java has a timer for silent connections, which may close this one before its session ends.
    wait_for_expiry(ensemble, server);
    client.drain("probe");
}

/// Creates the first ephemeral node, which upgrades the session.
fn create_ephemerals(
    client: &mut ScriptRunner,
    ensemble: &Ensemble,
    server: usize,
    upgrading: bool,
) {
    let resume_elsewhere = |client: &mut ScriptRunner, name: &str, from: &str| {
        let (other, role) =
            ROLES.into_iter().find(|(other, _)| *other != server).expect("there are three");
        client.note(format!("at the {role}"));
        if drops_requests_during_upgrades(ensemble, other) {
            wait_until_applied(ensemble, other, server);
        }
        client.address = ensemble.address(other);
        client.reconnect(name, from);
        client.address = ensemble.address(server);
    };
    for (what, write) in [
        ("create", request::create_flags("/local/e", 1)),
        ("sequential", request::create_flags("/local/q", 3)),
        ("create2", request::create_as(op::CREATE2, "/local/e2", None, &open(), 1)),
        (
            "in a multi",
            request::multi(
                op::MULTI,
                &[request::create("/local/n", "x"), request::create_flags("/local/em", 1)],
            ),
        ),
        ("below nothing", request::create_flags("/nowhere/e", 1)),
        (
            "without a right",
            request::create_as(op::CREATE, "/local/e", None, &[acl(31, "nobody", "x")], 1),
        ),
        ("at a wrong path", request::create_flags("/local//e", 1)),
        ("with a wrong flag", request::create_flags("/local/w", 9)),
        (
            "a container with the flag",
            request::create_as(op::CREATE_CONTAINER, "/local/k", None, &open(), 1),
        ),
    ] {
        client.note(format!("ephemeral: {what}"));
        client.connect("e");
        let requests = [
            write.clone(),
            request::read(op::EXISTS, "/local/e", false),
            request::set_data("/local", Some(b"1"), -1),
            write,
        ];
        if upgrading && drops_requests_during_upgrades(ensemble, server) {
            let first_line = client.transcript.len();
            client.call("e", &requests[0]);
            client.pipeline("e", &requests[1..]);
            // Records the requests before the replies, as one pipeline does.
            client.transcript[first_line..].sort_by_key(|line| line.starts_with('<'));
        } else {
            client.pipeline("e", &requests);
        }
        client.call("e", &request::path(op::EPHEMERALS, "/"));
        record_session_counts(client, ensemble, server);
        if upgrading {
            resume_elsewhere(client, "moved", "e");
            client.drain("moved");
            client.disconnect("moved");
            client.reconnect("back", "e");
        }
        let name = if client.connections.contains_key("back") { "back" } else { "e" };
        close(client, name);
        client.disconnect("e");
        client.call("probe", &request::path(op::SYNC, "/"));
        client.call("probe", &request::read(op::CHILDREN, "/local", false));
    }
    client.connect("last");
    client.remove_tree("last", "/local");
    close(client, "last");
}

/// Removes permitted differences from a learner's transcript: all counts of zxids. Our learners
/// refuse some requests themselves, while Java's pass them to the leader, which uses a zxid.
fn mask_zxids(transcript: &[String], is_leader: bool) -> Vec<String> {
    let masked = |line: &String| match line.find(" z+") {
        Some(at) if !is_leader => {
            let behind = line[at + 3..].trim_start_matches(|c: char| c.is_ascii_digit());
            let behind = mask_zxids(&[behind.to_owned()], false).concat();
            format!("{} z{behind}", &line[..at])
        }
        _ => line.clone(),
    };
    transcript.iter().map(masked).collect()
}

fn transcript(ensemble: &Ensemble, server: usize, upgrading: bool) -> Vec<String> {
    let mut client = ScriptRunner::begin(ensemble.address(server));
    client.connect("probe");
    use_local_session(&mut client, ensemble, server);
    create_ephemerals(&mut client, ensemble, server, upgrading);
    client.finish();
    // The next transcript counts zxids from what another member has applied, and opening a local
    // session there does not wait for the leader.
    for (member, _) in ROLES {
        wait_until_applied(ensemble, member, server);
    }
    client.transcript
}

fn compare(name: &str, members: Members, upgrading: bool) {
    let reference = start(&format!("reference of {name}"), [Java39; 4], upgrading);
    let subject = start(name, members, upgrading);
    let mut report = String::new();
    for (server, role) in ROLES {
        let (java_output, subject_output) = std::thread::scope(|scope| {
            let expected = scope.spawn(|| transcript(&reference, server, upgrading));
            let subject_output = transcript(&subject, server, upgrading);
            (expected.join().expect("the reference"), subject_output)
        });
        println!("  {role}: {} lines compared", java_output.len());
        let [java_output, subject_output] = [java_output, subject_output]
            .map(|transcript| mask_zxids(&transcript, server == LEADER));
        for text in differences(&java_output, &subject_output) {
            report += &format!("{role}\n{text}");
        }
    }
    assert!(report.is_empty(), "{name}\n{report}");
    subject.assert_same_tree_on_all();
}

cases!(
    local_sessions_match_zookeeper,
    compare,
    [
        all_oxkeeper_with_upgrading([server_under_test(); 4], true),
        oxkeeper_java39_led_by_java39_without_upgrading(
            [server_under_test(), Java39, Java39, server_under_test()],
            false
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper_without_upgrading([server_under_test(); 4], false),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39_with_upgrading(
            [server_under_test(), Java39, Java39, server_under_test()],
            true
        ),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper_with_upgrading([Java39, Java39, server_under_test(), Java39], true),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper_without_upgrading(
            [Java39, Java39, server_under_test(), Java39],
            false
        ),
    ]
);
