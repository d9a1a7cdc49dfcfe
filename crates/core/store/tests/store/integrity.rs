//! Detection and repair of files that are changed under a running server, on the real disk.
//!
//! No test of this binary may start a process. Until its `exec`, a child holds the locks of all
//! other tests, whose directories then seem to be in use.

use crate::common;

use crate::common::{options, payload, write_snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::DirectoryWarning;
use oxkeeper_store::names::Compression;
use oxkeeper_store::recovery::evidence::RescueSnapshot;
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_store::store::integrity::{
    RepairHooks, TreeState, find_rescue_snapshots, repair, verify,
};
use oxkeeper_store::txn_log::directory::LogDirectory;
use oxkeeper_store::{Directories, OpenOptions, RealDisk, Store, TxnLog};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use tempfile::TempDir;

const SNAPSHOT: &str = "snapshot.2";
/// Ends an epoch, so that no zxid shows its absence.
const CLOSED: &str = "log.3";
const OPEN: &str = "log.100000001";
const LAST: Zxid = Zxid(0x1_0000_0002);

struct RunningStore {
    store: Mutex<Store>,
    log: TxnLog,
    root: TempDir,
}

fn directories(root: &TempDir) -> Directories {
    Directories { data: root.path().join("data"), log: root.path().join("log") }
}

fn open(root: &TempDir) -> Store {
    let (disk, options) = (RealDisk::shared(), OpenOptions::default());
    Store::open_with_reader(&disk, &directories(root), &options, read_opaque_body).unwrap().store
}

impl RunningStore {
    fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut store = open(&root);
        store.epochs().set_accepted(1, false).and_then(|()| store.epochs().set_current(1)).unwrap();
        fs::write(root.path().join("data/myid"), "1\n").unwrap();
        fs::write(root.path().join("data/version-2/oxkeeper.members"), "server.1\n").unwrap();
        store.data_directories().remember_state_files(true);
        write_snapshot(&mut store, Zxid(0), Compression::None, 200).unwrap();
        let mut log = store.txn_log(options()).unwrap();
        for first in [1, 3, LAST.0 - 1] {
            log.roll().unwrap();
            log.append(&[first, first + 1].map(|zxid| payload(zxid, &[7; 50]))).unwrap();
        }
        log.sync().unwrap();
        write_snapshot(&mut store, Zxid(2), Compression::None, 200).unwrap();
        Self { store: Mutex::new(store), log, root }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        let both = directories(&self.root);
        if name.contains("log.") { both.logs() } else { both.snapshots() }.join(name)
    }

    /// Returns the outcome, and whether writes are held afterwards.
    fn try_repair(&mut self, state: TreeState) -> (io::Result<()>, bool) {
        let mut server = Server { store: &self.store, log: &mut self.log, state, is_held: false };
        (repair(&self.store, &mut server), server.is_held)
    }

    fn repair(&mut self) {
        let (outcome, is_held) = self.try_repair(TreeState::Serving(LAST));
        outcome.unwrap();
        assert!(!is_held);
        assert_eq!(verify(&self.store).unwrap(), []);
    }

    fn obstacle(&mut self) -> String {
        self.try_repair(TreeState::Serving(LAST)).0.unwrap_err().to_string()
    }

    /// Returns a path below the parent of both directories.
    fn at(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.at(from), self.at(to)).unwrap();
    }

    fn crash_and_start(self) -> (Store, TempDir) {
        drop((self.store, self.log));
        let store = open(&self.root);
        common::start_alone(&store).unwrap();
        (store, self.root)
    }
}

struct Server<'a> {
    store: &'a Mutex<Store>,
    log: &'a mut TxnLog,
    state: TreeState,
    is_held: bool,
}

impl RepairHooks for Server<'_> {
    fn hold_writes(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    fn roll_log(&mut self) -> io::Result<()> {
        self.log.roll().map(drop).map_err(io::Error::other)
    }

    fn record_committed(&mut self) {}

    fn wait_for_tree(&mut self) -> io::Result<TreeState> {
        Ok(self.state)
    }

    fn take_snapshot(&mut self, _: TreeState) -> io::Result<()> {
        write_snapshot(&mut self.store.lock().unwrap(), LAST, Compression::None, 200)
    }
}

fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

fn remove_files_below(directory: &Path) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { remove_files_below(&path) } else { fs::remove_file(path).unwrap() }
    }
}

fn replace_by_copy(path: &Path) {
    let copy = path.with_file_name("copy");
    fs::copy(path, &copy).and_then(|_| fs::rename(&copy, path)).unwrap();
}

