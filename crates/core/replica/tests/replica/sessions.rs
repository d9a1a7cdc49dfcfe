//! Guarantees for sessions whose clients change the server: requests stay in order, and the session
//! lives for its whole timeout after the last request.

use crate::ensemble::{Ensemble, TICK_MS, close, create, get, ping, set};
use oxkeeper_proto::records::{ErrorTxn, TxnHeader};
use oxkeeper_proto::txn::{self, Txn};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record as _, SessionId};
use oxkeeper_replica::core::{LocalSessions, SliceLimits};
use oxkeeper_zab::{Packet, PacketKind};

/// Returns the header of the transaction in a packet.
fn header(packet: &Packet) -> Option<TxnHeader> {
    let data = packet.data.as_deref().filter(|_| packet.kind == PacketKind::PROPOSAL)?;
    TxnHeader::read(&mut Reader::new(data)).ok()
}

/// The lock recipe looks for its node after a lost connection, and creates another one if it is
/// missing.
#[test]
fn a_client_sees_its_earlier_writes_after_reconnecting() {
    let mut world = Ensemble::new([0; 3]);
    let [one, two] = world.followers();
    for member in [world.leader(), one] {
        let path = format!("/lock{member}");
        let old = world.client(member, 6000);
        for at in [one, two] {
            world.members[at].is_log_stalled = true;
        }
        world.send(old, &create(1, &path, 1));
        world.disconnect(old);
        let new = world.connect(member, 6000, old.session);
        assert_eq!(world.connect_response(new), Some(old.session), "it is let in at once");
        let other = world.connect(member, 6000, SessionId::NONE);
        world.send(new, &get(2, &path));
        world.send(new, &set(3, &path, "mine"));
        world.send(new, &get(4, &path));
        assert_eq!(world.replies(new), [], "its node is on its way");
        for at in [one, two] {
            world.resume_log(at);
        }
        let replies: Vec<(i32, i32)> =
            world.replies(new).into_iter().map(|(xid, error, _)| (xid, error)).collect();
        assert_eq!(replies, [(2, 0), (3, 0), (4, 0)], "member {member}");
        assert!(world.connect_response(other).is_some());
    }
}

/// A write that a stalled member has received must not undo a later one of the same session.
#[test]
fn an_older_write_of_a_session_never_overtakes_a_newer_one() {
    let mut world = Ensemble::new([0; 3]);
    let leader = world.leader();
    let mut random = 0x9e37_79b9_7f4a_7c15_u64;
    let mut chance = |of: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random % of
    };
    let first = world.client(leader, 40_000);
    world.send(first, &create(1, "/x", 0));
    let (mut at, mut refused) = (first, 0);
    for round in 0..1500 {
        let stuck = world.followers()[chance(2) as usize];
        let old = world.connect(stuck, 40_000, first.session);
        assert_eq!(world.connect_response(old), Some(first.session));
        world.pause(stuck);
        world.send(old, &set(2 * round, "/x", &format!("old {round}")));
        // The leader or the other follower.
        let elsewhere = (stuck + 1 + chance(2) as usize) % 3;
        let new = world.connect(elsewhere, 40_000, first.session);
        world.send(new, &set(2 * round + 1, "/x", &format!("new {round}")));
        assert!(
            world.replies(new).iter().any(|(xid, error, _)| (*xid, *error) == (2 * round + 1, 0)),
            "round {round}"
        );
        if chance(2) == 0 {
            world.disconnect(new);
        }
        // The client may also return to the stalled member, which reads the old write last.
        at = if chance(2) == 0 { world.connect(stuck, 40_000, first.session) } else { new };
        world.resume(stuck, (chance(2) == 0).then_some(old));
        refused += usize::from(world.data(leader, "/x") == Some(format!("new {round}")));
        if chance(3) == 0 {
            world.disconnect(at);
        }
    }
    assert_eq!((refused, world.is_serving()), (1500, true), "the last was {at:?}");
}

