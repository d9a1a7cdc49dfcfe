//! Failure detection and leadership transfer among three peers, with one-way partitions and process
//! pauses.

use crate::cluster::{
    Cluster, INTERVAL_MS, SYNC_LIMIT, TICK_MS, pseudo_cluster_options, three_voters,
};
use oxkeeper_proto::Standing;
#[cfg(debug_assertions)]
use oxkeeper_proto::mutant::{self, Mutant};
use oxkeeper_zab::{
    AfterTransfer, DurableState, ElectionCause, Input, Obstacle, Peer, PeerOptions, Role, Sid,
};

#[test]
fn an_unresponsive_leader_is_abandoned_within_a_second() {
    for muted in [&[(2, 0), (2, 1)][..], &[(0, 2), (1, 2)], &[(2, 0), (2, 1), (0, 2), (1, 2)]] {
        let mut cluster = Cluster::new(None);
        cluster.muted.extend(muted);
        cluster.run(1000);
        assert_eq!(cluster.roles()[..2], [Role::Following, Role::Leading], "{muted:?}");
    }
    let mut cluster = Cluster::new(None);
    cluster.paused.insert(2);
    cluster.run(1000);
    assert_eq!(cluster.roles()[..2], [Role::Following, Role::Leading], "its process is stopped");
    cluster.paused.clear();
    cluster.run(2000);
    assert_eq!(
        cluster.roles(),
        [Role::Following, Role::Leading, Role::Following],
        "it finds that out and joins"
    );
}

#[test]
fn one_bad_link_or_a_short_pause_causes_no_election() {
    let serving = [Role::Following, Role::Following, Role::Leading];
    for muted in [&[(2, 0)][..], &[(0, 2)], &[(2, 0), (0, 2)]] {
        let mut cluster = Cluster::new(None);
        cluster.muted.extend(muted);
        cluster.run(10_000);
        assert_eq!(
            (cluster.roles(), cluster.leaders_found_by_cause(ElectionCause::Silence)),
            (serving.to_vec(), vec![0; 3]),
            "{muted:?}"
        );
    }
    for paused in [&[2][..], &[0], &[0, 1], &[0, 1, 2]] {
        let mut cluster = Cluster::new(None);
        for _ in 0..10 {
            cluster.paused.extend(paused);
            cluster.run(500);
            cluster.paused.clear();
            cluster.run(300);
        }
        assert_eq!(
            (cluster.roles(), cluster.leaders_found_by_cause(ElectionCause::Silence)),
            (serving.to_vec(), vec![0; 3]),
            "{paused:?}"
        );
    }
}

#[test]
fn leases_are_renewed_on_the_quorum_connection_only_around_late_grants() {
    let count_grants = |cluster: &mut Cluster| {
        cluster.run(6000);
        cluster.link_grants = 0;
        cluster.run(1000);
        cluster.link_grants
    };

    // The firewall may strike at any point between two heartbeats.
    for offset_ms in (0..100).step_by(INTERVAL_MS as usize) {
        let mut cluster = Cluster::new(None);
        assert_eq!(count_grants(&mut cluster), 0);
        cluster.run(offset_ms);

        cluster.drops_heartbeats = true;
        for _ in 0..200 {
            cluster.run(INTERVAL_MS);
            for follower in &cluster.peers[..2] {
                assert!(cluster.now_ms - follower.lease_base_ms() <= 250, "{offset_ms}");
            }
        }
        assert_eq!(count_grants(&mut cluster), 20);

        cluster.drops_heartbeats = false;
        assert_eq!(count_grants(&mut cluster), 0);
        cluster.delay_ms = 80;
        assert_eq!(count_grants(&mut cluster), 20, "slow links");
        assert_eq!(cluster.leaders_found_by_cause(ElectionCause::Silence), [0; 3]);
    }
}

#[test]
fn a_short_heartbeat_timeout_keeps_both_renewals() {
    let peer = |sid| {
        let options = PeerOptions { silence_ms: 300, ..PeerOptions::new(Sid(sid)) };
        Peer::member(options, three_voters(), DurableState::default(), 0)
    };
    let mut cluster = Cluster::from_peers((1..=3).map(peer).collect());
    cluster.run(10_000);
    cluster.link_grants = 0;
    cluster.run(1000);
    assert_eq!(cluster.link_grants, 20);
}

