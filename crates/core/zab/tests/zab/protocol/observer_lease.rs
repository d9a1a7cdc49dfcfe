//! An observer whose observer master works, while the presumed leader grants no lease.

use super::*;
use oxkeeper_zab::packet::LeaderFlags;

const SYNC_LIMIT_MS: u64 = SYNC_LIMIT as u64 * TICK_MS;

fn observer() -> Server {
    reconfigurable(PeerOptions {
        observer_masters: true,
        observer_delay_ms: 0,
        max_session_ms: 20 * TICK_MS,
        ..PeerOptions::new(Sid(4))
    })
}

fn with_flags(kind: PacketKind, grants_leases: bool) -> Packet {
    let flags = LeaderFlags { grants_leases, ..LeaderFlags::default() };
    Packet::with_data(kind, Zxid(-1), flags.encode())
}

fn synchronise(server: &mut Server, grants_leases: bool) {
    server.find_leader();
    server.link_up();
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
    let config = four(&[1, 2, 3]).to_text();
    server.leader_sends(Packet::with_data(PacketKind::NEWLEADER, z(5, 0), config.into()));
    server.done();
    server.leader_sends(with_flags(PacketKind::UPTODATE, grants_leases));
    assert!(server.peer.is_serving() && server.peer.uses_observer_master());
}

fn ping_for(server: &mut Server, duration_ms: u64, grants_leases: bool) {
    for _ in 0..duration_ms / 100 {
        server.now_ms += 100;
        server.leader_sends(with_flags(PacketKind::PING, grants_leases));
        server.handle(Input::Tick);
    }
}

#[test]
fn observer_without_a_grant_restarts_the_election_after_sync_limit() {
    let mut server = observer();
    synchronise(&mut server, true);
    let first_tick_ms = server.now_ms + 100;
    ping_for(&mut server, SYNC_LIMIT_MS - 100, true);
    assert_eq!(server.peer.role(), Role::Observing);
    assert_eq!(server.peer.lease_lapsed_since_ms(server.now_ms), None);

    ping_for(&mut server, 100, true);
    assert_eq!(server.peer.role(), Role::Looking);

    // Joining the wrong leader again does not make it healthy.
    server.done();
    synchronise(&mut server, true);
    ping_for(&mut server, 100, true);
    assert_eq!(server.peer.lease_lapsed_since_ms(server.now_ms), Some(first_tick_ms));

    ping_for(&mut server, 100, false);
    assert_eq!(server.peer.lease_lapsed_since_ms(server.now_ms), None);
}

#[test]
fn observer_needs_no_grant_if_leases_are_disabled() {
    let mut server = observer();
    synchronise(&mut server, false);
    ping_for(&mut server, 3 * SYNC_LIMIT_MS, false);
    assert_eq!(server.peer.role(), Role::Observing);
    assert_eq!(server.peer.lease_lapsed_since_ms(server.now_ms), None);
}
