use super::records::Tally;
use super::*;
use crate::wire::notification::encode_notification;
use PeerState::{Following, Leading, Looking, Observing};

fn config(text: &str) -> Config {
    Config::parse(text).expect("a configuration")
}

fn three() -> Config {
    config("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.9=o:1:2:observer\nversion=5")
}

const CANDIDATE: Candidate = Candidate { zxid: 0x1_0000_0005, epoch: 1, has_gap: false };

fn notification(
    state: PeerState,
    leader: i64,
    zxid: i64,
    election_epoch: i64,
    peer_epoch: i64,
) -> Notification {
    Notification {
        state: Some(state),
        leader: Sid(leader),
        zxid,
        election_epoch,
        peer_epoch,
        version: 2,
        elected_epoch: None,
        config: None,
    }
}

fn outputs(election: &mut Election) -> Vec<ElectionOutput> {
    std::iter::from_fn(|| election.poll()).collect()
}

/// Decodes the notifications: receiver, state, leader, zxid, round, epoch.
fn sent(election: &mut Election) -> Vec<(i64, PeerState, i64, i64, i64, i64)> {
    let mut sent = Vec::new();
    for output in outputs(election) {
        let ElectionOutput::Send { to, message } = output else { panic!("{output:?}") };
        let read = Notification::decode(&message).expect("our own bytes");
        assert_eq!(read.config.unwrap().unwrap().version, 5);
        sent.push((
            to.0,
            read.state.unwrap(),
            read.leader.0,
            read.zxid,
            read.election_epoch,
            read.peer_epoch,
        ));
    }
    sent
}

fn elected(election: &mut Election) -> Option<(PeerState, i64)> {
    outputs(election).into_iter().find_map(|output| match output {
        ElectionOutput::Elected { state, leader, .. } => Some((state, leader.0)),
        _ => None,
    })
}

fn looking(me: i64, candidate: Candidate) -> Election {
    let mut election = Election::new(Sid(me), me == 9, ElectionOptions::default(), &three());
    election.start(1000, candidate);
    election
}

#[test]
fn a_better_vote_is_adopted_and_wins_after_the_finalize_wait() {
    let mut election = looking(1, CANDIDATE);
    let own = (Looking, 1, CANDIDATE.zxid, 1, 1);
    assert_eq!(sent(&mut election), [2, 3].map(|to| (to, own.0, own.1, own.2, own.3, own.4)));
    election.notification(1010, Sid(3), notification(Looking, 3, CANDIDATE.zxid, 1, 1));
    assert_eq!(sent(&mut election), [2, 3].map(|to| (to, Looking, 3, CANDIDATE.zxid, 1, 1)));
    // Both votes are a quorum, which stands if nothing better comes in for 200 ms.
    assert_eq!(election.next_timer_ms(), Some(1210));
    election.tick(1209);
    assert_eq!(sent(&mut election), []);
    // A vote that is no better is not counted. Nor does it restart the wait, since its sender may
    // repeat it for ever.
    election.notification(1209, Sid(2), notification(Looking, 2, CANDIDATE.zxid, 1, 1));
    assert_eq!(election.next_timer_ms(), Some(1210));
    election.tick(1210);
    assert_eq!(elected(&mut election), Some((Following, 3)));
    assert_eq!(election.next_timer_ms(), None);
    assert_eq!((election.state(), election.round()), (Following, 1));
}

#[test]
fn a_better_vote_cancels_the_finalize_wait() {
    let mut election = looking(1, CANDIDATE);
    election.notification(1010, Sid(2), notification(Looking, 2, CANDIDATE.zxid, 1, 1));
    assert_eq!(election.next_timer_ms(), Some(1210));
    outputs(&mut election);
    election.notification(1100, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 1, 1, 1));
    assert_eq!(sent(&mut election), [2, 3].map(|to| (to, Looking, 3, CANDIDATE.zxid + 1, 1, 1)));
    assert_eq!(election.next_timer_ms(), Some(1300));
    election.tick(1300);
    assert_eq!(elected(&mut election), Some((Following, 3)));
}

/// The sender gets time to join this round and win it. If it hears no answer, the election ends
/// with the next exchange of votes, as in ZooKeeper.
#[test]
fn a_better_vote_of_an_earlier_round_cancels_the_finalize_wait_until_the_next_resend() {
    let mut election = looking(1, CANDIDATE);
    election.notification(1010, Sid(2), notification(Looking, 2, CANDIDATE.zxid, 4, 1));
    outputs(&mut election);

    election.notification(1100, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 1, 2, 1));
    assert_eq!(sent(&mut election), [(3, Looking, 2, CANDIDATE.zxid, 4, 1)]);
    election.tick(1210);
    assert_eq!(elected(&mut election), None);

    election.tick(1300);
    election.tick(1500);
    assert_eq!(elected(&mut election), Some((Following, 2)));
}

