//! Ensembles and data directories shared with the real servers of ZooKeeper 3.4 to 3.7.
//!
//! `cargo xtask test extended::deployment::old_versions -- v3_5_10` runs the cases of one release.

mod elections;
mod requests;

use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::{assert_consistent, assert_present};
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::loads::writer::{
    DivergedWrites, SequentialWriter, kill_leader_with_uncommitted_writes,
};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, Mode, Plan, Synchronisation, Tree, difference, read_tree, received_synchronisations,
};
use oxkeeper_compat_tests::servers::quorum_security::{QuorumSecurity, Secrets};
use oxkeeper_compat_tests::servers::reload::reload;
use oxkeeper_compat_tests::servers::subject::OldRelease::{
    V3_4_5, V3_4_6, V3_4_14, V3_5_10, V3_6_4, V3_7_2,
};
use oxkeeper_compat_tests::servers::subject::Subject::{Old, Oxkeeper};
use oxkeeper_compat_tests::servers::subject::{
    OldRelease, Options, Server, Subject, TemporaryDirectory, four_letter,
};
use requests::{
    close_large_session, create_container, write_containers, write_create2, write_with_3_4_requests,
};

const COMPATIBLE_WITH: &str = "oxkeeper.compatibleWith";

/// A plan without the option.
fn plan(voters: &[Subject], observers: &[Subject]) -> Plan {
    // A 3.4 member may never have written a snapshot.
    Plan::new(voters, observers)
        .line("snapshot.trust.empty", "true")
        .line("extendedTypesEnabled", "true")
}

fn set_compatible_with(server: &mut Server, old: OldRelease) {
    server.options.lines.push((COMPATIBLE_WITH.to_owned(), old.line().to_owned()));
    server.write_configuration();
}

fn replace(ensemble: &mut Ensemble, index: usize, subject: Subject) {
    ensemble.terminate(index);
    ensemble.replace_binary(index, subject);
    ensemble.start(index);
    ensemble.wait_for_leader();
    for index in ensemble.all_members() {
        ensemble.wait_until_serving(index);
    }
}

/// Writes through a member whatever its release accepts, below paths that begin with `root`.
fn write_through(ensemble: &Ensemble, index: usize, old: OldRelease, root: &str) {
    let address = ensemble.address(index);
    write_with_3_4_requests(address, &format!("{root}-classic"));
    if ensemble.members[index].server.subject == Oxkeeper {
        write_create2(address, &format!("{root}-create2"));
        write_containers(address, &format!("{root}-containers"), old.line() == "3.4");
    }
}

/// Starts a member, and returns how it has caught up.
fn start_and_catch_up(ensemble: &mut Ensemble, index: usize) -> Vec<Synchronisation> {
    let positions = ensemble.log_positions();
    ensemble.start(index);
    let mut kinds = received_synchronisations(&ensemble.log_since(index, &positions));
    // Our server logs SNAP and TRUNC twice: in its own words, and in Java's.
    kinds.dedup();
    kinds
}

fn health(ensemble: &Ensemble, index: usize) -> String {
    let mut address = ensemble.address(index);
    address.set_port(8080);
    oxkeeper_compat_tests::clients::http::get_at(address, "/api/health")
        .map(|it| it.text())
        .unwrap_or_default()
}

