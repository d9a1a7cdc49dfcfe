//! Mutants that reorder a member's disk steps or drop disk operations. All others are uses of
//! `mutant!` in the product; see `docs/internals/testing.md`.

use crate::server_parts::Work;
use oxkeeper_proto::{Mutant, mutant};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::disk::{Entry, FileId, Lock, OpenMode};
use oxkeeper_store::{Disk, DiskFile, DiskRef, FileRef, names};
use oxkeeper_zab::{DiskStep, PacketKind};
use std::collections::VecDeque;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Queues a disk step behind everything that was asked for before it, unless a mutant lets it
/// overtake, or drops it.
pub(crate) fn enqueue(queue: &mut VecDeque<Work>, step: DiskStep) {
    let is_behind_epoch = matches!(queue.back(), Some(Work::Step(DiskStep::CommitEpoch(_))));
    let at = match step {
        DiskStep::AnnounceEpoch(_) if mutant!(EpochNotAnnounced) => return,
        DiskStep::Barrier(_) if mutant!(NewLeaderNotAwaited) && is_behind_epoch => 0,
        _ if mutant!(LoggedAfterUpToDate) => {
            queue.iter().position(is_append).unwrap_or(queue.len())
        }
        _ => queue.len(),
    };
    queue.insert(at, Work::Step(step));
}

/// Returns whether the log thread leaves its work alone: a mutant logs nothing before the member
/// serves.
pub(crate) fn is_log_idle(queue: &VecDeque<Work>, is_serving: bool) -> bool {
    mutant!(LoggedAfterUpToDate) && !is_serving && queue.front().is_some_and(is_append)
}

/// Drops what was never logged because the role has ended before the member served.
pub(crate) fn end_role(queue: &mut VecDeque<Work>, was_serving: bool) {
    if mutant!(LoggedAfterUpToDate) && !was_serving {
        queue.retain(|work| !is_append(work));
    }
}

fn is_append(work: &Work) -> bool {
    matches!(work, Work::Append(_))
}

/// Returns the step that a mutant takes when this packet comes in, before the member handles it.
pub(crate) fn early_step(packet: PacketKind, epoch: i64) -> Option<DiskStep> {
    (mutant!(EpochBeforeHistory) && packet == PacketKind::DIFF)
        .then_some(DiskStep::CommitEpoch(epoch))
}

/// Returns whether the running tree stays although this step has made another one.
pub(crate) fn keeps_tree(step: DiskStep) -> bool {
    mutant!(SnapKeptInMemory) && step == DiskStep::AbandonSnapshot
}

/// Returns whether a mutant lets a member vote against its verdict. Only the invariants that this
/// breaks may find it.
pub(crate) fn changes_votes() -> bool {
    mutant!(GapVotes) || mutant!(RestoredOutranksMembers)
}

/// Returns the disk of a member, on which mutants lose operations.
pub(crate) fn disk(disk: &SimDisk) -> DiskRef {
    let mutants = [
        Mutant::SnapshotNotSynced,
        Mutant::CutNotSynced,
        Mutant::SyncRetried,
        Mutant::LogNotNamed,
        Mutant::PageCacheTrusted,
        Mutant::OldFilesStay,
        Mutant::RepairNotSynced,
    ];
    match mutants.into_iter().any(mutant::is) {
        true => Arc::new(LossyDisk { disk: disk.clone(), has_fsynced_log: Arc::default() }),
        false => Arc::new(disk.clone()),
    }
}

struct LossyDisk {
    disk: SimDisk,
    /// The last operation was the fsync of a log. The next one makes its name durable if the log is
    /// new.
    has_fsynced_log: Arc<AtomicBool>,
}

impl Disk for LossyDisk {
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.disk.exists(path)
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        self.disk.create_directories(directory)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        self.has_fsynced_log.store(false, Relaxed);
        let name = name_of(path);
        Ok(Arc::new(LossyFile {
            file: self.disk.open(path, mode)?,
            is_log: name.contains("log."),
            is_snapshot: name.contains("snapshot."),
            is_repair_file: name.ends_with(".copy-back") || name.ends_with(".state"),
            is_read_only: mode == OpenMode::Read,
            is_truncated: AtomicBool::new(false),
            has_fsynced_log: self.has_fsynced_log.clone(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.has_fsynced_log.store(false, Relaxed);
        let is_lost = mutant!(OldFilesStay) && name_of(to).starts_with(names::ASIDE_PREFIX);
        if is_lost { Ok(()) } else { self.disk.rename(from, to) }
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.has_fsynced_log.store(false, Relaxed);
        self.disk.remove(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let is_lost = self.has_fsynced_log.swap(false, Relaxed) && mutant!(LogNotNamed);
        if is_lost { Ok(()) } else { self.disk.sync_directory(directory) }
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        self.disk.lock(path)
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

struct LossyFile {
    file: FileRef,
    is_log: bool,
    is_snapshot: bool,
    is_repair_file: bool,
    is_read_only: bool,
    /// The last change has made the file shorter.
    is_truncated: AtomicBool,
    has_fsynced_log: Arc<AtomicBool>,
}

impl DiskFile for LossyFile {
    fn is_simulated(&self) -> bool {
        true
    }

    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.is_truncated.store(false, Relaxed);
        self.file.write_all_at(bytes, offset)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.is_truncated.store(size < self.file.size()?, Relaxed);
        self.file.set_size(size)
    }

    fn sync_data(&self) -> io::Result<()> {
        let is_lost = (mutant!(SnapshotNotSynced) && self.is_snapshot)
            || (mutant!(RepairNotSynced) && self.is_repair_file)
            || (mutant!(CutNotSynced) && self.is_log && self.is_truncated.load(Relaxed))
            || (mutant!(PageCacheTrusted) && self.is_log && self.is_read_only);
        if is_lost {
            return Ok(());
        }
        self.has_fsynced_log.store(self.is_log, Relaxed);
        match self.file.sync_data() {
            // The first failure has marked the pages as clean, so the second attempt succeeds and
            // writes nothing.
            Err(_) if mutant!(SyncRetried) && self.is_log => self.file.sync_data(),
            outcome => outcome,
        }
    }

    fn id(&self) -> Option<FileId> {
        self.file.id()
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.file.next_data(offset)
    }

    fn evict(&self) -> io::Result<()> {
        self.file.evict()
    }
}
