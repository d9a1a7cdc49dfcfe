//! Clients stay connected during an election, and each of their requests is executed once.

use crate::ensemble::{Client, Ensemble, create, get, set};
use oxkeeper_proto::{ErrorCode, Mutant, SessionId, mutant};
use oxkeeper_replica::core::LocalSessions;
use oxkeeper_zab::Role;

/// Returns xid and error of each reply.
fn answers(world: &mut Ensemble, client: Client) -> Vec<(i32, i32)> {
    world.replies(client).into_iter().map(|(xid, error, _)| (xid, error)).collect()
}

#[test]
fn a_request_that_the_old_leader_never_read_is_resubmitted() {
    for writer in [0, 1] {
        let mut world = Ensemble::new([0; 3]);
        world.keep_clients();
        let (leader, followers) = (world.leader(), world.followers());
        let clients = followers.map(|at| world.client(at, 30_000));
        let (client, other) = (clients[writer], clients[1 - writer]);
        world.send(client, &create(1, "/a", 0));
        assert_eq!(answers(&mut world, client), [(1, 0)]);

        world.pause(leader);
        for frame in [create(2, "/once", 0), get(3, "/once"), set(4, "/a", "last")] {
            world.send(client, &frame);
        }
        world.kill(leader);
        world.send(client, &get(5, "/a"));
        world.send(other, &get(1, "/a"));
        assert_eq!(answers(&mut world, other), [(1, 0)], "reads need no leader");
        world.wait_for_leader_after(leader);
        assert_eq!(
            answers(&mut world, client),
            [(2, 0), (3, 0), (4, 0), (5, 0)],
            "writer {writer}"
        );
        assert_eq!(
            followers.map(|at| world.data(at, "/a")),
            [Some("last".to_owned()), Some("last".to_owned())]
        );
        assert_eq!(world.resubmitted_count(client.member), 2);
        assert!(clients.into_iter().all(|client| !world.is_closed(client)));
    }
}

#[test]
fn a_request_in_the_history_of_the_new_leader_is_answered_and_not_repeated() {
    for writer in [0, 1] {
        let mut world = Ensemble::new([0; 3]);
        world.keep_clients();
        let (leader, followers) = (world.leader(), world.followers());
        let client = world.client(followers[writer], 30_000);
        for at in followers {
            world.members[at].is_log_stalled = true;
        }
        world.send(client, &create(1, "/once", 0));
        world.send(client, &create(2, "/once", 0));
        world.send(client, &get(3, "/once"));
        assert_eq!(answers(&mut world, client), []);
        world.kill(leader);
        for at in followers {
            world.resume_log(at);
        }
        world.wait_for_leader_after(leader);
        assert_eq!(
            answers(&mut world, client),
            [(1, 0), (2, ErrorCode::NODE_EXISTS.0), (3, 0)],
            "writer {writer}"
        );
        assert_eq!((world.resubmitted_count(client.member), world.is_closed(client)), (0, false));
    }
}

#[test]
fn rejoining_the_same_leader_does_not_repeat_a_proposed_write() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let [one, other] = world.followers();
    let client = world.client(one, 30_000);
    for at in [one, other] {
        world.members[at].is_log_stalled = true;
    }
    world.send(client, &create(1, "/once", 0));
    world.send(client, &get(2, "/once"));
    world.reset_links(one);
    assert_eq!(answers(&mut world, client), []);
    world.resume_log(one);
    world.wait_for_leader_after(other);
    assert_eq!(answers(&mut world, client), [(1, 0), (2, 0)]);
    assert_eq!((world.resubmitted_count(one), world.is_closed(client)), (0, false));
}

#[test]
fn rejoining_the_same_leader_resubmits_an_unread_write() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let (leader, [one, _]) = (world.leader(), world.followers());
    let client = world.client(one, 30_000);
    world.send(client, &create(1, "/a", 0));
    assert_eq!(answers(&mut world, client), [(1, 0)]);
    world.pause(leader);
    world.send(client, &create(2, "/once", 0));
    world.send(client, &get(3, "/once"));
    world.reset_links(one);
    world.resume(leader, None);
    world.wait_for_leader_after(3);
    assert_eq!(world.leader(), leader);
    assert_eq!(
        answers(&mut world, client),
        [(2, 0), (3, 0)],
        "the session is still that of its member"
    );
    assert_eq!((world.resubmitted_count(one), world.is_closed(client)), (1, false));
}

