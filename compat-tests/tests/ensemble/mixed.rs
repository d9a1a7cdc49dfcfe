//! Ensembles of ZooKeeper and Oxkeeper servers in every combination: kill -9 of leaders and
//! followers under a recorded load, and DIFF, TRUNC and SNAP between each pair of implementations.
//! The tests assert which server leads and which synchronisation ran.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::{assert_consistent, assert_present};
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::loads::writer::{
    DivergedWrites, SequentialWriter, kill_leader_with_uncommitted_writes,
};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, Mode, Plan, Synchronisation, read_tree, sent_synchronisations, server_under_test,
};
use oxkeeper_compat_tests::servers::subject::Subject::{Java38, Java39, Oxkeeper};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};

/// Kills a learner once its log has a write of the current epoch. Without one it may need a SNAP.
fn kill_after_logging(ensemble: &mut Ensemble, index: usize, prefix: &'static str) {
    let mut writer = SequentialWriter::open(ensemble, index, prefix);
    writer.write(1);
    ensemble.wait_until_logged(index, writer.acknowledged[0].as_bytes());
    ensemble.kill(index);
}

/// Starts a member again while the load runs.
///
/// ZooKeeper 3.8.0 fails in the synchronisation if a ZooKeeper leader has outstanding proposals
/// (ZOOKEEPER-4394), and its tree may lack transactions afterwards. So the load pauses for that pair.
fn rejoin(ensemble: &mut Ensemble, load: &RecordedLoad, index: usize) {
    let subject = |index: usize| ensemble.members[index].server.subject;
    if subject(index) == Java38 && subject(ensemble.wait_for_leader()) != server_under_test() {
        load.pause_during(|| ensemble.start(index));
    } else {
        ensemble.start(index);
    }
}

/// Kills followers, leader and observers in turn, under load. The last voter leads at first.
fn kill_members_under_load(name: &str, voters: &[Subject], observers: &[Subject]) {
    // Allows a DIFF however much the load writes while a member restarts.
    let plan = Plan::new(voters, observers).line("snapshotSizeFactor", "1000000");
    let mut ensemble = Ensemble::new(name, &plan);
    let first_leader = voters.len() - 1;
    ensemble.start_with_leader(first_leader);
    for (index, member) in ensemble.members.iter().enumerate() {
        let expected = if member.is_observer {
            Mode::Observer
        } else if index == first_leader {
            Mode::Leader
        } else {
            Mode::Follower
        };
        assert_eq!(ensemble.mode(index), Some(expected), "{}", ensemble.modes());
    }
    let load = crate::start_load(&ensemble);
    load.wait_for(300, "all members serve");

    kill_after_logging(&mut ensemble, 0, "follower");
    let positions = ensemble.log_positions();
    load.wait_for(100, "a follower is killed");
    rejoin(&mut ensemble, &load, 0);
    assert_eq!(
        ensemble.synchronisation(first_leader, 0, &positions),
        Synchronisation::Diff,
        "a short absence"
    );
    load.wait_for(100, "the follower is back");

    ensemble.kill(first_leader);
    let gap = load.wait_for(1, "the leader is killed");
    println!(
        "  {:.0} ms from kill -9 of the leader to the next acknowledged write",
        gap.as_secs_f64() * 1000.0
    );
    let leader = ensemble.wait_for_leader();
    assert_ne!(leader, first_leader);
    load.wait_for(100, "another one leads");
    let positions = ensemble.log_positions();
    rejoin(&mut ensemble, &load, first_leader);
    let sync_kind = ensemble.synchronisation(leader, first_leader, &positions);
    println!("  the former leader was synchronised by {sync_kind:?}");
    assert_eq!(ensemble.mode(first_leader), Some(Mode::Follower), "{}", ensemble.modes());
    assert_eq!(ensemble.wait_for_leader(), leader, "the leader was not disturbed");
    load.wait_for(100, "all are back");

    for index in ensemble.voters().len()..ensemble.members.len() {
        kill_after_logging(&mut ensemble, index, "observer");
        let positions = ensemble.log_positions();
        load.wait_for(100, "the observer is killed");
        ensemble.start(index);
        assert_eq!(
            ensemble.synchronisation(leader, index, &positions),
            Synchronisation::Diff,
            "a short absence"
        );
        load.wait_for(50, "the observer is back");
    }
    assert_consistent(&ensemble, load);
}

