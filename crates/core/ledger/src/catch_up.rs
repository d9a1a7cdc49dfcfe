//! Syncs a learner with the leader (DIFF, TRUNC or SNAP). If the log reaches back to the learner's
//! last transaction and is not too long, the learner gets the transactions from the log. Otherwise
//! it gets a snapshot of the running (in-memory) tree. The transactions that the leader caches in
//! memory follow in both cases. If the tree lags or may hold uncommitted transactions, a snapshot
//! file and its log are sent instead.
//!
//! The log is read twice, to check it and to send it, so that only a window of it is in memory.
//!
//! A *catch-up* is one such synchronisation. A *mark* is the hash of a transaction's header, which
//! distinguishes transactions of different ensembles with the same zxid.

use crate::receive::SIGNATURE;
use crate::stream::SnapshotStream;
use bytes::Bytes;
use log::{info, warn};
use oxkeeper_base::unpoisoned;
use oxkeeper_proto::jute::Write as _;
use oxkeeper_proto::{Mark, Milestone, ZooKeeperVersion, Zxid, mutant};
use oxkeeper_store::recovery::Replay;
use oxkeeper_store::snapshot::SnapshotReader;
use oxkeeper_store::{OpenError, Store};
use oxkeeper_tree::body_scanner::BodyScanner;
use oxkeeper_zab::packet::{decode_milestones, encode_milestones};
use oxkeeper_zab::{PacketKind, SyncJob, SyncPlan, plan_from_log};
use std::io::{self, BufRead};
use std::sync::{Mutex, MutexGuard};

/// Packets are buffered up to this length before they are sent.
const PIECE_BYTES: usize = 64 << 10;
/// The longest part of the log that is sent, unless the newest snapshot is longer. A learner may
/// buffer everything after DIFF, TRUNC or SNAP in memory until it is up to date, so a newer
/// snapshot is better beyond that.
pub const MAX_LOG_BYTES: u64 = 16 << 20;
/// The minimum log limit for a learner that would have to disconnect its clients to load a snapshot
/// ([`SyncJob::wants_diff`]). This is about what a disk can log while the learner pauses for some
/// seconds.
const MAX_WANTED_LOG_BYTES: u64 = 256 << 20;
/// By how much [`Store::log_bytes_from`] may overestimate. It also counts the preallocated zeros
/// after the last record, and starts at an indexed record before the requested one.
const ESTIMATE_ERROR_BYTES: u64 = 16 << 20;

/// The reason why a catch-up has failed.
#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    /// The data files cannot be read, or lack something that the learner needs.
    #[error("{0}")]
    Files(String),
    /// The log ends too early: a quorum may have committed what this server is still writing.
    /// Nothing was sent.
    #[error("{0}")]
    TooEarly(String),
    /// The connection to the learner has failed.
    #[error("the connection to the learner failed: {0}")]
    Link(io::Error),
}

impl From<OpenError> for SyncError {
    fn from(error: OpenError) -> Self {
        Self::Files(error.to_string())
    }
}

impl From<io::Error> for SyncError {
    fn from(error: io::Error) -> Self {
        Self::Files(error.to_string())
    }
}

/// A callback that begins a snapshot of the running tree, which must include the given zxid. It
/// fails while the tree may hold transactions that are not committed.
pub type TakeSnapshot<'a> = &'a mut dyn FnMut(Zxid) -> io::Result<SnapshotStream>;

/// The limits and resources of a catch-up.
#[derive(Default)]
pub struct SyncResources<'a> {
    /// The most log bytes that are sent instead of a snapshot, as a multiple of the newest
    /// snapshot's size. A negative factor disables syncing from the log. With `None`,
    /// [`MAX_LOG_BYTES`] applies.
    pub snapshot_size_factor: Option<f64>,
    /// The size of a snapshot that has been postponed. It counts in place of the newest file's size
    /// if it is larger, so that postponing does not turn a DIFF into SNAP.
    pub postponed_snapshot_bytes: Option<u64>,
    /// Whether to return [`SyncError::TooEarly`] if the log ends too early, in place of taking a
    /// snapshot.
    pub waits_for_log: bool,
    /// Takes a snapshot of the running tree if the learner cannot be synced from the log. That
    /// snapshot may be newer than [`SyncJob::through`]; see [`SyncOutcome::last`].
    pub take: Option<TakeSnapshot<'a>>,
    /// If set, the learner must not get a snapshot. A sync that needs one fails with this message.
    pub snapshot_refusal: Option<&'a str>,
}

