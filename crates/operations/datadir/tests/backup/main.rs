//! Backups and restores of a server that is restored, truncated or purged, whose clock is wrong, or
//! whose logs are on another disk. The server is a tree with its files, without sockets.

mod charset;
mod completeness;
mod corruption;
mod kinship;
mod permissions;
mod retention;

use oxkeeper_datadir::backup::{Backup, Pass};
use oxkeeper_datadir::restore::{self, AllowedContent, Point, Restored};
use oxkeeper_datadir::{Calendar, Failure};
use oxkeeper_proto::records::{CreateTxn, TxnHeader};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn, Txn, encode};
use oxkeeper_proto::{Milestone, Zxid};
use oxkeeper_store::names::{self, Compression};
use oxkeeper_store::recovery::verdict::{Verdict, judge};
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd};
use oxkeeper_store::store::integrity::{RepairHooks, TreeState, repair};
use oxkeeper_store::{Directories, LogOptions, OpenOptions, RealDisk, Store, TxnLog};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// Prints times as numbers.
struct NumericCalendar;

impl Calendar for NumericCalendar {
    fn date(&self, epoch_ms: i64) -> String {
        format!("[{epoch_ms}]")
    }
    fn short_date_long_time(&self, epoch_ms: i64) -> String {
        self.date(epoch_ms)
    }
    fn medium(&self, epoch_ms: i64) -> String {
        self.date(epoch_ms)
    }
}

/// The files of a running server. Its clock shows 1000 times the number of transactions, plus an
/// error.
struct Server {
    store: Arc<Mutex<Store>>,
    log: TxnLog,
    tree: Tree,
    txn_count: i64,
    clock_error_ms: i64,
    path_prefix: &'static str,
    /// Flips these bits in each digest that it writes.
    digest_error: u64,
}

impl Server {
    fn start(directories: &Directories, txn_count: i64) -> Self {
        let load = |reader: &mut oxkeeper_store::snapshot::SnapshotReader| {
            oxkeeper_tree::snapshot::load(reader, TreeOptions::default())
                .map_err(|error| error.to_string())
        };
        let opened =
            Store::open(&RealDisk::shared(), directories, &OpenOptions::default(), load).unwrap();
        let mut tree = opened
            .snapshot
            .map_or_else(|| Tree::new(TreeOptions::default()), |loaded| loaded.state);
        let mut records = opened.log.records();
        while let Some(record) = records.read_next().unwrap() {
            tree.apply(&LoggedTxn::read(record.payload).unwrap(), &mut NoopSink);
        }
        tree.set_last_zxid(opened.last_zxid);
        let verdict = judge(opened.store.evidence(), None, opened.store.overrides());
        let Ok(Verdict::Standalone(verdict)) = verdict else { panic!("{verdict:?}") };
        opened.store.record_standalone(&verdict).unwrap();
        let options = LogOptions { pre_alloc_bytes: 0, reserve_bytes: 0, ..LogOptions::default() };
        let mut server = Self {
            log: opened.store.txn_log(options).unwrap(),
            store: Arc::new(Mutex::new(opened.store)),
            tree,
            txn_count,
            clock_error_ms: 0,
            path_prefix: "/n",
            digest_error: 0,
        };
        if opened.needs_snapshot {
            server.snapshot();
        }
        server
    }

