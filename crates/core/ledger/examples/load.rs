//! Writes a snapshot of two shapes of tree, and starts from it:
//!
//!     cargo run --release -p oxkeeper-ledger --example load -- <directory> [nodes]
//!
//! The directory is made, and emptied of what this example puts there. For instruction counts run
//! it under `valgrind --tool=callgrind --toggle-collect='load::start'`.

#![forbid(unsafe_code)]

mod shapes;

use oxkeeper_ledger::write_tree_snapshot;
use oxkeeper_proto::txn::DIGEST_VERSION;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd};
use oxkeeper_store::{Directories, OpenOptions, Opened, RealDisk, Store};
use oxkeeper_tree::{Tree, TreeOptions};
use shapes::{Filler, SHAPES, resident_bytes};
use std::time::Instant;

/// Returns the CPU time of all threads that this process has had, in steps of 10 ms.
fn cpu_time_ms() -> u64 {
    let text = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let (_, after_name) = text.rsplit_once(") ").expect("a name in brackets");
    after_name
        .split(' ')
        .skip(11)
        .take(2)
        .map(|ticks| ticks.parse::<u64>().expect("a number") * 10)
        .sum()
}

#[inline(never)]
fn start(directories: &Directories) -> Opened<Tree> {
    oxkeeper_ledger::open(
        &RealDisk::shared(),
        directories,
        &OpenOptions::default(),
        TreeOptions::default(),
    )
    .expect("opens")
}

fn main() {
    let mut arguments = std::env::args().skip(1);
    let directory = arguments.next().expect("a directory");
    let nodes = arguments.next().map_or(100_000, |text| text.parse().expect("a number of nodes"));
    for (name, shape) in SHAPES {
        let directories = Directories::single(&directory);
        let _ = std::fs::remove_dir_all(directories.snapshots());
        let disk = RealDisk::shared();
        let no_snapshot = |_: &mut _| Err::<(), _>("there is none".to_owned());
        let store = Store::open(&disk, &directories, &OpenOptions::default(), no_snapshot)
            .expect("opens")
            .store;

        let mut tree = Tree::new(TreeOptions::default());
        let mut filler = Filler::new(&mut tree);
        filler.fill(shape, nodes);
        let created = filler.nodes;

        let zxid = tree.last_zxid();
        let digest = tree.digest();
        let end = SnapshotEnd {
            digest: Some(SnapshotDigest { zxid, version: DIGEST_VERSION, digest }),
            last_zxid: Some(zxid),
        };
        write_tree_snapshot(
            &mut tree,
            store.snapshot_writer(zxid, Compression::None).expect("opens"),
            end,
        )
        .expect("there is room");
        drop((tree, store));

        let resident = resident_bytes();
        let cpu_ms_before = cpu_time_ms();
        let start_time = Instant::now();
        let opened = start(&directories);
        let wall = start_time.elapsed().as_millis();
        let cpu_ms = cpu_time_ms() - cpu_ms_before;

        let loaded = opened.snapshot.expect("just written").state;
        assert_eq!((loaded.digest(), loaded.node_count()), (digest, created + 5));
        let grown = resident_bytes().saturating_sub(resident) >> 20;
        println!(
            "{name}: {created} nodes loaded in {wall} ms, {cpu_ms} ms of CPU; {grown} MB more than \
             before"
        );
        let _ = std::fs::remove_dir_all(directories.snapshots());
    }
}
