//! Somebody changes the files of an open store, on the real disk.

mod common;

use common::{options, payload, write_snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_store::names::Compression;
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::store::integrity::{verify, verify_unopened};
use oxkeeper_store::txn_log::directory::LogDirectory;
use oxkeeper_store::{Directories, OpenOptions, RealDisk, Store, TxnLog};
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use tempfile::TempDir;

const SNAPSHOT: &str = "snapshot.2";
/// Ends an epoch, so that no zxid shows its absence.
const CLOSED: &str = "log.3";
const OPEN: &str = "log.100000001";
/// Stands for the directory that appears when a volume is unmounted.
const MOUNT_POINT: &str = "mount point";
const LAST: Zxid = Zxid(0x1_0000_0002);

struct Running {
    store: Mutex<Store>,
    log: TxnLog,
    top: TempDir,
}

fn directories(top: &TempDir) -> Directories {
    Directories { data: top.path().join("data"), log: top.path().join("log") }
}

fn open(top: &TempDir) -> Store {
    let (disk, options) = (RealDisk::shared(), OpenOptions::default());
    Store::open_with(&disk, &directories(top), &options, read_opaque_body).unwrap().store
}

impl Running {
    fn start() -> Self {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join(MOUNT_POINT)).unwrap();
        let mut store = open(&top);
        store.epochs().set_accepted(1).and_then(|()| store.epochs().set_current(1)).unwrap();
        write_snapshot(&mut store, Zxid(0), Compression::None, 200).unwrap();
        let mut log = store.txn_log(options()).unwrap();
        for first in [1, 3, LAST.0 - 1] {
            log.roll().unwrap();
            log.append(&[first, first + 1].map(|zxid| payload(zxid, &[7; 50]))).unwrap();
        }
        log.sync().unwrap();
        write_snapshot(&mut store, Zxid(2), Compression::None, 200).unwrap();
        Self { store: Mutex::new(store), log, top }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        let both = directories(&self.top);
        if name.contains("log.") { both.logs() } else { both.snapshots() }.join(name)
    }

    fn repair(&mut self) {
        let store = self.store.get_mut().unwrap();
        store.reclaim_directories().unwrap();
        self.log.roll().unwrap();
        let damage = store.check().unwrap();
        store.prepare_repair(&damage, LAST).unwrap();
        write_snapshot(store, LAST, Compression::None, 200).unwrap();
        store.finish_repair(&damage).unwrap();
        assert_eq!(verify(&self.store).unwrap(), []);
    }

    fn crash_and_start(self) -> (Store, TempDir) {
        drop((self.store, self.log));
        let store = open(&self.top);
        store.epochs().load_alone(store.found(), store.logged()).unwrap();
        (store, self.top)
    }
}

fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

fn replace_by_copy(path: &Path) {
    let copy = path.with_file_name("copy");
    fs::copy(path, &copy).and_then(|_| fs::rename(&copy, path)).unwrap();
}

#[test]
fn each_damage_is_found_and_repaired() {
    type Change = fn(&Path);
    let changes: [(&str, Change, bool); 5] = [
        ("removed", |path| fs::remove_file(path).unwrap(), true),
        ("emptied", |path| fs::write(path, "").unwrap(), true),
        ("without directory", |path| fs::remove_dir_all(path.parent().unwrap()).unwrap(), true),
        ("without its end", |path| overwrite(path, 150, &[0; 200]), true),
        ("one wrong byte", |path| overwrite(path, 180, &[0xee]), false),
    ];
    for (how, change, is_obvious) in changes {
        for name in [SNAPSHOT, CLOSED, OPEN, "acceptedEpoch"] {
            let mut server = Running::start();
            change(&server.path(name));
            let is_found = !server.store().check().unwrap().is_empty();
            assert!(is_found || !is_obvious, "{name} {how}");
            let found = verify(&server.store).unwrap();
            assert!(found.iter().any(|it| it.path == server.path(name)), "{name} {how}: {found:?}");
            let evidence = fs::read(server.path(name)).ok();

            server.repair();
            let mut files = fs::read_dir(server.path(name).parent().unwrap()).unwrap();
            let is_kept = files.any(|file| fs::read(file.unwrap().path()).ok() == evidence);
            assert!(is_kept || evidence.is_none(), "{name} {how}");
            assert_eq!(fs::read(server.path("acceptedEpoch")).unwrap(), b"1");
            assert_eq!(server.crash_and_start().0.found().last, LAST, "{name} {how}");
        }
    }
}

