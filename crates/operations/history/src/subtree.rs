//! A partial data tree for history queries, which replays transactions on the selected znodes only.
//!
//! Unlike a server's tree, this one may be *incomplete*: it was not loaded from a snapshot, and has
//! only the znodes that the transactions so far have written.
//!
//! Replay over a fuzzy snapshot needs no special rules. A create replaces whatever is at its path,
//! and all later changes of that znode follow in the log.

use crate::entry::{Action, CloseReason, Data, Kind, Value};
use crate::error::Error;
use crate::query::Scope;
use oxkeeper_proto::records::{Acl, TxnHeader};
use oxkeeper_proto::txn::{self, LoggedTxn, Txn};
use oxkeeper_proto::znode_change::{DeleteCause, NewZnode, ZnodeChange, for_each_change};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId, Zxid, acl, path};
use std::collections::{BTreeMap, BTreeSet};

/// The memory of a znode beside its path and value, roughly.
const NODE_BYTES: usize = 200;

/// A znode of the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its data and ACL.
    pub value: Value,
    /// Its kind.
    pub kind: Kind,
    /// The number of children that were ever created under it. Its next sequential child gets this
    /// number as its suffix.
    pub next_sequence: i32,
}

/// Which znodes of the scope are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// All, with their values.
    All,
    /// Only the ephemeral znodes, without values; with a session id, only those of that session.
    /// They are needed to report what a session's close deletes, because ZooKeeper before 3.6 does
    /// not list the paths in `closeSession`.
    Ephemerals(Option<SessionId>),
}

/// What a transaction has done to one znode.
pub(crate) struct Change<'a> {
    pub action: Action,
    pub path: &'a str,
    /// The length of the new data, if the change sets data.
    pub size: Option<usize>,
    pub before: Option<Value>,
    pub after: Option<Value>,
}

/// The known znodes within a scope.
#[derive(Debug)]
pub(crate) struct Subtree<'a> {
    pub scope: &'a Scope,
    pub keep: Retention,
    /// Whether the subtree was loaded from a snapshot. Only then does a znode's absence from
    /// `nodes` mean that it did not exist.
    pub is_complete: bool,
    /// Whether each reported [`Change`] includes the new data from its transaction. This is
    /// possible even if `nodes` holds no values.
    pub reports_values: bool,
    /// The last transaction that has created a znode that existed, or changed one that did not.
    pub inconsistent_zxid: Option<Zxid>,
    pub nodes: BTreeMap<String, Node>,
    /// The owner and path of each ephemeral znode in `nodes`.
    ephemerals: BTreeSet<(SessionId, String)>,
    /// The estimated memory of `nodes`, which must not exceed `max_bytes`.
    bytes: usize,
    max_bytes: usize,
}

impl<'a> Subtree<'a> {
    /// Returns a subtree of which nothing is known.
    pub(crate) fn new(scope: &'a Scope, keep: Retention, max_bytes: usize) -> Self {
        Self {
            scope,
            keep,
            is_complete: false,
            reports_values: keep == Retention::All,
            inconsistent_zxid: None,
            nodes: BTreeMap::new(),
            ephemerals: BTreeSet::new(),
            bytes: 0,
            max_bytes,
        }
    }

    /// Returns a subtree like this one of which nothing is known.
    pub(crate) fn empty_like(&self) -> Self {
        let blank = Self::new(self.scope, self.keep, self.max_bytes);
        Self { reports_values: self.reports_values, ..blank }
    }

    /// Returns whether znodes of this kind are kept in `nodes`.
    pub(crate) fn retains(&self, kind: Kind) -> bool {
        match (self.keep, kind) {
            (Retention::All, _) => true,
            (Retention::Ephemerals(only), Kind::Ephemeral(owner)) => {
                only.is_none_or(|id| id == owner)
            }
            (Retention::Ephemerals(_), _) => false,
        }
    }

    /// Checks that this many further bytes would fit into the budget.
    pub(crate) fn check_budget(&self, bytes: usize) -> Result<(), Error> {
        if self.bytes.saturating_add(bytes) > self.max_bytes {
            Err(Error::TooLarge)
        } else {
            Ok(())
        }
    }

    /// Adds a znode that is not there.
    pub(crate) fn insert(&mut self, path: &str, node: Node) {
        if let Kind::Ephemeral(owner) = node.kind {
            self.ephemerals.insert((owner, path.to_owned()));
        }
        self.bytes += NODE_BYTES + path.len() + node.value.memory_bytes();
        self.nodes.insert(path.to_owned(), node);
    }

