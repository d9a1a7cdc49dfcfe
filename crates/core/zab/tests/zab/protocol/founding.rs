//! Empty servers: when they found an ensemble, and what a leader with data reports about them.

use super::*;
use oxkeeper_zab::membership::Wait;

fn empty() -> DurableState {
    DurableState { standing: Standing::New, ..DurableState::default() }
}

fn absent_voters(server: &Server) -> Vec<i64> {
    match server.peer.bootstrap_wait() {
        Some(Wait::Bootstrap { absent, .. }) => absent.iter().map(|sid| sid.0).collect(),
        _ => Vec::new(),
    }
}

#[test]
fn only_empty_servers_wait_for_all_voters() {
    let allowed = DurableState { is_allowed_by_operator: true, ..empty() };
    for (case, durable, voters, last, bootstrap_timeout_ms, role) in [
        ("one is absent", empty(), &[2][..], Zxid::ZERO, None, Role::Looking),
        ("all take part", empty(), &[2, 3], Zxid::ZERO, None, Role::Following),
        ("the candidate has data", empty(), &[2], z(0, 7), None, Role::Following),
        ("override", allowed, &[2], Zxid::ZERO, None, Role::Following),
        ("no wait", empty(), &[2], Zxid::ZERO, Some(0), Role::Following),
    ] {
        for listed_voters in [None, Some(three().voters().collect())] {
            let options =
                PeerOptions { listed_voters, bootstrap_timeout_ms, ..PeerOptions::new(Sid(1)) };
            let mut server = Server::member_with(&three(), durable.clone(), options);
            for voter in voters {
                server.notification(*voter, PeerState::Looking, 2, last, 0);
            }
            server.sleep();

            assert_eq!(server.peer.role(), role, "{case}");
            let expected: &[i64] = if role == Role::Looking { &[3] } else { &[] };
            assert_eq!(absent_voters(&server), expected, "{case}");
        }
    }
}

#[test]
fn members_without_a_write_fail_over_with_a_quorum() {
    let mut server = Server::member(1, &three(), durable(Zxid::ZERO, 1, 1), 500);
    server.notification(2, PeerState::Looking, 2, Zxid::ZERO, 1);
    assert_eq!(server.sleep(), ["dial 2"]);
}

#[test]
fn a_voter_that_has_stopped_since_its_vote_is_awaited() {
    let mut server = Server::member(1, &three(), empty(), 500);
    server.notification(2, PeerState::Looking, 3, Zxid::ZERO, 0);
    server.handle(Input::ElectionLink { peer: Sid(2), is_up: false });
    server.notification(3, PeerState::Looking, 3, Zxid::ZERO, 0);
    server.sleep();

    assert_eq!((server.peer.role(), absent_voters(&server)), (Role::Looking, vec![2]));
}

#[test]
fn a_voter_without_weight_need_only_be_empty() {
    let config = Config::parse(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n\
         group.1=1:2:3\nweight.1=1\nweight.2=0\nweight.3=1",
    );
    for (last, role) in [(Zxid::ZERO, Role::Following), (z(1, 4), Role::Looking)] {
        let mut server = Server::member(1, config.as_ref().unwrap(), empty(), 500);
        server.notification(2, PeerState::Looking, 2, last, 1);
        server.notification(3, PeerState::Looking, 3, Zxid::ZERO, 0);
        server.sleep();
        assert_eq!(server.peer.role(), role, "{last}");
    }
}

/// ZooKeeper and 0.10.0 elect a first leader with any quorum.
#[test]
fn an_empty_server_joins_an_empty_leader_without_all_voters_only_if_it_is_established() {
    let five = Config::majority(
        (1..=5).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888))).collect(),
    );
    for (epoch, role) in [(0, Role::Looking), (1, Role::Following)] {
        let mut server = Server::member(1, &five, empty(), 500);
        server.notification(4, PeerState::Leading, 4, Zxid::ZERO, epoch);
        for follower in [2, 3] {
            server.notification(follower, PeerState::Following, 4, Zxid::ZERO, epoch);
        }
        assert_eq!(server.peer.role(), role, "epoch {epoch}");
    }
}

#[test]
fn the_bootstrap_timeout_ends_the_wait() {
    let options = PeerOptions { bootstrap_timeout_ms: Some(3000), ..PeerOptions::new(Sid(2)) };
    let mut server = Server::member_with(&three(), empty(), options);
    let deadline_ms = server.now_ms + 3000;
    server.notification(1, PeerState::Looking, 2, Zxid::ZERO, 0);
    while server.now_ms < deadline_ms {
        assert_eq!(absent_voters(&server), [3]);
        assert_eq!(server.sleep(), NOTHING);
    }

    // It has begun the next round, in which server 1 votes again.
    let message = encode_notification(PeerState::Looking, Sid(2), 0, 2, 0, "version=0");
    server.handle(Input::Notification { from: Sid(1), message });
    assert_eq!(server.sleep(), ["listen true"]);
}

#[test]
fn an_emptied_learner_that_needs_a_snapshot_accepts_an_empty_history() {
    let mut server = learner(DurableState { has_diverged: true, ..empty() });
    server.accept_epoch(5);
    server.sleep();
    assert_eq!(server.leader_sends_plain(PacketKind::DIFF, Zxid::ZERO), ["install 0:0"]);
}

#[test]
fn a_leader_reports_empty_voters_that_were_a_quorum_without_it() {
    for (case, had_other_quorum, empty_voters, is_reported) in [
        ("two disks are lost", true, &[1, 2][..], true),
        ("one disk is lost", true, &[1], false),
        ("growth from one server", false, &[1, 2], false),
    ] {
        let mut server = elected(DurableState { had_other_quorum, ..durable(z(2, 3), 2, 2) }, 500);
        for sid in [1, 2] {
            let (last, epoch) =
                if empty_voters.contains(&sid) { (Zxid::ZERO, 0) } else { (z(2, 3), 2) };
            joins(&mut server, sid as u64, sid, epoch);
            server.done();
            assert_eq!(server.peer.possible_loss(), None, "{case}");
            server.learner_sends(sid as u64, ack_epoch(last, epoch as i32));
        }

        let after = server.peer.possible_loss().map(|loss| loss.after);
        assert_eq!(after, is_reported.then_some(z(2, 3)), "{case}");
    }
}