#[test]
fn a_corrupt_snapshot_is_not_overwritten_by_one_of_the_same_zxid() {
    let mut server = Running::start();
    write_snapshot(&mut server.store(), LAST, Compression::None, 200).unwrap();
    fs::write(server.path("snapshot.100000002"), "evidence").unwrap();
    server.repair();
    let aside = server.path("oxkeeper.aside.snapshot.100000002.corrupt-1");
    assert_eq!(fs::read(aside).unwrap(), b"evidence");
}

#[test]
fn a_purge_and_a_copy_of_a_closed_file_are_no_damage() {
    let server = Running::start();
    ["snapshot.0", "log.1"].iter().for_each(|old| fs::remove_file(server.path(old)).unwrap());
    [SNAPSHOT, CLOSED].iter().for_each(|name| replace_by_copy(&server.path(name)));
    assert_eq!(verify(&server.store).unwrap(), []);
    assert!(server.store().has_intact_open_log());
    replace_by_copy(&server.path(OPEN));
    assert!(!server.store().has_intact_open_log());
}

#[test]
fn no_diff_crosses_a_gap_that_a_new_epoch_hides() {
    let mut server = Running::start();
    let serves = |store: &Store, peer| store.read_from(peer).is_ok_and(|diff| diff.is_some());
    assert!(serves(&server.store(), Zxid(2)));
    fs::remove_file(server.path(CLOSED)).unwrap();
    assert!(!serves(&server.store(), Zxid(2)));
    server.repair();
    assert!(!serves(&server.store(), Zxid(2)));
    let (store, _top) = server.crash_and_start();
    assert!(!serves(&store, Zxid(2)) && serves(&store, LAST));
}

#[test]
fn nothing_is_repaired_beside_foreign_files_or_in_another_place() {
    let server = Running::start();
    let obstacle = || server.store().reclaim_directories().unwrap_err().to_string();
    for later in ["snapshot.200000000", "log.200000001"] {
        fs::write(server.path(later), "foreign").unwrap();
        assert!(verify(&server.store).is_err() && obstacle().contains(later));
        fs::remove_file(server.path(later)).unwrap();
    }

    // A restored backup has only names that this server has used. File times are coarse.
    let (restored, now) = (server.path("snapshot.0"), std::time::SystemTime::now());
    let created = || restored.metadata().unwrap().created().ok();
    while created().is_some_and(|created| created <= now) {
        replace_by_copy(&restored);
    }
    server.store().reclaim_directories().expect("no start reads an obsolete snapshot");
    fs::remove_file(server.path(SNAPSHOT)).unwrap();
    assert!(created().is_none() || obstacle().contains("snapshot.0"));

    let log = directories(&server.top).log;
    fs::rename(&log, log.with_file_name("volume")).unwrap();
    fs::rename(log.with_file_name(MOUNT_POINT), &log).unwrap();
    assert!(obstacle().contains("unmounted"));
    assert_eq!(fs::read_dir(log).unwrap().count(), 0);
}

#[test]
fn another_process_skips_an_incomplete_snapshot_and_finds_an_emptied_log() {
    let server = Running::start();
    let verify = || verify_unopened(&RealDisk::shared(), &directories(&server.top));
    for name in ["snapshot.3", "snapshot.2.md5"] {
        fs::write(server.path(name), "ZKSN").unwrap();
    }
    verify().unwrap();
    fs::write(server.path(OPEN), "").unwrap();
    verify().unwrap_err();
}

