//! The write path and session management of a server, as one deterministic state machine. It does
//! the work of ZooKeeper's request processors and session tracker, but has no threads or I/O, so
//! the simulator can run it.
//!
//! Pass what happens to [`Core::handle`], then execute all outputs of [`Core::poll`] in order,
//! before the next input. [`Effects`](crate::core::effects::Effects) has that loop. Call [`Core::handle`]
//! with [`Input::Tick`] when [`Core::next_timer_ms`] is due. The core has no files: it asks for a
//! log record with [`Output::Append`], and only [`Input::LogSynced`] makes a commit possible.
//!
//! What the server does for its clients follows from its role. The module of each role has the
//! rules:
//!
//! | module | content |
//! |---|---|
//! | `role` | the roles, and the state that only a leader has |
//! | `leading` | leader or standalone server: sessions, proposals and commits |
//! | `preparer`, `ephemerals` | how a leader turns writes into transactions |
//! | `learning` | a follower or observer: writes go to the leader |
//! | `failover` | keeping clients connected during a failover |
//! | `read_only` | read-only mode |
//! | `leadership_transfer` | requests during a leadership transfer |
//! | `reloading` | exporting and importing sessions for a reload |
//! | `scheduler` | fair scheduling of heavy writes |
//! | `expiry` | when sessions expire |
//! | `local` | sessions that only this server knows |
//! | `reconnect` | clients that resume their sessions |
//! | `session_key` | secret session passwords |
//! | `cxids` | matching transactions to client requests |
//! | `incoming` | validating transactions from other servers |
//! | `zab_outputs` | commits, role changes and client events that the Zab peer reports |
//!
//! [`oxkeeper_zab::Peer`] decides who leads and what is committed.
//!
//! Three terms recur in these modules. A *member* is a server of an ensemble, as opposed to a
//! standalone one. A *term* is the time under one leader. A *slice* is the bounded amount of work
//! that is done in one hold of the core's lock.

mod clickhouse;
mod clients;
mod cxids;
mod digests;
mod downgrade;
pub mod effects;
mod encoder;
mod ephemerals;
mod expiry;
mod failover;
mod identity_cache;
mod in_flight;
mod incoming;
mod interface;
mod leadership_transfer;
mod leading;
mod learning;
mod local;
mod outputs;
mod preparer;
mod read_only;
mod reconnect;
mod reloading;
mod role;
mod scheduler;
mod session_key;
pub mod sessions;
mod zab_outputs;

pub use digests::{MismatchUpdate, digest_input};
pub use interface::{CoreCounts, CoreOptions, Input, LocalSessions, Output};
pub use scheduler::SliceLimits;

use self::clients::Clients;
use self::cxids::Cxids;
use self::expiry::SessionClock;
use self::failover::Failover;
use self::identity_cache::IdentityCache;
use self::in_flight::{Awaits, InFlight};
use self::leadership_transfer::Held;
use self::learning::Learning;
use self::outputs::Outputs;
use self::role::Role;
use self::scheduler::WriteScheduler;
use crate::core::sessions::SessionTracker;
use crate::execution::apply::{Commit, Origin, Outcome};
use crate::execution::inbox::Item;
use crate::execution::prepare::{OverQuota, check_acl_eagerly};
use crate::wire::request::{ConnId, Now, Write};
use bytes::Bytes;
use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, SessionId, Zxid, mutant};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Peer, Sid};
use std::collections::VecDeque;
use std::sync::Arc;

