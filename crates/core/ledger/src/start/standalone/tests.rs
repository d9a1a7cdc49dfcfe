//! Starts a standalone server on logs with wrong digests.

use super::*;
use crate::{StartOptions, Started, write_tree_snapshot};
use oxkeeper_proto::records::{CreateTxn, TxnHeader};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn, Txn, encode};
use oxkeeper_store::disk::Disk as _;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd, SnapshotFormat};
use oxkeeper_store::{Directories, DiskRef, LogOptions, OpenOptions, Opened};
use oxkeeper_tree::{Tree, TreeOptions};
use std::sync::Arc;

/// What the log has of a transaction.
#[derive(Clone, Copy)]
enum Logged {
    Right,
    WrongDigest,
    NoDigest,
    /// Nothing. The next transaction begins an epoch, which hides that.
    Lost,
}
use Logged::{Lost, NoDigest, Right, WrongDigest};

fn open(disk: &SimDisk) -> Opened<Tree> {
    let disk: DiskRef = Arc::new(disk.clone());
    let directories = Directories::single("/data");
    crate::open(&disk, &directories, &OpenOptions::default(), TreeOptions::default()).unwrap()
}

/// Writes an empty snapshot with this digest section, and a log that creates a znode with each
/// transaction.
fn write_files(prefix: &str, digest: Option<SnapshotDigest>, log: &[Logged]) -> SimDisk {
    let disk = SimDisk::new();
    let store = open(&disk).store;
    let mut tree = Tree::new(TreeOptions::default());
    let writer = store.snapshot_writer(Zxid::ZERO, Compression::None).unwrap();
    write_tree_snapshot(&mut tree, writer, SnapshotEnd { digest, last_zxid: None }).unwrap();

    let mut writer = store.txn_log(LogOptions::default()).unwrap();
    let mut zxid = Zxid(1);
    for (index, logged) in log.iter().enumerate() {
        let create = CreateTxn {
            path: Some(format!("/{prefix}{index}").into()),
            parent_c_version: index as i32 + 1,
            ..CreateTxn::default()
        };
        let txn = Txn::Create(create);
        let header = TxnHeader { zxid: zxid.0, kind: txn.op().0, ..TxnHeader::default() };
        let txn = LoggedTxn { header, txn, digest: None };
        tree.apply(&txn, &mut NoopSink);

        let digest = match logged {
            Right => Some(tree.digest()),
            WrongDigest => Some(tree.digest() + 1),
            NoDigest => None,
            Lost => {
                zxid = Zxid::new(zxid.epoch() + 1, 1);
                continue;
            }
        };
        writer.append(&[encode(&txn.header, &txn.txn, digest)]).unwrap();
        zxid = zxid.next();
    }
    writer.close().unwrap();
    disk
}

/// Starts a standalone server, which writes a snapshot at once.
fn start(disk: &SimDisk) -> Result<Option<StandaloneMismatch>, StartError> {
    let disk: DiskRef = Arc::new(disk.clone());
    let options = StartOptions::new(Directories::single("/data"), 0);
    let Started { store, mut tree, mismatch, .. } = crate::start(&disk, &options, &mut |_| {})?;

    let end = SnapshotFormat::default().end(tree.last_zxid(), tree.digest());
    let writer = store.snapshot_writer(tree.last_zxid(), Compression::None)?;
    write_tree_snapshot(&mut tree, writer, end)?;
    Ok(mismatch)
}

#[test]
fn only_a_mismatch_that_lasts_and_has_no_other_cause_stops_the_start() {
    for (case, prefix, log, starts) in [
        ("a lost log", "a", &[Right, Lost, Right, Right][..], false),
        ("and an error record", "a", &[Right, Lost, Right, NoDigest, Right, NoDigest], false),
        ("and non-ASCII paths", "é", &[Right, Lost, Right, Right], false),
        ("a wrong last digest", "a", &[Right, WrongDigest], true),
        ("two single ones", "a", &[WrongDigest, Right, WrongDigest, NoDigest], true),
        ("pipelined ones", "a", &[Right, WrongDigest, WrongDigest, WrongDigest], true),
        ("and a lost log", "a", &[Right, WrongDigest, Lost, Right], false),
        ("a snapshot of another tree", "a", &[WrongDigest, WrongDigest], false),
        ("a later match", "a", &[WrongDigest, WrongDigest, Right], true),
        ("a JVM's charset", "é", &[WrongDigest, WrongDigest, WrongDigest], true),
        ("a JVM that continued the epoch", "é", &[Right, WrongDigest, WrongDigest], true),
    ] {
        let disk = write_files(prefix, None, log);
        for _ in 0..2 {
            assert_eq!(start(&disk).is_ok(), starts, "{case}");
        }
    }
}

#[test]
fn a_fuzzy_snapshot_that_the_replay_cannot_repair_stops_no_start() {
    let fuzzy = SnapshotDigest { zxid: Zxid(2), version: DIGEST_VERSION, digest: 1 };
    let disk = write_files("a", Some(fuzzy), &[WrongDigest; 4]);

    start(&disk).unwrap();
}

#[test]
fn a_persistent_mismatch_is_reported_until_it_is_accepted() {
    for (prefix, wrong, is_recorded) in [("a", 3, true), ("a", 2, false), ("é", 3, false)] {
        let disk = write_files(prefix, None, &[vec![Right], vec![WrongDigest; wrong]].concat());
        let is_reported = |disk| start(disk).unwrap().is_some_and(|it| it.is_recorded);
        assert_eq!(is_reported(&disk), is_recorded, "{prefix} {wrong}");

        // As after a purge, only the snapshot of the first start is left.
        let logs = std::path::Path::new("/data/version-2");
        disk.remove(&logs.join("log.1")).unwrap();
        assert_eq!(is_reported(&disk), is_recorded, "{prefix} {wrong}");

        disk.put("/data/initialize".as_ref(), b"");
        for _ in 0..2 {
            assert_eq!(start(&disk).unwrap(), None);
        }
    }
}

#[test]
fn the_override_is_needed_only_once() {
    let disk = write_files("a", None, &[Right, Lost, Right, Right]);
    assert!(start(&disk).unwrap_err().to_string().contains("`initialize`"));

    disk.put("/data/initialize".as_ref(), b"");
    for _ in 0..3 {
        start(&disk).unwrap();
    }
}
