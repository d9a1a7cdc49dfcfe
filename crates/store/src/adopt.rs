//! Replaces the history in a directory by a staged one, and sets the old files aside.
//!
//! Either program may start after a crash at any step. So the new snapshot gets its name before the
//! last old one loses its own, and what a server would replay behind it is renamed before that
//! (`new-name-first`). The next start continues, unless another program has written here since.
//!
//! Old files become `oxkeeper.aside.<name>.<label>`, with one label for a history. The purge
//! removes only histories that the new one holds as well (`given-up-is-kept`).

use crate::disk::DiskRef;
use crate::epochs::begin_as_new_member;
use crate::log_bytes::LogFile;
use crate::log_format::scan_bytes;
use crate::names::{self, Compression};
use crate::store::{Directories, Store};
use crate::txn_log::write_atomically;
use oxkeeper_proto::zxid::Zxid;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// Follows the zxid in the name of the new snapshot while old ones are there, one of which may have
/// the same zxid. Java reads such a name.
const ADOPTED: &str = ".adopted";

/// The label of a history that the new one holds, too; its last zxid follows.
const REPLACED: &str = "replaced-";
/// The label of a history that holds more, or that an operator has given up. Only an operator
/// removes its files.
const GIVEN_UP: &str = "given-up-";

impl Store {
    /// Replaces the history by the staged one of a leader, which is complete and durable. Its log
    /// has been closed and ends with `last`. The next start continues after a crash.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_staged(&mut self, last: Zxid) -> io::Result<()> {
        let holds_more = Files::list(&self.disk, &self.directories)?.end()? > Some(last);
        self.adopt(last, if holds_more { GIVEN_UP } else { REPLACED })
    }

    /// Does the same as [`Store::adopt_staged`] for a state that an operator has chosen. The old
    /// files stay until an operator removes them.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn adopt_restored(&mut self, last: Zxid) -> io::Result<()> {
        // The operator gives up what was known to be committed.
        self.epochs().begin_anew()?;
        self.adopt(last, GIVEN_UP)
    }

    fn adopt(&mut self, last: Zxid, word: &str) -> io::Result<()> {
        adopt(&self.disk, &self.directories, last, word)?;
        self.index.clear();
        self.note_logs()?;
        self.read_back.clear();
        // The old snapshots are set aside, and the new one was received and loaded.
        let entries = self.disk.list(&self.directories.snapshots())?.into_iter();
        self.own = entries
            .filter(|entry| names::is_plain_snapshot(&entry.name))
            .map(|entry| (entry.name, entry.size))
            .collect();
        self.last = Some(last);
        Ok(())
    }

    /// Removes replaced histories whose successor has as many snapshots of its own as are retained.
    /// `oldest_kept` is the oldest of these.
    pub(crate) fn replaced_before(&self, oldest_kept: Zxid) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for directory in BTreeSet::from([self.directories.snapshots(), self.directories.logs()]) {
            let entries = self.disk.list(&directory)?;
            found.extend(
                entries
                    .iter()
                    .filter(|entry| is_replaced_before(&entry.name, oldest_kept))
                    .map(|entry| directory.join(&entry.name)),
            );
        }
        Ok(found)
    }
}

/// Makes a whole snapshot the only history of directories that are not open, and may be damaged.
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
    finish_adopting(disk, directories)?;
    let files = Files::list(disk, directories)?;
    for stale in files.snapshot.iter().chain(&files.logs) {
        disk.remove(&stale.path())?;
    }
    let staged =
        format!("{}{}", names::STAGED_PREFIX, names::snapshot_name(zxid, Compression::None));
    disk.rename(snapshot, &directories.snapshots().join(staged))?;
    disk.sync_directory(&directories.snapshots())?;
    begin_as_new_member(disk, &directories.snapshots())?;
    adopt(disk, directories, zxid, GIVEN_UP)
}

fn adopt(disk: &DiskRef, directories: &Directories, last: Zxid, word: &str) -> io::Result<()> {
    let files = Files::list(disk, directories)?;
    let label = files.free_label(word, last);
    let old: Vec<&str> = files.history.iter().map(|file| file.name.as_str()).collect();
    write_atomically(disk, &directories.snapshots(), names::ADOPTING, &Plan::text(&label, &old))?;
    finish_adopting(disk, directories)
}