/// The state machine. The [module](self) explains what to call when.
pub struct Core {
    options: CoreOptions,
    schemes: Arc<Schemes>,
    zab: Peer,
    role: Role,
    /// The connections of global sessions on a learner. On a leader, it holds only the clients that
    /// stayed connected during the election and have not written since.
    clients: Clients,
    failover: Failover,
    cxids: Cxids,
    identities: IdentityCache,
    extensions: Arc<crate::wire::clickhouse::KeeperExtensions>,
    /// Sessions of this server's clients that no other server knows.
    local: SessionTracker,
    /// When read-only mode begins unless a leader is found first, in monotonic milliseconds.
    read_only_at_ms: Option<u64>,
    next_session: SessionId,
    /// Whether [`Core::retire_secret_passwords`] must run again, for a session that is not in the
    /// tree yet.
    has_unretired_sessions: bool,
    /// Unanswered requests, oldest first. The back-pressure on client connections bounds this
    /// queue, also for requests that learners have forwarded.
    in_flight: VecDeque<InFlight>,
    /// Requests that wait for the end of a leadership transfer. The back-pressure on connections
    /// bounds them, too.
    held: Vec<Held>,
    slices: SliceLimits,
    scheduler: WriteScheduler,
    clock: SessionClock,
    /// The work done since startup, except that of the current leader's `Preparer`, which has its
    /// own counter. [`Core::work`] returns the sum.
    work: u64,
    /// Writes that have exceeded a quota. They are stored here so that they survive the end of a
    /// term.
    over_quota: Vec<OverQuota>,
    outputs: Outputs,
    /// See [`Core::check_acls_eagerly`].
    checks_acls_eagerly: bool,
    counts: CoreCounts,
}

/// Construction and settings.
impl Core {
    /// Creates the core of a standalone server over a recovered tree. Every session of the tree
    /// starts with its full timeout.
    pub fn standalone(options: CoreOptions, schemes: Arc<Schemes>, tree: &Tree, now: Now) -> Self {
        let zab = Peer::standalone(Sid(i64::from(options.sid)), tree.last_zxid());
        let mut core = Self::new(options, schemes, zab, now);
        core.lead(now, tree);
        core
    }

    /// Creates the core of a member of an ensemble over a recovered tree. It serves no clients
    /// before [`Output::Serve`].
    pub fn member(
        options: CoreOptions,
        schemes: Arc<Schemes>,
        zab: Peer,
        tree: &Tree,
        now: Now,
    ) -> Self {
        let mut core = Self::new(options, schemes, zab, now);
        core.report_mismatch(now, tree);
        core.poll_zab(now, tree);
        core
    }

    fn new(options: CoreOptions, schemes: Arc<Schemes>, zab: Peer, now: Now) -> Self {
        Self {
            zab,
            role: Role::Looking,
            clients: Clients::default(),
            failover: Failover::default(),
            cxids: Cxids::default(),
            identities: IdentityCache::default(),
            extensions: Arc::default(),
            local: SessionTracker::new(options.tick_ms),
            read_only_at_ms: None,
            has_unretired_sessions: false,
            next_session: SessionId::first(options.sid, now.wall_ms as u64),
            in_flight: VecDeque::new(),
            held: Vec::new(),
            slices: SliceLimits::DEFAULT,
            scheduler: WriteScheduler::default(),
            clock: SessionClock::default(),
            work: 0,
            over_quota: Vec::new(),
            outputs: Outputs::default(),
            checks_acls_eagerly: false,
            counts: CoreCounts::default(),
            options,
            schemes,
        }
    }

    /// Makes a member check the writes of its own clients against the ACLs of the committed tree
    /// before they are ordered (`zookeeper.enableEagerACLCheck`). A standalone ZooKeeper ignores
    /// the option.
    pub fn check_acls_eagerly(&mut self, on: bool) {
        self.checks_acls_eagerly = on;
    }

    /// Replaces [`SliceLimits::DEFAULT`]. With small slices, the short writes of a test exercise
    /// the code for heavy ones.
    pub fn set_slice_limits(&mut self, slices: SliceLimits) {
        self.slices = slices;
    }

    /// Frees the spare capacity that a burst of writes has left.
    pub fn shrink(&mut self, tree: &Tree) {
        self.drop_applied_changes(tree);
        if let Role::Leading(leader) = &mut self.role {
            leader.preparer.shrink();
        }
        self.in_flight.shrink_to_fit();
        self.outputs.shrink();
    }
}

/// Status and metrics.
impl Core {
    /// Returns the global sessions, which only a leader tracks.
    pub fn sessions(&self) -> Option<&SessionTracker> {
        Some(&self.role.leader()?.sessions)
    }

    /// Returns the local sessions, or `None` if they are not enabled.
    pub fn local_sessions(&self) -> Option<&SessionTracker> {
        (self.options.local_sessions != LocalSessions::Off).then_some(&self.local)
    }

    /// Returns whether only reads are served, since there is no leader.
    pub fn is_read_only(&self) -> bool {
        matches!(self.role, Role::ReadOnly)
    }