    fn create(&mut self, count: i64) {
        for _ in 0..count {
            self.txn_count += 1;
            let zxid = self.tree.last_zxid().next();
            let time = self.txn_count * 1000 + self.clock_error_ms;
            let txn = CreateTxn {
                path: Some(format!("{}{}", self.path_prefix, self.txn_count).into()),
                data: None,
                acl: None,
                ephemeral: false,
                parent_c_version: -1,
            };
            let mut header = TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time, kind: 0 };
            let txn = Txn::Create(txn);
            header.kind = txn.op().0;
            self.tree.apply(&LoggedTxn::read(&encode(&header, &txn, None)).unwrap(), &mut NoopSink);
            self.tree.set_last_zxid(zxid);
            self.log
                .append(&[encode(&header, &txn, Some(self.tree.digest() ^ self.digest_error))])
                .unwrap();
        }
        self.log.sync().unwrap();
    }

    fn snapshot(&mut self) {
        let zxid = self.tree.last_zxid();
        let mut view = self.tree.begin_view();
        let mut writer = self.store().snapshot_writer(zxid, Compression::None).unwrap();
        let mut bytes = Vec::new();
        while !view.next_chunk(&self.tree, &mut bytes, 1 << 20) {}
        writer.write_all(&bytes).unwrap();
        let digest = SnapshotDigest {
            zxid,
            version: DIGEST_VERSION,
            digest: self.tree.digest() ^ self.digest_error,
        };
        let file = writer.finish(SnapshotEnd { digest: Some(digest), last_zxid: Some(zxid) });
        self.store().mark_verified(&file.unwrap());
        drop(self.tree.end_view(view));
        self.log.roll().unwrap();
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap()
    }

    fn nodes(&self) -> usize {
        self.tree.node_count()
    }
}

fn back_up(directories: &Directories, to: &Path) -> Pass {
    Backup::open(directories.clone(), to).unwrap().pass(None).unwrap()
}

fn build(backup: &Path, point: Point) -> Result<Restored, Failure> {
    restore::build(&Directories::single(backup), point, false, &NumericCalendar)
}

/// Checks that the newest state is refused, and that the offered zxid can be restored. Returns the
/// message and that zxid.
#[track_caller]
fn refusal(from: &Path) -> (String, Zxid) {
    let message = build(from, Point::End).err().expect("a refusal").message;
    let (_, rest) = message.split_once("--to-zxid ").expect(&message);
    let zxid = Zxid::from_hex(rest.split_whitespace().next().unwrap()).expect(&message);
    assert_eq!(build(from, Point::Zxid(zxid)).expect(&message).zxid, zxid);
    (message, zxid)
}

fn files(backup: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(backup.join("version-2"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.retain(|name| names::log_zxid(name).or(names::snapshot_zxid(name)).is_some());
    names.sort();
    names
}

/// Follows the steps of `docs/operate/backup.md` and continues the backup in the same directory.
#[test]
fn a_backup_continues_after_a_restore_and_keeps_the_old_history() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    for _ in 0..4 {
        server.create(25);
        server.snapshot();
    }
    let given_up = server.nodes();
    drop(server);
    back_up(&data, &backup);
    let mut restored = build(&backup, Point::Zxid(Zxid(30))).unwrap();
    let refused =
        restore::write(&mut restored, &data, AllowedContent::default()).unwrap_err().message;
    assert!(
        refused.contains("already contains data") && refused.contains("--move-aside"),
        "{refused}"
    );
    let written =
        restore::write(&mut restored, &data, AllowedContent { state: true, epochs: false })
            .unwrap();
    assert_eq!(
        (written, files(&data.data)),
        (data.snapshots().join("snapshot.1e"), vec!["snapshot.1e".to_owned()])
    );
    let mut server = Server::start(&data, 100);
    server.create(20);

    let pass = back_up(&data, &backup);
    assert_eq!(pass.through, Some(Zxid(50)));
    assert!(
        pass.notes.len() == 1
            && pass.notes[0].contains("up to zxid 0x64")
            && pass.notes[0].contains("earlier-1"),
        "{pass:?}"
    );
    let newest = build(&backup, Point::End).unwrap();
    assert_eq!((newest.tree.digest(), newest.zxid), (server.tree.digest(), Zxid(50)));
    assert_eq!(build(&backup.join("earlier-1"), Point::End).unwrap().tree.node_count(), given_up);
    assert!(newest.notes.concat().contains("earlier-1"), "it reaches further");
    assert!(build(&backup, Point::Zxid(Zxid(90))).err().unwrap().message.contains("earlier-1"));
    // A zxid of both histories gives a note, and a time of the old history an error.
    let common_state = build(&backup, Point::Zxid(Zxid(40))).unwrap();
    assert!(
        common_state.notes.iter().any(|note| note.contains("earlier-1")),
        "{:?}",
        common_state.notes
    );
    let before =
        build(&backup, Point::Time(90_000)).err().expect("that state was given up").message;
    assert!(before.contains("earlier-1") && before.contains("0x64"), "{before}");
    assert_eq!(build(&backup.join("earlier-1"), Point::Time(90_000)).unwrap().zxid, Zxid(90));
    // Later times are in one history again.
    server.create(20);
    server.snapshot();
    let pass = back_up(&data, &backup);
    assert_eq!((pass.through, pass.notes.len()), (Some(Zxid(70)), 0), "{pass:?}");
    assert_eq!(build(&backup, Point::End).unwrap().tree.digest(), server.tree.digest());
}

/// The AdminServer restores this way: the new state has the zxid of the last transaction.
#[test]
fn a_backup_follows_a_restore_in_place() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.create(50);
    server.snapshot();
    let old = server.store().newest_snapshot().unwrap().unwrap().0;
    server.create(250);
    back_up(&data, &backup);
    let before = server.nodes();
    drop(server);
    let directory = data.snapshots();
    let staged = directory.join(format!("{}snapshot.12c", names::STAGED_PREFIX));
    fs::copy(directory.join(names::snapshot_name(old, Compression::None)), &staged).unwrap();
    let store = Store::open_with_reader(
        &RealDisk::shared(),
        &data,
        &OpenOptions::default(),
        oxkeeper_store::recovery::read_opaque_body,
    );
    let mut store = store.unwrap().store;
    // A start removes staged files.
    fs::copy(directory.join(names::snapshot_name(old, Compression::None)), &staged).unwrap();
    store.adopt_restored(Zxid(300)).unwrap();
    drop(store);
    let mut server = Server::start(&data, 300);
    server.create(20);

    back_up(&data, &backup);
    assert_eq!(build(&backup, Point::End).unwrap().tree.digest(), server.tree.digest());
    let earlier = build(&backup.join("earlier-1"), Point::Zxid(Zxid(300))).unwrap();
    assert_eq!(earlier.tree.node_count(), before);
}