#[test]
fn each_kind_of_corruption_is_detected_and_repaired() {
    type Change = fn(&Path);
    let changes: [(&str, Change, bool); 5] = [
        ("removed", |path| fs::remove_file(path).unwrap(), true),
        ("emptied", |path| fs::write(path, "").unwrap(), true),
        ("without directory", |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(), true),
        ("without its end", |path| overwrite(path, 150, &[0; 200]), true),
        ("one wrong byte", |path| overwrite(path, 180, &[0xee]), false),
    ];
    for (description, change, fails_quick_check) in changes {
        for name in [SNAPSHOT, CLOSED, OPEN, "acceptedEpoch"] {
            let mut server = RunningStore::start();
            change(&server.path(name));
            let is_found = !server.store().check().unwrap().is_empty();
            assert!(is_found || !fails_quick_check, "{name} {description}");
            let found = verify(&server.store).unwrap();
            assert!(
                found.iter().any(|it| it.path == server.path(name)),
                "{name} {description}: {found:?}"
            );
            let evidence = fs::read(server.path(name)).ok();

            server.repair();
            let mut files = fs::read_dir(server.path(name).parent().unwrap()).unwrap();
            let is_kept = files.any(|file| fs::read(file.unwrap().path()).ok() == evidence);
            assert!(is_kept || evidence.is_none(), "{name} {description}");
            assert_eq!(fs::read(server.path("acceptedEpoch")).unwrap(), b"1");
            assert_eq!(
                server.crash_and_start().0.log_summary().last.zxid,
                LAST,
                "{name} {description}"
            );
        }
    }
}

#[test]
fn a_corrupt_snapshot_is_not_overwritten_by_one_of_the_same_zxid() {
    let mut server = RunningStore::start();
    write_snapshot(&mut server.store(), LAST, Compression::None, 200).unwrap();
    fs::write(server.path("snapshot.100000002"), "evidence").unwrap();
    server.repair();
    let aside = server.path("oxkeeper.aside.snapshot.100000002.corrupt-1");
    assert_eq!(fs::read(aside).unwrap(), b"evidence");
}

#[test]
fn a_purge_or_an_identical_copy_of_a_closed_file_is_not_corruption() {
    let server = RunningStore::start();
    for old in ["snapshot.0", "log.1"] {
        fs::remove_file(server.path(old)).unwrap();
    }
    for name in [SNAPSHOT, CLOSED] {
        replace_by_copy(&server.path(name));
    }
    assert_eq!(verify(&server.store).unwrap(), []);
    assert!(server.store().has_intact_open_log());
    replace_by_copy(&server.path(OPEN));
    assert!(!server.store().has_intact_open_log());
}

#[test]
fn no_diff_is_sent_across_a_log_gap_at_an_epoch_boundary() {
    let mut server = RunningStore::start();
    let serves = |store: &Store, peer| store.read_from(peer).is_ok_and(|diff| diff.is_some());
    assert!(serves(&server.store(), Zxid(2)));
    fs::remove_file(server.path(CLOSED)).unwrap();
    assert!(!serves(&server.store(), Zxid(2)));
    server.repair();
    assert!(!serves(&server.store(), Zxid(2)));
    let (store, _root) = server.crash_and_start();
    assert!(!serves(&store, Zxid(2)) && serves(&store, LAST));
}

#[test]
fn nothing_is_repaired_beside_foreign_files() {
    let mut server = RunningStore::start();
    for later in ["snapshot.200000000", "log.200000001"] {
        fs::write(server.path(later), "foreign").unwrap();
        assert!(verify(&server.store).is_err() && server.obstacle().contains(later));
        fs::remove_file(server.path(later)).unwrap();
    }

    // A restored backup has only names that this server has used. File times are coarse.
    let (restored, now) = (server.path("snapshot.0"), std::time::SystemTime::now());
    let created = || restored.metadata().unwrap().created().ok();
    while created().is_some_and(|created| created <= now) {
        replace_by_copy(&restored);
    }
    // No start reads an obsolete snapshot.
    server.repair();
    fs::remove_file(server.path(SNAPSHOT)).unwrap();
    assert!(created().is_none() || server.obstacle().contains("snapshot.0"));
}

#[test]
fn appends_and_log_rolls_during_a_check_are_not_corruption() {
    let RunningStore { store, mut log, root: _root } = RunningStore::start();
    std::thread::scope(|scope| {
        let writer = scope.spawn(move || {
            for zxid in LAST.0 + 1..LAST.0 + 200 {
                log.append(&[payload(zxid, &[7; 5000])]).unwrap();
                if zxid % 20 == 0 { log.roll() } else { log.sync() }.unwrap();
            }
        });
        while !writer.is_finished() {
            assert_eq!(verify(&store).unwrap(), []);
        }
    });
}