#[test]
fn a_leader_needs_its_heartbeat_timer_only_when_renewals_stop() {
    let mut cluster = Cluster::new(None);
    for _ in 0..50 {
        cluster.run(INTERVAL_MS);
        assert!(cluster.peers[2].leases().next_timer_ms() > cluster.now_ms + 100);
    }

    // No renewal arrives any more, and the next timer finds the probes of both voters due.
    let leases = cluster.peers[2].leases();
    let due_ms = leases.next_timer_ms();
    assert!(due_ms <= cluster.now_ms + 300);
    assert_eq!(leases.tick(due_ms).len(), 2);
    assert_eq!(leases.next_timer_ms(), due_ms + 100);
}

#[test]
fn slow_fsyncs_extend_the_wait_for_a_paused_leader() {
    for (case, fsyncs, fsync_ms, is_offline, pause_ms, elections) in [
        ("fast disks", 15, 0, false, 1000, 1),
        ("too few samples", 7, 400, false, 1000, 1),
        ("shorter than an election", 15, 100, false, 1100, 0),
        ("longer than an election", 15, 100, false, 1600, 1),
        ("below the limit", 15, 1000, false, 1800, 0),
        ("above the limit", 15, 1000, false, 2300, 1),
        ("no election connection", 15, 1000, true, 1000, 1),
    ] {
        let mut cluster = Cluster::new(None);
        for peer in &mut cluster.peers[..2] {
            for _ in 0..fsyncs {
                peer.record_fsync_duration(fsync_ms);
            }
            peer.handle(cluster.now_ms, Input::ElectionLink { peer: Sid(3), is_up: !is_offline });
        }

        cluster.paused.insert(2);
        cluster.run(pause_ms);
        assert!(!cluster.peers[..2].iter().any(Peer::is_isolated), "{case}");
        cluster.paused.clear();
        cluster.run(2000);

        assert_eq!(cluster.leaders_found_by_cause(ElectionCause::Silence)[0], elections, "{case}");
    }
}

#[test]
fn a_pause_of_all_members_causes_no_election() {
    let mut cluster = Cluster::new(None);
    cluster.now_ms += 10_000;
    (0..3).for_each(|at| cluster.peers[at].handle(cluster.now_ms, Input::Tick));
    assert!(!cluster.peers.iter().any(Peer::is_isolated));
    cluster.run(3000);
    assert_eq!(cluster.roles(), [Role::Following, Role::Following, Role::Leading]);
    assert_eq!(cluster.leaders_found_by_cause(ElectionCause::Silence), [0; 3]);
}