/// The outcome of a catch-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncOutcome {
    /// Whether the catch-up began with DIFF, TRUNC or SNAP.
    pub plan: SyncPlan,
    /// The last transaction that was sent: [`SyncJob::through`], or the end of a later snapshot.
    /// Broadcasts up to here must not be sent again.
    pub last: Zxid,
}

/// Gathers packets for the learner, and sends them in pieces.
struct SyncWriter<'a> {
    /// The encoded packets that have not been sent yet.
    piece: Vec<u8>,
    send: &'a mut dyn FnMut(&[u8]) -> io::Result<()>,
    /// The last transaction that the learner has, or was sent.
    last: Zxid,
    /// The version of the learner, if it may be too old for some transactions.
    version: Option<ZooKeeperVersion>,
}

impl SyncWriter<'_> {
    fn packet(
        &mut self,
        kind: PacketKind,
        zxid: Zxid,
        data: Option<&[u8]>,
    ) -> Result<(), SyncError> {
        self.piece.int(kind.0);
        self.piece.long(zxid.0);
        self.piece.buffer(data);
        // The packet's `authinfo` vector is null, which jute encodes as length -1.
        self.piece.int(-1);
        if self.piece.len() >= PIECE_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), SyncError> {
        (self.send)(&self.piece).map_err(SyncError::Link)?;
        self.piece.clear();
        self.piece.shrink_to(2 * PIECE_BYTES);
        Ok(())
    }

    /// Adds a committed transaction, unless it was sent already.
    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), SyncError> {
        if zxid <= self.last {
            return Ok(());
        }
        if let Some(version) = self.version.filter(|version| !version.can_read(payload)) {
            return Err(SyncError::Files(format!(
                "ZooKeeper {version} cannot read transaction {zxid}; see oxkeeper.compatibleWith"
            )));
        }

        self.last = zxid;
        self.packet(PacketKind::PROPOSAL, zxid, Some(payload))?;
        self.packet(PacketKind::COMMIT, zxid, None)
    }

    /// Adds the transactions of `replay` up to and including `through`.
    fn log(&mut self, replay: &Replay, through: Zxid) -> Result<(), SyncError> {
        let mut records = replay.records();
        while let Some(record) = records.read_next()?.filter(|record| record.zxid <= through) {
            self.txn(record.zxid, record.payload)?;
        }
        Ok(())
    }
}

/// Sends a learner everything that it lacks of the committed history. The store is not locked while
/// anything is sent.
///
/// # Errors
/// When the files or the link fail. The learner must connect again.
pub fn sync_learner(
    store: &Mutex<Store>,
    job: &SyncJob,
    resources: SyncResources<'_>,
    send: &mut dyn FnMut(&[u8]) -> io::Result<()>,
) -> Result<SyncOutcome, SyncError> {
    let mut out = SyncWriter {
        piece: Vec::with_capacity(2 * PIECE_BYTES),
        send,
        last: Zxid::ZERO,
        version: job.reader.map(|it| it.version),
    };

    let from_log = if job.must_snap { Ok(None) } else { plan_by_log(store, job, &resources) };
    let (plan, replay) = match from_log {
        Ok(Some((plan, replay))) => {
            send_diff_or_trunc(store, job, plan, &mut out)?;
            (plan, Some(replay))
        }
        Err(SyncError::TooEarly(reason)) if resources.waits_for_log => {
            return Err(SyncError::TooEarly(reason));
        }
        // The log is unsuitable or unreadable, so the learner needs a snapshot.
        other => {
            if let Err(reason) = other {
                warn!(
                    "Cannot sync a learner at zxid {} from the transaction log: {reason}",
                    job.peer_last
                );
            }
            if let Some(refusal) = resources.snapshot_refusal {
                return Err(SyncError::Files(refusal.to_owned()));
            }
            (SyncPlan::Snap, send_snapshot(store, job, resources.take, &mut out)?)
        }
    };

    if let Some(replay) = replay {
        out.log(&replay, job.files_through)?;
    }
    for (zxid, payload) in &job.cached {
        out.txn(*zxid, payload)?;
    }

    if out.last < job.through {
        return Err(SyncError::Files(format!(
            "the data files end at zxid {}, before the committed zxid {}",
            out.last, job.through
        )));
    }
    out.flush()?;
    Ok(SyncOutcome { plan, last: out.last })
}

