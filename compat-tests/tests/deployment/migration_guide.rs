//! Runs the commands of `docs/start/migrate.md` under a client's load, and checks what `preflight`
//! and `status` report about first starts, missing settings and split brains.

mod managers;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::drills::guide;
use oxkeeper_compat_tests::drills::guide::{Deployment, Machine};
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, read_tree};
use oxkeeper_compat_tests::servers::subject::Subject::Oxkeeper;
use oxkeeper_compat_tests::servers::subject::{
    OldRelease, Options, Server, Subject, TemporaryDirectory,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run_oxkeeper};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::wait_until;

/// The longest that `tickTime=2000` allows. A lock holder must outlast the restart of its server.
const LOCK_TIMEOUT_MS: i32 = 40_000;

fn try_an_observer(deployment: &Deployment) {
    let directory = TemporaryDirectory::new();
    let SocketAddr::V4(first) = deployment.members[0].address else { panic!("an IPv4 address") };
    let [a, b, c, _] = first.ip().octets();
    let host = Ipv4Addr::new(a, b, c, 109);
    let machine = Machine { directory: directory.path.clone(), address: (host, 2181).into() };
    let data = directory.path.join("data");
    let mut text = guide::blocks(guide::TRY_AN_OBSERVER, "properties")[0]
        .replace("/var/lib/oxkeeper", &data.display().to_string())
        .replace("compatibleWith=3.5", &format!("compatibleWith={}", deployment.version))
        .replace("shadow", &host.to_string());
    assert!(text.contains("clientPortAddress=127.0.0.1\n"), "{text}");
    assert!(text.contains("admin.serverAddress=127.0.0.1\n"), "{text}");
    text = text.replace("Address=127.0.0.1\n", &format!("Address={host}\n"));
    for (index, member) in deployment.members.iter().enumerate() {
        text = text.replace(&format!("=zk{}", index + 1), &format!("={}", member.address.ip()));
    }
    text += "admin.enableServer=false\n";
    fs::create_dir(&data).unwrap();
    fs::write(data.join("myid"), "9\n").unwrap();
    fs::write(directory.path.join("zoo.cfg"), text).unwrap();
    let mut output = String::new();
    for block in guide::blocks(guide::TRY_AN_OBSERVER, "sh") {
        let outcome = deployment.run(&machine, &block.replace("localhost", &host.to_string()));
        assert_eq!(outcome.code, Some(0), "{block}{outcome:#?}");
        output += &outcome.output;
    }
    assert!(!output.contains("PROBLEM") && output.contains("  observer  "), "{output}");
    assert!(output.contains("zk_digest_mismatches_count\t0"), "{output}");
}

/// Checks the report on the unchanged configuration of a ZooKeeper member.
fn check_required_settings(deployment: &Deployment) {
    let check = &guide::blocks(guide::MIGRATE, "sh")[0];
    let Outcome { code, output, .. } = deployment.run(&deployment.members[0], check);
    let is_needed = !matches!(deployment.version, "3.8" | "3.9" | "3.10");
    let level = if is_needed { "PROBLEM" } else { "warning" };
    let demand = format!("{level}  set oxkeeper.compatibleWith={}: ", deployment.version);
    assert!(code == Some(is_needed.into()) && output.contains(&demand), "{output}");
    assert!(output.contains("): -Dzookeeper.log.dir=/"), "{output}");
    assert!(output.contains("\nrollback: not prepared"), "{output}");

    let is_3_4 = deployment.version == "3.4";
    assert_eq!(output.contains("warning  set 4lw.commands.whitelist="), is_3_4, "{output}");
    let agreement = if is_3_4 { "the same id, ports and role" } else { "the same members" };
    assert_eq!(output.matches(agreement).count(), 3, "{output}");
    assert!(output.contains("this server can be stopped"), "{output}");
}

