//! ACKs and COMMITs that stand for several proposals, which only Oxkeeper servers exchange.

use super::*;

/// Returns a follower that waits for UPTODATE from an Oxkeeper leader, and has so many proposals.
pub(super) fn follower_of_oxkeeper(proposals: u32) -> Server {
    let mut server = learner(durable(z(2, 3), 2, 2));
    let info = LeaderInfo {
        was_member: true,
        is_established: true,
        answer: HistoryMatch::Contains,
        keeper_features: Features::NONE,
    };
    server.leader_sends(leader_info_with(5, info));
    server.done();
    server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
    server.leader_sends(new_leader(5));
    assert_eq!(server.done(), ["ACK 5:0"]);
    for counter in 1..=proposals {
        server.proposed(z(5, counter));
    }
    server
}

/// Returns a leader whose follower 2 and observer 4 accept cumulative COMMITs, unlike follower 1.
fn mixed_leader() -> Server {
    let mut server = dynamic();
    for (link, kind) in [(2, PacketKind::FOLLOWERINFO), (4, PacketKind::OBSERVERINFO)] {
        let hello = LearnerInfo {
            is_oxkeeper: true,
            summary: Some(HistorySummary::default()),
            supports_cumulative_commits: true,
            supports_digest_polls: false,
            supports_session_key: false,
            ..LearnerInfo::decode(info(kind, link as i64, 3).data.as_deref())
        };
        server.handle(Input::LinkDown { link: LinkId(link) });
        server.handle(Input::LinkUp { link: LinkId(link) });
        server.learner_sends(link, Packet::with_data(kind, z(3, 0), hello.encode()));
        server.learner_sends(link, ack_epoch(z(2, 3), -1));
        server.learner_sends_plain(link, PacketKind::ACK, z(3, 0));
    }
    server
}

/// Commits in one step, and returns the packets for learners 1, 2 and 4.
fn commit_through(server: &mut Server, through: Zxid) -> [Vec<String>; 3] {
    kinds(&mut server.peer);
    for link in [1, 2] {
        let packet = Packet::new(PacketKind::ACK, through);
        server.peer.handle(server.now_ms, Input::Packet { link: LinkId(link), packet });
    }
    let lines = kinds(&mut server.peer);
    ["1> ", "2> ", "4> "].map(|link| {
        lines.iter().filter_map(|line| line.strip_prefix(link)).map(str::to_owned).collect()
    })
}

#[test]
fn one_ack_covers_up_to_256_durable_proposals() {
    let mut server = follower_of_oxkeeper(400);
    assert_eq!(server.handle(Input::LogSynced { through: z(5, 3) }), ["ACK 5:3"]);
    assert_eq!(server.handle(Input::LogSynced { through: z(5, 300) }), ["ACK 5:259", "ACK 5:300"]);
}

#[test]
fn a_commit_covers_earlier_proposals_before_and_after_uptodate() {
    let mut server = follower_of_oxkeeper(5);
    assert_eq!(server.leader_sends_plain(PacketKind::COMMIT, z(5, 2)), NOTHING);
    let outputs = server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
    assert_eq!(outputs, ["ACK 5:0", "commit 5:1", "commit 5:2", "serve"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 4)),
        ["commit 5:3", "commit 5:4"]
    );
    assert_eq!(server.peer.counts().commits_received, 2);
}

#[test]
fn a_commit_of_an_unknown_proposal_commits_nothing() {
    let mut server = follower_of_oxkeeper(2);
    server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
    let outputs = server.leader_sends_plain(PacketKind::COMMIT, z(5, 3));
    assert_eq!(outputs, ["close", "look: a commit that does not match the proposals", "barrier"]);
}

#[test]
fn older_followers_and_observers_get_a_packet_for_each_commit() {
    let mut server = mixed_leader();
    for _ in 0..301 {
        server.propose();
    }
    let [older, follower, observer] = commit_through(&mut server, z(3, 300));
    let each = |kind| (1..=300).map(|counter| format!("{kind} 3:{counter}")).collect::<Vec<_>>();
    assert_eq!(older, each("COMMIT"));
    assert_eq!(observer, each("INFORM"));
    assert_eq!(follower, ["COMMIT 3:256", "COMMIT 3:300"]);
}

#[test]
fn a_sync_follows_the_commit_of_earlier_proposals() {
    let mut server = mixed_leader();
    server.propose();
    server.handle(Input::Sync { origin: SyncOrigin::Link(LinkId(2)) });
    server.propose();
    assert_eq!(commit_through(&mut server, z(3, 2))[1], ["COMMIT 3:1", "SYNC 0:0", "COMMIT 3:2"]);
}

#[test]
fn a_reconfiguration_follows_the_commit_of_earlier_proposals() {
    let mut server = mixed_leader();
    server.propose();
    let payload = reconfiguration(z(3, 2), &[1, 2, 3]);
    server.peer.handle(server.now_ms, Input::Propose { zxid: z(3, 2), payload });
    assert_eq!(commit_through(&mut server, z(3, 2))[1], ["COMMIT 3:1", "COMMITANDACTIVATE 3:2"]);
}