/// In a partial partition, only some servers avoid the best candidate.
#[test]
fn a_supporter_that_switches_to_an_avoided_candidate_cancels_the_finalize_wait() {
    let five = config(&(1..=5).map(|sid| format!("server.{sid}=h:1:2\n")).collect::<String>());
    let vote_for = |leader| notification(Looking, leader, CANDIDATE.zxid, 1, 1);

    // Servers 2 and 3 support the proposal, and server 4 does not.
    for (switching, outcome) in [(2, None), (4, Some((Following, 3)))] {
        let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &five);
        election.exclusions.record_unreachable(1000, Sid(5));
        election.start(1000, CANDIDATE);
        election.notification(1010, Sid(2), vote_for(3));
        election.notification(1010, Sid(3), vote_for(3));

        election.notification(1100, Sid(switching), vote_for(5));
        election.tick(1210);
        assert_eq!(elected(&mut election), outcome, "server {switching}");
    }
}

/// Server 2 is about to lead with the votes of the first round when server 1 begins the second.
#[test]
fn a_later_round_cancels_the_finalize_wait() {
    let mut election = looking(2, CANDIDATE);
    election.notification(1010, Sid(1), notification(Looking, 2, CANDIDATE.zxid, 1, 1));
    assert_eq!(election.next_timer_ms(), Some(1210));
    outputs(&mut election);
    election.notification(1100, Sid(1), notification(Looking, 1, CANDIDATE.zxid, 2, 1));
    assert_eq!(sent(&mut election), [1, 3].map(|to| (to, Looking, 2, CANDIDATE.zxid, 2, 1)));
    election.tick(1210);
    assert_eq!((elected(&mut election), election.round()), (None, 2));
    election.notification(1220, Sid(1), notification(Looking, 2, CANDIDATE.zxid, 2, 1));
    election.tick(1420);
    assert_eq!(elected(&mut election), Some((Leading, 2)));
}

#[test]
fn the_server_with_the_better_history_leads() {
    for (zxid, epoch, leads) in [
        (0, 1, true),
        (i64::MAX, 0, true),
        (CANDIDATE.zxid, 1, true),
        (CANDIDATE.zxid + 1, 1, false),
        (0, 2, false),
    ] {
        let mut election = looking(3, CANDIDATE);
        election.notification(1000, Sid(1), notification(Looking, 1, zxid, 1, epoch));
        // The other server adopts the better vote.
        let better = election.vote();
        election.notification(
            1001,
            Sid(1),
            notification(Looking, better.leader.0, better.zxid, 1, better.peer_epoch),
        );
        election.tick(1201);
        let expected = if leads { (Leading, 3) } else { (Following, 1) };
        assert_eq!(elected(&mut election), Some(expected), "{zxid} {epoch}");
    }
}

#[test]
fn servers_converge_on_the_latest_election_round() {
    let mut election = looking(2, CANDIDATE);
    outputs(&mut election);
    // A later round is joined, with the better vote of the two.
    election.notification(1002, Sid(1), notification(Looking, 1, CANDIDATE.zxid, 7, 1));
    assert_eq!(sent(&mut election), [1, 3].map(|to| (to, Looking, 2, CANDIDATE.zxid, 7, 1)));
    assert_eq!(election.round(), 7);
    // A vote of an earlier round is answered and not counted.
    election.notification(1003, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 9, 6, 1));
    assert_eq!(sent(&mut election), [(3, Looking, 2, CANDIDATE.zxid, 7, 1)]);
    assert_eq!(election.vote().leader, Sid(2));
    // The next election is a round of its own.
    election.stop();
    election.start(2000, CANDIDATE);
    assert_eq!(election.round(), 8);
}

#[test]
fn a_later_round_discards_the_adopted_vote() {
    let five: String = (1..=5).map(|sid| format!("server.{sid}=h{sid}:1:2\n")).collect();
    let mut election =
        Election::new(Sid(2), false, ElectionOptions::default(), &config(&(five + "version=5")));
    election.start(1000, CANDIDATE);
    election.notification(1001, Sid(5), notification(Looking, 5, CANDIDATE.zxid + 9, 1, 1));
    assert_eq!(election.vote().leader, Sid(5));
    outputs(&mut election);
    election.notification(1002, Sid(1), notification(Looking, 1, CANDIDATE.zxid, 7, 1));
    assert_eq!(sent(&mut election), [1, 3, 4, 5].map(|to| (to, Looking, 2, CANDIDATE.zxid, 7, 1)));
    // A better vote of that round is adopted at once.
    election.notification(1003, Sid(4), notification(Looking, 4, CANDIDATE.zxid, 8, 1));
    assert_eq!(sent(&mut election), [1, 3, 4, 5].map(|to| (to, Looking, 4, CANDIDATE.zxid, 8, 1)));
}

#[test]
fn the_notification_interval_doubles_up_to_the_maximum() {
    let mut election = looking(1, CANDIDATE);
    let mut now = 1000;
    let mut waits = Vec::new();
    for _ in 0..11 {
        outputs(&mut election);
        let next = election.next_timer_ms().unwrap();
        waits.push(next - now);
        now = next;
        election.tick(now);
        assert_eq!(sent(&mut election).len(), 2);
    }
    assert_eq!(waits, [200, 400, 800, 1600, 3200, 6400, 12800, 25600, 51200, 60000, 60000]);
    // Any vote restarts the wait, and a new round begins with the shortest one.
    election.notification(now + 5, Sid(2), notification(Observing, 1, 0, 0, 0));
    assert_eq!(election.next_timer_ms(), Some(now + 5 + 60_000));
    election.start(now + 10, CANDIDATE);
    assert_eq!(election.next_timer_ms(), Some(now + 210));
}