    /// Changes the value of a znode, and returns the old and the new one.
    pub(crate) fn change(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut Value),
    ) -> Option<[Value; 2]> {
        let value = &mut self.nodes.get_mut(path)?.value;
        let before = value.clone();
        change(value);
        self.bytes = self.bytes + value.memory_bytes() - before.memory_bytes();
        Some([before, value.clone()])
    }

    fn remove(&mut self, path: &str) -> Option<Node> {
        let (path, node) = self.nodes.remove_entry(path)?;
        self.bytes -= NODE_BYTES + path.len() + node.value.memory_bytes();
        if let Kind::Ephemeral(owner) = node.kind {
            self.ephemerals.remove(&(owner, path));
        }
        Some(node)
    }

    /// Decodes a transaction if it may change the scope, or belongs to `session`. Most do neither,
    /// and for them only the paths are read.
    #[inline]
    pub(crate) fn decode<'t>(
        &self,
        zxid: Zxid,
        payload: &'t [u8],
        session: Option<SessionId>,
    ) -> Result<Option<LoggedTxn<'t>>, Error> {
        let undecodable = |reason: String| Error::Undecodable(zxid, reason);
        let (header, parts) = txn::summarize(payload).map_err(|e| undecodable(e.to_string()))?;
        let op = OpCode(header.kind);
        // The paths do not decide for a `closeSession`, which can delete any ephemeral znode, or
        // for an unknown opcode, which the full decoder must report.
        let mut is_wanted = session == Some(SessionId(header.client_id))
            || op == OpCode::CLOSE_SESSION
            || op.kind().is_none();

        for part in parts {
            // If a part cannot be summarised, the full decoder decides.
            is_wanted = is_wanted || part.map_or(true, |part| self.scope.contains(part.path));
            if is_wanted {
                break;
            }
        }

        if !is_wanted {
            return Ok(None);
        }
        LoggedTxn::read(payload).map(Some).map_err(|error| undecodable(error.to_string()))
    }

    /// Returns whether reporting `txn` needs state that only a snapshot can supply: the old value
    /// of a znode that it changes, or the ephemeral znodes that it deletes without listing them.
    pub(crate) fn needs_snapshot_for(&self, logged: &LoggedTxn<'_>) -> bool {
        if self.is_complete {
            return false;
        }

        let is_whole = |node: &Node| node.value.acl.is_some() && node.value.data != Data::Unknown;
        let mut is_needed = matches!(logged.txn, Txn::CloseSession(None));
        for_each_change(&logged.header, &logged.txn, &mut |path, change| {
            is_needed |= self.keep == Retention::All
                && !matches!(change, ZnodeChange::Create(_))
                && self.scope.contains(path.as_bytes())
                && !self.nodes.get(path).is_some_and(is_whole);
        });
        is_needed
    }

    /// Applies a transaction, and reports its changes within the scope.
    pub(crate) fn apply(
        &mut self,
        logged: &LoggedTxn<'_>,
        report: &mut impl FnMut(Change<'_>),
    ) -> Result<(), Error> {
        let header = &logged.header;
        for_each_change(header, &logged.txn, &mut |path, change| {
            self.apply_change(header, path, change, report);
        });

        // Older releases list no paths, so also delete the session's known ephemeral znodes.
        if matches!(logged.txn, Txn::CloseSession(_)) {
            let session = SessionId(header.client_id);
            let owned = self.ephemerals.range((session, String::new())..);
            let owned = owned.take_while(|(owner, _)| *owner == session);
            for path in owned.map(|(_, path)| path.clone()).collect::<Vec<_>>() {
                self.apply_change(
                    header,
                    &path,
                    ZnodeChange::Delete(DeleteCause::SessionEnd),
                    report,
                );
            }
        }
        self.check_budget(0)
    }

    fn apply_change(
        &mut self,
        header: &TxnHeader,
        path: &str,
        change: ZnodeChange<'_>,
        report: &mut impl FnMut(Change<'_>),
    ) {
        if !self.scope.contains(path.as_bytes()) {
            return;
        }

        let zxid = Zxid(header.zxid);
        match change {
            ZnodeChange::Create(new) => self.create(zxid, path, new, report),
            ZnodeChange::Delete(cause) => {
                let action = match cause {
                    DeleteCause::Request => Action::Delete,
                    DeleteCause::Reaped => Action::Reap,
                    DeleteCause::SessionEnd => {
                        Action::DeleteWithSession(session_end_reason(header))
                    }
                };
                self.delete(zxid, path, action, report);
            }
            ZnodeChange::SetData { data, version, is_reconfig } => {
                let action =
                    if is_reconfig { Action::Reconfig } else { Action::SetData { version } };
                let size = data.map_or(0, <[u8]>::len);
                let reports_values = self.reports_values;
                let set = |value: &mut Value| {
                    value.data = if reports_values { Data::of(data) } else { Data::Unknown };
                };
                self.set(zxid, path, action, Some(size), set, report);
            }
            ZnodeChange::SetAcl { acl, version } => {
                let set = |value: &mut Value| value.acl = Some(acl_of(acl));
                self.set(zxid, path, Action::SetAcl { version }, None, set, report);
            }
        }
    }

    fn create(
        &mut self,
        zxid: Zxid,
        path: &str,
        new: NewZnode<'_>,
        report: &mut impl FnMut(Change<'_>),
    ) {
        let NewZnode { data, kind, parent_cversion, .. } = new;

        let parent = path::parent(path);
        match self.nodes.get_mut(parent) {
            Some(parent) => {
                parent.next_sequence = match parent_cversion {
                    Some(cversion) => parent.next_sequence.max(cversion),
                    None => parent.next_sequence.wrapping_add(1),
                };
            }
            None if self.scope.contains(parent.as_bytes()) => self.inconsistent_zxid = Some(zxid),
            None => {}
        }

        if self.remove_with_descendants(path).is_some() {
            self.inconsistent_zxid = Some(zxid);
        }

        let value = match self.reports_values {
            true => Value { data: Data::of(data), acl: Some(acl_of(new.acl)) },
            false => Value::default(),
        };
        if self.retains(kind) {
            let value = if self.keep == Retention::All { value.clone() } else { Value::default() };
            self.insert(path, Node { value, kind, next_sequence: 0 });
        }

        let size = Some(data.map_or(0, <[u8]>::len));
        report(Change {
            action: Action::Create(kind),
            path,
            size,
            before: None,
            after: Some(value),
        });
    }

    /// Applies a setData, reconfig or setACL. The closure `set` changes the znode's value.
    fn set(
        &mut self,
        zxid: Zxid,
        path: &str,
        action: Action,
        size: Option<usize>,
        set: impl Fn(&mut Value),
        report: &mut impl FnMut(Change<'_>),
    ) {
        if self.keep == Retention::All
            && let Some([before, after]) = self.change(path, &set)
        {
            return report(Change { action, path, size, before: Some(before), after: Some(after) });
        }

        // The old value is not held, so only the part that this transaction sets is known.
        let mut value = Value::default();
        set(&mut value);
        if self.is_complete {
            self.inconsistent_zxid = Some(zxid);
        } else if self.keep == Retention::All {
            let node = Node { value: value.clone(), kind: Kind::Persistent, next_sequence: 0 };
            self.insert(path, node);
        }
        report(Change { action, path, size, before: None, after: Some(value) });
    }

    fn delete(
        &mut self,
        zxid: Zxid,
        path: &str,
        action: Action,
        report: &mut impl FnMut(Change<'_>),
    ) {
        let removed = self.remove_with_descendants(path);
        // A missing znode is an inconsistency, except in a `closeSession`: ZooKeeper may list an
        // ephemeral znode there that a client has just deleted.
        if removed.is_none() && !matches!(action, Action::DeleteWithSession(_)) {
            self.inconsistent_zxid = Some(zxid);
        }
        let has_values = self.keep == Retention::All;
        let before = if has_values { removed.map(|node| node.value) } else { None };
        report(Change { action, path, size: None, before, after: None });
    }

    /// Removes a znode and its descendants, and returns the znode. A znode that is being deleted or
    /// created can have descendants only after a fuzzy snapshot. They belong to a later znode at
    /// that path, and the log creates them again.
    fn remove_with_descendants(&mut self, path: &str) -> Option<Node> {
        let node = self.remove(path)?;
        // `0` follows `/` in ASCII, so this range has exactly the paths that begin with `path/`.
        let below = self.nodes.range(format!("{path}/")..format!("{path}0"));
        for path in below.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.remove(&path);
        }
        Some(node)
    }
}

/// Returns the error of a refused write or multi. Java logs the parts of a multi before the failed
/// one as they were, although none of them is applied.
pub(crate) fn write_error(txn: &Txn<'_>) -> Option<ErrorCode> {
    let code = |part: &Txn<'_>| match part {
        Txn::Error(error) => Some(ErrorCode(error.err)),
        _ => None,
    };
    let Txn::Multi(parts) = txn else { return code(txn) };
    // Parts that have not failed themselves may be logged as errors with the code OK.
    let codes = || parts.iter().filter_map(code);
    codes().find(|code| *code != ErrorCode::OK).or_else(|| codes().next())
}

/// Derives from the cxid of a `closeSession` why the session has ended. An expiry is not a client
/// request, and has cxid 0. A client's request has a positive cxid, except on a resumed connection,
/// where ensemble members assign negative ones.
pub(crate) fn session_end_reason(header: &TxnHeader) -> CloseReason {
    match header.cxid {
        0 => CloseReason::Expired,
        1.. => CloseReason::Closed,
        ..0 => CloseReason::ClosedAfterResume,
    }
}

/// Converts a logged ACL. The open ACL is shared instead of copied.
fn acl_of(records: &[Acl<'_>]) -> oxkeeper_proto::AclList {
    let open = acl::open();
    if acl::is_same(&open, records) { open } else { acl::from_records(records) }
}
