//! Keeps clients connected during a leader failover. Reads continue, and requests that need a
//! leader wait for the next one.
//!
//! ZooKeeper closes all connections at an election. Here the clients are *kept*, and the queue of
//! their requests outlives the role:
//!
//! 1. [`Core::end_role`] keeps the requests in flight, and sets the deadlines after which clients
//!    are disconnected after all. New requests are *held*.
//! 2. While the member catches up with the next leader, [`Core::matches_undecided_write`]
//!    recognises the transactions of those requests, which are answered as usual.
//! 3. [`Core::resolve_in_flight`] checks that no other request in flight can ever be committed. If
//!    it cannot tell, all clients are disconnected.
//! 4. [`Core::resume`] asks the fronts which connections are still open, and
//!    [`Core::resubmit_held`] resubmits their requests to the new leader.
//!
//! `docs/internals/kept-clients.md` has the invariants.

use super::role::Leader;
use super::{Awaits, Core, InFlight, Input, Learning, Output, Role};
use crate::core::sessions::{Owner, SessionTracker};
use crate::execution::apply::{Commit, Outcome};
use crate::execution::inbox::{Item, Service};
use crate::wire::request::{ConnId, Identities, Now, Write};
use crate::wire::txn_match;
use bytes::Bytes;
use log::info;
use oxkeeper_proto::records::{CreateSessionTxn, SyncRequest, TxnHeader};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record as _, SessionId, Zxid, mutant};
use oxkeeper_tree::Tree;
use oxkeeper_zab::peer::ISOLATION_GRACE_MS;
use oxkeeper_zab::{DiskStep, ElectionCause, ServingState};
use std::collections::BTreeMap;

/// Maximum size, including auth identities, of a request that is resubmitted after a leader crash.
const MAX_RESUBMITTED_BYTES: usize = 64 << 10;
/// How long clients wait after a reload while no leader or election quorum is reachable. It is
/// longer than `ISOLATION_GRACE_MS` because the new process must first resolve names, connect to
/// its peers and authenticate.
const RELOAD_ISOLATION_TIMEOUT_MS: u64 = 5 * ISOLATION_GRACE_MS;

/// A request that waits for a leader, or for its front to confirm that the client is still
/// connected.
enum Held {
    /// A write to submit. `is_resubmitted` means that it was sent to an earlier leader, which did
    /// not commit it. `is_suspect` means that a leader failed while it had the write, so the write
    /// may have caused the failure.
    Write { write: Write, is_resubmitted: bool, is_suspect: bool },
    /// A write that was sent to an earlier leader and must not be resubmitted (`resubmitted-once`).
    /// Its connection is closed, as ZooKeeper would do.
    Dropped,
    /// A request whose reply is known, but must not overtake an earlier write of the connection.
    Answer(InFlight),
}

/// Failover state: deadlines, and the requests that wait for a leader. Back-pressure on the
/// connections bounds its size.
#[derive(Default)]
pub(super) struct Failover {
    /// How long clients stay connected without a leader, counted from the time when the last leader
    /// was known to be active, milliseconds. With 0 they are disconnected when the role ends.
    limit_ms: u64,
    /// When all clients are disconnected unless a leader is found, in monotonic milliseconds.
    /// `Some` while clients wait for a leader.
    until_ms: Option<u64>,
    /// How long clients stay connected while this server can reach neither a leader nor enough
    /// voters to elect one, milliseconds.
    isolation_timeout_ms: u64,
    /// Sessions by the monotonic time at which their clients are disconnected. It is used only if
    /// the last role had no lease, because a leader could then expire a session before `until_ms`.
    disconnect_deadlines: BTreeMap<u64, Vec<SessionId>>,
    /// The epoch in which the requests in flight were sent or proposed.
    epoch: i64,
    /// Whether the requests in flight went through an observer master.
    used_observer_master: bool,
    /// The last committed zxid that was passed on to be applied. Clients may have seen it, so a
    /// truncation of the log below it must disconnect them.
    committed: Zxid,
    /// Held requests to open or resume a session.
    session_requests: Vec<Input>,
    /// The held requests of each connection, oldest first.
    held: BTreeMap<ConnId, Vec<Held>>,
    /// Whether the clients were imported in a reload and this process has not served with a leader
    /// yet. Such clients are kept regardless of `limit_ms`, and have no requests in flight.
    is_reloaded: bool,
    /// Why the last serving role ended.
    cause: Option<ElectionCause>,
}

