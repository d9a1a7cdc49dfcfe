//! When a new or restored server, or one with a gap, regains its full vote.

use super::*;

const INCOMPLETE: [Standing; 2] = [Standing::New, Standing::Gap];

/// Returns a learner at 2:3 that has answered the LEADERINFO of an established leader of epoch 5.
fn admitted(standing: Standing, epoch: i64) -> Server {
    let mut server = learner(DurableState { standing, ..durable(z(2, 3), epoch, epoch) });
    let established = LeaderInfo {
        was_member: true,
        is_established: true,
        answer: HistoryMatch::Unknown,
        keeper_features: Features::NONE,
    };
    server.leader_sends(leader_info_with(5, established));
    server.done();
    server
}

/// Ends a DIFF with NEWLEADER, and returns the outputs after any verification of the digests.
fn finish_diff(server: &mut Server) -> Vec<String> {
    let outputs = server.leader_sends(new_leader(5));
    if server.peer.standing() != Standing::Gap {
        return outputs;
    }
    server.done();
    server.handle(Input::Digest { zxid: z(2, 3), digest: 1 })
}

fn lose_leader(server: &mut Server) {
    let outputs = server.handle(Input::LinkDown { link: server.dialled });
    assert!(outputs.contains(&"look: lost the connection to the leader".to_owned()), "{outputs:?}");
}

#[test]
fn a_learner_is_whole_when_its_epoch_is_durable_even_if_its_role_has_ended() {
    // With 5, `currentEpoch` is written with the value that it has.
    for epoch in [2, 5] {
        for standing in INCOMPLETE {
            let mut server = admitted(standing, epoch);
            server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
            assert_eq!(finish_diff(&mut server), ["commit epoch 5", "barrier"]);
            let step = server.step;

            lose_leader(&mut server);
            server.handle(Input::Done { step: step - 1 });
            assert_eq!(server.peer.standing(), standing, "an earlier barrier");
            server.handle(Input::Done { step });
            assert_eq!(server.peer.standing(), Standing::Whole);
        }
    }
}

#[test]
fn a_restored_leader_whose_role_ends_during_the_write_votes_with_its_new_epoch() {
    let mut server = Server::member(3, &three(), restored(z(2, 3)), 500);
    server.notification(1, PeerState::Looking, 3, z(2, 3), 0);
    assert_eq!(server.notification(2, PeerState::Looking, 3, z(2, 3), 0), ["listen true"]);
    joins(&mut server, 1, 1, 2);
    server.done();
    assert_eq!(server.learner_sends(1, ack_epoch(z(2, 3), 2))[0], "commit epoch 3");

    server.handle(Input::DiskBlocked);
    assert_eq!((server.peer.role(), server.peer.standing()), (Role::Looking, Standing::New));
    server.peer.handle(server.now_ms, Input::Done { step: server.step });

    let Some(Output::Peer(PeerStep::Notify { message, .. })) = server.poll() else {
        panic!("the election begins with a vote")
    };
    assert_eq!(oxkeeper_zab::Notification::decode(&message).unwrap().peer_epoch, 3);
}

#[test]
fn an_unfinished_synchronisation_leaves_the_standing() {
    for standing in INCOMPLETE {
        for kind in [PacketKind::DIFF, PacketKind::SNAP] {
            let mut server = admitted(standing, 2);
            assert_eq!(server.peer.standing(), standing, "after the promise");

            server.leader_sends_plain(kind, z(2, 3));
            if kind == PacketKind::SNAP {
                server.handle(Input::SnapshotReceived { link: server.dialled });
            }
            assert!(server.proposed(z(4, 1)).contains(&"append 4:1".to_owned()));
            lose_leader(&mut server);
            server.done();
            assert_eq!(server.peer.standing(), standing, "{kind} without NEWLEADER");
        }
    }
}

/// After a refused truncation, the disk skips the write of `currentEpoch`, but not its barrier.
#[test]
fn a_skipped_write_of_the_epoch_leaves_the_standing() {
    for standing in INCOMPLETE {
        for has_role_ended in [false, true] {
            let mut server = admitted(standing, 2);
            server.leader_sends_plain(PacketKind::TRUNC, z(2, 1));
            let outputs = server.leader_sends(new_leader(5));
            let writes_epoch = outputs == ["commit epoch 5", "barrier"];
            assert_eq!(writes_epoch, standing == Standing::New, "a gap is verified first");
            if has_role_ended {
                lose_leader(&mut server);
            }

            server.handle(Input::TruncateRefused);
            server.done();
            assert_eq!(server.peer.standing(), standing);
        }
    }
}
