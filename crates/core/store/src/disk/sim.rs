//! A disk in memory that loses power, fills up and fails, for tests and the simulator.
//!
//! It has two states: the *visible* one, which a running process sees, and the *durable* one, which
//! a power cut would leave. Writes change the visible state, [`DiskFile::sync_data`] and
//! [`Disk::sync_directory`] copy them to the durable one, and [`SimDisk::power_cut`] copies a
//! random part of the rest. Sectors of 512 bytes are atomic. The same seed gives the same outcome.
//! Directories themselves are durable at once.

use crate::disk::{Disk, DiskFile, Entry, FileId, FileRef, Lock, OpenMode};
use oxkeeper_base::unpoisoned;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

const SECTOR_BYTES: u64 = 512;
type Sector = [u8; SECTOR_BYTES as usize];
const ZEROS: Sector = [0; SECTOR_BYTES as usize];

/// The simulated disk. Clones share it.
#[derive(Clone, Default)]
pub struct SimDisk(Arc<Mutex<State>>);

/// A planned failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The n-th next fsync fails (0 is the next).
    Fsync(u64),
    /// The n-th next write fails.
    Write(u64),
}

#[derive(Default)]
struct State {
    /// The number of simulated crashes. Files that were opened before the last one fail every
    /// operation.
    generation: u64,
    directories: BTreeSet<PathBuf>,
    files: BTreeMap<u64, Inode>,
    next_inode: u64,
    /// The inode of each path, as a running process sees it.
    visible: BTreeMap<PathBuf, u64>,
    /// The inode of each path, as far as a directory fsync has made it durable.
    durable: BTreeMap<PathBuf, u64>,
    /// The changes of names that no fsync of their directory has covered yet.
    pending_names: Vec<NameChange>,
    locks: BTreeSet<PathBuf>,
    faults: Vec<Fault>,
    /// As before Linux 4.13, only the fsync that fails reports the error.
    reports_errors_once: bool,
    capacity_bytes: Option<u64>,
    counts: Counts,
    /// How many more changing operations succeed before the power fails.
    operations_until_power_cut: Option<u64>,
    /// The power fails before a rename to this name, or to a name with this beginning if it ends
    /// with a dot.
    power_cut_at_rename: Option<String>,
    /// The operation before which the power has failed; `None` while the power is on.
    interrupted_operation: Option<String>,
    /// `Some` if the disk behaves like an SMB share.
    share: Option<SmbShare>,
    /// The offset from which on reads fail, and their error.
    read_error: Option<(u64, Errno)>,
}

/// The open files of an SMB share, where a rename onto an open file deletes it and then fails.
#[derive(Default)]
struct SmbShare {
    /// The inode of each handle, and a reference that lives as long as the handle.
    handles: Vec<(u64, Weak<()>)>,
    /// The inode that a rename has deleted at each path. The name is unusable while it is open.
    deleted: BTreeMap<PathBuf, u64>,
}

impl SmbShare {
    /// Returns whether a rename to `to` fails. `target` is the inode that has this name.
    fn refuses_rename(&mut self, to: &Path, target: Option<u64>) -> bool {
        self.handles.retain(|(_, handle)| handle.strong_count() > 0);
        let target = target.or(self.deleted.remove(to));
        let open = target.filter(|inode| self.handles.iter().any(|(open, _)| open == inode));
        self.deleted.extend(open.map(|inode| (to.to_owned(), inode)));
        open.is_some()
    }
}

/// Counters of operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Writes to files, truncations included.
    pub writes: u64,
    /// Fsyncs of files and of directories.
    pub syncs: u64,
    /// Bytes that were read from files.
    pub read_bytes: u64,
    /// Bytes that were written to files.
    pub written_bytes: u64,
    /// The end of the last [`DiskFile::evict_range`].
    pub evicted_before: u64,
}

/// A change of a directory entry. The last field is the inode number, and the paths of a rename are
/// the old and the new one.
#[derive(Clone)]
enum NameChange {
    Link(PathBuf, u64),
    Unlink(PathBuf, u64),
    Rename(PathBuf, PathBuf, u64),
}

