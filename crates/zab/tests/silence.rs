//! Three peers on an ideal network, in which directions can be muted and members can stand still:
//! who is left, by whom, and what a hand-over does.

use bytes::Bytes;
#[cfg(debug_assertions)]
use oxkeeper_proto::mutant::{self, Mutant};
use oxkeeper_zab::{
    ClientEvent, Config, Departure, DiskStep, Durable, ElectionCause, Input, LinkId, Member,
    Output, PacketKind, Peer, PeerOptions, PeerStep, Role, Sid,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const TICK_MS: u64 = 1000;
const SYNC_LIMIT: u32 = 20;
const INTERVAL_MS: u64 = 10;

/// One end of a link.
type End = (usize, LinkId);

struct World {
    peers: Vec<Peer>,
    now_ms: u64,
    listens: [bool; 3],
    links: BTreeMap<End, End>,
    next_link: u64,
    /// Directions in which nothing arrives.
    muted: BTreeSet<(usize, usize)>,
    /// Members that do not run.
    asleep: BTreeSet<usize>,
    /// What waits for each member.
    inputs: [VecDeque<Input>; 3],
    /// The member that says as little as Java's.
    java: Option<usize>,
}

impl World {
    /// Returns an ensemble in which member 2 leads.
    fn new(java: Option<usize>) -> Self {
        let config = Config::majority(
            (1..=3).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888))).collect(),
        );
        let peer = |sid| {
            let options = PeerOptions {
                tick_ms: TICK_MS,
                sync_limit: SYNC_LIMIT,
                ..PeerOptions::new(Sid(sid))
            };
            Peer::member(options, config.clone(), Durable::default(), 0)
        };
        let mut world = Self {
            peers: (1..=3).map(peer).collect(),
            now_ms: 0,
            listens: [false; 3],
            links: BTreeMap::new(),
            next_link: 1,
            muted: BTreeSet::new(),
            asleep: BTreeSet::new(),
            inputs: Default::default(),
            java,
        };
        world.run(3000);
        assert_eq!(world.roles(), [Role::Following, Role::Following, Role::Leading]);
        world
    }

    fn roles(&self) -> Vec<Role> {
        self.peers
            .iter()
            .map(|peer| if peer.is_serving() { peer.role() } else { Role::Looking })
            .collect()
    }

    /// How often each member has found a leader for this reason.
    fn found_after(&self, cause: ElectionCause) -> Vec<u64> {
        self.peers.iter().map(|peer| peer.counts().found_after[cause as usize]).collect()
    }

    fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms {
            self.now_ms += INTERVAL_MS;
            self.exchange();
            for at in 0..3 {
                if !self.asleep.contains(&at)
                    && self.peers[at].next_timer_ms().is_some_and(|due_ms| due_ms <= self.now_ms)
                {
                    self.peers[at].handle(self.now_ms, Input::Tick);
                }
            }
            self.exchange();
        }
    }

    /// Delivers everything until nothing is on its way.
    fn exchange(&mut self) {
        loop {
            let mut is_idle = true;
            for at in (0..3).filter(|at| !self.asleep.contains(at)).collect::<Vec<_>>() {
                while let Some(output) = self.peers[at].poll() {
                    is_idle = false;
                    self.carry_out(at, output);
                }
                if let Some(input) = self.inputs[at].pop_front() {
                    is_idle = false;
                    self.peers[at].handle(self.now_ms, input);
                }
            }
            if is_idle {
                return;
            }
        }
    }

    fn carry_out(&mut self, at: usize, output: Output) {
        match output {
            Output::Append { zxid, .. } => {
                self.inputs[at].push_back(Input::LogSynced { through: zxid })
            }
            Output::Disk(DiskStep::Barrier(step)) => {
                self.inputs[at].push_back(Input::Done { step })
            }
            Output::Client(ClientEvent::Ping { zxid }) => self.peers[at].answer_ping(zxid, &[]),
            Output::Peer(PeerStep::Notify { to, message }) => {
                let to = to.0 as usize - 1;
                self.send(at, to, Input::Notification { from: Sid(at as i64 + 1), message });
            }
            Output::Peer(PeerStep::Listen { on, .. }) => self.listens[at] = on,
            Output::Peer(PeerStep::Dial { link, leader, .. }) => {
                let to = leader.0 as usize - 1;
                if !self.listens[to] || self.is_muted(at, to) || self.is_muted(to, at) {
                    return self.inputs[at].push_back(Input::LinkDown { link });
                }
                let other = LinkId(self.next_link);
                self.next_link += 1;
                self.links.extend([((at, link), (to, other)), ((to, other), (at, link))]);
                self.inputs[to].push_back(Input::LinkUp { link: other });
                self.inputs[at].push_back(Input::LinkUp { link });
            }
            Output::Peer(PeerStep::Send { link, mut packet }) => {
                let Some((to, link)) = self.links.get(&(at, link)).copied() else { return };
                if self.java == Some(at) && packet.kind == PacketKind::FOLLOWERINFO {
                    packet.data = packet.data.map(|data| data.slice(..20));
                }
                self.send(at, to, Input::Packet { link, packet });
            }
            Output::Peer(PeerStep::Close { link }) => {
                if let Some((to, other)) = self.links.remove(&(at, link)) {
                    self.links.remove(&(to, other));
                    self.send(at, to, Input::LinkDown { link: other });
                }
            }
            Output::Peer(PeerStep::Synchronise { .. }) => {
                unreachable!("all histories are in memory")
            }
            _ => {}
        }
    }

    fn is_muted(&self, from: usize, to: usize) -> bool {
        self.muted.contains(&(from, to))
    }

    fn send(&mut self, from: usize, to: usize, input: Input) {
        if !self.is_muted(from, to) {
            self.inputs[to].push_back(input);
        }
    }

    fn propose(&mut self, at: usize) {
        let zxid = self.peers[at].next_zxid();
        self.peers[at]
            .handle(self.now_ms, Input::Propose { zxid, payload: Bytes::from_static(&[0; 40]) });
    }
}

