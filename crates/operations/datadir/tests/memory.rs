//! The tools read a log, and back up a tree, of any size in bounded memory. The allocator counts
//! for the whole process, so this binary has one test.

use oxkeeper_datadir::Calendar;
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::restore::{self, Point};
use oxkeeper_datadir::txnlog::{self, Recovery};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::records::{CreateTxn, SetDataTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn, encode};
use oxkeeper_store::format::log::{FILE_HEADER, write_record};
use oxkeeper_store::names::{Compression, log_name};
use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotWriter};
use oxkeeper_store::{Directories, RealDisk};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use peak_alloc::PeakAlloc;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// Together they make a log of 16 MB.
const RECORDS: i64 = 160;
const RECORD_BYTES: usize = 100_000;
const ALLOWED_BYTES: usize = 6 << 20;

struct NoCalendar;

impl Calendar for NoCalendar {
    fn date(&self, _: i64) -> String {
        String::new()
    }
    fn short_date_long_time(&self, _: i64) -> String {
        String::new()
    }
    fn medium(&self, _: i64) -> String {
        String::new()
    }
}

fn assert_bounded_memory<T>(operation: &str, run: impl FnOnce() -> T) -> T {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let result = run();
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    assert!(peak_bytes <= ALLOWED_BYTES, "{operation} held {peak_bytes} bytes");
    result
}

fn write_snapshot(directory: &Path, tree: &mut Tree) {
    let mut view = tree.begin_view();
    let mut bytes = Vec::new();
    while !view.next_chunk(tree, &mut bytes, usize::MAX / 2) {}
    drop(tree.end_view(view));

    fs::create_dir_all(directory).unwrap();
    let mut writer =
        SnapshotWriter::create(&RealDisk::shared(), directory, tree.last_zxid(), Compression::None)
            .unwrap();
    writer.write_all(&bytes).unwrap();
    writer.finish(SnapshotEnd::default()).unwrap();
}

/// Writes the log of an epoch in which the tree grows by 8 MB.
fn write_epoch(directory: &Path, tree: &mut Tree, epoch: u32) {
    let mut log = FILE_HEADER.to_vec();
    let data = vec![b'x'; RECORD_BYTES];
    for counter in 1..=80 {
        let zxid = Zxid::new(epoch, counter).0;
        let txn = Txn::Create(CreateTxn {
            path: Some(format!("/{zxid}").into()),
            data: Some(&data),
            parent_c_version: tree.node_count() as i32,
            ..CreateTxn::default()
        });
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: zxid, kind: txn.op().0 };
        let logged = LoggedTxn { header, txn, digest: None };
        tree.apply(&logged, &mut NoopSink);
        write_record(&mut log, &encode(&logged.header, &logged.txn, Some(tree.digest())));
    }
    fs::write(directory.join(log_name(Zxid::new(epoch, 1))), log).unwrap();
}

/// Writes an empty snapshot and a long log, in which the time of a transaction is its zxid.
fn write_history(directory: &Path) {
    write_snapshot(directory, &mut Tree::new(TreeOptions::default()));

    let mut log = FILE_HEADER.to_vec();
    let data = vec![b'x'; RECORD_BYTES];
    for zxid in 1..=RECORDS {
        let (path, data) = (Some("/".into()), Some(data.as_slice()));
        let txn = Txn::SetData(SetDataTxn { path, data, version: zxid as i32 });
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: zxid, kind: txn.op().0 };
        write_record(&mut log, &encode(&header, &txn, None));
    }
    fs::write(directory.join("log.1"), log).unwrap();
}

#[test]
fn tools_need_bounded_memory() {
    read_a_large_log();
    back_up_a_large_tree();
}

fn back_up_a_large_tree() {
    let scratch = tempfile::tempdir().unwrap();
    let source = Directories::single(scratch.path().join("data"));
    let directory = source.logs();
    let once = || {
        let mut backup = Backup::open(source.clone(), &scratch.path().join("backup")).unwrap();
        backup.pass(None).unwrap();
        backup.verify(&|_| {})
    };

    let mut tree = Tree::new(TreeOptions::default());
    write_snapshot(&directory, &mut tree);
    write_epoch(&directory, &mut tree, 1);
    write_snapshot(&directory, &mut tree);
    assert_bounded_memory("--once after a snapshot", once).unwrap();

    write_epoch(&directory, &mut tree, 2);
    write_epoch(&directory, &mut tree, 3);
    assert_bounded_memory("--once after elections", once).unwrap();

    // This server could not restart if the backup made it run out of memory.
    write_epoch(&directory, &mut tree, 4);
    let log = File::options().write(true).open(directory.join("log.400000001")).unwrap();
    log.write_all_at(b"y", 1000).unwrap();
    assert_bounded_memory("--once with a corrupt log", once).unwrap_err();
}

fn read_a_large_log() {
    let scratch = tempfile::tempdir().unwrap();
    let source = Directories::single(scratch.path().join("data"));
    write_history(&source.logs());
    let log = source.logs().join("log.1");
    let back_up = |name: &str| {
        Backup::open(source.clone(), &scratch.path().join(name)).unwrap().pass(None).unwrap()
    };
    assert_eq!(
        assert_bounded_memory("a backup", || back_up("backup")).transactions,
        RECORDS as u64
    );
    assert_eq!(assert_bounded_memory("its next run", || back_up("backup")).transactions, 0);

    let from = Directories::single(scratch.path().join("backup"));
    let build = || restore::build(&from, Point::Time(RECORDS - 1), false, &NoCalendar);
    assert_eq!(assert_bounded_memory("a restore", build).unwrap().zxid, Zxid(RECORDS - 1));

    assert_eq!(
        assert_bounded_memory("--verify", || txnlog::verify(&log)).unwrap().records,
        RECORDS as usize
    );
    let dump = || txnlog::dump(&log, &NoCalendar, &mut io::sink());
    assert_bounded_memory("txnlog", dump).unwrap();
    let chop = || txnlog::chop(&log, Zxid(RECORDS - 1), &mut io::sink(), &mut io::sink());
    assert!(assert_bounded_memory("--chop", chop).unwrap());
    let recovery = Recovery { yes: true, verbose: false };
    let recover =
        || txnlog::recover(&log, recovery, &NoCalendar, &mut io::empty(), &mut io::sink());
    assert_bounded_memory("--recover", recover).unwrap();

    // A leader truncates the log.
    fs::rename(log.with_file_name(format!("log.1.chopped{}", RECORDS - 1)), &log).unwrap();
    let pass = assert_bounded_memory("a backup of another history", || back_up("backup"));
    assert!(pass.notes[0].contains(&format!("since zxid {}", Zxid(RECORDS - 1))), "{pass:?}");

    // The length of the first record is corrupt, and reaches almost to the end.
    let file = File::options().write(true).open(&log).unwrap();
    file.write_all_at(&15_000_000_u32.to_be_bytes(), FILE_HEADER.len() as u64 + 8).unwrap();
    assert_eq!(
        assert_bounded_memory("a backup of a damaged log", || back_up("second")).transactions,
        0
    );
    assert!(assert_bounded_memory("txnlog on a damaged log", dump).is_err());
    assert!(
        assert_bounded_memory("--verify on a damaged log", || txnlog::verify(&log))
            .unwrap()
            .problem
            .is_some()
    );
}
