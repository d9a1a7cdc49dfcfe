//! An operator restores servers or resizes the ensemble. Each test fails with one of
//! `Mutant::OPERATOR_MUTANTS`, at the assertion that names its invariant.

use crate::cluster::{Cluster, pseudo_cluster_options, three_voters};
use oxkeeper_proto::{EpochStarts, Standing, Zxid};
use oxkeeper_zab::Role::{Following, Leading, Looking};
use oxkeeper_zab::membership::{Action, Answer, Answers, Membership};
use oxkeeper_zab::{
    Config, DurableState, Input, Member, Obstacle, Peer, PeerOptions, PeerState, Sid,
    encode_notification,
};

/// An acknowledged write that the backup lacks.
const LAST_WRITE: Zxid = Zxid::new(2, 9);

#[test]
#[cfg(debug_assertions)]
fn each_injected_operator_bug_violates_its_invariant() {
    use oxkeeper_proto::{Mutant, mutant};

    let tests: [fn(); Mutant::OPERATOR_MUTANTS.len()] = [
        a_restored_server_is_not_elected_beside_members,
        a_restored_majority_does_not_overwrite_the_remaining_member,
        new_servers_found_no_ensemble_without_the_first,
        a_stopping_server_remains_a_voter_while_another_is_down,
    ];
    for ((bug, invariant), test) in Mutant::OPERATOR_MUTANTS.iter().zip(tests) {
        mutant::select(Some(*bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);

        let message = outcome.expect_err(invariant).downcast::<String>().expect(invariant);
        assert!(message.contains(invariant), "{bug:?}: {message}");
    }
}

#[test]
fn a_restored_server_is_not_elected_beside_members() {
    let mut cluster = Cluster::from_peers(vec![crashed_member(1), crashed_member(2), restored(3)]);
    cluster.run(5000);

    assert_eq!(cluster.peers[2].counts().elections, 0, "restored-votes-lowest");
    assert_eq!(cluster.roles(), [Following, Leading, Looking]);
    assert_eq!(cluster.peers[1].last_committed(), LAST_WRITE);
}

#[test]
fn a_restored_majority_does_not_overwrite_the_remaining_member() {
    let mut cluster = Cluster::from_peers(vec![crashed_member(1), restored(2), restored(3)]);
    cluster.sends_snapshots = true;
    cluster.paused.insert(0);
    cluster.run(5000);
    assert_eq!(cluster.roles(), [Looking, Following, Leading]);

    cluster.paused.clear();
    cluster.run(5000);

    assert_eq!(cluster.peers[0].last_logged(), LAST_WRITE, "unrestored-data-is-kept");
    let waiting = cluster.peers[0].waiting(cluster.now_ms).unwrap();
    assert!(matches!(waiting.obstacle, Some(Obstacle::LeaderLacksCommits { .. })), "{waiting:?}");
}

#[test]
fn a_refused_leader_is_reported_again_after_another_attempt_has_failed() {
    let mut cluster = Cluster::from_peers(vec![crashed_member(1), restored(2), restored(3)]);
    cluster.sends_snapshots = true;
    cluster.paused.insert(0);
    cluster.run(5000);
    cluster.paused.clear();
    cluster.run(5000);
    let obstacle = |cluster: &Cluster| cluster.peers[0].waiting(cluster.now_ms).unwrap().obstacle;
    let refusal = obstacle(&cluster);
    assert!(matches!(refusal, Some(Obstacle::LeaderLacksCommits { leader: Sid(3), .. })));

    // An outdated vote makes the member elect a follower, which does not answer.
    cluster.blocked.insert(1);
    cluster.muted.insert((2, 0));
    let zxid = Zxid::new(1002, 0).0;
    let message = encode_notification(PeerState::Looking, Sid(2), zxid, 9, 1002, "version=0");
    cluster.peers[0].handle(cluster.now_ms, Input::Notification { from: Sid(2), message });
    cluster.run(30_000);
    assert_eq!(obstacle(&cluster), Some(Obstacle::Unreachable(Sid(2))));

    cluster.muted.clear();
    cluster.run(60_000);
    assert_eq!(obstacle(&cluster), refusal);
}

/// The ensemble cannot tell this leader from a member that missed a second restore of the backup.
#[test]
fn a_leader_that_alone_logged_the_first_write_after_a_restore_keeps_and_names_it() {
    let mut cluster = Cluster::from_peers((1..=3).map(restored).collect());
    cluster.run(5000);
    assert_eq!(cluster.roles(), [Following, Following, Leading]);

    cluster.muted.extend([(2, 0), (2, 1), (0, 2), (1, 2)]);
    cluster.propose(2);
    let write = cluster.peers[2].last_logged();
    cluster.run(30_000);
    cluster.muted.clear();
    cluster.run(60_000);

    assert_eq!(cluster.roles(), [Following, Leading, Looking]);
    let obstacle = cluster.peers[2].waiting(cluster.now_ms).unwrap().obstacle;
    let expected = Obstacle::LeaderLacksCommits {
        leader: Sid(2),
        last: write,
        is_committed: false,
        epoch: 1003,
    };
    assert_eq!(obstacle, Some(expected));
}

#[test]
fn new_servers_found_no_ensemble_without_the_first() {
    let new_server = |id| {
        let options = PeerOptions {
            listed_voters: Some(three_voters().voters().collect()),
            bootstrap_timeout_ms: Some(5000),
            ..PeerOptions::new(Sid(id))
        };
        let durable = DurableState { standing: Standing::New, ..DurableState::default() };
        Peer::member(options, three_voters(), durable, 0)
    };
    let mut cluster = Cluster::from_peers((1..=3).map(new_server).collect());

    // For all that the others know, server 1 is an ensemble of one that is being scaled up.
    cluster.paused.insert(0);
    cluster.run(15_000);
    assert_eq!(cluster.roles(), [Looking; 3], "no-second-ensemble");

    cluster.paused.clear();
    cluster.run(15_000);
    assert_eq!(cluster.roles(), [Following, Following, Leading]);
}

#[test]
fn a_stopping_server_remains_a_voter_while_another_is_down() {
    // Three of the five voters are enough for the view of a serving follower.
    let peer = |id| Peer::member(pseudo_cluster_options(id), voters(5), DurableState::default(), 0);
    let mut cluster = Cluster::from_peers((1..=3).map(peer).collect());
    cluster.muted.extend((0..3).flat_map(|from| [(from, 3), (from, 4)]));
    cluster.run(3000);
    let view = cluster.peers[0].membership_view();

    let answer = |id: &i64| {
        let status = Membership::new(Sid(*id), voters(5)).status(&view, Sid(5), true);
        (Sid(*id), Answer::Status(status))
    };
    let stop_fifth_beside = |running: &[i64]| {
        let mut membership = Membership::new(Sid(5), voters(5));
        membership.stop(0);
        membership.step(1000, &view, Some(&Answers(running.iter().map(answer).collect())))
    };

    assert_eq!(stop_fifth_beside(&[1, 2, 3, 4]), Action::Reconfigure(voters(4)));
    assert_eq!(stop_fifth_beside(&[1, 2, 3]), Action::Exit, "leave-keeps-tolerance");
}

/// Returns a member that crashed before it recorded any commit.
fn crashed_member(id: i64) -> Peer {
    let durable =
        DurableState { last_zxid: LAST_WRITE, accepted: 2, current: 2, ..DurableState::default() };
    Peer::member(PeerOptions::new(Sid(id)), three_voters(), durable, 0)
}

/// Returns a server after `oxkeeper restore --bump-epoch`.
fn restored(id: i64) -> Peer {
    let last_zxid = Zxid::new(1002, 0);
    let durable = DurableState {
        last_zxid,
        accepted: 1002,
        current: 1002,
        standing: Standing::New,
        epoch_starts: EpochStarts::for_restored_snapshot(last_zxid),
        ..DurableState::default()
    };
    Peer::member(PeerOptions::new(Sid(id)), three_voters(), durable, 0)
}

fn voters(count: i64) -> Config {
    let members = (1..=count).map(|id| (Sid(id), Member::participant("localhost", 2888, 3888)));
    Config { version: 7, ..Config::majority(members.collect()) }
}
