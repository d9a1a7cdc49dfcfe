//! Appending: the bytes on the disk, padding, rolling, failures of the disk.

use crate::common;

use crate::common::{directories, history, open, options, payload, shared};
use oxkeeper_proto::Zxid;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::format::log::{FILE_HEADER, decode_log};
use oxkeeper_store::txn_log::padded_size;
use oxkeeper_store::{AppendError, LogOptions, Pace, Synced, TxnLog};
use std::path::Path;
use std::time::Duration;

const DIRECTORY: &str = "/data/version-2";

fn started(disk: &SimDisk, options: LogOptions) -> TxnLog {
    let opened = open(disk).expect("opens");
    let mut store = opened.store;
    if opened.needs_snapshot {
        common::write_snapshot(&mut store, Zxid(0), Default::default(), 50).expect("space");
    }
    store.txn_log(options).expect("lists")
}

#[test]
fn log_padding_matches_zookeeper() {
    let java = 64 << 20;
    let cases = [
        (16, 16, java, 16 + (64 << 20)),
        (16 + (64 << 20) - 4096, 16 + (64 << 20), java, 16 + (128 << 20)),
        (16 + (64 << 20) - 4097, 16 + (64 << 20), java, 16 + (64 << 20)),
        (200 << 20, 16 + (64 << 20), java, 256 << 20),
        (16, 16, 0, 16),
        (16, 16, -1024, 16),
    ];
    for (position, size, pre_alloc, expected) in cases {
        assert_eq!(
            padded_size(position, size, pre_alloc),
            expected,
            "{position} {size} {pre_alloc}"
        );
    }
}

#[test]
fn a_log_consists_of_header_records_and_zero_padding() {
    let disk = SimDisk::new();
    let mut log = started(&disk, options());
    let payloads: Vec<_> = (1..=3).map(|zxid| payload(zxid, b"data")).collect();
    log.append(&payloads[..1]).unwrap();
    log.append(&payloads[1..]).unwrap();
    assert_eq!(log.sync().unwrap().through, Some(Zxid(3)));
    let bytes = shared(&disk).read(&Path::new(DIRECTORY).join("log.1")).unwrap();
    assert_eq!(bytes.len(), 16 + (16 << 10));
    assert_eq!(log.current_bytes(), bytes.len() as u64);
    let (records, scan) = decode_log(&bytes);
    assert_eq!(records.iter().map(|record| record.payload).collect::<Vec<_>>(), payloads);
    assert_eq!(scan.data_end, scan.valid_end);
}

#[test]
fn preallocation_never_overwrites_a_record() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 1 << 20, ..options() });
    let mut expected = Vec::new();
    for zxid in 1..=60 {
        let transaction = payload(zxid, &vec![zxid as u8; 10_000]);
        let helper = log.preallocate();
        log.append(std::slice::from_ref(&transaction)).unwrap();
        expected.push((Zxid(zxid), transaction));
        if let Some(helper) = helper {
            helper.run().unwrap();
        }
        log.sync().unwrap();
    }
    disk.crash();
    assert_eq!(history(&open(&disk).unwrap()), expected);
}

#[test]
fn preallocation_stays_ahead_of_the_records_and_stops_near_a_planned_roll() {
    use std::os::unix::fs::MetadataExt as _;
    const TXNS: i64 = 300;
    if !oxkeeper_kernel::files::reports_errors_per_handle() {
        return;
    }
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let mut log =
        TxnLog::new(&oxkeeper_store::RealDisk::shared(), directory, LogOptions::default(), None, 0);
    let filled = || std::fs::metadata(directory.join("log.1")).unwrap().blocks() * 512;
    let mut written = 0;
    for zxid in 1..=TXNS {
        // The first estimates are too low.
        let transaction = payload(zxid, &vec![1; if zxid < 100 { 100 } else { 10_000 }]);
        written += transaction.len() as u64;
        log.append(&[transaction]).unwrap();
        while let Some(helper) = log.preallocate_for((TXNS - zxid) as u64) {
            helper.run().unwrap();
        }
        assert!(filled() > written + (128 << 10), "{} bytes for {written}", filled());
    }
    assert!(filled() < written + (1 << 20), "{} bytes for {written}", filled());
}