#[test]
fn a_leader_that_nobody_hears_is_left_within_a_second() {
    for muted in [&[(2, 0), (2, 1)][..], &[(0, 2), (1, 2)], &[(2, 0), (2, 1), (0, 2), (1, 2)]] {
        let mut world = World::new(None);
        world.muted.extend(muted);
        world.run(1000);
        assert_eq!(world.roles()[..2], [Role::Following, Role::Leading], "{muted:?}");
    }
    let mut world = World::new(None);
    world.asleep.insert(2);
    world.run(1000);
    assert_eq!(world.roles()[..2], [Role::Following, Role::Leading], "its process is stopped");
    world.asleep.clear();
    world.run(2000);
    assert_eq!(
        world.roles(),
        [Role::Following, Role::Leading, Role::Following],
        "it finds that out and joins"
    );
}

#[test]
fn one_bad_link_or_a_short_pause_elects_nobody() {
    let serving = [Role::Following, Role::Following, Role::Leading];
    for muted in [&[(2, 0)][..], &[(0, 2)], &[(2, 0), (0, 2)]] {
        let mut world = World::new(None);
        world.muted.extend(muted);
        world.run(10_000);
        assert_eq!(
            (world.roles(), world.found_after(ElectionCause::Silence)),
            (serving.to_vec(), vec![0; 3]),
            "{muted:?}"
        );
    }
    for asleep in [&[2][..], &[0], &[0, 1], &[0, 1, 2]] {
        let mut world = World::new(None);
        for _ in 0..10 {
            world.asleep.extend(asleep);
            world.run(500);
            world.asleep.clear();
            world.run(300);
        }
        assert_eq!(
            (world.roles(), world.found_after(ElectionCause::Silence)),
            (serving.to_vec(), vec![0; 3]),
            "{asleep:?}"
        );
    }
}