impl Failover {
    /// Whether clients stay connected through failed election attempts, and new ones wait for a
    /// leader.
    fn keeps_clients(&self) -> bool {
        self.limit_ms > 0 || self.is_reloaded || self.is_transfer()
    }

    /// Whether the role has ended with a leadership transfer. Clients are then kept whatever
    /// `limit_ms` says.
    fn is_transfer(&self) -> bool {
        self.cause == Some(ElectionCause::LeadershipTransfer) && !mutant!(TransferDropsClients)
    }
}

/// Settings and timers.
impl Core {
    /// Keeps clients connected for up to `limit_ms` after a leader was last confirmed, and lets new
    /// ones wait for as long. With 0, the end of a role disconnects them, as in ZooKeeper.
    pub fn keep_clients(&mut self, now: Now, limit_ms: u64) {
        self.failover.limit_ms = limit_ms;
        self.failover.isolation_timeout_ms = ISOLATION_GRACE_MS;
        self.zab.set_isolation_limit(limit_ms);

        if limit_ms > 0 && matches!(self.role, Role::Looking) {
            self.failover.until_ms = Some(now.mono_ms + limit_ms);
            self.outputs.push_back(Output::Serve(Service::Waiting));
        }
    }

    /// Keeps the clients of the process before a reload, as if its role had just ended.
    pub(super) fn keep_reloaded_clients(&mut self, serving_state: ServingState) {
        self.failover.is_reloaded = true;
        self.failover.until_ms = Some(serving_state.confirmed_ms + self.zab.sync_limit_ms());
        self.failover.isolation_timeout_ms = RELOAD_ISOLATION_TIMEOUT_MS;
        self.failover.epoch = serving_state.epoch;
        self.failover.committed = self.zab.last_committed();
    }

    /// Disconnects a kept client at this time, unless a leader is found before.
    pub(super) fn set_disconnect_deadline(&mut self, session: SessionId, until_ms: u64) {
        self.failover.disconnect_deadlines.entry(until_ms).or_default().push(session);
    }

    /// Cancels the deadline for finding a leader, so that no client is disconnected because of it.
    pub(super) fn stop_waiting(&mut self) {
        self.failover.until_ms = None;
    }

    pub(super) fn next_disconnect_ms(&self) -> Option<u64> {
        let next_ms =
            self.failover.until_ms.map(|until_ms| until_ms.min(self.zab.next_isolation_check_ms()));
        next_ms.into_iter().chain(self.failover.disconnect_deadlines.keys().next().copied()).min()
    }

    /// Disconnects clients that have waited too long, or if no election can succeed
    /// (`kept-only-if-election-possible`).
    pub(super) fn disconnect_overdue(&mut self, now: Now) {
        while let Some(entry) = self
            .failover
            .disconnect_deadlines
            .first_entry()
            .filter(|entry| *entry.key() <= now.mono_ms)
        {
            for session in entry.remove() {
                if let Some(connection) = self.clients.remove(session) {
                    self.close(connection);
                }
            }
        }

        if self.failover.until_ms.take_if(|until_ms| *until_ms <= now.mono_ms).is_some() {
            info!("Disconnecting clients: timed out waiting for a leader");
            self.disconnect_all(Service::None);
        }

        let is_isolated = |_: &mut u64| {
            self.zab.isolated_for_ms(now.mono_ms) >= self.failover.isolation_timeout_ms
                && !mutant!(WaitsWithoutProspect)
        };
        if self.failover.until_ms.take_if(is_isolated).is_some() {
            info!("Disconnecting clients: cannot reach a leader, or enough voters to elect one");
            self.disconnect_all(Service::None);
        }
    }
}

