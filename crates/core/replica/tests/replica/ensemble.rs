//! An ensemble of three members in one thread, without files. Packets arrive at once; tests can
//! stall a member or its log and set its clock.

mod clickhouse;

use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_proto::acl::{open, to_records};
use oxkeeper_proto::records::{
    ConnectRequest, CreateRequest, GetDataRequest, ReplyHeader, RequestHeader, SetDataRequest,
};
use oxkeeper_proto::{OpCode, Reader, Record, SessionId, Zxid};
use oxkeeper_replica::core::sessions::SessionReportCounter;
use oxkeeper_replica::core::{Core, CoreOptions, Input, LocalSessions, Output, SliceLimits};
use oxkeeper_replica::execution::apply::{Commit, apply};
use oxkeeper_replica::execution::inbox::{FrontShared, Item, Service};
use oxkeeper_replica::front::{ConnectionOutputs, Front, FrontOptions};
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::packet::decode_closed;
use oxkeeper_zab::{
    AfterTransfer, Config, DiskStep, DurableState, LinkId, Packet, PacketKind, Peer, PeerOptions,
    PeerStep, Role, Sid,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

pub(crate) const TICK_MS: u64 = 2000;
const STEP_MS: u64 = 50;
const MAX_LENGTH: i32 = 1 << 20;

/// The output buffers of a member's clients.
#[derive(Default)]
struct Sockets {
    out: Vec<Vec<u8>>,
    closed: Vec<u32>,
}

impl ConnectionOutputs for Sockets {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        if self.out.len() <= slot as usize {
            self.out.resize(slot as usize + 1, Vec::new());
        }
        &mut self.out[slot as usize]
    }
    fn close(&mut self, slot: u32) {
        self.closed.push(slot);
    }
    fn resume(&mut self, _slot: u32) {}
}

/// Input that waits for a stalled member.
enum QueuedInput {
    Core(Input),
    Frame(u32, Vec<u8>),
    Disconnected(u32),
}

pub(crate) struct Member {
    pub tree: Tree,
    core: Core,
    front: Front,
    shared: Arc<FrontShared>,
    schemes: Arc<Schemes>,
    limits: Arc<Limits>,
    reports: Arc<SessionReportCounter>,
    sockets: Sockets,
    commits: Vec<Commit>,
    offset_ms: u64,
    is_listening: bool,
    paused_since_ms: Option<u64>,
    queued_inputs: VecDeque<QueuedInput>,
    /// Whether its log is stalled. Writes become durable with [`Ensemble::resume_log`].
    pub is_log_stalled: bool,
    /// Whether its front leaves the inbox alone.
    is_front_busy: bool,
    /// Whether its commits wait, as behind a long DIFF.
    is_applier_busy: bool,
    unsynced: Vec<Input>,
    /// The zxids in its log.
    pub logged: Vec<Zxid>,
    /// The transactions of these zxids.
    payloads: Vec<bytes::Bytes>,
}

/// A client's connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    pub member: usize,
    slot: u32,
    pub session: SessionId,
}

type PacketMutator = Box<dyn FnMut(&mut Packet)>;

pub(crate) struct Ensemble {
    pub members: Vec<Member>,
    pub now_ms: u64,
    /// The ends of each link.
    links: BTreeMap<(usize, LinkId), (usize, LinkId)>,
    next_link: u64,
    /// What is on its way, in order.
    deliveries: VecDeque<(usize, QueuedInput)>,
    is_delivering: bool,
    /// Changes packets of the leader.
    pub mutate_packet: Option<PacketMutator>,
    /// The members that have closed a link, and how many transactions they had logged then.
    pub closed_links: Vec<(usize, usize)>,
    /// The sessions of all CLOSED packets.
    pub listed_as_closed: Vec<SessionId>,
}

impl Ensemble {
    /// Starts three members with these clock offsets and elects a leader.
    pub(crate) fn new(offsets_ms: [u64; 3]) -> Self {
        Self::with(offsets_ms, LocalSessions::Off)
    }

