//! Ensembles of Java's servers and ours in every mixture and with each kind of leader, under a
//! recorded load: kill -9 of leaders and followers, and each way of synchronisation between each
//! pair of servers. The tests assert who leads and which synchronisation ran.
//!
//! CI runs a selection, drawn from a fixed seed. `OXKEEPER_CASES=all` runs all cases,
//! `OXKEEPER_CASES=<text>` those whose names contain the text, and `OXKEEPER_SEED` selects others.
//! `OXKEEPER_ENSEMBLE_SUBJECT=java396` replaces our server by a Java one.

use oxkeeper_compat_tests::chronicle::{RecordedLoad, Shape};
use oxkeeper_compat_tests::ensemble::{
    Ensemble, Mode, Plan, Synchronisation, ours, run_cases, sent_synchronisations, tree_of,
};
use oxkeeper_compat_tests::subject::{Subject, four_letter};
use oxkeeper_compat_tests::writer::{
    Deposed, SequentialWriter, assert_consistent, assert_present, depose_with_a_tail,
};

/// The voters, of which the last one leads, and the observers.
#[derive(Clone, Debug)]
struct Mixture {
    voters: Vec<Subject>,
    observers: Vec<Subject>,
}

fn mixtures() -> Vec<(String, Mixture)> {
    let ox = ours();
    let mut voters = vec![[ox, ox, ox]];
    for java in [Subject::Java39, Subject::Java38] {
        voters.extend([
            [java, java, ox],
            [ox, java, java],
            [java, ox, java],
            [java, ox, ox],
            [ox, java, ox],
            [ox, ox, java],
        ]);
    }
    let mut cases = Vec::new();
    for voters in voters {
        for observers in [vec![], vec![Subject::Java39], vec![ox]] {
            let name = format!(
                "{} {} led by {}, observers {observers:?}",
                voters[0], voters[1], voters[2]
            );
            cases.push((name, Mixture { voters: voters.to_vec(), observers }));
        }
    }
    cases
}

/// Five and seven voters.
fn large_mixtures() -> Vec<(String, Mixture)> {
    let (ox, java, old) = (ours(), Subject::Java39, Subject::Java38);
    let cases = [
        (vec![ox; 5], vec![java]),
        (vec![java, ox, java, ox, ox], vec![]),
        (vec![ox, ox, java, ox, java], vec![ox]),
        (vec![old, java, ox, java, ox], vec![]),
        (vec![ox, java, java, old, old], vec![ox]),
        (vec![ox; 7], vec![]),
        (vec![java, ox, java, ox, java, ox, ox], vec![ox]),
        (vec![ox, java, ox, java, ox, ox, java], vec![]),
        (vec![java, java, ox, old, java, old, ox], vec![]),
    ];
    let named = cases.map(|(voters, observers)| {
        let names: Vec<String> = voters.iter().map(Subject::to_string).collect();
        (
            format!("of {}: {}, observers {observers:?}", voters.len(), names.join(" ")),
            Mixture { voters, observers },
        )
    });
    named.to_vec()
}

/// Kills followers, leader and observers in turn, under load.
fn survive_kills(name: &str, mixture: &Mixture) {
    let mut ensemble =
        Ensemble::new(&format!("mixture {name}"), &Plan::new(&mixture.voters, &mixture.observers));
    let last = mixture.voters.len() - 1;
    ensemble.start_led_by(last);
    for (index, member) in ensemble.members.iter().enumerate() {
        let wanted = if member.is_observer {
            Mode::Observer
        } else if index == last {
            Mode::Leader
        } else {
            Mode::Follower
        };
        assert_eq!(ensemble.mode(index), Some(wanted), "{}", ensemble.modes());
    }
    let load = RecordedLoad::begin(&ensemble.addresses(), &Shape::default());
    load.wait_for(300, "all members serve");

    let mark = ensemble.log_positions();
    ensemble.kill(0);
    load.wait_for(100, "a follower is killed");
    ensemble.start(0);
    assert_eq!(ensemble.synchronisation(last, 0, &mark), Synchronisation::Diff, "a short absence");
    load.wait_for(100, "the follower is back");

    ensemble.kill(last);
    let gap = load.wait_for(1, "the leader is killed");
    println!(
        "  {:.0} ms from kill -9 of the leader to the next acknowledged write",
        gap.as_secs_f64() * 1000.0
    );
    let leader = ensemble.wait_for_leader();
    assert_ne!(leader, last);
    load.wait_for(100, "another one leads");
    let mark = ensemble.log_positions();
    ensemble.start(last);
    let back = ensemble.synchronisation(leader, last, &mark);
    println!("  the former leader was synchronised by {back:?}");
    assert_eq!(ensemble.mode(last), Some(Mode::Follower), "{}", ensemble.modes());
    assert_eq!(ensemble.wait_for_leader(), leader, "the leader was not disturbed");
    load.wait_for(100, "all are back");

    for index in ensemble.voters().len()..ensemble.members.len() {
        let mark = ensemble.log_positions();
        ensemble.kill(index);
        load.wait_for(100, "the observer is killed");
        ensemble.start(index);
        assert_eq!(
            ensemble.synchronisation(leader, index, &mark),
            Synchronisation::Diff,
            "a short absence"
        );
        load.wait_for(50, "the observer is back");
    }
    assert_consistent(&ensemble, load);
}

