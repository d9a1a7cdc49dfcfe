//! `history` and `backup` replay transactions as `proto::znode_change` decodes them. That must
//! have the same effect as `Tree::apply`, for every type of transaction.

use fastrand::Rng;
use oxkeeper_proto::owner::Kind;
use oxkeeper_proto::records::{
    Acl, CheckVersionTxn, CloseSessionTxn, CreateContainerTxn, CreateSessionTxn, CreateTtlTxn,
    CreateTxn, DeleteTxn, ErrorTxn, Id, SetAclTxn, SetDataTxn, TxnHeader,
};
use oxkeeper_proto::txn::{self, LoggedTxn, Txn, TxnError};
use oxkeeper_proto::znode_change::{ZnodeChange, for_each_change};
use oxkeeper_proto::{AclList, ErrorCode, OpCode, acl};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const PARENT: &str = "/p";
const PATHS: [&str; 4] = ["/p/a", "/p/b", "/p/c", "/p/é"];

#[derive(Clone, Debug, PartialEq)]
struct Znode {
    data: Option<Vec<u8>>,
    acl: AclList,
    owner: i64,
    version: i32,
    aversion: i32,
}

/// The children of [`PARENT`], as the decoded changes leave them.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    znodes: BTreeMap<String, Znode>,
    created: i32,
}

impl Model {
    fn of(tree: &Tree) -> Self {
        let mut znodes = BTreeMap::new();
        for path in PATHS {
            let Some(node) = tree.get(path) else { continue };
            let stat = node.persisted();
            let znode = Znode {
                data: node.data().map(<[u8]>::to_vec),
                acl: node.acl().clone(),
                owner: stat.ephemeral_owner,
                version: stat.version,
                aversion: stat.aversion,
            };
            znodes.insert(path.to_owned(), znode);
        }
        Self { znodes, created: tree.get(PARENT).unwrap().persisted().cversion }
    }

    fn apply(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        for_each_change(header, txn, &mut |path, change| match change {
            ZnodeChange::Create(new) => {
                let znode = Znode {
                    data: new.data.map(<[u8]>::to_vec),
                    acl: acl::from_records(new.acl),
                    owner: new.kind.to_owner().unwrap(),
                    version: 0,
                    aversion: 0,
                };
                self.znodes.insert(path.to_owned(), znode);
                self.created = new.parent_cversion.unwrap_or(self.created + 1);
            }
            ZnodeChange::Delete(_) => drop(self.znodes.remove(path).unwrap()),
            ZnodeChange::SetData { data, version, .. } => {
                let znode = self.znodes.get_mut(path).unwrap();
                znode.data = data.map(<[u8]>::to_vec);
                znode.version = version;
            }
            ZnodeChange::SetAcl { acl, version } => {
                let znode = self.znodes.get_mut(path).unwrap();
                znode.acl = acl::from_records(acl);
                znode.aversion = version;
            }
        });
    }

    /// Returns a transaction that is valid here, and may be a part of a multi.
    fn random_part(&self, random: &mut Rng) -> Txn<'static> {
        let name = random.choice(PATHS).unwrap();
        let path = Some(Cow::Borrowed(name));
        let data = random.choice([None, Some(&b""[..]), Some(&b"xy"[..])]).unwrap();
        let acl = random_acl(random);
        let version = random.i32(1..100);
        let parent_c_version = random.choice([-1, self.created + 1, self.created + 5]).unwrap();
        let ephemeral = random.bool();

