//! A log of any size is opened, read and truncated in bounded memory. The allocator counts for the
//! whole process, so this binary has one test.
//!
//! These are the bounds; `crates/operations/datadir/tests/memory.rs` tests those of the tools.
//!
//! | operation | memory |
//! |---|---|
//! | reading a log | 256 KiB, or one larger record |
//! | rewriting a log in place | one folio (2 MiB with 4 KiB pages) and 512 KiB, plus two larger records |
//! | copying a log in `backup` | 2 MiB, or one larger record |
//! | verifying in `backup --once` | one record or znode, plus the Stats that each epoch's first transaction changes; the tree for a trial restore |
//! | searching a log in `history` | 3 MiB of read-ahead, plus one record |
//! | appending a batch | its records, plus 1 MiB encoded |
//! | log offset index for DIFF and reloads | the newest 4,096 entries, one per 4 MiB |
//! | reading a snapshot | 4 × 512 KiB raw; 4 × (128 KiB and a znode) decoded; one compressed block |
//! | writing a snapshot | 64 KiB, plus old versions of concurrently changed znodes |

mod store {
    pub(crate) mod common;
}

use store::common;

use common::{directories, payload, shared};
use oxkeeper_proto::{Milestone, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::recovery::{Replay, read_opaque_body};
use oxkeeper_store::{Directories, DiskRef, LogOptions, OpenOptions, RealDisk, Store};
use peak_alloc::PeakAlloc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

const RECORDS: i64 = 1500;
const RECORD_BYTES: usize = 20_000;
/// A window and small change. A folio is allowed in addition.
const ALLOWED_BYTES: usize = 1 << 20;

/// Runs something that may hold no more than this beside what is there already.
fn assert_bounded_memory<T>(operation: &str, run: impl FnOnce() -> T) -> T {
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let result = run();
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    assert!(
        peak_bytes <= ALLOWED_BYTES + oxkeeper_kernel::files::max_folio_bytes(),
        "{operation} held {peak_bytes} bytes of a log of {} bytes",
        RECORDS as usize * RECORD_BYTES
    );
    result
}

fn count(log: &Replay) -> usize {
    let (mut records, mut count) = (log.records(), 0);
    while records.read_next().expect("it was judged before").is_some() {
        count += 1;
    }
    count
}

/// A long log behind a small snapshot, closed in good order or not.
fn fill(disk: &DiskRef, directories: &Directories, closes: bool) {
    let mut opened =
        Store::open_with_reader(disk, directories, &OpenOptions::default(), read_opaque_body)
            .expect("opens");
    common::write_snapshot(&mut opened.store, Zxid(0), Compression::None, 40)
        .expect("there is room");
    let mut log = opened
        .store
        .txn_log(LogOptions { pre_alloc_bytes: 1 << 20, ..common::options() })
        .expect("lists");
    let batch: Vec<Vec<u8>> =
        (1..=RECORDS).map(|zxid| payload(zxid, &vec![zxid as u8; RECORD_BYTES])).collect();
    log.append(&batch).expect("there is room");
    log.sync().expect("syncs");
    if closes {
        log.close().expect("syncs");
    }
}

#[test]
fn a_large_log_is_processed_in_bounded_memory() {
    let sim = SimDisk::new();
    let directory = tempfile::tempdir().unwrap();
    // The simulated disk is in memory itself: what a start writes again after a crash would count
    // there.
    let locations = [
        (shared(&sim), directories(), true),
        (RealDisk::shared(), Directories::single(directory.path()), false),
    ];
    for (disk, directories, closes) in locations {
        fill(&disk, &directories, closes);
        sim.crash();
        let open = || {
            Store::open_with_reader(&disk, &directories, &OpenOptions::default(), read_opaque_body)
                .expect("opens")
        };
        let mut opened = assert_bounded_memory("a start", open);
        assert_eq!(
            (opened.last_zxid, assert_bounded_memory("the replay", || count(&opened.log))),
            (Zxid(RECORDS), RECORDS as usize)
        );
        let (from, log) = assert_bounded_memory("the search for a learner's place", || {
            opened.store.read_from(Zxid(7))
        })
        .expect("reads")
        .expect("reaches");
        assert_eq!(
            (from, assert_bounded_memory("what a learner is sent", || count(&log))),
            (Zxid(7), RECORDS as usize - 7)
        );
        assert!(
            log.bytes() > (RECORDS as u64 - 7) * RECORD_BYTES as u64
                && log.contains(Zxid(8))
                && !log.contains(Zxid(7))
        );
        assert_bounded_memory("a cut", || {
            opened.store.truncate(Milestone::unmarked(Zxid(RECORDS - 1)))
        })
        .expect("cuts");
    }
}