/// The end of a role.
impl Core {
    /// Ends the role. Its clients stay connected if the outcome of their requests can be determined
    /// under the next leader.
    pub(super) fn end_role(&mut self, now: Now, tree: &Tree, reason: &str) {
        self.leave_role(now, tree, reason);
        // Name all kept sessions in the first report to the next leader, even idle ones. That
        // leader may have been counting their timeouts for a long time, and the last reports may
        // have been lost with the old link.
        self.clients.touch_all();
    }

    fn leave_role(&mut self, now: Now, tree: &Tree, reason: &str) {
        if !matches!(self.role, Role::Looking) {
            info!("No longer serving clients: {reason}");
        }

        let mut role = std::mem::replace(&mut self.role, Role::Looking);
        if let Role::Leading(leader) = &mut role {
            self.accumulate_term_counts(&mut leader.preparer);
        }

        let confirmed_ms = self.zab.confirmed_ms();
        if matches!(role, Role::Leading(_) | Role::Learning(_)) {
            self.failover.cause = self.zab.election_cause();
        }
        let limit_ms = if self.failover.is_transfer() {
            self.zab.sync_limit_ms()
        } else {
            self.failover.limit_ms
        };
        let until_ms = confirmed_ms + limit_ms;
        let may_keep_clients = limit_ms > 0 && until_ms > now.mono_ms;

        match role {
            // The role ended before it began to serve clients. Clients that were kept from an
            // earlier role stay connected, and their deadlines do not change.
            Role::Looking | Role::Elected(_) | Role::Rejoining if self.failover.keeps_clients() => {
                // The Zab peer clears `prefer_diff` at UPTODATE, and `Role::Rejoining` begins after
                // UPTODATE. Set it again, because a snapshot would disconnect the kept clients.
                if self.clients.len() > 0 || !self.local.is_empty() {
                    self.zab.prefer_diff(true);
                }
                return;
            }
            Role::Learning(learning) if may_keep_clients => self.hold_revalidations(learning),
            Role::Leading(leader) if may_keep_clients => self.keep_own_clients(&leader),
            Role::Looking
            | Role::ReadOnly
            | Role::Elected(_)
            | Role::Rejoining
            | Role::Leading(_)
            | Role::Learning(_) => {
                let waits = self.failover.limit_ms > 0;
                self.failover.until_ms = waits.then_some(now.mono_ms + self.failover.limit_ms);
                return self.disconnect_all(if waits { Service::Waiting } else { Service::None });
            }
        }

        self.keep_requests();
        self.failover.committed = self.zab.last_committed();
        self.failover.until_ms = Some(until_ms);
        if !self.zab.was_leased() {
            self.set_deadlines_without_lease(tree, confirmed_ms);
        }

        self.counts.kept += self.clients.len() as u64;
        self.zab.prefer_diff(self.clients.len() > 0 || !self.local.is_empty());
        self.outputs.push_back(Output::Serve(Service::Kept));
    }

    /// Limits how long clients are kept after a role without a lease.
    ///
    /// If there is an election, the new leader restarts each session's timeout. A client may then
    /// stay connected for two thirds of its timeout, counted from `confirmed_ms`.
    ///
    /// If this server cannot reach enough voters for an election, the old leader may still be
    /// active. That leader counts from the session's last report, which may already be half a
    /// timeout old. So in this case the server waits for only a twelfth of the shortest session
    /// timeout.
    fn set_deadlines_without_lease(&mut self, tree: &Tree, confirmed_ms: u64) {
        for (session, connection_timeout_ms) in self.clients.sessions() {
            let Some(logged_ms) = tree.session_timeout_ms(session) else { continue };
            let timeout_ms = u64::from(logged_ms.min(connection_timeout_ms).unsigned_abs());

            let deadline_ms = confirmed_ms + timeout_ms * 2 / 3;
            self.failover.disconnect_deadlines.entry(deadline_ms).or_default().push(session);
            self.failover.isolation_timeout_ms =
                self.failover.isolation_timeout_ms.min(timeout_ms / 12);
        }
    }

