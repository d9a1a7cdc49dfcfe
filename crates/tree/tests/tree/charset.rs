//! Which digest mismatches a JVM's charset may explain.

use oxkeeper_proto::Zxid;
use oxkeeper_proto::records::{CreateTxn, DeleteTxn, ErrorTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn, encode};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};

/// Applies the next transaction. Returns whether its mismatch, if any, is excusable.
fn apply(tree: &mut Tree, txn: &Txn<'_>, digest: u64) -> Option<bool> {
    let zxid = tree.last_zxid().next().0;
    let header = TxnHeader { zxid, kind: txn.op().0, ..TxnHeader::default() };
    let payload = encode(&header, txn, Some(digest));
    let applied = tree.apply(&LoggedTxn::read(&payload).unwrap(), &mut NoopSink);
    applied.digest_mismatch.map(|mismatch| mismatch.is_excusable)
}

fn create(path: &str) -> Txn<'_> {
    Txn::Create(CreateTxn {
        path: Some(path.into()),
        data: None,
        acl: None,
        ephemeral: false,
        parent_c_version: -1,
    })
}

const ERROR: Txn<'_> = Txn::Error(ErrorTxn { err: -101 });

#[test]
fn a_mismatch_is_excusable_only_while_the_digest_covers_a_non_ascii_path() {
    let mut tree = Tree::new(TreeOptions::default());
    assert_eq!(apply(&mut tree, &create("/Bern"), 1), Some(false));
    assert_eq!(apply(&mut tree, &create("/zookeeper/Zürich"), 1), Some(false));

    // A replay over a fuzzy snapshot repeats transactions.
    for _ in 0..2 {
        assert_eq!(apply(&mut tree, &create("/Zürich"), 1), Some(true));
    }
    let delete = Txn::Delete(DeleteTxn { path: Some("/Zürich".into()) });
    for _ in 0..2 {
        assert_eq!(apply(&mut tree, &delete, 1), Some(false));
    }
}

#[test]
fn a_match_with_a_non_ascii_path_proves_the_charset_of_its_epoch() {
    let mut tree = Tree::new(TreeOptions::default());
    let digest = tree.digest();
    assert_eq!(apply(&mut tree, &ERROR, digest), None);
    assert_eq!(apply(&mut tree, &create("/東京"), 1), Some(true));

    // The digest of a snapshot is a member's, not the leader's.
    let digest = tree.digest();
    tree.expect_digest_at(tree.last_zxid().next(), Some(digest));
    assert_eq!(apply(&mut tree, &ERROR, 1), None);
    assert_eq!(apply(&mut tree, &ERROR, 1), Some(true));

    assert_eq!(apply(&mut tree, &ERROR, digest), None);
    assert_eq!(apply(&mut tree, &ERROR, 1), Some(false));

    tree.set_last_zxid(Zxid::new(1, 0));
    assert_eq!(apply(&mut tree, &ERROR, 1), Some(true));
}
