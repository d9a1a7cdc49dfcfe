//! Decodes a transaction into changes of single znodes, for the tools that replay a part of the
//! tree. The server has its own, faster code in `tree`, and a test there compares the two.

use crate::SessionId;
use crate::owner::Kind;
use crate::records::{Acl, TxnHeader};
use crate::txn::Txn;
use std::borrow::Cow;

/// What a transaction does to one znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ZnodeChange<'a> {
    /// Creates it.
    Create(NewZnode<'a>),
    /// Deletes it.
    Delete(DeleteCause),
    /// Replaces its data.
    SetData {
        /// The new data.
        data: Option<&'a [u8]>,
        /// The new `version`.
        version: i32,
        /// Whether this is a `reconfig`, which sets `/zookeeper/config`.
        is_reconfig: bool,
    },
    /// Replaces its ACL.
    SetAcl {
        /// The new ACL.
        acl: &'a [Acl<'a>],
        /// The new `aversion`.
        version: i32,
    },
}

/// The arguments of all kinds of create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewZnode<'a> {
    /// Its data.
    pub data: Option<&'a [u8]>,
    /// Its ACL.
    pub acl: &'a [Acl<'a>],
    /// Its kind.
    pub kind: Kind,
    /// The parent's `cversion` after the create. Releases before 3.4 do not log it.
    pub parent_cversion: Option<i32>,
}

/// Why a znode is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeleteCause {
    /// A client has asked for it.
    Request,
    /// It is an empty container, or its time to live has passed.
    Reaped,
    /// Its session has ended. ZooKeeper may also list a znode that a client has just deleted.
    SessionEnd,
}

/// Calls `visit` with the path and the change of each znode that a transaction names, in order.
///
/// A `closeSession` also deletes the session's ephemeral znodes that it does not list. ZooKeeper
/// before 3.6 lists none. A null path, which no leader writes, becomes the empty path.
pub fn for_each_change<'a>(
    header: &TxnHeader,
    txn: &'a Txn<'a>,
    visit: &mut impl FnMut(&'a str, ZnodeChange<'a>),
) {
    let text = |path: &'a Option<Cow<'a, str>>| path.as_deref().unwrap_or_default();
    let create = |data, acl: &'a Option<Vec<Acl<'a>>>, kind, parent_cversion| {
        let acl = acl.as_deref().unwrap_or_default();
        let parent_cversion = Some(parent_cversion).filter(|cversion| *cversion != -1);
        ZnodeChange::Create(NewZnode { data, acl, kind, parent_cversion })
    };

    match txn {
        Txn::Create(t) | Txn::Create2(t) => {
            let session = SessionId(header.client_id);
            let kind = if t.ephemeral { Kind::Ephemeral(session) } else { Kind::Persistent };
            visit(text(&t.path), create(t.data, &t.acl, kind, t.parent_c_version));
        }
        Txn::CreateTtl(t) => {
            visit(text(&t.path), create(t.data, &t.acl, Kind::Ttl(t.ttl), t.parent_c_version));
        }
        Txn::CreateContainer(t) => {
            visit(text(&t.path), create(t.data, &t.acl, Kind::Container, t.parent_c_version));
        }
        Txn::Delete(t) => visit(text(&t.path), ZnodeChange::Delete(DeleteCause::Request)),
        Txn::DeleteContainer(t) => visit(text(&t.path), ZnodeChange::Delete(DeleteCause::Reaped)),
        Txn::SetData(t) | Txn::Reconfig(t) => {
            let is_reconfig = matches!(txn, Txn::Reconfig(_));
            visit(
                text(&t.path),
                ZnodeChange::SetData { data: t.data, version: t.version, is_reconfig },
            );
        }
        Txn::SetAcl(t) => {
            let acl = t.acl.as_deref().unwrap_or_default();
            visit(text(&t.path), ZnodeChange::SetAcl { acl, version: t.version });
        }
        Txn::CloseSession(listed) => {
            for path in listed.iter().flat_map(|t| t.paths2_delete.iter().flatten()) {
                visit(text(path), ZnodeChange::Delete(DeleteCause::SessionEnd));
            }
        }
        // ZooKeeper logs the parts before a failed one as they were, but applies none.
        Txn::Multi(parts) if parts.iter().any(|part| matches!(part, Txn::Error(_))) => {}
        Txn::Multi(parts) => {
            for part in parts {
                for_each_change(header, part, visit);
            }
        }
        Txn::CreateSession(_) | Txn::Check(_) | Txn::Error(_) => {}
    }
}
