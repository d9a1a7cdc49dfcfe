//! Peers, usually three, on a network with one-way partitions, delay and process pauses.

use bytes::Bytes;
use oxkeeper_zab::packet::LeaderFlags;
use oxkeeper_zab::{
    ClientEvent, Config, DiskStep, DurableState, ElectionCause, Input, LeaseMessage, LinkId,
    Member, Output, Packet, PacketKind, Peer, PeerOptions, PeerState, PeerStep, Role, Sid,
    encode_notification,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) const TICK_MS: u64 = 1000;
pub(crate) const SYNC_LIMIT: u32 = 20;
pub(crate) const INTERVAL_MS: u64 = 10;

/// One end of a link.
type End = (usize, LinkId);

pub(crate) struct Cluster {
    pub peers: Vec<Peer>,
    pub now_ms: u64,
    pub listens: Vec<bool>,
    /// Members whose quorum port drops new connections.
    pub blocked: BTreeSet<usize>,
    /// The member that can still connect to them.
    pub exempt: Option<usize>,
    /// The member whose quorum port is behind a proxy that accepts connections and closes them.
    pub proxied: Option<usize>,
    links: BTreeMap<End, End>,
    next_link: u64,
    /// Directions in which nothing arrives.
    pub muted: BTreeSet<(usize, usize)>,
    /// Whether a firewall drops the heartbeats on the election connections.
    pub drops_heartbeats: bool,
    /// How many lease grants have used a quorum connection.
    pub link_grants: usize,
    /// Members that do not run.
    pub paused: BTreeSet<usize>,
    /// What waits for each member.
    inputs: Vec<VecDeque<Input>>,
    /// The member that says as little as Java's.
    java: Option<usize>,
    pub dies_when_named: bool,
    /// Half a round trip.
    pub delay_ms: u64,
    /// The further delay of some members' links. Between two of them, the longer one counts.
    pub distant: BTreeMap<usize, u64>,
    /// How long a quorum connection takes to authenticate.
    pub handshake_ms: u64,
    /// Directions in which a PROPOSAL blocks its connection permanently.
    pub black_holes: BTreeSet<(usize, usize)>,
    stalled: BTreeSet<End>,
    /// Members whose log is not synced.
    pub hung_disks: BTreeSet<usize>,
    /// Whether members report their sessions only in reply to a PING.
    pub waits_for_pings: bool,
    /// Whether a learner may need a snapshot.
    pub sends_snapshots: bool,
    /// The digest of each member's tree.
    pub digests: Vec<u64>,
    /// Messages with their receivers, by time of arrival.
    in_transit: BTreeMap<u64, Vec<(usize, Message)>>,
}

enum Message {
    Input(Input),
    Heartbeat(usize, LeaseMessage),
}

pub(crate) fn three_voters() -> Config {
    Config::majority(
        (1..=3).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888))).collect(),
    )
}

/// Returns the options of a server that founds an ensemble with any quorum.
pub(crate) fn pseudo_cluster_options(me: i64) -> PeerOptions {
    PeerOptions { bootstrap_timeout_ms: Some(0), ..PeerOptions::new(Sid(me)) }
}

impl Cluster {
    /// Returns an ensemble in which member 2 leads.
    pub(crate) fn new(java: Option<usize>) -> Self {
        Self::with_config(&three_voters(), java)
    }

    pub(crate) fn with_config(config: &Config, java: Option<usize>) -> Self {
        let peer = |sid| {
            let options = PeerOptions {
                tick_ms: TICK_MS,
                sync_limit: SYNC_LIMIT,
                init_limit: 2 * SYNC_LIMIT,
                ..PeerOptions::new(Sid(sid))
            };
            Peer::member(options, config.clone(), DurableState::default(), 0)
        };
        let mut cluster = Self::from_peers((1..=3).map(peer).collect());
        cluster.java = java;
        cluster.run(3000);
        assert_eq!(cluster.roles(), [Role::Following, Role::Following, Role::Leading]);
        cluster
    }

    /// Returns peers that have not exchanged a message yet.
    pub(crate) fn from_peers(peers: Vec<Peer>) -> Self {
        Self {
            now_ms: 0,
            listens: vec![false; peers.len()],
            blocked: BTreeSet::new(),
            exempt: None,
            proxied: None,
            links: BTreeMap::new(),
            next_link: 1,
            muted: BTreeSet::new(),
            drops_heartbeats: false,
            link_grants: 0,
            paused: BTreeSet::new(),
            inputs: peers.iter().map(|_| VecDeque::new()).collect(),
            java: None,
            dies_when_named: false,
            delay_ms: 0,
            distant: BTreeMap::new(),
            handshake_ms: 0,
            black_holes: BTreeSet::new(),
            stalled: BTreeSet::new(),
            waits_for_pings: false,
            sends_snapshots: false,
            hung_disks: BTreeSet::new(),
            digests: vec![0; peers.len()],
            in_transit: BTreeMap::new(),
            peers,
        }
    }