/// Replaces all members under load, followers first, and rolls back in the same way.
fn migrate(name: &str, old: OldRelease, security: Option<QuorumSecurity>) {
    let plan = plan(&[Old(old); 3], &[]).line(COMPATIBLE_WITH, old.line()).line("snapCount", "100");
    let (mut ensemble, secrets) =
        Secrets::prepare(name, plan, security.unwrap_or(QuorumSecurity::Digest));
    if let Some(security) = security {
        secrets.require_security(&mut ensemble, security);
    }
    ensemble.start_with_leader(2);
    let mut owner = Client::connect(ensemble.address(0));
    owner.call_ok(&request::create_flags("/step-owned", 1));
    let shape =
        LoadOptions { clients: 3, pause: Duration::from_millis(30), ..LoadOptions::default() };
    let load = RecordedLoad::begin(&ensemble.addresses(), &shape);
    load.wait_for(30, "ZooKeeper serves");
    for subject in [Oxkeeper, Old(old)] {
        let mut order = ensemble.voters();
        let leader = ensemble.wait_for_leader();
        order.sort_by_key(|index| *index == leader);
        for index in order {
            replace(&mut ensemble, index, subject);
            owner = Client::resume(ensemble.address(index), &owner.session);
            for through in ensemble.voters() {
                // These reads also keep the session alive: it sends no pings.
                assert!(owner.exists("/step-owned"));
                write_through(
                    &ensemble,
                    through,
                    old,
                    &format!("/step-{subject}-{index}-{through}"),
                );
            }
            load.wait_for(30, "a member is replaced");
            // The load changes the rest of the tree meanwhile.
            let steps = |index| -> Tree {
                assert!(owner.exists("/step-owned"));
                let tree = read_tree(ensemble.address(index)).into_iter();
                tree.filter(|(path, _)| path.starts_with("/step-")).collect()
            };
            let [first, others @ ..] = [0, 1, 2].map(steps);
            assert_eq!(others.map(|other| difference(&first, &other)), [None, None]);
        }
    }
    owner.close();
    assert_consistent(&ensemble, load);
}

cases!(
    migration_and_rollback_lose_no_write,
    migrate,
    [
        v3_4_14(V3_4_14, None),
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5, None),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6, None),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, None),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, None),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, None),
    ]
);

cases!(
    migration_and_rollback_work_with_digest_md5,
    migrate,
    [
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Some(QuorumSecurity::Digest)),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Some(QuorumSecurity::Digest)),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Some(QuorumSecurity::Digest)),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Some(QuorumSecurity::Digest)),
    ]
);

cases!(
    migration_and_rollback_work_with_kerberos,
    migrate,
    [
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Some(QuorumSecurity::Kerberos)),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Some(QuorumSecurity::Kerberos)),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Some(QuorumSecurity::Kerberos)),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Some(QuorumSecurity::Kerberos)),
    ]
);

/// A follower and an observer catch up after a short absence, and with empty directories.
fn catch_up(name: &str, old: OldRelease, leader: Subject, learner: Subject) {
    let plan = plan(&[learner, leader, leader], &[learner]).line(COMPATIBLE_WITH, old.line());
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    for (kind, index) in [Synchronisation::Diff, Synchronisation::Snap]
        .into_iter()
        .flat_map(|kind| [(kind, 0), (kind, 3)])
    {
        let root = format!("/{kind:?}-{index}");
        write_through(&ensemble, index, old, &format!("{root}-before"));
        // An observer on 3.4.5 writes no transaction log, so it restarts from its last snapshot.
        let has_log = (learner, index) != (Old(V3_4_5), 3);
        if has_log {
            ensemble.wait_until_logged(index, format!("{root}-before").as_bytes());
        }
        ensemble.terminate(index);
        if kind == Synchronisation::Snap {
            ensemble.remove_data(index);
        }
        let mut owner = Client::connect(ensemble.address(2));
        owner.call_ok(&request::create_flags(&format!("{root}-owned"), 1));
        write_through(&ensemble, 2, old, &format!("{root}-meanwhile"));
        let kinds = start_and_catch_up(&mut ensemble, index);
        assert!(kinds == [kind] || (!has_log && kinds.len() == 1), "{root}: {kinds:?}");
        ensemble.assert_same_tree_on_all();
        owner.close();
    }
    let positions = ensemble.log_positions();
    close_large_session(ensemble.address(2), "/large");
    ensemble.assert_same_tree_on_all();
    assert_eq!(received_synchronisations(&ensemble.log_since(0, &positions)), [], "it stayed");
    // The follower leads with the files that it has received.
    ensemble.kill(1);
    write_with_3_4_requests(ensemble.address(2), "/last");
    for index in [2, 0] {
        ensemble.kill(index);
    }
    ensemble.spawn(0);
    ensemble.start(1);
    assert_eq!(ensemble.wait_for_leader(), 0);
    ensemble.wait_until_serving(3);
    ensemble.assert_same_tree_on_all();
}