impl NameChange {
    fn directory(&self) -> &Path {
        let path = match self {
            Self::Link(path, _) | Self::Unlink(path, _) | Self::Rename(path, ..) => path,
        };
        path.parent().unwrap_or(Path::new(""))
    }

    fn apply(&self, names: &mut BTreeMap<PathBuf, u64>) {
        match self {
            Self::Link(path, inode) => {
                names.insert(path.clone(), *inode);
            }
            Self::Unlink(path, inode) => {
                if names.get(path) == Some(inode) {
                    names.remove(path);
                }
            }
            Self::Rename(from, to, inode) => {
                if names.get(from) == Some(inode) {
                    names.remove(from);
                }
                names.insert(to.clone(), *inode);
            }
        }
    }
}

#[derive(Clone, Default)]
struct Inode {
    visible: Content,
    durable: Content,
    /// The sectors that were written since the last fsync: their index, and the sequence number of
    /// their last write.
    dirty: BTreeMap<u64, u64>,
    size_is_dirty: bool,
    /// The number of failed fsyncs. Each open file reports each of them once.
    failures: u64,
}

#[derive(Clone, Default)]
struct Content {
    size: u64,
    sectors: BTreeMap<u64, Box<Sector>>,
}

impl Content {
    fn sector(&self, index: u64) -> &Sector {
        self.sectors.get(&index).map_or(&ZEROS, |sector| sector)
    }

    fn set_sector(&mut self, index: u64, sector: &Sector) {
        self.sectors.insert(index, Box::new(*sector));
    }

    /// Forgets the bytes after the end, so that the file shows zeros when it grows again.
    fn truncate(&mut self, size: u64) {
        self.size = size;
        self.sectors.split_off(&size.div_ceil(SECTOR_BYTES));
        if let Some(last) = self.sectors.get_mut(&(size / SECTOR_BYTES)) {
            last[(size % SECTOR_BYTES) as usize..].fill(0);
        }
    }

    fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        let n = (self.size.saturating_sub(offset) as usize).min(buffer.len());
        let mut done = 0;
        while done < n {
            let at = offset + done as u64;
            let start = (at % SECTOR_BYTES) as usize;
            let take = (n - done).min(SECTOR_BYTES as usize - start);
            buffer[done..done + take]
                .copy_from_slice(&self.sector(at / SECTOR_BYTES)[start..start + take]);
            done += take;
        }
        n
    }
}

impl Inode {
    fn write(&mut self, bytes: &[u8], offset: u64, number: u64) {
        let mut at = offset;
        let mut rest = bytes;
        while !rest.is_empty() {
            let index = at / SECTOR_BYTES;
            let start = (at % SECTOR_BYTES) as usize;
            let n = rest.len().min(SECTOR_BYTES as usize - start);

            let mut sector = *self.visible.sector(index);
            sector[start..start + n].copy_from_slice(&rest[..n]);
            self.visible.set_sector(index, &sector);
            self.dirty.insert(index, number);

            at += n as u64;
            rest = &rest[n..];
        }

        if at > self.visible.size {
            self.visible.size = at;
            self.size_is_dirty = true;
        }
    }

    fn set_size(&mut self, size: u64, number: u64) {
        if size < self.visible.size {
            let first = size / SECTOR_BYTES;
            let removed: Vec<u64> = self
                .visible
                .sectors
                .range(first..)
                .map(|(index, _)| *index)
                .chain(self.durable.sectors.range(first..).map(|(index, _)| *index))
                .collect();
            self.dirty.extend(removed.into_iter().map(|index| (index, number)));
        }

        self.visible.truncate(size);
        self.size_is_dirty = true;
    }

    fn persist(&mut self, index: u64) {
        match self.visible.sectors.get(&index) {
            Some(sector) => {
                let sector = sector.clone();
                self.durable.sectors.insert(index, sector);
            }
            None => {
                self.durable.sectors.remove(&index);
            }
        }
    }

