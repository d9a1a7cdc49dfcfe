//! Makes a tree silently wrong, as a ZooKeeper bug can. The wrong znode is one that no client uses,
//! so all other checks still apply.

use crate::server_parts::tree_options;
use crate::start::read_history;
use oxkeeper_ledger::write_tree_snapshot;
use oxkeeper_proto::records::{CreateTxn, DeleteTxn, SetDataTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_store::snapshot::SnapshotEnd;
use oxkeeper_store::{DiskRef, Role};
use oxkeeper_tree::{NoopSink, Tree};

const PATH: &str = "/zookeeper";
const WRONG_DATA: &[u8] = b"wrong";

/// A child of [`PATH`] that every intact tree has. No digest covers it.
const ORPHAN_PATH: &str = "/zookeeper/quota";
/// A session that no server has opened.
const ORPHAN_OWNER: i64 = 7;

fn apply(tree: &mut Tree, txn: Txn<'_>) {
    let header = TxnHeader { client_id: ORPHAN_OWNER, kind: txn.op().0, ..TxnHeader::default() };
    tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
}

fn falsify(tree: &mut Tree, has_orphan: bool) {
    let change = SetDataTxn { path: Some(PATH.into()), data: Some(WRONG_DATA), version: 0 };
    apply(tree, Txn::SetData(change));

    if has_orphan {
        let path = Some(ORPHAN_PATH.into());
        apply(tree, Txn::Delete(DeleteTxn { path: path.clone() }));
        apply(tree, Txn::Create(CreateTxn { path, ephemeral: true, ..CreateTxn::default() }));
        assert_eq!(tree.orphaned_owners().len(), 1);
    }
}

/// Replaces the history of a stopped member by a snapshot of a wrong tree, as if a leader had sent
/// it. With `has_orphan`, one znode of that tree is ephemeral and lacks its session. Returns `None`
/// if the disk fails.
pub(crate) fn falsify_files(disk: &DiskRef, has_orphan: bool) -> Option<()> {
    let (mut store, mut tree, recovery) = read_history(disk, Role::VOTER).ok()?;
    falsify(&mut tree, has_orphan);

    let writer = store.staged_snapshot_writer(recovery.last).ok()?;
    write_tree_snapshot(&mut tree, writer, SnapshotEnd::default()).ok()?;
    store.adopt_staged(recovery.last).ok().map(drop)
}

pub(crate) fn is_wrong(tree: &Tree) -> bool {
    tree.get(PATH).is_some_and(|node| node.data() == Some(WRONG_DATA))
}

/// Returns whether a tree has the znode that is an orphan only in a wrong tree.
pub(crate) fn has_orphans_path(tree: &Tree) -> bool {
    tree.get(ORPHAN_PATH).is_some()
}

/// Returns the digest that a tree would have without the wrong znode.
pub(crate) fn corrected_digest(tree: &Tree) -> u64 {
    if !is_wrong(tree) {
        return tree.digest();
    }

    let share = |tree: &Tree| u64::from(tree.get(PATH).expect("it is never deleted").digest().0);
    tree.digest().wrapping_sub(share(tree)).wrapping_add(share(&Tree::new(tree_options())))
}