#[test]
fn an_established_ensemble_is_joined_only_if_its_leader_says_so() {
    for (votes, expected) in [
        // (from, state, leader, round, epoch, version)
        (&[(2, Following, 3, 9, 4, 2), (3, Leading, 3, 9, 4, 2)][..], Some((Following, 3))),
        (&[(3, Leading, 3, 9, 4, 2), (2, Following, 3, 9, 4, 2)], Some((Following, 3))),
        // One server is no quorum.
        (&[(3, Leading, 3, 9, 4, 2)], None),
        // A leader that does not say so itself may be gone.
        (&[(2, Following, 3, 9, 4, 2), (3, Following, 3, 9, 4, 2)], None),
        // A vote in a later round withdraws the sender's decision, unlike in Java.
        (&[(3, Leading, 3, 9, 4, 2), (3, Looking, 3, 10, 0, 2), (2, Following, 3, 9, 4, 2)], None),
        (&[(2, Following, 3, 9, 4, 2), (2, Looking, 2, 10, 0, 2), (3, Leading, 3, 9, 4, 2)], None),
        // One of the same round may have been sent before the decision.
        (
            &[(3, Leading, 3, 9, 4, 2), (3, Looking, 3, 9, 0, 2), (2, Following, 3, 9, 4, 2)],
            Some((Following, 3)),
        ),
        (&[(2, Following, 1, 1, 1, 2), (3, Following, 1, 1, 1, 2)], Some((Leading, 1))),
        // This server cannot lead in a round that is not its own.
        (&[(2, Following, 1, 9, 1, 2), (3, Following, 1, 9, 1, 2)], None),
        // Epochs must agree, except with a server that keeps the epoch from before the election.
        (&[(2, Following, 3, 9, 3, 2), (3, Leading, 3, 9, 4, 2)], None),
        (&[(2, Following, 3, 9, 3, 0), (3, Leading, 3, 9, 4, 2)], Some((Following, 3))),
        (&[(2, Following, 3, 9, 3, 2), (3, Leading, 3, 9, 4, 0)], Some((Following, 3))),
        (&[(2, Following, 3, 9, 3, 0), (3, Leading, 3, 9, 4, 0)], None),
        // In its own round Java forgets the version, and so compares leaders only.
        (&[(2, Following, 3, 1, 3, 2), (3, Leading, 3, 1, 4, 2)], Some((Following, 3))),
        // Rounds of settled servers may differ.
        (&[(2, Following, 3, 8, 4, 2), (3, Leading, 3, 9, 4, 2)], Some((Following, 3))),
        // Observers and unknown servers neither vote nor lead.
        (&[(9, Following, 3, 9, 4, 2), (3, Leading, 3, 9, 4, 2)], None),
        (&[(2, Observing, 3, 9, 4, 2), (3, Leading, 3, 9, 4, 2)], None),
        (&[(2, Following, 9, 9, 4, 2), (3, Following, 9, 9, 4, 2), (9, Leading, 9, 9, 4, 2)], None),
    ] {
        let mut election = looking(1, CANDIDATE);
        for (from, state, leader, round, epoch, version) in votes {
            let vote = Notification {
                version: *version,
                ..notification(*state, *leader, CANDIDATE.zxid, *round, *epoch)
            };
            election.notification(1000, Sid(*from), vote);
        }
        assert_eq!(elected(&mut election), expected, "{votes:?}");
    }
    let mut election = looking(1, CANDIDATE);
    election.notification(1000, Sid(2), notification(Following, 3, 7, 9, 4));
    election.notification(1000, Sid(3), notification(Leading, 3, 8, 9, 4));
    let Some(ElectionOutput::Elected { zxid, peer_epoch, election_epoch, .. }) =
        outputs(&mut election).pop()
    else {
        panic!()
    };
    assert_eq!((zxid, peer_epoch, election_epoch, election.round()), (8, 4, 9, 9));
}

/// It waits until its followers have hung up, and says that it leads.
#[test]
fn a_leader_that_has_transferred_leadership_is_not_joined_again() {
    let mut election = looking(1, CANDIDATE);
    election.stop();
    election.set_former_leader(Sid(2), 4);
    election.designate(Some(Sid(3)));
    election.start(2000, CANDIDATE);
    let mut notify = |from, state, leader, epoch| {
        election.notification(
            2000,
            Sid(from),
            notification(state, leader, CANDIDATE.zxid, 9, epoch),
        );
        elected(&mut election)
    };
    assert_eq!(notify(3, Following, 2, 4), None);
    assert_eq!(notify(2, Leading, 2, 4), None);
    assert_eq!(notify(3, Leading, 3, 4), Some((Following, 3)));
}