    fn sync(&mut self) {
        for index in std::mem::take(&mut self.dirty).into_keys() {
            self.persist(index);
        }
        self.durable.size = self.visible.size;
        self.size_is_dirty = false;
        let size = self.durable.size;
        self.durable.truncate(size);
    }

    /// Simulates a failed fsync: a part of the data is durable, and all of it looks clean from now
    /// on.
    fn fail_sync(&mut self, random: &mut Random) {
        for index in std::mem::take(&mut self.dirty).into_keys() {
            if random.below(2) == 0 {
                self.persist(index);
            }
        }
        if self.size_is_dirty && random.below(2) == 0 {
            self.durable.size = self.visible.size;
        }
        self.size_is_dirty = false;
    }

    fn power_cut(&mut self, random: &mut Random) {
        let dirty = std::mem::take(&mut self.dirty);
        if self.size_is_dirty && random.below(3) > 0 {
            let size = self.visible.size;
            if size < self.durable.size {
                self.durable.truncate(size);
            }
            self.durable.size = size;
        }
        self.size_is_dirty = false;

        // In order, all writes with a sequence number below `moment` survive. Otherwise each sector
        // survives with a probability of `share` quarters.
        let in_order = random.below(2) == 0;
        let first = dirty.values().min().copied().unwrap_or(0);
        let last = dirty.values().max().copied().unwrap_or(0);
        // The `+ 2` lets `moment` exceed `last`, so that all writes can survive.
        let moment = first + random.below(last - first + 2);
        let share = random.below(5);
        for (index, number) in dirty {
            let survives = if in_order { number < moment } else { random.below(4) < share };
            if survives {
                self.persist(index);
            }
        }

        let size = self.durable.size;
        self.durable.truncate(size);
        self.visible = self.durable.clone();
    }
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }
}