/// Returns whether a file belongs to a replaced history that the new one holds, and the new one has
/// grown since: its oldest kept snapshot is a later one.
pub fn is_replaced_before(name: &str, oldest_kept: Zxid) -> bool {
    let label = name
        .strip_prefix(names::ASIDE_PREFIX)
        .and_then(|rest| rest.rsplit_once('.'))
        .map(|(_, label)| label);
    let zxid = label
        .and_then(|label| label.strip_prefix(REPLACED))
        .and_then(|rest| rest.split('-').next());
    zxid.and_then(|digits| i64::from_str_radix(digits, 16).ok())
        .is_some_and(|zxid| Zxid(zxid) < oldest_kept)
}

/// Returns the name of a snapshot that a truncation sets aside.
pub(crate) fn cut_name(name: &str, zxid: Zxid) -> String {
    format!("{}{name}.{REPLACED}{zxid:x}", names::ASIDE_PREFIX)
}

/// The content of the file [`names::ADOPTING`].
struct Plan {
    /// The label of the old files.
    label: String,
    /// The files of the old history; `None` if the file was written by the first version, as `1` or
    /// `2`.
    old: Option<BTreeSet<String>>,
    /// The first version wrote `2` when all old files were set aside, and renamed logs before the
    /// snapshot.
    is_set_aside: bool,
}

impl Plan {
    fn text(label: &str, old: &[&str]) -> Vec<u8> {
        let lines =
            format!("{label}\n{}", old.iter().map(|name| format!("{name}\n")).collect::<String>());
        format!("{:08x}\n{lines}", simd_adler32::adler32(&lines.as_bytes())).into_bytes()
    }

    fn parse(bytes: &[u8]) -> Self {
        let read = || {
            let (sum, lines) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
            let (label, old) = lines.split_once('\n')?;
            let is_whole = sum == format!("{:08x}", simd_adler32::adler32(&lines.as_bytes()));
            let old = old.lines().map(str::to_owned).collect();
            is_whole.then(|| Self { label: label.to_owned(), old: Some(old), is_set_aside: false })
        };
        read().unwrap_or_else(|| Self {
            label: format!("{GIVEN_UP}0"),
            old: None,
            is_set_aside: bytes == b"2\n",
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
    /// The new snapshot, under its present name.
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
                let staged = entry.name.strip_prefix(names::STAGED_PREFIX);
                let name = staged.unwrap_or(&entry.name);
                let (of_log, of_snapshot) = (names::log_zxid(name), names::snapshot_zxid(name));
                if entry.name.starts_with(names::ASIDE_PREFIX) {
                    files.aside.push(entry.name);
                } else if let Some(zxid) = of_log.or(of_snapshot) {
                    let is_new = staged.is_some();
                    let file =
                        File { directory: directory.clone(), name: entry.name.clone(), zxid };
                    match (is_new, of_log) {
                        (true, Some(_)) => files.logs.push(file),
                        (true, None) => files.snapshot = Some(file),
                        (false, None) if entry.name.contains(ADOPTED) => {
                            files.snapshot = Some(file)
                        }
                        (false, _) => files.history.push(file),
                    }
                }
            }
        }
        files.history.sort_by_key(|file| file.zxid);
        files.logs.sort_by_key(|file| file.zxid);
        Ok(files)
    }

    /// Returns the last zxid of the history, by the names and the last log.
    fn end(&self) -> io::Result<Option<Zxid>> {
        let newest_log = self.history.iter().rfind(|file| names::log_zxid(&file.name).is_some());
        let of_log = newest_log.map(|file| self.last_record(file)).transpose()?.flatten();
        Ok(self.history.last().map(|file| file.zxid).max(of_log))
    }

    fn last_record(&self, log: &File) -> io::Result<Option<Zxid>> {
        let file = LogFile::open(self.disk, &log.directory, &log.name)?;
        Ok(scan_bytes(&mut file.bytes(), |_| {})?.last)
    }

