//! The reactors of a simulated process: each has a front and the output of its connections.

use crate::overload::{self, Overload};
use crate::server_parts::MAX_LENGTH;
use oxkeeper_auth::Schemes;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::core::{Core, CoreOptions, Input, LocalSessions};
use oxkeeper_replica::execution::inbox::{FrontShared, Item};
use oxkeeper_replica::front::{ConnectionOutputs, Flow, Front, FrontOptions};
use oxkeeper_replica::limits::flow::{
    Action, Eviction, Output, OutputAccount, Retained, SendAttempt,
};
use oxkeeper_replica::reload::{self, State};
use oxkeeper_replica::wire::frame::SharedPart;
use oxkeeper_replica::wire::request::{ConnId, Now};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Leases, Tail};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

/// The number of reactors of a process without [`Overload`].
pub(crate) const DEFAULT_FRONTS: usize = 2;

/// Something that a client sees on its connection.
pub(crate) enum ConnectionEvent {
    /// Bytes from the server.
    Bytes(u32, Vec<u8>),
    /// The server has closed the connection.
    Close(u32),
    /// The server reads the connection again.
    Resume(u32),
    /// Flow control has closed the connection.
    Evicted(u32, Eviction),
    /// A front under overload has kept a session with this timeout alive.
    KeptAlive(SessionId, u64),
}

struct Outputs {
    by_slot: Vec<Output>,
    /// Stands for [`Overload::background_bytes`].
    background: Output,
    ledger: OutputAccount,
    closes: Vec<u32>,
    resumes: Vec<u32>,
    kept_alive: Vec<ConnectionEvent>,
}

impl Outputs {
    fn new(ledger: OutputAccount) -> Self {
        Self {
            by_slot: Vec::new(),
            background: Output::default(),
            ledger,
            closes: Vec::new(),
            resumes: Vec::new(),
            kept_alive: Vec::new(),
        }
    }

    fn output(&mut self, slot: u32) -> (&mut Output, &mut OutputAccount) {
        let slot = slot as usize;
        if self.by_slot.len() <= slot {
            self.by_slot.resize_with(slot + 1, Output::default);
        }
        (&mut self.by_slot[slot], &mut self.ledger)
    }

    fn clear(&mut self, slot: u32) {
        let (output, ledger) = self.output(slot);
        output.clear(ledger);
    }
}