/// A new leader truncates the log of a member.
#[test]
fn only_the_truncated_transactions_leave_the_backup() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.create(20);
    server.snapshot();
    server.create(20);
    server.snapshot();
    server.create(5);
    drop(server);
    back_up(&data, &backup);
    let mut store = Store::open_with_reader(
        &RealDisk::shared(),
        &data,
        &OpenOptions::default(),
        oxkeeper_store::recovery::read_opaque_body,
    )
    .unwrap()
    .store;
    store.truncate(Milestone::unmarked(Zxid(30))).unwrap();
    drop(store);
    let mut server = Server::start(&data, 100);
    server.create(30);
    let pass = back_up(&data, &backup);
    assert!(
        pass.notes[0].contains("since zxid 0x1e") && pass.notes[0].contains("up to zxid 0x2d"),
        "{pass:?}"
    );
    assert_eq!(build(&backup, Point::End).unwrap().tree.digest(), server.tree.digest());
    assert_eq!(
        build(&backup, Point::Zxid(Zxid(7))).unwrap().tree.node_count(),
        build(&backup, Point::Zxid(Zxid::ZERO)).unwrap().tree.node_count() + 7
    );
    let given_up = build(&backup.join("earlier-1"), Point::End).unwrap();
    assert_eq!((given_up.zxid, given_up.snapshot.as_str()), (Zxid(45), "snapshot.28"));
    // A second pass changes nothing, and an interrupted move is completed.
    assert_eq!(back_up(&data, &backup).notes, [""; 0]);
    let moved = files(&backup.join("earlier-1"))
        .into_iter()
        .find(|name| name.starts_with("snapshot.28"))
        .unwrap();
    fs::rename(
        backup.join("earlier-1/version-2").join(&moved),
        backup.join("version-2").join(&moved),
    )
    .unwrap();
    fs::write(backup.join("earlier-1/oxkeeper.moving"), &moved).unwrap();
    assert_eq!(back_up(&data, &backup).notes, [""; 0]);
    assert!(files(&backup.join("earlier-1")).contains(&moved) && !files(&backup).contains(&moved));
}