cases!(
    old_leader_sends_diff_and_snap,
    catch_up,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5, Old(V3_4_5), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6, Old(V3_4_6), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Old(V3_4_14), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Old(V3_5_10), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Old(V3_6_4), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Old(V3_7_2), Oxkeeper),
    ]
);

cases!(
    old_learner_accepts_diff_and_snap,
    catch_up,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5, Oxkeeper, Old(V3_4_5)),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6, Oxkeeper, Old(V3_4_6)),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Oxkeeper, Old(V3_4_14)),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Oxkeeper, Old(V3_5_10)),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Oxkeeper, Old(V3_6_4)),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Oxkeeper, Old(V3_7_2)),
    ]
);

fn truncate(name: &str, old: OldRelease, leader: Subject, learner: Subject) {
    let mut plan = plan(&[leader, leader, learner], &[]);
    // With the option, a restarted Oxkeeper leader would write in its new epoch, which rules out
    // TRUNC for a ZooKeeper learner.
    if learner == Oxkeeper {
        plan = plan.line(COMPATIBLE_WITH, old.line());
    }
    drop_uncommitted_writes(name, old, plan, Synchronisation::Trunc);
}

fn replace_by_snapshot(name: &str, old: OldRelease) {
    let plan = plan(&[Oxkeeper, Oxkeeper, Old(old)], &[]).line(COMPATIBLE_WITH, old.line());
    drop_uncommitted_writes(name, old, plan, Synchronisation::Snap);
}

fn drop_uncommitted_writes(name: &str, old: OldRelease, plan: Plan, expected: Synchronisation) {
    let mut ensemble = Ensemble::new(name, &plan.tick_ms(2000));
    let DivergedWrites { acknowledged, lost } = kill_leader_with_uncommitted_writes(&mut ensemble);
    if expected == Synchronisation::Snap {
        write_with_3_4_requests(ensemble.address(1), "/new-epoch");
    }
    assert_eq!(start_and_catch_up(&mut ensemble, 2), [expected]);
    write_through(&ensemble, 2, old, "/after");
    ensemble.kill(2);
    ensemble.start(2);
    assert_present(&ensemble, &acknowledged);
    let tree = read_tree(ensemble.address(2));
    assert!(lost.iter().all(|path| !tree.contains_key(path)), "truncated writes exist");
    ensemble.assert_same_tree_on_all();
}

cases!(
    old_leader_sends_trunc,
    truncate,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5, Old(V3_4_5), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6, Old(V3_4_6), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Old(V3_4_14), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Old(V3_5_10), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Old(V3_6_4), Oxkeeper),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Old(V3_7_2), Oxkeeper),
    ]
);

cases!(
    old_learner_drops_uncommitted_writes_by_snap,
    replace_by_snapshot,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2),
    ]
);

// 3.4.5 is missing, because it needs the option for its elections.
cases!(
    old_learner_accepts_trunc,
    truncate,
    [
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6, Oxkeeper, Old(V3_4_6)),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14, Oxkeeper, Old(V3_4_14)),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10, Oxkeeper, Old(V3_5_10)),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4, Oxkeeper, Old(V3_6_4)),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2, Oxkeeper, Old(V3_7_2)),
    ]
);