impl SimDisk {
    /// Returns an empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        unpoisoned(self.0.lock())
    }

    /// Makes only the failing fsync report its error, and not those of other handles.
    pub fn report_errors_once(&self) {
        self.state().reports_errors_once = true;
    }

    /// Makes a rename onto an open file delete that file and fail, as Linux's SMB client does. Only
    /// files that are opened afterwards count.
    pub fn act_as_smb_share(&self) {
        self.state().share = Some(SmbShare::default());
    }

    /// Returns an independent copy with the same visible and durable state.
    pub fn fork(&self) -> Self {
        let state = self.state();
        Self(Arc::new(Mutex::new(State {
            generation: 0,
            directories: state.directories.clone(),
            files: state.files.clone(),
            next_inode: state.next_inode,
            visible: state.visible.clone(),
            durable: state.durable.clone(),
            pending_names: state.pending_names.clone(),
            locks: BTreeSet::new(),
            faults: Vec::new(),
            reports_errors_once: state.reports_errors_once,
            capacity_bytes: state.capacity_bytes,
            counts: state.counts,
            operations_until_power_cut: None,
            power_cut_at_rename: None,
            interrupted_operation: None,
            share: state.share.as_ref().map(|_| SmbShare::default()),
            read_error: None,
        })))
    }

    /// Simulates `kill -9`: open files and locks are gone, and unsynced bytes remain in the page
    /// cache only.
    pub fn crash(&self) {
        let mut state = self.state();
        state.generation += 1;
        state.locks.clear();
        state.faults.clear();
        state.operations_until_power_cut = None;
        state.power_cut_at_rename = None;
        state.interrupted_operation = None;
        if let Some(share) = &mut state.share {
            share.handles.clear();
        }
    }

    /// Cuts the power. The seed chooses which part of the data that was not fsynced is left.
    pub fn power_cut(&self, seed: u64) {
        self.crash();
        let mut state = self.state();
        let random = &mut Random(seed);

        // Directory entries survive either in order, as with a journal, or in no order at all.
        let changes = std::mem::take(&mut state.pending_names);
        let in_order = random.below(2) == 0;
        let end = random.below(changes.len() as u64 + 1);
        let mut names = std::mem::take(&mut state.durable);
        for (i, change) in changes.iter().enumerate() {
            let survives = if in_order { (i as u64) < end } else { random.below(2) == 0 };
            if survives {
                change.apply(&mut names);
            }
        }
        state.visible.clone_from(&names);
        state.durable = names;

        let alive: BTreeSet<u64> = state.durable.values().copied().collect();
        state.files.retain(|inode, _| alive.contains(inode));
        for inode in state.files.values_mut() {
            inode.power_cut(random);
        }
    }

    /// Cuts the power so that nothing is left of what was not fsynced.
    pub fn lose_unsynced(&self) {
        self.crash();
        let state = &mut *self.state();
        state.pending_names.clear();
        state.visible.clone_from(&state.durable);

        let alive: BTreeSet<u64> = state.durable.values().copied().collect();
        state.files.retain(|inode, _| alive.contains(inode));
        for inode in state.files.values_mut() {
            inode.dirty.clear();
            inode.size_is_dirty = false;
            inode.visible.clone_from(&inode.durable);
        }
    }

    /// Lets the `nth` next fsync fail with EIO (0 is the next). A part of its data is lost and
    /// looks clean afterwards, as on Linux.
    pub fn fail_sync(&self, nth: u64) {
        self.state().faults.push(Fault::Fsync(nth));
    }

    /// Lets the `nth` next write fail with EIO.
    pub fn fail_write(&self, nth: u64) {
        self.state().faults.push(Fault::Write(nth));
    }

    /// Lets every read that reaches beyond an offset fail with an error; `None` ends that.
    pub fn fail_reads(&self, error: Option<(u64, Errno)>) {
        self.state().read_error = error;
    }

    /// Cuts the power right before the `nth` next operation that changes something (0 is the next).
    /// That operation and all later ones fail without changing the disk. Call
    /// [`SimDisk::power_cut`] afterwards to discard unsynced data.
    pub fn cut_power_before(&self, nth: u64) {
        self.state().operations_until_power_cut = Some(nth);
    }

    /// Works like [`SimDisk::cut_power_before`], but cuts the power before the next rename to
    /// `name`. If `name` ends with a dot, it is a prefix of the names that match.
    pub fn cut_power_before_rename(&self, name: &str) {
        self.state().power_cut_at_rename = Some(name.to_owned());
    }

    /// Returns the operation before which the power has failed: `write`, `sync`, `remove` or
    /// `rename`, and the name of the file.
    pub fn interrupted_operation(&self) -> Option<String> {
        self.state().interrupted_operation.clone()
    }

    /// Limits the bytes of data on the disk (holes cost nothing); `None` for no limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity_bytes = bytes;
    }

    /// Returns the bytes of data on the disk.
    pub fn used_bytes(&self) -> u64 {
        self.state().used_bytes()
    }

    /// Counters of operations.
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// Corrupts a byte of a file, both in the page cache and on the disk.
    pub fn corrupt_byte(&self, path: &Path, offset: u64, change: impl Fn(u8) -> u8) {
        let mut state = self.state();
        let inode = state.visible[path];
        let inode = state.files.get_mut(&inode).expect("a named file exists");
        for content in [&mut inode.visible, &mut inode.durable] {
            let index = offset / SECTOR_BYTES;
            let mut sector = *content.sector(index);
            let byte = &mut sector[(offset % SECTOR_BYTES) as usize];
            *byte = change(*byte);
            content.set_sector(index, &sector);
        }
    }

    /// Writes a durable file.
    pub fn put(&self, path: &Path, bytes: &[u8]) {
        let mut state = self.state();
        if let Some(parent) = path.parent() {
            state.make_directories(parent);
        }

        let number = state.add_inode();
        let inode = state.files.get_mut(&number).expect("just added");
        inode.write(bytes, 0, 0);
        inode.sync();

        state.visible.insert(path.to_owned(), number);
        state.durable.insert(path.to_owned(), number);
    }
}

