//! Three peers on links that are slow, distant, or drop large packets.

use crate::cluster::{Cluster, INTERVAL_MS, SYNC_LIMIT, TICK_MS};
use oxkeeper_proto::{EpochStarts, Milestone, Zxid};
use oxkeeper_zab::lease::SessionLocation;
use oxkeeper_zab::peer::ISOLATION_GRACE_MS;
use oxkeeper_zab::{
    AfterTransfer, Config, DurableState, Input, Member, Peer, PeerOptions, Role, Sid,
};

const SYNC_LIMIT_MS: u64 = SYNC_LIMIT as u64 * TICK_MS;
const INITIAL_ROLES: [Role; 3] = [Role::Following, Role::Following, Role::Leading];

/// Returns how often each member has started an election after its first one.
fn later_elections(cluster: &Cluster) -> Vec<u64> {
    cluster.peers.iter().map(|peer| peer.counts().looking_count - 1).collect()
}

/// Runs the cluster, and returns when a member would first disconnect all its clients.
fn disconnects_after_ms(cluster: &mut Cluster, at: usize, limit_ms: u64) -> Option<u64> {
    (100..=limit_ms).step_by(100).find(|_| {
        cluster.run(100);
        cluster.peers[at].handle(cluster.now_ms, Input::Tick);
        cluster.peers[at].isolated_for_ms(cluster.now_ms) >= ISOLATION_GRACE_MS
    })
}

#[test]
fn a_follower_stays_while_a_large_proposal_arrives_unless_its_disk_hangs() {
    for is_disk_hung in [false, true] {
        let mut cluster = Cluster::new(None);
        cluster.hung_disks.extend(is_disk_hung.then_some(0));
        cluster.propose(2);
        cluster.run(100);
        cluster.black_holes.insert((2, 0));
        cluster.propose(2);
        for _ in 0..SYNC_LIMIT + 5 {
            cluster.receive_partial_packet(0);
            cluster.receive_partial_packet(2);
            cluster.run(TICK_MS);
        }
        assert_eq!(cluster.peers[2].learners().len(), if is_disk_hung { 1 } else { 2 });
    }
}

#[test]
fn without_leases_sessions_outlive_a_transfer_that_blocks_their_reports() {
    for is_arriving in [true, false] {
        let mut cluster = Cluster::new(Some(1));
        cluster.waits_for_pings = true;
        let sessions = [1, 2].map(|sid| {
            let mut session = SessionLocation::default();
            session.touch(cluster.now_ms, 4000, Some(Sid(sid)));
            session
        });
        cluster.black_holes.insert((2, 0));
        cluster.propose(2);
        for _ in 0..10 {
            if is_arriving {
                cluster.receive_partial_packet(0);
            }
            cluster.run(TICK_MS);
        }
        let leases = cluster.peers[2].leases();
        let is_protected = sessions.map(|it| leases.earliest_expiry_ms(&it) > cluster.now_ms);
        assert_eq!(is_protected, [is_arriving, false]);
    }
}

#[test]
fn a_crashed_clients_session_does_not_wait_for_its_followers_transfer() {
    for java in [None, Some(1)] {
        let mut cluster = Cluster::new(java);
        let mut session = SessionLocation::default();
        session.touch(cluster.now_ms, 4000, Some(Sid(1)));
        cluster.black_holes.insert((2, 0));
        cluster.propose(2);
        for _ in 0..40 {
            cluster.receive_partial_packet(0);
            cluster.run(100);
        }
        assert_eq!(cluster.peers[2].learners().len(), 2);
        assert_eq!(cluster.peers[2].leases().earliest_expiry_ms(&session), 0, "{java:?}");
    }
}

#[test]
fn a_sudden_delay_of_all_links_causes_no_election() {
    for delay_ms in [400, 750, 1000, 2000] {
        let mut cluster = Cluster::new(None);
        cluster.delay_ms = delay_ms;
        cluster.propose(2);
        cluster.run(2 * delay_ms + 100);
        assert_eq!(cluster.peers[2].last_committed(), cluster.peers[2].last_logged());
        cluster.run(SYNC_LIMIT_MS);
        assert_eq!(later_elections(&cluster), [0; 3], "{delay_ms}");
    }
}