/// A leader without a transaction in its epoch sends a snapshot whose zxid is in no log.
fn rejoin_after_idle_snapshot(name: &str, old: OldRelease) {
    let plan = plan(&[Oxkeeper, Old(old), Old(old)], &[]).line(COMPATIBLE_WITH, old.line());
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.spawn(1);
    ensemble.start(2);
    write_with_3_4_requests(ensemble.address(2), "/first");
    ensemble.terminate(1);
    ensemble.wait_until("the end of the term", || ensemble.mode(2).is_none());
    ensemble.start(1);
    let leader = ensemble.wait_for_leader();
    assert_eq!(start_and_catch_up(&mut ensemble, 0), [Synchronisation::Snap]);
    ensemble.terminate(0);
    ensemble.start(0);
    ensemble.terminate(0);
    write_with_3_4_requests(ensemble.address(leader), "/second");
    ensemble.start(0);
    ensemble.assert_same_tree_on_all();
}

cases!(
    follower_rejoins_after_snap_from_an_idle_old_leader,
    rejoin_after_idle_snapshot,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2),
    ]
);

/// The option is set on a server whose files the old one cannot read, and overrides other options.
fn start_on_earlier_files(_: &str, old: OldRelease) {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults().line("preAllocSize", "64");
    let newer = options.clone().line("snapshot.compression.method", "gz");
    let mut server =
        Server::start_in(Oxkeeper, &newer.line("digest.enabled", "false"), &directory.path);
    write_create2(server.address(), "/before");
    close_large_session(server.address(), "/large");
    set_compatible_with(&mut server, old);
    reload(&server);
    server.wait_until("the snapshot for a rollback", || {
        four_letter(server.address(), b"hlth")
            .is_ok_and(|it| it.contains(r#""has_snapshot" : true"#))
    });
    write_with_3_4_requests(server.address(), "/classic");
    write_create2(server.address(), "/after");
    let oxkeeper_tree = read_tree(server.address());
    server.terminate();
    let old = Server::start_in(Old(old), &options, &directory.path);
    assert_eq!(difference(&oxkeeper_tree, &read_tree(old.address())), None);
    assert!(!old.log().contains("problem reading snap file"), "{}", old.log_tail());
}

cases!(
    setting_compatible_with_makes_existing_data_readable,
    start_on_earlier_files,
    [
        #[ignore = "part of the release check"]
        v3_4_5(V3_4_5),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14),
        #[ignore = "part of the release check"]
        v3_5_10(V3_5_10),
        #[ignore = "part of the release check"]
        v3_6_4(V3_6_4),
        #[ignore = "part of the release check"]
        v3_7_2(V3_7_2),
    ]
);

/// A follower that cannot read a transaction is reported, and returns once the option is set.
fn report_follower(name: &str, old: OldRelease) {
    let plan = plan(&[Old(old), Oxkeeper, Oxkeeper], &[]).with_admin();
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    write_with_3_4_requests(ensemble.address(0), "/classic");
    assert!(!health(&ensemble, 2).contains("member-incompatible"));
    set_compatible_with(&mut ensemble.members[1].server, old);
    reload(&ensemble.members[1].server);
    ensemble.wait_until_serving(1);
    let positions = ensemble.log_positions();
    // The multi is logged with a `create`. 3.4 cannot read the single `create2`.
    let multi = request::multi(op::MULTI, &[request::create2("/in-multi", "")]);
    Client::connect(ensemble.address(2)).call_all_ok(&[multi, request::create2("/single", "")]);
    ensemble.wait_for_log(
        2,
        &positions,
        "Health: server 1 runs ZooKeeper 3.4 and repeatedly fails to sync",
    );
    assert!(health(&ensemble, 2).contains("member-incompatible"));
    assert_eq!(ensemble.mode(0), None);
    // Without the delay there are hundreds of attempts by now; with it, ten take 45 s.
    let log = ensemble.log_since(2, &positions);
    assert!(log.matches("cannot read transaction").count() <= 10, "{log}");
    ensemble
        .wait_until("the other member's finding", || health(&ensemble, 1).contains("newer-data"));

    set_compatible_with(&mut ensemble.members[2].server, old);
    for index in [2, 1] {
        replace(&mut ensemble, index, Oxkeeper);
    }
    for index in [1, 2] {
        let health = health(&ensemble, index);
        assert!(
            !health.contains("member-incompatible") && !health.contains("newer-data"),
            "{health}"
        );
    }
    assert_present(&ensemble, &["/in-multi".to_owned(), "/single".to_owned()]);
    ensemble.assert_same_tree_on_all();
}

cases!(
    incompatible_follower_is_reported,
    report_follower,
    [
        v3_4_14(V3_4_14),
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
    ]
);

/// A leader whose followers all fail has no quorum, and names them. The option repairs that.
fn recover_quorum(name: &str, old: OldRelease) {
    let mut ensemble = Ensemble::new(name, &plan(&[Old(old), Old(old), Oxkeeper], &[]));
    ensemble.start_with_leader(2);
    let mut writer = SequentialWriter::open(&ensemble, 2, "before");
    writer.write(5);
    let positions = ensemble.log_positions();
    let mut client = Client::connect(ensemble.address(2));
    // The followers may elect one of themselves, so there may or may not be a reply.
    let _ = client.try_call(&request::create2("/newer", ""));
    ensemble.wait_for_log(2, &positions, "cannot read transaction");
    set_compatible_with(&mut ensemble.members[2].server, old);
    replace(&mut ensemble, 2, Oxkeeper);
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

cases!(
    setting_compatible_with_restores_the_quorum,
    recover_quorum,
    [
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14),
    ]
);

/// An Oxkeeper follower sends a 3.4 leader nothing that would make it close the link.
fn forward_without_option(name: &str, old: OldRelease) {
    let mut ensemble = Ensemble::new(name, &plan(&[Oxkeeper, Old(old), Old(old)], &[]));
    ensemble.start_with_leader(2);
    let positions = ensemble.log_positions();
    write_through(&ensemble, 0, old, "/forwarded");
    assert_eq!(received_synchronisations(&ensemble.log_since(0, &positions)), [], "it stayed");
    ensemble.assert_same_tree_on_all();
}

cases!(
    follower_forwards_only_requests_that_an_old_leader_knows,
    forward_without_option,
    [
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14),
    ]
);