/// Files that were purged while the backup was stopped leave a gap.
#[test]
fn a_purge_while_the_backup_is_stopped_starts_no_new_history() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) =
        (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    server.create(15);
    back_up(&data, &backup);
    for _ in 0..6 {
        server.create(10);
        server.snapshot();
    }
    server.store().purge(3).unwrap();
    let pass = back_up(&data, &backup);
    assert_eq!((pass.notes.len(), pass.through), (1, Some(Zxid(75))), "{pass:?}");
    assert!(pass.notes[0].contains("gap between zxid 0xf and 0x2e"), "{pass:?}");
    // The logs resume at 46, but the first snapshot for them is at 55.
    for time_ms in [15_500, 45_500, 50_000] {
        assert_in_gap(&backup, time_ms, [Zxid(15), Zxid(55)]);
    }
    for zxid in [14, 55, 60] {
        assert_eq!(build(&backup, Point::Time(zxid * 1000 + 500)).unwrap().zxid, Zxid(zxid));
    }
    assert_eq!(build(&backup, Point::Zxid(Zxid(12))).unwrap().zxid, Zxid(12));
    assert_eq!(build(&backup, Point::End).unwrap().tree.digest(), server.tree.digest());
}

#[track_caller]
fn assert_in_gap(backup: &Path, time_ms: i64, nearest: [Zxid; 2]) {
    let message = build(backup, Point::Time(time_ms)).err().expect("a refusal").message;
    let offered = message.split("--to-zxid ").skip(1).flat_map(|it| it.split_whitespace().next());
    assert_eq!(Vec::from_iter(offered), nearest.map(|zxid| zxid.to_string()), "{message}");
    for zxid in nearest {
        assert_eq!(build(backup, Point::Zxid(zxid)).unwrap().zxid, zxid);
    }
}

#[test]
fn point_in_time_restore_is_refused_if_the_log_is_missing() {
    let end = Zxid::new(1, 10);
    for (lost, time_ms, nearest) in [
        (&["log.1"][..], 5_500, [Zxid(0), Zxid(10)]),
        (&["log.b"], 15_500, [Zxid(10), Zxid(20)]),
        // Only the digest shows that the end of the epoch is missing.
        (&["log.b", "snapshot.14"], 15_500, [Zxid(10), end]),
        (&["log.100000001"], 25_500, [Zxid(20), end]),
        (&["log.1", "log.b", "log.100000001"], 15_500, [Zxid(10), Zxid(20)]),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        let data = Directories::single(scratch.path().join("data"));
        let backup = scratch.path().join("backup");
        let mut server = Server::start(&data, 0);
        for last in [Zxid(0), Zxid(10), Zxid::new(1, 0)] {
            server.tree.set_last_zxid(last);
            server.create(10);
            server.snapshot();
        }
        back_up(&data, &backup);
        assert_eq!(build(&backup, Point::Time(20_500)).unwrap().zxid, Zxid(20), "no gap");
        for name in lost {
            fs::remove_file(backup.join("version-2").join(name)).unwrap();
        }
        assert_in_gap(&backup, time_ms, nearest);
        assert_eq!(build(&backup, Point::Time(30_500)).unwrap().zxid, end, "{lost:?}");
    }
}

#[test]
fn point_in_time_restore_tolerates_a_clock_jump() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories::single(scratch.path().join("data"));
    let mut server = Server::start(&data, 0);
    server.create(20);
    server.clock_error_ms = 5 * 3_600_000;
    server.create(1);
    server.clock_error_ms = 0;
    server.create(200);
    drop(server);
    let at = |time_ms: i64| build(&data.data, Point::Time(time_ms)).unwrap();
    let now = at(221_000);
    assert_eq!(now.zxid, Zxid(221));
    assert!(
        now.notes[0].contains("0x14")
            && now.notes[0].contains("[18021000]")
            && now.notes.last().unwrap().contains("0xdd"),
        "{:?}",
        now.notes
    );
    assert_eq!(at(100_500).zxid, Zxid(100));
    let before = at(15_000);
    assert_eq!((before.zxid, before.notes.len()), (Zxid(15), 0));
    // A mistyped year must not make an empty database.
    let empty = build(&data.data, Point::Time(-1)).err().expect("nothing was there").message;
    assert!(empty.contains("--to-zxid 0"), "{empty}");
    assert_eq!(build(&data.data, Point::Zxid(Zxid::ZERO)).unwrap().zxid, Zxid::ZERO);
}