/// Checks the AdminServer of a member that has got the options in "Finish".
fn check_the_admin_server(deployment: &Deployment, member: &Machine) {
    let curl = |arguments: &str| {
        deployment.follow(member, &format!("curl -sS http://$HOSTNAME:9393/{arguments}"))
    };
    assert!(curl("metrics").contains("znode_count"));
    for (user, status) in [("any:one", "HTTP/1.1 403"), ("super:secret", "HTTP/1.1 200")] {
        let headers = format!("-H 'X-Forwarded-For: 192.0.2.2' -H 'Authorization: digest {user}'");
        let response = curl(&format!("commands/snapshot?streaming=false -i {headers}"));
        assert!(response.starts_with(status), "{user}: {response}");
    }
}

fn follow_the_guide(name: &str, subject: Subject) {
    let mut plan = Plan::new(&[subject; 3], &[]).with_sample_config_timeouts();
    // The guide must work with each release's default.
    plan.options.lines.retain(|(key, _)| key != "4lw.commands.whitelist");
    let ensemble = Ensemble::new(name, &plan);
    let mut deployment = Deployment::start(&ensemble);
    deployment.export("no_proxy", "*");
    for member in &deployment.members {
        member.append("zoo.cfg", &format!("admin.serverAddress={}\n", member.address.ip()));
    }
    let mut kazoo = BackgroundClient::kazoo(&ensemble.addresses());
    kazoo.wait_for(5, "the start");
    check_required_settings(&deployment);
    try_an_observer(&deployment);
    let mut locks = hold_locks(&ensemble);

    // There and back in a mixed ensemble, and then all the way.
    let first = deployment.leader_last()[0];
    deployment.follow_section(first, guide::MIGRATE);
    deployment.follow_section(first, guide::ROLL_BACK);
    deployment.assert_versions(deployment.version);
    deployment.on_each_member(guide::MIGRATE, || kazoo.wait_for(5, "a member's migration"));
    deployment.assert_versions("oxkeeper");
    deployment.follow(first, "grep 'binding to port' logs/*.log && ! grep -q INFO logs/*.out");
    assert_locks_are_held(&mut locks);

    first.append("zoo.cfg", &guide::blocks(guide::FINISH, "properties")[0]);
    deployment.on_each_member(guide::FINISH, || kazoo.wait_for(5, "a member's restart"));
    check_the_admin_server(&deployment, first);
    deployment.wait_for_rollback_line(first, "not prepared");

    // This session has a secret password, and 3.4 cannot read this transaction.
    wait_until("protected sessions", || {
        status(&ensemble.addresses()).output.contains("sessions: protected")
    });
    let protected = BackgroundClient::kazoo_below(&ensemble.addresses(), "/protected");
    Client::connect(first.address).call_ok(&request::create2("/newer", ""));
    set_the_option_late(&deployment);
    deployment.on_each_member(guide::ROLL_BACK, || kazoo.wait_for(5, "a member's rollback"));
    deployment.assert_versions(deployment.version);
    assert_locks_are_held(&mut locks);
    assert_eq!(protected.end().violations("the protected session"), [""; 0]);
    assert_session_and_writes_survived(kazoo, &ensemble);
}

fn set_the_option_late(deployment: &Deployment) {
    let members = deployment.leader_last();
    for (index, member) in members.iter().enumerate() {
        member.append("zoo.cfg", &format!("oxkeeper.compatibleWith={}\n", deployment.version));
        deployment.wait_for_rollback_line(member, "not prepared");
        deployment.follow(member, "oxkeeper reload --pid-file data/zookeeper_server.pid");
        deployment.follow(member, guide::WAIT_FOR_MEMBERS);

        // The leader still lacks the option, so the followers' new logs get this transaction too.
        if index == 1 {
            Client::connect(members[2].address).call_ok(&request::create2("/late", ""));
        }
    }
}

/// Holds a lock through each member, with a contender behind it.
fn hold_locks(ensemble: &Ensemble) -> BackgroundClient {
    let addresses = ensemble.addresses();
    BackgroundClient::kazoo_locks(LOCK_TIMEOUT_MS, &addresses, &addresses)
}