/// 3.4 gets no snapshot with a container, since it would delete that with its children.
fn withhold_containers(name: &str, old: OldRelease) {
    let mut plan = plan(&[Old(old), Oxkeeper, Oxkeeper], &[]).with_admin();
    plan.options = plan.options.property("znode.container.checkIntervalMs", "100");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.spawn(1);
    ensemble.start(2);
    let mut client = Client::connect(ensemble.address(2));
    client.call_all_ok(&[create_container("/container"), request::create("/container/child", "")]);
    for index in [1, 2] {
        ensemble.terminate(index);
        set_compatible_with(&mut ensemble.members[index].server, old);
    }
    let positions = ensemble.log_positions();
    ensemble.spawn(1);
    ensemble.start(2);
    let leader = ensemble.wait_for_leader();
    assert!(health(&ensemble, leader).contains("newer-data"));
    ensemble.spawn(0);
    ensemble.wait_for_log(
        leader,
        &positions,
        "would delete container and TTL znodes such as \"/container\"",
    );
    assert_eq!(ensemble.mode(0), None);
    client = Client::resume(ensemble.address(leader), &client.session);
    client.call_ok(&request::delete("/container/child", -1));
    ensemble.wait_until("the follower", || ensemble.mode(0) == Some(Mode::Follower));
    assert!(!client.exists("/container") && !ensemble.has_logged(0, b"/container/child"));
    assert!(!health(&ensemble, leader).contains("newer-data"));
    ensemble.assert_same_tree_on_all();
}

cases!(
    old_follower_gets_no_snapshot_with_containers,
    withhold_containers,
    [
        #[ignore = "part of the release check"]
        v3_4_6(V3_4_6),
        #[ignore = "part of the release check"]
        v3_4_14(V3_4_14),
    ]
);