    /// Holds the requests to resume a session that the last leader has not answered.
    fn hold_revalidations(&mut self, learning: Learning) {
        let mut revalidations: Vec<_> = learning.revalidations.into_iter().collect();
        revalidations.sort_by_key(|(session, _)| *session);

        for (session, waiting) in revalidations {
            let open = waiting.into_iter().filter(|request| !request.is_abandoned);
            let inputs = open.map(|request| Input::ReopenSession {
                connection: request.connection,
                session,
                timeout_ms: request.timeout_ms,
            });
            self.failover.session_requests.extend(inputs);
        }
    }

    /// Moves a leader's clients from its session tracker, which ends with the term, to the table
    /// that a learner uses.
    fn keep_own_clients(&mut self, leader: &Leader) {
        let last = self.zab.last_logged();
        for (session, connection, timeout_ms) in leader.sessions.connections() {
            self.clients.attach(session, connection, last, timeout_ms);
        }

        // Store the timeout of each uncommitted createSession as its request body, so that it can
        // be resubmitted to the next leader.
        for entry in self.in_flight.iter_mut().filter(|entry| entry.opened_session.is_some()) {
            let time_out =
                leader.sessions.get(entry.session).map_or(0, |session| session.timeout_ms);
            entry.body = CreateSessionTxn { time_out }.to_bytes().into();
        }

        // These clients wait for a "session expired" reply that no quorum has confirmed. The next
        // leader may know their sessions, so close the connections and let the clients ask again.
        for reply in &leader.expired_replies {
            if let Owner::Connection(connection) = reply.requester {
                self.close(connection);
            }
        }

        // Makes the fronts touch their sessions again, for the next leader.
        self.options.reports.begin();
    }

    /// Drops the requests in flight for which no client here waits, and those whose answer may be
    /// wrong under the next leader.
    fn keep_requests(&mut self) {
        for entry in std::mem::take(&mut self.in_flight) {
            match (&entry.awaits, &entry.origin) {
                // This entry has no origin, but a resumed connection waits for it, so it is kept.
                (Awaits::EarlierWrites(_), _) => {}
                // The client asks again, here or on another server.
                (Awaits::SessionCheck(connection), _) => {
                    self.close(*connection);
                    continue;
                }
                (_, None) => {
                    // No local client waits for this entry. But if it upgrades a local session, it
                    // is unknown whether that session is now global, so its connection is closed.
                    if let Some(connection) =
                        entry.opened_session.and_then(|session| self.clients.remove(session))
                    {
                        self.close(connection);
                    }
                    continue;
                }
                // The reply would be "session expired", but the closeSession proposal may be lost
                // with the role. The client would then give up a session that is still alive. Close
                // the connection without a reply instead.
                (Awaits::Predecessors(ErrorCode::SESSION_EXPIRED), Some(origin)) => {
                    let connection = origin.connection;
                    self.abandon_write(connection);
                    self.close(connection);
                    continue;
                }
                (_, Some(_)) => {}
            }
            self.in_flight.push_back(entry);
        }
    }

    /// Drops all requests and disconnects all clients, who must treat their writes as undecided.
    pub(super) fn disconnect_all(&mut self, service: Service) {
        // Fronts count unanswered writes for back-pressure, so each one has to be released. A
        // request for a new session is not counted.
        for entry in std::mem::take(&mut self.in_flight) {
            if let Some(origin) = entry.origin
                && origin.op != OpCode::CREATE_SESSION
            {
                self.abandon_write(origin.connection);
            }
        }

        for (connection, held) in std::mem::take(&mut self.failover.held) {
            self.abandon_held(connection, &held);
        }
        self.failover.session_requests.clear();
        self.failover.disconnect_deadlines.clear();

        self.clients = Default::default();
        self.zab.prefer_diff(false);
        // As in Java, local sessions end with the role. A client that resumes one learns that it
        // has expired.
        self.local = SessionTracker::new(self.options.tick_ms);
        self.outputs.push_back(Output::Serve(service));
    }

    /// Disconnects all kept clients, since the server begins to serve reads only.
    pub(super) fn disconnect_kept_clients(&mut self) {
        if self.failover.until_ms.take().is_some() {
            self.disconnect_all(Service::Waiting);
        }
    }