    /// Counters since startup.
    pub fn counts(&self) -> CoreCounts {
        let mut counts = CoreCounts { peer: self.zab.counts(), ..self.counts };
        if let Some(leader) = self.role.leader() {
            leader.preparer.add_counts_to(&mut counts);
        }
        counts
    }

    /// Removes and returns the writes that have exceeded a quota.
    pub fn take_over_quota(&mut self) -> Vec<OverQuota> {
        if let Role::Leading(leader) = &mut self.role {
            leader.preparer.move_over_quota_to(&mut self.over_quota);
        }
        std::mem::take(&mut self.over_quota)
    }

    /// Returns the number of requests without an answer.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len() + self.scheduler.count()
    }

    /// Returns when the oldest request in flight arrived, in monotonic milliseconds. `None` if
    /// there is none, or if no client of this server waits for it.
    pub fn oldest_in_flight_ms(&self) -> Option<u64> {
        Some(self.in_flight.front()?.origin.as_ref()?.received_ms)
    }

    /// Returns the sessions whose ephemeral paths have reached 80 % of the limit at some time, as
    /// (session, bytes used now, limit in bytes). Only a leader tracks them. The usage can exceed a
    /// limit that is [deferred](CoreOptions::deferred_close_session_length).
    pub fn sessions_near_ephemeral_limit(&self) -> impl Iterator<Item = (SessionId, usize, usize)> {
        self.role.leader().into_iter().flat_map(|leader| leader.preparer.budgets().near_limit())
    }

    /// Returns the last assigned zxid.
    pub fn last_proposed(&self) -> Zxid {
        self.zab.last_proposed()
    }

    /// Returns the peer, which knows role, epoch and followers.
    pub fn peer(&self) -> &Peer {
        &self.zab
    }

    /// Resets the statistics about proposal sizes in [`oxkeeper_zab::LeaderView`], for the
    /// four-letter command `srst`.
    pub fn reset_proposal_sizes(&mut self) {
        self.zab.reset_proposal_sizes();
    }

    /// Returns whether writes are refused because the disk is full.
    #[inline]
    pub fn is_disk_full(&self) -> bool {
        self.role.leader().is_some_and(|leader| leader.is_disk_full)
    }
}

/// The interface for the caller's event loop.
impl Core {
    /// Returns when [`Input::Tick`] is due, in monotonic milliseconds.
    pub fn next_timer_ms(&self) -> Option<u64> {
        self.next_work_ms()
            .into_iter()
            .chain(self.read_only_at_ms)
            .chain(self.next_disconnect_ms())
            .chain(self.zab.next_timer_ms())
            .min()
    }

    /// Returns when [`Input::Tick`] is due for a session expiry or for a write that the scheduler
    /// has queued, in monotonic milliseconds. After any input, the result may be in the past, which
    /// means that a tick is due at once.
    pub fn next_work_ms(&self) -> Option<u64> {
        self.next_expiry_ms().into_iter().chain(self.next_scheduled_ms()).min()
    }

    /// Returns whether queued writes or due expiries are left for the next [`Input::Tick`].
    #[inline]
    pub fn has_work_left(&self, now_ms: u64) -> bool {
        self.next_scheduled_ms().is_some() || self.has_due_expiries(now_ms)
    }

    /// Returns the total work since startup; changing a znode counts about 1. A caller with many
    /// inputs uses it to bound how long it holds the core's lock.
    #[inline]
    pub fn work(&self) -> u64 {
        self.work + self.role.leader().map_or(0, |leader| leader.preparer.work())
    }

    /// Returns the next action for the caller. The PINGs that confirm `sync` requests are produced
    /// last, when no other output is left, so that one round of PINGs serves all syncs since the
    /// previous call.
    #[inline]
    pub fn poll(&mut self) -> Option<Output> {
        self.outputs.pop_front().or_else(|| self.zab.poll_sync_ping().map(Output::Peer))
    }

    /// Takes back the vector of an [`Output::Apply`] to reuse its allocation.
    pub fn reuse(&mut self, commits: Vec<Commit>) {
        self.outputs.reuse(commits);
    }

    /// Handles an event. `tree` is the committed state.
    pub fn handle(&mut self, now: Now, tree: &Tree, input: Input) {
        if self.needs_scheduling(&input) {
            self.admit(now, tree, input);
        } else {
            self.handle_now(now, tree, input);
        }
        if self.scheduler.count() > 0 {
            self.flush_scheduled(now, tree);
        }
    }

