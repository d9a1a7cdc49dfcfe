//! Runs the server's own start on a simulated disk, and notes what the checkers need of it.

use crate::layout;
use crate::server_parts::{ExitReason, tree_options, write_snapshot};
use bytes::Bytes;
use oxkeeper_ledger::{Progress, StartError, StartOptions, Started, replay, set_snapshot_zxid};
use oxkeeper_proto::Zxid;
use oxkeeper_replica::wire::request::ConnId;
use oxkeeper_store::{DiskRef, OpenError, OpenOptions, Refusal, Role, Store};
use oxkeeper_tree::Tree;
use oxkeeper_zab::Tail;

/// What a start has read.
#[derive(Default)]
pub(crate) struct Recovery {
    /// The zxid of the snapshot that was loaded.
    pub snapshot: Zxid,
    /// The files show that they once contained more.
    pub is_incomplete: bool,
    /// A corrupt snapshot keeps the member from voting.
    pub has_corrupt_snapshot: bool,
    /// There are ephemerals without a session, which an exact snapshot with all of its log does not
    /// have.
    pub has_orphans: bool,
    /// The transactions behind the snapshot.
    pub records: Vec<(Zxid, Bytes)>,
    /// Those of them that a reload has left unapplied; `None` after any other start.
    pub tail: Option<Tail>,
    /// What has become of each connection that a reload has passed on.
    pub adopted: Vec<Option<ConnId>>,
    /// The last zxid.
    pub last: Zxid,
    /// The number of transactions whose digest was not the tree's.
    pub mismatches: usize,
}

impl Recovery {
    fn note_files(&mut self, store: &Store) {
        let evidence = store.evidence();
        self.is_incomplete = evidence.unfinished_snapshot.or(evidence.corrupt_snapshot).is_some();
        self.has_corrupt_snapshot = evidence.corrupt_snapshot.is_some();
    }
}

/// Returns the options of a start without overrides.
pub(crate) fn options(disk: &DiskRef, role: Role, wall_ms: i64) -> StartOptions {
    StartOptions {
        open: OpenOptions { role, ..OpenOptions::default() },
        tree: tree_options(),
        ..StartOptions::new(layout::directories(&**disk), wall_ms)
    }
}

/// Starts a server.
///
/// # Errors
/// The reason why the server exits.
pub(crate) fn start(
    disk: &DiskRef,
    options: &StartOptions,
) -> Result<(Started, Recovery), ExitReason> {
    let mut recovery = Recovery::default();
    let mut observe = |progress: Progress<'_>| match progress {
        Progress::Loaded(tree) => recovery.snapshot = tree.last_zxid(),
        Progress::Transaction(zxid, payload) => {
            recovery.records.push((zxid, Bytes::copy_from_slice(payload)))
        }
        Progress::Replayed { tree, mismatches, .. } => {
            recovery.last = tree.last_zxid();
            recovery.mismatches = mismatches;
            recovery.has_orphans = !tree.orphaned_owners().is_empty();
        }
        Progress::SnapshotBegun | Progress::SnapshotWritten => {}
    };
    let started = oxkeeper_ledger::start(disk, options, &mut observe).map_err(to_exit_reason)?;

    recovery.note_files(&started.store);
    recovery.tail.clone_from(&started.tail);
    if let Some(verdict) = &started.member {
        recovery.last = verdict.last_zxid();
    }
    Ok((started, recovery))
}

/// Loads the history without a verdict, as ZooKeeper does, and writes a first snapshot if needed.
///
/// # Errors
/// The files cannot be read.
pub(crate) fn read_history(
    disk: &DiskRef,
    role: Role,
) -> Result<(Store, Tree, Recovery), ExitReason> {
    let StartOptions { directories, open, tree, .. } = options(disk, role, 0);
    let opened = oxkeeper_ledger::open(disk, &directories, &open, tree)
        .map_err(|error| to_exit_reason(error.into()))?;
    let mut store = opened.store;
    let mut tree = match opened.snapshot {
        Some(mut snapshot) => {
            set_snapshot_zxid(&mut snapshot.state, snapshot.zxid, snapshot.digest);
            snapshot.state
        }
        None => Tree::new(tree),
    };

    let mut recovery =
        Recovery { snapshot: tree.last_zxid(), last: opened.last_zxid, ..Recovery::default() };
    recovery.note_files(&store);
    let record = |zxid, payload: &[u8]| recovery.records.push((zxid, payload.to_vec().into()));
    replay(&mut tree, &opened.log, record, |_| {}).expect("a logged transaction can be read");
    tree.set_last_zxid(opened.last_zxid);

    if opened.needs_snapshot {
        write_snapshot(&mut store, &mut tree).map_err(|error| to_exit_reason(error.into()))?;
    }
    Ok((store, tree, recovery))
}

fn to_exit_reason(error: StartError) -> ExitReason {
    match error {
        StartError::Open(OpenError::Corrupt(_)) | StartError::Refused(Refusal::Invalid(_)) => {
            ExitReason::Corrupt(error.to_string())
        }
        StartError::Replay(reason) => panic!("a logged transaction can be read: {reason}"),
        _ => ExitReason::Recovery(error.to_string()),
    }
}
