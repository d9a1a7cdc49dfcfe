//! Access control for the console's znode history: finds the zxid before which a caller may not see
//! the changes to a path.
//!
//! Recreating a path must not expose its old contents, so a deleted znode's last ACL keeps
//! protecting the earlier history of its subtree. The barrier is the newest deletion of the path or
//! an ancestor whose last ACL denies READ or is unknown. A gap in the transaction logs is also a
//! barrier, because it may hide such a deletion.

use crate::system::locks::unpoisoned;
use oxkeeper_auth::Identity;
use oxkeeper_history::{
    Action, Bound, Detail, Entry, Error, Event, Gap, History, Moment, Query, Scope,
};
use oxkeeper_proto::{AclList, Zxid, perms};
use std::collections::VecDeque;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Mutex;

const MAX_SEARCHES: usize = 16;

/// The newest zxids at which something is hidden from a caller. They do not apply to the znode that
/// exists today.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Barrier {
    /// Hides everything: an unreadable ancestor, or a gap.
    pub all: Zxid,
    /// Hides everything but the fact of this deletion, which a listing of the parent reveals too.
    pub own_deletion: Zxid,
    /// Hides who made a change.
    pub authors: Zxid,
}

impl Barrier {
    /// Returns the zxid after which changes are shown.
    pub fn zxid(self) -> Zxid {
        self.all.max(self.own_deletion)
    }

    /// Returns whether the fact of a deletion at this zxid is shown, although its details are not.
    pub fn shows_deletion_at(self, zxid: Zxid) -> bool {
        zxid == self.own_deletion && zxid > self.all
    }

    /// Returns the barrier that hides what either of them hides.
    pub fn and(self, other: Self) -> Self {
        Self {
            all: self.all.max(other.all),
            own_deletion: self.own_deletion.max(other.own_deletion),
            authors: self.authors.max(other.authors),
        }
    }
}

pub fn is_deletion(event: &Event) -> bool {
    matches!(event.action, Action::Delete | Action::Reap | Action::DeleteWithSession(_))
}

/// Returns the last zxid that may be missing in a gap.
pub fn end_of(gap: &Gap) -> Zxid {
    gap.before.map_or(Zxid(i64::MAX), |before| Zxid(before.0 - 1).max(gap.after))
}

/// The cache key of a barrier.
#[derive(PartialEq)]
pub struct Subject {
    pub path: String,
    pub ids: Vec<Identity>,
    /// The first transaction in the logs. It changes when a restore replaces them.
    pub beginning: Option<Moment>,
}

/// A cache of recent searches. Each page scans only the additional logs, and a search that timed
/// out resumes with the next request.
#[derive(Default)]
pub struct Barriers(Mutex<VecDeque<Search>>);

struct Search {
    subject: Subject,
    /// The barrier covers the zxids from `first` to `last`.
    first: Zxid,
    last: Zxid,
    barrier: Barrier,
}

impl Barriers {
    /// Returns the barrier in a range, which must end at a transaction after which neither the path
    /// nor an ancestor was deleted. `permits` checks an ACL that may be unknown.
    ///
    /// # Errors
    /// The range cannot be searched completely.
    pub fn find(
        &self,
        history: &History<'_>,
        subject: Subject,
        range: RangeInclusive<Zxid>,
        permits: &dyn Fn(Option<&AclList>, i32) -> bool,
    ) -> Result<Barrier, Error> {
        let (since, until) = range.into_inner();
        let mut searches = unpoisoned(self.0.lock());
        let known = searches.iter().position(|search| search.subject == subject);
        let known = known.and_then(|at| searches.remove(at));
        let mut search =
            known.filter(|search| (since..=until).contains(&search.last)).unwrap_or(Search {
                subject,
                first: until.next(),
                last: until,
                barrier: Barrier::default(),
            });
        let found = search.extend(history, since, until, permits).map(|()| search.barrier);
        searches.truncate(MAX_SEARCHES - 1);
        searches.push_front(search);
        found
    }
}

impl Search {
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
                scope: Scope::with_ancestors(&self.subject.path),
                session: None,
                since: Some(Bound::Zxid(first)),
                until: Some(Bound::Zxid(last)),
                detail: Detail::Differences,
                with_clients: false,
            };
            let mut found = Barrier::default();
            let searched = history.search(&query, |entry| {
                found = found.and(barrier_of(&entry, &self.subject.path, last, permits));
                ControlFlow::Continue(())
            })?;
            // A member may apply a deletion before its own log has it.
            let read = searched.last.map_or(Zxid::ZERO, |moment| moment.zxid);
            if last == until && read.max(found.all) < until {
                return Err(Error::Stopped);
            }
            self.barrier = self.barrier.and(found);
            (self.first, self.last) = (self.first.min(first), self.last.max(last));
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
) -> Barrier {
    match entry {
        Entry::Event(event) if is_deletion(event) => {
            let acl = event.before.as_ref().and_then(|before| before.acl.as_ref());
            let denied =
                |permission| if permits(acl, permission) { Zxid::ZERO } else { event.zxid };
            let (read, authors) = (denied(perms::READ), denied(perms::ADMIN));
            if event.path == path {
                Barrier { own_deletion: read, authors, ..Barrier::default() }
            } else {
                Barrier { all: read, authors, ..Barrier::default() }
            }
        }
        Entry::Gap(gap) => Barrier { all: end_of(gap).min(last), ..Barrier::default() },
        Entry::Event(_) | Entry::Note(_) => Barrier::default(),
    }
}
