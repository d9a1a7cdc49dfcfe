//! The open links with learners and with a leader, which all threads may send on.
//!
//! Packets are queued under the core's lock, so that they keep the core's order, and sent after it
//! has been released. What a socket does not take at once is sent by the peer thread when the
//! socket is writable.

use super::link::{Link, is_outgoing};
use super::progress::Progress;
use crate::timers::{LOG_RETRY_INTERVAL, MAX_LOG_RETRIES};
use log::{info, warn};
use oxkeeper_ledger::{
    Received, SnapshotStream, SyncError, SyncOutcome, SyncResources, WaitForCapacity, sync_learner,
};
use oxkeeper_monitor::metrics::{Counter, Metrics};
use oxkeeper_net::{Queue, Wakeup};
use oxkeeper_proto::{ZooKeeperVersion, Zxid};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::system::pause_detector::DelegatedTicks;
use oxkeeper_store::Store;
use oxkeeper_zab::{ConfigStep, LinkId, Packet, PacketKind, PeerStep, SyncJob, SyncPlan};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// A task for the peer thread.
pub enum Task {
    /// Any step but [`PeerStep::Send`] and [`PeerStep::Synchronise`], which the calling thread
    /// executes itself.
    Step(PeerStep),
    /// Adopts a proposed or committed configuration.
    Config(ConfigStep),
    /// Tells the core that a synchronisation has advanced.
    Progress(LinkId),
    /// Closes a link that has failed while packets were sent.
    Failed(LinkId),
}

/// Starts a snapshot of the live tree that includes at least this zxid.
pub(crate) type Snapshotter =
    dyn Fn(Zxid, WaitForCapacity) -> io::Result<SnapshotStream> + Send + Sync;

/// Returns the path of a container or TTL node in the live tree.
pub(crate) type ContainerSearch = dyn Fn() -> Option<String> + Send + Sync;

/// Returns the value for [`SyncResources::postponed_snapshot_bytes`].
pub(crate) type SnapshotEstimate = dyn Fn() -> Option<u64> + Send + Sync;

/// All open links of a server.
pub struct Links {
    links: Mutex<HashMap<LinkId, Arc<Link>>>,
    pub(crate) tasks: Arc<Queue<Task>>,
    /// Wakes the peer thread.
    pub wakeup: Arc<Wakeup>,
    /// Lets the maintenance thread show that the process is running while the peer thread sleeps,
    /// so that the peer thread does not take its own sleep for a pause of the process.
    pub pause_ticks: DelegatedTicks,
    /// A snapshot from the leader that has not been installed yet.
    pub received_snapshot: Mutex<Option<Received>>,
    /// Takes the snapshot for a learner that cannot be synchronised from the log. Set during
    /// startup.
    pub snapshotter: OnceLock<Box<Snapshotter>>,
    /// Finds znodes that a learner on ZooKeeper 3.4 must not receive. Set during startup.
    pub container_search: OnceLock<Box<ContainerSearch>>,
    /// Set during startup.
    pub postponed_snapshot_bytes: OnceLock<Box<SnapshotEstimate>>,
    pub(crate) metrics: Metrics,
}

