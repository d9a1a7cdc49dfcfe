//! Runs [`oxkeeper_ledger::start`] with the server's configuration and disk, and times it.
//!
//! A *reload* replaces the server binary while the clients stay connected. A *restore* installs an
//! uploaded snapshot, and then starts a new server instance in the same process.

use crate::disk::locks::LockingDisk;
use crate::dispatch::services::start_membership;
use log::{info, warn};
use oxkeeper_config::{EXIT_UNABLE_TO_ACCESS_DATADIR, Failure, ServerConfig};
use oxkeeper_ledger::{Membership, Progress, StartError, StartOptions, Started};
use oxkeeper_monitor::metrics::{Metrics, Summary};
use oxkeeper_proto::{Milestone, ZooKeeperVersion};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::clock::BusyInstant;
use oxkeeper_store::store::check_no_log_writer;
use oxkeeper_store::{DiskRef, LogHandoff, OpenOptions, RealDisk, Role};
use oxkeeper_tree::Tree;
use std::fs::File;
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

/// The result of a start, with what a later reload needs.
pub struct Recovered {
    pub started: Started,
    pub loaded: LoadedSnapshot,
    /// When the log had been replayed.
    pub replayed_at: BusyInstant,
    /// The disk of the store. It remembers the lock files of the data directories, which the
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
    recover_after_reload(config, metrics, now, &[], None, LogHandoff::default())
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
    logs: LogHandoff,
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
    logs: LogHandoff,
) -> Result<Recovered, Failure> {
    let recorder = metrics.recorder();
    let began = Instant::now();
    let mut step_began = began;
    let mut loaded = LoadedSnapshot { nodes: 0, data_bytes: 0, at: BusyInstant::now() };
    let mut replayed_at = loaded.at;

    let mut observe = |progress: Progress<'_>| match progress {
        Progress::Transaction(..) => {}
        Progress::Loaded(tree) => {
            recorder.observe(Summary::StartupSnapLoadTime, elapsed_ms(began));
            loaded = LoadedSnapshot {
                nodes: tree.node_count() as u64,
                data_bytes: tree.approximate_data_size().unsigned_abs(),
                at: BusyInstant::now(),
            };
            step_began = Instant::now();
        }
        Progress::Replayed { tree, snapshot_zxid, txns, .. } => {
            // As in ZooKeeper, an empty database does not record these metrics.
            if snapshot_zxid.is_some() {
                recorder.observe(Summary::StartupTxnsLoadTime, elapsed_ms(step_began));
                recorder.observe(Summary::StartupTxnsLoaded, txns as i64);
            }
            recorder.observe(Summary::DbInitTime, elapsed_ms(began));
            replayed_at = BusyInstant::now();
            log_tree(config, tree, began);
        }
        Progress::SnapshotBegun => step_began = Instant::now(),
        Progress::SnapshotWritten => {
            recorder.observe(Summary::SnapshotTime, elapsed_ms(step_began))
        }
    };

    let options = StartOptions { applied, logs, ..start_options(config, now) };
    let started = oxkeeper_ledger::start(&(disk.clone() as DiskRef), &options, &mut observe);
    Ok(Recovered { started: started.map_err(to_failure)?, loaded, replayed_at, disk })
}

/// Checks the files of a running server, without their digests.
///
/// # Errors
/// As [`recover`].
pub fn check_without_tree(config: &ServerConfig, now: Now) -> Result<(), Failure> {
    let disk: DiskRef = LockingDisk::dry_run();
    oxkeeper_ledger::start_without_tree(&disk, &start_options(config, now)).map_err(to_failure)
}

/// Checks that a former member would not serve alone by accident.
///
/// # Errors
/// A start would be refused for that.
pub fn check_lone_start(config: &ServerConfig, now: Now) -> Result<(), Failure> {
    let options = start_options(config, now);
    oxkeeper_ledger::check_lone_start(&RealDisk::shared(), &options).map_err(to_failure)
}

/// Returns the options of a start that is no reload.
fn start_options(config: &ServerConfig, now: Now) -> StartOptions {
    let membership = start_membership(config);
    let open = OpenOptions {
        autocreate_directories: config.storage.data_dir_autocreate,
        autocreate_database: config.storage.db_autocreate,
        trust_empty_snapshot: config.storage.trust_empty_snapshot,
        force_sync: config.storage.force_sync,
        role: membership.as_ref().map_or(Role::Standalone, Membership::role),
        is_in_use: false,
    };
    StartOptions {
        open,
        tree: config.tree_options(),
        membership,
        is_alone_on_purpose: config.is_alone_on_purpose,
        snapshots: config.snapshot_format(),
        ..StartOptions::new(config.directories(), now.wall_ms)
    }
}

fn to_failure(error: StartError) -> Failure {
    match error {
        StartError::Open(error) => error.into(),
        other => Failure::unexpected(other.to_string()),
    }
}

fn log_tree(config: &ServerConfig, tree: &Tree, began: Instant) {
    info!(
        "Snapshot loaded in {} ms, highest zxid is {}, digest is {}",
        elapsed_ms(began),
        tree.last_zxid(),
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
}

fn elapsed_ms(since: Instant) -> i64 {
    since.elapsed().as_millis() as i64
}