        match (self.znodes.contains_key(name), random.u8(..4)) {
            (false, 0) => Txn::Create(CreateTxn { path, data, acl, ephemeral, parent_c_version }),
            (false, 1) => Txn::Create2(CreateTxn { path, data, acl, ephemeral, parent_c_version }),
            (false, 2) => {
                Txn::CreateTtl(CreateTtlTxn { path, data, acl, parent_c_version, ttl: 9 })
            }
            (false, _) => {
                Txn::CreateContainer(CreateContainerTxn { path, data, acl, parent_c_version })
            }
            (true, 0) => Txn::Delete(DeleteTxn { path }),
            (true, 1) => Txn::DeleteContainer(DeleteTxn { path }),
            (true, 2) => Txn::Check(CheckVersionTxn { path, version }),
            (true, _) => Txn::SetData(SetDataTxn { path, data, version }),
        }
    }

    fn random_txn(&self, header: &TxnHeader, random: &mut Rng) -> Txn<'static> {
        let error = Txn::Error(ErrorTxn { err: ErrorCode::NO_NODE.0 });
        let existing = random.choice(self.znodes.keys()).map(|path| Cow::Owned(path.clone()));
        let version = random.i32(1..100);

        match (random.u8(..12), existing) {
            (0, _) => Txn::CreateSession(CreateSessionTxn { time_out: 4000 }),
            (1, _) => {
                let owner = Kind::Ephemeral(oxkeeper_proto::SessionId(header.client_id)).to_owner();
                let owned = self.znodes.iter().filter(|(_, znode)| Some(znode.owner) == owner);
                let paths = owned.map(|(path, _)| Some(Cow::Owned(path.clone()))).collect();
                Txn::CloseSession(Some(CloseSessionTxn { paths2_delete: Some(paths) }))
            }
            (2, _) => error,
            (3, path @ Some(_)) => {
                Txn::SetAcl(SetAclTxn { path, acl: random_acl(random), version })
            }
            (4, path @ Some(_)) => Txn::Reconfig(SetDataTxn { path, data: Some(b"new"), version }),
            (5 | 6, _) => {
                let mut after = self.clone();
                let mut parts = Vec::new();
                for _ in 0..random.usize(..4) {
                    let part = after.random_part(random);
                    after.apply(header, &part);
                    parts.push(part);
                }
                if random.u8(..3) == 0 {
                    parts.insert(random.usize(..=parts.len()), error);
                }
                Txn::Multi(parts)
            }
            _ => self.random_part(random),
        }
    }
}

fn random_acl(random: &mut Rng) -> Option<Vec<Acl<'static>>> {
    let id = Id { scheme: Some("world".into()), id: Some("anyone".into()) };
    Some(vec![Acl { perms: random.choice([1, 31]).unwrap(), id }])
}

/// Returns the types that a log record may have.
fn logged_types() -> BTreeSet<i32> {
    let is_logged = |kind: &i32| {
        let mut payload = Vec::new();
        txn::write_header(&mut payload, &TxnHeader { kind: *kind, ..TxnHeader::default() });
        !matches!(LoggedTxn::read(&payload), Err(TxnError::UnsupportedType(_)))
    };
    (-1000..1000).filter(is_logged).collect()
}

#[test]
fn every_type_of_transaction_changes_the_znodes_as_in_the_tree() {
    let mut tested_types = BTreeSet::new();
    for seed in 0..20 {
        let mut random = Rng::with_seed(seed);
        let mut tree = Tree::new(TreeOptions { extended_types: true, ..TreeOptions::default() });
        let mut apply = |tree: &mut Tree, header, txn: Txn<'static>| {
            tested_types.insert(txn.op().0);
            tree.apply(&LoggedTxn { header, txn, digest: None }, &mut NoopSink);
        };

        let path = Some(PARENT.into());
        let parent =
            CreateTxn { path, data: None, acl: None, ephemeral: false, parent_c_version: -1 };
        apply(&mut tree, TxnHeader { zxid: 1, ..TxnHeader::default() }, Txn::Create(parent));

        let mut model = Model::default();
        for zxid in 2..300 {
            let header = TxnHeader { client_id: random.i64(1..4), zxid, ..TxnHeader::default() };
            let txn = model.random_txn(&header, &mut random);
            model.apply(&header, &txn);
            apply(&mut tree, header, txn.clone());
            assert_eq!(model, Model::of(&tree), "seed {seed}: {txn:?}");
        }
    }

    // A check is logged only as a part of a multi.
    tested_types.remove(&OpCode::CHECK.0);
    assert_eq!(tested_types, logged_types(), "generate each type of transaction");
}