/// Once the leader has caught up or has been repaired, its history ends elsewhere.
#[test]
fn a_rejected_leader_is_retried_when_its_last_zxid_changes() {
    let mut election = looking(1, CANDIDATE);
    let mut offered = |now_ms: u64, zxid: i64| {
        election.notification(now_ms, Sid(2), notification(Following, 3, zxid, 4, 3));
        election.notification(now_ms, Sid(3), notification(Leading, 3, zxid, 4, 3));
        let elected = elected(&mut election);
        if elected.is_some() {
            election.reject_leader();
            election.stop();
            election.start(now_ms, CANDIDATE);
            outputs(&mut election);
        }
        elected
    };
    assert_eq!(offered(1100, 0x1_0000_0009), Some((Following, 3)));
    assert_eq!(offered(1200, 0x1_0000_0009), None);
    assert_eq!(offered(1300, 0x2_0000_0001), Some((Following, 3)));
}

#[test]
fn a_looking_server_is_answered_in_every_state() {
    let mut election = looking(1, CANDIDATE);
    outputs(&mut election);
    let ask = |election: &mut Election, from: i64| {
        election.notification(1001, Sid(from), notification(Looking, from, 0, 0, 0));
        sent(election)
    };
    // While looking: an observer, an unknown server and a voter of an earlier round get the vote.
    for from in [9, 77, 2] {
        assert_eq!(ask(&mut election, from), [(from, Looking, 1, CANDIDATE.zxid, 1, 1)]);
    }
    election.notification(1002, Sid(2), notification(Following, 3, 0x1_0000_0009, 4, 1));
    election.notification(1002, Sid(3), notification(Leading, 3, 0x1_0000_0009, 4, 1));
    outputs(&mut election);
    assert_eq!(ask(&mut election, 2), [(2, Following, 3, 0x1_0000_0009, 4, 1)]);
    // Once the leader is established, the vote carries the new epoch.
    election.set_established_epoch(2);
    for from in [2, 9, 77] {
        assert_eq!(ask(&mut election, from), [(from, Following, 3, 0x1_0000_0009, 4, 2)]);
    }
    // Servers that have decided get no answer, nor do unknown states.
    for (from, state) in
        [(2, Some(Following)), (9, Some(Observing)), (77, Some(Following)), (2, None), (77, None)]
    {
        election.notification(
            1003,
            Sid(from),
            Notification { state, ..notification(Looking, 3, 0, 4, 2) },
        );
        assert_eq!(sent(&mut election), []);
    }
}

#[test]
fn zookeeper_3_4_5_gets_the_original_vote_also_from_a_server_that_joined_later() {
    let zxid = CANDIDATE.zxid;
    let mut leader = looking(3, CANDIDATE);
    leader.shares_original_vote = true;
    leader.notification(1000, Sid(2), notification(Looking, 3, zxid, 1, 1));
    leader.tick(1200);
    leader.set_established_epoch(4);
    outputs(&mut leader);

    let mut follower = looking(1, CANDIDATE);
    follower.notification(1300, Sid(2), notification(Following, 3, zxid, 1, 4));
    leader.notification(1300, Sid(1), notification(Looking, 1, zxid, 1, 1));
    let Some(ElectionOutput::Send { message, .. }) = leader.poll() else { panic!("no reply") };
    follower.receive(1300, Sid(3), &message).unwrap();
    assert_eq!(elected(&mut follower), Some((Following, 3)));

    leader.set_disconnected(Sid(2), true);
    for (election, state) in [(&mut leader, Leading), (&mut follower, Following)] {
        // A voter and an observer on 3.4.5, and a voter on a later 3.4 release.
        for (from, length, epoch) in [(2, 36, 1), (9, 36, 1), (2, 40, 4)] {
            let request = encode_notification(Looking, Sid(from), 0, 1, 0, "");
            election.receive(1400, Sid(from), &request[..length]).unwrap();
            assert_eq!(sent(election), [(from, state, 3, zxid, 1, epoch)]);
        }
    }
}

#[test]
fn a_leader_announces_its_vote_with_the_new_epoch() {
    let mut election = looking(3, CANDIDATE);
    election.notification(1000, Sid(1), notification(Looking, 3, CANDIDATE.zxid, 1, 1));
    election.tick(1200);
    assert_eq!(elected(&mut election), Some((Leading, 3)));
    election.set_established_epoch(2);
    election.notification(1300, Sid(2), notification(Looking, 2, 0, 1, 0));
    assert_eq!(sent(&mut election), [(2, Leading, 3, CANDIDATE.zxid, 1, 2)]);
}