impl ConnectionOutputs for Outputs {
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.output(slot).0.tail()
    }

    fn splice(&mut self, slot: u32, shared_parts: &mut Vec<SharedPart>) {
        let (output, ledger) = self.output(slot);
        output.splice(shared_parts.drain(..), ledger);
    }

    fn pending_bytes(&mut self, slot: u32) -> usize {
        self.output(slot).0.pending_bytes()
    }

    fn retained(&mut self, slot: u32) -> Retained {
        self.output(slot).0.retained()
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

impl Reactor {
    /// Sends the output that the lease and the sockets allow.
    fn send(&mut self, now: Now, overload: Option<&Overload>, events: &mut Vec<ConnectionEvent>) {
        let Self { front, outputs: Outputs { by_slot, ledger, closes, .. }, .. } = self;
        for (output, slot) in by_slot.iter_mut().zip(0..).filter(|(it, _)| it.pending_bytes() > 0) {
            let offered_bytes = output.pending_bytes();
            let is_held = front.is_held(slot);
            let is_full = overload.is_some_and(|it| it.is_socket_full(slot))
                && front.is_open(slot)
                && !closes.contains(&slot);

            let mut bytes = Vec::new();
            if is_held || is_full {
                output.settle(0, ledger);
                front.record_unsent_output(now, slot, offered_bytes, is_full);
            } else {
                output.send(&mut bytes, usize::MAX, usize::MAX, ledger).expect("it is memory");
            }

            let sent_bytes = bytes.len();
            let has_progressed = !bytes.is_empty();
            if overload.is_some() && !is_held {
                front.record_send_attempt(
                    now,
                    slot,
                    SendAttempt { offered_bytes, sent_bytes, has_progressed },
                );
            }
            events.extend(has_progressed.then_some(ConnectionEvent::Bytes(slot, bytes)));
        }
    }

    /// Executes a review, and checks the reason of each eviction.
    fn review(&mut self, now: Now, overload: &Overload, events: &mut Vec<ConnectionEvent>) {
        let Self { front, outputs, .. } = self;
        let budget = &overload.limits.unsent;
        front.sync_budget(&mut outputs.ledger);
        front.review(now, outputs);

        while let Some((slot, action)) = front.poll_action(now) {
            match action {
                Action::KeepAlive => front.presume_alive(now, slot),
                // Each turn tries all sockets.
                Action::Retry => {}
                Action::Close(reason) => {
                    let is_over = |times| budget.used_bytes() > times * budget.max_bytes();
                    let is_justified = match reason {
                        Eviction::Stalled => is_over(1) && overload.is_socket_full(slot),
                        Eviction::Lagging => is_over(2) && outputs.pending_bytes(slot) > 0,
                        Eviction::Ceiling => is_over(3) && outputs.pending_bytes(slot) > 0,
                        // The simulated budget is explicit.
                        Eviction::ReaderCeiling | Eviction::NoMemory => false,
                        Eviction::Unverifiable => !front.is_idle(slot),
                    };
                    assert!(is_justified, "a healthy connection is closed as {reason:?}");
                    outputs.clear(slot);
                    front.sync_budget(&mut outputs.ledger);
                    events.push(ConnectionEvent::Evicted(slot, reason));
                }
            }
        }
    }
}

/// The reactors of a process.
pub(crate) struct Reactors {
    all: Vec<Reactor>,
    overload: Option<Overload>,
}

impl Reactors {
    /// Returns the reactors of a member or of a standalone server. Those of a member serve on
    /// request, and ask the leader for syncs.
    pub(crate) fn new(
        schemes: &Arc<Schemes>,
        core: &CoreOptions,
        is_member: bool,
        outstanding_limit: usize,
        overload: Option<Overload>,
    ) -> Self {
        let in_flight = Arc::new(AtomicUsize::new(0));
        let options = FrontOptions {
            tick_ms: core.tick_ms,
            min_session_timeout_ms: 1000,
            max_session_timeout_ms: 20_000,
            max_length: MAX_LENGTH,
            outstanding_limit,
            limits: overload.as_ref().map(|overload| overload.limits.clone()).unwrap_or_default(),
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
            if overload.is_some() {
                front.set_clock(overload::clock_us);
            }
            Reactor {
                front,
                shared,
                outputs: Outputs::new(OutputAccount::new(&options.limits.unsent)),
            }
        };

        let count = overload.as_ref().map_or(DEFAULT_FRONTS, |overload| overload.fronts);
        let all: Vec<_> = (0..count).map(reactor).collect();
        FrontShared::index_watches(all.iter().map(|reactor| &reactor.shared));
        Self { all, overload }
    }

    /// Returns the number of reactors.
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Ends the overload, if there is any.
    pub(crate) fn end_overload(&mut self) {
        if let Some(overload) = &mut self.overload {
            overload.end();
        }
    }

    /// Does what a reactor does before it reads: it handles its inbox and its backlogs.
    fn begin_turn(&mut self, now: Now, tree: &Tree, front: usize) {
        if let Some(overload) = &mut self.overload {
            overload.begin_turn(now.mono_ms);
            let Reactor { front, outputs, .. } = &mut self.all[0];
            outputs.background.settle(overload.background_bytes, &mut outputs.ledger);
            front.sync_budget(&mut outputs.ledger);
        }

        let Reactor { front, outputs, .. } = &mut self.all[front];
        let Some(overload) = &mut self.overload else { return front.drain(now, tree, outputs) };

        front.sync_budget(&mut outputs.ledger);
        front.refresh_rate_limits(outputs);
        front.drain(now, tree, outputs);
        for slot in 0..front.slot_count() {
            if front.has_backlog(slot) && !overload.skips_slice() {
                front.begin_slice(overload::clock_us());
                front.run_backlog(now, tree, slot, outputs);
            }
        }
    }

    /// Returns whether flow control forbids reading a connection.
    pub(crate) fn is_paused(&self, front: usize, slot: u32) -> bool {
        let Reactor { front, outputs, .. } = &self.all[front];
        let is_full = self.overload.as_ref().is_some_and(|overload| overload.is_socket_full(slot));
        let output = outputs.by_slot.get(slot as usize).filter(|_| is_full);
        front.is_open(slot) && !front.may_read(slot, output.map_or(0, Output::pending_bytes))
    }

    /// Takes the inputs of a front for the core.
    pub(crate) fn take_inputs(&mut self, front: usize) -> Vec<Input> {
        let Reactor { front, outputs, .. } = &mut self.all[front];
        let inputs = std::mem::take(front.submissions());
        for input in inputs.iter().filter(|_| self.overload.is_some()) {
            if let Input::Touch { session, timeout_ms } = *input {
                outputs
                    .kept_alive
                    .push(ConnectionEvent::KeptAlive(session, timeout_ms.unsigned_abs().into()));
            }
        }
        inputs
    }

    /// Takes a [`ConnectionEvent::KeptAlive`] for each touch among these inputs.
    pub(crate) fn take_kept_alive(&mut self, front: usize) -> Vec<ConnectionEvent> {
        std::mem::take(&mut self.all[front].outputs.kept_alive)
    }

    /// Accepts a connection. Returns its slot.
    pub(crate) fn accept(&mut self, now: Now, front: usize) -> u32 {
        self.all[front].front.accept(now, SocketAddr::from((Ipv4Addr::LOCALHOST, 1)))
    }

    /// Ends a connection. Returns inputs for the core.
    pub(crate) fn close_connection(&mut self, front: usize, slot: u32) -> Vec<Input> {
        let reactor = &mut self.all[front];
        reactor.front.closed(slot);
        reactor.outputs.clear(slot);
        self.take_inputs(front)
    }

    /// Reads a frame. Also returns inputs for the core.
    pub(crate) fn read_frame(
        &mut self,
        now: Now,
        tree: &Tree,
        front: usize,
        slot: u32,
        bytes: &[u8],
    ) -> (Flow, Vec<Input>) {
        self.begin_turn(now, tree, front);
        let reactor = &mut self.all[front];
        let out = reactor.outputs.out(slot);
        let flow =
            reactor.front.frame_with_shared_parts(now, tree, slot, (bytes, now.mono_ms), out);
        reactor.outputs.splice(slot, reactor.front.shared_parts());
        (flow, self.take_inputs(front))
    }

    /// Notes that bytes have come in on a connection that is not read. Returns inputs for the core.
    pub(crate) fn note_unread_bytes(&mut self, now: Now, front: usize, slot: u32) -> Vec<Input> {
        let reactor = &mut self.all[front];
        reactor.front.record_unread_input(now, slot);
        self.take_inputs(front)
    }

    /// Returns whether the connection's requests are served.
    pub(crate) fn is_open(&self, front: usize, slot: u32) -> bool {
        self.all[front].front.is_open(slot)
    }

    /// Returns whether the connection waits for a leader.
    pub(crate) fn is_waiting(&self, front: usize, slot: u32) -> bool {
        self.all[front].front.is_waiting(slot)
    }

    /// Handles the inbox of a front. Returns inputs for the core.
    pub(crate) fn drain(&mut self, now: Now, tree: &Tree, front: usize) -> Vec<Input> {
        self.begin_turn(now, tree, front);
        self.take_inputs(front)
    }

    /// Makes the reactors obey the lease of their member.
    pub(crate) fn set_lease(&mut self, leases: &Leases) {
        for reactor in &mut self.all {
            reactor.front.set_lease(leases.lease());
        }
    }

    /// Switches ClickHouse Keeper's dialect on or off, in the reactors and their core.
    pub(crate) fn set_keeper_extensions(
        &mut self,
        core: &mut oxkeeper_replica::core::Core,
        is_enabled: bool,
    ) {
        let extensions =
            Arc::new(oxkeeper_replica::wire::clickhouse::KeeperExtensions::new(is_enabled));
        for reactor in &mut self.all {
            reactor.front.set_keeper_extensions(extensions.clone());
        }
        core.set_keeper_extensions(extensions);
    }

    /// Returns whether a front has to be drained before anything is sent.
    pub(crate) fn is_due(&self, now: Now, front: usize) -> bool {
        let front = &self.all[front].front;
        let has_timer = || front.next_timer_ms().is_some_and(|at_ms| at_ms <= now.mono_ms);
        front.is_lease_check_due(|| now.mono_ms) || (self.overload.is_some() && has_timer())
    }

    /// Takes what a reactor has for its clients.
    pub(crate) fn take_events(&mut self, now: Now, front: usize) -> Vec<ConnectionEvent> {
        let reactor = &mut self.all[front];
        let mut events = std::mem::take(&mut reactor.outputs.kept_alive);
        reactor.send(now, self.overload.as_ref(), &mut events);
        if let Some(overload) = &self.overload
            && reactor.front.flow().next_review_ms() <= now.mono_ms
        {
            reactor.review(now, overload, &mut events);
        }
        let outputs = &mut reactor.outputs;
        events.extend(outputs.resumes.drain(..).map(ConnectionEvent::Resume));
        events.extend(outputs.closes.drain(..).map(ConnectionEvent::Close));
        events
    }

    /// Makes the fronts quiesce for a reload, or continue.
    pub(crate) fn quiesce(&mut self, is_on: bool) {
        for reactor in &mut self.all {
            reactor.front.quiesce(is_on, &mut reactor.outputs);
        }
    }

    /// Returns the longest pause that all clients tolerate.
    pub(crate) fn tolerance_ms(&self, core: &Core, tree: &Tree) -> Option<u64> {
        let tolerances =
            self.all.iter().filter_map(|reactor| reactor.front.pause_limit(core, tree));
        tolerances.min().map(|tolerance| tolerance.pause_ms)
    }

    /// Returns the state for a reload, unless the server is busy. Each connection has its front and
    /// its slot in `extra`.
    pub(crate) fn export(&self, now: Now, tree: &Tree, core: &Core) -> Option<State> {
        // As in the server, the last bytes of a connection are sent before it is closed.
        if self.all.iter().any(|reactor| !reactor.outputs.closes.is_empty()) {
            return None;
        }

        let fronts: Vec<&Front> = self.all.iter().map(|reactor| &reactor.front).collect();
        let state = reload::export(now, tree, core, &fronts, |id, connection| {
            if let Some(output) =
                self.all[usize::from(id.front)].outputs.by_slot.get(id.slot as usize)
            {
                (connection.unsent, connection.shared_parts) = output.export();
            }
            connection.extra = [&[id.front as u8][..], &id.slot.to_be_bytes()].concat();
            true
        });
        state.ok()
    }

    /// Takes the connections of the process before a reload. Returns their new ids.
    pub(crate) fn adopt(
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
                let outputs = &mut self.all[usize::from(id.front)].outputs;
                outputs.out(id.slot).clone_from(&connection.unsent);
                outputs.splice(id.slot, &mut connection.shared_parts.clone());
            }
        }
        ids
    }

    /// Puts something into the inbox of a front.
    pub(crate) fn put(&self, front: usize, item: Item) {
        self.all[front].shared.inbox.lock().expect("one thread").items.push(item);
    }

    /// Returns what is needed for applying transactions.
    pub(crate) fn shared(&self) -> Vec<Arc<FrontShared>> {
        self.all.iter().map(|reactor| reactor.shared.clone()).collect()
    }
}
