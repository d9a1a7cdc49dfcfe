//! How a learner responds to a digest mismatch, and when a leader lets digests decide.

use super::cumulative::follower_of_oxkeeper;
use super::*;
use oxkeeper_proto::{EpochStarts, MismatchRange, MismatchRun};

const REQUEST: &str = "DIGEST -1:4294967295 1 bytes";
const LEAVES: [&str; 3] =
    ["close", "look: the tree differs from the leader's: a snapshot is needed", "barrier"];

fn run(last: Zxid) -> MismatchRun {
    let range = MismatchRange { first: z(2, 3), end: None };
    MismatchRun { range, last, is_excusable: false, is_persistent: false }
}

fn mismatch(run: MismatchRun) -> Input {
    Input::Mismatch(Some(run))
}

fn verdict(zxid: Zxid, agrees: bool) -> Packet {
    Packet::with_data(PacketKind::DIGEST, zxid, vec![4, u8::from(agrees), 1].into())
}

fn follower() -> Server {
    let mut server = follower_of_oxkeeper(0);
    server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
    server
}

/// Lets a learner that has left its role find a leader again. Returns its ACKEPOCH.
fn rejoin(server: &mut Server, epoch: u32) -> String {
    server.done();
    server.find_leader();
    server.link_up();
    let mut outputs = server.leader_sends(leader_info(epoch));
    outputs.extend(server.done());
    outputs.into_iter().find(|line| line.starts_with("ACKEPOCH")).expect("a promise")
}

fn take_snapshot(server: &mut Server) {
    server.leader_sends_plain(PacketKind::SNAP, z(2, 3));
    server.handle(Input::SnapshotReceived { link: server.dialled });
    server.handle(Input::Mismatch(None));
    server.leader_sends(new_leader(5));
    server.done();
    assert_eq!(server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)), ["ACK 5:0", "serve"]);
}

#[test]
fn a_voter_takes_one_snapshot_per_epoch_and_only_after_a_verdict() {
    let mut server = follower();
    assert_eq!(server.handle(mismatch(run(z(2, 3)))), [REQUEST]);
    assert_eq!(server.handle(mismatch(run(z(5, 1)))), NOTHING);
    assert_eq!(server.leader_sends(verdict(z(5, 1), false)), LEAVES);

    // A broken transfer does not use up the repair.
    assert_eq!(rejoin(&mut server, 5), "ACKEPOCH 0:0 -1");
    server.handle(Input::LinkDown { link: server.dialled });
    assert_eq!(rejoin(&mut server, 5), "ACKEPOCH 0:0 -1");
    take_snapshot(&mut server);
    assert_eq!(server.peer.digest_dispute(), None);

    assert_eq!(server.leader_sends(verdict(z(5, 1), false)), NOTHING);
    assert!(server.peer.digest_dispute().is_some());
}

#[test]
fn a_verdict_does_not_bind_a_voter_to_the_next_leader() {
    let mut server = follower();
    assert_eq!(server.leader_sends(verdict(z(2, 3), false)), LEAVES);

    assert_eq!(rejoin(&mut server, 6), "ACKEPOCH 2:3 5");
    assert_eq!(server.leader_sends_plain(PacketKind::DIFF, z(2, 3)), NOTHING);
}

#[test]
fn a_confirmation_covers_only_the_mismatches_up_to_its_zxid() {
    let mut server = follower();
    server.handle(mismatch(run(z(5, 2))));

    assert_eq!(server.leader_sends(verdict(z(5, 1), true)), [REQUEST]);
    assert_eq!(server.leader_sends(verdict(z(5, 2), true)), NOTHING);
    assert_eq!(server.peer.digest_dispute(), None);
    assert_eq!(server.handle(mismatch(run(z(5, 3)))), [REQUEST]);
}

#[test]
fn under_a_zookeeper_leader_a_voter_only_reports_a_persistent_mismatch() {
    let mut server = serving();
    let persistent = MismatchRun { is_persistent: true, ..run(z(5, 3)) };
    let excusable = MismatchRun { is_excusable: true, ..persistent };

    for (run, reported) in
        [(run(z(5, 1)), None), (persistent, Some(false)), (excusable, Some(true))]
    {
        assert_eq!(server.handle(mismatch(run)), NOTHING);
        assert_eq!(server.peer.digest_dispute().map(|it| it.is_excusable), reported);
    }
    server.handle(Input::Mismatch(None));
    assert_eq!(server.peer.digest_dispute(), None);
}