#[test]
fn an_old_write_is_dropped_once_its_client_has_written_through_another_server() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let (leader, [one, other]) = (world.leader(), world.followers());
    let old = world.client(one, 30_000);
    world.send(old, &create(1, "/a", 0));
    assert_eq!(answers(&mut world, old), [(1, 0)]);
    // Neither this write nor the end of the connection has been read when the client returns
    // elsewhere.
    world.pause(one);
    world.send(old, &set(2, "/a", "old"));
    let new = world.connect(other, 30_000, old.session);
    assert_eq!(world.connect_response(new), Some(old.session));
    world.send(new, &set(3, "/a", "new"));
    assert_eq!(answers(&mut world, new), [(3, 0)]);
    world.kill(leader);
    world.resume(one, Some(old));
    world.wait_for_leader_after(leader);
    assert_eq!(
        [one, other].map(|at| world.data(at, "/a")),
        [Some("new".to_owned()), Some("new".to_owned())]
    );
    assert_eq!((answers(&mut world, old), world.is_closed(old)), (vec![], true));
}

/// The close of the old connection is lost, and the client writes nothing on the new one.
#[test]
fn a_moved_sessions_old_connection_cannot_write_after_a_leadership_transfer() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut world = Ensemble::new([0; 3]);
        world.keep_clients();
        let (leader, followers) = (world.leader(), world.followers());
        let old = world.client(followers[from], 30_000);
        let new = world.connect(followers[to], 30_000, old.session);
        assert_eq!(world.connect_response(new), Some(old.session));
        world.transfer_leadership(leader);
        world.advance(500);
        assert_ne!(world.leader(), leader);
        world.send(old, &create(1, "/a", 0));
        assert_eq!((answers(&mut world, old), world.is_closed(old)), (vec![], true));
        world.send(new, &create(1, "/a", 0));
        assert_eq!(answers(&mut world, new), [(1, 0)]);
    }
}

/// The front confirms that the connection is open only after the next transfer has begun.
#[test]
fn a_held_write_is_not_proposed_during_a_leadership_transfer() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let clients = [0, 1, 2].map(|at| world.client(at, 30_000));
    world.transfer_leadership(world.leader());
    world.advance(500);
    let (leader, followers) = (world.leader(), world.followers());
    world.set_front_busy(leader, true);
    world.send(clients[leader], &create(1, "/a", 0));
    // An uncommitted write keeps the transfer open.
    for at in followers {
        world.members[at].is_log_stalled = true;
    }
    world.send(clients[followers[0]], &create(1, "/b", 0));
    world.transfer_leadership(leader);
    let logged = world.members[leader].logged.len();
    world.set_front_busy(leader, false);
    assert_eq!(world.members[leader].logged.len(), logged);
    for at in followers {
        world.resume_log(at);
    }
    world.advance(1000);
    assert_ne!(world.leader(), leader);
    assert_eq!(answers(&mut world, clients[leader]), [(1, 0)]);
}

#[test]
fn a_large_request_is_resubmitted_after_a_leader_pause() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let leader = world.leader();
    let client = world.client(world.followers()[0], 30_000);
    world.send(client, &create(1, "/a", 0));
    world.pause(leader);
    world.send(client, &set(2, "/a", &"x".repeat(100_000)));
    world.advance(2000);
    assert_eq!(
        (answers(&mut world, client), world.is_closed(client)),
        (vec![(1, 0), (2, 0)], false)
    );
}

