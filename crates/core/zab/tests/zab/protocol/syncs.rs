//! When a leader answers `sync` (`sync-confirmed`). Server 3 leads, and link N is server N.

use super::*;

#[test]
#[cfg(debug_assertions)]
fn each_injected_sync_bug_is_detected() {
    use oxkeeper_proto::{Mutant, mutant};

    let tests: [fn(); Mutant::SYNC_MUTANTS.len()] = [
        the_leader_and_a_forwarder_are_a_quorum_of_three,
        a_forwarder_is_one_vote_of_five,
        a_forwarder_confirms_only_its_own_sync,
        a_proposed_configuration_must_confirm_too,
        a_sync_waits_for_earlier_proposals,
        answers_keep_their_order,
        a_sync_does_not_wait_for_those_of_other_links,
        rounds_overlap_and_confirm_only_earlier_syncs,
        rounds_overlap_and_confirm_only_earlier_syncs,
        syncs_that_arrive_together_share_a_round,
        a_recent_confirmation_does_not_count,
    ];
    for ((bug, rule), test) in Mutant::SYNC_MUTANTS.iter().zip(tests) {
        mutant::select(Some(*bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{bug:?}: {rule}");
    }
}

#[test]
fn the_leader_and_a_forwarder_are_a_quorum_of_three() {
    let mut server = dynamic();
    assert_eq!(forwarded_sync(&mut server, 1), ["1> SYNC 0:0"]);
    assert_eq!(revalidation(&mut server, 2, 7), ["sync 7 done"]);
}

#[test]
fn a_forwarder_is_one_vote_of_five() {
    let mut server = five_voters();
    assert_eq!(forwarded_sync(&mut server, 1), ["1> PING 3:0", "2> PING 3:0"]);
    assert_eq!(ping_reply(&mut server, 1), NOTHING, "the same voter");
    assert_eq!(ping_reply(&mut server, 2), ["1> SYNC 0:0"]);

    forwarded_sync(&mut server, 1);
    assert_eq!(ping_reply(&mut server, 2), ["1> SYNC 0:0"], "its own reply is not awaited");
}

#[test]
fn an_observer_has_no_vote() {
    let mut server = dynamic();
    assert_eq!(forwarded_sync(&mut server, 4), ["1> PING 3:0", "2> PING 3:0"]);
    assert_eq!(ping_reply(&mut server, 2), ["4> SYNC 0:0"]);
}

#[test]
fn a_voter_that_is_connected_as_an_observer_has_no_vote() {
    let mut server = established(500);
    server.handle(Input::LinkUp { link: LinkId(2) });
    server.learner_sends(2, info(PacketKind::OBSERVERINFO, 2, 2));
    server.learner_sends(2, ack_epoch(z(2, 3), -1));
    server.learner_sends_plain(2, PacketKind::ACK, z(3, 0));

    assert_eq!(forwarded_sync(&mut server, 2), ["1> PING 3:0"]);
    assert_eq!(server.sleep(), ["1> PING 3:0", "2> PING 3:0"]);
    assert_eq!(ping_reply(&mut server, 2), NOTHING);
    assert_eq!(ping_reply(&mut server, 1), ["2> SYNC 0:0"]);
}

#[test]
fn a_forwarder_confirms_only_its_own_sync() {
    let mut server = dynamic();
    server.propose();
    local_sync(&mut server, 1);
    assert_eq!(forwarded_sync(&mut server, 1), NOTHING);
    local_sync(&mut server, 2);

    assert_eq!(commit(&mut server, z(3, 1)), ["1> SYNC 0:0"]);
}

#[test]
fn a_proposed_configuration_must_confirm_too() {
    let mut server = dynamic();
    let payload = reconfiguration(z(3, 1), &[2, 3]);
    server.peer.handle(server.now_ms, Input::Propose { zxid: z(3, 1), payload });
    kinds(&mut server.peer);

    assert_eq!(forwarded_sync(&mut server, 2), NOTHING, "a quorum of both configurations");
    assert_eq!(forwarded_sync(&mut server, 1), ["1> PING 3:1", "2> PING 3:1"]);

    server.handle(Input::LogSynced { through: z(3, 1) });
    let packet = Packet::new(PacketKind::ACK, z(3, 1));
    server.peer.handle(server.now_ms, Input::Packet { link: LinkId(2), packet });
    assert_eq!(answers(kinds(&mut server.peer)), ["2> SYNC 0:0"]);
    assert_eq!(ping_reply(&mut server, 1), NOTHING);
    assert_eq!(ping_reply(&mut server, 2), ["1> SYNC 0:0"]);
}

#[test]
fn a_sync_waits_for_earlier_proposals() {
    let mut server = established(500);
    server.propose();
    assert_eq!(forwarded_sync(&mut server, 1), NOTHING);

    server.handle(Input::LogSynced { through: z(3, 1) });
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 1)),
        ["commit 3:1", "1> COMMIT 3:1", "1> SYNC 0:0"]
    );
}