/// Sends the packet that begins a sync from the log.
fn send_diff_or_trunc(
    store: &Mutex<Store>,
    job: &SyncJob,
    plan: SyncPlan,
    out: &mut SyncWriter<'_>,
) -> Result<(), SyncError> {
    let (kind, zxid) = match plan {
        SyncPlan::Trunc { to } => (PacketKind::TRUNC, to),
        _ => (PacketKind::DIFF, job.through),
    };
    // DIFF carries the zxid at which the sync ends, but the transactions to send begin at `after`.
    // After TRUNC they begin at the packet's zxid.
    out.last = if let SyncPlan::Diff { after } = plan { after } else { zxid };

    // `one-history`: an Oxkeeper learner truncates only if it has the same transaction at that
    // zxid, so TRUNC carries the leader's mark. Only learners that read marks have `epoch_starts`.
    let mark = || encode_milestones(&[Milestone { zxid, mark: lock(store).mark_at(zxid) }]);
    let marks = (kind == PacketKind::TRUNC && job.epoch_starts.is_some()).then(mark);
    out.packet(kind, zxid, marks.as_deref())
}

/// Plans a catch-up from the log alone; `None` if a snapshot is needed.
fn plan_by_log(
    store: &Mutex<Store>,
    job: &SyncJob,
    resources: &SyncResources<'_>,
) -> Result<Option<(SyncPlan, Replay)>, SyncError> {
    let file_bytes = lock(store).newest_snapshot_bytes()?;
    let snapshot_bytes = file_bytes.max(resources.postponed_snapshot_bytes.unwrap_or(0));
    let lacks_nothing = job.digests_decide && job.peer_last == job.through;
    let max_bytes = match resources.snapshot_size_factor {
        _ if lacks_nothing => u64::MAX,
        Some(share) if share < 0.0 => return Ok(None),
        Some(share) => (snapshot_bytes as f64 * share) as u64,
        None => MAX_LOG_BYTES.max(snapshot_bytes),
    };
    let max_bytes = if job.wants_diff { max_bytes.max(MAX_WANTED_LOG_BYTES) } else { max_bytes };

    // Check a cheap estimate first. The exact size is known only after reading the log, which may
    // have gigabytes.
    let estimated_bytes = lock(store).log_bytes_from(job.peer_last)?;
    if estimated_bytes > max_bytes.saturating_add(ESTIMATE_ERROR_BYTES) {
        info!(
            "Syncing a learner by snapshot: it is behind by about {estimated_bytes} bytes of \
             transaction log, and a snapshot has {snapshot_bytes} bytes"
        );
        return Ok(None);
    }

    // `common-prefix-decides`: DIFF and TRUNC start from a transaction that both histories have.
    // `no-needless-snap`: if ours is only in a snapshot, digests may compare the histories instead.
    let after_snapshot = match job.digests_decide {
        true => lock(store).read_after_unlogged_snapshot(job.peer_last)?,
        false => None,
    };
    let continues_snapshot = after_snapshot.is_some();
    let common = match after_snapshot {
        Some(replay) => Some((job.peer_last, replay)),
        None => read_from_common(store, job)?,
    };
    // `only-committed-is-served`: our log may continue beyond what is committed.
    let Some((zxid, replay)) = common.filter(|(zxid, _)| *zxid <= job.files_through) else {
        return Ok(None);
    };
    if !log_reaches_cache(zxid, &replay, job)? {
        return Ok(None);
    }

    // Transactions that are also in memory are sent from there.
    let in_memory: usize = job.cached.iter().map(|(_, payload)| payload.len()).sum();
    let log_bytes = replay.bytes().saturating_sub(in_memory as u64);
    if log_bytes > max_bytes {
        info!(
            "Syncing a learner by snapshot: it is behind by {log_bytes} bytes of transaction log, \
             and a snapshot has {snapshot_bytes} bytes"
        );
        return Ok(None);
    }
    if needs_later_snapshot(job, zxid, Some(&replay))? {
        return Ok(None);
    }

    if continues_snapshot {
        return Ok(Some((SyncPlan::Diff { after: zxid }, replay)));
    }

    // The plan depends on the common zxid, and on our first zxid after the learner's last one. That
    // transaction is in the log or in the cache.
    let next_cached =
        job.cached.iter().map(|(zxid, _)| *zxid).find(|next| *next > zxid && *next > job.peer_last);
    let next = replay.first_after(job.peer_last.max(zxid)).or(next_cached);
    let plan = plan_from_log(job.peer_last, job.is_oxkeeper, std::iter::once(zxid).chain(next));
    Ok((plan != SyncPlan::Snap).then_some((plan, replay)))
}