#[test]
fn a_saturated_log_is_not_zero_filled_and_is_evicted_from_the_page_cache() {
    const RECORD_BYTES: usize = 10_000;
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 64 << 20, ..options() });
    let mut expected = Vec::new();
    // Returns how often the helper has written.
    let mut write = |batches: usize, records: usize| {
        let mut writes = 0;
        for _ in 0..batches {
            let zxids = (1..=records).map(|nth| Zxid((expected.len() + nth) as i64));
            let batch: Vec<_> = zxids
                .map(|zxid| (zxid, payload(zxid.0, &vec![zxid.0 as u8; RECORD_BYTES])))
                .collect();
            log.append(&batch.iter().map(|(_, payload)| payload).collect::<Vec<_>>()).unwrap();
            log.sync().unwrap();
            expected.extend(batch);
            let before = disk.counts().writes;
            while let Some(helper) = log.preallocate() {
                helper.run().unwrap();
            }
            writes += disk.counts().writes - before;
        }
        writes
    };
    write(2, 80);
    assert_eq!(write(20, 80), 0);
    // 17.7 MB are written.
    assert_eq!(disk.counts().evicted_before, 8 << 20);
    assert!(write(50, 1) > 0, "zeros are back when the load has fallen");
    disk.crash();
    assert!(history(&open(&disk).unwrap()) == expected);
}

#[test]
fn zero_filling_stops_only_while_most_records_are_large() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 64 << 20, ..options() });
    let mut expected = Vec::new();
    let mut is_zero_filled = |lengths: &[usize], repetitions: usize| {
        let mut has_written = false;
        for length in lengths.repeat(repetitions) {
            let zxid = expected.len() as i64 + 1;
            let transaction = payload(zxid, &vec![7; length]);
            log.append(&[&transaction]).unwrap();
            log.sync().unwrap();
            expected.push((Zxid(zxid), transaction));

            let writes = disk.counts().writes;
            while let Some(helper) = log.preallocate_for(1) {
                helper.run().unwrap();
            }
            has_written |= disk.counts().writes > writes;
        }
        has_written
    };

    assert!(is_zero_filled(&[50_000], 20), "a few large records change nothing");
    assert!(!is_zero_filled(&[50_000], 30));
    assert!(!is_zero_filled(&[500_000, 50_000, 50_000, 50_000, 50_000, 100], 2));
    assert!(is_zero_filled(&[100], 8), "small writes get their zeros back");
    for _ in 0..5 {
        assert!(is_zero_filled(&[500_000, 100, 100], 1), "most fsyncs are for small writes");
    }

    disk.crash();
    assert!(history(&open(&disk).unwrap()) == expected);
}

#[test]
fn large_records_of_any_alignment_are_intact_and_fsynced_within_the_window() {
    let disk = SimDisk::new();
    let mut log = started(&disk, options());
    let data: Vec<u8> = (0..1 << 20).map(|at| (at % 251) as u8).collect();
    let lengths = [131_072, 5, 135_123, 999_999, 1 << 20, 500_000, 1_000_001].repeat(3);
    let batch: Vec<_> = (1..).zip(lengths).map(|(zxid, n)| payload(zxid, &data[..n])).collect();
    log.append(&batch[..1]).unwrap();
    log.sync().unwrap();

    let syncs = disk.counts().syncs;
    log.append(&batch[1..]).unwrap();
    assert_eq!(disk.counts().syncs, syncs + 1, "11 MB exceed the window once");
    log.sync().unwrap();

    disk.crash();
    assert!(history(&open(&disk).unwrap()).into_iter().map(|(_, payload)| payload).eq(batch));
}