#[test]
fn a_time_before_the_first_transaction_restores_the_snapshot() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories::single(scratch.path().join("data"));
    let mut server = Server::start(&data, 0);
    server.create(7);
    server.snapshot();
    server.tree.set_last_zxid(Zxid::new(1, 0));
    server.create(3);
    drop(server);
    fs::remove_file(data.logs().join("log.1")).unwrap();
    let found = build(&data.data, Point::Time(7_500)).unwrap();
    assert_eq!(found.zxid, Zxid(7));
    assert!(
        found.notes[0].contains("0x100000001") && found.notes[0].contains("snapshot.7"),
        "{:?}",
        found.notes
    );
}

#[test]
fn a_source_without_its_log_directory_is_refused() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories { data: scratch.path().join("data"), log: scratch.path().join("logs") };
    let mut server = Server::start(&data, 0);
    server.create(5);
    server.snapshot();
    let refused = Backup::open(Directories::single(&data.data), &scratch.path().join("backup"))
        .err()
        .expect("its logs are elsewhere");
    assert!(
        refused.exit_code == 2
            && refused.message.contains("--config")
            && refused.message.contains("dataLogDir"),
        "{refused:?}"
    );
    assert_eq!(back_up(&data, &scratch.path().join("backup")).transactions, 5);
}

fn separate(scratch: &Path) -> Directories {
    Directories { data: scratch.join("data"), log: scratch.join("logs") }
}

#[test]
fn a_backup_notices_the_log_directory_of_a_new_server() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) = (separate(scratch.path()), scratch.path().join("backup"));
    let mut server = Server::start(&data, 0);
    let refused = Backup::open(Directories::single(&data.data), &backup).err().unwrap().message;
    assert!(refused.contains(&format!("dataLogDir={}", data.log.display())), "{refused}");

    // ZooKeeper keeps no record, and shows it only by snapshots without logs.
    server.create(5);
    fs::remove_file(data.snapshots().join(names::LOG_DIRECTORY)).unwrap();
    let mut running = Backup::open(Directories::single(&data.data), &backup).unwrap();
    assert!(running.pass(None).unwrap().notes[0].contains("dataLogDir"));
    assert_eq!(running.pass(None).unwrap().notes, [""; 0]);
    for _ in 0..2 {
        server.create(5);
        server.snapshot();
    }
    assert!(running.pass(None).unwrap_err().message.contains("dataLogDir"));
}

#[test]
fn a_missing_log_disk_fails_backup_and_restore() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) = (separate(scratch.path()), scratch.path().join("backup"));
    Server::start(&data, 0).create(5);
    let mut running = Backup::open(data.clone(), &backup).unwrap();
    assert_eq!(running.pass(None).unwrap().transactions, 5);
    fs::remove_dir_all(&data.log).unwrap();
    assert!(running.pass(None).unwrap_err().message.contains("mounted"));
    assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(5));

    let refused = build(&data.data, Point::End).err().unwrap().message;
    assert!(refused.contains("--from-log-dir") && refused.contains("--to-zxid 0x0"), "{refused}");
    assert_eq!(build(&data.data, Point::Zxid(Zxid::ZERO)).unwrap().zxid, Zxid::ZERO);
    // The lost disk is the reason for a restore.
    let mut restored = build(&backup, Point::End).unwrap();
    restore::write(&mut restored, &data, AllowedContent { state: true, epochs: false }).unwrap();
    assert_eq!(Server::start(&data, 0).nodes(), restored.tree.node_count());
}