#[test]
fn when_all_agree_the_leader_does_not_wait() {
    let better = |election: &mut Election, from| {
        election.notification(1000, Sid(from), notification(Looking, 3, CANDIDATE.zxid, 1, 1))
    };
    // All three are connected.
    let mut leader = looking(3, CANDIDATE);
    better(&mut leader, 1);
    assert_eq!(leader.state(), Looking);
    better(&mut leader, 2);
    assert_eq!(leader.state(), Leading);
    outputs(&mut leader);
    // One is gone, before or after the other has voted. One that was never connected is waited for.
    for early in [true, false] {
        let mut leader = looking(3, CANDIDATE);
        outputs(&mut leader);
        if early {
            leader.set_disconnected(Sid(2), true);
        }
        better(&mut leader, 1);
        if !early {
            assert_eq!(leader.next_timer_ms(), Some(1200));
            leader.set_disconnected(Sid(2), true);
        }
        // It decides first, and then says so.
        assert!(matches!(leader.poll(), Some(ElectionOutput::Elected { state: Leading, .. })));
        assert_eq!(sent(&mut leader), [1, 2].map(|to| (to, Leading, 3, CANDIDATE.zxid, 1, 1)));
    }
    let mut leader = looking(3, CANDIDATE);
    leader.set_disconnected(Sid(2), true);
    leader.set_disconnected(Sid(2), false);
    better(&mut leader, 1);
    assert_eq!(leader.state(), Looking);
    // It still needs a quorum.
    let mut alone = looking(3, CANDIDATE);
    alone.set_disconnected(Sid(1), true);
    alone.set_disconnected(Sid(2), true);
    assert_eq!(alone.state(), Looking);
    // A follower waits, unless the leader says that it leads.
    for (from, state, leader, round, follows) in [
        (3, Looking, 3, 1, false),
        (2, Leading, 3, 1, false),
        (3, Following, 3, 1, false),
        (3, Leading, 3, 2, false),
        (3, Leading, 3, 1, true),
    ] {
        let mut follower = looking(1, CANDIDATE);
        follower.set_disconnected(Sid(2), true);
        better(&mut follower, 3);
        assert_eq!(follower.next_timer_ms(), Some(1200));
        follower.notification(
            1001,
            Sid(from),
            notification(state, leader, CANDIDATE.zxid, round, 1),
        );
        assert_eq!(follower.state() == Following, follows, "{from} {state} {round}");
    }
}

#[test]
fn the_quorum_oracle_lets_one_of_two_voters_elect_a_leader() {
    let two = config("server.1=a:1:2\nserver.2=b:1:2\nserver.9=o:1:2:observer\nversion=5");
    let election_with_oracle = |config: &Config, oracle_answer: Option<bool>| {
        let mut election = Election::new(Sid(1), false, ElectionOptions::default(), config);
        election.set_oracle(oracle_answer);
        election.start(1000, CANDIDATE);
        election
    };
    // Alone it leads only if the oracle says so, after the wait for better votes.
    for (oracle_answer, leads) in [(Some(true), true), (Some(false), false), (None, false)] {
        let mut election = election_with_oracle(&two, oracle_answer);
        election.tick(1200);
        assert_eq!(elected(&mut election), leads.then_some((Leading, 1)), "{oracle_answer:?}");
    }
    // The oracle's answer changes.
    let mut election = election_with_oracle(&two, Some(false));
    election.tick(1200);
    election.set_oracle(Some(true));
    election.tick(1600);
    assert_eq!(elected(&mut election), Some((Leading, 1)));
    // If the oracle says no, the other one leads. Without an oracle one server is no quorum.
    for (oracle_answer, state, follows) in [
        (Some(false), Leading, true),
        (Some(false), Following, false),
        (None, Leading, false),
        (Some(true), Leading, true),
    ] {
        let mut election = election_with_oracle(&two, oracle_answer);
        outputs(&mut election);
        election.notification(1001, Sid(2), notification(state, 2, CANDIDATE.zxid + 7, 9, 4));
        assert_eq!(
            elected(&mut election),
            follows.then_some((Following, 2)),
            "{oracle_answer:?} {state}"
        );
    }
    // The oracle counts neither for three voters nor for a history with a gap.
    let mut election = election_with_oracle(&three(), Some(true));
    election.tick(1200);
    election.tick(1600);
    assert_eq!(elected(&mut election), None);
    let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &two);
    election.set_oracle(Some(true));
    election.start(1000, Candidate { has_gap: true, ..CANDIDATE });
    election.tick(1200);
    election.tick(1600);
    assert_eq!(elected(&mut election), None);
}

#[test]
fn a_history_with_a_gap_has_no_vote_and_joins_only_an_established_leader() {
    let mut election = looking(3, Candidate { has_gap: true, ..CANDIDATE });
    assert_eq!(sent(&mut election), [1, 2].map(|to| (to, Looking, 3, -1, 1, 1)));
    for from in [1, 2] {
        election.notification(1000, Sid(from), notification(Looking, 2, CANDIDATE.zxid + 1, 5, 1));
    }
    assert_eq!(sent(&mut election), []);
    assert_eq!((election.vote().leader, election.round()), (Sid(3), 1));
    // Not even if the others say that this server leads.
    for from in [1, 2] {
        election.notification(1000, Sid(from), notification(Following, 3, CANDIDATE.zxid, 1, 1));
    }
    assert_eq!(elected(&mut election), None);
    election.notification(1000, Sid(1), notification(Following, 2, CANDIDATE.zxid, 5, 2));
    election.notification(1000, Sid(2), notification(Leading, 2, CANDIDATE.zxid, 5, 2));
    assert_eq!(elected(&mut election), Some((Following, 2)));
    // Others ignore its vote.
    let mut other = looking(1, CANDIDATE);
    outputs(&mut other);
    other.notification(1000, Sid(3), notification(Looking, 3, -1, 9, 9));
    assert_eq!((sent(&mut other).len(), other.round()), (0, 1));
}

#[test]
fn a_server_with_a_gap_does_not_join_a_leader_that_has_stepped_down() {
    let mut election = looking(1, Candidate { has_gap: true, ..CANDIDATE });
    for (from, state, round) in [(3, Leading, 1), (3, Looking, 2), (2, Following, 1)] {
        election.notification(1000, Sid(from), notification(state, 3, CANDIDATE.zxid, round, 1));
    }
    assert_eq!(elected(&mut election), None);
}