    #[inline(always)]
    fn handle_now(&mut self, now: Now, tree: &Tree, input: Input) {
        if !self.zab.is_draining() {
            self.dispatch(now, tree, input);
        } else if let Some(input) = self.defer_during_transfer(input) {
            self.dispatch(now, tree, input);
        }
        self.finish_input(now, tree);
    }

    #[inline]
    fn finish_input(&mut self, now: Now, tree: &Tree) {
        self.poll_zab(now, tree);
        if !self.held.is_empty() {
            self.release_held(now, tree);
        }
    }

    /// Fast path for writes, which bypasses the large match in `dispatch_any`.
    #[inline(always)]
    fn dispatch(&mut self, now: Now, tree: &Tree, input: Input) {
        match input {
            Input::Write(write) => self.write_by_role(now, tree, write),
            other => self.dispatch_any(now, tree, other),
        }
    }

    fn dispatch_any(&mut self, now: Now, tree: &Tree, input: Input) {
        use oxkeeper_zab::Input as Zab;
        let now_ms = now.mono_ms;
        match input {
            Input::OpenSession { connection, timeout_ms } => {
                self.open_by_role(now, tree, connection, timeout_ms)
            }
            Input::ReopenSession { connection, session, timeout_ms } => {
                self.reopen_by_role(now, tree, connection, session, timeout_ms)
            }
            Input::CheckSessionEnded { connection, session } => {
                self.check_session_ended(now, connection, session)
            }
            Input::SessionKeySaved(record) => self.zab.confirm_session_key(now_ms, record),
            Input::SessionKeyLost => self.zab.save_session_key(),
            Input::Write(write) => self.write_by_role(now, tree, write),
            Input::Touch { session, timeout_ms } => self.touch(now, session, timeout_ms),
            Input::Detach { connection, session } => self.detach(connection, session),
            Input::StillOpen { connection } => self.resubmit_held(now, tree, connection),
            Input::LogSynced { through } => {
                self.scheduler.begin_slice();
                self.log_synced(now, through);
            }
            Input::FsyncTimed { duration_ms } => self.zab.record_fsync_duration(duration_ms),
            Input::LogRefused { from } => self.withdraw(now, tree, from),
            Input::DiskSpaceAvailable => self.accept_writes_again(),
            Input::Applied { through } => {
                if let Role::Leading(leader) = &mut self.role {
                    leader.preparer.applied(through);
                }
            }
            Input::Tick => self.tick(now, tree),
            Input::Stalled { since_ms } => self.postpone_expiry(now, since_ms),
            Input::Reap { path, max_never_used_ms } => {
                if matches!(self.role, Role::Leading(_)) {
                    self.reap(now, tree, &path, max_never_used_ms);
                }
            }
            Input::EmptyTxn => self.close_unused_session(now, tree),
            Input::Done { step } => {
                // A step before the barrier may have replaced the tree.
                self.report_mismatch(now, tree);
                self.zab.handle(now_ms, Zab::Done { step })
            }
            Input::Notification { from, message } => {
                self.zab.handle(now_ms, Zab::Notification { from, message })
            }
            Input::ElectionLink { peer, is_up } => {
                self.zab.handle(now_ms, Zab::ElectionLink { peer, is_up })
            }
            Input::LinkUp { link } => self.zab.handle(now_ms, Zab::LinkUp { link }),
            Input::Packet { link, packet } => self.packet(now_ms, link, packet),
            Input::SnapshotReceived { link } => {
                self.zab.handle(now_ms, Zab::SnapshotReceived { link })
            }
            Input::SnapshotNotStored { link, .. } => {
                self.zab.handle(now_ms, Zab::SnapshotNotStored { link })
            }
            Input::Progress { link } => self.zab.handle(now_ms, Zab::Progress { link }),
            Input::DiskBlocked => self.zab.handle(now_ms, Zab::DiskBlocked),
            Input::TruncateRefused => self.zab.handle(now_ms, Zab::TruncateRefused),
            Input::HistoryAdopted { is_copy } => self.zab.set_copy(is_copy),
            Input::MismatchChanged => self.report_mismatch(now, tree),
            Input::Digest { zxid, digest } => {
                self.report_mismatch(now, tree);
                self.zab.handle(now_ms, Zab::Digest { zxid, digest })
            }
            Input::LinkDown { link } => self.zab.handle(now_ms, Zab::LinkDown { link }),
            Input::Oracle { answer } => self.zab.handle(now_ms, Zab::Oracle { answer }),
            Input::Stopping(is_stopping) => self.zab.handle(now_ms, Zab::Stopping(is_stopping)),
            Input::TransferLeadership { departure, to } => {
                self.zab.handle(now_ms, Zab::TransferLeadership { departure, to })
            }
        }
    }

