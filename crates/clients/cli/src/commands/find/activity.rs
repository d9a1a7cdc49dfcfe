//! Finds the matches of an age test that may still be in use, such as a queue that is empty for a
//! moment.
//!
//! A change of a znode's children leaves its `mtime` alone. It only sets `pzxid`, which has no
//! time. But zxids are ordered, so the change is old if a later one is known to be old.

use crate::commands::walk::Znode;

/// Why such a match is not deleted.
pub(super) const MAY_BE_IN_USE: &str =
    "its children may have changed recently; to delete it anyway, select it without an age test";

/// What a walk has seen of the times of changes.
pub(super) struct Activity {
    /// The latest time that the age tests count as old.
    latest_old_ms: i64,
    /// The highest zxid that is known to be old.
    latest_old_zxid: i64,
    /// The matches whose children have changed after their data, with their `pzxid`.
    parents: Vec<(String, i64)>,
}

impl Activity {
    pub(super) fn new(latest_old_ms: i64) -> Self {
        Self { latest_old_ms, latest_old_zxid: 0, parents: Vec::new() }
    }

    /// Notes a znode of the walk.
    pub(super) fn note(&mut self, znode: &Znode, is_match: bool) {
        let Some(stat) = &znode.stat else { return };
        for (zxid, time_ms) in [(stat.czxid, stat.ctime), (stat.mzxid, stat.mtime)] {
            if time_ms <= self.latest_old_ms {
                self.latest_old_zxid = self.latest_old_zxid.max(zxid);
            }
        }

        // `cversion` counts the creates and deletes of children. Without a delete, the children
        // show all activity, and their parent stays unless they all match.
        let has_lost_children = stat.cversion != stat.num_children;
        if is_match && stat.pzxid > stat.mzxid && has_lost_children {
            self.parents.push((znode.path.clone(), stat.pzxid));
        }
    }

    /// Returns the matches whose last change of children is not known to be old.
    pub(super) fn possibly_in_use(&self) -> impl Iterator<Item = &str> {
        let recent = self.parents.iter().filter(|(_, pzxid)| *pzxid > self.latest_old_zxid);
        recent.map(|(path, _)| path.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::records::Stat;

    #[test]
    fn a_change_of_children_is_old_only_if_a_later_change_is() {
        let znode = |path: &str, stat| {
            let mut znode = Znode::new(path.to_owned(), 1, true);
            znode.stat = Some(stat);
            znode
        };
        let queue = Stat { czxid: 1, mzxid: 1, pzxid: 5, cversion: 2, ..Stat::default() };
        let other = |mzxid, mtime| Stat { czxid: 2, mzxid, mtime, ..Stat::default() };

        for (parent, other, is_in_use) in [
            (queue, other(4, 100), true),
            (queue, other(5, 100), false),
            (queue, other(6, 101), true),
            (queue, Stat { czxid: 6, ..other(7, 101) }, false),
            (Stat { num_children: 2, ..queue }, other(4, 100), false),
            (Stat { cversion: 3, num_children: 1, ..queue }, other(4, 100), true),
            (Stat { mzxid: 6, mtime: 101, ..queue }, other(4, 100), false),
        ] {
            let mut activity = Activity::new(100);
            activity.note(&znode("/queue", parent), true);
            activity.note(&znode("/other", other), false);
            let found: Vec<&str> = activity.possibly_in_use().collect();
            assert_eq!(found == ["/queue"], is_in_use, "{parent:?} {other:?}");
        }
    }
}
