//! Exports a subtree as it was at a given zxid or time.

use crate::entry::Gap;
use crate::error::Error;
use crate::files::History;
use crate::query::Scope;
use crate::rebuild::{END_OF_HISTORY, RebuiltSubtree};
use crate::subtree::{Node, Retention, Subtree};
use crate::walk::Step;
use oxkeeper_proto::Zxid;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// The largest step back in a log's times that does not count as a clock change. Server threads
/// read the clock before their transactions are ordered, so small steps back are normal.
const JITTER_MS: i64 = 100;

/// A state in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The newest state.
    End,
    /// The state after this transaction. A zxid with the counter 0 is the beginning of its epoch.
    Zxid(Zxid),
    /// The state just before this transaction.
    Before(Zxid),
    /// The state after the last transaction up to this time, in milliseconds since 1970.
    Time(i64),
}

/// A subtree of the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    /// The last transaction that it contains.
    pub zxid: Zxid,
    /// The time of that transaction in milliseconds since 1970, if it was read from a log.
    pub time_ms: Option<i64>,
    /// The transaction that follows, if the state is not the newest.
    pub next: Option<Zxid>,
    /// The znodes by their paths, so parents come before their children. All have data and ACL.
    pub nodes: BTreeMap<String, Node>,
    /// A transaction that contradicts the znodes before it, for example by deleting one that does
    /// not exist. Earlier transactions are then probably missing from the logs.
    pub inconsistent_zxid: Option<Zxid>,
}

impl History<'_> {
    /// Returns a znode and all below it as they were.
    ///
    /// # Errors
    /// The files do not have that state, the znode did not exist in it, or the budget is spent.
    pub fn export(&self, path: &str, point: Point) -> Result<Export, Error> {
        let target = match point {
            Point::End => END_OF_HISTORY,
            Point::Zxid(zxid) => zxid,
            Point::Before(zxid) => Zxid(zxid.0.saturating_sub(1)),
            Point::Time(time_ms) => self.zxid_at(time_ms)?,
        };

        let scope = Scope::subtree(path);
        let blank = Subtree::new(&scope, Retention::All, self.budget.memory_bytes);
        let RebuiltSubtree { subtree, zxid, time_ms, next } =
            self.rebuild(&blank, Zxid::ZERO..=target, None)?;

        // The requested zxid, if no transaction has it.
        let missing = match point {
            Point::End => None,
            Point::Before(wanted) => (next != Some(wanted)).then_some(wanted),
            Point::Zxid(_) | Point::Time(_) => {
                // No transaction has counter 0. Such a zxid is valid if the epoch's first
                // transaction comes next.
                let begins_epoch =
                    target.counter() == 0 && next.is_some_and(|next| next.0 - 1 == target.0);
                (zxid != target && !begins_epoch).then_some(target)
            }
        };
        if let Some(wanted) = missing {
            return Err(Error::NoSuchZxid { wanted, below: zxid, above: next });
        }

        let Subtree { nodes, inconsistent_zxid, .. } = subtree;
        if !nodes.contains_key(path) {
            return Err(Error::NoNode(path.to_owned(), zxid));
        }
        if let Some((path, _)) = nodes.iter().find(|(_, node)| node.value.acl.is_none()) {
            return Err(Error::UnknownAcl(path.clone()));
        }
        Ok(Export { zxid, time_ms, next, nodes, inconsistent_zxid })
    }

    /// Finds the last transaction up to a time. All logs are read, since a clock may have stepped
    /// back anywhere in them.
    fn zxid_at(&self, time_ms: i64) -> Result<Zxid, Error> {
        let mut last: Option<Zxid> = None;
        // The gap after `last`, if there is no transaction between them.
        let mut gap: Option<Gap> = None;
        // The highest timestamp of the transactions after `last`, all of which are later than
        // `time_ms`.
        let mut latest_ms: Option<i64> = None;
        // An earlier match, after which the clock had advanced and was then set back.
        let mut ambiguous_zxid = None;

        self.walk(self.files.base_zxid(), |step| {
            match step {
                Step::Gap(found) if last == Some(found.after) => gap = Some(found),
                Step::Gap(_) => {}
                Step::Record(at, _) if at.time_ms > time_ms => {
                    latest_ms = latest_ms.max(Some(at.time_ms));
                }
                Step::Record(at, _) => {
                    // This transaction is not later than `time_ms`. If one before it was later, by
                    // more than the jitter, the clock was set back in between.
                    if latest_ms.take().is_some_and(|ms| ms.saturating_sub(at.time_ms) > JITTER_MS)
                    {
                        ambiguous_zxid = ambiguous_zxid.or(last);
                    }
                    last = Some(at.zxid);
                    gap = None;
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;

        match (last, ambiguous_zxid, gap) {
            (None, ..) => Err(Error::BeforeHistory),
            (Some(last), Some(ambiguous_zxid), _) => {
                Err(Error::AmbiguousTime(ambiguous_zxid, last))
            }
            (Some(_), None, Some(gap)) => Err(Error::InGap(gap)),
            (Some(last), None, None) => Ok(last),
        }
    }
}
