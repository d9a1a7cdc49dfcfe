//! Replaces the snapshots and logs in a data directory with a staged set, such as a leader's
//! snapshot, and moves the old files aside.
//!
//! That takes many renames, and a crash can come between any two. Either Oxkeeper or ZooKeeper may
//! start next:
//!
//! - Oxkeeper finds the plan file `oxkeeper.adopting` and finishes the job (`finish_adopting`),
//!   unless Java has written here in the meantime.
//! - Java knows nothing of the plan. It loads the newest snapshot and replays every later record.
//!   So at each step the files that Java sees must be a prefix of the old history or of the new
//!   one, and never a mixture (`new-snapshot-before-removal`).
//!
//! Old files become `oxkeeper.aside.<name>.<label>`, with one label for each history. The purge
//! removes them only if the new history reaches at least as far (`replaced-data-is-kept`).
//!
//! To *adopt* a history is to install it in this way. Its files are *staged* while they have
//! temporary names, and *visible* once ZooKeeper would read them.

use crate::disk::atomic_file::{replacement_path, write_atomically};
use crate::disk::state_files::StateFile;
use crate::disk::stored::read_error;
use crate::disk::{DiskRef, Stored};
use crate::format::checksum;
use crate::format::log::scan_bytes;
use crate::names::{self, aside_name};
use crate::recovery::epochs::mark_as_new_member;
use crate::recovery::log_replacement;
use crate::store::{Directories, Store};
use crate::txn_log::directory::{LogDirectory, LogState};
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::zxid::Zxid;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// A temporary suffix of the new snapshot, since an old one may have the same zxid and name. Java
/// loads a snapshot with such a name.
const ADOPTED: &str = ".adopted";

/// The label prefix for an old history that ends no later than the new one. The last zxid of the
/// new history follows the prefix. The purge may remove such files.
const REPLACED: &str = "replaced-";
/// Replaces [`REPLACED`] if the old history had a digest mismatch. The purge keeps the first and
/// the latest such history: the first is from before any repair, and may be the only right one.
const MISMATCH: &str = "mismatch-";
/// The label prefix for an old history that ends later than the new one, or that an operator has
/// replaced by a restore. The purge never removes such files.
const GIVEN_UP: &str = "given-up-";

impl Store {
    /// Replaces the history by a leader's staged one, which must be complete and durable, with a
    /// closed log that ends with `last`. After a crash the next start finishes the replacement.
    /// Returns the new names of the old files, the oldest first.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_staged(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        self.adopt_from_leader(last, REPLACED)
    }

    /// Does the same as [`Store::adopt_staged`] if the old history has a digest mismatch.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_after_mismatch(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        self.adopt_from_leader(last, MISMATCH)
    }

    fn adopt_from_leader(&mut self, last: Zxid, label_prefix: &str) -> io::Result<Vec<String>> {
        let old_ends_later = Files::list(&self.disk, &self.directories)?.end()? > Some(last);
        self.epochs().clear_restore_point()?;
        self.adopt(last, if old_ends_later { GIVEN_UP } else { label_prefix })
    }

    /// Does the same as [`Store::adopt_staged`] for a state that an operator has chosen. The old
    /// files stay until an operator removes them.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_restored(&mut self, last: Zxid) -> io::Result<Vec<String>> {
        // Reset `oxkeeper.epochs` first. After a crash in the other order it would name a last
        // committed transaction that the restored history lacks, and startup would report a gap.
        self.epochs().reset()?;
        self.adopt(last, GIVEN_UP)
    }

    fn adopt(&mut self, last: Zxid, label_prefix: &str) -> io::Result<Vec<String>> {
        self.durable_end.withdraw();
        let set_aside = adopt(&self.disk, &self.directories, last, label_prefix)?;
        self.inventory.logs.reset(last);
        self.evidence.corrupt_snapshot = None;
        self.verified_snapshots.clear();

        // The old snapshots are set aside, and the new one was received and loaded.
        let entries = self.disk.list(&self.directories.snapshots())?.into_iter();
        self.own_snapshots = entries
            .filter(|entry| names::is_standard_snapshot_name(&entry.name))
            .map(|entry| (entry.name, entry.size))
            .collect();
        let base = self.own_snapshots.first().map(|(name, _)| name.clone());
        self.written_snapshot = base.as_deref().and_then(names::snapshot_zxid);
        self.take_inventory(base.as_deref())?;

        let newest = self.logs()?.pop().map(|(first, _)| first);
        self.log_directory().record_added_logs(LogState::closed(newest, last));
        Ok(set_aside)
    }

    /// Returns the files of replaced histories that the purge may remove: even the oldest snapshot
    /// that it retains was taken after the replacement.
    pub(crate) fn replaced_before(&self, oldest_retained: Zxid) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for directory in BTreeSet::from([self.directories.snapshots(), self.directories.logs()]) {
            for entry in self.disk.list(&directory)? {
                files.push((directory.join(&entry.name), entry.name));
            }
        }

        let mismatches: BTreeSet<_> =
            files.iter().filter_map(|(_, name)| replaced_at(name, MISMATCH)).collect();
        let is_between = |at: &_| Some(at) != mismatches.first() && Some(at) != mismatches.last();
        files.retain(|(_, name)| {
            let replaced =
                replaced_at(name, REPLACED).or(replaced_at(name, MISMATCH).filter(is_between));
            replaced.is_some_and(|(zxid, _)| zxid < oldest_retained)
        });
        Ok(files.into_iter().map(|(path, _)| path).collect())
    }
}