#[test]
fn the_next_file_is_prepared_while_a_long_one_is_written() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 64 << 10, ..options() });
    let prepared = Path::new(DIRECTORY).join("oxkeeper.tmp.next-log");
    let mut expected = Vec::new();
    for zxid in 1..=100 {
        let transaction = payload(zxid, &[zxid as u8; 1000]);
        log.append(std::slice::from_ref(&transaction)).unwrap();
        log.sync().unwrap();
        expected.push((Zxid(zxid), transaction));
        while let Some(helper) = log.preallocate() {
            helper.run().unwrap();
        }
        let exists = shared(&disk).exists(&prepared).unwrap();
        // The file needs 4 KiB of records before.
        assert_eq!(exists, zxid % 20 > 3 || zxid % 20 == 0, "behind {zxid}");
        if zxid % 20 == 0 {
            log.roll().unwrap();
        }
    }
    let bytes = shared(&disk).read(&Path::new(DIRECTORY).join("log.15")).unwrap();
    assert_eq!((bytes.len(), decode_log(&bytes).0.len()), (16 + (64 << 10), 20));
    log.close().unwrap();
    assert!(!shared(&disk).exists(&prepared).unwrap());
    disk.crash();
    assert_eq!(history(&open(&disk).unwrap()), expected);
}

/// Java does not start on a log without a header.
#[test]
fn a_crash_after_renaming_a_preallocated_log_leaves_a_valid_header() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 256 << 10, ..options() });
    let first = payload(1, &[1; 20_000]);
    log.append(std::slice::from_ref(&first)).unwrap();
    log.sync().unwrap();
    while let Some(helper) = log.preallocate() {
        helper.run().unwrap();
    }
    let directory = Path::new(DIRECTORY);
    let second = directory.join("log.2");
    shared(&disk).rename(&directory.join("oxkeeper.tmp.next-log"), &second).unwrap();
    shared(&disk).sync_directory(directory).unwrap();
    drop(log);
    disk.crash();
    let mut expected = FILE_HEADER.to_vec();
    expected.resize(16 + (256 << 10), 0);
    assert!(shared(&disk).read(&second).unwrap() == expected);
    assert_eq!(history(&open(&disk).unwrap()), [(Zxid(1), first)]);
    assert!(!shared(&disk).exists(&second).unwrap());
}

#[test]
fn a_log_rolls_by_size_and_on_demand() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { size_limit_bytes: Some(20 << 10), ..options() });
    for zxid in 1..=40 {
        log.append(&[payload(zxid, &[1; 1000])]).unwrap();
        log.sync().unwrap();
        if zxid == 5 {
            log.roll().unwrap();
        }
    }
    drop(log);
    disk.crash();
    let names: Vec<_> = shared(&disk)
        .list(Path::new(DIRECTORY))
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .filter(|name| name.starts_with("log."))
        .collect();
    // The thirteenth record of 1,045 bytes begins less than 4,096 bytes before the end of the first
    // 16 KiB.
    assert_eq!(names, ["log.1", "log.13", "log.20", "log.6"]);
    assert_eq!(history(&open(&disk).unwrap()).len(), 40);
}

#[test]
fn only_consecutive_zxids_are_appended() {
    const EPOCH: i64 = 1 << 32;
    for (next, is_valid) in [
        ([2, 3], true),
        ([2, EPOCH + 1], true),
        ([3, 4], false),
        ([2, 4], false),
        ([1, 2], false),
        ([2, EPOCH + 2], false),
    ] {
        let disk = SimDisk::new();
        let mut log = started(&disk, options());
        log.append(&[payload(1, b"a")]).unwrap();
        log.close_file().unwrap();
        assert_eq!(log.append(&next.map(|zxid| payload(zxid, b"b"))).is_ok(), is_valid, "{next:?}");
        disk.crash();
        assert_eq!(open(&disk).unwrap().last_zxid.0, if is_valid { next[1] } else { 1 });
    }
}

#[test]
fn the_open_log_continues_if_the_next_cannot_be_created() {
    let disk = SimDisk::new();
    let mut log = started(&disk, options());
    log.append(&[payload(1, b"a")]).unwrap();
    for (zxid, capacity) in [(2, Some(disk.used_bytes())), (3, None)] {
        disk.set_capacity(capacity);
        log.roll_if_possible().unwrap();
        log.append(&[payload(zxid, b"b")]).unwrap();
        log.sync().unwrap();
    }
    disk.lose_unsynced();
    let opened = open(&disk).unwrap();
    assert_eq!(opened.last_zxid, Zxid(3));
    assert_eq!(
        [1, 2, 3].map(|first| opened.store.log_summary().has_log(Zxid(first))),
        [true, false, true]
    );
}