impl Links {
    pub(crate) fn new(wakeup: Arc<Wakeup>, metrics: Metrics) -> Arc<Self> {
        // The core bounds the queue: it asks for a few tasks for each link and election.
        let tasks = Queue::new(usize::MAX, wakeup.clone());
        Arc::new(Self {
            links: Mutex::default(),
            tasks,
            wakeup,
            pause_ticks: DelegatedTicks::default(),
            received_snapshot: Mutex::default(),
            snapshotter: OnceLock::default(),
            container_search: OnceLock::default(),
            postponed_snapshot_bytes: OnceLock::default(),
            metrics,
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<LinkId, Arc<Link>>> {
        unpoisoned(self.links.lock())
    }

    pub(crate) fn insert(&self, link: Arc<Link>) {
        self.lock().insert(link.id, link);
    }

    pub(crate) fn remove(&self, id: LinkId) -> Option<Arc<Link>> {
        self.lock().remove(&id)
    }

    #[inline]
    pub fn get(&self, id: LinkId) -> Option<Arc<Link>> {
        self.lock().get(&id).cloned()
    }

    /// Hands a task to the peer thread.
    pub fn submit(&self, task: Task) {
        let _ = self.tasks.push(task);
    }

    /// Queues a packet if the link is still open, and adds the link to those that [`Self::flush`]
    /// has to send on.
    #[inline]
    pub fn send(&self, id: LinkId, packet: &Packet, unsent: &mut Vec<Arc<Link>>) {
        if let Some(link) = unsent.iter().find(|link| link.id == id) {
            link.push(packet);
        } else if let Some(link) = self.get(id) {
            link.push(packet);
            unsent.push(link);
        }
    }

    /// Sends the queued packets of these links.
    #[inline]
    pub fn flush(&self, unsent: &[Arc<Link>]) {
        for link in unsent {
            if !link.flush() {
                self.submit(Task::Failed(link.id));
            }
        }
    }

    /// Disconnects from the leader. Returns the link if there was one.
    pub fn drop_leader(&self) -> Option<LinkId> {
        // A server dials only its leader or observer master, so the outgoing link is the one to
        // close.
        let id = self.lock().keys().copied().find(|id| is_outgoing(*id))?;
        self.submit(Task::Failed(id));
        Some(id)
    }

    /// Closes a link when its queued packets have been sent.
    pub fn close(&self, id: LinkId) {
        if let Some(link) = self.get(id) {
            link.close_when_sent();
        }
        self.submit(Task::Step(PeerStep::Close { link: id }));
    }

    /// Synchronises a learner from the files, on its own thread. Other packets of the link are held
    /// back until then.
    pub fn synchronise(
        self: &Arc<Self>,
        id: LinkId,
        job: SyncJob,
        store: &Arc<Mutex<Store>>,
        snapshot_size_factor: Option<f64>,
    ) {
        let Some(link) = self.get(id) else { return };
        link.begin_synchronisation();

        let synchronisation = Synchronisation {
            links: self.clone(),
            link,
            job,
            store: store.clone(),
            snapshot_size_factor,
        };
        let name = format!("LearnerHandler-{}", synchronisation.link.peer);
        if let Err(error) =
            std::thread::Builder::new().name(name).spawn(move || synchronisation.run())
        {
            warn!("Cannot start a thread to synchronise a learner: {error}");
            self.submit(Task::Failed(id));
        }
    }
}

/// The work of a `LearnerHandler` thread, which sends one learner a DIFF, TRUNC or SNAP.
struct Synchronisation {
    links: Arc<Links>,
    link: Arc<Link>,
    job: SyncJob,
    store: Arc<Mutex<Store>>,
    /// `snapshotSizeFactor`.
    snapshot_size_factor: Option<f64>,
}

impl Synchronisation {
    fn run(self) {
        let link = &self.link;
        let learner =
            link.learner().map_or_else(|| "(unknown id)".to_owned(), |sid| sid.0.to_string());

        let outcome = self.send().and_then(|sent| match link.end_synchronisation(sent.last) {
            Ok(()) => Ok(sent),
            Err(reason) => Err(SyncError::Files(reason.to_string())),
        });
        match outcome {
            Ok(SyncOutcome { plan, .. }) => self.record_success(&learner, plan),
            Err(error) => {
                warn!("Learner {learner} at {} cannot be synchronised: {error}", link.peer);
                self.links.submit(Task::Failed(link.id));
            }
        }
    }

    fn record_success(&self, learner: &str, plan: SyncPlan) {
        let Self { links, link, job, .. } = self;
        let (kind, at, counter) = match plan {
            SyncPlan::Diff { after } => (PacketKind::DIFF, after, Counter::DiffCount),
            // As in ZooKeeper, TRUNC counts as DIFF.
            SyncPlan::Trunc { to } => (PacketKind::TRUNC, to, Counter::DiffCount),
            SyncPlan::Snap => (PacketKind::SNAP, job.through, Counter::SnapCount),
        };

        link.add_sync_to_packet_history(kind);
        links.metrics.record(|recorder| recorder.add(counter, 1));
        info!(
            "Synchronised learner {learner} at {} with {kind} {at}: its last zxid was {}, this \
             server's was {}",
            link.peer, job.peer_last, job.through
        );
    }

    /// Returns why this learner must not get a snapshot, if so.
    ///
    /// ZooKeeper 3.4 takes containers and TTL nodes for the ephemerals of an expired session. Once
    /// it is elected, it deletes them from its own tree, and their children are lost with them.
    fn snapshot_refusal(&self) -> Option<String> {
        self.job.reader.filter(|reader| reader.version == ZooKeeperVersion::V3_4)?;
        let path = self.links.container_search.get()?()?;
        Some(format!(
            "ZooKeeper 3.4 would delete container and TTL znodes such as {path:?}. Replace them \
             with persistent znodes"
        ))
    }

    fn send(&self) -> Result<SyncOutcome, SyncError> {
        let refusal = self.snapshot_refusal();
        let progress = Progress::local(&self.links, self.link.id);
        let mut send = |bytes: &[u8]| {
            self.link.send_synchronisation(bytes)?;
            progress.report();
            Ok(())
        };
        let mut take_snapshot = |through| match self.links.snapshotter.get() {
            Some(snapshotter) => {
                let link = self.link.clone();
                snapshotter(through, Box::new(move || link.wait_for_room()))
            }
            None => Err(io::Error::other("the server is starting")),
        };

        let mut retries_left = MAX_LOG_RETRIES;
        loop {
            let resources = SyncResources {
                snapshot_size_factor: self.snapshot_size_factor,
                postponed_snapshot_bytes: self
                    .links
                    .postponed_snapshot_bytes
                    .get()
                    .and_then(|it| it()),
                waits_for_log: retries_left > 0,
                take: Some(&mut take_snapshot),
                snapshot_refusal: refusal.as_deref(),
            };
            match sync_learner(&self.store, &self.job, resources, &mut send) {
                Err(SyncError::TooEarly(_)) if retries_left > 0 => {
                    retries_left -= 1;
                    std::thread::sleep(LOG_RETRY_INTERVAL);
                }
                outcome => return outcome,
            }
        }
    }
}