fn assert_locks_are_held(locks: &mut BackgroundClient) {
    let lines = locks.wait_until("all holders are connected", |lines| {
        (0..3).all(|number| {
            let last = lines.iter().rfind(|line| line.contains(&format!(" {number} ")));
            last.is_some_and(|line| line.ends_with("acquired"))
        })
    });
    assert!(!lines.iter().any(|line| line.contains("contender")), "{lines:#?}");
}

fn assert_session_and_writes_survived(kazoo: BackgroundClient, ensemble: &Ensemble) {
    // The session expires after its client has exited, which can be before the last tree is read.
    for address in ensemble.addresses() {
        assert!(Client::connect(address).exists("/kazoo/ephemeral"), "on {address}");
    }

    let kazoo = kazoo.end();
    assert_eq!(kazoo.violations("kazoo"), [""; 0]);
    for address in ensemble.addresses() {
        let tree = read_tree(address);
        let expected = kazoo.acknowledged.iter().map(String::as_str);
        let missing: Vec<&str> = expected.filter(|path| !tree.contains_key(*path)).collect();
        assert_eq!(missing, [""; 0], "on {address}");
    }
}

cases!(
    documented_commands_migrate_and_roll_back,
    follow_the_guide,
    [
        v3_4_14(Subject::Old(OldRelease::V3_4_14)),
        #[ignore = "part of the release check"]
        v3_4_6(Subject::Old(OldRelease::V3_4_6)),
        #[ignore = "part of the release check"]
        v3_5_10(Subject::Old(OldRelease::V3_5_10)),
        #[ignore = "part of the release check"]
        v3_6_4(Subject::Old(OldRelease::V3_6_4)),
        #[ignore = "part of the release check"]
        v3_7_2(Subject::Old(OldRelease::V3_7_2)),
        #[ignore = "part of the release check"]
        v3_9_6(Subject::Java39),
        v3_10_0(Subject::Java310),
    ]
);

fn preflight(server: &Server) -> Outcome {
    run_oxkeeper(&["preflight", "zoo.cfg"], &server.directory)
}

fn status(addresses: &[SocketAddr]) -> Outcome {
    let list: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    run_oxkeeper(&["status", &list.join(",")], &workspace())
}

#[track_caller]
fn assert_outcome(outcome: Outcome, code: i32, text: &str) {
    assert!(outcome.code == Some(code) && outcome.output.contains(text), "{outcome:#?}");
}

#[test]
fn preflight_passes_during_the_first_start_of_an_ensemble() {
    let mut plan =
        Plan::new(&[Oxkeeper; 3], &[Oxkeeper]).line("oxkeeper.allowUnlistedServers", "true");
    plan.observers_are_shadows = true;
    let mut ensemble = Ensemble::new("first start", &plan);
    assert_outcome(
        preflight(&ensemble.members[0].server),
        0,
        "no server of the ensemble is responding",
    );
    ensemble.spawn(0);
    ensemble
        .wait_until("an answer", || status(&[ensemble.address(0)]).output.contains("not serving"));
    for index in 1..4 {
        let message = format!("server.{} (this server) is not running", index + 1);
        assert_outcome(preflight(&ensemble.members[index].server), 0, &message);
        ensemble.start(index);
    }
    // An observer can be stopped even while a voter is missing; another voter cannot.
    let leader = ensemble.wait_for_leader();
    ensemble.kill((leader + 1) % 3);
    assert_outcome(preflight(&ensemble.members[3].server), 0, "observer");
    assert_outcome(preflight(&ensemble.members[leader].server), 1, "would lose quorum");
}