#[test]
fn after_a_failed_sync_nothing_is_written_or_synced_again() {
    for nth in 0..3 {
        let disk = SimDisk::new();
        let mut log = started(&disk, options());
        disk.fail_sync(nth);
        let mut acknowledged = 0;
        for zxid in 1..=5 {
            log.append(&[payload(zxid, b"x")]).unwrap();
            match log.sync() {
                Ok(synced) => acknowledged = synced.through.unwrap().0,
                Err(_) => break,
            }
        }
        // The first acknowledgement needs two syncs: the file and its name.
        assert_eq!(acknowledged, [0, 0, 1][nth as usize]);
        let before = disk.counts();
        assert!(matches!(log.append(&[payload(9, b"x")]), Err(AppendError::Fatal(_))));
        assert!(log.sync().is_err());
        assert!(log.roll().is_err());
        assert!(log.preallocate().is_none());
        assert!(log.close().is_err());
        assert_eq!(disk.counts(), before, "the disk was touched after a failed sync");
    }
}

#[test]
fn a_full_disk_rejects_the_whole_batch_and_accepts_a_later_retry() {
    for tight in (0..40).map(|i| i * 512) {
        let disk = SimDisk::new();
        let mut log = started(&disk, options());
        disk.set_capacity(Some(disk.used_bytes() + tight));
        let mut zxid = 0;
        let mut kept = Vec::new();
        loop {
            let batch: Vec<_> = (1..=3).map(|i| payload(zxid + i, &[i as u8; 700])).collect();
            match log.append(&batch) {
                Ok(()) => {
                    log.sync().unwrap();
                    zxid += 3;
                    kept.extend(batch);
                }
                Err(error) => {
                    assert_eq!(error, AppendError::NoSpace);
                    break;
                }
            }
        }
        // A crash here finds what was acknowledged.
        let copy = disk.fork();
        copy.set_capacity(None);
        copy.power_cut(tight);
        assert_eq!(history(&open(&copy).unwrap()).len(), kept.len());
        disk.set_capacity(None);
        let more = payload(zxid + 1, b"after");
        log.append(std::slice::from_ref(&more)).unwrap();
        log.sync().unwrap();
        kept.push(more);
        disk.power_cut(tight);
        assert_eq!(
            history(&open(&disk).unwrap())
                .into_iter()
                .map(|(_, payload)| payload)
                .collect::<Vec<_>>(),
            kept
        );
    }
}

#[test]
fn probing_for_free_space_does_not_change_the_log() {
    for logged in [0, 3] {
        let disk = SimDisk::new();
        let mut log = started(&disk, options());
        (1..=logged).for_each(|zxid| log.append(&[payload(zxid, b"x")]).unwrap());
        log.sync().unwrap();
        let large = [payload(logged + 1, &[7; 100_000])];
        disk.set_capacity(Some(disk.used_bytes() + 50_000));
        assert_eq!(log.append(&large), Err(AppendError::NoSpace));
        assert!(!log.has_room(200_000));
        disk.set_capacity(Some(disk.used_bytes() + 300_000));
        assert!(log.has_room(200_000));
        assert_eq!(history(&open(&disk.fork()).unwrap()).len(), logged as usize);
        log.append(&large).unwrap();
        log.sync().unwrap();
        disk.power_cut(1);
        assert_eq!(history(&open(&disk).unwrap()).len(), logged as usize + 1);
    }
}

#[test]
fn the_reserve_file_leaves_room_for_the_first_write() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { reserve_bytes: 1 << 20, ..options() });
    disk.set_capacity(Some(disk.used_bytes() + (1 << 20)));
    assert!(!log.create_reserve().unwrap());
    log.append(&[payload(1, b"x")]).unwrap();
}

#[test]
fn deleting_the_reserve_file_frees_space() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { reserve_bytes: 1 << 20, ..options() });
    assert!(log.create_reserve().unwrap());
    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(log.append(&[payload(1, b"x")]), Err(AppendError::NoSpace));
    shared(&disk).remove("/data/version-2/oxkeeper.reserve".as_ref()).unwrap();
    log.append(&[payload(1, b"x")]).unwrap();
    assert_eq!(log.sync().unwrap().through, Some(Zxid(1)));
}

