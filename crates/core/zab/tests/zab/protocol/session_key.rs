//! How a learner with a session key responds to an upstream that has none.

use super::*;
use oxkeeper_proto::{KeyPhase, KeyRecord, SessionKey};
use oxkeeper_zab::SessionKeyOptions;

const OPEN: KeyRecord = KeyRecord {
    key: SessionKey([7; 32]),
    first: 1,
    generation: 1,
    phase: KeyPhase::Open,
    is_shared: true,
};

/// Returns an announcement with this number of a blocker, and without a record.
fn without_key(blocker: u8) -> Packet {
    let data = [&[blocker][..], &[0; 18], &[u8::MAX; KeyRecord::BYTES]].concat();
    Packet::with_data(PacketKind::SESSIONKEY, Zxid(-1), data.into())
}

#[test]
fn only_an_old_server_closes_the_record() {
    for (reason, blocker, phase) in [
        ("old", 0, KeyPhase::Closing),
        ("recently old", 1, KeyPhase::Open),
        ("compatibleWith", 2, KeyPhase::Open),
        ("absent", 3, KeyPhase::Open),
        ("not stored", 4, KeyPhase::Open),
        ("restarted", 5, KeyPhase::Open),
    ] {
        let mut server = serving();
        let options = SessionKeyOptions {
            stored: Some(OPEN),
            fresh: None,
            has_compatible_with: false,
            max_session_ms: 40_000,
        };
        server.peer.use_session_key(server.now_ms, options);
        assert_eq!(server.peer.session_range(), Some(1));

        server.leader_sends(without_key(blocker));
        assert_eq!(server.peer.session_key(), Some(KeyRecord { phase, ..OPEN }), "{reason}");
        assert_eq!(server.peer.session_range(), None, "{reason}");
    }
}