#[test]
fn a_restore_without_the_log_directory_fails_in_the_tool_or_at_startup() {
    let scratch = tempfile::tempdir().unwrap();
    let (data, backup) = (separate(scratch.path()), scratch.path().join("backup"));
    Server::start(&data, 0).create(40);
    back_up(&data, &backup);
    let mut restored = build(&backup, Point::Zxid(Zxid(5))).unwrap();
    let (alone, aside) =
        (Directories::single(&data.data), AllowedContent { state: true, epochs: false });
    let refused = restore::write(&mut restored, &alone, aside).unwrap_err().message;
    assert!(refused.contains(&format!("dataLogDir={}", data.log.display())), "{refused}");
    assert_eq!(files(&data.data), ["snapshot.0"]);

    // A dataDir in another place has nothing to do with those logs.
    let moved = Directories::single(scratch.path().join("moved"));
    fs::rename(&data.data, &moved.data).unwrap();
    restore::write(&mut restored, &moved, aside).unwrap();
    assert!(restored.notes.last().unwrap().contains("If the server has a dataLogDir"));
    assert_eq!(Server::start(&moved, 0).nodes(), restored.tree.node_count());

    // The record has gone with it, so only the start can tell.
    restore::write(&mut restored, &alone, AllowedContent::default()).unwrap();
    let read = oxkeeper_store::recovery::read_opaque_body;
    let opened = Store::open_with_reader(&RealDisk::shared(), &data, &OpenOptions::default(), read);
    assert!(opened.err().unwrap().to_string().contains("would undo it"));
    restore::write(&mut restored, &data, aside).unwrap();
    assert_eq!(Server::start(&data, 0).nodes(), restored.tree.node_count());
}

#[test]
fn a_restore_handles_a_separate_log_directory() {
    let scratch = tempfile::tempdir().unwrap();
    let data = Directories { data: scratch.path().join("data"), log: scratch.path().join("logs") };
    let mut server = Server::start(&data, 0);
    server.create(40);
    drop(server);
    back_up(&data, &scratch.path().join("backup"));
    let mut restored = build(&scratch.path().join("backup"), Point::Zxid(Zxid(5))).unwrap();
    restore::write(&mut restored, &data, AllowedContent { state: true, epochs: false }).unwrap();
    assert_eq!(Server::start(&data, 0).nodes(), restored.tree.node_count());
    let set_aside = |directory: PathBuf, begin: &str| {
        fs::read_dir(directory)
            .unwrap()
            .flatten()
            .any(|entry| entry.file_name().to_string_lossy().starts_with(begin))
    };
    assert!(
        set_aside(data.logs(), "oxkeeper.aside.log.1.")
            && set_aside(data.snapshots(), "oxkeeper.aside.snapshot.0.")
    );
}

/// The AdminServer returns compressed snapshots under a name without the suffix.
#[test]
fn compressed_snapshots_are_detected_by_content() {
    for compression in [Compression::Gz, Compression::Snappy] {
        let scratch = tempfile::tempdir().unwrap();
        let data = Directories::single(scratch.path().join("data"));
        let mut server = Server::start(&data, 0);
        server.create(9);
        let mut writer = server.store().snapshot_writer(Zxid(9), compression).unwrap();
        let mut view = server.tree.begin_view();
        let mut bytes = Vec::new();
        while !view.next_chunk(&server.tree, &mut bytes, 1 << 20) {}
        writer.write_all(&bytes).unwrap();
        let written =
            writer.finish(SnapshotEnd { digest: None, last_zxid: Some(Zxid(9)) }).unwrap();
        let directory = scratch.path().join("given/version-2");
        fs::create_dir_all(&directory).unwrap();
        fs::copy(data.snapshots().join(written.name), directory.join("snapshot.9")).unwrap();
        assert_eq!(
            build(&scratch.path().join("given"), Point::End).unwrap().tree.node_count(),
            server.nodes()
        );
    }
}

/// A server that pauses in the middle of its repair.
struct RepairingServer<'a> {
    server: &'a mut Server,
    before_snapshot: &'a mut dyn FnMut(),
}