    fn tick(&mut self, now: Now, tree: &Tree) {
        self.expire(now, tree);
        self.expire_local(now);

        self.zab.handle(now.mono_ms, oxkeeper_zab::Input::Tick);
        self.poll_zab(now, tree);
        self.disconnect_overdue(now);
        if self.has_unretired_sessions {
            self.retire_secret_passwords(tree);
        }

        // Release the requests that were queued during a leadership transfer first, because they
        // are older than those in the scheduler.
        self.finish_input(now, tree);
        self.run_scheduled(now, tree);
    }
}

/// Requests of clients, by role.
impl Core {
    fn open_by_role(&mut self, now: Now, tree: &Tree, connection: ConnId, timeout_ms: i32) {
        match &self.role {
            Role::ReadOnly => self.open_local(now, tree, connection, timeout_ms),
            Role::Leading(_) | Role::Learning(_)
                if self.options.local_sessions != LocalSessions::Off =>
            {
                self.open_local(now, tree, connection, timeout_ms);
            }
            Role::Leading(_) => self.open_session(now, connection, timeout_ms),
            Role::Learning(_) => self.forward_session(now, tree, connection, timeout_ms),
            Role::Looking | Role::Elected(_) | Role::Rejoining => {
                self.hold_session_request(
                    connection,
                    Input::OpenSession { connection, timeout_ms },
                );
            }
        }
    }

    fn reopen_by_role(
        &mut self,
        now: Now,
        tree: &Tree,
        connection: ConnId,
        session: SessionId,
        timeout_ms: i32,
    ) {
        match &self.role {
            Role::ReadOnly => self.reopen_read_only(now, tree, connection, session, timeout_ms),
            Role::Leading(_) | Role::Learning(_) if self.local.get(session).is_some() => {
                self.reopen_local(now, tree, connection, session, timeout_ms);
            }
            Role::Leading(_) => self.reopen_session(now, tree, connection, session, timeout_ms),
            Role::Learning(_) => self.revalidate(connection, session, timeout_ms),
            Role::Looking | Role::Elected(_) | Role::Rejoining => {
                self.hold_session_request(
                    connection,
                    Input::ReopenSession { connection, session, timeout_ms },
                );
            }
        }
    }

    fn write_by_role(&mut self, now: Now, tree: &Tree, write: Write) {
        match &self.role {
            Role::ReadOnly => self.close_read_only(write),
            Role::Leading(_) | Role::Learning(_) if self.must_wait(&write) => self.hold(write),
            Role::Leading(_) => self.write(now, tree, write),
            Role::Learning(_) => self.forward(now, tree, write),
            Role::Looking | Role::Elected(_) | Role::Rejoining => self.hold(write),
        }
    }

    /// Closes a session that was never opened. That is a transaction on every leader, ZooKeeper
    /// included. The id must be a new one, because its ephemeral znodes are deleted.
    fn close_unused_session(&mut self, now: Now, tree: &Tree) {
        let is_taken = |id| tree.session_timeout_ms(id).is_some();
        let session = allocate_session_id(&mut self.next_session, None, is_taken);
        match self.role {
            Role::Leading(_) if !self.is_disk_full() && !self.zab.is_draining() => {
                self.close_session(now, tree, session, 0, None);
            }
            Role::Learning(_) => {
                self.zab.request(session, 0, OpCode::CLOSE_SESSION, Bytes::new(), None);
            }
            _ => {}
        }
    }