/// Makes a complete snapshot the only history of directories that are not open and may be corrupt.
/// Sets the old files aside like [`Store::adopt_restored`]. `snapshot` lies on the same file
/// system, and the caller holds the locks.
///
/// # Errors
/// When the disk fails. The next start continues.
pub fn replace_history(
    disk: &DiskRef,
    directories: &Directories,
    snapshot: &Path,
    zxid: Zxid,
) -> io::Result<()> {
    // The copy of a log must be set aside with the old history, or the next start would install it.
    log_replacement::finish(disk, directories)?;

    // An interrupted replacement is finished first, or its plan would be applied to our snapshot.
    // Whatever is still staged after that is left from an unfinished catch-up, and would be adopted
    // together with our snapshot.
    finish_adopting(disk, directories)?;
    let files = Files::list(disk, directories)?;
    for stale in files.snapshot.iter().chain(&files.logs) {
        disk.remove(&stale.path())?;
    }

    // The staged snapshot must be durable before the plan is. After a power cut a plan without it
    // would be dropped as complete, and the old history would stay.
    let staged = names::staged_snapshot_name(zxid);
    disk.rename(snapshot, &directories.snapshots().join(staged))?;
    disk.sync_directory(&directories.snapshots())?;

    // `oxkeeper.epochs` is reset before the plan is written. After a crash in the other order it
    // would name a last committed transaction that the restored history lacks, and the start would
    // report a gap.
    mark_as_new_member(disk, &directories.snapshots())?;
    adopt(disk, directories, zxid, GIVEN_UP)?;

    // A new member needs no state file that a failed rename has deleted.
    for file in StateFile::ALL {
        let _ = disk.remove(&replacement_path(&directories.snapshots(), file.name()));
    }
    Ok(())
}

/// Writes the plan and executes it. Returns the names under which the old files were set aside.
fn adopt(
    disk: &DiskRef,
    directories: &Directories,
    last: Zxid,
    label_prefix: &str,
) -> io::Result<Vec<String>> {
    let files = Files::list(disk, directories)?;
    let label = files.free_label(label_prefix, last);
    let old: Vec<&str> = files.history.iter().map(|file| file.name.as_str()).collect();

    // This write is the commit point. After a crash before it, a start removes the staged files.
    // After a crash after it, a start adopts them. No old file may be renamed earlier.
    write_atomically(
        disk,
        &directories.snapshots(),
        names::ADOPTION_PLAN,
        &Plan::text(&label, &old),
    )?;

    finish_adopting(disk, directories)?;
    Ok(old.iter().map(|name| aside_name(name, &label)).collect())
}

