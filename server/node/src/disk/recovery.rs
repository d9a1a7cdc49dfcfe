//! Rebuilds the data tree at startup: loads the newest valid snapshot and replays the transaction
//! log. After a reload, replay stops at the last transaction that the previous binary applied, so
//! that later ones still trigger the clients' watches.
//!
//! A *reload* replaces the server binary while the clients stay connected. A *restore* installs an
//! uploaded snapshot, and then starts a new server instance in the same process.

use crate::disk::locks::LockingDisk;
use crate::dispatch::dispatcher::prepare_tree;
use log::{info, warn};
use oxkeeper_config::{EXIT_UNABLE_TO_ACCESS_DATADIR, Failure, ServerConfig};
use oxkeeper_ledger::writer::{ReplayStats, estimate_snapshot_bytes};
use oxkeeper_ledger::{
    MismatchLog, ReplayOutcome, ReplayTarget, ReplayedDigests, StandaloneMismatch,
    accept_known_mismatch,
};
use oxkeeper_monitor::metrics::{Metrics, Recorder, Summary};
use oxkeeper_proto::{Bump, Milestone, ZooKeeperVersion, Zxid};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock::BusyInstant;
use oxkeeper_store::disk::is_no_space;
use oxkeeper_store::store::check_no_log_writer;
use oxkeeper_store::{Corrupt, Disk, DiskRef, LogHandoff, Opened, Store};
use oxkeeper_tree::{NoopSink, Tree};
use oxkeeper_zab::{Tail, bumped_epoch};
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// How long to wait for the data directory lock after a restore. An AdminServer request may briefly
/// keep the old server instance alive.
const LOCK_RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The tree before the replay.
#[derive(Clone, Copy)]
pub struct LoadedSnapshot {
    pub nodes: u64,
    pub data_bytes: u64,
    /// When the snapshot had been loaded, and the log validated.
    pub at: BusyInstant,
}

/// The state that recovery has rebuilt from the data files.
pub struct Recovered {
    pub store: Store,
    pub tree: Tree,
    /// The zxid of the newest snapshot.
    pub snapshot_zxid: Option<Zxid>,
    pub loaded: LoadedSnapshot,
    /// The transactions that were replayed on top of that snapshot.
    pub replayed: ReplayStats,
    /// What their digests have shown.
    pub digests: ReplayedDigests,
    /// The digest mismatch that a standalone server has to report.
    pub mismatch: Option<StandaloneMismatch>,
    /// After a reload, the transactions that the previous binary had logged but not yet applied.
    /// `None` after a normal start, and if the recovered tree differs from that of the previous
    /// binary.
    pub tail: Option<Tail>,
    /// The disk that `store` uses. It remembers the lock files of the data directories, which the
    /// next reload passes on.
    pub disk: Arc<LockingDisk>,
}

