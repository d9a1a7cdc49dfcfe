//! The parameters of a history search: which znodes or session, which range, and how much detail.

use crate::entry::{Gap, TxnPosition};
use oxkeeper_proto::{SessionId, Zxid};

/// The conditions of a search, all of which an event must meet.
#[derive(Clone, Debug)]
pub struct Query {
    /// The znodes.
    pub scope: Scope,
    /// Restricts the search to the transactions of this session. Its creation, its failed writes
    /// and its close are then reported as events too.
    pub session: Option<SessionId>,
    /// The first moment, inclusive.
    pub since: Option<Bound>,
    /// The last moment, inclusive.
    pub until: Option<Bound>,
    /// How much of the znodes' data and ACLs the events include.
    pub detail: Detail,
    /// Whether to read the session logs, which name the clients and operators behind events.
    pub with_clients: bool,
}

/// An end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// A transaction, which need not exist.
    Zxid(Zxid),
    /// A time in milliseconds since 1970. Each transaction's own timestamp is compared with it,
    /// because a clock can be set back, so timestamps need not grow with the zxids.
    Time(i64),
}

/// How much of the znodes' data and ACLs the events of a search include.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Only the length of new data, and the ACL of a setACL.
    Changes,
    /// The data and ACLs in the transactions.
    Values,
    /// Data and ACL before and after each change. The znodes of the scope are held in memory, and a
    /// snapshot is read if one of them is older than the logs that were searched.
    Differences,
}

/// A znode: alone, with all below it, or with its ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    root: String,
    has_descendants: bool,
    has_ancestors: bool,
}

impl Scope {
    /// Returns the scope of one znode.
    pub fn node(path: &str) -> Self {
        Self { root: path.to_owned(), has_descendants: false, has_ancestors: false }
    }

    /// Returns the scope of a znode and all below it.
    pub fn subtree(path: &str) -> Self {
        Self { has_descendants: true, ..Self::node(path) }
    }

    /// Returns the scope of a znode and its ancestors, except `/`.
    pub fn with_ancestors(path: &str) -> Self {
        Self { has_ancestors: true, ..Self::node(path) }
    }

    /// Returns whether a path, as it is encoded in a log or snapshot, is in the scope. It needs no
    /// decoding, because valid paths have the same bytes in Java's encoding and in UTF-8.
    #[inline]
    pub(crate) fn contains(&self, path: &[u8]) -> bool {
        match path.strip_prefix(self.root.as_bytes()) {
            // The path is not below `root`, but may be one of its ancestors.
            None => {
                self.has_ancestors
                    && !path.is_empty()
                    && matches!(self.root.as_bytes().strip_prefix(path), Some([b'/', ..]))
            }
            Some([]) => true,
            // A descendant continues with a slash, unless `root` is `/` itself.
            Some([next, ..]) => self.has_descendants && (*next == b'/' || self.root.len() == 1),
        }
    }
}

impl Query {
    /// Returns whether a transaction lies between `since` and `until`.
    pub(crate) fn covers(&self, at: TxnPosition) -> bool {
        let compare = |bound| match bound {
            Bound::Zxid(zxid) => at.zxid.cmp(&zxid),
            Bound::Time(time_ms) => at.time_ms.cmp(&time_ms),
        };
        self.since.is_none_or(|since| compare(since).is_ge())
            && self.until.is_none_or(|until| compare(until).is_le())
    }

    /// Returns whether a transaction of the range may be missing in a gap.
    pub(crate) fn overlaps(&self, gap: &Gap) -> bool {
        let is_too_early = match self.since {
            Some(Bound::Zxid(since)) => gap.before.is_some_and(|before| before <= since),
            Some(Bound::Time(since)) => gap.before_ms.is_some_and(|before| before < since),
            None => false,
        };
        let is_too_late = match self.until {
            Some(Bound::Zxid(until)) => gap.after >= until,
            Some(Bound::Time(until)) => gap.after_ms.is_some_and(|after| after > until),
            None => false,
        };
        !is_too_early && !is_too_late
    }
}
