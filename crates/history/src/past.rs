//! Rebuilds the selected znodes as of a zxid, from a snapshot and the transaction logs after it.

use crate::entry::{Cause, Gap};
use crate::error::Error;
use crate::files::History;
use crate::subtree::Subtree;
use crate::walk::Step;
use oxkeeper_proto::Zxid;
use std::ops::{ControlFlow, RangeInclusive};

/// Stands for the end of the history.
pub(crate) const END: Zxid = Zxid(i64::MAX);

/// A complete subtree after a transaction.
pub(crate) struct Past<'s> {
    pub subtree: Subtree<'s>,
    /// The last transaction that was read, or the zxid of the snapshot.
    pub zxid: Zxid,
    /// Its time, if a log has it.
    pub time_ms: Option<i64>,
    /// The transaction that follows, if it was read.
    pub next: Option<Zxid>,
}

impl History<'_> {
    /// Rebuilds a subtree after all transactions up to the end of `snapshots`, from the newest
    /// usable snapshot in that range. If the caller knows that nothing behind `last_change` has
    /// touched the scope, the log is read only that far.
    pub(crate) fn past<'s>(
        &self,
        like: &Subtree<'s>,
        snapshots: RangeInclusive<Zxid>,
        last_change: Option<Zxid>,
    ) -> Result<Past<'s>, Error> {
        let target = *snapshots.end();
        let mut reasons = Vec::new();
        for file in self.snapshots.iter().rev().filter(|file| snapshots.contains(&file.zxid)) {
            let mut subtree = like.blank();
            let reach = match file.reach.get() {
                Some(Ok(reach)) if reach.exact_from > target => Ok(*reach),
                Some(Err(reason)) => Err(reason.clone()),
                _ => self.read_snapshot(file, &mut subtree)?,
            };
            let exact_from = match reach {
                Ok(reach) => reach.exact_from,
                Err(reason) => {
                    reasons.push(reason);
                    continue;
                }
            };
            if exact_from <= target {
                let mut past = Past { subtree, zxid: file.zxid, time_ms: None, next: None };
                if last_change.is_none_or(|zxid| zxid > file.zxid) {
                    self.replay(&mut past, last_change.unwrap_or(target))?;
                }
                // The logs may end before the last transaction of which the snapshot has a part.
                if past.zxid >= exact_from || past.next.is_some() || last_change.is_some() {
                    past.subtree.misfit.take_if(|misfit| *misfit <= exact_from);
                    return Ok(past);
                }
            }
            reasons.push(format!(
                "{} is a fuzzy snapshot that includes later changes, up to zxid {exact_from}",
                file.name
            ));
        }
        Err(Error::NoSnapshot { oldest: self.snapshots.first().map(|file| file.zxid), reasons })
    }

    fn replay(&self, past: &mut Past<'_>, through: Zxid) -> Result<(), Error> {
        self.walk(past.zxid, |step| match step {
            Step::Gap(_) if past.zxid == through => Ok(ControlFlow::Break(())),
            // A backup may have a snapshot, but not yet the logs that make it usable.
            Step::Gap(Gap { before: None, cause: Cause::Missing, .. }) if through == END => {
                Ok(ControlFlow::Break(()))
            }
            Step::Gap(gap) => Err(Error::InGap(gap)),
            Step::Record(at, _) if at.zxid > through => {
                past.next = Some(at.zxid);
                Ok(ControlFlow::Break(()))
            }
            Step::Record(at, payload) => {
                if let Some(logged) = past.subtree.decode(at.zxid, payload, None)? {
                    past.subtree.apply(&logged, &mut |_| {})?;
                }
                (past.zxid, past.time_ms) = (at.zxid, Some(at.time_ms));
                Ok(ControlFlow::Continue(()))
            }
        })
    }
}
