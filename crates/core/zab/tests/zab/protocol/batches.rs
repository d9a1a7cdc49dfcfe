//! A long synchronisation is applied in batches before UPTODATE.

use super::*;

/// More than one batch, and less than two.
const TXNS: u32 = 40_000;

fn syncing(is_established: bool, has_clients: bool) -> Server {
    let mut server = learner(durable(z(2, 3), 2, 2));
    let info = LeaderInfo {
        was_member: true,
        is_established,
        answer: HistoryMatch::Contains,
        keeper_features: Features::NONE,
    };
    server.leader_sends(leader_info_with(5, info));
    server.done();
    server.peer.prefer_diff(has_clients);
    server
}

fn send_commits(server: &mut Server, epoch: u32) {
    for counter in 1..=TXNS {
        server.proposed(z(epoch, counter));
        server.leader_sends_plain(PacketKind::COMMIT, z(epoch, counter));
    }
}

#[test]
fn only_a_learner_without_clients_applies_the_diff_of_an_established_leader_early() {
    for (is_established, epoch, has_clients, is_early) in [
        (true, 3, false, true),
        (false, 5, false, true),
        (false, 3, false, false),
        (true, 5, true, false),
    ] {
        let mut server = syncing(is_established, has_clients);
        server.leader_sends_plain(PacketKind::DIFF, z(epoch, TXNS));
        send_commits(&mut server, epoch);
        assert_eq!(server.peer.last_committed(), z(2, 3), "nothing is durable yet");

        let early = server.done().len();
        assert_eq!(early > 0, is_early);

        server.leader_sends(new_leader(5));
        server.done();
        let outputs = server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
        let late = outputs.iter().filter(|line| line.starts_with("commit")).count();
        assert_eq!(early + late, TXNS as usize);
    }
}

#[test]
fn the_log_after_a_snapshot_is_applied_early_under_any_leader() {
    let mut server = syncing(false, false);
    server.leader_sends_plain(PacketKind::SNAP, z(2, 3));
    server.handle(Input::SnapshotReceived { link: server.dialled });
    send_commits(&mut server, 3);
    assert_eq!(server.peer.last_committed(), z(2, 3), "nothing is durable yet");

    server.done();
    assert!(server.peer.last_committed() > z(3, TXNS / 2));
}

#[test]
fn no_batch_is_applied_after_the_sync_was_aborted() {
    for is_refused in [false, true] {
        let mut server = syncing(true, false);
        server.leader_sends_plain(PacketKind::TRUNC, z(2, 1));
        send_commits(&mut server, 3);

        let step = server.step;
        let link = server.dialled;
        server.handle(if is_refused { Input::TruncateRefused } else { Input::LinkDown { link } });
        assert_eq!(server.handle(Input::Done { step }), NOTHING);
    }
}