#[test]
fn a_learner_without_a_vote_takes_a_snapshot_after_a_persistent_mismatch() {
    let mut server = learner_with(durable(z(2, 3), 2, 2), PeerOptions::new(Sid(7)));
    synchronised(&mut server);
    let persistent = MismatchRun { is_persistent: true, ..run(z(5, 3)) };

    assert_eq!(server.handle(mismatch(run(z(5, 1)))), NOTHING);
    assert_eq!(server.handle(mismatch(MismatchRun { is_excusable: true, ..persistent })), NOTHING);
    assert_eq!(server.handle(mismatch(persistent)), LEAVES);

    assert_eq!(rejoin(&mut server, 5), "ACKEPOCH 0:0 -1");
    take_snapshot(&mut server);
    assert_eq!(server.handle(mismatch(persistent)), NOTHING, "the leader's digests are wrong");
}

#[test]
fn a_member_with_a_gap_writes_its_epoch_only_after_its_digests_match() {
    for (mismatch, outputs) in
        [(None, ["commit epoch 5", "barrier"]), (Some(run(z(2, 4))), ["close", "dial 3"])]
    {
        let mut server =
            learner(DurableState { standing: Standing::Gap, ..durable(z(2, 3), 2, 2) });
        server.accept_epoch(5);
        server.leader_sends_plain(PacketKind::DIFF, z(2, 4));
        server.proposed(z(2, 4));
        server.leader_sends_plain(PacketKind::COMMIT, z(2, 4));
        assert_eq!(server.leader_sends(new_leader(5)), ["barrier"]);
        assert_eq!(server.done(), ["commit 2:4", "read digest 2:4"]);

        server.handle(Input::Mismatch(mismatch));
        assert_eq!(server.handle(Input::Digest { zxid: z(2, 4), digest: 1 }), outputs);
        server.done();
        assert_eq!(server.peer.standing() == Standing::Whole, mismatch.is_none());
    }
}

/// Returns whether a leader lets digests decide about a learner at 2:3, before its memory begins.
fn digests_decide(epoch_starts: EpochStarts, change: fn(&mut LearnerInfo)) -> bool {
    let mut server = elected(DurableState { epoch_starts, ..durable(z(2, 5), 2, 2) }, 500);
    joins(&mut server, 1, 1, 2);
    server.done();
    server.learner_sends(1, ack_epoch(z(2, 3), 2));

    let summary = HistorySummary {
        was_member: true,
        current: 2,
        last: Milestone { zxid: z(2, 3), mark: Mark(3) },
        last_committed: None,
        begin: Some(Milestone { zxid: z(2, 1), mark: Mark(1) }),
    };
    let mut hello = LearnerInfo {
        is_oxkeeper: true,
        summary: Some(summary),
        supports_digest_polls: true,
        ..LearnerInfo::decode(info(PacketKind::FOLLOWERINFO, 2, 2).data.as_deref())
    };
    change(&mut hello);
    server.handle(Input::LinkUp { link: LinkId(2) });
    server.learner_sends(2, Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), hello.encode()));

    let packet = ack_epoch(z(2, 3), 2);
    server.peer.handle(server.now_ms, Input::Packet { link: LinkId(2), packet });
    let job = std::iter::from_fn(|| server.poll()).find_map(|output| match output {
        Output::Peer(PeerStep::Synchronise { job, .. }) => Some(job),
        _ => None,
    });
    job.expect("only the files can tell").digests_decide
}

#[test]
fn digests_decide_only_about_a_whole_voter_of_the_same_history() {
    let began_with = |mark| EpochStarts::new(vec![Milestone { zxid: z(2, 1), mark: Mark(mark) }]);
    assert!(digests_decide(began_with(1), |_| {}));
    assert!(digests_decide(EpochStarts::default(), |_| {}));

    assert!(!digests_decide(began_with(9), |_| {}));
    assert!(!digests_decide(EpochStarts::for_restored_snapshot(z(2, 3)), |_| {}));
    assert!(!digests_decide(began_with(1), |hello| hello.supports_digest_polls = false));
    assert!(!digests_decide(began_with(1), |hello| hello.sid = Some(7)));
    assert!(!digests_decide(began_with(1), |hello| {
        hello.summary.as_mut().unwrap().was_member = false
    }));
}
