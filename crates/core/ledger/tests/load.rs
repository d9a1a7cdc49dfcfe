//! Loads snapshots that are large enough for a second thread.

use oxkeeper_ledger::{load, write_tree_snapshot};
use oxkeeper_proto::Zxid;
use oxkeeper_proto::records::{CreateTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_store::DiskRef;
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotEnd, SnapshotReader, SnapshotWriter};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const DIRECTORY: &str = "/data/version-2";
const FILE: &str = "/data/version-2/snapshot.0";

/// Writes a snapshot of 3 MB whose children come in turns, so that most nodes have another parent
/// than the one before.
fn write_snapshot() -> (SimDisk, Tree) {
    let sim = SimDisk::new();
    let disk: DiskRef = Arc::new(sim.clone());
    let mut tree = Tree::new(TreeOptions::default());
    for number in 0..20_000_i64 {
        let path = if number < 100 {
            format!("/parent-{number}")
        } else {
            format!("/parent-{}/child-{number}", number % 100)
        };
        let data = vec![number as u8; number as usize % 120];
        let txn = Txn::Create(CreateTxn {
            path: Some(path.into()),
            data: Some(&data),
            parent_c_version: -1,
            ..CreateTxn::default()
        });
        let header = TxnHeader { zxid: number + 1, ..TxnHeader::default() };
        tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
    }
    disk.create_directories(Path::new(DIRECTORY)).expect("makes a directory");
    let writer = SnapshotWriter::create(&disk, Path::new(DIRECTORY), Zxid::ZERO, Compression::None)
        .expect("there is room");
    write_tree_snapshot(&mut tree, writer, SnapshotEnd::default()).expect("there is room");
    (sim, tree)
}

fn open(sim: &SimDisk) -> SnapshotReader {
    let disk: DiskRef = Arc::new(sim.clone());
    SnapshotReader::open(&disk, Path::new(FILE)).expect("a snapshot")
}

#[test]
fn a_large_snapshot_loads_as_a_small_one_does() {
    let (sim, tree) = write_snapshot();
    let mut reader = open(&sim);
    let loaded = load(&mut reader, TreeOptions::default()).expect("loads");
    reader.finish().expect("the checksum fits");
    assert_eq!((loaded.digest(), loaded.node_count()), (tree.digest(), tree.node_count()));
    assert_eq!(loaded.approximate_data_size(), tree.approximate_data_size());
    let inline =
        oxkeeper_tree::snapshot::load(&mut open(&sim), TreeOptions::default()).expect("loads");
    assert_eq!((inline.digest(), inline.node_count()), (tree.digest(), tree.node_count()));
    for path in ["/parent-7", "/parent-7/child-19907", "/zookeeper/config"] {
        let (node, expected) =
            (loaded.get(path).expect("loaded"), tree.get(path).expect("created"));
        assert_eq!((node.stat(), node.data()), (expected.stat(), expected.data()), "{path}");
    }
}

/// Writes a snapshot of 12 MB with a znode of 6 MB, which is longer than an unverified piece.
fn write_large_znodes(compression: Compression) -> (SimDisk, PathBuf) {
    let sim = SimDisk::new();
    let disk: DiskRef = Arc::new(sim.clone());
    let mut tree = Tree::new(TreeOptions::default());
    for zxid in 1..=2 {
        let data = vec![0; 6_000_000];
        let path = Some(format!("/large-{zxid}").into());
        let txn = Txn::Create(CreateTxn { path, data: Some(&data), ..CreateTxn::default() });
        let header = TxnHeader { zxid, ..TxnHeader::default() };
        tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
    }

    let directory = Path::new(DIRECTORY);
    disk.create_directories(directory).expect("makes a directory");
    let writer = SnapshotWriter::create(&disk, directory, Zxid::ZERO, compression).expect("opens");
    let file = write_tree_snapshot(&mut tree, writer, SnapshotEnd::default()).expect("writes");
    (sim, directory.join(file.name))
}

#[test]
fn a_long_znode_is_loaded() {
    for compression in [Compression::None, Compression::Gz, Compression::Snappy] {
        let (sim, path) = write_large_znodes(compression);
        let mut reader = SnapshotReader::open(&(Arc::new(sim) as DiskRef), &path).expect("opens");

        let tree = load(&mut reader, TreeOptions::default()).expect("loads");
        reader.finish().expect("the checksum fits");
        assert_eq!(tree.get("/large-2").and_then(|node| Some(node.data()?.len())), Some(6_000_000));
    }
}

#[test]
fn a_corrupt_length_or_count_is_found_before_the_rest_of_the_file_is_buffered() {
    const SESSION_COUNT: u64 = 16;
    const ROOT_PATH_LENGTH: u64 = 24;

    // The first length lies beyond the end of the file, and the second within it.
    for (offset, bit) in
        [(ROOT_PATH_LENGTH, 0x40), (ROOT_PATH_LENGTH + 1, 0x80), (SESSION_COUNT, 1)]
    {
        let (sim, _) = write_large_znodes(Compression::None);
        sim.corrupt_byte(Path::new(FILE), offset, |byte| byte ^ bit);

        let mut reader = open(&sim);
        assert!(load(&mut reader, TreeOptions::default()).is_err());
        let mut unread = Vec::new();
        // The read fails, because the reader refuses to continue the piece.
        let error = reader.read_to_end(&mut unread).expect_err("the file is not at its end");
        assert_eq!(error.kind(), ErrorKind::InvalidData, "offset {offset}");
    }
}

#[test]
fn corruption_in_a_large_snapshot_fails_the_load() {
    let (sim, _) = write_snapshot();
    // The highest byte of some length, a path's or the data's, or text that is no name of this
    // parent.
    for offset in (100_000..2_000_000).step_by(190_001) {
        sim.corrupt_byte(Path::new(FILE), offset, |byte| byte ^ 0xff);
        let mut reader = open(&sim);
        let loaded = load(&mut reader, TreeOptions::default());
        assert!(loaded.is_err() || reader.finish().is_err(), "damage at {offset}");
        sim.corrupt_byte(Path::new(FILE), offset, |byte| byte ^ 0xff);
    }
    assert!(load(&mut open(&sim), TreeOptions::default()).is_ok());
}