    fn touch(&mut self, now: Now, session: SessionId, timeout_ms: i32) {
        if self.local.touch(now.mono_ms, session, timeout_ms) {
            return;
        }
        match &mut self.role {
            Role::Leading(leader) => {
                leader.sessions.touch(now.mono_ms, session, timeout_ms);
            }
            // Without a leader, the touch is stored for the first report to the next leader.
            Role::Learning(_) | Role::Looking | Role::Elected(_) | Role::Rejoining => {
                self.clients.touch(session, timeout_ms)
            }
            Role::ReadOnly => {}
        }
    }

    /// Forgets a connection that has closed. Its session stays valid.
    fn detach(&mut self, connection: ConnId, session: SessionId) {
        self.clients.detach(session, connection);
        self.drop_held(session, connection);
        self.cxids.forget(connection);

        // The session's owner stays, so that an older write which is stuck at another server is
        // still refused when it arrives.
        if let Role::Leading(leader) = &mut self.role {
            leader.sessions.mark_disconnected(session, connection);
            if mutant!(OwnerForgotten) {
                leader.sessions.attach(session, None);
            }
        }
    }

    /// Queues a commit, batched with those directly before it.
    #[inline]
    fn add_commit(&mut self, commit: Commit) {
        self.outputs.commits().push(commit);
    }

    fn close(&mut self, connection: ConnId) {
        self.outputs
            .push_back(Output::Front { front: connection.front, item: Item::Close { connection } });
    }

    /// Tells the front that a write of this connection will have no answer.
    fn abandon_write(&mut self, connection: ConnId) {
        self.outputs.push_back(Output::Front {
            front: connection.front,
            item: Item::WritesAbandoned { writes: 1 },
        });
    }

    /// Returns why the ACLs of the committed tree forbid a write, if they are checked eagerly.
    fn eager_acl_error(
        &self,
        tree: &Tree,
        op: OpCode,
        body: &[u8],
        identities: &[Identity],
    ) -> Option<ErrorCode> {
        if !self.checks_acls_eagerly {
            return None;
        }
        check_acl_eagerly(
            tree,
            &self.schemes,
            op,
            &mut Reader::with_max_length(body, self.options.max_length),
            identities,
        )
    }

    fn reject_eagerly(&mut self, error: ErrorCode, body: Bytes, mut origin: Origin) {
        origin.request = Some(Box::new(body));
        self.in_flight.push_back(InFlight::for_client(origin, Awaits::Refused(error)));
    }

    /// Answers without a transaction, after all requests that are in flight.
    fn answer(&mut self, error: ErrorCode, origin: Origin) {
        self.in_flight.push_back(InFlight::for_client(origin, Awaits::Predecessors(error)));
    }

    /// Answers the requests at the head of the queue that need no commit.
    #[inline(always)]
    fn answer_ready(&mut self) {
        let is_ready = |first: &InFlight| {
            !matches!(
                first.awaits,
                Awaits::Txn(_) | Awaits::Forwarded | Awaits::Sync | Awaits::SessionCheck(_)
            )
        };
        if self.in_flight.front().is_some_and(is_ready) {
            self.answer_ready_slow_path();
        }
    }

    fn answer_ready_slow_path(&mut self) {
        while let Some(first) = self.in_flight.front_mut() {
            let outcome = match first.awaits {
                Awaits::Predecessors(error) => Outcome::Answer(error),
                Awaits::Refused(error) => Outcome::Refusal(error),
                Awaits::Synced => Outcome::Synced { body: std::mem::take(&mut first.body) },
                Awaits::EarlierWrites(connection) => Outcome::EarlierWritesApplied { connection },
                Awaits::Txn(_) | Awaits::Forwarded | Awaits::Sync | Awaits::SessionCheck(_) => {
                    return;
                }
            };

            let Some(entry) = self.in_flight.pop_front() else { return };
            debug_assert!(entry.closes.is_none(), "only a transaction closes a global session");
            self.add_commit(Commit { outcome, origin: entry.origin, close: None });
        }
    }
}

/// Takes the next free session id, which is secret if there is a `range`. Ids contain the server's
/// start time, but clocks may be set back, so a live session may already have one of them.
fn allocate_session_id(
    next: &mut SessionId,
    range: Option<u8>,
    is_taken: impl Fn(SessionId) -> bool,
) -> SessionId {
    loop {
        let session = next.take(range);
        if session != SessionId::NONE && !is_taken(session) {
            return session;
        }
    }
}