#[test]
fn mixtures_lose_no_write() {
    run_cases("mixture", mixtures(), 3, |name, mixture| survive_kills(name, &mixture));
}

#[test]
fn larger_mixtures_lose_no_write() {
    run_cases("large mixture", large_mixtures(), 1, |name, mixture| survive_kills(name, &mixture));
}

/// Why a learner needs a certain synchronisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    /// It was stopped during a few writes.
    ShortAbsence,
    /// It was stopped during many writes and a new epoch.
    LongAbsence,
    /// Its files were deleted.
    EmptyDirectory,
    /// As leader, it logged writes that no other member has. The others have a new leader, but no
    /// new writes.
    UncommittedTail,
    /// The same, but the others have new writes.
    UncommittedTailAndNews,
}

#[derive(Clone, Copy, Debug)]
struct Need {
    leader: Subject,
    learner: Subject,
    is_observer: bool,
    cause: Cause,
}

impl Need {
    /// The synchronisation that the leader must choose.
    fn wanted(&self) -> Synchronisation {
        match self.cause {
            // Java's leader cannot send a DIFF across the end of an epoch in its log.
            Cause::LongAbsence if self.leader != Subject::Oxkeeper => Synchronisation::Snap,
            Cause::ShortAbsence | Cause::LongAbsence => Synchronisation::Diff,
            Cause::EmptyDirectory => Synchronisation::Snap,
            Cause::UncommittedTail => Synchronisation::Trunc,
            // Java does not truncate across the beginning of an epoch, so neither do we for Java's
            // learners.
            Cause::UncommittedTailAndNews
                if [self.leader, self.learner] != [Subject::Oxkeeper; 2] =>
            {
                Synchronisation::Snap
            }
            Cause::UncommittedTailAndNews => Synchronisation::Trunc,
        }
    }
}

fn needs() -> Vec<(String, Need)> {
    let ox = ours();
    let mut cases = Vec::new();
    let pairs = [
        (Subject::Java39, ox),
        (ox, Subject::Java39),
        (Subject::Java38, ox),
        (ox, Subject::Java38),
        (ox, ox),
    ];
    for (leader, learner) in pairs {
        for (cause, is_observer) in [
            (Cause::ShortAbsence, false),
            (Cause::ShortAbsence, true),
            (Cause::LongAbsence, false),
            (Cause::EmptyDirectory, false),
            (Cause::EmptyDirectory, true),
            (Cause::UncommittedTail, false),
            (Cause::UncommittedTailAndNews, false),
        ] {
            let role = if is_observer { "observer" } else { "follower" };
            let need = Need { leader, learner, is_observer, cause };
            cases.push((
                format!("{cause:?} of {role} {learner} under {leader}: {:?}", need.wanted()),
                need,
            ));
        }
    }
    cases
}

fn satisfy(name: &str, need: &Need) {
    match need.cause {
        Cause::ShortAbsence | Cause::LongAbsence | Cause::EmptyDirectory => {
            synchronise_after_absence(name, need)
        }
        Cause::UncommittedTail | Cause::UncommittedTailAndNews => {
            synchronise_former_leader(name, need)
        }
    }
}

