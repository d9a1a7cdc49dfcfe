//! Routes the outputs of the replication state machine (`Core`) to the queues of the transaction
//! log, the quorum connections and the client I/O threads.
//!
//! This runs under the core lock, so that every queue sees the outputs in order. Slower work, such
//! as socket writes and wake-ups, is collected in [`AfterUnlock`].
//!
//! A *reactor* is a client I/O thread, and its *front* is the state machine of its connections. A
//! *link* is a quorum connection.

use super::{Dispatcher, Unapplied};
use crate::dispatch::log_work::LogWork;
use crate::observation::prepare_metrics::syncing_learner_count;
use bytes::Bytes;
use oxkeeper_ledger::writer::LogEntry;
use oxkeeper_monitor::metrics::Summary;
use oxkeeper_proto::{KeyRecord, Zxid};
use oxkeeper_replica::core::Core;
use oxkeeper_replica::core::effects::Effects;
use oxkeeper_replica::execution::apply::Commit;
use oxkeeper_replica::execution::inbox::{Item, Service};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_peers::quorum::link::Link;
use oxkeeper_server_peers::quorum::links::Task;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::{ConfigStep, DiskStep, PacketKind, PeerStep, Role};
use std::sync::{Arc, MutexGuard};

/// Executes the outputs of one batch of inputs.
pub(super) struct CoreEffects<'a> {
    dispatcher: &'a Dispatcher,
    core: &'a mut Core,
    /// The queue of unapplied commits, which is locked when the first commit arrives.
    commits: Option<MutexGuard<'a, Unapplied>>,
    /// When the core had handled the batch.
    handled: Now,
    /// Collects the work for the log, in order.
    log: &'a mut Vec<LogWork>,
    after: &'a mut AfterUnlock,
}

/// What remains to be done without the core's lock.
#[derive(Default)]
pub(super) struct AfterUnlock {
    /// Whether the calling thread is a reactor. Its clients wait while it does other work, so it
    /// leaves commits to another thread where it can.
    pub is_reactor: bool,
    /// The core has deferred work for the maintenance thread.
    pub has_work_left: bool,
    /// The transaction writer has new work.
    pub wakes_log: bool,
    /// The size of the transactions in that work.
    pub unwritten_bytes: usize,
    /// Links with queued packets.
    pub links: Vec<Arc<Link>>,
    /// One of the queued packets is neither a COMMIT nor an INFORM, so a quorum may be waiting for
    /// it.
    pub is_urgent: bool,
    /// The fronts with new items in their inboxes. Bit `n` stands for the front of reactor `n`.
    pub fronts: u64,
    /// There are commits to apply.
    pub has_commits: bool,
    /// A client of this server waits for one of the commits.
    pub has_waiting_client: bool,
    /// The core has asked how far the tree has applied its transactions. It must be answered with
    /// `Input::Applied`.
    pub needs_applied_zxid: bool,
}

impl<'a> CoreEffects<'a> {
    pub(super) fn new(
        dispatcher: &'a Dispatcher,
        core: &'a mut Core,
        handled: Now,
        log: &'a mut Vec<LogWork>,
        after: &'a mut AfterUnlock,
    ) -> Self {
        Self { dispatcher, core, commits: None, handled, log, after }
    }
}

impl Effects for CoreEffects<'_> {
    fn core(&mut self) -> &mut Core {
        self.core
    }

    fn append(&mut self, zxid: Zxid, payload: Bytes) {
        if self.dispatcher.links.is_some() && self.core.peer().role() == Role::Leading {
            self.dispatcher.acks.record_proposal(zxid, &payload);
        }
        self.after.unwritten_bytes += payload.len();
        self.log.push(LogWork::Append(LogEntry { zxid, payload, queued: self.handled }));
    }

    fn disk_step(&mut self, step: DiskStep) {
        self.log.push(LogWork::Step(step));
    }

    fn peer_step(&mut self, step: PeerStep) {
        let links = self.dispatcher.links();
        match step {
            PeerStep::Send { link, packet } => {
                self.after.is_urgent |=
                    !matches!(packet.kind, PacketKind::COMMIT | PacketKind::INFORM);
                links.send(link, &packet, &mut self.after.links);
            }
            PeerStep::Synchronise { link, job } => {
                let services = &self.dispatcher.services;
                let running = syncing_learner_count(self.core.peer());
                services
                    .metrics
                    .record(|recorder| recorder.observe(Summary::InflightSnapCount, running));

                let snapshot_size_factor = services
                    .config
                    .ensemble
                    .as_ref()
                    .and_then(|ensemble| ensemble.options.snapshot_size_factor);
                links.synchronise(link, job, &services.store, snapshot_size_factor);
            }
            PeerStep::Close { link } => links.close(link),
            step => links.submit(Task::Step(step)),
        }
    }

    fn config_step(&mut self, step: ConfigStep) {
        self.dispatcher.links().submit(Task::Config(step.clone()));
        self.log.push(LogWork::Config(step));
        // `oxkeeper.epochs` says whether the other voters are a quorum.
        self.dispatcher.request_file_check();
    }

    fn save_session_key(&mut self, record: KeyRecord) {
        self.log.push(LogWork::SessionKey(record));
    }

    fn save_confirmation(&mut self) {
        self.log.push(LogWork::Confirmation);
    }

    fn apply(&mut self, commits: &mut Vec<Commit>) {
        self.after.has_waiting_client |= commits.iter().any(|commit| commit.origin.is_some());
        let waiting = self.commits.get_or_insert_with(|| self.dispatcher.lock_commits());
        waiting.commits.append(commits);
        // A reactor does not apply its commits if another thread has claimed the queue. Any other
        // thread claims the queue, and applies all of it.
        self.after.has_commits |= !(self.after.is_reactor && waiting.is_claimed);
        waiting.is_claimed |= !self.after.is_reactor;
    }

    fn send_to_front(&mut self, front: u16, item: Item) {
        self.after.fronts |= 1 << front;
        unpoisoned(self.dispatcher.reactors[usize::from(front)].shared.inbox.lock())
            .items
            .push(item);
    }

    fn serve(&mut self, service: Service) {
        if self.dispatcher.links.is_some() {
            let health = &self.dispatcher.services.health;
            health.role_changed(self.core.peer(), service.is_full(), self.handled.mono_ms);
        }

        let service =
            self.dispatcher.change_service(service, self.core.peer().role(), self.handled.mono_ms);
        for front in 0..self.dispatcher.reactors.len() {
            self.send_to_front(front as u16, Item::Serve(service));
        }
    }

    fn catch_up(&mut self) {
        self.after.needs_applied_zxid = true;
    }
}