cases!(
    kills_under_load_lose_no_write,
    kill_members_under_load,
    [
        all_oxkeeper_without_observer(&[server_under_test(); 3], &[]),
        java39_led_by_oxkeeper_without_observer(&[Java39, Java39, server_under_test()], &[]),
        oxkeeper_java39_led_by_java39_with_oxkeeper_observer(
            &[server_under_test(), Java39, Java39],
            &[server_under_test()]
        ),
        oxkeeper_led_by_java39_with_oxkeeper_observer(
            &[server_under_test(), server_under_test(), Java39],
            &[server_under_test()]
        ),
        oxkeeper_java38_led_by_java38_with_java39_observer(
            &[server_under_test(), Java38, Java38],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        all_oxkeeper_with_java39_observer(&[server_under_test(); 3], &[Java39]),
        #[ignore = "part of the release check"]
        all_oxkeeper_with_oxkeeper_observer(&[server_under_test(); 3], &[server_under_test()]),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper_with_java39_observer(
            &[Java39, Java39, server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java39_led_by_oxkeeper_with_oxkeeper_observer(
            &[Java39, Java39, server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39_without_observer(&[server_under_test(), Java39, Java39], &[]),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_java39_with_java39_observer(
            &[server_under_test(), Java39, Java39],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39_without_observer(&[Java39, server_under_test(), Java39], &[]),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39_with_java39_observer(
            &[Java39, server_under_test(), Java39],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_java39_with_oxkeeper_observer(
            &[Java39, server_under_test(), Java39],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper_without_observer(
            &[Java39, server_under_test(), server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper_with_java39_observer(
            &[Java39, server_under_test(), server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java39_oxkeeper_led_by_oxkeeper_with_oxkeeper_observer(
            &[Java39, server_under_test(), server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper_without_observer(
            &[server_under_test(), Java39, server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper_with_java39_observer(
            &[server_under_test(), Java39, server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java39_led_by_oxkeeper_with_oxkeeper_observer(
            &[server_under_test(), Java39, server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java39_without_observer(
            &[server_under_test(), server_under_test(), Java39],
            &[]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java39_with_java39_observer(
            &[server_under_test(), server_under_test(), Java39],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java38_led_by_oxkeeper_without_observer(&[Java38, Java38, server_under_test()], &[]),
        #[ignore = "part of the release check"]
        java38_led_by_oxkeeper_with_java39_observer(
            &[Java38, Java38, server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java38_led_by_oxkeeper_with_oxkeeper_observer(
            &[Java38, Java38, server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java38_led_by_java38_without_observer(&[server_under_test(), Java38, Java38], &[]),
        #[ignore = "part of the release check"]
        oxkeeper_java38_led_by_java38_with_oxkeeper_observer(
            &[server_under_test(), Java38, Java38],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_java38_without_observer(&[Java38, server_under_test(), Java38], &[]),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_java38_with_java39_observer(
            &[Java38, server_under_test(), Java38],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_java38_with_oxkeeper_observer(
            &[Java38, server_under_test(), Java38],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_oxkeeper_without_observer(
            &[Java38, server_under_test(), server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_oxkeeper_with_java39_observer(
            &[Java38, server_under_test(), server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        java38_oxkeeper_led_by_oxkeeper_with_oxkeeper_observer(
            &[Java38, server_under_test(), server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java38_led_by_oxkeeper_without_observer(
            &[server_under_test(), Java38, server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java38_led_by_oxkeeper_with_java39_observer(
            &[server_under_test(), Java38, server_under_test()],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_java38_led_by_oxkeeper_with_oxkeeper_observer(
            &[server_under_test(), Java38, server_under_test()],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java38_without_observer(
            &[server_under_test(), server_under_test(), Java38],
            &[]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java38_with_java39_observer(
            &[server_under_test(), server_under_test(), Java38],
            &[Java39]
        ),
        #[ignore = "part of the release check"]
        oxkeeper_led_by_java38_with_oxkeeper_observer(
            &[server_under_test(), server_under_test(), Java38],
            &[server_under_test()]
        ),
    ]
);

cases!(
    kills_in_large_ensembles_lose_no_write,
    kill_members_under_load,
    [
        seven_oxkeeper_voters(&[server_under_test(); 7], &[]),
        #[ignore = "part of the release check"]
        five_oxkeeper_voters(&[server_under_test(); 5], &[Java39]),
        #[ignore = "part of the release check"]
        five_voters_of_two_versions_led_by_oxkeeper(
            &[Java39, server_under_test(), Java39, server_under_test(), server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        five_voters_of_two_versions_led_by_java39(
            &[server_under_test(), server_under_test(), Java39, server_under_test(), Java39],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        five_voters_of_three_versions_led_by_oxkeeper(
            &[Java38, Java39, server_under_test(), Java39, server_under_test()],
            &[]
        ),
        #[ignore = "part of the release check"]
        five_voters_of_three_versions_led_by_java38(
            &[server_under_test(), Java39, Java39, Java38, Java38],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        seven_voters_of_two_versions_led_by_oxkeeper(
            &[
                Java39,
                server_under_test(),
                Java39,
                server_under_test(),
                Java39,
                server_under_test(),
                server_under_test()
            ],
            &[server_under_test()]
        ),
        #[ignore = "part of the release check"]
        seven_voters_of_two_versions_led_by_java39(
            &[
                server_under_test(),
                Java39,
                server_under_test(),
                Java39,
                server_under_test(),
                server_under_test(),
                Java39
            ],
            &[]
        ),
        #[ignore = "part of the release check"]
        seven_voters_of_three_versions_led_by_oxkeeper(
            &[Java39, Java39, server_under_test(), Java38, Java39, Java38, server_under_test()],
            &[]
        ),
    ]
);

/// What happens while a learner is stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// It misses a few writes.
    Short,
    /// It misses many writes and a new epoch.
    Long,
    /// Its files are deleted.
    DataLoss,
}

fn synchronise_after_outage(
    name: &str,
    [leader_subject, learner_subject]: [Subject; 2],
    role: Mode,
    outage: Outage,
) {
    let expected = match outage {
        // A ZooKeeper leader cannot send a DIFF across the end of an epoch in its log.
        Outage::Long if leader_subject != Oxkeeper => Synchronisation::Snap,
        Outage::Short | Outage::Long => Synchronisation::Diff,
        Outage::DataLoss => Synchronisation::Snap,
    };
    let is_observer = role == Mode::Observer;
    let (voters, observers) = if is_observer {
        ([leader_subject; 3], vec![learner_subject])
    } else {
        ([learner_subject, leader_subject, leader_subject], vec![])
    };
    let learner = if is_observer { 3 } else { 0 };
    // Allows a DIFF from the log, however long.
    let plan = Plan::new(&voters, &observers).line("snapshotSizeFactor", "1000000");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let mut writer = SequentialWriter::open(&ensemble, 2, "before");
    writer.write(20);
    ensemble.terminate_after_logging(learner, writer.acknowledged[19].as_bytes());
    writer.write(20);
    if outage == Outage::DataLoss {
        ensemble.remove_data(learner);
    }
    if outage == Outage::Long {
        writer.write(2000);
        ensemble.kill(2);
        ensemble.start(2);
        assert_eq!(ensemble.wait_for_leader(), 2);
        writer = writer.reconnect(&ensemble, 2);
        writer.write(200);
    }
    let positions = ensemble.log_positions();
    ensemble.start(learner);
    assert_eq!(ensemble.synchronisation(2, learner, &positions), expected);
    assert_eq!(ensemble.wait_for_leader(), 2);
    // The learner takes part afterwards, and can start on the synchronised files.
    writer.write(20);
    let sync_count = sent_synchronisations(&ensemble.log_since(2, &positions))
        .iter()
        .filter(|(sid, _)| *sid == learner as i64 + 1)
        .count();
    assert_eq!(sync_count, 1, "one synchronisation was enough");
    ensemble.kill(learner);
    let positions = ensemble.log_positions();
    ensemble.start(learner);
    assert_eq!(ensemble.synchronisation(2, learner, &positions), Synchronisation::Diff);
    SequentialWriter::open(&ensemble, learner, "through-learner").write(20);
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
    // It can lead with these files, too.
    if !is_observer {
        ensemble.kill(2);
        ensemble.wait_for_leader();
        SequentialWriter::open(&ensemble, learner, "after-leader").write(20);
        assert_present(&ensemble, &writer.acknowledged);
        ensemble.assert_same_tree_on_all();
    }
}

/// The learner was the leader, and logged writes that no other member has. It returns after
/// `new_writes` writes under the next leader.
fn synchronise_former_leader(
    name: &str,
    [leader_subject, learner_subject]: [Subject; 2],
    new_writes: usize,
) {
    // ZooKeeper does not truncate across the start of an epoch, so neither does Oxkeeper for
    // ZooKeeper's learners.
    let can_truncate = new_writes == 0 || [leader_subject, learner_subject] == [Oxkeeper; 2];
    let expected = if can_truncate { Synchronisation::Trunc } else { Synchronisation::Snap };
    let plan = Plan::new(&[leader_subject, leader_subject, learner_subject], &[]).tick_ms(2000);
    let mut ensemble = Ensemble::new(name, &plan);
    let DivergedWrites { mut acknowledged, lost } =
        kill_leader_with_uncommitted_writes(&mut ensemble);
    if new_writes > 0 {
        let mut writer = SequentialWriter::open(&ensemble, 1, "new");
        writer.write(new_writes);
        acknowledged.extend(writer.acknowledged);
    }
    let positions = ensemble.log_positions();
    ensemble.start(2);
    assert_eq!(ensemble.synchronisation(1, 2, &positions), expected);
    assert_eq!(ensemble.wait_for_leader(), 1);
    let mut writer = SequentialWriter::open(&ensemble, 2, "through-former-leader");
    writer.write(20);
    acknowledged.extend(writer.acknowledged);
    assert_present(&ensemble, &acknowledged);
    let tree = read_tree(ensemble.address(2));
    let resurrected: Vec<&String> = lost.iter().filter(|path| tree.contains_key(*path)).collect();
    assert!(resurrected.is_empty(), "truncated writes exist: {resurrected:?}");
    ensemble.assert_same_tree_on_all();
    // After a restart as leader, truncated writes stay deleted and later ones exist.
    ensemble.kill(2);
    ensemble.start(2);
    ensemble.kill(1);
    assert_eq!(ensemble.wait_for_leader(), 2, "{}", ensemble.modes());
    assert_present(&ensemble, &acknowledged);
    ensemble.assert_same_tree_on_all();
}

cases!(
    follower_gets_diff_after_short_outage,
    synchronise_after_outage,
    [
        java39_to_oxkeeper([Java39, server_under_test()], Mode::Follower, Outage::Short),
        oxkeeper_to_java39([server_under_test(), Java39], Mode::Follower, Outage::Short),
        oxkeeper_to_oxkeeper(
            [server_under_test(), server_under_test()],
            Mode::Follower,
            Outage::Short
        ),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], Mode::Follower, Outage::Short),
        #[ignore = "part of the release check"]
        oxkeeper_to_java38([server_under_test(), Java38], Mode::Follower, Outage::Short),
    ]
);

cases!(
    observer_gets_diff_after_short_outage,
    synchronise_after_outage,
    [
        oxkeeper_to_java38([server_under_test(), Java38], Mode::Observer, Outage::Short),
        oxkeeper_to_oxkeeper(
            [server_under_test(), server_under_test()],
            Mode::Observer,
            Outage::Short
        ),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], Mode::Observer, Outage::Short),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], Mode::Observer, Outage::Short),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], Mode::Observer, Outage::Short),
    ]
);

cases!(
    follower_catches_up_across_epochs,
    synchronise_after_outage,
    [
        oxkeeper_to_oxkeeper(
            [server_under_test(), server_under_test()],
            Mode::Follower,
            Outage::Long
        ),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], Mode::Follower, Outage::Long),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], Mode::Follower, Outage::Long),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], Mode::Follower, Outage::Long),
        #[ignore = "part of the release check"]
        oxkeeper_to_java38([server_under_test(), Java38], Mode::Follower, Outage::Long),
    ]
);

cases!(
    empty_follower_gets_snap,
    synchronise_after_outage,
    [
        oxkeeper_to_oxkeeper(
            [server_under_test(), server_under_test()],
            Mode::Follower,
            Outage::DataLoss
        ),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], Mode::Follower, Outage::DataLoss),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], Mode::Follower, Outage::DataLoss),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], Mode::Follower, Outage::DataLoss),
        #[ignore = "part of the release check"]
        oxkeeper_to_java38([server_under_test(), Java38], Mode::Follower, Outage::DataLoss),
    ]
);

cases!(
    empty_observer_gets_snap,
    synchronise_after_outage,
    [
        java38_to_oxkeeper([Java38, server_under_test()], Mode::Observer, Outage::DataLoss),
        oxkeeper_to_oxkeeper(
            [server_under_test(), server_under_test()],
            Mode::Observer,
            Outage::DataLoss
        ),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], Mode::Observer, Outage::DataLoss),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], Mode::Observer, Outage::DataLoss),
        #[ignore = "part of the release check"]
        oxkeeper_to_java38([server_under_test(), Java38], Mode::Observer, Outage::DataLoss),
    ]
);

cases!(
    former_leader_gets_trunc,
    synchronise_former_leader,
    [
        oxkeeper_to_oxkeeper([server_under_test(), server_under_test()], 0),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], 0),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], 0),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], 0),
        #[ignore = "part of the release check"]
        oxkeeper_to_java38([server_under_test(), Java38], 0),
    ]
);

cases!(
    former_leader_rejoins_after_new_writes,
    synchronise_former_leader,
    [
        oxkeeper_to_java38([server_under_test(), Java38], 20),
        oxkeeper_to_oxkeeper([server_under_test(), server_under_test()], 20),
        #[ignore = "part of the release check"]
        java39_to_oxkeeper([Java39, server_under_test()], 20),
        #[ignore = "part of the release check"]
        oxkeeper_to_java39([server_under_test(), Java39], 20),
        #[ignore = "part of the release check"]
        java38_to_oxkeeper([Java38, server_under_test()], 20),
    ]
);

/// Returns the digests that a server lists, by zxid.
fn digests(ensemble: &Ensemble, index: usize) -> Vec<String> {
    four_letter(ensemble.address(index), b"hash")
        .unwrap_or_default()
        .lines()
        .map(str::to_owned)
        .collect()
}

/// The shadow of `docs/start/migrate.md`: an observer that the members' configuration does not list
/// follows them and compares digests.
fn run_shadow_observer(name: &str, java: Subject) {
    let plan =
        Plan { observers_are_shadows: true, ..Plan::new(&[java; 3], &[server_under_test()]) };
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses()[..3], &LoadOptions::default());
    load.wait_for(300, "the members serve");
    let positions = ensemble.log_positions();
    ensemble.start(3);
    assert_eq!(ensemble.mode(3), Some(Mode::Observer), "{}", ensemble.modes());
    assert_eq!(
        ensemble.synchronisation(2, 3, &positions),
        Synchronisation::Snap,
        "the shadow starts empty"
    );
    // It may stop and start: no member waits for it.
    load.wait_for(300, "it follows");
    ensemble.pause(3);
    load.wait_for(300, "it sleeps");
    ensemble.resume(3);
    ensemble.kill(2);
    load.wait_for(300, "another member leads");
    rejoin(&mut ensemble, &load, 2);
    ensemble.wait_until_serving(3);
    let mut writer = SequentialWriter::open(&ensemble, 3, "through-shadow");
    writer.write(150);
    assert_consistent(&ensemble, load);
    let mismatches = ensemble.mntr(3).get("digest_mismatches_count").cloned();
    assert_eq!(mismatches.as_deref(), Some("0"), "the shadow compares digests");
    let leader = digests(&ensemble, ensemble.wait_for_leader());
    let shadow = digests(&ensemble, 3);
    let shared = shadow.iter().filter(|line| leader.contains(line)).count();
    assert!(shared > 0, "digests at common zxids: {leader:?} and {shadow:?}");
    let counts = |index: usize| ensemble.mntr(index).get("znode_count").cloned();
    assert_eq!(counts(3), counts(0));
}

cases!(
    an_unlisted_observer_follows_a_zookeeper_ensemble,
    run_shadow_observer,
    [
        java38(Java38),
        #[ignore = "part of the release check"]
        java39(Java39),
    ]
);
