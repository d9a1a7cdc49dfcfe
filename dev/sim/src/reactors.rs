//! The reactors of a simulated process: each has a front and the output of its connections.

use crate::machine::MAX_LENGTH;
use crate::strain::{self, Strain};
use oxkeeper_auth::Schemes;
use oxkeeper_replica::core::{Core, CoreOptions, Input, LocalSessions};
use oxkeeper_replica::front::{Flow, Front, FrontOptions, Outlets};
use oxkeeper_replica::inbox::{FrontShared, Item};
use oxkeeper_replica::reload::{self, State};
use oxkeeper_replica::request::{ConnId, Now};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Tail, Vitals};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The number of reactors of a process without [`Strain`].
pub const DEFAULT_FRONTS: usize = 2;

/// Something that a client sees on its connection.
pub enum Seen {
    /// Bytes from the server.
    Bytes(u32, Vec<u8>),
    /// The server has closed the connection.
    Close(u32),
    /// The server reads the connection again.
    Resume(u32),
}

#[derive(Default)]
struct Outputs {
    buffers: Vec<Vec<u8>>,
    closes: Vec<u32>,
    resumes: Vec<u32>,
}

impl Outputs {
    fn buffer(&mut self, slot: u32) -> &mut Vec<u8> {
        let slot = slot as usize;
        if self.buffers.len() <= slot {
            self.buffers.resize_with(slot + 1, Vec::new);
        }
        &mut self.buffers[slot]
    }
}

impl Outlets for Outputs {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.buffer(slot)
    }

    fn close(&mut self, slot: u32) {
        self.closes.push(slot);
    }

    fn resume(&mut self, slot: u32) {
        self.resumes.push(slot);
    }
}

struct Reactor {
    front: Front,
    shared: Arc<FrontShared>,
    outputs: Outputs,
}

/// The reactors of a process.
pub struct Reactors {
    all: Vec<Reactor>,
    strain: Option<Strain>,
}

impl Reactors {
    /// Returns the reactors of a member or of a standalone server. Those of a member serve on
    /// request, and ask the leader for syncs.
    pub fn new(
        schemes: &Arc<Schemes>,
        core: &CoreOptions,
        is_member: bool,
        outstanding_limit: usize,
        strain: Option<Strain>,
    ) -> Self {
        let in_flight = Arc::new(AtomicUsize::new(0));
        let options = FrontOptions {
            tick_ms: core.tick_ms,
            min_session_timeout_ms: 1000,
            max_session_timeout_ms: 20_000,
            max_length: MAX_LENGTH,
            outstanding_limit,
            limits: strain.as_ref().map(|strain| strain.limits.clone()).unwrap_or_default(),
            reports: core.reports.clone(),
            serves: !is_member,
            local_sessions: core.local_sessions != LocalSessions::Off,
        };
        let reactor = |index: usize| {
            let shared = Arc::new(FrontShared::default());
            let mut front = Front::new(
                index as u16,
                shared.clone(),
                schemes.clone(),
                options.clone(),
                in_flight.clone(),
            );
            if strain.is_some() {
                front.use_clock(strain::clock_us);
            }
            Reactor { front, shared, outputs: Outputs::default() }
        };
        let count = strain.as_ref().map_or(DEFAULT_FRONTS, |strain| strain.fronts);
        Self { all: (0..count).map(reactor).collect(), strain }
    }

    /// Returns the number of reactors.
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Ends the strain, if there is any.
    pub fn relax(&mut self) {
        self.strain.iter_mut().for_each(Strain::end);
    }

    /// Does what a reactor does before it reads: it handles its inbox and its backlogs.
    fn begin_turn(&mut self, now: Now, tree: &Tree, front: usize) {
        let Reactor { front, outputs, .. } = &mut self.all[front];
        let Some(strain) = &mut self.strain else { return front.drain(now, tree, outputs) };
        strain.begin_turn(now.mono_ms);
        front.set_pressure(strain.pressure);
        front.follow_rates(outputs);
        front.drain(now, tree, outputs);
        for slot in 0..front.slot_count() {
            if front.has_backlog(slot) && !strain.skips_slice() {
                front.begin_slice(strain::clock_us());
                front.answer_backlog(now, tree, slot, outputs);
            }
        }
    }

    /// Returns whether flow control forbids reading a connection.
    pub fn is_paused(&self, front: usize, slot: u32) -> bool {
        self.is_open(front, slot) && self.all[front].front.is_paused(slot)
    }

    /// Accepts a connection. Returns its slot.
    pub fn accept(&mut self, now: Now, front: usize) -> u32 {
        self.all[front].front.accept(now, SocketAddr::from((Ipv4Addr::LOCALHOST, 1)))
    }

    /// Ends a connection. Returns inputs for the core.
    pub fn hang_up(&mut self, front: usize, slot: u32) -> Vec<Input> {
        let reactor = &mut self.all[front];
        reactor.front.closed(slot);
        reactor.outputs.buffer(slot).clear();
        std::mem::take(reactor.front.submissions())
    }

    /// Reads a frame. Also returns inputs for the core.
    pub fn frame(
        &mut self,
        now: Now,
        tree: &Tree,
        front: usize,
        slot: u32,
        bytes: &[u8],
    ) -> (Flow, Vec<Input>) {
        self.begin_turn(now, tree, front);
        let reactor = &mut self.all[front];
        let mut out = std::mem::take(reactor.outputs.buffer(slot));
        let flow = reactor.front.frame(now, tree, slot, bytes, &mut out);
        *reactor.outputs.buffer(slot) = out;
        (flow, std::mem::take(reactor.front.submissions()))
    }