/// Returns the zxid and the number in a name like `oxkeeper.aside.log.1.replaced-2a-2`, which give
/// the order of the replacements. The number makes the label unique, and is 1 if omitted.
fn replaced_at(name: &str, label_prefix: &str) -> Option<(Zxid, u32)> {
    let (_, label) = name.strip_prefix(names::ASIDE_PREFIX)?.rsplit_once('.')?;
    let suffix = label.strip_prefix(label_prefix)?;
    let (digits, number) = suffix.split_once('-').unwrap_or((suffix, "1"));
    Some((Zxid(i64::from_str_radix(digits, 16).ok()?), number.parse().ok()?))
}

/// Returns the name of a snapshot that a truncation sets aside.
pub(crate) fn truncated_snapshot_name(name: &str, zxid: Zxid) -> String {
    aside_name(name, &format!("{REPLACED}{zxid:x}"))
}

/// The content of the file [`names::ADOPTION_PLAN`].
struct Plan {
    /// The label of the old files.
    label: String,
    /// The files of the old history. `None` for a corrupt plan, and for one in the earlier format,
    /// which is only the digit `1` or `2`.
    old: Option<BTreeSet<String>>,
    /// Whether the plan is the earlier format's `2`, which means that all old files are already set
    /// aside. That format renamed the new logs before the snapshot, so the visible logs belong to
    /// the new history.
    is_set_aside: bool,
}

impl Plan {
    fn text(label: &str, old: &[&str]) -> Vec<u8> {
        let listed: String = old.iter().map(|name| format!("{name}\n")).collect();
        let lines = format!("{label}\n{listed}");
        format!("{}\n{lines}", checksum(&lines)).into_bytes()
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        match bytes {
            b"1\n" | b"2\n" => Some(Self {
                label: format!("{GIVEN_UP}0"),
                old: None,
                is_set_aside: bytes == b"2\n",
            }),
            _ => Self::parse_checksummed(bytes),
        }
    }

    fn parse_checksummed(bytes: &[u8]) -> Option<Self> {
        let (sum, lines) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
        let (label, old) = lines.split_once('\n')?;
        (sum == checksum(lines)).then(|| Self {
            label: label.to_owned(),
            old: Some(old.lines().map(str::to_owned).collect()),
            is_set_aside: false,
        })
    }
}

/// A file of the old or the new history.
struct File {
    directory: PathBuf,
    name: String,
    zxid: Zxid,
}

impl File {
    fn path(&self) -> PathBuf {
        self.directory.join(&self.name)
    }
}

/// The files of both directories.
struct Files<'a> {
    disk: &'a DiskRef,
    /// The snapshots and logs that a server reads, in the order of their zxids.
    history: Vec<File>,
    /// The new snapshot, under its current name.
    snapshot: Option<File>,
    /// The new logs that are still staged, in order.
    logs: Vec<File>,
    /// The names of files that are set aside.
    aside: Vec<String>,
}

impl<'a> Files<'a> {
    fn list(disk: &'a DiskRef, directories: &Directories) -> io::Result<Self> {
        let mut files =
            Self { disk, history: Vec::new(), snapshot: None, logs: Vec::new(), aside: Vec::new() };
        for directory in BTreeSet::from([directories.snapshots(), directories.logs()]) {
            for entry in disk.list(&directory)? {
                files.add(&directory, entry.name);
            }
        }

        files.history.sort_by_key(|file| file.zxid);
        files.logs.sort_by_key(|file| file.zxid);
        Ok(files)
    }

    /// Sorts a file into one of the lists by its name.
    fn add(&mut self, directory: &Path, name: String) {
        if name.starts_with(names::ASIDE_PREFIX) {
            self.aside.push(name);
            return;
        }

        let is_staged = name.starts_with(names::STAGED_PREFIX);
        let final_name = name.strip_prefix(names::STAGED_PREFIX).unwrap_or(&name);
        let log_zxid = names::log_zxid(final_name);
        let Some(zxid) = log_zxid.or(names::snapshot_zxid(final_name)) else { return };

        let file = File { directory: directory.to_owned(), name, zxid };
        match log_zxid {
            Some(_) if is_staged => self.logs.push(file),
            None if is_staged || file.name.contains(ADOPTED) => self.snapshot = Some(file),
            _ => self.history.push(file),
        }
    }