#[test]
fn deleted_files_are_restored_from_open_descriptors() {
    let mut server = RunningStore::start();
    server.log.roll().unwrap();
    let paths = [SNAPSHOT, CLOSED, OPEN].map(|name| server.path(name));
    let read = || paths.each_ref().map(|path| fs::read(path).unwrap());
    let before = read();
    for removed in [&paths[..], &paths[1..], &paths[..1]] {
        for path in removed {
            fs::remove_file(path).unwrap();
        }
        server.try_repair(TreeState::Uncommitted).0.unwrap();
        assert!(read() == before && verify(&server.store).unwrap().is_empty());
    }
    assert_eq!(server.crash_and_start().0.log_summary().last.zxid, LAST);
}

#[test]
fn a_replaced_lock_file_is_locked_again() {
    let mut server = RunningStore::start();
    let lock = server.path("oxkeeper.lock");
    replace_by_copy(&lock);
    server.repair();
    assert!(RealDisk::shared().lock(&lock).unwrap().is_none());
}

#[test]
fn a_backup_that_is_copied_over_the_open_log_is_not_repaired() {
    let mut server = RunningStore::start();
    let backup = fs::read(server.path(OPEN)).unwrap();
    server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
    server.log.sync().unwrap();
    fs::write(server.path(OPEN), backup).unwrap();
    let obstacle = server.obstacle();
    assert!(obstacle.contains("did not write") && obstacle.contains(OPEN), "{obstacle}");

    // A member goes on with its record, unless that was removed for the restore.
    assert!(!server.store().has_foreign_history(true));
    fs::remove_file(server.path("oxkeeper.epochs")).unwrap();
    assert!(server.store().has_foreign_history(true));
}

#[test]
fn an_old_log_that_is_put_back_blocks_no_repair() {
    let mut server = RunningStore::start();
    let (path, archived) = (server.path(OPEN), fs::read(server.path(OPEN)).unwrap());
    fs::remove_file(&path).unwrap();
    server.repair();
    fs::write(&path, archived).unwrap();
    server.repair();
}

#[test]
fn a_complete_copy_of_the_open_log_blocks_no_repair() {
    let mut server = RunningStore::start();
    replace_by_copy(&server.path(OPEN));
    server.repair();
    server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
    server.log.sync().unwrap();
    assert_eq!(server.crash_and_start().0.log_summary().last.zxid, Zxid(LAST.0 + 1));
}

#[test]
fn each_state_file_is_written_again_without_a_snapshot() {
    let mut server = RunningStore::start();
    let own = ["oxkeeper.members", "oxkeeper.epochs", "oxkeeper.logdir"];
    for name in own.into_iter().chain(["acceptedEpoch", "currentEpoch", "../myid"]) {
        let before = fs::read(server.path(name)).unwrap();
        for change in ["removed", "emptied"] {
            match change {
                "removed" => fs::remove_file(server.path(name)).unwrap(),
                _ => fs::write(server.path(name), "").unwrap(),
            }
            assert_eq!(server.store().check().unwrap().len(), 1, "{name} {change}");
            server.repair();
            assert_eq!(fs::read(server.path(name)).unwrap(), before, "{name} {change}");
        }
    }
    assert!(!server.path("snapshot.100000002").exists());
}

#[test]
fn a_state_file_with_a_wrong_checksum_is_written_again() {
    let mut server = RunningStore::start();
    for name in ["oxkeeper.epochs", "oxkeeper.logdir"] {
        let before = fs::read(server.path(name)).unwrap();
        let mut changed = before.clone();
        changed[before.len() / 2] ^= 1;
        fs::write(server.path(name), changed).unwrap();

        assert_eq!(server.store().check().unwrap().len(), 1, "{name}");
        server.repair();
        assert_eq!(fs::read(server.path(name)).unwrap(), before, "{name}");
    }
}

#[test]
fn an_edited_state_file_is_not_overwritten() {
    let mut server = RunningStore::start();
    fs::write(server.at("data/myid"), "7\n").unwrap();
    server.repair();
    fs::write(server.path("oxkeeper.members"), "server.7\n").unwrap();
    assert!(server.obstacle().contains("did not write"));
    assert_eq!(fs::read(server.at("data/myid")).unwrap(), b"7\n");
    assert_eq!(fs::read(server.path("oxkeeper.members")).unwrap(), b"server.7\n");
}