#[test]
fn distant_followers_replace_a_silent_leader_and_keep_their_clients() {
    let mut cluster = Cluster::new(None);
    cluster.delay_ms = 150;
    cluster.handshake_ms = 1800;
    cluster.run(3000);
    cluster.paused.insert(2);
    assert_eq!(disconnects_after_ms(&mut cluster, 0, 5000), None);
    assert_eq!(cluster.roles()[..2], [Role::Following, Role::Leading]);
}

#[test]
fn a_distant_successor_waits_for_its_followers_to_authenticate() {
    let mut cluster = Cluster::new(None);
    cluster.delay_ms = 150;
    cluster.handshake_ms = 1800;
    cluster.run(3000);
    let transfer = Input::TransferLeadership { departure: AfterTransfer::Stop, to: None };
    cluster.peers[2].handle(cluster.now_ms, transfer);
    assert_eq!(disconnects_after_ms(&mut cluster, 0, 8000), None);
    assert!(cluster.roles()[..2].contains(&Role::Leading));
    assert_eq!(later_elections(&cluster)[..2], [1, 1]);
}

#[test]
fn a_server_keeps_its_clients_while_it_authenticates_only_if_it_had_a_lease() {
    for java in [None, Some(1)] {
        let mut cluster = Cluster::new(java);
        cluster.handshake_ms = 3000;
        cluster.reset_links_of(0);
        assert_eq!(disconnects_after_ms(&mut cluster, 0, 5000).is_some(), java.is_some());
        cluster.run(5000);
        assert_eq!(cluster.roles(), INITIAL_ROLES);
    }
}

#[test]
fn failed_attempts_to_join_do_not_keep_the_clients() {
    for (is_proxied, limit_ms) in [(true, 1200), (false, 2200)] {
        let mut cluster = Cluster::new(None);
        cluster.proxied = is_proxied.then_some(2);
        cluster.blocked.extend((!is_proxied).then_some(2));
        cluster.reset_links_of(0);
        assert!(disconnects_after_ms(&mut cluster, 0, limit_ms).is_some(), "{is_proxied}");
    }
}

/// Lets the leader's large packets vanish, for one follower after the other.
fn behind_black_hole(interval_ms: u64) -> Cluster {
    let mut cluster = Cluster::new(None);
    cluster.propose(2);
    cluster.run(100);
    for (follower, wait_ms) in [(0, 0), (1, interval_ms)] {
        cluster.run(wait_ms);
        cluster.black_holes.insert((2, follower));
        cluster.propose(2);
    }
    cluster
}

#[test]
fn a_leader_behind_an_mtu_black_hole_is_replaced() {
    for interval_ms in [0, 300, 3000] {
        let mut cluster = behind_black_hole(interval_ms);
        cluster.run(2 * SYNC_LIMIT_MS);
        assert!(cluster.roles()[..2].contains(&Role::Leading), "{interval_ms}");
    }
}

#[test]
fn a_leader_behind_an_mtu_black_hole_is_replaced_before_short_sessions_are_lost() {
    for interval_ms in (0..4 * SYNC_LIMIT_MS).step_by(700) {
        let mut cluster = behind_black_hole(interval_ms);
        let lease = cluster.peers[2].leases().lease();
        while !cluster.roles()[..2].contains(&Role::Leading) {
            cluster.run(100);
            let (base_ms, _) = lease.read();
            assert!(cluster.now_ms < base_ms + 4000, "{interval_ms}");
        }
    }
}

#[test]
fn followers_whose_connections_stall_together_rejoin_without_an_election() {
    let mut cluster = Cluster::new(None);
    for _ in 0..3 {
        // The ACKs of this write are the last packets on both connections.
        cluster.propose(2);
        cluster.run(INTERVAL_MS);
        let links = |cluster: &Cluster| [0, 1].map(|index| cluster.peers[2].learners()[index].link);
        let stalled = links(&cluster);

        cluster.stall_links_to(2);
        cluster.run(SYNC_LIMIT_MS + TICK_MS);

        assert!(links(&cluster).iter().all(|link| !stalled.contains(link)));
        assert_eq!(cluster.roles(), INITIAL_ROLES);
        assert_eq!(later_elections(&cluster)[2], 0);
    }
}

#[test]
fn a_catch_up_that_has_begun_may_pause_for_half_of_sync_limit() {
    let mut cluster = behind_black_hole(3000);
    cluster.run(SYNC_LIMIT_MS + 500);
    assert!(!cluster.peers[0].is_serving() && !cluster.peers[1].is_serving());
    cluster.receive_partial_packet(2);
    cluster.run(SYNC_LIMIT_MS / 2 - TICK_MS);
    assert_eq!(later_elections(&cluster)[2], 0);
    cluster.run(4 * TICK_MS);
    assert!(cluster.roles()[..2].contains(&Role::Leading));
}

