//! Which learners send CLOSED packets, and which of them the leader applies.

use super::*;
use oxkeeper_zab::packet::LeaderFlags;

fn ping(asks_for_closed_sessions: bool) -> Packet {
    let flags =
        LeaderFlags { grants_leases: true, asks_for_closed_sessions, ..LeaderFlags::default() };
    Packet::with_data(PacketKind::PING, z(5, 0), flags.encode())
}

fn report(server: &mut Server, count: i64) -> Vec<String> {
    let sessions: Vec<_> = (1..=count).map(SessionId).collect();
    server.peer.report_closed_sessions(&sessions);
    server.take_outputs()
}

fn follower() -> Server {
    let mut server = learner_with(durable(z(2, 3), 2, 2), PeerOptions::new(Sid(1)));
    synchronised(&mut server);
    server
}

#[test]
fn zookeeper_and_older_leaders_get_no_list() {
    let mut server = follower();
    server.leader_sends_plain(PacketKind::PING, z(5, 0));
    assert_eq!(report(&mut server, 1), NOTHING);

    server.leader_sends(ping(false));
    assert_eq!(report(&mut server, 1), NOTHING);
}

#[test]
fn a_long_list_is_split_and_an_empty_one_is_not_sent() {
    let mut server = follower();
    server.leader_sends(ping(true));

    assert_eq!(report(&mut server, 0), NOTHING);
    assert_eq!(
        report(&mut server, 4097),
        ["CLOSED -1:4294967295 32768 bytes", "CLOSED -1:4294967295 8 bytes"]
    );
}

#[test]
fn an_observer_master_sends_no_list_while_it_has_an_observer() {
    let mut server = observer_master();
    server.leader_sends(ping(true));
    assert_eq!(report(&mut server, 1), NOTHING);

    server.handle(Input::LinkDown { link: LinkId(7) });
    assert_eq!(report(&mut server, 1), ["CLOSED -1:4294967295 8 bytes"]);
}

#[test]
fn the_leader_drops_a_list_while_a_learner_without_a_lease_shares_the_bit() {
    let closed =
        Packet::with_data(PacketKind::CLOSED, Zxid(-1), packet::encode_closed(&[SessionId(7)]));
    let mut server = established(500);

    for (link, sid, expected) in [(8, 64, &["1 closed on 1"][..]), (9, 65, &[])] {
        server.handle(Input::LinkUp { link: LinkId(link) });
        server.learner_sends(link, info(PacketKind::OBSERVERINFO, sid, 2));
        assert_eq!(server.learner_sends(1, closed.clone()), expected, "beside observer {sid}");
    }
}

#[test]
#[cfg(debug_assertions)]
fn each_shared_bit_mutant_is_detected() {
    use oxkeeper_proto::{Mutant, mutant};

    let tests: [fn(); Mutant::SHARED_BIT_MUTANTS.len()] = [
        the_leader_drops_a_list_while_a_learner_without_a_lease_shares_the_bit,
        an_observer_master_sends_no_list_while_it_has_an_observer,
    ];
    for ((bug, _), test) in Mutant::SHARED_BIT_MUTANTS.iter().zip(tests) {
        mutant::select(Some(*bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{bug:?}");
    }
}
