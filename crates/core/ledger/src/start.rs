//! The start of a server. The server itself, a reload, `preflight`, `restore --check` and the
//! simulator all call [`start`], each with its own disk.
//!
//! A start collects the evidence, asks [`judge`] for the verdict, and only then writes what follows
//! from it. Before that, it only finishes what a crash has interrupted.

mod member;
mod standalone;

pub use member::Membership;
pub use standalone::StandaloneMismatch;

use crate::mismatch_log::MismatchLog;
use crate::open::open_after_reload;
use crate::replay::{ReplayOutcome, ReplayTarget, replay_to, set_snapshot_zxid};
use crate::replayed_digests::ReplayedDigests;
use crate::write_tree_snapshot;
use crate::writer::{ReplayStats, estimate_snapshot_bytes};
use log::{info, warn};
use oxkeeper_proto::{Milestone, Zxid};
use oxkeeper_store::names;
use oxkeeper_store::recovery::evidence::{Overrides, ReplayEvidence};
use oxkeeper_store::recovery::former_member::had_other_quorum;
use oxkeeper_store::recovery::verdict::{MemberVerdict, Verdict, judge, judge_lone_start};
use oxkeeper_store::snapshot::SnapshotFormat;
use oxkeeper_store::{
    Directories, DiskRef, LogHandoff, OpenError, OpenOptions, Opened, Refusal, Store,
};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_zab::{Config, Tail};
use std::io;

/// The configuration of a start.
pub struct StartOptions {
    /// `dataDir` and `dataLogDir`.
    pub directories: Directories,
    /// The server's role, and which directories it accepts.
    pub open: OpenOptions,
    /// The options of the tree.
    pub tree: TreeOptions,
    /// The server lists of a member. It is `None` for a standalone server, and for a tool that has
    /// no zoo.cfg.
    pub membership: Option<Membership>,
    /// Whether the list that applies names this server as its only voter on purpose, so that a
    /// former member needs no override to serve alone.
    pub is_alone_on_purpose: bool,
    /// The format of a snapshot that the start writes.
    pub snapshots: SnapshotFormat,
    /// After a reload, the last transaction that the previous process applied. The replay stops
    /// there, so that later ones still trigger the clients' watches.
    pub applied: Option<Milestone>,
    /// After a reload, offsets into the logs, so that records before the snapshot are not read.
    pub logs: LogHandoff,
    /// The wall-clock time, in milliseconds since 1970.
    pub wall_ms: i64,
}

impl StartOptions {
    /// Returns the options of a standalone server with the default configuration.
    pub fn new(directories: Directories, wall_ms: i64) -> Self {
        Self {
            directories,
            open: OpenOptions::default(),
            tree: TreeOptions::default(),
            membership: None,
            is_alone_on_purpose: false,
            snapshots: SnapshotFormat::default(),
            applied: None,
            logs: LogHandoff::default(),
            wall_ms,
        }
    }
}