    /// Disconnects all kept clients before a disk step that replaces the tree
    /// (`clients-never-go-back`). The tree would jump over transactions, so watches would miss
    /// their events and requests their answers.
    pub(super) fn disconnect_if_tree_replaced(&mut self, step: &DiskStep) {
        let replaces_tree = match step {
            DiskStep::InstallSnapshot(_) | DiskStep::AbandonSnapshot | DiskStep::Resume => true,
            DiskStep::Truncate(to) => to.zxid < self.failover.committed,
            DiskStep::SaveAccepted(_)
            | DiskStep::AnnounceEpoch(_)
            | DiskStep::CommitEpoch(_)
            | DiskStep::Barrier(_) => false,
        };
        if self.failover.until_ms.is_some() && replaces_tree && !mutant!(KeptOverSnapshot) {
            self.disconnect_all(Service::Waiting);
        }
    }
}

/// Client requests while there is no leader.
impl Core {
    /// Holds a request to open or resume a session, or refuses it if clients do not wait here.
    pub(super) fn hold_session_request(&mut self, connection: ConnId, request: Input) {
        match self.failover.until_ms {
            Some(_) => self.failover.session_requests.push(request),
            None => self.close(connection),
        }
    }

    /// Returns whether a write has to wait for a leader, or for its front to confirm that the
    /// client is still connected.
    #[inline]
    pub(super) fn must_wait(&self, write: &Write) -> bool {
        (!self.failover.held.is_empty() && self.failover.held.contains_key(&write.connection))
            || self.clients.is_unconfirmed(write.session)
    }

    pub(super) fn hold(&mut self, write: Write) {
        let connection = write.connection;
        if !self.is_attached(write.session, connection) {
            self.abandon_write(connection);
            return self.close(connection);
        }

        let is_first = !self.failover.held.contains_key(&connection);
        self.failover.held.entry(connection).or_default().push(Held::Write {
            write,
            is_resubmitted: false,
            is_suspect: false,
        });
        if is_first && matches!(self.role, Role::Leading(_) | Role::Learning(_)) {
            self.ask_if_open(connection);
        }
    }

    /// Returns the held writes of a connection.
    pub(super) fn held_writes(&self, connection: ConnId) -> impl Iterator<Item = &Write> {
        self.failover.held.get(&connection).into_iter().flatten().filter_map(|held| match held {
            Held::Write { write, .. } => Some(write),
            Held::Dropped | Held::Answer(_) => None,
        })
    }

    /// Asks the connection's front to reply with `Input::StillOpen` if the client is still
    /// connected.
    fn ask_if_open(&mut self, connection: ConnId) {
        self.outputs.push_back(Output::Front {
            front: connection.front,
            item: Item::AskIfOpen { connection },
        });
    }

    /// Returns whether `connection` is the one that may write for the global or local session.
    pub(super) fn is_attached(&self, session: SessionId, connection: ConnId) -> bool {
        self.clients.connection(session).or_else(|| self.local.get(session)?.connection())
            == Some(connection)
    }

    /// Drops the requests of a connection that has closed.
    pub(super) fn drop_held(&mut self, session: SessionId, connection: ConnId) {
        // Drop the connection's request to resume the session. The client may have resumed it on
        // another server since, and the old request would move the session back here.
        if let Role::Learning(learning) = &mut self.role {
            learning.abandon(session, connection);
        }

        self.failover.session_requests.retain(|request| match request {
            Input::ReopenSession { connection: requester, .. } => *requester != connection,
            _ => true,
        });
        if !self.failover.held.is_empty()
            && let Some(held) = self.failover.held.remove(&connection)
        {
            self.abandon_held(connection, &held);
        }
    }

    fn abandon_held(&mut self, connection: ConnId, held: &[Held]) {
        for _ in held {
            self.abandon_write(connection);
        }
    }
}

