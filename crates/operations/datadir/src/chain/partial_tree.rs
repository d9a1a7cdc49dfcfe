//! Replays transactions on a few znodes, to compute their share of the tree's digest.
//!
//! The digest is a sum over all znodes. A transaction thus changes it by as much as it changes the
//! sum over the znodes that it writes and their parents.

use oxkeeper_proto::path::parent;
use oxkeeper_proto::records::{StatPersisted, TxnHeader};
use oxkeeper_proto::txn::Txn;
use oxkeeper_proto::znode_change::{NewZnode, ZnodeChange, for_each_change};
use oxkeeper_tree::NodeDigest;
use oxkeeper_tree::digest::node_digest;
use std::collections::BTreeMap;

/// The tracked znodes, without their data. As in a snapshot, the root's path is empty. The value is
/// `None` while a tracked znode does not exist.
#[derive(Default)]
pub(super) struct PartialTree(BTreeMap<String, Option<Node>>);

struct Node {
    stat: StatPersisted,
    digest: NodeDigest,
}

impl Node {
    fn new(path: &str, data: Option<&[u8]>, stat: StatPersisted) -> Self {
        Self { stat, digest: node_digest(path, data, &stat) }
    }
}

impl PartialTree {
    /// Tracks the znodes that a transaction changes. Must precede [`Self::load`].
    pub(super) fn track(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        for_each_change(header, txn, &mut |path, _| {
            self.0.insert(key(path).to_owned(), None);
            self.0.insert(key(parent(path)).to_owned(), None);
        });
    }

    /// Stores a znode if it is tracked.
    pub(super) fn load(&mut self, path: &str, data: Option<&[u8]>, stat: StatPersisted) {
        if let Some(node) = self.0.get_mut(path) {
            *node = Some(Node::new(path, data, stat));
        }
    }

    pub(super) fn digest(&self) -> u64 {
        self.0.values().flatten().map(|node| u64::from(node.digest.0)).sum()
    }

    /// Applies a transaction, which a fuzzy snapshot may already contain.
    ///
    /// An old `closeSession` does not list the ephemeral znodes that it deletes, so they are missed
    /// here. If there were any, the digest does not match, and a trial restore decides.
    pub(super) fn apply(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        for_each_change(header, txn, &mut |path, change| self.write(header, key(path), change));
    }

    fn write(&mut self, header: &TxnHeader, path: &str, change: ZnodeChange<'_>) {
        let &TxnHeader { zxid, time, .. } = header;
        match change {
            ZnodeChange::Create(NewZnode { data, kind, parent_cversion, .. }) => {
                let stat = StatPersisted {
                    czxid: zxid,
                    mzxid: zxid,
                    pzxid: zxid,
                    ctime: time,
                    mtime: time,
                    ephemeral_owner: kind.to_owner().unwrap_or_default(),
                    ..StatPersisted::default()
                };
                self.load(path, data, stat);

                self.change_stat(key(parent(path)), |parent| {
                    let cversion = parent_cversion.unwrap_or(parent.cversion.wrapping_add(1));
                    if cversion > parent.cversion {
                        parent.cversion = cversion;
                        parent.pzxid = zxid;
                    }
                });
            }
            ZnodeChange::Delete(_) => {
                if let Some(node) = self.0.get_mut(path) {
                    *node = None;
                }
                self.change_stat(key(parent(path)), |parent| parent.pzxid = parent.pzxid.max(zxid));
            }
            ZnodeChange::SetData { data, version, .. } => {
                if let Some(Some(node)) = self.0.get_mut(path) {
                    let stat = StatPersisted { mzxid: zxid, mtime: time, version, ..node.stat };
                    *node = Node::new(path, data, stat);
                }
            }
            ZnodeChange::SetAcl { version, .. } => {
                self.change_stat(path, |stat| stat.aversion = version)
            }
        }
    }

    fn change_stat(&mut self, path: &str, change: impl FnOnce(&mut StatPersisted)) {
        let Some(Some(node)) = self.0.get_mut(path) else { return };
        let before = node.stat;
        change(&mut node.stat);
        node.digest = node.digest.after_stat_change(path.as_bytes(), &before, &node.stat);
    }
}

/// Returns a path as the key of a [`PartialTree`], in which the root's path is empty.
fn key(path: &str) -> &str {
    if path == "/" { "" } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;
    use fastrand::Rng;
    use oxkeeper_proto::ErrorCode;
    use oxkeeper_proto::records::{
        CloseSessionTxn, CreateContainerTxn, CreateTtlTxn, CreateTxn, DeleteTxn, ErrorTxn,
        SetAclTxn, SetDataTxn,
    };
    use oxkeeper_proto::txn::LoggedTxn;
    use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
    use std::borrow::Cow;

    /// Returns a write that is valid in this tree.
    fn random_txn(tree: &Tree, random: &mut Rng) -> Txn<'static> {
        let name = random.choice(["/", "/a", "/b", "/é"]).unwrap();
        let path = Some(Cow::Borrowed(name));
        let data = random.choice([None, Some(&b"x"[..]), Some(&b"yz"[..])]).unwrap();
        let version = random.i32(1..100);
        let parent_c_version = -1;
        let acl = None;

        let txn = match (tree.get(name).is_some(), random.u8(..4)) {
            (false, 0) => {
                Txn::CreateTtl(CreateTtlTxn { path, data, acl, parent_c_version, ttl: 9 })
            }
            (false, 1) => {
                Txn::CreateContainer(CreateContainerTxn { path, data, acl, parent_c_version })
            }
            (false, kind) => {
                Txn::Create(CreateTxn { path, data, acl, parent_c_version, ephemeral: kind == 2 })
            }
            (true, 0) if name != "/" => Txn::Delete(DeleteTxn { path }),
            (true, 1) if name != "/" => {
                return Txn::CloseSession(Some(CloseSessionTxn {
                    paths2_delete: Some(vec![path]),
                }));
            }
            (true, 2) => return Txn::SetAcl(SetAclTxn { path, acl, version }),
            (true, _) => Txn::SetData(SetDataTxn { path, data, version }),
        };

        match random.u8(..6) {
            0 => Txn::Multi(vec![txn]),
            1 => Txn::Multi(vec![txn, Txn::Error(ErrorTxn { err: ErrorCode::NO_NODE.0 })]),
            _ => txn,
        }
    }

    #[test]
    fn a_tracked_transaction_changes_the_digest_as_in_the_whole_tree() {
        let mut random = Rng::with_seed(1);
        let mut tree = Tree::new(TreeOptions::default());
        let mut history: Vec<LoggedTxn<'_>> = Vec::new();

        for zxid in 1..300 {
            let txn = random_txn(&tree, &mut random);
            let header = TxnHeader { client_id: zxid, cxid: 1, zxid, time: 7 * zxid, kind: 0 };
            let mut partial = PartialTree::default();
            partial.track(&header, &txn);
            partial.load("", None, StatPersisted::default());
            for earlier in &history {
                partial.apply(&earlier.header, &earlier.txn);
            }

            let untracked = tree.digest() - partial.digest();
            partial.apply(&header, &txn);
            let logged = LoggedTxn { header, txn, digest: None };
            tree.apply(&logged, &mut NoopSink);
            assert_eq!(untracked + partial.digest(), tree.digest(), "{logged:?}");
            history.push(logged);
        }
    }
}