impl RepairHooks for RepairingServer<'_> {
    fn hold_writes(&mut self, _: bool) {}
    fn record_committed(&mut self) {}
    fn roll_log(&mut self) -> io::Result<()> {
        self.server.log.roll().unwrap();
        Ok(())
    }
    fn wait_for_tree(&mut self) -> io::Result<TreeState> {
        Ok(TreeState::Serving(self.server.tree.last_zxid()))
    }
    fn take_snapshot(&mut self, _: TreeState) -> io::Result<()> {
        (self.before_snapshot)();
        self.server.snapshot();
        Ok(())
    }
}

#[test]
fn logs_that_a_running_server_loses_stay_in_the_backup() {
    type Loss = fn(&Path);
    let losses: [Loss; 4] = [
        |files| fs::remove_file(files.join("log.b")).unwrap(),
        |files| fs::write(files.join("log.b"), "").unwrap(),
        |files| ["log.1", "log.b"].iter().for_each(|it| fs::remove_file(files.join(it)).unwrap()),
        |files| fs::remove_dir_all(files).unwrap(),
    ];
    for (case, lose) in losses.into_iter().enumerate() {
        let scratch = tempfile::tempdir().unwrap();
        let (data, backup) =
            (Directories::single(scratch.path().join("data")), scratch.path().join("backup"));
        let mut server = Server::start(&data, 0);
        server.create(10);
        server.snapshot();
        server.create(10);
        let mut running = Backup::open(data.clone(), &backup).unwrap();
        running.pass(None).unwrap();
        let mut assert_reaches = |zxid| {
            assert!(running.pass(None).is_ok() || running.awaits_repair(), "{case}");
            assert_eq!(build(&backup, Point::End).unwrap().zxid, Zxid(zxid), "{case}");
        };

        lose(&data.logs());
        assert_reaches(20);
        let store = server.store.clone();
        let before_snapshot = &mut || assert_reaches(20);
        repair(&store, &mut RepairingServer { server: &mut server, before_snapshot }).unwrap();
        assert_reaches(20);
        drop(running);
        assert_eq!(back_up(&data, &backup).through, Some(Zxid(20)), "{case}");
        server.create(5);
        for _ in 0..2 {
            assert_eq!(back_up(&data, &backup).through, Some(Zxid(25)), "{case}");
        }
        assert_eq!(build(&backup, Point::Zxid(Zxid(15))).unwrap().zxid, Zxid(15), "{case}");
        assert!(!backup.join("earlier-1").exists(), "{case}");
    }
}

/// The other server's snapshot differs only in its Stats, as a fuzzy one of ZooKeeper can.
#[test]
fn restore_falls_back_to_an_older_snapshot_after_a_digest_mismatch() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, other] =
        ["data", "other"].map(|name| Directories::single(scratch.path().join(name)));
    let mut server = Server::start(&data, 0);
    server.create(8);
    let mut other_server = Server::start(&other, 0);
    other_server.clock_error_ms = 1;
    other_server.create(5);
    other_server.snapshot();
    let backup = scratch.path().join("backup");
    back_up(&data, &backup);
    fs::copy(other.snapshots().join("snapshot.5"), backup.join("version-2/snapshot.5")).unwrap();

    let restored = build(&backup, Point::End).unwrap();
    assert_eq!(restored.tree.digest(), server.tree.digest());
    assert_eq!(restored.notes, ["Skipping snapshot snapshot.5: it leads to a digest mismatch"]);
    let ignoring_digests = || {
        restore::build(&Directories::single(&backup), Point::End, true, &NumericCalendar).unwrap()
    };
    assert_eq!(ignoring_digests().tree.digest(), server.tree.digest());

    fs::write(backup.join("version-2/snapshot.0"), "corrupt").unwrap();
    assert_eq!(ignoring_digests().snapshot, "snapshot.5");
    let Err(failure) = build(&backup, Point::End) else { panic!("a wrong tree was restored") };
    assert!(failure.message.starts_with("Digest mismatch"), "{}", failure.message);
}
