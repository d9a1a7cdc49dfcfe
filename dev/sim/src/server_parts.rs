//! Code shared by simulated members and standalone servers: options and incremental snapshots.

use crate::layout;
use crate::random::Random;
use crate::start::{Recovery, read_history};
use oxkeeper_auth::{SchemeOptions, Schemes};
use oxkeeper_ledger::writer::{self, DurableBatch, ReplayStats, ScheduleOptions, SnapshotStatus};
use oxkeeper_ledger::{Ledger, LedgerError, write_tree_snapshot};
use oxkeeper_proto::{KeyRecord, SessionKey, Zxid};
use oxkeeper_replica::core::{CoreOptions, SliceLimits};
use oxkeeper_replica::execution::prepare::PrepareOptions;
use oxkeeper_store::disk::Stored;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotFormat, SnapshotWriter};
use oxkeeper_store::{DiskRef, Role, Store, session_key};
use oxkeeper_tree::{Tree, TreeOptions, View};
use oxkeeper_zab::SessionKeyOptions;
use std::convert::Infallible;
use std::io::Write as _;
use std::sync::{Arc, Mutex};

pub(crate) const MAX_LENGTH: i32 = 1 << 20;
/// Logs are short, since the disk is in memory.
pub(crate) const PRE_ALLOC_BYTES: i64 = 32 << 10;

/// The durable end of a log is recorded after a few transactions, so that starts meet both proven
/// and unproven logs.
pub(crate) const MAX_UNRECORDED_BYTES: u64 = 1000;

/// A reload pauses the log thread between two turns, so its queue holds no pauses.
pub(crate) type Work = writer::Work<Infallible>;
pub(crate) type WriterState = writer::WriterState<Infallible>;

/// The reason why a process has exited.
#[derive(Debug)]
pub(crate) enum ExitReason {
    /// The directory could not be opened, or the first snapshot not be written.
    Recovery(String),
    /// The directory is corrupt.
    Corrupt(String),
    /// Writing the log has failed, so its content is unknown.
    Log(String),
}

impl ExitReason {
    pub(crate) fn message(&self) -> &str {
        let (Self::Recovery(message) | Self::Corrupt(message) | Self::Log(message)) = self;
        message
    }

    /// Returns whether it names the error of a failed write or fsync. A simulated disk returns that
    /// error only if it was injected there.
    pub(crate) fn names_io_error(&self) -> bool {
        self.message().contains("injected input/output error")
    }

    pub(crate) fn names_full_disk(&self) -> bool {
        self.message().contains(&std::io::ErrorKind::StorageFull.to_string())
    }
}

pub(crate) fn tree_options() -> TreeOptions {
    TreeOptions { extended_types: true, ..TreeOptions::default() }
}

/// Writes a snapshot of the tree.
///
/// # Errors
/// When the disk fails.
pub(crate) fn write_snapshot(store: &mut Store, tree: &mut Tree) -> std::io::Result<()> {
    let zxid = tree.last_zxid();
    let digest = tree.digest();
    let writer = store.snapshot_writer(zxid, Compression::None)?;
    let file = write_tree_snapshot(tree, writer, SnapshotFormat::default().end(zxid, digest))?;
    store.mark_verified(&file);
    Ok(())
}

/// Makes a directory whose history ends with this zxid and has no transaction.
///
/// # Panics
/// When the disk fails.
pub(crate) fn initialize_at_zxid(disk: &SimDisk, zxid: Zxid) {
    let shared: DiskRef = Arc::new(disk.clone());
    let (mut store, mut tree, _) = read_history(&shared, Role::Standalone).expect("an empty disk");
    tree.set_last_zxid(zxid);
    write_snapshot(&mut store, &mut tree).expect("a disk without faults");

    let epoch = i64::from(zxid.epoch());
    store
        .epochs()
        .set_accepted(epoch, false)
        .and_then(|()| store.epochs().set_current(epoch))
        .expect("a disk without faults");
    drop(store);
    disk.crash();
}

/// Returns the authentication schemes. With `skip_acl` everybody may do everything.
pub(crate) fn schemes(skip_acl: bool) -> Arc<Schemes> {
    Arc::new(
        Schemes::new(&SchemeOptions { skip_acl, ..SchemeOptions::default() })
            .expect("the defaults are good"),
    )
}

/// Reads the session key like the server. `seed` determines the key for an ensemble without one.
pub(crate) fn session_key_options(disk: &DiskRef, seed: u64) -> SessionKeyOptions {
    let mut random = Random::new(seed);
    let fresh = (SessionKey([(); 32].map(|()| random.bits() as u8)), random.bits() as u8);
    let (stored, fresh) =
        match session_key::read(&**disk, &layout::directories(&**disk).snapshots()) {
            Stored::Valid(record) => (Some(record), Some(fresh)),
            Stored::Missing | Stored::Corrupt => (None, Some(fresh)),
            Stored::Unreadable(_) => (None, None),
        };
    SessionKeyOptions { stored, fresh, has_compatible_with: false, max_session_ms: 20_000 }
}

