//! Rebuilds the selected znodes as of a zxid, from a snapshot and the transaction logs after it.

use crate::error::Error;
use crate::files::History;
use crate::subtree::Subtree;
use crate::walk::Step;
use oxkeeper_proto::Zxid;
use std::ops::{ControlFlow, RangeInclusive};

/// Stands for the end of the history.
pub(crate) const END_OF_HISTORY: Zxid = Zxid(i64::MAX);

/// A complete subtree after a transaction.
pub(crate) struct RebuiltSubtree<'s> {
    pub subtree: Subtree<'s>,
    /// The last transaction that was read, or the zxid of the snapshot.
    pub zxid: Zxid,
    /// The time of that transaction in milliseconds since 1970, if it was read from a log.
    pub time_ms: Option<i64>,
    /// The transaction that follows, if it was read.
    pub next: Option<Zxid>,
}

impl History<'_> {
    /// Rebuilds the state of a subtree at the zxid with which the range `snapshots` ends. It starts
    /// from the newest usable snapshot in that range. `template` supplies the scope and limits. If
    /// the caller knows that no transaction after `last_change` has touched the scope, the log is
    /// read only that far.
    pub(crate) fn rebuild<'s>(
        &self,
        template: &Subtree<'s>,
        snapshots: RangeInclusive<Zxid>,
        last_change: Option<Zxid>,
    ) -> Result<RebuiltSubtree<'s>, Error> {
        let target = *snapshots.end();
        let mut reasons = Vec::new();
        for file in self.files.snapshots.iter().rev().filter(|file| snapshots.contains(&file.zxid))
        {
            let mut subtree = template.empty_like();
            let known = self.coverages.borrow().get(&file.name).cloned();
            let coverage = match known {
                // An earlier read has shown that this snapshot is too new or unreadable. Do not
                // read it again.
                Some(Ok(coverage)) if coverage.exact_from > target => Ok(coverage),
                Some(Err(reason)) => Err(reason),
                _ => self.read_snapshot(file, &mut subtree)?,
            };

            let exact_from = match coverage {
                Ok(coverage) => coverage.exact_from,
                Err(reason) => {
                    reasons.push(reason);
                    continue;
                }
            };

            if exact_from <= target {
                let mut rebuilt =
                    RebuiltSubtree { subtree, zxid: file.zxid, time_ms: None, next: None };
                if last_change.is_none_or(|zxid| zxid > file.zxid) {
                    self.replay(&mut rebuilt, last_change.unwrap_or(target))?;
                }
                // A fuzzy snapshot is usable only if the logs reach `exact_from`, its latest
                // change. They may end earlier. That is no problem if the replay has stopped on
                // purpose, before a later transaction or at `last_change`.
                if rebuilt.zxid >= exact_from || rebuilt.next.is_some() || last_change.is_some() {
                    // Replay over a fuzzy snapshot is expected to conflict up to `exact_from`.
                    rebuilt.subtree.inconsistent_zxid.take_if(|zxid| *zxid <= exact_from);
                    return Ok(rebuilt);
                }
            }
            reasons.push(format!(
                "{} is a fuzzy snapshot that includes later changes, up to zxid {exact_from}",
                file.name
            ));
        }
        Err(Error::NoSnapshot {
            oldest: self.files.snapshots.first().map(|file| file.zxid),
            reasons,
        })
    }

    /// Applies the logged transactions after `rebuilt.zxid`, up to and including `through`.
    fn replay(&self, rebuilt: &mut RebuiltSubtree<'_>, through: Zxid) -> Result<(), Error> {
        self.walk(rebuilt.zxid, |step| match step {
            Step::Gap(_) if rebuilt.zxid == through => Ok(ControlFlow::Break(())),
            Step::Gap(gap) if through == END_OF_HISTORY && self.files.is_unfinished_copy(&gap) => {
                Ok(ControlFlow::Break(()))
            }
            Step::Gap(gap) => Err(Error::InGap(gap)),
            Step::Record(at, _) if at.zxid > through => {
                rebuilt.next = Some(at.zxid);
                Ok(ControlFlow::Break(()))
            }
            Step::Record(at, payload) => {
                if let Some(logged) = rebuilt.subtree.decode(at.zxid, payload, None)? {
                    rebuilt.subtree.apply(&logged, &mut |_| {})?;
                }
                rebuilt.zxid = at.zxid;
                rebuilt.time_ms = Some(at.time_ms);
                Ok(ControlFlow::Continue(()))
            }
        })
    }
}