    pub(crate) fn with(offsets_ms: [u64; 3], local_sessions: LocalSessions) -> Self {
        Self::of((0..3).map(|at| member(at, offsets_ms[at], local_sessions, |_, _| {})).collect())
    }

    fn of(members: Vec<Member>) -> Self {
        let mut ensemble = Self {
            members,
            now_ms: 1_000_000,
            links: BTreeMap::new(),
            next_link: 1,
            deliveries: VecDeque::new(),
            is_delivering: false,
            mutate_packet: None,
            closed_links: Vec::new(),
            listed_as_closed: Vec::new(),
        };
        for (at, peer) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            ensemble.handle(at, Input::ElectionLink { peer: Sid(peer + 1), is_up: true });
        }
        for _ in 0..1000 {
            ensemble.advance(STEP_MS);
            if ensemble.is_serving() {
                return ensemble;
            }
        }
        panic!("no leader has been elected");
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.members.iter().all(|member| {
            member.core.peer().role() == Role::Leading || member.core.peer().is_serving()
        })
    }

    pub(crate) fn role(&self, at: usize) -> Role {
        self.members[at].core.peer().role()
    }

    pub(crate) fn leader(&self) -> usize {
        (0..3).find(|at| self.role(*at) == Role::Leading).expect("a leader")
    }

    pub(crate) fn followers(&self) -> [usize; 2] {
        let leader = self.leader();
        [(leader + 1) % 3, (leader + 2) % 3]
    }

    fn now(&self, at: usize) -> Now {
        Now {
            mono_ms: self.now_ms + self.members[at].offset_ms,
            wall_ms: 1_700_000_000_000 + self.now_ms as i64,
        }
    }

    /// Advances the clocks and lets running members handle their timers.
    pub(crate) fn advance(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.now_ms < end_ms {
            self.now_ms = end_ms.min(self.now_ms + STEP_MS);
            for at in 0..3 {
                if self.members[at].paused_since_ms.is_none() {
                    self.exchange_heartbeats(at);
                    self.handle(at, Input::Tick);
                }
            }
        }
    }

    /// Sends a member's heartbeats and probes over the election connections.
    fn exchange_heartbeats(&self, from: usize) {
        let leases = |at: usize| self.members[at].core.peer().leases();
        let deliver = |from: usize, to: usize, heartbeat| {
            leases(to).handle_heartbeat(self.now(to).mono_ms, Sid(from as i64 + 1), heartbeat)
        };
        for heartbeat in leases(from).tick(self.now(from).mono_ms) {
            let to = heartbeat.to().0 as usize - 1;
            if self.members[to].paused_since_ms.is_none()
                && let Some(reply) = deliver(from, to, heartbeat)
            {
                deliver(to, from, reply);
            }
        }
    }

    /// Stalls a member.
    pub(crate) fn pause(&mut self, at: usize) {
        self.members[at].paused_since_ms = Some(self.now(at).mono_ms);
    }

    /// Resumes a stalled member, which reads its input. That of the client `later` comes last.
    pub(crate) fn resume(&mut self, at: usize, later: Option<Client>) {
        let Some(since_ms) = self.members[at].paused_since_ms.take() else { return };
        self.handle(at, Input::Stalled { since_ms });
        let is_later = |queued_inputs: &QueuedInput| matches!((queued_inputs, later), (QueuedInput::Frame(slot, _) | QueuedInput::Disconnected(slot), Some(later)) if *slot == later.slot);
        let (last, first): (Vec<QueuedInput>, Vec<QueuedInput>) =
            std::mem::take(&mut self.members[at].queued_inputs).into_iter().partition(is_later);
        first.into_iter().chain(last).for_each(|queued_inputs| self.deliver(at, queued_inputs));
    }

    /// Lets all members keep their clients over elections.
    pub(crate) fn keep_clients(&mut self) {
        for at in 0..3 {
            let now = self.now(at);
            self.members[at].core.keep_clients(now, 100 * TICK_MS);
        }
    }

    /// Sets how much all members do at a time.
    pub(crate) fn set_slice_limits(&mut self, slices: SliceLimits) {
        self.members.iter_mut().for_each(|member| member.core.set_slice_limits(slices));
    }

    /// Kills a member. The others notice it by their links.
    pub(crate) fn kill(&mut self, at: usize) {
        self.pause(at);
        self.members[at].is_listening = false;
        let ends: Vec<(usize, LinkId)> =
            self.links.iter().filter(|((from, _), _)| *from == at).map(|(_, to)| *to).collect();
        self.links.retain(|(from, _), (to, _)| *from != at && *to != at);
        for (to, link) in ends {
            self.queued_inputs(to, QueuedInput::Core(Input::LinkDown { link }));
        }
        for other in (0..3).filter(|other| *other != at) {
            self.queued_inputs(
                other,
                QueuedInput::Core(Input::ElectionLink { peer: Sid(at as i64 + 1), is_up: false }),
            );
        }
    }

    /// Asks a leader to transfer its leadership and become a follower.
    pub(crate) fn transfer_leadership(&mut self, at: usize) {
        self.handle(at, Input::TransferLeadership { departure: AfterTransfer::Follow, to: None });
    }

    /// Resets the links of a member. What stalled members have not read of them is lost.
    pub(crate) fn reset_links(&mut self, at: usize) {
        let links: Vec<_> = self
            .links
            .iter()
            .filter(|((from, _), _)| *from == at)
            .map(|(end, other)| [*other, *end])
            .collect();
        for (member, number) in links.into_iter().flatten() {
            self.links.remove(&(member, number));
            self.members[member].queued_inputs.retain(
                |queued_inputs| !matches!(queued_inputs, QueuedInput::Core(Input::Packet { link, .. }) if *link == number),
            );
            self.queued_inputs(member, QueuedInput::Core(Input::LinkDown { link: number }));
        }
    }

    /// Waits until all other members serve again.
    pub(crate) fn wait_for_leader_after(&mut self, dead: usize) {
        for _ in 0..1000 {
            self.advance(STEP_MS);
            if (0..3).filter(|at| *at != dead).all(|at| self.members[at].core.peer().is_serving()) {
                return;
            }
        }
        panic!("no leader has been elected");
    }

    /// Returns how many requests of a member's clients were resubmitted to another leader.
    pub(crate) fn resubmitted_count(&self, at: usize) -> u64 {
        self.members[at].core.counts().resubmitted
    }

    /// Returns how many session reports a learner has sent.
    pub(crate) fn session_reports(&self, at: usize) -> u32 {
        self.members[at].reports.count()
    }

    pub(crate) fn is_expiry_waiting(&self, at: usize) -> bool {
        self.members[at].core.is_expiry_waiting()
    }

    /// Returns until when the learners' leases protect a session, on the leader's clock.
    pub(crate) fn earliest_expiry_ms(&self, session: SessionId) -> u64 {
        let core = &self.members[self.leader()].core;
        let known = core.sessions().and_then(|sessions| sessions.get(session));
        core.peer().leases().earliest_expiry_ms(&known.expect("a live session").location)
    }

    /// Makes all writes of a stalled log durable.
    pub(crate) fn resume_log(&mut self, at: usize) {
        self.members[at].is_log_stalled = false;
        for input in std::mem::take(&mut self.members[at].unsynced) {
            self.handle(at, input);
        }
    }

    fn queued_inputs(&mut self, at: usize, queued_inputs: QueuedInput) {
        match self.members[at].paused_since_ms {
            Some(_) => self.members[at].queued_inputs.push_back(queued_inputs),
            None => self.deliver(at, queued_inputs),
        }
    }

    fn deliver(&mut self, at: usize, queued_inputs: QueuedInput) {
        let now = self.now(at);
        match queued_inputs {
            QueuedInput::Core(input) => return self.handle(at, input),
            QueuedInput::Frame(slot, bytes) => {
                let Member { front, tree, sockets, .. } = &mut self.members[at];
                front.frame(now, tree, slot, &bytes, sockets.out(slot));
            }
            QueuedInput::Disconnected(slot) => self.members[at].front.closed(slot),
        }
        self.submit(at);
    }

    fn submit(&mut self, at: usize) {
        for input in std::mem::take(self.members[at].front.submissions()) {
            self.handle(at, input);
        }
    }

    /// Passes an input to a core and executes the outputs of all members.
    fn handle(&mut self, at: usize, input: Input) {
        let now = self.now(at);
        let member = &mut self.members[at];
        member.core.handle(now, &member.tree, input);
        let mut deliveries: Vec<(usize, QueuedInput)> = Vec::new();
        while let Some(output) = self.members[at].core.poll() {
            let member = &mut self.members[at];
            match output {
                Output::Append { zxid, payload } => {
                    member.logged.push(zxid);
                    member.payloads.push(payload);
                    let synced = Input::LogSynced { through: zxid };
                    if member.is_log_stalled {
                        member.unsynced.push(synced)
                    } else {
                        deliveries.push((at, QueuedInput::Core(synced)))
                    }
                }
                Output::Disk(DiskStep::Barrier(step)) => {
                    let done = Input::Done { step };
                    if member.is_log_stalled {
                        member.unsynced.push(done)
                    } else {
                        deliveries.push((at, QueuedInput::Core(done)))
                    }
                }
                Output::Apply(commits) => member.commits.extend(commits),
                Output::Front { item, .. } => {
                    member.shared.inbox.lock().expect("one thread").items.push(item)
                }
                Output::Serve(service) => {
                    member
                        .shared
                        .inbox
                        .lock()
                        .expect("one thread")
                        .items
                        .push(Item::Serve(service));
                    assert_ne!(service, Service::ReadOnly);
                }
                Output::CatchUp => deliveries.push((
                    at,
                    QueuedInput::Core(Input::Applied { through: member.tree.last_zxid() }),
                )),
                Output::Peer(PeerStep::Listen { on, .. }) => member.is_listening = on,
                Output::Peer(PeerStep::Notify { to, message }) => {
                    deliveries.push((
                        to.0 as usize - 1,
                        QueuedInput::Core(Input::Notification {
                            from: Sid(at as i64 + 1),
                            message,
                        }),
                    ));
                }
                Output::Peer(PeerStep::Dial { link, leader, .. }) => {
                    let leader = leader.0 as usize - 1;
                    if !self.members[leader].is_listening {
                        deliveries.push((at, QueuedInput::Core(Input::LinkDown { link })));
                        continue;
                    }
                    let accepted = LinkId(self.next_link);
                    self.next_link += 1;
                    self.links.extend([
                        ((at, link), (leader, accepted)),
                        ((leader, accepted), (at, link)),
                    ]);
                    deliveries.extend([
                        (leader, QueuedInput::Core(Input::LinkUp { link: accepted })),
                        (at, QueuedInput::Core(Input::LinkUp { link })),
                    ]);
                }
                Output::Peer(PeerStep::Send { link, mut packet }) => {
                    let Some((to, its_link)) = self.links.get(&(at, link)).copied() else {
                        continue;
                    };
                    if packet.kind == PacketKind::CLOSED {
                        self.listed_as_closed.extend(decode_closed(packet.data.as_ref()));
                    }
                    if let (Role::Leading, Some(mutate_packet)) =
                        (self.members[at].core.peer().role(), &mut self.mutate_packet)
                    {
                        mutate_packet(&mut packet);
                    }
                    deliveries
                        .push((to, QueuedInput::Core(Input::Packet { link: its_link, packet })));
                }
                Output::Peer(PeerStep::Close { link }) => {
                    self.closed_links.push((at, self.members[at].logged.len()));
                    if let Some((to, its_link)) = self.links.remove(&(at, link)) {
                        self.links.remove(&(to, its_link));
                        deliveries
                            .push((to, QueuedInput::Core(Input::LinkDown { link: its_link })));
                    }
                }
                Output::Peer(PeerStep::Synchronise { .. }) => {
                    unreachable!("all histories are in memory")
                }
                Output::Disk(_)
                | Output::Config(_)
                | Output::SaveSessionKey(_)
                | Output::SaveConfirmation => {}
            }
        }
        self.deliveries.extend(deliveries);
        self.apply(at);
        if !std::mem::replace(&mut self.is_delivering, true) {
            while let Some((to, queued_inputs)) = self.deliveries.pop_front() {
                self.queued_inputs(to, queued_inputs);
            }
            self.is_delivering = false;
        }
    }

    fn apply(&mut self, at: usize) {
        let now = self.now(at);
        if let Member { is_applier_busy: true, front, tree, sockets, .. } = &mut self.members[at] {
            return front.drain(now, tree, sockets);
        }
        let Member { tree, shared, schemes, commits, front, sockets, is_front_busy, .. } =
            &mut self.members[at];
        if commits.is_empty()
            && (*is_front_busy || shared.inbox.lock().expect("one thread").is_empty())
        {
            return;
        }
        apply(
            tree,
            std::slice::from_ref(shared),
            &mut std::mem::take(commits),
            schemes,
            MAX_LENGTH,
            &mut (),
        );
        if !*is_front_busy {
            front.drain(now, tree, sockets);
        }
        self.submit(at);
        let through = self.members[at].tree.last_zxid();
        self.handle(at, Input::Applied { through });
    }

    /// Lets a front ignore its inbox, or handle it again.
    pub(crate) fn set_front_busy(&mut self, at: usize, is_busy: bool) {
        self.members[at].is_front_busy = is_busy;
        self.apply(at);
    }

    /// Lets the commits of a member wait, or applies them again.
    pub(crate) fn set_applier_busy(&mut self, at: usize, is_busy: bool) {
        self.members[at].is_applier_busy = is_busy;
        self.apply(at);
    }

    /// Connects a client for a new session or to resume one.
    pub(crate) fn connect(&mut self, member: usize, time_out: i32, session: SessionId) -> Client {
        self.connect_having_seen(member, time_out, session, 0)
    }

    pub(crate) fn connect_having_seen(
        &mut self,
        member: usize,
        time_out: i32,
        session: SessionId,
        last_zxid_seen: i64,
    ) -> Client {
        let now = self.now(member);
        let slot =
            self.members[member].front.accept(now, "127.0.0.1:4000".parse().expect("an address"));
        self.members[member].sockets.out(slot).clear();
        let password = if session == SessionId::NONE { [0; 16] } else { session.password() };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen,
            time_out,
            session_id: session.0,
            passwd: Some(&password),
        };
        self.queued_inputs(member, QueuedInput::Frame(slot, request.to_bytes()));
        Client { member, slot, session }
    }

    /// Connects a client with a new session.
    pub(crate) fn client(&mut self, member: usize, time_out: i32) -> Client {
        let client = self.connect(member, time_out, SessionId::NONE);
        Client { session: self.connect_response(client).expect("a session"), ..client }
    }

    /// Returns the session in the connect response, if it has arrived.
    pub(crate) fn connect_response(&mut self, client: Client) -> Option<SessionId> {
        let sent = std::mem::take(self.members[client.member].sockets.out(client.slot));
        (!sent.is_empty())
            .then(|| SessionId(i64::from_be_bytes(sent[12..20].try_into().expect("eight bytes"))))
    }

    pub(crate) fn send(&mut self, client: Client, frame: &[u8]) {
        self.queued_inputs(client.member, QueuedInput::Frame(client.slot, frame.to_vec()));
    }

    pub(crate) fn disconnect(&mut self, client: Client) {
        self.queued_inputs(client.member, QueuedInput::Disconnected(client.slot));
    }

    /// Returns xid, error and body of the received replies.
    pub(crate) fn replies(&mut self, client: Client) -> Vec<(i32, i32, Vec<u8>)> {
        let sent = std::mem::take(self.members[client.member].sockets.out(client.slot));
        let mut rest = &sent[..];
        let mut replies = Vec::new();
        while !rest.is_empty() {
            let length = i32::from_be_bytes(rest[..4].try_into().expect("four bytes")) as usize;
            let mut r = Reader::new(&rest[4..4 + length]);
            let header = ReplyHeader::read(&mut r).expect("a header");
            replies.push((header.xid, header.err, r.rest().to_vec()));
            rest = &rest[4 + length..];
        }
        replies
    }

    /// Returns whether the server has closed the connection.
    pub(crate) fn is_closed(&self, client: Client) -> bool {
        self.members[client.member].sockets.closed.contains(&client.slot)
    }

    /// Returns the data of a node on one member.
    pub(crate) fn data(&self, member: usize, path: &str) -> Option<String> {
        let data = self.members[member].tree.get(path)?.data()?;
        Some(std::str::from_utf8(data).expect("text").to_owned())
    }
}