/// Writes the session key, and returns whether that has succeeded.
pub(crate) fn save_session_key(disk: &DiskRef, record: &KeyRecord) -> bool {
    session_key::write(disk, &layout::directories(&**disk).snapshots(), record).is_ok()
}

/// Returns how much a core does at a time. The simulated writes are short, so a quarter of the runs
/// count them as heavy.
pub(crate) fn draw_slices(seed: u64) -> SliceLimits {
    let mut random = Random::new(seed ^ 0x0051_1ce5);
    if !random.one_in(4) {
        return SliceLimits::DEFAULT;
    }
    let mut draw = |min, max| (min + random.below(max - min + 1)) as usize;
    SliceLimits { heavy: draw(0, 3), slice: draw(1, 6), window: draw(1, 12) }
}

pub(crate) fn core_options(tick_ms: u64, sid: u8) -> CoreOptions {
    CoreOptions {
        prepare: PrepareOptions { extended_types: true, ..PrepareOptions::default() },
        max_length: MAX_LENGTH,
        ..CoreOptions::new(tick_ms, sid)
    }
}

/// Returns the state of the transaction writer. The seed draws its options, so that the few
/// transactions of a run reach every rule of the snapshot schedule.
pub(crate) fn writer_state(
    ledger: Ledger,
    is_member: bool,
    recovery: &Recovery,
    tree: &Tree,
    seed: u64,
) -> WriterState {
    let mut random = Random::new(seed ^ 0x05c4_ed01);
    let options = ScheduleOptions {
        snap_count: 4 + random.below(56) as u32,
        size_limit_bytes: random.one_in(4).then(|| 500 + random.below(4000)),
        min_postponed_bytes: random.one_in(4).then_some(0),
        compression: Compression::None,
        seed: random.bits(),
    };
    let replayed = ReplayStats {
        txns: recovery.records.len() as u64,
        bytes: recovery.records.iter().map(|(_, payload)| payload.len() as u64).sum(),
        ..ReplayStats::default()
    };
    WriterState::new(ledger, is_member, options, replayed, tree)
}

/// Fsyncs the batch, which takes no time.
///
/// # Errors
/// When the disk fails.
pub(crate) fn sync(writer: &mut WriterState) -> Result<DurableBatch, LedgerError> {
    let through = writer.ledger.sync()?.through.expect("something was appended");
    assert_eq!(Some(through), writer.batch.last().map(|entry| entry.zxid));
    Ok(DurableBatch { through, fsync_ms: 0 })
}

/// The thread that writes snapshots.
pub(crate) struct Snapshots {
    running: Option<SnapshotTask>,
    has_failed: bool,
    random: Random,
    /// The number of snapshots finished since the process started.
    pub finished: usize,
}

/// A snapshot in progress.
struct SnapshotTask {
    view: View,
    zxid: Zxid,
    digest: u64,
    /// `None` once a write has failed.
    writer: Option<SnapshotWriter>,
}

impl Snapshots {
    pub(crate) fn new(seed: u64) -> Self {
        Self { running: None, has_failed: false, random: Random::new(seed), finished: 0 }
    }

    pub(crate) fn status(&self) -> SnapshotStatus {
        SnapshotStatus { is_running: self.running.is_some(), has_failed: self.has_failed }
    }

    /// Begins a snapshot of the tree. Returns false if one is running.
    pub(crate) fn begin(&mut self, tree: &mut Tree, store: &Mutex<Store>) -> bool {
        if self.running.is_some() {
            return false;
        }

        let zxid = tree.last_zxid();
        let digest = tree.digest();
        let compressions = [Compression::None, Compression::Gz, Compression::Snappy];
        let compression = compressions[self.random.below(3) as usize];
        let writer = store.lock().expect("one thread").snapshot_writer(zxid, compression).ok();
        self.running = Some(SnapshotTask { view: tree.begin_view(), zxid, digest, writer });
        true
    }

    /// Writes a piece of the running snapshot. Returns whether the snapshot has ended with it.
    pub(crate) fn write_chunk(&mut self, tree: &mut Tree, store: &Mutex<Store>) -> bool {
        let Some(mut task) = self.running.take() else { return false };
        let mut chunk = Vec::new();
        let is_last = task.view.next_chunk(tree, &mut chunk, 1024);
        task.writer.take_if(|writer| writer.write_all(&chunk).is_err());
        if !is_last && task.writer.is_some() {
            self.running = Some(task);
            return false;
        }

        tree.end_view(task.view);
        let end = SnapshotFormat::default().end(task.zxid, task.digest);
        let file = task.writer.and_then(|writer| writer.finish(end).ok());
        self.has_failed = file.is_none();
        if let Some(file) = file {
            store.lock().expect("one thread").mark_verified(&file);
            self.finished += 1;
        }
        true
    }

    /// Releases the tree and drops the file of the running snapshot.
    pub(crate) fn cancel(&mut self, tree: &mut Tree) {
        if let Some(task) = self.running.take() {
            tree.end_view(task.view);
            self.has_failed = true;
        }
    }
}