#[test]
fn a_later_proposal_confirms_a_sync_and_is_committed_after_its_answer() {
    let mut server = established(500);
    server.propose();
    local_sync(&mut server, 1);
    server.propose();

    server.handle(Input::LogSynced { through: z(3, 2) });
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 2)),
        ["commit 3:1", "1> COMMIT 3:1", "sync 1 done", "commit 3:2", "1> COMMIT 3:2"]
    );
}

#[test]
fn answers_keep_their_order() {
    let mut server = established(500);
    local_sync(&mut server, 1);
    assert_eq!(revalidation(&mut server, 1, 2), NOTHING, "confirmed, but not the oldest");
    assert_eq!(ping_reply(&mut server, 1), ["sync 1 done", "sync 2 done"]);
}

#[test]
fn a_sync_does_not_wait_for_those_of_other_links() {
    let mut server = dynamic();
    local_sync(&mut server, 1);
    forwarded_sync(&mut server, 4);
    assert_eq!(forwarded_sync(&mut server, 1), ["1> SYNC 0:0"]);
}

#[test]
fn rounds_overlap_and_confirm_only_earlier_syncs() {
    let mut server = established(500);
    assert_eq!(local_sync(&mut server, 1), ["1> PING 3:0"]);
    assert_eq!(local_sync(&mut server, 2), ["1> PING 3:0"]);

    assert_eq!(ping_reply(&mut server, 1), ["sync 1 done"]);
    assert_eq!(ping_reply(&mut server, 1), ["sync 2 done"]);
}

#[test]
fn syncs_that_arrive_together_share_a_round() {
    let mut server = established(500);
    for ticket in 1..=3 {
        server.peer.handle(server.now_ms, Input::Sync { origin: SyncOrigin::Local(ticket) });
    }

    assert_eq!(server.take_outputs(), ["1> PING 3:0"]);
    assert_eq!(ping_reply(&mut server, 1), ["sync 1 done", "sync 2 done", "sync 3 done"]);
}

#[test]
fn a_recent_confirmation_does_not_count() {
    let mut server = established(500);
    assert_eq!(server.sleep(), ["1> PING 3:0"]);
    ping_reply(&mut server, 1);

    assert_eq!(local_sync(&mut server, 1), ["1> PING 3:0"]);
}

#[test]
fn a_reply_without_a_ping_confirms_nothing() {
    let mut server = established(500);
    server.peer.handle(server.now_ms, Input::Sync { origin: SyncOrigin::Local(1) });
    assert_eq!(ping_reply(&mut server, 1), ["1> PING 3:0"]);
}

#[test]
fn a_follower_that_joins_later_can_confirm() {
    let mut server = established(500);
    local_sync(&mut server, 1);

    joins(&mut server, 2, 2, 2);
    server.learner_sends(2, ack_epoch(z(2, 3), -1));
    let outputs = server.learner_sends_plain(2, PacketKind::ACK, z(3, 0));
    assert_eq!(outputs, ["2> UPTODATE -1:4294967295", "2> PING 3:0"]);

    server.handle(Input::LinkDown { link: LinkId(1) });
    assert_eq!(ping_reply(&mut server, 2), ["sync 1 done"]);
}

/// Returns a leader of five voters, with followers 1 and 2.
fn five_voters() -> Server {
    let members = (1..=5).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888)));
    let config = Config::majority(members.collect());
    let mut server = Server::member(3, &config, durable(z(2, 3), 2, 2), 500);
    for sid in [1, 2] {
        server.notification(sid, PeerState::Looking, 3, z(2, 3), 2);
    }
    server.sleep();

    for link in [1, 2] {
        joins(&mut server, link, link as i64, 2);
    }
    server.done();
    for link in [1, 2] {
        server.learner_sends(link, ack_epoch(z(2, 3), 2));
    }
    server.done();
    for link in [1, 2] {
        server.learner_sends_plain(link, PacketKind::ACK, z(3, 0));
    }

    assert!(server.peer.is_serving());
    server
}

fn local_sync(server: &mut Server, ticket: u64) -> Vec<String> {
    server.handle(Input::Sync { origin: SyncOrigin::Local(ticket) })
}

fn forwarded_sync(server: &mut Server, link: u64) -> Vec<String> {
    server.handle(Input::Sync { origin: SyncOrigin::Link(LinkId(link)) })
}

fn revalidation(server: &mut Server, link: u64, ticket: u64) -> Vec<String> {
    server.handle(Input::Sync { origin: SyncOrigin::Revalidation { link: LinkId(link), ticket } })
}

fn ping_reply(server: &mut Server, link: u64) -> Vec<String> {
    server.learner_sends_plain(link, PacketKind::PING, z(3, 0))
}

/// Commits with follower 2, and returns the answers to syncs.
fn commit(server: &mut Server, zxid: Zxid) -> Vec<String> {
    server.handle(Input::LogSynced { through: zxid });
    answers(server.learner_sends_plain(2, PacketKind::ACK, zxid))
}

fn answers(mut outputs: Vec<String>) -> Vec<String> {
    outputs.retain(|line| line.to_lowercase().contains("sync"));
    outputs
}