    /// Returns the last zxid of the history, by the names and the last log.
    fn end(&self) -> io::Result<Option<Zxid>> {
        let newest_log = self.history.iter().rfind(|file| names::log_zxid(&file.name).is_some());
        let log_zxid = newest_log.map(|file| self.last_record(file)).transpose()?.flatten();
        Ok(self.history.last().map(|file| file.zxid).max(log_zxid))
    }

    fn last_record(&self, log: &File) -> io::Result<Option<Zxid>> {
        let file = LogFile::open(self.disk, &log.directory, &log.name)?;
        Ok(scan_bytes(&mut file.bytes(), |_| {})?.last)
    }

    /// Returns a label that no file which is set aside has yet.
    fn free_label(&self, label_prefix: &str, last: Zxid) -> String {
        let plain = format!("{label_prefix}{last:x}");
        let is_free =
            |label: &String| !self.aside.iter().any(|name| name.ends_with(&format!(".{label}")));
        let numbered = (2..).map(|n| format!("{plain}-{n}"));
        std::iter::once(plain.clone()).chain(numbered).find(is_free).expect("numbers do not end")
    }

    /// Returns whether Java has written a log or snapshot here since the plan was made. It may
    /// have acknowledged those writes, so its history counts and the plan is void.
    fn is_continued_by_zookeeper(&self, plan: &Plan) -> bool {
        let Some(old) = &plan.old else { return false };
        // The new snapshot does not have its final name yet, so no new log is visible. Any visible
        // file that the plan does not list is ZooKeeper's.
        if self.snapshot.is_some() {
            return self.history.iter().any(|file| !old.contains(&file.name));
        }

        // The new snapshot has its final name, so all old files are aside. Staged logs are renamed
        // oldest first: a visible file at or after the first staged one cannot be ours.
        self.logs
            .first()
            .is_some_and(|waiting| self.history.iter().any(|file| file.zxid >= waiting.zxid))
    }

    fn set_aside(&self, file: &File, label: &str) -> io::Result<()> {
        self.disk.rename(&file.path(), &file.directory.join(aside_name(&file.name, label)))
    }
}

/// Executes the plan in [`names::ADOPTION_PLAN`], if there is one. It finds from the file names how
/// far an earlier attempt got, so it can be interrupted and repeated any number of times.
pub(crate) fn finish_adopting(disk: &DiskRef, directories: &Directories) -> io::Result<()> {
    let snapshots = directories.snapshots();
    let path = snapshots.join(names::ADOPTION_PLAN);
    let plan = match Stored::read(&**disk, &path, Plan::parse) {
        Stored::Valid(plan) => plan,
        Stored::Missing => return Ok(()),
        // Its existence proves that the staged history is complete. The label is lost, so the old
        // files get one that the purge keeps.
        Stored::Corrupt => {
            log::warn!(
                "The state file {} is corrupt. Finishing the interrupted snapshot installation, \
                 and keeping the old files",
                path.display()
            );
            let label = Files::list(disk, directories)?.free_label(GIVEN_UP, Zxid::ZERO);
            Plan { label, old: None, is_set_aside: false }
        }
        Stored::Unreadable(error) => return Err(read_error(&path, &error)),
    };

    let mut files = Files::list(disk, directories)?;
    if files.is_continued_by_zookeeper(&plan) {
        log::warn!(
            "Discarding an interrupted snapshot installation in {}: another server, such as \
             ZooKeeper, has written there since. Using its files",
            snapshots.display()
        );
        discard_staged(&files)?;
    } else {
        // `oxkeeper.logdir` must not name a log that is set aside, or a start would miss it. It
        // changes only now that the plan is durable: it may be the evidence of a member's gap,
        // which the old history still has.
        LogDirectory::new(disk, directories).record_removed_logs(LogState::None)?;
        if let Some(snapshot) = files.snapshot.take() {
            rename_into_place(&files, snapshot, &plan, directories)?;
        }

        // The new logs come after the snapshot, or Java would replay them on the old history. They
        // are renamed oldest first, each durably, so that a power cut cannot leave a later log
        // without an earlier one.
        for log in &files.logs {
            disk.rename(&log.path(), &log.directory.join(&log.name[names::STAGED_PREFIX.len()..]))?;
            disk.sync_directory(&log.directory)?;
        }
    }

    // The plan goes last: after a crash without it, a start would remove what is still staged. The
    // removal must be durable, or after a power cut the old plan could adopt the unfinished files
    // of a later catch-up.
    disk.remove(&path)?;
    disk.sync_directory(&snapshots)
}

