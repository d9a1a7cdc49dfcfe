//! A quorum decides between members with different trees (`quorum-decides-digest`).

use crate::cluster::{Cluster, TICK_MS, pseudo_cluster_options};
use oxkeeper_proto::{MismatchRange, MismatchRun, Zxid};
use oxkeeper_zab::Role::{Following, Leading};
use oxkeeper_zab::{Config, DurableState, Input, Member, Peer, PeerOptions, Sid};

/// Returns an ensemble with one write, in which the last member leads.
fn ensemble(voters: i64, without_digests: Option<i64>) -> Cluster {
    let members = (1..=voters).map(|id| (Sid(id), Member::participant("localhost", 2888, 3888)));
    let config = Config::majority(members.collect());
    let peer = |id| {
        let options = PeerOptions {
            tick_ms: TICK_MS,
            digest_enabled: without_digests != Some(id),
            ..PeerOptions::new(Sid(id))
        };
        Peer::member(options, config.clone(), DurableState::default(), 0)
    };

    let mut cluster = Cluster::from_peers((1..=voters).map(peer).collect());
    cluster.sends_snapshots = true;
    cluster.run(3000);
    cluster.propose(voters as usize - 1);
    cluster.run(100);
    cluster
}

/// Gives the members these digests. Each follower notices if its digest is not the leader's.
fn diverge(cluster: &mut Cluster, digests: &[u64]) {
    cluster.digests = digests.to_vec();
    for (peer, digest) in cluster.peers.iter_mut().zip(digests) {
        if Some(digest) != digests.last() {
            let last = peer.last_committed();
            let range = MismatchRange { first: last, end: None };
            let run = MismatchRun { range, last, is_excusable: false, is_persistent: true };
            peer.handle(cluster.now_ms, Input::Mismatch(Some(run)));
        }
    }
}

fn disputes(cluster: &Cluster) -> Vec<bool> {
    cluster.peers.iter().map(|peer| peer.digest_dispute().is_some()).collect()
}

#[test]
fn the_minority_is_repaired_whoever_leads() {
    for digests in
        [&[9, 1, 1][..], &[1, 1, 9], &[1, 1, 1, 9, 9], &[1, 1, 1, 8, 9], &[8, 1, 9, 1, 1]]
    {
        let mut cluster = ensemble(digests.len() as i64, None);
        diverge(&mut cluster, digests);
        cluster.run(5000);

        assert_eq!(cluster.digests, vec![1; digests.len()], "{digests:?}");
        assert_eq!(disputes(&cluster), vec![false; digests.len()], "{digests:?}");
        let leader = cluster.roles().iter().position(|role| *role == Leading).expect("a leader");
        assert_eq!(digests[leader], 1, "{digests:?}");
    }
}

#[test]
fn without_a_quorum_all_members_keep_their_trees_and_roles() {
    for (digests, without_digests) in
        [(&[1, 9][..], None), (&[1, 2, 9], None), (&[1, 1, 9, 9], None), (&[1, 9, 9], Some(2))]
    {
        let mut cluster = ensemble(digests.len() as i64, without_digests);
        let roles = cluster.roles();
        diverge(&mut cluster, digests);
        cluster.run(60_000);

        assert_eq!(cluster.digests, digests);
        assert_eq!(cluster.roles(), roles);
        assert!(cluster.peers.iter().all(|peer| peer.epoch() == 1), "{digests:?}");
        let disputes = disputes(&cluster);
        assert!(disputes[0] && disputes[digests.len() - 1], "{digests:?}");
    }
}

#[test]
fn the_repair_follows_when_the_missing_voter_returns() {
    for digests in [[1, 1, 9], [1, 9, 1]] {
        let mut cluster = ensemble(3, None);
        cluster.paused.insert(0);
        cluster.run(10_000);
        diverge(&mut cluster, &digests);
        cluster.run(10_000);
        assert_eq!(cluster.digests, digests);

        cluster.paused.clear();
        cluster.run(10_000);
        assert_eq!(cluster.digests, [1; 3]);
    }
}

#[test]
fn a_second_mismatch_in_one_epoch_is_repaired_after_a_pause() {
    let mut cluster = ensemble(3, None);
    diverge(&mut cluster, &[9, 1, 1]);
    cluster.run(5000);
    assert_eq!(cluster.digests, [1; 3]);

    cluster.propose(2);
    cluster.run(100);
    diverge(&mut cluster, &[8, 1, 1]);
    cluster.run(60_000);
    assert_eq!(cluster.digests, [8, 1, 1]);
    cluster.run(600_000);
    assert_eq!(cluster.digests, [1; 3]);
    assert!(cluster.peers.iter().all(|peer| peer.epoch() == 1));
}

#[test]
fn a_member_that_has_led_with_a_mismatch_from_startup_is_no_longer_replaced_unasked() {
    let members = (1..=3).map(|id| (Sid(id), Member::participant("localhost", 2888, 3888)));
    let config = Config::majority(members.collect());
    let peer = |id| {
        let options = PeerOptions { tick_ms: TICK_MS, ..PeerOptions::new(Sid(id)) };
        let durable = DurableState { has_diverged: id == 3, ..DurableState::default() };
        Peer::member(options, config.clone(), durable, 0)
    };
    let mut cluster = Cluster::from_peers((1..=3).map(peer).collect());
    assert!(!cluster.peers[2].records_mismatches());

    cluster.run(3000);
    assert_eq!(cluster.roles(), [Following, Following, Leading]);
    assert!(cluster.peers[2].records_mismatches());
}