/// A step that a start has reached, for metrics and for the simulator's checks.
#[derive(Clone, Copy)]
pub enum Progress<'a> {
    /// The snapshot is loaded, and the logs are validated.
    Loaded(&'a Tree),
    /// This transaction is about to be replayed, or to be left unapplied after a reload.
    Transaction(Zxid, &'a [u8]),
    /// The log is replayed.
    Replayed {
        /// The result.
        tree: &'a Tree,
        /// The zxid of the loaded snapshot.
        snapshot_zxid: Option<Zxid>,
        /// The number of transactions.
        txns: u64,
        /// The number of those whose digest differed.
        mismatches: usize,
    },
    /// The start is about to write a snapshot.
    SnapshotBegun,
    /// That snapshot is durable.
    SnapshotWritten,
}

/// The state that a start has rebuilt from the data files.
pub struct Started {
    /// The open directories.
    pub store: Store,
    /// The tree.
    pub tree: Tree,
    /// The verdict on a member's files; `None` for a standalone server.
    pub member: Option<MemberVerdict>,
    /// The last proposed configuration that a member has seen.
    pub last_seen: Option<Config>,
    /// The digest mismatch that a standalone server has to report.
    pub mismatch: Option<StandaloneMismatch>,
    /// The zxid of the newest snapshot.
    pub snapshot_zxid: Option<Zxid>,
    /// The transactions that were replayed on top of that snapshot.
    pub replayed: ReplayStats,
    /// What their digests have shown.
    pub digests: ReplayedDigests,
    /// After a reload, the transactions that the previous process had logged but not yet applied.
    /// `None` after a normal start, and if the tree differs from that of the previous process.
    pub tail: Option<Tail>,
}

/// Why a server does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The directories cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The verdict is a refusal, or cannot be written.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A logged transaction cannot be read.
    #[error("{0}")]
    Replay(String),
    /// A snapshot that must precede the first transaction cannot be written.
    #[error("cannot write the initial snapshot: {0}")]
    Snapshot(#[from] io::Error),
}

/// Opens the directories, rebuilds the tree, and makes the verdict on the files durable.
///
/// # Errors
/// The files cannot be read or written, are corrupt, or belong to a running server. The server is
/// standalone, and its data is incomplete. Or a former member would serve alone by accident.
pub fn start(
    disk: &DiskRef,
    options: &StartOptions,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Started, StartError> {
    check_lone_start(disk, options)?;
    let StartOptions { directories, tree, logs, .. } = options;
    let open = OpenOptions { is_in_use: options.applied.is_some(), ..options.open };
    let opened = open_after_reload(disk, directories, &open, *tree, logs)?;
    for note in &opened.notes {
        warn!("{note}");
    }

    let needs_snapshot = opened.needs_snapshot;
    let (started, replay) = rebuild_tree(opened, options, progress)?;
    let verdict = judge(started.store.evidence(), Some(&replay), started.store.overrides())?;

    let mut start = Start { started, options, progress, is_dry_run: disk.is_dry_run() };
    match verdict {
        Verdict::Member(verdict) => start.finish_member(*verdict, needs_snapshot)?,
        Verdict::Standalone(verdict) => start.finish_standalone(&verdict, needs_snapshot)?,
    }
    Ok(start.started)
}

/// Does the same as [`start`] beside a running server, on a disk that discards all changes. It
/// loads no tree, and so compares no digest.
///
/// # Errors
/// As [`start`].
pub fn start_without_tree(disk: &DiskRef, options: &StartOptions) -> Result<(), StartError> {
    debug_assert!(disk.is_dry_run(), "a verdict without digests must not become durable");
    check_lone_start(disk, options)?;
    let open = OpenOptions { is_in_use: true, ..options.open };
    let Opened { store, .. } =
        Store::open_with_reader(disk, &options.directories, &open, |reader| {
            reader.verify(&|| {}).map(|end| ((), end))
        })?;

    match judge(store.evidence(), None, store.overrides())? {
        Verdict::Member(verdict) => store.record_member(&verdict)?,
        Verdict::Standalone(verdict) => store.record_standalone(&verdict)?,
    }
    Ok(())
}

/// Does the first step of [`start`], which changes no file.
///
/// # Errors
/// A former member would serve alone by accident.
pub fn check_lone_start(disk: &DiskRef, options: &StartOptions) -> Result<(), StartError> {
    let StartOptions { directories, open, is_alone_on_purpose, .. } = options;
    if *is_alone_on_purpose || !had_other_quorum(disk, directories) {
        return Ok(());
    }
    Ok(judge_lone_start(open.role, Overrides::read(disk, directories, open)?)?)
}

/// Builds the tree from the snapshot and the later transactions.
fn rebuild_tree(
    opened: Opened<Tree>,
    options: &StartOptions,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<(Started, ReplayEvidence), StartError> {
    let Opened { store, snapshot, log, last_zxid, .. } = opened;
    let snapshot_zxid = snapshot.as_ref().map(|snapshot| snapshot.zxid);
    let fuzzy_until = snapshot.as_ref().and_then(|it| it.digest).map(|digest| digest.zxid);
    let mut tree = match snapshot {
        Some(mut snapshot) => {
            let path = options.directories.snapshots().join(&snapshot.name);
            info!("Reading snapshot {}", path.display());
            set_snapshot_zxid(&mut snapshot.state, snapshot.zxid, snapshot.digest);
            snapshot.state
        }
        None => Tree::new(options.tree),
    };
    progress(Progress::Loaded(&tree));

    let mut replayed = ReplayStats {
        logs: log.log_count(),
        snapshot_bytes: Some(estimate_snapshot_bytes(&tree)),
        ..ReplayStats::default()
    };
    let mut mismatches = MismatchLog::default();
    let mut mismatch_count = 0;
    let may_have_tail = options.open.role.is_member();
    let target = options.applied.map(|at| ReplayTarget { at, may_have_tail });
    let count = |zxid, payload: &[u8]| {
        replayed.txns += 1;
        replayed.bytes += payload.len() as u64;
        progress(Progress::Transaction(zxid, payload));
    };
    let report = |mismatch| {
        mismatch_count += 1;
        mismatches.report_replayed(mismatch);
    };
    let outcome = replay_to(&mut tree, &store, &log, target, count, report);
    let ReplayOutcome { digests_match, tail, mut digests } =
        outcome.map_err(|error| StartError::Replay(error.reason))?;

    // With a tail, the replay may have stopped before the end of the log.
    if tail.is_none() {
        tree.set_last_zxid(last_zxid);
    }
    replayed.has_diverged = !digests_match;
    progress(Progress::Replayed {
        tree: &tree,
        snapshot_zxid,
        txns: replayed.txns,
        mismatches: mismatch_count,
    });

    // The digests within a fuzzy snapshot were not compared.
    digests.last_match.take_if(|zxid| Some(*zxid) < fuzzy_until);
    let base = snapshot_zxid.unwrap_or(Zxid::ZERO);
    let differing = digests.differing(&tree, base, fuzzy_until);
    let replay = ReplayEvidence { digests_match, last_run: tree.last_mismatch(), differing };

    let started = Started {
        store,
        tree,
        member: None,
        last_seen: None,
        mismatch: None,
        snapshot_zxid,
        replayed,
        digests,
        tail,
    };
    Ok((started, replay))
}

/// A start that has its verdict.
struct Start<'a> {
    started: Started,
    options: &'a StartOptions,
    progress: &'a mut dyn FnMut(Progress<'_>),
    /// A dry run would hold each snapshot in memory, so it writes only a first one.
    is_dry_run: bool,
}

impl Start<'_> {
    /// Writes a snapshot of the tree on this thread. The replayed transactions then no longer count
    /// towards the next snapshot.
    fn write_snapshot(&mut self) -> io::Result<()> {
        let Started { store, tree, snapshot_zxid, replayed, .. } = &mut self.started;
        let StartOptions { directories, snapshots: format, .. } = self.options;
        let zxid = tree.last_zxid();
        let path = directories.snapshots().join(names::snapshot_name(zxid, format.compression));

        info!("Snapshotting: {zxid} to {}", path.display());
        (self.progress)(Progress::SnapshotBegun);
        let end = format.end(zxid, tree.digest());
        let file =
            write_tree_snapshot(tree, store.snapshot_writer(zxid, format.compression)?, end)?;
        store.mark_verified(&file);
        (self.progress)(Progress::SnapshotWritten);

        *snapshot_zxid = Some(zxid);
        *replayed = ReplayStats { has_diverged: replayed.has_diverged, ..ReplayStats::default() };
        Ok(())
    }
}