#[test]
fn a_standstill_of_all_members_elects_nobody() {
    let mut world = World::new(None);
    world.now_ms += 10_000;
    world.run(3000);
    assert_eq!(world.roles(), [Role::Following, Role::Following, Role::Leading]);
    assert_eq!(world.found_after(ElectionCause::Silence), [0; 3]);
}

#[test]
#[cfg(debug_assertions)]
fn the_mutant_of_standstills_is_found() {
    let [(bug, _)] = Mutant::OF_STANDSTILLS else { panic!("each needs a test") };
    mutant::select(Some(*bug));
    let outcome = std::panic::catch_unwind(a_standstill_of_all_members_elects_nobody);
    mutant::select(None);
    assert!(outcome.is_err(), "{bug:?}");
}

#[test]
fn with_a_voter_of_javas_the_waits_are_those_of_java() {
    let mut world = World::new(Some(0));
    world.asleep.insert(2);
    world.run(u64::from(SYNC_LIMIT - 1) * TICK_MS);
    assert_eq!(world.roles()[..2], [Role::Following, Role::Following]);
    world.asleep.clear();
    world.run(2000);
    assert_eq!(world.roles(), [Role::Following, Role::Following, Role::Leading]);
}

#[test]
fn a_leader_hands_over_when_everything_is_committed() {
    let departures = [Departure::Follow, Departure::Stop];
    for (departure, to) in departures
        .into_iter()
        .flat_map(|departure| [None, Some(Sid(1)), Some(Sid(2))].map(|to| (departure, to)))
    {
        let mut world = World::new(None);
        world.propose(2);
        world.peers[2].handle(world.now_ms, Input::HandOver { departure, to });
        assert!(world.peers[2].is_handing_over(), "a proposal is not committed");
        world.run(INTERVAL_MS);
        let found = world.roles().iter().position(|role| *role == Role::Leading);
        let leader = found.unwrap_or_else(|| panic!("{departure:?} {to:?}: {:?}", world.roles()));
        assert!(
            leader != 2 && to.is_none_or(|to| to == Sid(leader as i64 + 1)),
            "{departure:?} {to:?}: {leader} leads"
        );
        let mut roles = [Role::Following; 3];
        roles[leader] = Role::Leading;
        if departure == Departure::Stop {
            roles[2] = Role::Looking;
        }
        assert_eq!(world.roles(), roles, "{departure:?} {to:?}");
        assert!(
            world.peers.iter().all(|peer| peer.last_committed() == world.peers[0].last_committed())
        );
        assert_eq!(world.found_after(ElectionCause::HandOver)[..2], [1, 1]);
        world.run(5000);
        assert_eq!(world.roles(), roles, "and so it stays");
    }
}

#[test]
fn a_follower_may_ask_to_lead() {
    let mut world = World::new(None);
    assert!(world.peers[0].may_hand_over(Some(Sid(1))) && !world.peers[0].may_hand_over(None));
    world.peers[0]
        .handle(world.now_ms, Input::HandOver { departure: Departure::Follow, to: Some(Sid(1)) });
    world.run(INTERVAL_MS);
    assert_eq!(world.roles(), [Role::Leading, Role::Following, Role::Following]);

    let world = World::new(Some(1));
    assert!(!world.peers[0].may_hand_over(Some(Sid(1))), "Java's server would not follow");
}

/// The successor has died, or cannot be reached: an election follows.
#[test]
fn a_hand_over_to_nobody_costs_an_election() {
    let mut world = World::new(None);
    world.peers[2].handle(world.now_ms, Input::HandOver { departure: Departure::Follow, to: None });
    world.asleep.insert(1);
    world.run(5000);
    assert_eq!((world.roles()[0], world.roles()[2]), (Role::Following, Role::Leading));
}