/// Gives the new snapshot its final name, and sets all old files aside
/// (`new-snapshot-before-removal`).
fn rename_into_place(
    files: &Files<'_>,
    snapshot: File,
    plan: &Plan,
    directories: &Directories,
) -> io::Result<()> {
    let disk = files.disk;
    let label = &plan.label;
    let snapshots = directories.snapshots();
    let logs = directories.logs();
    let final_name = snapshot.name.trim_start_matches(names::STAGED_PREFIX).replace(ADOPTED, "");
    let mut old_files: Vec<&File> =
        if plan.is_set_aside { Vec::new() } else { files.history.iter().collect() };

    // 1. Set aside the old logs that have records after the new snapshot's zxid. Once that snapshot
    // is visible, Java would replay them on top of it after a crash. They go newest first, each
    // durably, so that a power cut leaves a prefix of the old history without a hole.
    while let Some(at) = old_files.iter().rposition(|file| names::log_zxid(&file.name).is_some()) {
        let log = old_files[at];
        if log.zxid <= snapshot.zxid
            && files.last_record(log)?.is_none_or(|last| last <= snapshot.zxid)
        {
            break;
        }
        files.set_aside(log, label)?;
        disk.sync_directory(&logs)?;
        old_files.remove(at);
    }
    debug_assert!(
        old_files
            .iter()
            .all(|file| names::log_zxid(&file.name).is_none_or(|log| log <= snapshot.zxid)),
        "new-snapshot-before-removal: no old log begins after the new snapshot"
    );

    // 2. Make the new snapshot visible while the old ones still are. A crash in the other order
    // would leave no snapshot, and Java would refuse to start or start empty.
    let adopted = snapshots.join(names::with_suffix(&final_name, ADOPTED));
    if snapshot.path() != adopted {
        disk.rename(&snapshot.path(), &adopted)?;
        disk.sync_directory(&snapshots)?;
    }

    // 3. Set aside the remaining old files. Both directories are durable before step 4, because a
    // start takes the final name as proof that no old file is left, and would not look again.
    for file in old_files.iter().rev() {
        files.set_aside(file, label)?;
    }
    disk.sync_directory(&logs)?;
    disk.sync_directory(&snapshots)?;

    // 4. Give the snapshot its final name, durably before any new log is visible. A start that
    // found the temporary name beside such a log would take the log for Java's, and drop the rest.
    disk.rename(&adopted, &snapshots.join(final_name))?;
    disk.sync_directory(&snapshots)
}

/// Abandons a plan because ZooKeeper has written to the directories since. Removes the files that
/// are still staged. Keeps the new snapshot if it was already visible, since ZooKeeper's logs may
/// build on it.
fn discard_staged(files: &Files<'_>) -> io::Result<()> {
    for log in &files.logs {
        files.disk.remove(&log.path())?;
    }

    let Some(snapshot) = &files.snapshot else { return Ok(()) };
    if snapshot.name.starts_with(names::STAGED_PREFIX) {
        return files.disk.remove(&snapshot.path());
    }

    let final_name = snapshot.directory.join(snapshot.name.replace(ADOPTED, ""));
    if files.disk.exists(&final_name)? {
        files.disk.remove(&snapshot.path())
    } else {
        files.disk.rename(&snapshot.path(), &final_name)
    }
}