/// Resuming under the next leader.
impl Core {
    /// Returns whether a transaction of the next leader's history is that of the oldest undecided
    /// write. If so, the entries before that write are answered.
    pub(super) fn matches_undecided_write(
        &mut self,
        zxid: Zxid,
        header: &TxnHeader,
        payload: &[u8],
    ) -> bool {
        self.failover.committed = zxid;
        let is_undecided =
            |entry: &InFlight| matches!(entry.awaits, Awaits::Txn(_) | Awaits::Forwarded);
        let Some(at) = self.in_flight.iter().position(is_undecided) else { return false };
        let entry = &self.in_flight[at];

        let is_same_request = match entry.awaits {
            Awaits::Txn(proposed) => proposed == zxid,
            _ if mutant!(HandedOnThoughCommitted) => false,
            // `txn-matches-request`: session and cxid alone do not identify a request, since a
            // client may count from 1 on each connection.
            _ => {
                entry.txn_id() == (SessionId(header.client_id), header.cxid)
                    && txn_match::matches_txn(entry.op(), &entry.body, payload)
            }
        };

        // The request can only become a transaction of the epoch in which it was sent. An identical
        // transaction in another epoch comes from a later request, which the client sent through
        // another server.
        if !is_same_request || i64::from(zxid.epoch()) != self.failover.epoch {
            return false;
        }

        // The leader received each earlier `sync` before it proposed this write. All transactions
        // that those syncs wait for therefore precede the write and are committed here, so the
        // syncs can be answered.
        for sync in
            self.in_flight.range_mut(..at).filter(|entry| matches!(entry.awaits, Awaits::Sync))
        {
            sync.awaits = Awaits::Synced;
        }
        self.answer_ready();
        true
    }

    /// Begins to serve as a learner.
    pub(super) fn become_learner(&mut self, now: Now, tree: &Tree) {
        // After a reconnect to the same leader, its history does not show the outcome of the
        // requests in flight: the leader may have read one from the old link and not proposed it
        // yet. However, it reads nothing more from the old link, so a `sync` on the new link
        // flushes its queue. A request that is not committed here when the `sync` completes never
        // will be.
        let is_same_leader =
            self.failover.until_ms.is_some() && self.zab.epoch() == self.failover.epoch;

        // This does not work if the requests went through an observer master. The leader still
        // reads that master's link, which also still owns the sessions.
        if is_same_leader
            && !self.failover.used_observer_master
            && self.zab.sync_reveals_request_outcomes()
            && !self.are_outcomes_known()
        {
            self.role = Role::Rejoining;
            let body = SyncRequest { path: Some("/".into()) }.to_bytes().into();
            return self.zab.request(SessionId::NONE, 0, OpCode::SYNC, body, None);
        }

        self.resolve_in_flight();
        self.serve_as_learner(now, tree);
    }

    /// Begins to serve clients as a learner. The caller has established, for every request in
    /// flight, that it is either committed here or never will be.
    pub(super) fn serve_as_learner(&mut self, now: Now, tree: &Tree) {
        self.role = Role::Learning(Learning::default());
        self.update_leader_features(tree);
        self.resume(now, tree);
    }

    /// Called when this server begins to work under a new leader. Disconnects the kept clients if
    /// one of their requests might still be committed, because resubmitting that request could
    /// execute it twice (`resubmit-after-uptodate`).
    pub(super) fn resolve_in_flight(&mut self) {
        if self.failover.until_ms.is_some() && !self.are_outcomes_known() {
            // The next report must still name their sessions. The clients were answered until now,
            // so the leader has to count their timeouts from here.
            let touched = self.clients.take_touched();
            self.disconnect_all(Service::Waiting);
            self.clients.restore_touched(touched);
        }
        self.failover.epoch = self.zab.epoch();
        self.failover.used_observer_master = self.zab.uses_observer_master();
    }

    /// Returns whether the local history shows the outcome of every request in flight
    /// (`resubmit-after-uptodate`).
    fn are_outcomes_known(&self) -> bool {
        if self.failover.is_reloaded {
            // A reload leaves no requests in flight (`no-requests-in-handoff`). Clients must still
            // be disconnected if this server follows an observer master under a new leader. That
            // leader expects no kept clients behind an observer master, so it could expire their
            // sessions before this server has reported them.
            return !self.zab.uses_observer_master() || self.zab.epoch() == self.failover.epoch;
        }
        // A request that went to the leader of epoch d can only become a transaction of d. Once a
        // quorum has the history of a later epoch, nothing more of d can be committed. Before that,
        // the old leader may still commit the request, and resubmitting it would execute it twice.
        let is_later_epoch = self.zab.epoch() > self.failover.epoch;
        (is_later_epoch && self.zab.knows_request_outcomes()) || mutant!(SettledEarly)
    }