#[test]
fn an_observer_is_no_candidate_and_discovers_the_leader() {
    let mut election = looking(9, CANDIDATE);
    assert_eq!(
        sent(&mut election),
        [1, 2, 3].map(|to| (to, Looking, i64::MIN, i64::MIN, 1, i64::MIN))
    );
    election.notification(1000, Sid(1), notification(Following, 2, CANDIDATE.zxid, 5, 2));
    election.notification(1000, Sid(2), notification(Leading, 2, CANDIDATE.zxid, 5, 2));
    assert_eq!(elected(&mut election), Some((Observing, 2)));
    // It also learns of the end of an election.
    let mut election = looking(9, CANDIDATE);
    for from in [1, 2] {
        election.notification(1000, Sid(from), notification(Looking, 2, CANDIDATE.zxid, 5, 2));
    }
    election.tick(1200);
    assert_eq!(elected(&mut election), Some((Observing, 2)));
}

#[test]
fn an_observer_does_not_reply_to_voters_and_soon_polls_them_again() {
    let mut election = looking(9, CANDIDATE);
    election.notification(1000, Sid(2), notification(Looking, 2, CANDIDATE.zxid, 5, 1));
    for now_ms in [1200, 1600, 2400] {
        election.tick(now_ms);
    }
    outputs(&mut election);
    assert_eq!(election.next_timer_ms(), Some(4000));
    // A voter of an earlier round, and then one with a worse vote.
    for (now_ms, round) in [(2500, 4), (3000, 5)] {
        election.notification(now_ms, Sid(1), notification(Looking, 1, CANDIDATE.zxid, round, 1));
        assert_eq!(sent(&mut election), []);
        election.tick(now_ms + 400);
        assert_eq!(sent(&mut election), [1, 2, 3].map(|to| (to, Looking, 2, CANDIDATE.zxid, 5, 1)));
    }
}

#[test]
fn an_election_during_a_reconfiguration_needs_both_quorums() {
    let now = three();
    let next = config("server.1=a:1:2\nserver.3=c:1:2\nserver.4=d:1:2\nserver.5=e:1:2\nversion=6");
    for (voters, decides) in
        [(&[3][..], false), (&[2, 3], false), (&[3, 4], true), (&[4, 5], false), (&[2, 4, 5], true)]
    {
        let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &now);
        election.set_config(&now, Some(&next));
        election.start(1000, CANDIDATE);
        assert_eq!(sent(&mut election).iter().map(|sent| sent.0).collect::<Vec<_>>(), [2, 3, 4, 5]);
        for from in voters {
            election.notification(1000, Sid(*from), notification(Looking, 1, CANDIDATE.zxid, 1, 1));
        }
        election.tick(1200);
        assert_eq!(elected(&mut election).is_some(), decides, "{voters:?}");
    }
}

/// Of two servers that lose their leader one looks first. The other was still following then, so it
/// has missed that vote.
#[test]
fn a_worse_vote_is_answered_immediately_with_the_better_one() {
    let mut second = looking(2, CANDIDATE);
    outputs(&mut second);
    second.notification(1000, Sid(1), notification(Looking, 1, CANDIDATE.zxid, 1, 1));
    assert_eq!(sent(&mut second), [(1, Looking, 2, CANDIDATE.zxid, 1, 1)]);
    second.notification(1001, Sid(1), notification(Looking, 2, CANDIDATE.zxid, 1, 1));
    assert_eq!(sent(&mut second), [], "they agree");
    second.tick(1201);
    assert_eq!(elected(&mut second), Some((Leading, 2)));
}

/// If both answered, they would write to each other for ever and never hear of a leader.
#[test]
fn only_one_of_two_disagreeing_servers_replies_to_votes() {
    let config = config(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.3=0\nversion=5",
    );
    for (me, other, answers) in [(3, 1, true), (1, 3, false)] {
        // The server without weight holds more.
        let zxid_of = |sid| CANDIDATE.zxid + i64::from(sid == 3);
        let mut election = Election::new(Sid(me), false, ElectionOptions::default(), &config);
        election.start(1000, Candidate { zxid: zxid_of(me), ..CANDIDATE });
        outputs(&mut election);
        election.notification(1000, Sid(other), notification(Looking, other, zxid_of(other), 1, 1));
        assert_eq!(
            (election.vote().leader, !outputs(&mut election).is_empty()),
            (Sid(me), answers)
        );
    }
}