/// With local sessions, the leader could take an ended session for one that is local to a learner.
#[test]
fn a_delayed_write_is_never_applied_after_its_session_closes() {
    let mut world = Ensemble::with([0; 3], LocalSessions::Upgraded);
    let [stuck, other] = world.followers();
    let first = world.client(stuck, 40_000);
    world.send(first, &create(1, "/x", 0));
    world.send(first, &create(2, "/upgrades", 1));
    assert_eq!(
        world.replies(first).iter().map(|(xid, error, _)| (*xid, *error)).collect::<Vec<_>>(),
        [(1, 0), (2, 0)]
    );
    world.pause(stuck);
    world.send(first, &set(3, "/x", "old"));
    let next = world.connect(other, 40_000, first.session);
    assert_eq!(world.connect_response(next), Some(first.session));
    world.send(next, &set(4, "/x", "new"));
    world.send(next, &close(5));
    assert_eq!(
        world.replies(next).iter().map(|(xid, error, _)| (*xid, *error)).collect::<Vec<_>>(),
        [(4, 0), (5, 0)]
    );
    world.resume(stuck, None);
    assert_eq!(world.data(other, "/x"), Some("new".to_owned()));
}

/// Sends pings at all times of a tick, on members whose ticks begin at other times than the
/// leader's.
#[test]
fn sessions_expire_at_their_timeout() {
    let mut world = Ensemble::new([0, 700, 1300]);
    let clients: Vec<_> = (0..120).map(|nth| world.client(nth % 3, 4000)).collect();
    let start_ms = world.now_ms;
    let mut last_contact_ms = vec![0; clients.len()];
    let mut ended_ms = vec![None; clients.len()];
    while ended_ms.contains(&None) {
        world.advance(50);
        assert!(world.now_ms < start_ms + 60_000, "they end");
        for (nth, client) in clients.iter().enumerate() {
            let is_there =
                world.members[world.leader()].tree.session_timeout_ms(client.session).is_some();
            if !is_there {
                ended_ms[nth].get_or_insert(world.now_ms);
            } else if world.now_ms < start_ms + 3000 + 50 * nth as u64 {
                world.send(*client, &ping());
                last_contact_ms[nth] = world.now_ms;
            }
        }
    }
    for (nth, client) in clients.iter().enumerate() {
        let lived_ms = ended_ms[nth].expect("all have") - last_contact_ms[nth];
        // Learners report active sessions every half tick.
        assert!(
            (4001..=4000 + 2 * TICK_MS).contains(&lived_ms),
            "on {:?}: {lived_ms} ms",
            world.role(client.member)
        );
    }
}

/// The front of a follower hears from a client after a report to the leader, but before it knows of
/// the report.
#[test]
fn a_client_active_around_a_followers_session_report_gets_its_full_timeout() {
    // Covers all offsets between the ticks of both members and the last request.
    let moments = || (0..TICK_MS).step_by(100);
    for (offset_ms, silent_from_ms) in
        moments().flat_map(|offset_ms| moments().map(move |from_ms| (offset_ms, from_ms)))
    {
        let mut world = Ensemble::new([0, 0, offset_ms]);
        let client = world.client(world.followers()[0], 4000);
        let start_ms = world.now_ms;
        while world.now_ms < start_ms + 3000 + silent_from_ms {
            world.advance(50);
            world.send(client, &ping());
        }
        world.set_front_busy(client.member, true);
        world.advance(TICK_MS / 2);
        world.send(client, &ping());
        let last_contact_ms = world.now_ms;
        world.set_front_busy(client.member, false);
        let leader = world.leader();
        while world.members[leader].tree.session_timeout_ms(client.session).is_some() {
            world.advance(50);
        }
        let lived_ms = world.now_ms - last_contact_ms;
        assert!((4000..=4000 + 2 * TICK_MS).contains(&lived_ms), "{lived_ms} ms");
    }
}

/// On a lagging follower, the answer "valid" would otherwise arrive after the session has expired.
#[test]
fn a_session_lives_while_its_client_waits_for_a_revalidation() {
    let mut world = Ensemble::new([0; 3]);
    let (leader, [follower, _]) = (world.leader(), world.followers());
    let old = world.client(leader, 4000);
    world.disconnect(old);
    world.mutate_packet = Some(Box::new(|packet| {
        if packet.kind == PacketKind::REVALIDATE {
            *packet = Packet::new(PacketKind::BEAT, packet.zxid);
        }
    }));
    let new = world.connect(follower, 4000, old.session);
    let survives = |world: &mut Ensemble| {
        for _ in 0..80 {
            world.advance(100);
        }
        world.members[leader].tree.session_timeout_ms(old.session).is_some()
    };
    assert!(survives(&mut world));
    assert_eq!(world.connect_response(new), None);
    world.disconnect(new);
    assert!(!survives(&mut world));
}