/// Like [`recover`], but waits for the old server instance to release the data directory.
///
/// # Errors
/// As [`recover`].
pub fn recover_after_restore(
    config: &ServerConfig,
    metrics: &Metrics,
    now: Now,
) -> Result<Recovered, Failure> {
    let started = Instant::now();
    loop {
        // The allocator keeps the memory of the previous instance's tree in arenas that the new
        // tree does not use. Return it to the system, so that the process does not hold the memory
        // of two trees.
        oxkeeper_kernel::return_freed_memory();
        match recover(config, metrics, now) {
            Err(failure)
                if failure.exit_code == EXIT_UNABLE_TO_ACCESS_DATADIR
                    && started.elapsed() < LOCK_RELEASE_TIMEOUT =>
            {
                thread::sleep(LOCK_RETRY_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

/// Loads the newest snapshot and replays the later transactions.
///
/// # Errors
/// The files cannot be read, are corrupt, or belong to a running server. Or the server is
/// standalone, and its data is incomplete.
pub fn recover(config: &ServerConfig, metrics: &Metrics, now: Now) -> Result<Recovered, Failure> {
    check_no_log_writer(&config.directories())?;
    recover_after_reload(config, metrics, now, &[], None, &LogHandoff::default())
}

/// Recovers the tree with the state that the previous binary has passed on. [`recover`] calls this
/// function with empty state.
///
/// `locks` are the inherited lock files of the data directories. `applied` is the last transaction
/// that the previous binary applied, at which replay stops. `logs` has offsets into the log files,
/// so that the records which the snapshot contains need not be read.
///
/// # Errors
/// As [`recover`].
pub fn recover_after_reload(
    config: &ServerConfig,
    metrics: &Metrics,
    now: Now,
    locks: &[Arc<File>],
    applied: Option<Milestone>,
    logs: &LogHandoff,
) -> Result<Recovered, Failure> {
    recover_on(LockingDisk::new(locks), config, metrics, now, applied, logs)
}

/// Recovers the tree from `disk`, which is a dry run for `preflight`.
///
/// # Errors
/// As [`recover`].
pub fn recover_on(
    disk: Arc<LockingDisk>,
    config: &ServerConfig,
    metrics: &Metrics,
    now: Now,
    applied: Option<Milestone>,
    logs: &LogHandoff,
) -> Result<Recovered, Failure> {
    let started = Instant::now();
    let opened = oxkeeper_ledger::open_after_reload(
        &(disk.clone() as DiskRef),
        &config.directories(),
        &config.open_options(),
        config.tree_options(),
        logs,
    )?;
    for note in &opened.notes {
        warn!("{note}");
    }
    let recorder = metrics.recorder();
    recorder.observe(Summary::StartupSnapLoadTime, started.elapsed().as_millis() as i64);

    let last_zxid_on_disk = opened.last_zxid;
    let needs_first_snapshot = opened.needs_snapshot;
    let mut recovered = load(config, opened, disk, applied, &recorder)?;
    let tree = &mut recovered.tree;
    // With a tail, replay may have stopped before the end of the log, so the tree keeps the zxid
    // that it has reached.
    let last_zxid = if recovered.tail.is_some() { tree.last_zxid() } else { last_zxid_on_disk };
    tree.set_last_zxid(last_zxid);
    if let Some(ensemble) = &config.ensemble {
        prepare_tree(config, &ensemble.config, tree, now);
    }

    // In an ensemble, the leader deletes them with a transaction (`orphans-are-logged`).
    let orphaned = if config.ensemble.is_none() { tree.orphaned_owners() } else { Vec::new() };
    for owner in &orphaned {
        info!("Deleting orphaned ephemeral znodes: session {owner} no longer exists");
        tree.kill_session(*owner, last_zxid, &mut NoopSink);
    }

    info!(
        "Snapshot loaded in {} ms, highest zxid is {last_zxid}, digest is {}",
        started.elapsed().as_millis(),
        tree.digest() as i64
    );
    if config.compatible_with == Some(ZooKeeperVersion::V3_4)
        && let Some(path) = tree.any_container_or_ttl_node()
    {
        warn!(
            "Found container or TTL znodes, such as {path:?}, which ZooKeeper 3.4 does not \
             support"
        );
    }
    recorder.observe(Summary::DbInitTime, started.elapsed().as_millis() as i64);

    // Neither ZooKeeper nor Oxkeeper starts from a log without a snapshot, so a database that has
    // none gets one before its next transaction (`snapshot-before-log`). No transaction records the
    // deletion of the orphans, so only a snapshot makes it durable
    // (`snapshot-after-unlogged-delete`). A dry run would hold that snapshot in memory.
    let to_failure = || Failure::with_context("cannot write the initial snapshot");
    if needs_first_snapshot || (!orphaned.is_empty() && recovered.disk.is_real()) {
        write_startup_snapshot(config, &mut recovered, &recorder).map_err(to_failure())?;
    }
    if config.ensemble.is_none() && applied.is_none() && recovered.disk.is_real() {
        bump_epoch(config, &mut recovered, &recorder, now).map_err(to_failure())?;
    }
    Ok(recovered)
}

/// Moves a restored standalone server to a later epoch, so that clients that saw later zxids can
/// connect. The server has no epoch files, so a snapshot makes that epoch durable.
fn bump_epoch(
    config: &ServerConfig,
    recovered: &mut Recovered,
    recorder: &Recorder,
    now: Now,
) -> io::Result<()> {
    let marker = recovered.store.restore_marker().filter(|marker| marker.bump == Bump::Always);
    let restored = recovered.tree.last_zxid();
    let bumped = marker.map(|marker| Zxid::new(bumped_epoch(marker, now.wall_ms), 0));
    let Some(zxid) = bumped.filter(|zxid| *zxid > restored) else { return Ok(()) };

    info!("Restored to zxid {restored}; continuing after zxid {zxid}");
    recovered.tree.set_last_zxid(zxid);
    match write_startup_snapshot(config, recovered, recorder) {
        // A server must start on a full disk, to serve reads.
        Err(error) if is_no_space(&error) => {
            warn!(
                "Cannot raise the epoch after the restore: {error}. Restart the clients that are \
                 refused because they have seen a later zxid than {restored}"
            );
            recovered.tree.set_last_zxid(restored);
            Ok(())
        }
        written => written,
    }
}

/// Builds the tree from a snapshot and the later transactions.
fn load(
    config: &ServerConfig,
    opened: Opened<Tree>,
    disk: Arc<LockingDisk>,
    applied: Option<Milestone>,
    recorder: &Recorder,
) -> Result<Recovered, Failure> {
    let started = Instant::now();
    let mut snapshot_zxid = None;
    let snapshot_digest = opened.snapshot.as_ref().and_then(|snapshot| snapshot.digest);
    let mut tree = match opened.snapshot {
        Some(snapshot) => {
            info!(
                "Reading snapshot {}",
                config.directories().snapshots().join(&snapshot.name).display()
            );
            snapshot_zxid = Some(snapshot.zxid);
            let mut tree: Tree = snapshot.state;
            oxkeeper_ledger::set_snapshot_zxid(&mut tree, snapshot.zxid, snapshot.digest);
            tree
        }
        None => Tree::new(config.tree_options()),
    };

    let loaded = LoadedSnapshot {
        nodes: tree.node_count() as u64,
        data_bytes: tree.approximate_data_size().unsigned_abs(),
        at: BusyInstant::now(),
    };

    let mut replayed = ReplayStats {
        logs: opened.log.log_count(),
        snapshot_bytes: Some(estimate_snapshot_bytes(&tree)),
        ..ReplayStats::default()
    };
    let mut mismatches = MismatchLog::default();
    let report = |mismatch| mismatches.report_replayed(mismatch);
    let count = |_, payload: &[u8]| {
        replayed.txns += 1;
        replayed.bytes += payload.len() as u64;
    };
    let target = applied.map(|at| ReplayTarget { at, may_have_tail: config.ensemble.is_some() });
    let ReplayOutcome { digests_match, tail, mut digests } =
        oxkeeper_ledger::replay_to(&mut tree, &opened.store, &opened.log, target, count, report)
            .map_err(|failure| Failure::unexpected(failure.reason))?;
    let is_accepted = config.ensemble.is_some()
        && accept_known_mismatch(&mut tree, &opened.store, config.storage.force_sync);
    if is_accepted {
        warn!(
            "Digest mismatch after recovery, as before the restart: this server keeps its vote and \
             its data until a quorum has decided which tree is right"
        );
    }
    replayed.has_diverged = !digests_match && !is_accepted;

    // This precedes the startup snapshot, which would hide a loss from the next start. A reload is
    // not refused, because it continues with the tree that the clients already use.
    let refusal = |corrupt: Corrupt| Failure::unexpected(corrupt.to_string());
    if config.ensemble.is_none() && applied.is_none() {
        let losses =
            oxkeeper_ledger::check_standalone(&opened.store, &tree, snapshot_digest, &digests);
        for loss in losses.map_err(refusal)? {
            loss.accept(&opened.store).map_err(refusal)?;
        }
    }
    let mismatch = match config.ensemble {
        Some(_) => None,
        None => {
            oxkeeper_ledger::remember_mismatch(&opened.store, &tree, &digests).map_err(refusal)?
        }
    };

    // The digests within a fuzzy snapshot were not compared.
    digests.last_match.take_if(|zxid| Some(*zxid) < snapshot_digest.map(|digest| digest.zxid));

    // As in ZooKeeper, a server that starts with an empty database does not record these metrics.
    if snapshot_zxid.is_some() {
        recorder.observe(Summary::StartupTxnsLoadTime, started.elapsed().as_millis() as i64);
        recorder.observe(Summary::StartupTxnsLoaded, replayed.txns as i64);
    }
    Ok(Recovered {
        store: opened.store,
        tree,
        snapshot_zxid,
        loaded,
        replayed,
        digests,
        mismatch,
        tail,
        disk,
    })
}

/// Writes a snapshot of the recovered tree on this thread. The replayed transactions then no longer
/// count towards the next snapshot.
fn write_startup_snapshot(
    config: &ServerConfig,
    recovered: &mut Recovered,
    recorder: &Recorder,
) -> io::Result<()> {
    let started = Instant::now();
    let Recovered { store, tree, .. } = recovered;
    let zxid = tree.last_zxid();
    let digest = tree.digest();

    info!("Snapshotting: {zxid} to {}", config.snapshot_path(zxid).display());
    let writer = store.snapshot_writer(zxid, config.compression())?;
    let file =
        oxkeeper_ledger::write_tree_snapshot(tree, writer, config.snapshot_end(zxid, digest))?;
    store.mark_verified(&file);
    recorder.observe(Summary::SnapshotTime, started.elapsed().as_millis() as i64);

    recovered.snapshot_zxid = Some(zxid);
    recovered.replayed =
        ReplayStats { has_diverged: recovered.replayed.has_diverged, ..ReplayStats::default() };
    Ok(())
}