    /// Serves the kept clients again.
    pub(super) fn resume(&mut self, now: Now, tree: &Tree) {
        debug_assert!(
            self.in_flight.is_empty() || self.failover.epoch == self.zab.epoch(),
            "resubmit-after-uptodate: requests of epoch {} are unsettled",
            self.failover.epoch
        );

        self.failover.until_ms = None;
        self.failover.disconnect_deadlines.clear();
        self.failover.isolation_timeout_ms = ISOLATION_GRACE_MS;
        self.outputs.push_back(Output::Serve(Service::Full { epoch: self.zab.epoch() }));
        self.admit_waiting();
        self.failover.is_reloaded = false;
        self.clients.begin_term();

        // Requests in flight are older than those held during the election, so they go first.
        let later = std::mem::take(&mut self.failover.held);
        for entry in std::mem::take(&mut self.in_flight) {
            self.hold_for_resubmission(entry);
        }
        for (connection, held) in later {
            self.failover.held.entry(connection).or_default().extend(held);
        }
        debug_assert!(
            self.in_flight.is_empty(),
            "executed-at-most-once: a request is both held and in flight"
        );

        for request in std::mem::take(&mut self.failover.session_requests) {
            match request {
                Input::OpenSession { connection, timeout_ms } => {
                    self.open_by_role(now, tree, connection, timeout_ms)
                }
                Input::ReopenSession { connection, session, timeout_ms } => {
                    self.reopen_by_role(now, tree, connection, session, timeout_ms);
                }
                other => unreachable!("{other:?} asks for no session"),
            }
        }

        // A client may have closed its connection and moved on while the close is still unread.
        // Only its front can tell, so nothing is resubmitted before it has checked
        // (`newest-connection-writes`).
        for connection in self.failover.held.keys().copied().collect::<Vec<_>>() {
            self.ask_if_open(connection);
        }
    }

    /// Admits the waiting clients once everything committed is applied.
    pub(super) fn admit_waiting(&mut self) {
        self.add_commit(Commit { outcome: Outcome::AdmitWaiting, origin: None, close: None });
    }

    /// Holds a request in flight that the last leader has not executed, and never will.
    fn hold_for_resubmission(&mut self, mut entry: InFlight) {
        // Release the request's share of the heavy-write window. The request now waits for
        // `StillOpen`, and the scheduler could delay that input forever if the window stayed full.
        entry.reservation = None;
        if let Awaits::EarlierWrites(connection) = entry.awaits {
            let outcome = Outcome::EarlierWritesApplied { connection };
            return self.add_commit(Commit { outcome, origin: None, close: None });
        }

        let Some(origin) = &entry.origin else { return };
        let session = origin.session;
        let connection = origin.connection;
        if origin.op == OpCode::CREATE_SESSION {
            self.clients.remove(session);
            if let Ok(CreateSessionTxn { time_out: timeout_ms }) =
                CreateSessionTxn::read(&mut Reader::new(&entry.body))
            {
                self.failover.session_requests.push(Input::OpenSession { connection, timeout_ms });
            }
            return;
        }

        if !self.is_attached(session, connection) {
            return self.abandon_write(connection);
        }

        // `resubmitted-once`: the request may have caused the last leader's failure. If it were
        // resubmitted without limit, it could bring down one leader after another.
        //
        // A leadership transfer is no failure, so it does not count against the request. After any
        // failure, a request is resubmitted at most once. A large request is the likeliest cause of
        // a crash, so it is resubmitted only if the leader merely fell silent. It cannot have
        // caused the silence, because heartbeats bypass requests.
        let was_resubmitted = entry.was_resubmitted && !mutant!(HandedOnAgain);
        let (may_resubmit, is_suspect) = match self.failover.cause {
            Some(ElectionCause::LeadershipTransfer) if !mutant!(TransferBlamesRequests) => {
                (true, was_resubmitted)
            }
            Some(ElectionCause::Silence) => (!was_resubmitted, true),
            Some(
                ElectionCause::Start
                | ElectionCause::LinkLost
                | ElectionCause::LeadershipTransfer
                | ElectionCause::Other,
            )
            | None => (!was_resubmitted && entry.bytes() <= MAX_RESUBMITTED_BYTES, true),
        };
        debug_assert!(
            is_suspect || !was_resubmitted,
            "resubmitted-once: a failed leader is forgotten"
        );

        let held = match entry.awaits {
            Awaits::Txn(_) | Awaits::Forwarded if !may_resubmit => Held::Dropped,
            Awaits::Txn(_) | Awaits::Forwarded | Awaits::Sync => {
                Held::Write { write: entry.into_write(), is_resubmitted: true, is_suspect }
            }
            Awaits::Predecessors(_)
            | Awaits::Refused(_)
            | Awaits::Synced
            | Awaits::SessionCheck(_)
            | Awaits::EarlierWrites(_) => Held::Answer(entry),
        };
        self.failover.held.entry(connection).or_default().push(held);
    }