#[test]
fn pauses_shorter_than_the_timeout_expire_no_session() {
    let mut world = Ensemble::new([300, 1900, 1100]);
    let clients: Vec<_> = (0..120).map(|nth| world.client(nth % 3, 4000)).collect();
    let start_ms = world.now_ms;
    while world.now_ms < start_ms + 20_000 {
        world.advance(50);
        for (nth, client) in clients.iter().enumerate() {
            // Every 1.3 s, with a pause of 3 s at a different time for each client.
            let pause_ms = 5000 + 37 * nth as u64;
            let at_ms = world.now_ms - start_ms;
            if at_ms % 1300 < 50 && !(pause_ms..pause_ms + 1700).contains(&at_ms) {
                world.send(*client, &ping());
            }
        }
    }
    let leader = world.leader();
    let lost = clients
        .iter()
        .filter(|client| world.members[leader].tree.session_timeout_ms(client.session).is_none())
        .count();
    assert_eq!(lost, 0);
}

#[test]
fn a_session_report_processed_in_slices_keeps_all_its_sessions_alive() {
    let mut world = Ensemble::new([0, 700, 1300]);
    world.set_slice_limits(SliceLimits { slice: 4, ..SliceLimits::DEFAULT });
    let (leader, [follower, _]) = (world.leader(), world.followers());
    let clients: Vec<_> = (0..60).map(|_| world.client(follower, 4000)).collect();
    let (silent, pinging) = clients.split_first().expect("there are some");
    for _ in 0..5 {
        for client in pinging.iter() {
            world.send(*client, &ping());
        }
        world.advance(3900);
    }
    let tree = &world.members[leader].tree;
    assert_eq!((tree.session_count(), tree.session_timeout_ms(silent.session)), (59, None));
}

#[test]
fn a_follower_limits_its_outstanding_heavy_writes() {
    let mut world = Ensemble::new([0; 3]);
    let (leader, followers) = (world.leader(), world.followers());
    let owners: Vec<_> = (0..10).map(|_| world.client(followers[0], 40_000)).collect();
    let bystander = world.client(followers[0], 40_000);
    for (number, owner) in owners.iter().enumerate() {
        world.send(*owner, &create(1, &format!("/{number}"), 1));
    }
    // Each close weighs 3.
    world.set_slice_limits(SliceLimits { heavy: 3, slice: 100, window: 6 });
    for at in followers {
        world.members[at].is_log_stalled = true;
    }
    let logged = world.members[leader].logged.len();
    for owner in &owners {
        world.send(*owner, &close(2));
    }
    world.send(bystander, &create(1, "/light", 0));
    world.advance(100);
    assert_eq!(world.members[leader].logged.len() - logged, 2 + 1);
    for at in followers {
        world.resume_log(at);
    }
    world.advance(500);
    assert_eq!(world.members[leader].tree.session_count(), 1);
}

/// The quorum stalls while the session is opened.
#[test]
fn a_session_that_was_opened_slowly_has_its_whole_timeout() {
    for offset_ms in (0..2000).step_by(250) {
        let mut world = Ensemble::new([offset_ms, 0, 900]);
        let (leader, followers) = (world.leader(), world.followers());
        for member in [leader, followers[0]] {
            for at in followers {
                world.members[at].is_log_stalled = true;
            }
            let client = world.connect(member, 4000, SessionId::NONE);
            world.advance(3000);
            assert_eq!(world.connect_response(client), None);
            for at in followers {
                world.resume_log(at);
            }
            let session = world.connect_response(client).expect("the session is open");
            world.advance(3950);
            assert!(
                world.members[leader].tree.session_timeout_ms(session).is_some(),
                "without a word"
            );
            for _ in 0..20 {
                world.send(client, &ping());
                world.advance(300);
            }
            assert!(world.members[leader].tree.session_timeout_ms(session).is_some(), "with pings");
        }
    }
}