/// Returns our last logged zxid that the learner may have, and the transactions after it.
fn read_from_common(
    store: &Mutex<Store>,
    job: &SyncJob,
) -> Result<Option<(Zxid, Replay)>, SyncError> {
    let common = lock(store).read_from(job.peer_last)?;
    Ok(if common.is_some() && may_have_diverged(store, job)? { None } else { common })
}

/// Returns whether the learner has sent the mark of its last transaction, and our log does not
/// confirm it.
fn may_have_diverged(store: &Mutex<Store>, job: &SyncJob) -> io::Result<bool> {
    if job.peer_mark == Mark::UNKNOWN {
        return Ok(false);
    }

    let store = lock(store);
    let is_logged = store.is_logged(job.peer_last)?;
    let mark = store.mark_at(job.peer_last);

    // Our logs do not reach back to the learner's last zxid; only a snapshot that we once received
    // covers it. We then have no mark to compare, and must assume that the histories differ.
    if !is_logged {
        return Ok(true);
    }
    // `one-history`: the learner has another transaction under this zxid.
    Ok(mark.differs(job.peer_mark) && !mutant!(HistoriesMixed))
}

/// Returns whether the learner must skip some transactions by getting a newer snapshot. That is so
/// if it runs an older ZooKeeper that cannot decode a transaction after `zxid`, in `log` or in the
/// cache, and if the job allows a snapshot for that purpose.
fn needs_later_snapshot(
    job: &SyncJob,
    zxid: Zxid,
    log: Option<&Replay>,
) -> Result<bool, SyncError> {
    let Some(reader) = job.reader.filter(|reader| reader.may_snap) else { return Ok(false) };
    let is_unreadable = |at: Zxid, payload: &[u8]| at > zxid && !reader.version.can_read(payload);

    if let Some(mut records) = log.map(Replay::records) {
        while let Some(record) = records.read_next()?.filter(|it| it.zxid <= job.files_through) {
            if is_unreadable(record.zxid, record.payload) {
                return Ok(true);
            }
        }
    }
    Ok(job.cached.iter().any(|(at, payload)| is_unreadable(*at, payload)))
}

/// Returns whether the log has every transaction between `from` and the cached transactions.
///
/// # Errors
/// [`SyncError::TooEarly`] if the log ends before the cached transactions begin.
fn log_reaches_cache(from: Zxid, replay: &Replay, job: &SyncJob) -> Result<bool, SyncError> {
    if from < job.files_through && replay.last() < job.files_through {
        return Err(SyncError::TooEarly(format!(
            "the transaction log ends at zxid {}, before the required zxid {}",
            replay.last(),
            job.files_through
        )));
    }
    Ok(from >= job.files_through || replay.contains(job.files_through))
}

