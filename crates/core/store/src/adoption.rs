//! Replaces the snapshots and logs in a data directory with a staged set, such as a leader's
//! snapshot, and moves the old files aside.
//!
//! That takes many renames, and a crash can come between any two. Oxkeeper, a tool or ZooKeeper may
//! come next:
//!
//! - Oxkeeper finds the plan file `oxkeeper.adopting` and finishes the job (`finish_adopting`),
//!   unless Java has written here in the meantime.
//! - A tool reads the files as that start would leave them ([`FinishedView`]).
//! - Java knows nothing of the plan. It loads the newest snapshot and replays every later record.
//!   So at each step the files that Java sees must be a prefix of the old history or of the new
//!   one, and never a mixture (`new-snapshot-before-removal`).
//!
//! To *adopt* a history is to install it in this way. Its files are *staged* while they have
//! temporary names, and *visible* once ZooKeeper would read them.

mod view;

pub use view::FinishedView;

use crate::disk::atomic_file::write_atomically;
use crate::disk::stored::read_error;
use crate::disk::{Directories, DiskRef, Stored};
use crate::format::checksum;
use crate::format::log::scan_bytes;
use crate::names::{self, aside_name};
use crate::txn_log::directory::{LogDirectory, LogState};
use crate::txn_log::reader::LogFile;
use oxkeeper_proto::zxid::Zxid;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// A temporary suffix of the new snapshot, since an old one may have the same zxid and name. Java
/// loads a snapshot with such a name.
const ADOPTED: &str = ".adopted";

/// The label prefix for an old history that ends later than the new one, or that an operator has
/// replaced by a restore. The purge never removes such files.
pub(crate) const GIVEN_UP: &str = "given-up-";

/// Writes the plan and executes it. Returns the names under which the old files were set aside.
pub(crate) fn adopt(
    disk: &DiskRef,
    directories: &Directories,
    last: Zxid,
    label_prefix: &str,
) -> io::Result<Vec<String>> {
    let files = Files::of(disk, directories)?;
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

/// Returns the last zxid of the visible history, by the names and the last log.
pub(crate) fn history_end(disk: &DiskRef, directories: &Directories) -> io::Result<Option<Zxid>> {
    let files = Files::of(disk, directories)?;
    let newest_log = files.history.iter().rfind(|file| names::log_zxid(&file.name).is_some());
    let log_zxid = newest_log.map(|file| files.last_record(file)).transpose()?.flatten();
    Ok(files.history.last().map(|file| file.zxid).max(log_zxid))
}

/// Removes the staged files. There must be no plan.
pub(crate) fn remove_staged(disk: &DiskRef, directories: &Directories) -> io::Result<()> {
    let files = Files::of(disk, directories)?;
    for stale in files.snapshot.iter().chain(&files.logs) {
        disk.remove(&stale.path())?;
    }
    Ok(())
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
    fn of(disk: &'a DiskRef, directories: &Directories) -> io::Result<Self> {
        Self::list(disk, &directories.snapshots(), &directories.logs())
    }

    fn list(disk: &'a DiskRef, snapshots: &Path, logs: &Path) -> io::Result<Self> {
        let mut files =
            Self { disk, history: Vec::new(), snapshot: None, logs: Vec::new(), aside: Vec::new() };
        for directory in BTreeSet::from([snapshots, logs]) {
            for entry in disk.list(directory)? {
                files.add(directory, entry.name);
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
    // `oxkeeper.logdir` must not name a log that is set aside, or a start would miss it. It changes
    // only now that the plan is durable: it may be the evidence of a member's gap, which the old
    // history still has.
    let forget_logs = || LogDirectory::new(disk, directories).record_removed_logs(LogState::None);
    execute_plan(disk, &directories.snapshots(), &directories.logs(), forget_logs)
}

/// Renames the files of two `version-2` directories. `prepare` runs first, unless the plan is void.
fn execute_plan(
    disk: &DiskRef,
    snapshots: &Path,
    logs: &Path,
    prepare: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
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
            let label = Files::list(disk, snapshots, logs)?.free_label(GIVEN_UP, Zxid::ZERO);
            Plan { label, old: None, is_set_aside: false }
        }
        Stored::Unreadable(error) => return Err(read_error(&path, &error)),
    };

    let mut files = Files::list(disk, snapshots, logs)?;
    if files.is_continued_by_zookeeper(&plan) {
        log::warn!(
            "Discarding an interrupted snapshot installation in {}: another server, such as \
             ZooKeeper, has written there since. Using its files",
            snapshots.display()
        );
        discard_staged(&files)?;
    } else {
        prepare()?;
        if let Some(snapshot) = files.snapshot.take() {
            rename_into_place(&files, snapshot, &plan, snapshots, logs)?;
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
    disk.sync_directory(snapshots)
}

/// Gives the new snapshot its final name, and sets all old files aside
/// (`new-snapshot-before-removal`).
fn rename_into_place(
    files: &Files<'_>,
    snapshot: File,
    plan: &Plan,
    snapshots: &Path,
    logs: &Path,
) -> io::Result<()> {
    let disk = files.disk;
    let label = &plan.label;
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
        disk.sync_directory(logs)?;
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
        disk.sync_directory(snapshots)?;
    }

    // 3. Set aside the remaining old files. Both directories are durable before step 4, because a
    // start takes the final name as proof that no old file is left, and would not look again.
    for file in old_files.iter().rev() {
        files.set_aside(file, label)?;
    }
    disk.sync_directory(logs)?;
    disk.sync_directory(snapshots)?;

    // 4. Give the snapshot its final name, durably before any new log is visible. A start that
    // found the temporary name beside such a log would take the log for Java's, and drop the rest.
    disk.rename(&adopted, &snapshots.join(final_name))?;
    disk.sync_directory(snapshots)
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
