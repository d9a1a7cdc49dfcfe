//! The memory of deleted nodes is freed. This file has one test, since it counts the bytes of the
//! whole process.

use oxkeeper_proto::ErrorCode;
use oxkeeper_proto::records::{CreateTxn, DeleteTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_tree::{NoopSink, ShrinkCursor, Tree, TreeOptions, snapshot};
use peak_alloc::PeakAlloc;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// With their data they fill enough pages for a loaded tree to take a block.
const NODES: usize = 30_000;
const DATA_BYTES: usize = 500;

fn apply(tree: &mut Tree, txn: Txn<'_>) {
    let header = TxnHeader { zxid: tree.last_zxid().0 + 1, ..TxnHeader::default() };
    assert_eq!(
        tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink).err,
        ErrorCode::OK
    );
}

/// Each even node is the parent of the next one.
fn path(number: usize) -> String {
    format!("/{}{}", number / 2, if number % 2 == 1 { "/child" } else { "" })
}

fn create(tree: &mut Tree, number: usize) {
    let (path, data) = (Some(path(number).into()), Some(&[number as u8; DATA_BYTES][..]));
    apply(
        tree,
        Txn::Create(CreateTxn { path, data, parent_c_version: -1, ..CreateTxn::default() }),
    );
}

fn reloaded(tree: &mut Tree) -> Tree {
    let (mut body, mut view) = (Vec::new(), tree.begin_view());
    while !view.next_chunk(tree, &mut body, 1 << 20) {}
    tree.end_view(view);
    snapshot::load(&mut &*body, TreeOptions::default()).unwrap()
}

fn assert_has(tree: &Tree, is_kept: impl Fn(usize) -> bool) {
    for number in 0..NODES {
        let (data, found) = ([number as u8; DATA_BYTES], tree.get(&path(number)));
        assert_eq!(found.and_then(|node| node.data()), is_kept(number).then_some(&data[..]));
    }
    let count = (0..NODES).filter(|number| is_kept(*number)).count();
    assert_eq!(tree.all_children_number("/"), count + 3);
    assert_eq!(tree.get("/").unwrap().subtree_data_bytes(), (count * DATA_BYTES) as u64);
}

#[test]
fn memory_is_freed_after_any_pattern_of_deletions() {
    let scattered = |number| number % 100 < 2;
    let last = |number| number >= NODES - 10;
    type IsKept = fn(usize) -> bool;
    let rows: [(IsKept, bool, usize); 3] =
        [(scattered, false, 20), (last, false, 6), (scattered, true, 20)];
    for (is_kept, is_loaded, max_percent) in rows {
        let before = MEMORY.current_usage();
        let mut tree = Tree::new(TreeOptions::default());
        (0..NODES).for_each(|number| create(&mut tree, number));
        let full = MEMORY.current_usage() - before;
        if is_loaded {
            tree = reloaded(&mut tree);
        }
        for number in (0..NODES).rev().filter(|number| !is_kept(*number)) {
            apply(&mut tree, Txn::Delete(DeleteTxn { path: Some(path(number).into()) }));
        }
        let (digest, mut next) = (tree.digest(), Some(ShrinkCursor::FIRST));
        while let Some(step) = next {
            next = tree.shrink(step);
        }
        let left = MEMORY.current_usage() - before;
        assert!(left * 100 <= full * max_percent, "{left} of {full} bytes, loaded: {is_loaded}");
        assert_has(&tree, is_kept);
        assert_eq!(reloaded(&mut tree).digest(), digest);
        (0..NODES).filter(|number| !is_kept(*number)).for_each(|number| create(&mut tree, number));
        assert_has(&tree, |_| true);
    }
}