fn synchronise_after_absence(name: &str, need: &Need) {
    let (voters, observers) = if need.is_observer {
        ([need.leader; 3], vec![need.learner])
    } else {
        ([need.learner, need.leader, need.leader], vec![])
    };
    let learner = if need.is_observer { 3 } else { 0 };
    // Allows a DIFF from the log, however long.
    let plan = Plan::new(&voters, &observers).line("snapshotSizeFactor", "1000000");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_led_by(2);
    let mut writer = SequentialWriter::open(&ensemble, 2, "before");
    writer.write(20);
    ensemble.terminate_after_logging(learner, writer.acknowledged[19].as_bytes());
    writer.write(20);
    if need.cause == Cause::EmptyDirectory {
        ensemble.remove_data(learner);
    }
    if need.cause == Cause::LongAbsence {
        writer.write(2000);
        ensemble.kill(2);
        ensemble.start(2);
        assert_eq!(ensemble.wait_for_leader(), 2);
        writer = writer.again(&ensemble, 2);
        writer.write(200);
    }
    let mark = ensemble.log_positions();
    ensemble.start(learner);
    assert_eq!(ensemble.synchronisation(2, learner, &mark), need.wanted());
    assert_eq!(ensemble.wait_for_leader(), 2);
    // The learner takes part afterwards, and can start on the synchronised files.
    writer.write(20);
    let again = sent_synchronisations(&ensemble.log_since(2, &mark))
        .iter()
        .filter(|(sid, _)| *sid == learner as i64 + 1)
        .count();
    assert_eq!(again, 1, "one synchronisation was enough");
    ensemble.kill(learner);
    let mark = ensemble.log_positions();
    ensemble.start(learner);
    assert_eq!(ensemble.synchronisation(2, learner, &mark), Synchronisation::Diff);
    SequentialWriter::open(&ensemble, learner, "through-learner").write(20);
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_everywhere();
    // It can lead with these files, too.
    if !need.is_observer {
        ensemble.kill(2);
        ensemble.wait_for_leader();
        SequentialWriter::open(&ensemble, learner, "after-leader").write(20);
        assert_present(&ensemble, &writer.acknowledged);
        ensemble.assert_same_everywhere();
    }
}

fn synchronise_former_leader(name: &str, need: &Need) {
    let plan = Plan::new(&[need.leader, need.leader, need.learner], &[]).tick_ms(2000);
    let mut ensemble = Ensemble::new(name, &plan);
    let Deposed { mut acknowledged, lost } = depose_with_a_tail(&mut ensemble);
    if need.cause == Cause::UncommittedTailAndNews {
        let mut writer = SequentialWriter::open(&ensemble, 1, "news");
        writer.write(20);
        acknowledged.extend(writer.acknowledged);
    }
    let mark = ensemble.log_positions();
    ensemble.start(2);
    assert_eq!(ensemble.synchronisation(1, 2, &mark), need.wanted());
    assert_eq!(ensemble.wait_for_leader(), 1);
    let mut writer = SequentialWriter::open(&ensemble, 2, "through-former-leader");
    writer.write(20);
    acknowledged.extend(writer.acknowledged);
    assert_present(&ensemble, &acknowledged);
    let tree = tree_of(ensemble.address(2));
    let back: Vec<&String> = lost.iter().filter(|path| tree.contains_key(*path)).collect();
    assert!(back.is_empty(), "truncated writes exist: {back:?}");
    ensemble.assert_same_everywhere();
    // After a restart as leader, truncated writes stay deleted and later ones exist.
    ensemble.kill(2);
    ensemble.start(2);
    ensemble.kill(1);
    assert_eq!(ensemble.wait_for_leader(), 2, "{}", ensemble.modes());
    assert_present(&ensemble, &acknowledged);
    ensemble.assert_same_everywhere();
}

#[test]
fn every_synchronisation_in_every_direction() {
    run_cases("synchronisation", needs(), 5, |name, need| satisfy(name, &need));
}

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
fn shadow(name: &str, java: Subject) {
    let plan = Plan { observers_are_shadows: true, ..Plan::new(&[java; 3], &[ours()]) };
    let mut ensemble = Ensemble::new(&format!("shadow of {name}"), &plan);
    ensemble.start_led_by(2);
    let load = RecordedLoad::begin(&ensemble.addresses()[..3], &Shape::default());
    load.wait_for(300, "the members serve");
    let mark = ensemble.log_positions();
    ensemble.start(3);
    assert_eq!(ensemble.mode(3), Some(Mode::Observer), "{}", ensemble.modes());
    assert_eq!(
        ensemble.synchronisation(2, 3, &mark),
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
    ensemble.start(2);
    ensemble.wait_until_serving(3);
    let mut writer = SequentialWriter::open(&ensemble, 3, "through-shadow");
    writer.write(150);
    assert_consistent(&ensemble, load);
    let mismatches = ensemble.monitor(3).get("digest_mismatches_count").cloned();
    assert_eq!(mismatches.as_deref(), Some("0"), "the shadow compares digests");
    let (leader, shadow) = (digests(&ensemble, ensemble.wait_for_leader()), digests(&ensemble, 3));
    let shared = shadow.iter().filter(|line| leader.contains(line)).count();
    assert!(shared > 0, "digests at common zxids: {leader:?} and {shadow:?}");
    let counts = |index: usize| ensemble.monitor(index).get("znode_count").cloned();
    assert_eq!(counts(3), counts(0));
}

#[test]
fn a_shadow_follows_members_whose_configuration_omits_it() {
    let cases = [Subject::Java39, Subject::Java38].map(|java| (java.to_string(), java));
    run_cases("shadow", cases.to_vec(), 1, shadow);
}