fn member(
    at: usize,
    offset_ms: u64,
    local_sessions: LocalSessions,
    change: impl FnOnce(&mut CoreOptions, &mut PeerOptions),
) -> Member {
    let schemes =
        Arc::new(Schemes::new(&SchemeOptions::default()).expect("the default schemes exist"));
    let limits = Arc::<Limits>::default();
    let now = Now { mono_ms: 1_000_000 + offset_ms, wall_ms: 1_700_000_000_000 };
    let config =
        Config::parse("server.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\nserver.3=127.0.0.1:5:6")
            .expect("members");
    let mut peer_options = PeerOptions::new(Sid(at as i64 + 1));
    peer_options.tick_ms = TICK_MS;
    peer_options.sync_limit = 100;
    let mut options = CoreOptions {
        max_length: MAX_LENGTH,
        local_sessions,
        ..CoreOptions::new(TICK_MS, at as u8 + 1)
    };
    change(&mut options, &mut peer_options);
    let extended_types = options.prepare.extended_types;
    let tree = Tree::new(TreeOptions { extended_types, ..TreeOptions::default() });
    let front_options = FrontOptions {
        tick_ms: TICK_MS,
        min_session_timeout_ms: 2000,
        max_session_timeout_ms: 40_000,
        max_length: options.max_length,
        outstanding_limit: 1000,
        limits: limits.clone(),
        serves: false,
        local_sessions: local_sessions != LocalSessions::Off,
        reports: options.reports.clone(),
    };
    let reports = options.reports.clone();
    let core = Core::member(
        options,
        schemes.clone(),
        Peer::member(peer_options, config, DurableState::default(), now.mono_ms),
        &tree,
        now,
    );
    let shared = Arc::new(FrontShared::default());
    let front = Front::new(
        0,
        shared.clone(),
        schemes.clone(),
        front_options,
        Arc::new(AtomicUsize::new(0)),
    );
    Member {
        tree,
        core,
        front,
        shared,
        schemes,
        limits,
        reports,
        sockets: Sockets::default(),
        commits: Vec::new(),
        offset_ms,
        is_listening: false,
        paused_since_ms: None,
        queued_inputs: VecDeque::new(),
        is_log_stalled: false,
        is_front_busy: false,
        is_applier_busy: false,
        unsynced: Vec::new(),
        logged: Vec::new(),
        payloads: Vec::new(),
    }
}

fn request(xid: i32, op: OpCode, record: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = RequestHeader { xid, kind: op.0 }.to_bytes();
    record(&mut out);
    out
}

pub(crate) fn create(xid: i32, path: &str, flags: i32) -> Vec<u8> {
    let acl = open();
    request(xid, OpCode::CREATE, |out| {
        CreateRequest { path: Some(path.into()), data: None, acl: Some(to_records(&acl)), flags }
            .write(out);
    })
}

pub(crate) fn set(xid: i32, path: &str, data: &str) -> Vec<u8> {
    request(xid, OpCode::SET_DATA, |out| {
        SetDataRequest { path: Some(path.into()), data: Some(data.as_bytes()), version: -1 }
            .write(out)
    })
}

pub(crate) fn get(xid: i32, path: &str) -> Vec<u8> {
    request(xid, OpCode::GET_DATA, |out| {
        GetDataRequest { path: Some(path.into()), watch: false }.write(out)
    })
}

pub(crate) fn close(xid: i32) -> Vec<u8> {
    request(xid, OpCode::CLOSE_SESSION, |_| {})
}

pub(crate) fn ping() -> Vec<u8> {
    request(-2, OpCode::PING, |_| {})
}