    /// Notes that bytes have come in on a connection that is not read. Returns inputs for the core.
    pub fn heard(&mut self, now: Now, front: usize, slot: u32) -> Vec<Input> {
        let reactor = &mut self.all[front];
        reactor.front.heard(now, slot);
        std::mem::take(reactor.front.submissions())
    }

    /// Returns whether the connection's requests are served.
    pub fn is_open(&self, front: usize, slot: u32) -> bool {
        self.all[front].front.is_open(slot)
    }

    /// Returns whether the connection waits for a leader.
    pub fn is_waiting(&self, front: usize, slot: u32) -> bool {
        self.all[front].front.is_waiting(slot)
    }

    /// Handles the inbox of a front. Returns inputs for the core.
    pub fn drain(&mut self, now: Now, tree: &Tree, front: usize) -> Vec<Input> {
        self.begin_turn(now, tree, front);
        std::mem::take(self.all[front].front.submissions())
    }

    /// Makes the reactors obey the lease of their member.
    pub fn obey(&mut self, vitals: &Vitals) {
        self.all.iter_mut().for_each(|reactor| reactor.front.obey(vitals.lease()));
    }

    /// Switches ClickHouse Keeper's dialect on or off, in the reactors and their core.
    pub fn speak(&mut self, core: &mut oxkeeper_replica::core::Core, is_enabled: bool) {
        let dialect = Arc::new(oxkeeper_replica::keeper::Dialect::new(is_enabled));
        self.all.iter_mut().for_each(|reactor| reactor.front.speak(dialect.clone()));
        core.speak(dialect);
    }

    /// Returns whether a front has to be drained before anything is sent.
    pub fn is_due(&self, now: Now, front: usize) -> bool {
        let front = &self.all[front].front;
        let has_timer = || front.next_timer_ms().is_some_and(|at_ms| at_ms <= now.mono_ms);
        front.is_lease_due(|| now.mono_ms) || (self.strain.is_some() && has_timer())
    }

    /// Takes what a reactor has for its clients.
    pub fn take_seen(&mut self, front: usize) -> Vec<Seen> {
        let Reactor { front, outputs, .. } = &mut self.all[front];
        let mut seen = Vec::new();
        for (slot, buffer) in outputs.buffers.iter_mut().enumerate() {
            if !buffer.is_empty() && !front.is_held(slot as u32) {
                seen.push(Seen::Bytes(slot as u32, std::mem::take(buffer)));
            }
        }
        seen.extend(outputs.resumes.drain(..).map(Seen::Resume));
        seen.extend(outputs.closes.drain(..).map(Seen::Close));
        seen
    }

    /// Makes the fronts come to rest for a reload, or go on.
    pub fn quiesce(&mut self, is_on: bool) {
        for reactor in &mut self.all {
            reactor.front.quiesce(is_on, &mut reactor.outputs);
        }
    }

    /// Returns the longest pause that all clients bear.
    pub fn tolerance_ms(&self, core: &Core, tree: &Tree) -> Option<u64> {
        let of_fronts = self.all.iter().filter_map(|reactor| reactor.front.tolerance(core, tree));
        of_fronts.min().map(|tolerance| tolerance.pause_ms)
    }

    /// Returns the state for a reload, unless the server is busy. Each connection has its front and
    /// its slot in `extra`.
    pub fn export(&self, now: Now, tree: &Tree, core: &Core) -> Option<State> {
        // As in the server, the last bytes of a connection are sent before it is closed.
        if self.all.iter().any(|reactor| !reactor.outputs.closes.is_empty()) {
            return None;
        }
        let fronts: Vec<&Front> = self.all.iter().map(|reactor| &reactor.front).collect();
        let state = reload::export(now, tree, core, &fronts, |id, connection| {
            let buffers = &self.all[usize::from(id.front)].outputs.buffers;
            connection.unsent = buffers.get(id.slot as usize).cloned().unwrap_or_default();
            connection.extra = [&[id.front as u8][..], &id.slot.to_be_bytes()].concat();
            true
        });
        state.ok()
    }

    /// Takes the connections of the process before a reload. Returns their new ids.
    pub fn adopt(
        &mut self,
        now: Now,
        tree: &Tree,
        core: &mut Core,
        state: &State,
        tail: Option<Tail>,
    ) -> Vec<Option<ConnId>> {
        let mut fronts: Vec<_> = self.all.iter_mut().map(|reactor| &mut reactor.front).collect();
        let ids = reload::adopt(now, tree, core, &mut fronts, state, tail);
        for (id, connection) in ids.iter().zip(&state.connections) {
            if let Some(id) = id {
                self.all[usize::from(id.front)]
                    .outputs
                    .buffer(id.slot)
                    .clone_from(&connection.unsent);
            }
        }
        ids
    }

    /// Puts something into the inbox of a front.
    pub fn put(&self, front: usize, item: Item) {
        self.all[front].shared.inbox.lock().expect("one thread").items.push(item);
    }

    /// Returns what is needed for applying transactions.
    pub fn shared(&self) -> Vec<Arc<FrontShared>> {
        self.all.iter().map(|reactor| reactor.shared.clone()).collect()
    }
}