/// The simulator seldom meets these situations.
#[test]
#[cfg(debug_assertions)]
fn each_failover_mutant_is_detected() {
    let tests: [(Mutant, fn()); 5] = [
        (Mutant::SettledEarly, rejoining_the_same_leader_does_not_repeat_a_proposed_write),
        (
            Mutant::StrayedClientWrites,
            an_old_write_is_dropped_once_its_client_has_written_through_another_server,
        ),
        (Mutant::XidsShared, a_moved_sessions_old_connection_gets_no_reply),
        (
            Mutant::MoveForgotten,
            a_moved_sessions_old_connection_cannot_write_after_a_leadership_transfer,
        ),
        (Mutant::ProposedDuringTransfer, a_held_write_is_not_proposed_during_a_leadership_transfer),
    ];
    assert_eq!(
        tests.map(|(mutant, _)| mutant),
        [0, 1, 2, 3, 4].map(|at| Mutant::FAILOVER_MUTANTS[at].0)
    );
    for (mutant, test) in tests {
        mutant::select(Some(mutant));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{mutant:?}");
    }
}

#[test]
fn writes_keep_their_order_when_a_leadership_transfer_fails() {
    let mut world = Ensemble::new([0; 3]);
    let (leader, [one, other]) = (world.leader(), world.followers());
    let client = world.client(one, 30_000);
    world.send(client, &create(1, "/a", 0));
    for at in [one, other] {
        world.members[at].is_log_stalled = true;
    }
    world.send(client, &create(2, "/b", 0));
    world.transfer_leadership(leader);
    world.send(client, &set(3, "/a", "first"));
    // The leader learns of the time with this write.
    world.now_ms += 5000;
    world.send(client, &set(4, "/a", "second"));
    for at in [one, other] {
        world.resume_log(at);
    }
    assert_eq!(answers(&mut world, client), [(1, 0), (2, 0), (3, 0), (4, 0)]);
    assert_eq!(world.data(leader, "/a"), Some("second".to_owned()));
}

#[test]
fn new_clients_wait_for_a_leader() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let (leader, [one, other]) = (world.leader(), world.followers());
    let old = world.client(one, 30_000);
    world.pause(other);
    world.kill(leader);
    let new = world.connect(one, 30_000, SessionId::NONE);
    world.disconnect(old);
    let back = world.connect(one, 30_000, old.session);
    assert_eq!([new, back].map(|client| world.connect_response(client)), [None, None]);
    world.resume(other, None);
    world.wait_for_leader_after(leader);
    assert!(world.connect_response(new).is_some_and(|session| session != SessionId::NONE));
    assert_eq!(world.connect_response(back), Some(old.session));
}

#[test]
fn clients_are_disconnected_after_a_second_without_a_quorum() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let (leader, [one, other]) = (world.leader(), world.followers());
    let client = world.client(one, 30_000);
    world.kill(other);
    world.kill(leader);
    world.advance(900);
    world.send(client, &get(1, "/"));
    assert_eq!((answers(&mut world, client), world.is_closed(client)), (vec![(1, 0)], false));
    world.advance(200);
    assert!(world.is_closed(client));
}

#[test]
fn a_leader_whose_links_are_closed_resigns_and_keeps_its_clients() {
    let mut world = Ensemble::new([0; 3]);
    world.keep_clients();
    let (leader, followers) = (world.leader(), world.followers());
    let client = world.client(leader, 30_000);
    for at in followers {
        world.pause(at);
    }
    world.reset_links(leader);
    assert_eq!(world.role(leader), Role::Looking);
    world.send(client, &create(1, "/a", 0));
    for at in followers {
        world.resume(at, None);
    }
    world.wait_for_leader_after(3);
    assert_eq!((answers(&mut world, client), world.is_closed(client)), (vec![(1, 0)], false));
}

/// The small write behind the large one must not be executed in its place.
#[test]
fn a_large_request_is_not_resubmitted_after_a_leader_crash() {
    for (local_sessions, writer) in
        [(LocalSessions::Off, 0), (LocalSessions::Off, 1), (LocalSessions::On, 0)]
    {
        let mut world = Ensemble::with([0; 3], local_sessions);
        world.keep_clients();
        let (leader, followers) = (world.leader(), world.followers());
        let [client, neighbour] = [0, 1].map(|_| world.client(followers[writer], 30_000));
        world.send(client, &create(1, "/a", 0));
        assert_eq!(answers(&mut world, client), [(1, 0)]);
        world.pause(leader);
        world.send(client, &set(2, "/a", &"x".repeat(100_000)));
        world.send(client, &set(3, "/a", "small"));
        world.send(neighbour, &create(1, "/b", 0));
        world.kill(leader);
        world.wait_for_leader_after(leader);
        assert_eq!((answers(&mut world, client), world.is_closed(client)), (vec![], true));
        assert_eq!(world.data(client.member, "/a").unwrap_or_default(), "");
        assert_eq!(
            (answers(&mut world, neighbour), world.is_closed(neighbour)),
            (vec![(1, 0)], false)
        );
    }
}