    /// Resubmits the held requests of a connection that its front has confirmed open.
    pub(super) fn resubmit_held(&mut self, now: Now, tree: &Tree, connection: ConnId) {
        if !matches!(self.role, Role::Leading(_) | Role::Learning(_)) {
            return;
        }

        let is_dropped = |held: &Held| matches!(held, Held::Dropped);
        if self.failover.held.get(&connection).is_some_and(|held| held.iter().any(is_dropped)) {
            // The requests stay here until the connection has closed, so that none behind the
            // dropped one is executed.
            info!(
                "Closing a client connection after a leader change: its pending request is too \
                 large to resend, or was already sent to two leaders that failed"
            );
            return self.close(connection);
        }

        let Some(held) = self.failover.held.remove(&connection) else { return };
        let session = held.first().and_then(|held| match held {
            Held::Write { write, .. } => Some(write.session),
            Held::Answer(entry) => Some(entry.session),
            Held::Dropped => None,
        });
        let Some(session) = session else { return };

        // `newest-connection-writes`: during the election the client may have given up this
        // connection, moved to another server and written there. Its older writes here would undo
        // the newer ones.
        let is_superseded = self.clients.is_superseded(session) && !mutant!(StrayedClientWrites);
        if !self.is_attached(session, connection) || is_superseded {
            self.abandon_held(connection, &held);
            return self.close(connection);
        }

        debug_assert!(
            self.failover.until_ms.is_none(),
            "resubmit-after-uptodate: the failover is not over"
        );
        self.clients.confirm_open(session);
        // `only-owner-writes`: on a new leader, no session has an owner until its first write. This
        // is that write, so the connection moves from `clients` to the session tracker and becomes
        // the owner.
        if self.role.session(session).is_some_and(|session| session.owner.is_none()) {
            self.clients.remove(session);
            self.role.leading().sessions.attach(session, Some(Owner::Connection(connection)));
        }

        for held in held {
            match held {
                Held::Write { write, is_resubmitted, is_suspect } => {
                    self.cxids.set_resubmitted(is_resubmitted);
                    self.counts.resubmitted += u64::from(is_resubmitted);
                    let before = self.in_flight.len();
                    self.write_by_role(now, tree, write);
                    for entry in self.in_flight.range_mut(before..) {
                        entry.was_resubmitted = is_suspect;
                    }
                }
                Held::Dropped => unreachable!("the connection was closed"),
                Held::Answer(entry) => self.in_flight.push_back(entry),
            }
        }
        self.cxids.set_resubmitted(false);
    }

    /// Stores the request of the latest proposal, in case it must be resubmitted to a new leader.
    #[inline]
    pub(super) fn remember_request(&mut self, body: Bytes, identities: Identities) {
        if !self.zab.is_standalone()
            && let Some(last) = self.in_flight.back_mut()
        {
            last.body = body;
            last.identities = Some(identities);
        }
    }
}