#[test]
fn a_leader_without_commits_stays_while_a_catch_up_advances() {
    let mut cluster = behind_black_hole(3000);
    for _ in 0..5 * SYNC_LIMIT {
        cluster.run(TICK_MS);
        cluster.receive_partial_packet(2);
        if !cluster.peers[0].is_serving() {
            cluster.receive_partial_packet(0);
        }
    }
    assert_eq!((cluster.roles()[2], later_elections(&cluster)[2]), (Role::Leading, 0));
}

#[test]
fn a_follower_that_rejoins_reports_its_sessions_before_the_next_ping() {
    const TIMEOUT_MS: u64 = 300;

    // Most of these phases leave no regular PING between the rejoin and the check.
    for phase_ms in [0, 100, 200, 300, 400] {
        let mut cluster = Cluster::new(None);
        let mut session = SessionLocation::default();
        session.touch(cluster.now_ms, TIMEOUT_MS, Some(Sid(1)));
        cluster.delay_ms = 10;
        cluster.run(phase_ms);

        // The old connection has reported the session's silence, the new one has yet to.
        cluster.run(2000);
        cluster.reset_links_of(0);
        cluster.run(10);
        let deadline_ms = cluster.now_ms + 10_000;
        while cluster.roles() != INITIAL_ROLES {
            assert!(cluster.now_ms < deadline_ms, "the follower does not rejoin");
            cluster.run(10);
        }
        cluster.run(60);

        assert_eq!(cluster.peers[2].leases().earliest_expiry_ms(&session), 0, "{phase_ms}");
    }
}

/// At some distances, the best vote reaches the winner of the others just before its final wait
/// ends, and its followers just after that.
#[test]
fn a_distant_voter_with_the_best_vote_does_not_split_every_election() {
    let member = |sid| (Sid(sid), Member::participant("localhost", 2888, 3888));
    let config = Config::majority((1..=5).map(member).collect());

    let peer = |sid| {
        let durable = DurableState { accepted: 1, current: 1, ..DurableState::default() };
        Peer::member(PeerOptions::new(Sid(sid)), config.clone(), durable, 0)
    };

    // With a constant wait, each of these elects forever.
    for (winner_ms, best_ms, late_ms) in
        [(20, 160, 80), (50, 210, 90), (70, 200, 100), (80, 220, 140)]
    {
        let mut cluster = Cluster::from_peers((1..=5).map(peer).collect());
        cluster.distant.extend([(3, winner_ms), (4, best_ms)]);
        cluster.paused.insert(4);
        cluster.run(late_ms);
        cluster.paused.clear();
        cluster.run(10_000);

        let elections = later_elections(&cluster);
        assert!(!cluster.roles().contains(&Role::Looking), "{winner_ms} ms: {elections:?}");
    }
}

#[test]
fn a_distant_voter_is_elected_although_it_still_votes_for_a_foreign_member() {
    let member = |sid| (Sid(sid), Member::participant("localhost", 2888, 3888));
    let config = Config::majority((1..=5).map(member).collect());

    let history = |epoch, counter| {
        let last_zxid = Zxid::new(epoch, counter);
        let last_committed = Some(Milestone::unmarked(last_zxid));
        let epoch = epoch.into();
        DurableState {
            last_zxid,
            accepted: epoch,
            current: epoch,
            last_committed,
            ..DurableState::default()
        }
    };
    let starts = [Zxid::new(1, 1), Zxid::new(5, 1)].map(Milestone::unmarked);
    let foreign = DurableState { epoch_starts: EpochStarts::new(starts.into()), ..history(5, 3) };
    let peer = |sid| {
        let durable = if sid == 1 { foreign.clone() } else { history(2, 9) };
        Peer::member(PeerOptions::new(Sid(sid)), config.clone(), durable, 0)
    };

    // Server 1 has stepped down before server 5 can learn that it lacks committed transactions.
    let mut cluster = Cluster::from_peers((1..=5).map(peer).collect());
    cluster.sends_snapshots = true;
    cluster.delay_ms = 10;
    cluster.distant.insert(4, 30);
    cluster.run(5000);

    let roles = [Role::Looking, Role::Following, Role::Following, Role::Following, Role::Leading];
    assert_eq!(cluster.roles(), roles);
}