#[test]
fn force_sync_off_syncs_nothing() {
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { force_sync: false, ..options() });
    let before = disk.counts().syncs;
    log.append(&[payload(1, b"x")]).unwrap();
    assert_eq!(log.sync().unwrap().through, Some(Zxid(1)));
    assert_eq!(disk.counts().syncs, before);
}

#[test]
fn each_kind_of_roll_fsyncs_the_old_log_once_without_force_sync() {
    let check = |size_limit_bytes, roll: fn(&mut oxkeeper_store::TxnLog)| {
        let disk = SimDisk::new();
        let mut log =
            started(&disk, LogOptions { force_sync: false, size_limit_bytes, ..options() });
        let before = disk.counts().syncs;
        common::log_each(&mut log, 1..=1, 100);
        roll(&mut log);
        common::log_each(&mut log, 2..=2, 100);
        assert!(disk.counts().syncs <= before + 2, "the old log and its directory");

        disk.lose_unsynced();
        assert_eq!(open(&disk).unwrap().last_zxid, Zxid(1));
    };
    check(None, |log| assert!(log.roll().is_ok()));
    check(None, |log| log.roll_if_possible().unwrap());
    check(Some(1), |_| {});
}

#[test]
fn the_slow_fsync_warning_matches_zookeeper() {
    let (synced, elapsed) =
        (Synced { through: None, file_bytes: 67108880 }, Duration::from_millis(1001));
    let expected = "fsync-ing the write ahead log in SyncThread:0 took 1001ms which will \
                    adversely effect operation latency.File size is 67108880 bytes. See the \
                    ZooKeeper troubleshooting guide";
    assert_eq!(synced.warning("SyncThread:0", elapsed, 1000).as_deref(), Some(expected));
    assert_eq!(synced.warning("SyncThread:0", elapsed, 1001), None);
}

#[test]
fn a_directory_in_use_is_refused() {
    let disk = SimDisk::new();
    let first = open(&disk).unwrap();
    assert!(matches!(open(&disk), Err(oxkeeper_store::OpenError::InUse(_))));
    drop(first);
    assert!(open(&disk).is_ok());
    let _ = directories();
}

#[test]
fn bulk_writes_take_one_fsync_for_8_mib() {
    use std::io::Write as _;
    let disk = SimDisk::new();
    let mut log = started(&disk, LogOptions { pre_alloc_bytes: 64 << 20, ..options() });
    log.append(&[payload(1, b"x")]).unwrap();
    log.sync().unwrap();
    let mut before = disk.counts().syncs;
    let mut syncs = || disk.counts().syncs - std::mem::replace(&mut before, disk.counts().syncs);

    log.preallocate().unwrap().run().unwrap();
    assert_eq!(syncs(), 1, "zeros");

    // Eight of these fit into the window that recovery tolerates, and nine do not.
    log.append(&(2..19).map(|zxid| payload(zxid, &vec![7; 1_000_000])).collect::<Vec<_>>())
        .unwrap();
    assert_eq!(syncs(), 2, "a batch");
    disk.lose_unsynced();
    let opened = open(&disk).unwrap();
    assert_eq!(opened.last_zxid, Zxid(17));

    for (pace, expected) in [(Pace::Background, 3), (Pace::FullSpeed, 2)] {
        syncs();
        let mut writer = opened.store.snapshot_writer(Zxid(17), Default::default()).unwrap();
        writer.set_pace(pace);
        writer.write_all(&vec![7; 9 << 20]).unwrap();
        writer.finish_unverified().unwrap();
        assert_eq!(syncs(), expected, "a snapshot and its name, {pace:?}");
    }
}

#[test]
fn a_record_above_the_unsynced_limit_is_fsynced_in_chunks() {
    let disk = SimDisk::new();
    let mut log = started(&disk, options());
    let before = disk.counts().syncs;
    log.append(&[payload(1, b"x"), payload(2, &vec![7; 8 << 20]), payload(3, b"x")]).unwrap();
    assert_eq!(disk.counts().syncs - before, 1 + 9, "before it, and after each piece");
}