    pub(crate) fn roles(&self) -> Vec<Role> {
        self.peers
            .iter()
            .map(|peer| if peer.is_serving() { peer.role() } else { Role::Looking })
            .collect()
    }

    /// How often each member has found a leader for this reason.
    pub(crate) fn leaders_found_by_cause(&self, cause: ElectionCause) -> Vec<u64> {
        self.peers.iter().map(|peer| peer.counts().leaders_found_by_cause[cause as usize]).collect()
    }

    pub(crate) fn run(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms {
            self.now_ms += INTERVAL_MS;
            self.exchange_heartbeats();
            self.exchange();
            for at in 0..self.peers.len() {
                if !self.paused.contains(&at)
                    && self.peers[at].next_timer_ms().is_some_and(|due_ms| due_ms <= self.now_ms)
                {
                    self.peers[at].handle(self.now_ms, Input::Tick);
                }
            }
            self.exchange();
        }
    }

    /// Exchanges the heartbeats and probes of the election connections.
    fn exchange_heartbeats(&mut self) {
        for (to, message) in self.in_transit.remove(&self.now_ms).unwrap_or_default() {
            self.deliver_after(0, to, message);
        }
        for at in (0..self.peers.len()).filter(|at| !self.paused.contains(at)).collect::<Vec<_>>() {
            for heartbeat in self.peers[at].leases().tick(self.now_ms) {
                self.send_heartbeat(at, heartbeat);
            }
        }
    }

    fn send_heartbeat(&mut self, from: usize, heartbeat: LeaseMessage) {
        let to = heartbeat.to().0 as usize - 1;
        if !self.is_muted(from, to) && !self.paused.contains(&to) && !self.drops_heartbeats {
            self.deliver_after(
                self.delay_between(from, to),
                to,
                Message::Heartbeat(from, heartbeat),
            );
        }
    }

    fn deliver_after(&mut self, ms: u64, to: usize, message: Message) {
        assert!(ms.is_multiple_of(INTERVAL_MS));
        match message {
            _ if ms > 0 => self.in_transit.entry(self.now_ms + ms).or_default().push((to, message)),
            Message::Input(input) => self.inputs[to].push_back(input),
            Message::Heartbeat(from, heartbeat) => {
                let sender = Sid(from as i64 + 1);
                let reply =
                    self.peers[to].leases().handle_heartbeat(self.now_ms, sender, heartbeat);
                if let Some(reply) = reply {
                    self.send_heartbeat(to, reply);
                }
            }
        }
    }