#[test]
fn a_poll_decides_although_a_round_trip_outlasts_several_pings() {
    let mut cluster = ensemble(3, None);
    cluster.distant.insert(0, 600);
    diverge(&mut cluster, &[9, 1, 1]);
    cluster.run(30_000);
    assert_eq!(cluster.digests, [1; 3]);
}

#[test]
fn an_outvoted_leader_serves_until_a_successor_is_reachable() {
    let mut cluster = ensemble(3, None);
    cluster.blocked.extend([0, 1]);
    diverge(&mut cluster, &[1, 1, 9]);
    cluster.run(30_000);
    assert_eq!(cluster.roles(), [Following, Following, Leading]);
    assert_eq!(disputes(&cluster), [true; 3]);

    cluster.blocked.remove(&0);
    cluster.run(60_000);
    assert_eq!(cluster.roles(), [Leading, Following, Following]);
    assert_eq!(cluster.digests, [1; 3]);
}

#[test]
fn an_unconfirmed_copy_decides_no_dispute() {
    for (digests, copy) in [([9, 1, 9], 0), ([1, 9, 9], 2), ([1, 1, 9], 0)] {
        let mut cluster = ensemble(3, None);
        cluster.peers[copy].set_copy(true);
        diverge(&mut cluster, &digests);
        cluster.run(60_000);

        assert_eq!(cluster.digests, digests);
        assert_eq!(cluster.roles(), [Following, Following, Leading]);
        assert!(cluster.peers[copy].is_copy());
    }
}

#[test]
fn copies_are_confirmed_by_all_voters_or_by_a_quorum_of_witnesses() {
    for (voters, copies, absent, is_confirmed) in [
        (2, &[0][..], None, true),
        (3, &[0, 1, 2], None, true),
        (3, &[2], None, true),
        (3, &[1], Some(0), false),
        (5, &[1], Some(0), true),
        (5, &[1, 2], Some(0), false),
    ] {
        let members =
            (1..=voters).map(|id| (Sid(id), Member::participant("localhost", 2888, 3888)));
        let config = Config::majority(members.collect());
        let peer = |id| {
            let options = PeerOptions { tick_ms: TICK_MS, ..pseudo_cluster_options(id) };
            let is_copy = copies.contains(&(id as usize - 1));
            Peer::member(options, config.clone(), DurableState { is_copy, ..Default::default() }, 0)
        };
        let mut cluster = Cluster::from_peers((1..=voters).map(peer).collect());
        cluster.paused.extend(absent);
        cluster.run(10_000);

        for &copy in copies {
            assert_eq!(cluster.peers[copy].is_copy(), !is_confirmed, "{voters} {copies:?}");
        }
        assert!(!disputes(&cluster).contains(&true), "{voters} {copies:?}");
    }
}

#[test]
fn a_leader_withholds_digests_until_a_quorum_confirms_its_tree() {
    let mut cluster = ensemble(3, None);
    cluster.paused.insert(0);
    cluster.run(10_000);

    cluster.digests = vec![1, 9, 1];
    let last = cluster.peers[2].last_committed();
    let range = MismatchRange { first: last, end: None };
    let run = MismatchRun { range, last, is_excusable: false, is_persistent: false };
    cluster.peers[2].handle(cluster.now_ms, Input::Mismatch(Some(run)));
    cluster.run(10_000);
    assert!(cluster.peers[2].withholds_digests());
    assert_eq!(disputes(&cluster), [false, true, true]);

    cluster.paused.clear();
    cluster.run(10_000);
    assert!(!cluster.peers[2].withholds_digests());
    assert_eq!(cluster.digests, [1; 3]);
    assert_eq!(disputes(&cluster), [false; 3]);
}

#[test]
fn a_charset_or_a_short_mismatch_under_zookeeper_stops_no_digests() {
    let members = (1..=3).map(|id| (Sid(id), Member::participant("localhost", 2888, 3888)));
    let config = Config::majority(members.collect());

    for (zookeeper_epoch, is_excusable, is_persistent, withholds) in [
        (None, false, false, true),
        (Some(3), false, false, true),
        (Some(4), false, false, false),
        (Some(4), false, true, true),
        (Some(4), true, true, false),
    ] {
        let durable = DurableState { zookeeper_epoch, ..DurableState::default() };
        let mut peer = Peer::member(PeerOptions::new(Sid(1)), config.clone(), durable, 0);
        let last = Zxid::new(4, 2);
        let range = MismatchRange { first: last, end: None };
        peer.handle(
            0,
            Input::Mismatch(Some(MismatchRun { range, last, is_excusable, is_persistent })),
        );

        assert_eq!(peer.withholds_digests(), withholds, "{zookeeper_epoch:?} {is_persistent}");
    }
}