#[test]
fn new_files_follow_a_moved_directory() {
    for (data, log) in [("data", "log"), ("data/version-2", "log/version-2")] {
        let mut server = RunningStore::start();
        server.rename(data, "a");
        server.rename(log, "b");
        fs::create_dir(server.at(data)).unwrap();
        assert!(matches!(server.store().warning(), Some(DirectoryWarning::Moved(..))));
        assert_eq!(server.store().check().unwrap(), []);

        remove_files_below(&server.at("a"));
        remove_files_below(&server.at("b"));
        server.repair();
        server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
        server.log.sync().unwrap();
        server.store().epochs().set_accepted(2, false).unwrap();

        fs::remove_dir(server.at(data)).unwrap();
        assert!(!server.at(log).exists());
        server.rename("a", data);
        server.rename("b", log);
        assert_eq!(server.store().warning(), None);
        assert_eq!(fs::read(server.path("acceptedEpoch")).unwrap(), b"2");
        assert_eq!(server.crash_and_start().0.log_summary().last.zxid, Zxid(LAST.0 + 1));
    }
}

#[test]
fn files_that_are_moved_back_into_a_new_parent_are_intact() {
    let server = RunningStore::start();
    server.rename("data", "old");
    fs::create_dir(server.at("data")).unwrap();
    server.rename("old/version-2", "data/version-2");
    server.rename("old/myid", "data/myid");
    fs::remove_dir(server.at("old")).unwrap();

    assert_eq!(server.store().check().unwrap(), []);
    server.store().data_directories().check_not_moved().unwrap();
}

#[test]
fn a_log_that_was_moved_out_is_lost() {
    let server = RunningStore::start();
    server.rename(&format!("log/version-2/{OPEN}"), &format!("log/{OPEN}"));
    assert_eq!(server.store().lost_log().unwrap(), Some(Zxid(LAST.0 - 1)));
}

#[test]
#[cfg(target_os = "linux")]
fn without_its_directory_a_server_writes_only_a_rescue_snapshot() {
    for (directory, change, reason, location) in [
        ("data", "removed", "its parent", ""),
        ("data", "recreated", "its parent", "data"),
        ("data/version-2", "recreated", "replaced", "data/version-2"),
        ("data/version-2", "moved and removed", "another path", "data"),
    ] {
        let case = format!("{directory} {change}");
        let mut server = RunningStore::start();
        if change == "moved and removed" {
            server.rename(directory, "old");
            fs::remove_dir_all(server.at("old")).unwrap();
        } else {
            fs::remove_dir_all(server.at(directory)).unwrap();
        }
        if change == "recreated" {
            fs::create_dir(server.at(directory)).unwrap();
        }

        let (outcome, is_held) = server.try_repair(TreeState::Serving(LAST));
        let obstacle = outcome.unwrap_err().to_string();
        assert!(is_held && obstacle.contains(reason), "{case}: {obstacle}");
        assert_eq!(fs::read_dir(server.path("")).map_or(0, Iterator::count), 0, "{case}");

        server.store().data_directories().check_not_moved().unwrap_err();
        let saved = server.store().rescue(LAST, |mut writer| {
            writer.write_all(&common::body(LAST, 200))?;
            writer.finish(SnapshotEnd::default())
        });
        let expected = server.root.path().join(location).join("oxkeeper.rescue.snapshot.100000002");
        assert!(saved.unwrap() == expected && expected.exists(), "{case}");

        // Only this server finds it, until an operator gives it up.
        let neighbour = Directories::single(server.at("other"));
        assert_eq!(find_rescue_snapshots(&neighbour), [], "{case}");
        let found = find_rescue_snapshots(&directories(&server.root));
        assert_eq!(found, [RescueSnapshot { zxid: LAST, path: expected }], "{case}");
        let restarted = tempfile::tempdir().unwrap();
        found[0].give_up(&open(&restarted)).unwrap();
        assert_eq!(find_rescue_snapshots(&directories(&server.root)), [], "{case}");
    }
}

#[test]
fn lost_log_directory_is_reported_only_if_written_since_repair() {
    for has_new_log in [false, true] {
        let mut server = RunningStore::start();
        fs::remove_file(server.path(OPEN)).unwrap();
        server.repair();
        if has_new_log {
            server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
            server.log.sync().unwrap();
        }
        let both = directories(&server.root);
        fs::remove_dir_all(both.logs()).unwrap();
        let mismatch = LogDirectory::new(&RealDisk::shared(), &both).check().unwrap();
        assert_eq!(mismatch.is_some(), has_new_log, "{mismatch:?}");
    }
}