#[test]
#[cfg(debug_assertions)]
fn each_injected_timer_bug_is_detected() {
    let tests: [fn(); 4] = [
        a_pause_of_all_members_causes_no_election,
        an_elected_leader_gives_up_when_its_voters_have_left,
        a_learner_leaves_a_leader_that_has_given_up,
        a_leader_that_reconnects_last_after_an_outage_is_not_replaced,
    ];
    assert_eq!(tests.len(), Mutant::TIMER_MUTANTS.len());
    for ((bug, _), test) in Mutant::TIMER_MUTANTS.iter().zip(tests) {
        mutant::select(Some(*bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{bug:?}");
    }
}

/// Returns an ensemble that has just elected member 2, and cannot connect to it.
fn with_unreachable_winner() -> Cluster {
    let mut cluster = Cluster::new(None);
    cluster.blocked.insert(2);
    cluster.reset_links();
    cluster.run(300);
    assert!(cluster.peers.iter().all(|peer| peer.leader() == Some(Sid(3)) && !peer.is_serving()));
    cluster
}

#[test]
fn an_elected_leader_gives_up_when_its_voters_have_left() {
    let mut cluster = with_unreachable_winner();
    cluster.vote_again(0, 2);
    assert_eq!(cluster.peers[2].role(), Role::Leading, "member 1 may still connect");
    cluster.vote_again(1, 2);
    assert_eq!(cluster.peers[2].role(), Role::Looking);
}

#[test]
fn a_learner_leaves_a_leader_that_has_given_up() {
    let mut cluster = with_unreachable_winner();
    cluster.vote_again(1, 0);
    assert_eq!(cluster.peers[0].role(), Role::Following);
    cluster.vote_again(2, 0);
    assert_eq!(cluster.peers[0].role(), Role::Looking);
}

#[test]
fn voters_abandon_an_unreachable_elected_leader_together() {
    let mut cluster = with_unreachable_winner();
    cluster.run(700);
    cluster.vote_again(1, 0);
    assert_eq!(cluster.peers[0].role(), Role::Looking);
}

#[test]
fn an_elected_leader_that_a_required_voter_cannot_reach_is_replaced() {
    // A quorum needs both groups, and so servers 1 and 2.
    let mut config = three_voters();
    config.groups = vec![(1, vec![Sid(1)]), (2, vec![Sid(2), Sid(3)])];
    config.weights = [(Sid(1), 1), (Sid(2), 2), (Sid(3), 1)].into();
    let mut cluster = Cluster::with_config(&config, None);
    cluster.propose(2);
    cluster.run(INTERVAL_MS);
    // Server 3 gets the longest history, so it gives way to nobody.
    cluster.muted.extend([(2, 0), (2, 1)]);
    cluster.propose(2);
    cluster.run(INTERVAL_MS);
    cluster.muted.clear();
    cluster.blocked.insert(2);
    cluster.exempt = Some(1);
    cluster.reset_links();
    cluster.run(10_000);
    assert_eq!(cluster.roles()[..2], [Role::Following, Role::Leading]);
}

#[test]
fn a_quorum_elects_a_server_that_still_votes_for_the_leader_that_it_avoids() {
    // Server 1 is a quorum by itself. Only its link to the leader stalls.
    let mut config = three_voters();
    config.groups = vec![(1, vec![Sid(1), Sid(2), Sid(3)])];
    config.weights = [(Sid(1), 3), (Sid(2), 1), (Sid(3), 1)].into();
    let mut cluster = Cluster::with_config(&config, None);
    cluster.propose(2);
    cluster.run(INTERVAL_MS);

    cluster.delay_ms = 40;
    cluster.black_holes.insert((2, 0));
    cluster.propose(2);
    cluster.run(30_000);

    assert_eq!(cluster.roles(), [Role::Following, Role::Leading, Role::Following]);
    assert!(cluster.peers.iter().all(|peer| peer.is_serving()));
}

#[test]
fn a_server_that_cannot_reach_the_best_candidate_lets_it_win() {
    let peer =
        |id| Peer::member(pseudo_cluster_options(id), three_voters(), DurableState::default(), 0);
    let mut cluster = Cluster::from_peers((1..=3).map(peer).collect());
    cluster.delay_ms = 20;
    cluster.distant.insert(1, 20);

    // Only server 2 notices the broken link, so it needs no final wait, and server 3 does.
    cluster.muted.extend([(1, 2), (2, 1)]);
    cluster.peers[1].handle(0, Input::ElectionLink { peer: Sid(3), is_up: false });

    // Server 1 hears server 2 first, and changes its vote before it learns that server 2 leads.
    cluster.paused.insert(2);
    cluster.run(50);
    cluster.paused.clear();
    cluster.run(5000);

    assert_eq!(cluster.roles(), [Role::Following, Role::Looking, Role::Leading]);
}

#[test]
fn a_voter_without_a_vote_is_reported_instead_of_an_earlier_failed_connection() {
    let mut cluster = with_unreachable_winner();
    cluster.paused.extend([1, 2]);
    cluster.run(30_000);
    let obstacle = |cluster: &Cluster| cluster.peers[0].waiting(cluster.now_ms).unwrap().obstacle;
    assert_eq!(obstacle(&cluster), Some(Obstacle::Unreachable(Sid(3))));

    let durable = DurableState { standing: Standing::Gap, ..DurableState::default() };
    cluster.peers[2] = Peer::member(PeerOptions::new(Sid(3)), three_voters(), durable, 0);
    cluster.paused.remove(&2);
    cluster.peers[0].handle(cluster.now_ms, Input::ElectionLink { peer: Sid(2), is_up: false });
    cluster.run(30_000);

    assert_eq!(obstacle(&cluster), Some(Obstacle::VoteUncounted(Sid(3))));
}

#[test]
fn an_unreachable_elected_leader_is_replaced_even_if_its_vote_is_needed() {
    for down in [None, Some(0)] {
        let mut cluster = with_unreachable_winner();
        cluster.paused.extend(down);
        cluster.run(3000);
        assert_eq!(cluster.roles()[1..], [Role::Leading, Role::Following], "{down:?}");
    }
}

#[test]
fn an_elected_leader_whose_port_closes_every_connection_is_replaced() {
    for down in [None, Some(0)] {
        let mut cluster = Cluster::new(None);
        cluster.proxied = Some(2);
        cluster.paused.extend(down);
        cluster.reset_links();
        cluster.run(4000);
        assert_eq!(cluster.roles()[1..], [Role::Leading, Role::Following], "{down:?}");
    }
}

#[test]
fn an_unreachable_server_with_the_only_full_history_is_tried_again() {
    let mut cluster = Cluster::new(None);
    cluster.propose(2);
    cluster.run(INTERVAL_MS);
    cluster.paused.insert(0);
    cluster.muted.insert((2, 1));
    cluster.propose(2);
    cluster.run(INTERVAL_MS);
    cluster.muted.clear();
    cluster.blocked.insert(2);
    cluster.reset_links();
    cluster.run(2500);
    cluster.blocked.clear();
    cluster.run(2000);
    assert_eq!(cluster.roles()[1..], [Role::Following, Role::Leading]);
}

#[test]
fn a_leader_outlasts_an_outage_in_which_nobody_can_be_elected() {
    let mut cluster = Cluster::new(None);
    cluster.muted.extend((0..3).flat_map(|a| (0..3).map(move |b| (a, b))));
    cluster.run(5000);
    assert!(cluster.peers.iter().all(|peer| peer.is_serving() && peer.is_isolated()));
    cluster.run(u64::from(SYNC_LIMIT) * TICK_MS - 4800);
    assert_eq!(cluster.roles(), [Role::Looking; 3], "but not beyond syncLimit");
}

#[test]
fn a_leader_that_reconnects_last_after_an_outage_is_not_replaced() {
    for (later_ms, leader) in [(1000, 2), (2500, 1)] {
        let mut cluster = Cluster::new(None);
        cluster.muted.extend((0..3).flat_map(|a| (0..3).map(move |b| (a, b))));
        cluster.run(3000);
        cluster.muted.retain(|(a, b)| *a == 2 || *b == 2);
        cluster.run(later_ms);
        cluster.muted.clear();
        cluster.run(1000);
        assert_eq!(cluster.roles()[leader], Role::Leading, "{later_ms}");
    }
}

#[test]
fn leader_pauses_raise_the_heartbeat_timeout_for_a_minute() {
    let mut cluster = Cluster::new(None);
    let is_replaced = |cluster: &mut Cluster, pause_ms, calm_ms| {
        let leader = cluster.roles().iter().position(|role| *role == Role::Leading).unwrap();
        cluster.paused.insert(leader);
        cluster.run(pause_ms);
        cluster.paused.clear();
        cluster.run(calm_ms);
        cluster.roles()[leader] != Role::Leading
    };
    assert!(is_replaced(&mut cluster, 2000, 7000));
    assert!((0..20).all(|_| !is_replaced(&mut cluster, 2000, 7000)));
    assert!(is_replaced(&mut cluster, 2700, 61_000), "a longer silence may be a death");
    assert!(is_replaced(&mut cluster, 1000, 1000));
}

#[test]
fn a_leader_stays_if_no_follower_can_take_over() {
    let mut cluster = Cluster::new(None);
    cluster.blocked.insert(0);
    cluster.peers[1].handle(cluster.now_ms, Input::Stopping(true));
    cluster.peers[2].handle(
        cluster.now_ms,
        Input::TransferLeadership { departure: AfterTransfer::Follow, to: None },
    );
    cluster.run(500);
    assert!(cluster.listens[0] && !cluster.peers[2].is_draining(), "writes continue");
    cluster.run(1500);
    assert_eq!(cluster.roles(), [Role::Following, Role::Following, Role::Leading]);
    assert_eq!(
        (cluster.listens.clone(), cluster.peers[2].is_transferring_leadership()),
        (vec![false, false, true], false)
    );
}

#[test]
fn a_zookeeper_voter_disables_fast_failure_detection() {
    let mut cluster = Cluster::new(Some(0));
    cluster.paused.insert(2);
    cluster.run(u64::from(SYNC_LIMIT - 1) * TICK_MS);
    assert_eq!(cluster.roles()[..2], [Role::Following, Role::Following]);
    cluster.paused.clear();
    cluster.run(2000);
    assert_eq!(cluster.roles(), [Role::Following, Role::Following, Role::Leading]);
}

#[test]
fn a_leader_resigns_with_or_without_a_successor() {
    for java in [None, Some(1)] {
        let mut cluster = Cluster::new(java);
        let resign = Input::TransferLeadership { departure: AfterTransfer::Resign, to: None };
        cluster.peers[2].handle(cluster.now_ms, resign);
        // Without a successor it leaves at once. Its log works here, so it may be elected again.
        if java.is_none() {
            cluster.run(INTERVAL_MS);
        }
        assert_ne!(cluster.roles()[2], Role::Leading, "{java:?}");
        cluster.run(5000);
        assert!(!cluster.roles().contains(&Role::Looking), "it takes part in the next election");
    }
}

#[test]
fn a_leadership_transfer_waits_until_all_proposals_are_committed() {
    let departures = [AfterTransfer::Follow, AfterTransfer::Stop];
    for (departure, to) in departures
        .into_iter()
        .flat_map(|departure| [None, Some(Sid(1)), Some(Sid(2))].map(|to| (departure, to)))
    {
        let mut cluster = Cluster::new(None);
        cluster.propose(2);
        cluster.peers[2].handle(cluster.now_ms, Input::TransferLeadership { departure, to });
        assert!(cluster.peers[2].is_transferring_leadership(), "a proposal is not committed");
        cluster.run(INTERVAL_MS);
        let found = cluster.roles().iter().position(|role| *role == Role::Leading);
        let leader = found.unwrap_or_else(|| panic!("{departure:?} {to:?}: {:?}", cluster.roles()));
        assert!(
            leader != 2 && to.is_none_or(|to| to == Sid(leader as i64 + 1)),
            "{departure:?} {to:?}: {leader} leads"
        );
        let mut roles = [Role::Following; 3];
        roles[leader] = Role::Leading;
        if departure == AfterTransfer::Stop {
            roles[2] = Role::Looking;
        }
        assert_eq!(cluster.roles(), roles, "{departure:?} {to:?}");
        assert!(
            cluster
                .peers
                .iter()
                .all(|peer| peer.last_committed() == cluster.peers[0].last_committed())
        );
        assert_eq!(cluster.leaders_found_by_cause(ElectionCause::LeadershipTransfer)[..2], [1, 1]);
        cluster.run(5000);
        assert_eq!(cluster.roles(), roles, "and so it stays");
    }
}

#[test]
fn a_follower_may_ask_to_lead() {
    let mut cluster = Cluster::new(None);
    assert!(
        cluster.peers[0].can_transfer_leadership(Some(Sid(1)))
            && !cluster.peers[0].can_transfer_leadership(None)
    );
    cluster.peers[0].handle(
        cluster.now_ms,
        Input::TransferLeadership { departure: AfterTransfer::Follow, to: Some(Sid(1)) },
    );
    cluster.run(INTERVAL_MS);
    assert_eq!(cluster.roles(), [Role::Leading, Role::Following, Role::Following]);

    let cluster = Cluster::new(Some(1));
    assert!(
        !cluster.peers[0].can_transfer_leadership(Some(Sid(1))),
        "Java's server would not follow"
    );
}

/// The successor dies in the moment in which it is named.
#[test]
fn a_leadership_transfer_to_a_dead_successor_falls_back_to_an_election() {
    let mut cluster = Cluster::new(None);
    cluster.dies_when_named = true;
    let to = Some(Sid(2));
    cluster.peers[2]
        .handle(cluster.now_ms, Input::TransferLeadership { departure: AfterTransfer::Follow, to });
    cluster.run(5000);
    assert_eq!((cluster.roles()[0], cluster.roles()[2]), (Role::Following, Role::Leading));
    assert_eq!(cluster.leaders_found_by_cause(ElectionCause::LeadershipTransfer), [1, 0, 1]);
}