    /// Delivers everything until nothing is on its way.
    fn exchange(&mut self) {
        loop {
            let mut is_idle = true;
            for at in
                (0..self.peers.len()).filter(|at| !self.paused.contains(at)).collect::<Vec<_>>()
            {
                while let Some(output) = self.peers[at].poll() {
                    is_idle = false;
                    self.execute(at, output);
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

    fn execute(&mut self, at: usize, output: Output) {
        match output {
            Output::Append { zxid, .. } if !self.hung_disks.contains(&at) => {
                self.inputs[at].push_back(Input::LogSynced { through: zxid })
            }
            Output::Disk(DiskStep::Barrier(step)) => {
                self.inputs[at].push_back(Input::Done { step })
            }
            Output::ReadDigest { zxid } => {
                self.inputs[at].push_back(Input::Digest { zxid, digest: self.digests[at] })
            }
            Output::Disk(DiskStep::InstallSnapshot(_)) => {
                let leader = self.peers[at].upstream().expect("a learner");
                self.digests[at] = self.digests[leader.0 as usize - 1];
                self.inputs[at].push_back(Input::Mismatch(None));
            }
            Output::Client(ClientEvent::Ping { zxid }) => self.peers[at].answer_ping(zxid, &[]),
            Output::Client(ClientEvent::SessionReportDue) if !self.waits_for_pings => {
                self.peers[at].report_sessions(&[])
            }
            Output::Peer(PeerStep::Notify { to, message }) => {
                let to = to.0 as usize - 1;
                self.send(at, to, Input::Notification { from: Sid(at as i64 + 1), message });
            }
            Output::Peer(PeerStep::Listen { on, .. }) => self.listens[at] = on,
            Output::Peer(PeerStep::Dial { link, leader, .. }) => {
                let to = leader.0 as usize - 1;
                if self.blocked.contains(&to) && self.exempt != Some(at) {
                    return;
                }
                if self.proxied == Some(to) {
                    let inputs = [Input::LinkUp { link }, Input::LinkDown { link }];
                    return self.inputs[at].extend(inputs);
                }
                if !self.listens[to] || self.is_muted(at, to) || self.is_muted(to, at) {
                    return self.inputs[at].push_back(Input::LinkDown { link });
                }
                let other = LinkId(self.next_link);
                self.next_link += 1;
                self.links.extend([((at, link), (to, other)), ((to, other), (at, link))]);
                self.inputs[at].push_back(Input::Progress { link });
                for (end, link) in [(to, other), (at, link)] {
                    self.deliver_after(
                        self.handshake_ms,
                        end,
                        Message::Input(Input::LinkUp { link }),
                    );
                }
            }
            Output::Peer(PeerStep::Send { link, mut packet }) => {
                let Some((to, link)) = self.links.get(&(at, link)).copied() else { return };
                if self.java == Some(at) && packet.kind == PacketKind::FOLLOWERINFO {
                    packet.data = packet.data.map(|data| data.slice(..20));
                }
                if self.dies_when_named && packet.kind == PacketKind::PING {
                    let named =
                        LeaderFlags::decode(packet.data.as_deref()).and_then(|it| it.successor);
                    self.paused.extend(named.map(|sid| sid.0 as usize - 1));
                }
                if packet.kind == PacketKind::BEAT && self.peers[at].role() == Role::Leading {
                    self.link_grants += 1;
                }
                if packet.kind == PacketKind::PROPOSAL && self.black_holes.contains(&(at, to)) {
                    self.stalled.insert((to, link));
                }
                if !self.stalled.contains(&(to, link)) {
                    self.send(at, to, Input::Packet { link, packet });
                }
            }
            Output::Peer(PeerStep::Close { link }) => {
                if let Some((to, other)) = self.links.remove(&(at, link)) {
                    self.links.remove(&(to, other));
                    if !self.stalled.contains(&(to, other)) {
                        self.send(at, to, Input::LinkDown { link: other });
                    }
                }
            }
            Output::Peer(PeerStep::Synchronise { link, job }) => {
                assert!(self.sends_snapshots, "all histories are in memory");
                let (to, link) = self.links[&(at, link)];
                let packet =
                    Packet { data: job.epoch_starts, ..Packet::new(PacketKind::SNAP, job.through) };
                self.send(at, to, Input::Packet { link, packet });
                self.send(at, to, Input::SnapshotReceived { link });
            }
            _ => {}
        }
    }

    fn delay_between(&self, a: usize, b: usize) -> u64 {
        self.delay_ms + self.distant.get(&a).max(self.distant.get(&b)).unwrap_or(&0)
    }

    fn is_muted(&self, from: usize, to: usize) -> bool {
        self.muted.contains(&(from, to))
    }

    fn send(&mut self, from: usize, to: usize, input: Input) {
        if !self.is_muted(from, to) {
            self.deliver_after(self.delay_between(from, to), to, Message::Input(input));
        }
    }

    /// Tells a member that a part of a packet has arrived on each of its links.
    pub(crate) fn receive_partial_packet(&mut self, at: usize) {
        for (_, link) in self.links.keys().filter(|(end, _)| *end == at) {
            self.inputs[at].push_back(Input::Progress { link: *link });
        }
    }

    /// Lets nothing arrive any more on a member's present links. New links work.
    pub(crate) fn stall_links_to(&mut self, at: usize) {
        self.stalled.extend(self.links.keys().filter(|(end, _)| *end == at));
    }

    /// Resets the quorum connections of one member.
    pub(crate) fn reset_links_of(&mut self, at: usize) {
        self.links.retain(|&(end, link), (other, _)| {
            let is_reset = end == at || *other == at;
            self.inputs[end].extend(is_reset.then_some(Input::LinkDown { link }));
            !is_reset
        });
    }

    pub(crate) fn reset_links(&mut self) {
        for (at, link) in std::mem::take(&mut self.links).into_keys() {
            self.inputs[at].push_back(Input::LinkDown { link });
        }
    }

    /// Gives a member the vote of another one for itself, in a later round.
    pub(crate) fn vote_again(&mut self, from: usize, to: usize) {
        let (sid, config) = (Sid(from as i64 + 1), self.peers[from].config().to_text());
        let message = encode_notification(PeerState::Looking, sid, 0, 9, 1, &config);
        self.peers[to].handle(self.now_ms, Input::Notification { from: sid, message });
    }

    pub(crate) fn propose(&mut self, at: usize) {
        let zxid = self.peers[at].next_zxid();
        self.peers[at]
            .handle(self.now_ms, Input::Propose { zxid, payload: Bytes::from_static(&[0; 40]) });
    }
}