impl State {
    fn used_bytes(&self) -> u64 {
        self.visible
            .values()
            .map(|inode| self.files[inode].visible.sectors.len() as u64 * SECTOR_BYTES)
            .sum()
    }

    fn add_inode(&mut self) -> u64 {
        self.next_inode += 1;
        self.files.insert(self.next_inode, Inode::default());
        self.next_inode
    }

    fn make_directories(&mut self, directory: &Path) {
        self.directories.extend(directory.ancestors().map(Path::to_owned));
    }

    /// Counts down the planned faults whose counter `countdown_of` returns, and tells whether one
    /// is due.
    fn take_due_fault(&mut self, countdown_of: impl Fn(&mut Fault) -> Option<&mut u64>) -> bool {
        let mut is_due = false;
        self.faults.retain_mut(|fault| match countdown_of(fault) {
            Some(0) => {
                is_due = true;
                false
            }
            Some(left) => {
                *left -= 1;
                true
            }
            None => true,
        });
        is_due
    }

    /// Begins an operation that changes something, and fails if the power has failed.
    fn begin(&mut self, operation: &str, path: &Path) -> io::Result<()> {
        if self.interrupted_operation.is_none() {
            if self.operations_until_power_cut.is_none() && self.power_cut_at_rename.is_none() {
                return Ok(());
            }

            let name = path.file_name().unwrap_or_default().display().to_string();
            let is_awaited = self.power_cut_at_rename.as_ref().is_some_and(|awaited| {
                if awaited.ends_with('.') { name.starts_with(awaited) } else { name == *awaited }
            });
            let is_due =
                self.operations_until_power_cut == Some(0) || (operation == "rename" && is_awaited);
            self.operations_until_power_cut =
                self.operations_until_power_cut.map(|left| left.saturating_sub(1));
            if !is_due {
                return Ok(());
            }
            self.interrupted_operation = Some(format!("{operation} {name}"));
        }

        Err(io::Error::other("injected: the power is gone"))
    }

    /// As [`Self::begin`], for an open file.
    fn begin_in(&mut self, operation: &str, inode: u64) -> io::Result<()> {
        if self.operations_until_power_cut.is_none() && self.interrupted_operation.is_none() {
            return Ok(());
        }

        let path = self
            .visible
            .iter()
            .find(|(_, of)| **of == inode)
            .map(|(path, _)| path.clone())
            .unwrap_or_default();
        self.begin(operation, &path)
    }

    fn sync_is_due_to_fail(&mut self) -> bool {
        self.counts.syncs += 1;
        self.take_due_fault(|fault| if let Fault::Fsync(left) = fault { Some(left) } else { None })
    }

    fn write_is_due_to_fail(&mut self) -> bool {
        self.counts.writes += 1;
        self.take_due_fault(|fault| if let Fault::Write(left) = fault { Some(left) } else { None })
    }

    /// Returns how many bytes of a write fit on the disk. As with a real disk, these are written
    /// before ENOSPC.
    fn fitting_bytes(&self, inode: u64, offset: u64, length: usize) -> usize {
        let Some(capacity) = self.capacity_bytes else { return length };
        let sectors = &self.files[&inode].visible.sectors;
        let mut free_sectors = capacity.saturating_sub(self.used_bytes()) / SECTOR_BYTES;

        for index in offset / SECTOR_BYTES..(offset + length as u64).div_ceil(SECTOR_BYTES) {
            if !sectors.contains_key(&index) {
                if free_sectors == 0 {
                    return (index * SECTOR_BYTES).saturating_sub(offset) as usize;
                }
                free_sectors -= 1;
            }
        }
        length
    }
}

fn missing(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{}: no such file", path.display()))
}

fn input_output_error() -> io::Error {
    io::Error::other("injected input/output error")
}

impl Disk for SimDisk {
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        let state = self.state();
        if !state.directories.contains(directory) {
            return Err(missing(directory));
        }

