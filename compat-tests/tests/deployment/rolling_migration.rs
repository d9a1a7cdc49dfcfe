//! Migrates a running ZooKeeper ensemble to Oxkeeper one member at a time, and rolls back, while
//! kazoo, Curator and the recorded load write. No acknowledged write is lost, no session expires,
//! and clients see no error except ConnectionLoss. Also moves one data directory from a standalone
//! server to three members and back. `docs/start/migrate.md` describes the same steps.

use std::process::Command;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::consistency::{SyncGuarantee, find_violations};
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::drills::session_passwords::{
    RealClients, configure_compatible_with, leader_last, reload_member, wait_for_status,
};
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad, lost_writes_in_tree};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, Mode, POLL, Plan, read_tree, server_under_test,
};
use oxkeeper_compat_tests::servers::subject::Subject::{Java38, Java39};
use oxkeeper_compat_tests::servers::subject::{
    Server, Subject, TemporaryDirectory, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_testkit::TIMEOUT;

const CLIENT_EPHEMERALS: [&str; 2] = ["/kazoo/ephemeral", "/curator/ephemeral"];

/// Runs `oxkeeper preflight` for a member, optionally with one changed line of its configuration.
fn preflight(ensemble: &Ensemble, index: usize, change: Option<(&str, &str)>) -> Outcome {
    let directory = TemporaryDirectory::new();
    let config = std::fs::read_to_string(ensemble.members[index].server.configuration())
        .expect("its zoo.cfg");
    let (from, to) = change.unwrap_or_default();
    assert!(config.contains(from), "{config}");
    let file = directory.path.join("zoo.cfg");
    std::fs::write(&file, config.replace(from, to)).expect("writable");
    let mut command = Command::new(oxkeeper_binary());
    command.arg("preflight").arg(&file);
    run(command, &directory.path, "")
}

/// Checks the report on a healthy ensemble, and on wrong configurations.
fn check_preflight(ensemble: &Ensemble, leader: usize) {
    for index in ensemble.all_members() {
        let outcome = preflight(ensemble, index, None);
        let reports_leader = outcome.output.contains("this server is the leader: migrate it last");
        assert!(
            outcome.code == Some(0)
                && !outcome.output.contains("PROBLEM")
                && reports_leader == (index == leader),
            "{outcome:?}"
        );
        assert!(
            outcome.output.contains("all 2 other voters are serving: this server can be stopped"),
            "{outcome:?}"
        );
        assert_eq!(outcome.output.matches("the same members").count(), 3, "{outcome:?}");
    }
    // Its configuration has another election port than the others'.
    let outcome = preflight(ensemble, 0, Some((":3888:", ":3889:")));
    assert!(
        outcome.code == Some(1)
            && outcome
                .output
                .contains("PROBLEM  server.2 has a different membership: server.1 is "),
        "{outcome:?}"
    );
    let outcome = preflight(ensemble, 0, Some(("syncLimit=10", "syncLimit=9")));
    assert!(
        outcome.code == Some(0)
            && outcome.output.contains("server.3 has syncLimit=10, but this configuration has 9"),
        "{outcome:?}"
    );
}

/// Checks that the report forbids to stop a second member.
fn check_preflight_without_member(ensemble: &Ensemble, stopped: usize) {
    let other =
        ensemble.all_members().into_iter().find(|index| *index != stopped).expect("three members");
    let outcome = preflight(ensemble, other, None);
    assert!(
        outcome.code == Some(1)
            && outcome
                .output
                .contains("would lose quorum: only 1 of the 2 other voters are serving"),
        "{outcome:?}"
    );
    assert!(
        outcome.output.contains(&format!("server.{}: ", stopped + 1))
            && outcome.output.contains("connection refused. Check that"),
        "{outcome:?}"
    );
}

fn migrate_and_roll_back(name: &str, java: Subject) {
    let plan = Plan::new(&[java; 3], &[]);
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_all();
    let addresses = ensemble.addresses();
    let mut kazoo = BackgroundClient::kazoo(&addresses);
    let mut curator = BackgroundClient::curator(&addresses);
    let load = RecordedLoad::begin(
        &addresses,
        &LoadOptions { session_timeout_ms: 30_000, ..LoadOptions::default() },
    );
    for subject in [server_under_test(), java] {
        let leader = ensemble.wait_for_leader();
        check_preflight(&ensemble, leader);
        // In the documented order: followers first, the leader last.
        let order: Vec<usize> = ensemble
            .all_members()
            .into_iter()
            .filter(|index| *index != leader)
            .chain([leader])
            .collect();
        for &index in &order {
            let positions = ensemble.log_positions();
            let before = ensemble.mode(index);
            ensemble.terminate(index);
            if order.first() == Some(&index) {
                check_preflight_without_member(&ensemble, index);
            }
            ensemble.replace_binary(index, subject);
            ensemble.start(index);
            // After an election the third member may join late, which preflight would report.
            for member in ensemble.all_members() {
                ensemble.wait_until_serving(member);
            }
            let leader = ensemble.wait_for_leader();
            let kind = if leader == index {
                None
            } else {
                Some(ensemble.synchronisation(leader, index, &positions))
            };
            println!(
                "  server {}, {before:?}: now {subject}, {:?}, by {kind:?}; server {} leads",
                index + 1,
                ensemble.mode(index),
                leader + 1
            );
            let why = format!("server {} has been replaced", index + 1);
            load.wait_for(200, &why);
            kazoo.wait_for(20, &why);
            curator.wait_for(20, &why);
        }
        assert!(ensemble.plan.voters.iter().all(|kind| *kind == subject));
        let modes: Vec<Option<Mode>> =
            ensemble.all_members().into_iter().map(|index| ensemble.mode(index)).collect();
        assert_eq!(
            modes.iter().filter(|mode| **mode == Some(Mode::Leader)).count(),
            1,
            "{modes:?}"
        );
    }
    let history = load.end();
    for &address in &addresses {
        let mut client = Client::connect(address);
        for path in CLIENT_EPHEMERALS {
            assert!(client.exists(path), "{address}: {path} is missing");
        }
    }
    let kazoo = kazoo.end();
    let curator = curator.end();
    // Their sessions expire from now on, which must not change the trees while they are compared.
    Client::connect(addresses[0])
        .call_all(&CLIENT_EPHEMERALS.map(|path| request::delete(path, -1)));
    let mut violations = find_violations(&history, SyncGuarantee::AsJava);
    violations.extend(kazoo.violations("kazoo"));
    violations.extend(curator.violations("Curator"));
    for address in addresses {
        let tree = read_tree(address);
        violations.extend(lost_writes_in_tree(address, &tree, &history));
        let nodes = kazoo.acknowledged.iter().chain(&curator.acknowledged);
        violations.extend(
            nodes
                .filter(|path| !tree.contains_key(*path))
                .map(|path| format!("{address}: {path} is missing")),
        );
    }
    assert!(violations.is_empty(), "{}\n{}", ensemble.modes(), violations.join("\n"));
    let nodes = ensemble.assert_same_tree_on_all();
    println!(
        "  acknowledged: ours {}, kazoo {} ({:?}), Curator {} ({:?}); {nodes} nodes",
        history.acknowledged(),
        kazoo.acknowledged.len(),
        kazoo.errors,
        curator.acknowledged.len(),
        curator.errors
    );
}

cases!(
    migration_and_rollback_lose_no_write_or_session,
    migrate_and_roll_back,
    [
        java39(Java39),
        #[ignore = "part of the release check"]
        java38(Java38),
    ]
);

/// Follows the manual through a migration, its last step and a late rollback, beside a trial
/// observer. Some clients begin under ZooKeeper, and others with secret passwords.
fn migrate_finish_and_roll_back_late(name: &str, (java, version): (Subject, &str)) {
    const TRIAL_OBSERVER: usize = 3;
    let version = Some(version);
    let mut plan = Plan::new(&[java; 3], &[Subject::Oxkeeper])
        .line("maxSessionTimeout", "20000")
        .line("oxkeeper.allowUnlistedServers", "true");
    plan.observers_are_shadows = true;
    let mut ensemble = Ensemble::new(name, &plan);
    configure_compatible_with(&mut ensemble, TRIAL_OBSERVER, version);
    ensemble.start_all();
    let mut clients = vec![RealClients::start(&ensemble, "/early")];

    let replace_all = |ensemble: &mut Ensemble, clients: &mut [RealClients], subject| {
        for index in leader_last(ensemble) {
            ensemble.terminate(index);
            ensemble.replace_binary(index, subject);
            ensemble.start(index);
            for clients in &mut *clients {
                clients.wait_for_writes(&format!("server {} runs {subject}", index + 1));
            }
        }
    };
    let reload_all = |ensemble: &mut Ensemble, version| {
        for index in leader_last(ensemble) {
            configure_compatible_with(ensemble, index, version);
            reload_member(ensemble, index);
        }
    };

    for index in ensemble.voters() {
        configure_compatible_with(&mut ensemble, index, version);
    }
    replace_all(&mut ensemble, &mut clients, Subject::Oxkeeper);
    let status = wait_for_status(&ensemble, "sessions: not protected: server 1 has oxkeeper.");
    assert!(status.contains("\nrollback: keeps sessions\n"), "{status}");

    reload_all(&mut ensemble, None);
    wait_for_status(&ensemble, "sessions: protected");
    // The trial observer would give its own clients ZooKeeper's password.
    ensemble.terminate(TRIAL_OBSERVER);
    clients.push(RealClients::start(&ensemble, "/late"));
    ensemble.start(TRIAL_OBSERVER);
    replace_all(&mut ensemble, &mut clients, Subject::Oxkeeper);
    clients[1].assert_protected(&ensemble);

    reload_all(&mut ensemble, version);
    wait_for_status(&ensemble, "rollback: keeps sessions");
    replace_all(&mut ensemble, &mut clients, java);
    for clients in clients {
        clients.assert_sessions_kept();
    }
}

cases!(
    clients_keep_their_sessions_through_a_finished_migration_and_a_late_rollback,
    migrate_finish_and_roll_back_late,
    [
        java39((Java39, "3.9")),
        #[ignore = "part of the release check"]
        java38((Java38, "3.8")),
    ]
);

/// Writes through a server and returns the paths.
fn write(server: &Server, prefix: &str) -> Vec<String> {
    let mut client = POLL.for_some("a session", || Client::try_connect(server.address()));
    let paths: Vec<String> = (0..50).map(|at| format!("/{prefix}{at:02}")).collect();
    for path in &paths {
        client.call_ok(&request::create(path, path));
    }
    paths
}

/// Runs a standalone server, then adds two empty members, then runs standalone again, each time
/// with a given kind of server.
fn grow_and_shrink(name: &str, subjects: [Subject; 5]) {
    let [before, first, second, third, after] = subjects;
    let mut ensemble = Ensemble::new(name, &Plan::new(&[first, second, third], &[]));
    let mut standalone = ensemble.standalone(0, before);
    standalone.spawn();
    standalone.wait_until_serving();
    let mut paths = write(&standalone, "alone");
    let old = read_tree(standalone.address());
    standalone.terminate();
    drop(standalone);

    ensemble.write_configuration(0);
    // Starts the member with the data and one empty member first, since two empty ones would be a
    // quorum too.
    ensemble.spawn(0);
    ensemble.start(1);
    assert_eq!(
        ensemble.wait_for_leader(),
        0,
        "the member with the data leads; {}",
        ensemble.modes()
    );
    ensemble.start(2);
    for index in 0..3 {
        let tree = read_tree(ensemble.address(index));
        let differing_paths: Vec<&String> = old
            .iter()
            .filter(|(path, node)| tree.get(*path) != Some(*node))
            .map(|(path, _)| path)
            .collect();
        assert!(differing_paths.is_empty(), "server {}: {differing_paths:?}", index + 1);
    }
    for (index, member) in ensemble.members[..3].iter().enumerate() {
        paths.extend(write(&member.server, &format!("through{index}-")));
    }
    ensemble.assert_same_tree_on_all();
    let grown = read_tree(ensemble.address(1));
    for index in 0..3 {
        ensemble.terminate_after_logging(index, paths[paths.len() - 1].as_bytes());
    }

    for index in [1, 0] {
        ensemble.initialize(index);
        let mut standalone = ensemble.standalone(index, after);
        standalone.spawn();
        standalone.wait_until_serving();
        let tree = read_tree(standalone.address());
        let differing_paths: Vec<&String> = grown
            .iter()
            .filter(|(path, node)| tree.get(*path) != Some(*node))
            .map(|(path, _)| path)
            .collect();
        assert!(
            differing_paths.is_empty(),
            "alone again on server {}'s directory: {differing_paths:?}",
            index + 1
        );
        assert!(paths.iter().all(|path| tree.contains_key(path)));
        write(&standalone, "alone-again");
        standalone.kill();
        standalone.restart();
        assert!(read_tree(standalone.address()).contains_key("/alone-again49"));
        standalone.terminate();
    }
}

cases!(
    standalone_data_moves_to_an_ensemble_and_back,
    grow_and_shrink,
    [
        #[ignore = "part of the release check"]
        java38_to_mixed_ensemble_to_oxkeeper([
            Java38,
            server_under_test(),
            Java38,
            Java39,
            server_under_test()
        ]),
        oxkeeper_to_mixed_ensemble_to_java39([
            server_under_test(),
            Java38,
            server_under_test(),
            Java39,
            Java39
        ]),
        #[ignore = "part of the release check"]
        all_oxkeeper([server_under_test(); 5]),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper_ensemble_to_java39([
            Java39,
            server_under_test(),
            server_under_test(),
            server_under_test(),
            Java39
        ]),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39_ensemble_to_oxkeeper([
            server_under_test(),
            Java39,
            Java39,
            Java39,
            server_under_test()
        ]),
        #[ignore = "part of the release check"]
        java39_to_mixed_ensemble_to_oxkeeper([
            Java39,
            Java39,
            server_under_test(),
            server_under_test(),
            server_under_test()
        ]),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper_ensemble_to_java38([
            Java38,
            server_under_test(),
            server_under_test(),
            server_under_test(),
            Java38
        ]),
    ]
);

/// The procedure of `docs/operate/backup.md`: all members are restored from one backup, and clients
/// that have seen later states can connect.
#[test]
fn an_ensemble_is_restored_from_a_backup() {
    let plan = Plan::new(&[Java39, server_under_test(), server_under_test()], &[]);
    let mut ensemble = Ensemble::new("back to a backup", &plan);
    ensemble.start_all();
    let kept = write(&ensemble.members[1].server, "kept");
    // The other two members are a quorum, so this log may lag behind the replies.
    ensemble.wait_until_logged(1, kept[kept.len() - 1].as_bytes());
    let directory = TemporaryDirectory::new();
    let backup = directory.path.join("backup");
    let oxkeeper = |arguments: &[&std::ffi::OsStr]| {
        let mut command = Command::new(oxkeeper_binary());
        command.args(arguments);
        run(command, &directory.path, "")
    };
    let data = |ensemble: &Ensemble, index: usize| ensemble.members[index].server.data_directory();
    let backup_outcome = oxkeeper(&[
        "backup".as_ref(),
        "--once".as_ref(),
        "--from".as_ref(),
        data(&ensemble, 1).as_ref(),
        "--to".as_ref(),
        backup.as_ref(),
    ]);
    assert_eq!(backup_outcome.code, Some(0), "{backup_outcome:?}");
    let leader = ensemble.wait_for_leader();
    ensemble.kill(leader);
    let other =
        ensemble.all_members().into_iter().find(|index| *index != leader).expect("three members");
    ensemble.wait_for_leader_among(
        &ensemble.all_members().into_iter().filter(|index| *index != leader).collect::<Vec<_>>(),
    );
    ensemble.wait_until_serving(other);
    let lost = write(&ensemble.members[other].server, "lost");
    let mut client = Client::connect(ensemble.address(other));
    let last_zxid = client.call_ok(&request::create("/seen", "")).zxid;
    let session = client.session.clone();
    drop(client);
    for index in ensemble.all_members() {
        if ensemble.is_running(index) {
            ensemble.terminate(index);
        }
    }
    for index in ensemble.all_members() {
        let restore = |flag: &str| {
            let to = data(&ensemble, index);
            oxkeeper(&[
                "restore".as_ref(),
                flag.as_ref(),
                "--from".as_ref(),
                backup.as_ref(),
                "--to".as_ref(),
                to.as_ref(),
            ])
        };
        let refused = restore("--member");
        assert!(
            refused.code == Some(1) && refused.errors.contains("already contains"),
            "{refused:?}"
        );
        let aside = directory.path.join(format!("aside{index}"));
        std::fs::create_dir(&aside).expect("writable");
        for entry in
            std::fs::read_dir(data(&ensemble, index).join("version-2")).expect("there").flatten()
        {
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with("log.") || name.starts_with("snapshot.") {
                std::fs::rename(entry.path(), aside.join(name)).expect("writable");
            }
        }
        let refused = restore("--ignore-digests");
        assert!(
            refused.code == Some(1) && refused.errors.contains("Epoch"),
            "only a restore for members may keep the epoch: {refused:?}"
        );
        let restored = restore("--member");
        assert!(
            restored.code == Some(0) && restored.output.contains("Restored and verified"),
            "{restored:?}"
        );
    }
    ensemble.start_all();
    for index in ensemble.all_members() {
        let tree = read_tree(ensemble.address(index));
        assert!(
            kept.iter().all(|path| tree.contains_key(path)),
            "server {} lacks what was in the backup",
            index + 1
        );
        assert!(
            !lost.iter().any(|path| tree.contains_key(path)),
            "server {} has writes from after the backup",
            index + 1
        );
        let request = ConnectRequest { last_zxid_seen: last_zxid, ..ConnectRequest::default() };
        Client::try_handshake(ensemble.address(index), &request, TIMEOUT)
            .expect("a session for a client that has seen a later zxid");
    }
    assert!(
        Client::try_connect_with(ensemble.address(1), Some(&session), 30_000).is_none(),
        "a session from after the backup"
    );
    write(&ensemble.members[0].server, "after");
    ensemble.assert_same_tree_on_all();
}