/// Expiry counts the time in which the server runs.
#[test]
fn a_session_expires_on_a_server_that_stalls_repeatedly() {
    let mut world = Ensemble::new([0; 3]);
    let leader = world.leader();
    let client = world.client(leader, 4000);
    world.disconnect(client);
    let mut ran_ms = 0;
    while world.members[leader].tree.session_timeout_ms(client.session).is_some() {
        // A leader that stands still for longer is left.
        world.pause(leader);
        world.advance(500);
        world.resume(leader, None);
        world.advance(700);
        ran_ms += 700;
        assert!(ran_ms <= 4000 + TICK_MS + 700, "a timeout and a tick of its own time");
    }
    assert!(ran_ms > 4000);
}

/// Java leaders report a moved session in the first result of a multi.
#[test]
fn a_multi_of_a_moved_session_closes_the_connection() {
    let mut world = Ensemble::new([0; 3]);
    let follower = world.followers()[0];
    let client = world.client(follower, 10_000);
    world.mutate_packet = Some(Box::new(|packet| {
        let Some(header) = header(packet).filter(|header| header.kind == OpCode::CREATE.0) else {
            return;
        };
        let header = TxnHeader { kind: OpCode::MULTI.0, ..header };
        let parts = [ErrorCode::SESSION_MOVED, ErrorCode::RUNTIME_INCONSISTENCY]
            .map(|error| Txn::Error(ErrorTxn { err: error.0 }));
        packet.data = Some(txn::encode(&header, &Txn::Multi(parts.to_vec()), None).into());
    }));
    world.send(client, &create(1, "/a", 0));
    assert!(world.is_closed(client));
}

/// A transaction that cannot be applied is neither logged nor acknowledged.
#[test]
fn transactions_are_checked_before_they_are_logged() {
    let with_path = |path: &'static str| {
        move |packet: &mut Packet| {
            let data = packet.data.as_deref().expect("a transaction").to_vec();
            let (at, end) = (txn::HEADER_LENGTH, txn::HEADER_LENGTH + 4 + "/good".len());
            let name = [&(path.len() as i32).to_be_bytes()[..], path.as_bytes()].concat();
            packet.data = Some([&data[..at], &name, &data[end..]].concat().into());
        }
    };
    let cut = |length: usize| {
        move |packet: &mut Packet| {
            packet.data = packet.data.as_ref().map(|data| data.slice(..length))
        }
    };
    type Change = Box<dyn Fn(&mut Packet)>;
    let changes: Vec<(&str, Change)> = vec![
        (
            "a type of a later version",
            Box::new(|packet| {
                let mut data = packet.data.as_deref().expect("a transaction").to_vec();
                data[txn::HEADER_LENGTH - 4..txn::HEADER_LENGTH]
                    .copy_from_slice(&77i32.to_be_bytes());
                packet.data = Some(data.into());
            }),
        ),
        ("no whole header", Box::new(cut(5))),
        ("no whole body", Box::new(cut(txn::HEADER_LENGTH + 6))),
        (
            "another zxid",
            Box::new(|packet| {
                let mut data = packet.data.as_deref().expect("a transaction").to_vec();
                data[19] ^= 1;
                packet.data = Some(data.into());
            }),
        ),
        ("a node without a name", Box::new(with_path("//"))),
        ("a name that is missing below", Box::new(with_path("/a//b"))),
        ("no path", Box::new(with_path(""))),
    ];
    for (case, change) in changes {
        let mut world = Ensemble::new([0; 3]);
        let (leader, followers) = (world.leader(), world.followers());
        let client = world.client(leader, 20_000);
        let before = followers.map(|at| (at, world.members[at].logged.len()));
        let mut left = followers.len();
        world.mutate_packet = Some(Box::new(move |packet| {
            if left > 0 && header(packet).is_some_and(|header| header.kind == OpCode::CREATE.0) {
                change(packet);
                left -= 1;
            }
        }));
        world.closed_links.clear();
        world.send(client, &create(1, "/good", 0));
        assert!(
            before.iter().all(|at| world.closed_links.contains(at)),
            "{case}: the link is dropped, and nothing logged"
        );
        world.advance(10_000);
        assert!(world.is_serving(), "{case}: all continue under a healthy leader");
    }
}