/// Both connections of a session send the same request with the same xid, and the transaction of
/// the new one is committed while the old one waits.
#[test]
fn a_moved_sessions_old_connection_gets_no_reply() {
    for new_home in [0, 1] {
        let mut world = Ensemble::new([0; 3]);
        let (leader, [one, other]) = (world.leader(), world.followers());
        let old = world.client(one, 30_000);
        let new = world.connect([leader, other][new_home], 30_000, old.session);
        assert_eq!(world.connect_response(new), Some(old.session));
        for at in [one, other] {
            world.members[at].is_log_stalled = true;
        }
        for client in [new, old] {
            world.send(client, &create(1, "/a", 0));
        }
        for at in [one, other] {
            world.resume_log(at);
        }
        assert_eq!(answers(&mut world, new), [(1, 0)]);
        assert_eq!((answers(&mut world, old), world.is_closed(old)), (vec![], true));
    }
}

/// The new leader finds only the first timeout in the log.
#[test]
fn a_renegotiated_longer_session_timeout_survives_an_election() {
    for home in [0, 1] {
        let mut world = Ensemble::new([0; 3]);
        world.keep_clients();
        let (leader, followers) = (world.leader(), world.followers());
        let first = world.client(leader, 4000);
        let client = world.connect(followers[home], 30_000, first.session);
        assert_eq!(world.connect_response(client), Some(first.session));
        world.advance(2000);
        world.kill(leader);
        world.wait_for_leader_after(leader);
        world.advance(10_000);
        assert!(!world.is_closed(client), "at member {}", followers[home]);
    }
}

/// The client of an idle ZooKeeper leader has seen the start of an epoch. After a restore, a client
/// has seen transactions of an earlier epoch that no member has.
#[test]
fn zxids_up_to_the_start_of_an_epoch_without_transactions_are_not_ahead_of_the_server() {
    let cases =
        [((1 << 32) + 900, true), (2 << 32, true), ((2 << 32) + 1, false), (3 << 32, false)];
    for (seen, is_accepted) in cases {
        let mut world = Ensemble::new([0; 3]);
        let (leader, followers) = (world.leader(), world.followers());
        let session = world.client(leader, 30_000).session;
        world.kill(leader);
        world.wait_for_leader_after(leader);
        for member in followers {
            let client = world.connect_having_seen(member, 30_000, session, seen);
            assert_eq!(world.connect_response(client), is_accepted.then_some(session), "{seen:x}");
        }
    }
}

#[test]
fn a_joining_member_admits_a_client_only_after_applying_what_it_has_seen() {
    let mut world = Ensemble::with([0; 3], LocalSessions::Upgraded);
    let (leader, [lagging, other]) = (world.leader(), world.followers());
    let (lagging, other) = (lagging.min(other), lagging.max(other));
    let writer = world.client(leader, 30_000);
    world.send(writer, &create(1, "/earlier", 0));
    world.pause(lagging);
    world.send(writer, &create(2, "/x", 0));
    let seen = world.members[other].tree.last_zxid().0;

    world.reset_links(lagging);
    world.kill(leader);
    world.set_applier_busy(lagging, true);
    world.resume(lagging, None);
    world.wait_for_leader_after(leader);
    assert!(world.members[lagging].tree.get("/x").is_none());

    let reader = world.connect_having_seen(lagging, 30_000, SessionId::NONE, seen);
    let foreign = world.connect_having_seen(lagging, 30_000, SessionId::NONE, 9 << 32);
    assert_eq!(world.connect_response(reader), None);

    world.set_applier_busy(lagging, false);
    assert!(world.members[lagging].tree.get("/x").is_some());
    assert!(world.connect_response(reader).is_some());
    assert!(world.is_closed(foreign) && !world.is_closed(reader));
}