#[test]
fn appends_and_rolls_during_a_check_are_no_damage() {
    let Running { store, mut log, top: _top } = Running::start();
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
fn removed_files_are_copied_back() {
    let mut server = Running::start();
    server.log.roll().unwrap();
    let paths = [SNAPSHOT, CLOSED, OPEN].map(|name| server.path(name));
    let read = || paths.each_ref().map(|path| fs::read(path).unwrap());
    let before = read();
    for removed in [&paths[..], &paths[1..], &paths[..1]] {
        removed.iter().for_each(|path| fs::remove_file(path).unwrap());
        server.store().copy_back().unwrap();
        assert!(read() == before && verify(&server.store).unwrap().is_empty());
    }
    assert_eq!(server.crash_and_start().0.found().last, LAST);
}

#[test]
fn a_replaced_lock_file_is_locked_again() {
    let server = Running::start();
    let lock = server.path("oxkeeper.lock");
    replace_by_copy(&lock);
    server.store().reclaim_directories().unwrap();
    assert!(RealDisk::shared().lock(&lock).unwrap().is_none());
}

#[test]
fn a_backup_that_is_copied_over_the_open_log_is_not_repaired() {
    let mut server = Running::start();
    let backup = fs::read(server.path(OPEN)).unwrap();
    server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
    server.log.sync().unwrap();
    fs::write(server.path(OPEN), backup).unwrap();
    let obstacle = server.store().reclaim_directories().unwrap_err().to_string();
    assert!(obstacle.contains("did not write") && obstacle.contains(OPEN), "{obstacle}");

    // A member goes on with its record, unless that was removed for the restore.
    assert!(!server.store().is_displaced());
    fs::remove_file(server.path("oxkeeper.epochs")).unwrap();
    assert!(server.store().is_displaced());
}

#[test]
fn an_old_log_that_is_put_back_blocks_no_repair() {
    let mut server = Running::start();
    let (path, archived) = (server.path(OPEN), fs::read(server.path(OPEN)).unwrap());
    fs::remove_file(&path).unwrap();
    server.repair();
    fs::write(&path, archived).unwrap();
    // File times are coarse.
    let now = std::time::SystemTime::now();
    while path.metadata().unwrap().created().is_ok_and(|created| created <= now) {
        replace_by_copy(&path);
    }
    server.store().reclaim_directories().unwrap();
}

#[test]
fn a_complete_copy_of_the_open_log_blocks_no_repair() {
    let mut server = Running::start();
    let (path, now) = (server.path(OPEN), std::time::SystemTime::now());
    replace_by_copy(&path);
    while path.metadata().unwrap().created().is_ok_and(|created| created <= now) {
        replace_by_copy(&path);
    }
    server.repair();
    server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
    server.log.sync().unwrap();
    assert_eq!(server.crash_and_start().0.found().last, Zxid(LAST.0 + 1));
}

#[test]
fn removed_ancestors_are_created_again() {
    let top = tempfile::tempdir().unwrap();
    let removed = top.path().join("zookeeper");
    let both = Directories { data: removed.join("data"), log: removed.join("log") };
    let opened =
        Store::open_with(&RealDisk::shared(), &both, &OpenOptions::default(), read_opaque_body);
    let mut store = opened.unwrap().store;
    for _ in 0..2 {
        fs::remove_dir_all(&removed).unwrap();
        store.reclaim_directories().unwrap();
        assert!(both.snapshots().is_dir() && both.logs().is_dir());
    }

    // Only its birth time tells a new directory from a mount point. File times are coarse.
    let now = std::time::SystemTime::now();
    while let Ok(created) = removed.metadata().unwrap().created() {
        if created > now {
            store.reclaim_directories().unwrap();
            return assert!(both.snapshots().is_dir() && both.logs().is_dir());
        }
        fs::remove_dir_all(&removed).and_then(|()| fs::create_dir(&removed)).unwrap();
    }
}

#[test]
fn after_a_repair_only_a_new_log_is_required_in_the_log_directory() {
    for has_new_log in [false, true] {
        let mut server = Running::start();
        fs::remove_file(server.path(OPEN)).unwrap();
        server.repair();
        if has_new_log {
            server.log.append(&[payload(LAST.0 + 1, &[7; 50])]).unwrap();
            server.log.sync().unwrap();
        }
        let both = directories(&server.top);
        fs::remove_dir_all(both.logs()).unwrap();
        let mismatch = LogDirectory::new(&RealDisk::shared(), &both).check().unwrap();
        assert_eq!(mismatch.is_some(), has_new_log, "{mismatch:?}");
    }
}
