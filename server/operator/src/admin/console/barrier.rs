//! Access control for the console's znode history: finds the zxid before which a caller may not see
//! the changes to a path.
//!
//! Recreating a path must not expose its old contents, so a deleted znode's last ACL keeps
//! protecting the earlier history of its subtree. The barrier is the newest deletion of the path or
//! an ancestor whose last ACL denies READ or is unknown. A gap in the transaction logs is also a
//! barrier, because it may hide such a deletion.

use oxkeeper_auth::Identity;
use oxkeeper_history::{
    Action, Bound, Detail, Entry, Error, Event, Gap, History, Query, Scope, TxnPosition,
};
use oxkeeper_proto::{AclList, Zxid, perms};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::collections::VecDeque;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Mutex;

/// The capacity of the [`BarrierCache`].
const MAX_SEARCHES: usize = 16;

/// The newest zxids at which something is hidden from a caller. They do not apply to the znode that
/// exists today.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct VisibilityBarrier {
    /// Hides everything: an unreadable ancestor, or a gap.
    pub hides_all_through: Zxid,
    /// Hides everything but the fact of this deletion, which a listing of the parent reveals too.
    pub own_deletion: Zxid,
    /// Hides who made a change.
    pub hides_authors_through: Zxid,
}

impl VisibilityBarrier {
    /// Returns the zxid after which changes are shown.
    pub(crate) fn zxid(self) -> Zxid {
        self.hides_all_through.max(self.own_deletion)
    }

    /// Returns whether the fact of a deletion at this zxid is shown, although its details are not.
    pub(crate) fn shows_deletion_at(self, zxid: Zxid) -> bool {
        zxid == self.own_deletion && zxid > self.hides_all_through
    }

    /// Returns the barrier that hides what either of them hides.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self {
            hides_all_through: self.hides_all_through.max(other.hides_all_through),
            own_deletion: self.own_deletion.max(other.own_deletion),
            hides_authors_through: self.hides_authors_through.max(other.hides_authors_through),
        }
    }
}

pub(super) fn is_deletion(event: &Event) -> bool {
    matches!(event.action, Action::Delete | Action::Reap | Action::DeleteWithSession(_))
}

/// Returns the last zxid that may be missing in a gap.
pub(super) fn end_of(gap: &Gap) -> Zxid {
    gap.before.map_or(Zxid(i64::MAX), |before| Zxid(before.0 - 1).max(gap.after))
}

/// The cache key of a barrier.
#[derive(PartialEq)]
pub(crate) struct CacheKey {
    pub path: String,
    pub ids: Vec<Identity>,
    /// The first transaction in the logs. It changes when a restore replaces them.
    pub history_start: Option<TxnPosition>,
}

/// A cache of recent searches. Each page scans only the additional logs, and a search that timed
/// out resumes with the next request.
#[derive(Default)]
pub(crate) struct BarrierCache(Mutex<VecDeque<Search>>);

struct Search {
    cache_key: CacheKey,
    /// The barrier covers the zxids from `first` to `last`.
    first: Zxid,
    last: Zxid,
    barrier: VisibilityBarrier,
}

impl BarrierCache {
    /// Returns the barrier in a range, which must end at a transaction after which neither the path
    /// nor an ancestor was deleted. `permits` checks an ACL that may be unknown.
    ///
    /// # Errors
    /// The range cannot be searched completely.
    pub(crate) fn find(
        &self,
        history: &History<'_>,
        cache_key: CacheKey,
        range: RangeInclusive<Zxid>,
        permits: &dyn Fn(Option<&AclList>, i32) -> bool,
    ) -> Result<VisibilityBarrier, Error> {
        let (since, until) = range.into_inner();
        let mut searches = unpoisoned(self.0.lock());
        let cached = searches.iter().position(|search| search.cache_key == cache_key);
        let cached = cached.and_then(|at| searches.remove(at));
        let mut search =
            cached.filter(|search| (since..=until).contains(&search.last)).unwrap_or(Search {
                cache_key,
                first: until.next(),
                last: until,
                barrier: VisibilityBarrier::default(),
            });

        let found = search.extend(history, since, until, permits).map(|()| search.barrier);
        searches.truncate(MAX_SEARCHES - 1);
        searches.push_front(search);
        found
    }
}

impl Search {
    /// Searches one log at a time until `since..=until` is covered: first forwards, then backwards.
    /// Nothing below the barrier needs to be searched.
    fn extend(
        &mut self,
        history: &History<'_>,
        since: Zxid,
        until: Zxid,
        permits: &dyn Fn(Option<&AclList>, i32) -> bool,
    ) -> Result<(), Error> {
        while self.last < until || self.first > since.max(self.barrier.zxid()) {
            let (first, last) = if self.last < until {
                (self.last.next(), until.min(*history.log_range(self.last.next()).end()))
            } else {
                let last = Zxid(self.first.0 - 1);
                (*history.log_range(last).start(), last)
            };

            let query = Query {
                scope: Scope::with_ancestors(&self.cache_key.path),
                session: None,
                since: Some(Bound::Zxid(first)),
                until: Some(Bound::Zxid(last)),
                detail: Detail::Differences,
                with_clients: false,
            };
            let mut found = VisibilityBarrier::default();
            let searched = history.search(&query, &mut |entry| {
                found = found.merge(barrier_of(&entry, &self.cache_key.path, last, permits));
                ControlFlow::Continue(())
            })?;

            // A member may apply a deletion before its own log has it. If the log ends before
            // `until`, the search may have missed such a deletion, so it counts as incomplete.
            let last_read = searched.last.map_or(Zxid::ZERO, |moment| moment.zxid);
            if last == until && last_read.max(found.hides_all_through) < until {
                return Err(Error::Stopped);
            }
            self.barrier = self.barrier.merge(found);
            self.first = self.first.min(first);
            self.last = self.last.max(last);
        }
        Ok(())
    }
}

/// Returns what one entry of a search up to `last` hides.
fn barrier_of(
    entry: &Entry,
    path: &str,
    last: Zxid,
    permits: &dyn Fn(Option<&AclList>, i32) -> bool,
) -> VisibilityBarrier {
    match entry {
        Entry::Event(event) if is_deletion(event) => {
            let acl = event.before.as_ref().and_then(|before| before.acl.as_ref());
            let denied =
                |permission| if permits(acl, permission) { Zxid::ZERO } else { event.zxid };
            let hidden_through = denied(perms::READ);
            let hides_authors_through = denied(perms::ADMIN);

            if event.path == path {
                VisibilityBarrier {
                    own_deletion: hidden_through,
                    hides_authors_through,
                    ..VisibilityBarrier::default()
                }
            } else {
                VisibilityBarrier {
                    hides_all_through: hidden_through,
                    hides_authors_through,
                    ..VisibilityBarrier::default()
                }
            }
        }
        Entry::Gap(gap) => VisibilityBarrier {
            hides_all_through: end_of(gap).min(last),
            ..VisibilityBarrier::default()
        },
        Entry::Event(_) | Entry::SessionLogEntry(_) => VisibilityBarrier::default(),
    }
}
