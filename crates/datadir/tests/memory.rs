//! The tools read a log of any size in bounded memory. The allocator counts for the whole process,
//! so this binary has one test.

use oxkeeper_datadir::Calendar;
use oxkeeper_datadir::backup::Backup;
use oxkeeper_datadir::restore::{self, Point};
use oxkeeper_datadir::txnlog::{self, Recovery};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::records::{SetDataTxn, TxnHeader};
use oxkeeper_proto::txn::{Txn, encode};
use oxkeeper_store::format::log::{FILE_HEADER, write_record};
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotWriter};
use oxkeeper_store::{Directories, RealDisk};
use oxkeeper_tree::{Tree, TreeOptions};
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

/// Writes an empty snapshot and a long log, in which the time of a transaction is its zxid.
fn write_history(directory: &Path) {
    fs::create_dir_all(directory).unwrap();
    let mut tree = Tree::new(TreeOptions::default());
    let (mut view, mut bytes) = (tree.begin_view(), Vec::new());
    while !view.next_chunk(&tree, &mut bytes, 1 << 20) {}
    let mut writer =
        SnapshotWriter::create(&RealDisk::shared(), directory, Zxid::ZERO, Compression::None)
            .unwrap();
    writer.write_all(&bytes).unwrap();
    writer.finish(SnapshotEnd::default()).unwrap();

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
fn tools_read_a_large_log_in_bounded_memory() {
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
