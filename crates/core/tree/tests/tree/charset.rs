//! Which digest mismatches a JVM's charset may explain.

use oxkeeper_proto::Zxid;
use oxkeeper_proto::records::{
    CreateSessionTxn, CreateTxn, DeleteTxn, ErrorTxn, SetDataTxn, TxnHeader,
};
use oxkeeper_proto::txn::{LoggedTxn, Txn, encode};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};

/// Applies the next transaction. Returns whether its mismatch, if any, is excusable.
fn apply(tree: &mut Tree, txn: &Txn<'_>, digest: u64) -> Option<bool> {
    apply_at(tree, tree.last_zxid().next(), txn, digest)
}

fn apply_at(tree: &mut Tree, zxid: Zxid, txn: &Txn<'_>, digest: u64) -> Option<bool> {
    let header = TxnHeader { zxid: zxid.0, kind: txn.op().0, ..TxnHeader::default() };
    let payload = encode(&header, txn, Some(digest));
    let applied = tree.apply(&LoggedTxn::read(&payload).unwrap(), &mut NoopSink);
    applied.digest_mismatch.map(|mismatch| mismatch.is_excusable)
}

fn create(path: &str) -> Txn<'_> {
    create_nth(path, -1)
}

fn create_nth(path: &str, parent_c_version: i32) -> Txn<'_> {
    Txn::Create(CreateTxn {
        path: Some(path.into()),
        data: None,
        acl: None,
        ephemeral: false,
        parent_c_version,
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

#[test]
fn a_recorded_utf8_epoch_leaves_no_excuse_for_its_transactions() {
    let mut tree = Tree::new(TreeOptions::default());
    tree.set_recorded_utf8_epoch(Some(2));
    assert_eq!(apply(&mut tree, &create("/東京"), 1), Some(true));

    // A ZooKeeper follower may have written the snapshot.
    tree.expect_digest_at(Zxid::new(2, 1), Some(1));
    assert_eq!(apply_at(&mut tree, Zxid::new(2, 1), &ERROR, 1), Some(true));
    assert_eq!(apply(&mut tree, &ERROR, 1), Some(false));

    let other_charset = tree.digest() ^ 1;
    let digest = tree.digest();
    assert_eq!(tree.utf8_epoch(), None);
    assert_eq!(apply(&mut tree, &ERROR, digest), None);
    assert_eq!(apply_at(&mut tree, Zxid::new(3, 1), &ERROR, other_charset), Some(true));
    assert_eq!(tree.utf8_epoch(), Some(2));
}

const SESSION: Txn<'_> = Txn::CreateSession(CreateSessionTxn { time_out: 4000 });
const EPOCH_START: Zxid = Zxid::new(1, 1);

/// Returns a tree with one non-ASCII path, and its digest.
fn before_election() -> (Tree, u64) {
    let mut tree = Tree::new(TreeOptions::default());
    apply(&mut tree, &create("/Zürich"), 1);
    let digest = tree.digest();
    (tree, digest)
}

fn set_data(version: i32) -> Txn<'static> {
    Txn::SetData(SetDataTxn { path: Some("/Zürich".into()), data: None, version })
}

#[test]
fn a_difference_beyond_the_non_ascii_paths_shows_a_gap_before_an_election() {
    for (difference, is_excusable) in [((1 << 32) - 1, true), (1 << 32, false)] {
        let (mut tree, digest) = before_election();
        let verdict = apply_at(&mut tree, EPOCH_START, &SESSION, digest + difference);
        assert_eq!(verdict, Some(is_excusable));
        assert_eq!(apply_at(&mut tree, Zxid::new(2, 1), &SESSION, digest + 1), verdict);
        assert_eq!(tree.unverified_epoch_start(), Some(EPOCH_START));

        // A match proves the tree, so the next leader may have another charset again.
        assert_eq!(apply(&mut tree, &ERROR, digest), None);
        assert_eq!(tree.unverified_epoch_start(), None);
        assert_eq!(apply_at(&mut tree, Zxid::new(3, 1), &SESSION, digest + 1), Some(true));
    }
}

#[test]
fn a_skipped_version_shows_a_gap_before_an_election() {
    for (txn, is_excusable) in [
        (create_nth("/Bern", 2), true),
        (create_nth("/Bern", 3), false),
        (set_data(1), true),
        (set_data(2), false),
        (Txn::Multi(vec![set_data(1), set_data(2)]), true),
        (Txn::Multi(vec![set_data(2), set_data(3)]), false),
    ] {
        let (mut tree, digest) = before_election();
        assert_eq!(apply_at(&mut tree, EPOCH_START, &SESSION, digest + 1), Some(true));
        assert_eq!(apply(&mut tree, &txn, 1), Some(is_excusable), "{txn:?}");
    }
}

#[test]
fn wrong_digests_and_fuzzy_snapshots_show_no_gap() {
    let (mut tree, digest) = before_election();
    assert_eq!(apply_at(&mut tree, EPOCH_START, &set_data(1), digest + (2 << 32)), Some(true));
    assert_eq!(apply(&mut tree, &set_data(2), 1 << 50), Some(true));

    let (mut tree, _) = before_election();
    tree.expect_digest_at(EPOCH_START, None);
    assert_eq!(apply_at(&mut tree, EPOCH_START, &set_data(9), 1 << 50), None);
    assert_eq!(apply(&mut tree, &ERROR, 1), Some(true));
}