/// Sends SNAP and the snapshot. If that came from a file, returns the logged transactions between
/// the file and the cached transactions, which the caller must send next.
fn send_snapshot(
    store: &Mutex<Store>,
    job: &SyncJob,
    take: Option<TakeSnapshot<'_>>,
    out: &mut SyncWriter<'_>,
) -> Result<Option<Replay>, SyncError> {
    // `only-committed-is-served`: a learner can truncate a log, but not a snapshot. So a file is
    // preferred if the tree may contain uncommitted transactions. If no file is usable, that tree
    // is sent anyway, since the quorum may depend on this learner.
    let open = || open_snapshot(&lock(store), job);
    let is_readable = |file: &StoredSnapshot| {
        matches!(needs_later_snapshot(job, file.zxid, file.log.as_ref()), Ok(false))
    };
    let file = if job.is_tree_committed { None } else { open().ok().filter(is_readable) };
    let stream = match take {
        Some(take) if file.is_none() => take(job.files_through)
            .inspect_err(|error| {
                info!("Cannot stream a snapshot from memory to a learner: {error}")
            })
            .ok(),
        _ => None,
    };

    let log = if let Some(SnapshotStream { zxid, chunks, .. }) = stream {
        announce_snapshot(store, zxid, job, out)?;
        for chunk in chunks {
            (out.send)(&chunk?).map_err(SyncError::Link)?;
        }
        None
    } else {
        let StoredSnapshot { zxid, reader, log } = file.map_or_else(open, Ok)?;
        announce_snapshot(store, zxid, job, out)?;
        send_file(zxid, reader, out)?;
        log
    };

    (out.send)(SIGNATURE).map_err(SyncError::Link)?;
    Ok(log)
}

fn announce_snapshot(
    store: &Mutex<Store>,
    zxid: Zxid,
    job: &SyncJob,
    out: &mut SyncWriter<'_>,
) -> Result<(), SyncError> {
    info!("Sending the snapshot {zxid} to a learner whose last zxid is {}", job.peer_last);
    out.last = zxid;
    out.packet(PacketKind::SNAP, zxid, epoch_starts(store, job, zxid).as_deref())?;
    out.flush()
}

/// Returns the data of SNAP: the first transaction of each epoch in the snapshot.
fn epoch_starts(store: &Mutex<Store>, job: &SyncJob, snapshot: Zxid) -> Option<Bytes> {
    let mut starts = decode_milestones(Some(job.epoch_starts.as_ref()?));

    // The tree may have got the first transaction of the leader's epoch after the job was made. The
    // learner never sees that transaction. Without an entry it would take the epoch for one without
    // writes, and as a leader would refuse members that have committed some (`committed-stays`).
    let first = Zxid::new(snapshot.epoch(), 1);
    if first <= snapshot && first > job.through && starts.last().is_some_and(|it| it.zxid < first) {
        starts.push(Milestone { zxid: first, mark: lock(store).mark_at(first) });
    }
    Some(encode_milestones(&starts))
}

/// A snapshot file, and the log between it and the transactions in memory.
struct StoredSnapshot {
    zxid: Zxid,
    reader: SnapshotReader,
    log: Option<Replay>,
}

/// Opens the newest snapshot that this process has written or started with. Other files may belong
/// to another history.
fn open_snapshot(store: &Store, job: &SyncJob) -> Result<StoredSnapshot, SyncError> {
    let (zxid, reader) = store
        .newest_own_snapshot()?
        .filter(|(zxid, _)| *zxid <= job.through)
        .ok_or_else(|| SyncError::Files("there is no snapshot of committed state".to_owned()))?;
    if zxid >= job.files_through {
        return Ok(StoredSnapshot { zxid, reader, log: None });
    }

    let log = store.read_log(zxid)?;
    if !log_reaches_cache(zxid, &log, job)? {
        return Err(SyncError::Files(format!(
            "the transaction log after snapshot {zxid} does not contain zxid {}",
            job.files_through
        )));
    }
    Ok(StoredSnapshot { zxid, reader, log: Some(log) })
}

/// Sends the body of a snapshot file, without its header and the sections after it.
fn send_file(
    zxid: Zxid,
    mut reader: SnapshotReader,
    out: &mut SyncWriter<'_>,
) -> Result<(), SyncError> {
    let mut scanner = BodyScanner::default();
    loop {
        let piece = reader.fill_buf()?;
        if piece.is_empty() {
            return Err(SyncError::Files(format!("snapshot {zxid} is truncated")));
        }

        let end = scanner.feed(piece).map_err(|error| SyncError::Files(error.to_string()))?;
        let length = end.unwrap_or(piece.len());
        (out.send)(&piece[..length]).map_err(SyncError::Link)?;
        reader.consume(length);
        if end.is_some() {
            break;
        }
    }

    // The body is sent already. If the file is corrupt, the link is closed and the learner discards
    // the snapshot, because the signature after it never arrives.
    reader.finish()?;
    Ok(())
}

fn lock(store: &Mutex<Store>) -> MutexGuard<'_, Store> {
    unpoisoned(store.lock())
}