#[test]
fn preflight_requires_trust_empty_for_v3_4_14_logs_without_a_snapshot() {
    let directory = TemporaryDirectory::new();
    let old = Subject::Old(OldRelease::V3_4_14);
    let mut server = Server::start_in(old, &Options::default(), &directory.path);
    Client::try_connect_with(server.address(), None, 10_000)
        .expect("a session, which is a transaction");
    let report = preflight(&server);
    assert_outcome(report.clone(), 1, "PROBLEM  set snapshot.trust.empty=true");
    assert_outcome(report, 1, "warning  set oxkeeper.compatibleWith=3.4");
    server.terminate();
    let options = Options::default().line("snapshot.trust.empty", "true");
    let mut server = Server::prepare(Oxkeeper, &options, &directory.path);
    assert_outcome(preflight(&server), 0, "1 transactions");
    server.restart();
    server.terminate();

    // A dataLogDir was added, and the logs were not moved.
    fs::create_dir_all(directory.path.join("logs/version-2")).unwrap();
    let mut server =
        Server::spawn_in(Oxkeeper, &options.line("dataLogDir", "logs"), &directory.path);
    assert_eq!(server.wait_for_exit().code(), Some(3));
    assert_outcome(preflight(&server), 3, "contains transaction logs");
}

#[test]
fn status_fails_on_a_member_that_runs_standalone() {
    let mut ensemble = Ensemble::new("standalone member", &Plan::new(&[Oxkeeper; 3], &[]));
    ensemble.start_with_leader(1);
    let unrelated = Server::start(Oxkeeper, &Options::default());
    let addresses = [ensemble.addresses(), vec![unrelated.address()]].concat();
    assert_outcome(status(&addresses), 0, "standalone");

    ensemble.terminate(2);
    ensemble.initialize(2);
    let mut standalone = ensemble.standalone(2, Oxkeeper);
    standalone.restart();
    let split = format!("critical: split brain: {} runs standalone", standalone.address());
    assert_outcome(status(&addresses), 1, &split);
    assert_outcome(
        preflight(&ensemble.members[0].server),
        1,
        "runs standalone, outside the ensemble",
    );
    // By itself it may be an ensemble that was reduced on purpose.
    let finding = "standalone on the data directory of ensemble member 3";
    assert_outcome(status(&[standalone.address()]), 0, finding);
    assert_outcome(preflight(&standalone), 0, finding);

    standalone.terminate();
    fs::remove_file(standalone.data_directory().join("version-2/currentEpoch")).unwrap();
    for _ in 0..2 {
        standalone.restart();
        assert!(!status(&[standalone.address()]).output.contains(finding));
        standalone.terminate();
    }
}

/// Server 3 of an ensemble gets a configuration in which it is the only voter.
fn check_split_brain(name: &str, subject: Subject) {
    let mut plan = Plan::new(&[subject; 3], &[]).line("standaloneEnabled", "false");
    plan.options.lines.retain(|(key, _)| key != "4lw.commands.whitelist");
    let mut ensemble = Ensemble::new(name, &plan);
    let third = &mut ensemble.members[2].server;
    third.options.lines.retain(|(key, _)| key != "server.1" && key != "server.2");
    third.write_configuration();
    // Its other election port keeps the two sides from hearing each other.
    let text = fs::read_to_string(third.configuration()).unwrap().replace(":3888", ":3889");
    fs::write(third.configuration(), text).unwrap();
    ensemble.start_all();
    let mut unrelated = Ensemble::new("unrelated", &Plan::new(&[Oxkeeper; 2], &[]));
    unrelated.start_all();

    let outcome = status(&ensemble.addresses());
    assert_eq!(outcome.output.matches("split brain: ").count(), 1, "{outcome:#?}");
    assert_outcome(outcome, 1, "they have different leaders, server 2 and server 3");
    let addresses = [&ensemble.addresses()[..2], &unrelated.addresses()].concat();
    assert_outcome(status(&addresses), 0, "leader");
}

cases!(
    status_fails_on_members_with_different_leaders,
    check_split_brain,
    [oxkeeper(Oxkeeper), v3_9_6(Subject::Java39),]
);