    fn free_label(&self, word: &str, last: Zxid) -> String {
        let plain = format!("{word}{last:x}");
        let is_free =
            |label: &String| !self.aside.iter().any(|name| name.ends_with(&format!(".{label}")));
        let numbered = (2..).map(|n| format!("{plain}-{n}"));
        std::iter::once(plain.clone()).chain(numbered).find(is_free).expect("numbers do not end")
    }

    /// Returns whether another program has written here since the adoption began. Then its history
    /// counts.
    fn is_continued(&self, plan: &Plan) -> bool {
        let Some(old) = &plan.old else { return false };
        if self.snapshot.is_some() {
            return self.history.iter().any(|file| !old.contains(&file.name));
        }
        // All old files are gone. New logs are renamed in order, so none is there beyond the first
        // staged one.
        self.logs
            .first()
            .is_some_and(|waiting| self.history.iter().any(|file| file.zxid >= waiting.zxid))
    }

    fn set_aside(&self, file: &File, label: &str) -> io::Result<()> {
        self.disk.rename(
            &file.path(),
            &file.directory.join(format!("{}{}.{label}", names::ASIDE_PREFIX, file.name)),
        )
    }
}

/// Continues an adoption that was interrupted.
pub(crate) fn finish_adopting(disk: &DiskRef, directories: &Directories) -> io::Result<()> {
    let snapshots = directories.snapshots();
    let plan = match disk.read(&snapshots.join(names::ADOPTING)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        mark => Plan::parse(&mark?),
    };
    let mut files = Files::list(disk, directories)?;
    if files.is_continued(&plan) {
        log::warn!(
            "{}: another program has gone on here while a snapshot was put in place: its files \
             count",
            snapshots.display()
        );
        keep_continued(&files)?;
    } else {
        if let Some(snapshot) = files.snapshot.take() {
            put_in_place(&files, snapshot, &plan, directories)?;
        }
        for log in &files.logs {
            disk.rename(&log.path(), &log.directory.join(&log.name[names::STAGED_PREFIX.len()..]))?;
            disk.sync_directory(&log.directory)?;
        }
    }
    disk.remove(&snapshots.join(names::ADOPTING))?;
    disk.sync_directory(&snapshots)
}

fn put_in_place(
    files: &Files<'_>,
    snapshot: File,
    plan: &Plan,
    directories: &Directories,
) -> io::Result<()> {
    let (disk, label) = (files.disk, &plan.label);
    let (snapshots, logs) = (directories.snapshots(), directories.logs());
    let final_name = snapshot.name.trim_start_matches(names::STAGED_PREFIX).replace(ADOPTED, "");
    let mut left: Vec<&File> =
        if plan.is_set_aside { Vec::new() } else { files.history.iter().collect() };
    // Logs that would be replayed behind the new snapshot go first, one after the other, so that
    // the rest has no hole.
    while let Some(at) = left.iter().rposition(|file| names::log_zxid(&file.name).is_some()) {
        let log = left[at];
        if log.zxid <= snapshot.zxid
            && files.last_record(log)?.is_none_or(|last| last <= snapshot.zxid)
        {
            break;
        }
        files.set_aside(log, label)?;
        disk.sync_directory(&logs)?;
        left.remove(at);
    }
    let compression = Compression::of_name(&final_name).extension();
    let plain = final_name.strip_suffix(compression).unwrap_or(&final_name);
    let adopted = snapshots.join(format!("{plain}{ADOPTED}{compression}"));
    if snapshot.path() != adopted {
        disk.rename(&snapshot.path(), &adopted)?;
        disk.sync_directory(&snapshots)?;
    }
    for file in left.iter().rev() {
        files.set_aside(file, label)?;
    }
    disk.sync_directory(&logs)?;
    disk.sync_directory(&snapshots)?;
    disk.rename(&adopted, &snapshots.join(final_name))?;
    disk.sync_directory(&snapshots)
}

/// Keeps the files of another program, and removes what is still staged.
fn keep_continued(files: &Files<'_>) -> io::Result<()> {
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