        let to_entry = |(path, inode): (&PathBuf, &u64)| {
            (path.parent() == Some(directory)).then(|| Entry {
                name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
                size: state.files[inode].visible.size,
                stored: state.files[inode].visible.sectors.len() as u64 * SECTOR_BYTES,
            })
        };
        Ok(state.visible.iter().filter_map(to_entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        let state = self.state();
        Ok(state.visible.contains_key(path) || state.directories.contains(path))
    }

    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        self.state().make_directories(directory);
        Ok(())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<FileRef> {
        let mut state = self.state();
        if mode.creates() {
            state.begin("create", path)?;
        }

        let inode = match (state.visible.get(path).copied(), mode) {
            (Some(inode), _) => inode,
            (None, OpenMode::Create | OpenMode::CreatePrivate) => {
                if !path.parent().is_some_and(|parent| state.directories.contains(parent)) {
                    return Err(missing(path));
                }
                let inode = state.add_inode();
                state.visible.insert(path.to_owned(), inode);
                state.pending_names.push(NameChange::Link(path.to_owned(), inode));
                inode
            }
            (None, _) => return Err(missing(path)),
        };

        if mode.creates() {
            let number = state.counts.writes;
            let file = state.files.get_mut(&inode).expect("named");
            if file.visible.size > 0 {
                file.set_size(0, number);
            }
        }

        let handle = Arc::new(());
        if let Some(share) = &mut state.share {
            share.handles.push((inode, Arc::downgrade(&handle)));
        }

        let reported_failures = AtomicU64::new(state.files[&inode].failures);
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            inode,
            generation: state.generation,
            writable: mode != OpenMode::Read,
            reported_failures,
            _handle: handle,
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.begin("rename", to)?;

        let target = state.visible.get(to).copied();
        if state.share.as_mut().is_some_and(|share| share.refuses_rename(to, target)) {
            if let Some(inode) = state.visible.remove(to) {
                state.pending_names.push(NameChange::Unlink(to.to_owned(), inode));
            }
            return Err(io::ErrorKind::PermissionDenied.into());
        }

        let inode = state.visible.remove(from).ok_or_else(|| missing(from))?;
        state.visible.insert(to.to_owned(), inode);
        state.pending_names.push(NameChange::Rename(from.to_owned(), to.to_owned(), inode));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        if !state.visible.contains_key(path) {
            return Err(missing(path));
        }

        state.begin("remove", path)?;
        let inode = state.visible.remove(path).expect("looked at just now");
        state.pending_names.push(NameChange::Unlink(path.to_owned(), inode));
        Ok(())
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        let mut state = self.state();
        if !state.directories.contains(directory) {
            return Err(missing(directory));
        }

        state.begin("sync", directory)?;
        if state.sync_is_due_to_fail() {
            return Err(input_output_error());
        }

        let (now, later): (Vec<_>, Vec<_>) = std::mem::take(&mut state.pending_names)
            .into_iter()
            .partition(|change| change.directory() == directory);
        state.pending_names = later;
        for change in now {
            change.apply(&mut state.durable);
        }
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Lock>> {
        let mut state = self.state();
        if !state.locks.insert(path.to_owned()) {
            return Ok(None);
        }
        Ok(Some(Lock::new(SimLock {
            disk: self.clone(),
            path: path.to_owned(),
            generation: state.generation,
        })))
    }
}

struct SimLock {
    disk: SimDisk,
    path: PathBuf,
    generation: u64,
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        if state.generation == self.generation {
            state.locks.remove(&self.path);
        }
    }
}

struct SimFile {
    disk: SimDisk,
    inode: u64,
    generation: u64,
    writable: bool,
    /// The inode's number of failed fsyncs when this file was opened or last fsynced.
    reported_failures: AtomicU64,
    /// Tells an [`SmbShare`] that the file is still open.
    _handle: Arc<()>,
}

impl SimFile {
    fn with_state<T>(&self, change: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.disk.state();
        if state.generation != self.generation || !state.files.contains_key(&self.inode) {
            return Err(io::Error::other("the process that opened this file is dead"));
        }
        change(&mut state)
    }