#[test]
fn a_member_of_the_proposed_configuration_is_joined_in_its_round() {
    let now = config("server.1=a:1:2\nserver.2=b:1:2\nversion=5");
    let next = config("server.1=a:1:2\nserver.5=e:1:2\nversion=6");
    let with_both = |me| {
        let mut election = Election::new(Sid(me), false, ElectionOptions::default(), &now);
        election.set_config(&now, Some(&next));
        election.start(1000, CANDIDATE);
        outputs(&mut election);
        election
    };
    // Server 5 is in a later round than server 1, holds more, and proposes no candidate.
    let mut first = with_both(1);
    first.notification(1000, Sid(5), notification(Looking, i64::MIN, CANDIDATE.zxid + 1, 3, 1));
    assert_eq!((first.round(), first.vote().leader), (3, Sid(1)));
    assert_eq!(sent(&mut first), [2, 5].map(|to| (to, Looking, 1, CANDIDATE.zxid, 3, 1)));
    // Its vote counts only in the proposed configuration.
    first.notification(1000, Sid(2), notification(Looking, 1, CANDIDATE.zxid, 3, 1));
    first.tick(1200);
    assert_eq!(elected(&mut first), None);
    first.notification(1200, Sid(5), notification(Looking, 1, CANDIDATE.zxid, 3, 1));
    first.tick(1400);
    assert_eq!(elected(&mut first), Some((Leading, 1)));
}

#[test]
fn a_server_without_weight_is_not_elected() {
    let config = config(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.3=0\nversion=5",
    );
    let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &config);
    election.start(1000, CANDIDATE);
    election.notification(1000, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 1, 1, 9));
    assert_eq!(election.vote().leader, Sid(1));
    // Server 3 has no weight, so server 1 needs server 2.
    election.notification(1000, Sid(3), notification(Looking, 1, CANDIDATE.zxid, 1, 1));
    assert_eq!(election.next_timer_ms(), Some(1200));
    election.tick(1200);
    assert_eq!(elected(&mut election), None);
    election.notification(1300, Sid(2), notification(Looking, 1, CANDIDATE.zxid, 1, 1));
    election.tick(1500);
    assert_eq!(elected(&mut election), Some((Leading, 1)));
}

#[test]
fn a_server_with_weight_in_the_proposed_configuration_may_be_elected() {
    let now = config(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.2=0\nversion=5",
    );
    for (next, leader) in [
        (Some("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.6=d:1:2\nversion=6"), 2),
        // In the proposed configuration, too, it has no weight or no vote.
        (
            Some(
                "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=1:2:3\nweight.2=0\n\
                 weight.3=2\nversion=6",
            ),
            1,
        ),
        (Some("server.1=a:1:2\nserver.2=b:1:2:observer\nserver.3=c:1:2\nversion=6"), 1),
        (None, 1),
    ] {
        let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &now);
        election.set_config(&now, next.map(config).as_ref());
        election.start(1000, CANDIDATE);
        election.notification(1000, Sid(2), notification(Looking, 2, CANDIDATE.zxid + 1, 1, 1));
        assert_eq!(election.vote().leader, Sid(leader), "{next:?}");
    }
}

#[test]
fn a_tie_goes_to_the_server_with_weight_in_the_active_configuration() {
    let now = config(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\ngroup.1=2:3\ngroup.2=1\nweight.3=0\n\
         version=5",
    );
    let next = config("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=6");
    for (me, was_unreachable) in [(2, false), (3, false), (2, true)] {
        let mut election = Election::new(Sid(me), false, ElectionOptions::default(), &now);
        election.set_config(&now, Some(&next));
        if was_unreachable {
            election.exclusions.record_unreachable(1000, Sid(me));
        }
        election.start(1000, CANDIDATE);
        election.notification(
            1000,
            Sid(5 - me),
            notification(Looking, 5 - me, CANDIDATE.zxid, 1, 1),
        );
        assert_eq!(election.vote().leader, Sid(2), "server {me}, {was_unreachable}");
    }
}

#[test]
fn a_newer_configuration_is_offered_while_looking() {
    let offer = |election: &mut Election, version: &str| {
        let text = format!("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion={version}");
        let message = encode_notification(Following, Sid(3), 0, 1, 1, &text);
        election.receive(1000, Sid(2), &message).expect("a message");
        outputs(election)
            .into_iter()
            .any(|output| matches!(output, ElectionOutput::NewerConfig { from: Sid(2), .. }))
    };
    let mut election = looking(1, CANDIDATE);
    assert!(!offer(&mut election, "5"));
    assert!(offer(&mut election, "6"));
    election.notification(1002, Sid(3), notification(Leading, 3, 0, 4, 1));
    assert_eq!(election.state(), Following);
    assert!(!offer(&mut election, "7"));
    assert!(election.receive(1000, Sid(2), &[0; 27]).is_err());
}

#[test]
fn a_configuration_in_a_vote_cannot_change_the_local_address() {
    let previous_process = "server.1=old-a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
    let without_us = "server.2=b:1:2\nserver.3=c:1:2";
    for (servers, state, leader, is_offered, is_heard) in [
        (previous_process, Looking, 2, false, false),
        (previous_process, Following, 1, false, false),
        (previous_process, Following, 3, false, true),
        (without_us, Looking, 2, false, true),
        (without_us, Following, 3, true, true),
    ] {
        let mut election = looking(1, CANDIDATE);
        outputs(&mut election);
        let text = format!("{servers}\nversion=6");
        let message = encode_notification(state, Sid(leader), CANDIDATE.zxid, 1, 1, &text);
        election.receive(1000, Sid(2), &message).expect("a message");
        let is_known = [Tally::Round, Tally::Decided]
            .iter()
            .any(|tally| election.records.vote(*tally, Sid(2)).is_some());
        let offered = outputs(&mut election)
            .iter()
            .any(|output| matches!(output, ElectionOutput::NewerConfig { .. }));
        assert_eq!((offered, is_known), (is_offered, is_heard), "{servers} {state}");
    }
}

#[test]
fn a_leader_with_a_quorum_of_its_own_configuration_is_joined() {
    let five = config(
        "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2\nserver.5=e:1:2\nversion=0",
    );
    let mut election = Election::new(Sid(3), false, ElectionOptions::default(), &five);
    election.start(1000, CANDIDATE);
    for from in [4, 5] {
        election.notification(1000, Sid(from), notification(Looking, 3, CANDIDATE.zxid, 1, 1));
    }
    assert_eq!(election.next_timer_ms(), Some(1200), "it would lead");
    for (from, state) in [(1, Following), (2, Leading)] {
        let message = encode_notification(
            state,
            Sid(2),
            CANDIDATE.zxid,
            4,
            2,
            "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nversion=0",
        );
        election.receive(1001, Sid(from), &message).expect("a message");
    }
    assert_eq!((elected(&mut election), election.round()), (Some((Following, 2)), 4));
}

#[test]
fn one_notification_per_server_is_queued_until_election_starts() {
    let mut election = Election::new(Sid(1), false, ElectionOptions::default(), &three());
    for round in 0..100 {
        election.notification(500, Sid(3), notification(Leading, 3, 0, round, 4));
        election.notification(500, Sid(2), notification(Following, 3, 0, round, 4));
    }
    assert_eq!((election.waiting.len(), outputs(&mut election).len()), (2, 0));
    election.start(1000, CANDIDATE);
    assert_eq!(elected(&mut election), Some((Following, 3)));
    // Nothing of the last role counts.
    election.stop();
    assert_eq!((election.state(), election.next_timer_ms()), (Looking, None));
    election.start(2000, CANDIDATE);
    assert_eq!(elected(&mut election), None);
}

#[test]
fn an_emptied_server_withdraws_the_vote_of_its_previous_process() {
    let mut election = looking(2, Candidate { zxid: 0, epoch: 0, has_gap: false });
    outputs(&mut election);
    election.notification(1010, Sid(3), notification(Looking, 2, CANDIDATE.zxid, 4, 1));
    assert_eq!(sent(&mut election), [1, 3].map(|to| (to, Looking, 2, 0, 5, 0)));
}

/// Its files were of an ensemble without writes. A voter that refuses them would never agree.
#[test]
fn an_emptied_server_withdraws_a_vote_that_has_only_an_epoch() {
    let mut election = looking(3, Candidate { zxid: 0, epoch: 0, has_gap: false });
    outputs(&mut election);
    election.notification(1010, Sid(1), notification(Looking, 3, 0, 7, 3));
    assert_eq!(sent(&mut election), [1, 2].map(|to| (to, Looking, 3, 0, 8, 0)));
}

/// Returns the notification of a voter whose static list has the servers 1 to `count`.
fn with_list_of(count: i64, notification: Notification) -> Notification {
    let lines: String = (1..=count).map(|id| format!("server.{id}=h{id}:1:2\n")).collect();
    Notification { config: Some(Ok(config(&format!("{lines}version=5")))), ..notification }
}

#[test]
fn a_quorum_waits_only_if_the_other_list_has_a_quorum_without_it() {
    for (state, count, epoch, waits) in [
        (Following, 5, 1, true),
        (Looking, 5, 1, true),
        (Following, 5, 0, false),
        (Following, 4, 1, false),
    ] {
        // The other list is heard before the quorum forms, or during the final wait.
        for order in [[3, 2], [2, 3]] {
            let mut election = looking(1, CANDIDATE);
            for from in order {
                let vote = match from {
                    2 => notification(Looking, 2, CANDIDATE.zxid, 1, 1),
                    _ => with_list_of(count, notification(state, count, 0, 1, epoch)),
                };
                election.notification(1010, Sid(from), vote);
            }
            election.set_disconnected(Sid(3), true);
            election.tick(60_000);

            assert_eq!(elected(&mut election).is_none(), waits, "{state} {count} {epoch}");
        }
    }
}

#[test]
fn the_wait_for_another_list_ends_with_a_counted_vote_of_its_voter() {
    let mut election = looking(1, CANDIDATE);
    election.notification(1010, Sid(3), with_list_of(5, notification(Following, 5, 0, 1, 1)));
    election.notification(1010, Sid(2), notification(Looking, 2, CANDIDATE.zxid, 4, 1));
    let obstacle = crate::interface::waiting::Obstacle::OtherList { voter: Sid(3), leader: Sid(5) };
    assert_eq!(election.obstacle(), Some(obstacle));

    // Server 2 has not heard server 3, and server 3 restarts in an earlier round.
    election.notification(1020, Sid(2), notification(Leading, 2, CANDIDATE.zxid, 4, 1));
    election.notification(1030, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 1, 1, 1));
    election.tick(5000);
    assert_eq!(elected(&mut election), None);

    election.notification(5010, Sid(3), notification(Looking, 3, CANDIDATE.zxid + 1, 4, 1));
    election.tick(5210);
    assert_eq!(elected(&mut election), Some((Following, 3)));
}