    fn check_writable(&self) -> io::Result<()> {
        if self.writable {
            Ok(())
        } else {
            Err(io::Error::new(io::ErrorKind::PermissionDenied, "opened for reading"))
        }
    }
}

impl DiskFile for SimFile {
    fn size(&self) -> io::Result<u64> {
        self.with_state(|state| Ok(state.files[&self.inode].visible.size))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.with_state(|state| {
            let n = state.files[&self.inode].visible.read(buffer, offset);
            if let Some((from, error)) = state.read_error
                && offset + n as u64 > from
            {
                return Err(error.into());
            }

            state.counts.read_bytes += n as u64;
            Ok(n)
        })
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.check_writable()?;
        self.with_state(|state| {
            state.begin_in("write", self.inode)?;
            if state.write_is_due_to_fail() {
                return Err(input_output_error());
            }

            let number = state.counts.writes;
            let take = state.fitting_bytes(self.inode, offset, bytes.len());
            let file = state.files.get_mut(&self.inode).expect("checked");
            file.write(&bytes[..take], offset, number);
            state.counts.written_bytes += take as u64;

            if take < bytes.len() {
                Err(io::Error::from(io::ErrorKind::StorageFull))
            } else {
                Ok(())
            }
        })
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.check_writable()?;
        self.with_state(|state| {
            state.begin_in("cut", self.inode)?;
            if state.write_is_due_to_fail() {
                return Err(input_output_error());
            }

            let number = state.counts.writes;
            state.files.get_mut(&self.inode).expect("checked").set_size(size, number);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.with_state(|state| {
            state.begin_in("sync", self.inode)?;
            let failed = state.sync_is_due_to_fail();

            let mut random = Random(state.counts.syncs);
            let file = state.files.get_mut(&self.inode).expect("checked");
            if failed {
                file.fail_sync(&mut random);
                file.failures += 1;
            } else {
                file.sync();
            }

            // Linux also reports a failure once to every other open file.
            let is_new =
                self.reported_failures.swap(file.failures, Ordering::Relaxed) != file.failures;
            if failed || (is_new && !state.reports_errors_once) {
                Err(input_output_error())
            } else {
                Ok(())
            }
        })
    }

    fn is_simulated(&self) -> bool {
        true
    }

    fn id(&self) -> Option<FileId> {
        // Every file reuses one inode number, which is the worst case.
        Some(FileId { inode: 1, created_ns: self.inode })
    }

    fn free_bytes(&self) -> Option<u64> {
        let state = self.disk.state();
        Some(state.capacity_bytes?.saturating_sub(state.used_bytes()))
    }

    fn reports_errors_per_handle(&self) -> bool {
        !self.disk.state().reports_errors_once
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        self.with_state(|state| {
            let visible = &state.files[&self.inode].visible;
            let found = visible
                .sectors
                .range(offset / SECTOR_BYTES..)
                .next()
                .map(|(index, _)| (index * SECTOR_BYTES).max(offset));
            Ok(found.filter(|data| *data < visible.size))
        })
    }

    fn evict(&self) -> io::Result<()> {
        // Clean pages are read again from the disk.
        self.with_state(|state| {
            let file = state.files.get_mut(&self.inode).expect("checked");
            if file.dirty.is_empty() && !file.size_is_dirty {
                file.visible = file.durable.clone();
            }
            Ok(())
        })
    }

    fn evict_range(&self, range: Range<u64>) -> io::Result<()> {
        self.with_state(|state| {
            state.counts.evicted_before = range.end;
            let file = state.files.get_mut(&self.inode).expect("checked");

            // Evicted sectors are read from the disk again. That changes their content only after a
            // failed fsync, which marks sectors as clean without writing them.
            if file.failures > 0 {
                for (index, sector) in
                    file.visible.sectors.range_mut(range.start.div_ceil(SECTOR_BYTES)..)
                {
                    if *index < range.end / SECTOR_BYTES && !file.dirty.contains_key(index) {
                        **sector = *file.durable.sector(*index);
                    }
                }
            }
            Ok(())
        })
    }
}
