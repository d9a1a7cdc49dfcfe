//! Finds the ACL that a deleted znode had last, which keeps protecting all of its history.
//!
//! A path may have had several znodes, each from a create to a delete: its *incarnations*. The ACL
//! of a later one, or of an ancestor, says nothing about who could read an earlier one.

use crate::system::locks::unpoisoned;
use oxkeeper_history::{Action, Bound, Entry, Error, Event, History, Query};
use oxkeeper_proto::{AclList, Zxid};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Mutex;

const MAX_BOOKMARKS: usize = 16;

/// The znode to which a change belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Incarnation {
    /// The one that exists today.
    Live,
    /// One that was deleted with this ACL; `None` if the files do not tell it.
    Deleted(Option<AclList>),
}

/// Follows the entries of one path from the newest to the oldest.
pub struct Incarnations {
    /// The transaction that created today's znode.
    czxid: Option<Zxid>,
    current: Incarnation,
}

pub fn is_deletion(event: &Event) -> bool {
    matches!(event.action, Action::Delete | Action::Reap | Action::DeleteWithSession(_))
}

fn acl_before(event: &Event) -> Option<AclList> {
    event.before.as_ref()?.acl.clone()
}

impl Incarnations {
    /// Begins at the zxid `until`, without knowing what came after it.
    pub fn new(czxid: Option<Zxid>, until: Zxid) -> Self {
        let is_live = czxid.is_some_and(|czxid| czxid <= until);
        Self {
            czxid,
            current: if is_live { Incarnation::Live } else { Incarnation::Deleted(None) },
        }
    }

    /// Finds the deletion of the znode that existed at `until`. `query` ends at the last committed
    /// transaction.
    ///
    /// # Errors
    /// The search fails.
    pub fn look_ahead(
        &mut self,
        history: &History<'_>,
        query: &Query,
        until: Zxid,
    ) -> Result<(), Error> {
        if self.current != Incarnation::Deleted(None) {
            return Ok(());
        }
        let since = Some(Bound::Zxid(until.next()));
        let query = Query { since, with_clients: false, ..query.clone() };
        let visit = |entry| match entry {
            Entry::Event(event) if is_deletion(&event) => {
                self.current = Incarnation::Deleted(acl_before(&event));
                ControlFlow::Break(())
            }
            Entry::Event(Event { action: Action::Create(_), .. }) | Entry::Gap(_) => {
                ControlFlow::Break(())
            }
            Entry::Event(_) | Entry::Note(_) => ControlFlow::Continue(()),
        };
        history.search(&query, visit).map(drop)
    }

    /// Returns the znode of the next older event.
    pub fn of(&mut self, event: &Event) -> Incarnation {
        if is_deletion(event) {
            self.current = Incarnation::Deleted(acl_before(event));
        } else if let Some(czxid) = self.czxid {
            if event.zxid > czxid {
                self.current = Incarnation::Live;
            } else if event.zxid < czxid && self.current == Incarnation::Live {
                // The create of today's znode was in a gap.
                self.current = Incarnation::Deleted(None);
            }
        }
        let own = self.current.clone();
        if matches!(event.action, Action::Create(_)) {
            self.current = Incarnation::Deleted(None);
        }
        own
    }

    /// Passes a gap, in which a znode may have been deleted and created again.
    pub fn pass_gap(&mut self) {
        if self.current != Incarnation::Live {
            self.current = Incarnation::Deleted(None);
        }
    }
}

/// The last ACLs at the ends of recent pages. Without them each older page would search all logs
/// up to the deletion again, which may take longer than a search may.
#[derive(Default)]
pub struct Bookmarks(Mutex<VecDeque<(String, Zxid, AclList)>>);

impl Bookmarks {
    /// Remembers where the page that begins at `until` continues.
    pub fn save(&self, path: &str, until: Zxid, incarnations: &Incarnations) {
        if let Incarnation::Deleted(Some(acl)) = &incarnations.current {
            let mut bookmarks = unpoisoned(self.0.lock());
            bookmarks.truncate(MAX_BOOKMARKS - 1);
            bookmarks.push_front((path.to_owned(), until, acl.clone()));
        }
    }

    pub fn restore(&self, path: &str, until: Zxid, incarnations: &mut Incarnations) {
        let bookmarks = unpoisoned(self.0.lock());
        if let Some((.., acl)) = bookmarks.iter().find(|(of, at, _)| of == path && *at == until) {
            incarnations.current = Incarnation::Deleted(Some(acl.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_history::{Kind, Value};
    use oxkeeper_proto::{SessionId, acl};

    fn event(zxid: i64, action: Action) -> Event {
        Event {
            zxid: Zxid(zxid),
            time_ms: 0,
            session: SessionId::NONE,
            client: None,
            action,
            path: "/a".to_owned(),
            is_in_multi: false,
            size: None,
            before: Some(Value { acl: Some(acl::open()), ..Value::default() }),
            after: None,
        }
    }

    #[test]
    fn no_acl_applies_across_a_create_or_a_gap() {
        let (set, create) = (Action::SetData { version: 1 }, Action::Create(Kind::Persistent));
        let (known, unknown) =
            (Incarnation::Deleted(Some(acl::open())), Incarnation::Deleted(None));
        let mut walk = Incarnations::new(Some(Zxid(20)), Zxid(30));
        walk.pass_gap();
        assert_eq!(walk.of(&event(21, set.clone())), Incarnation::Live);
        walk.pass_gap();
        assert_eq!(walk.of(&event(19, set.clone())), unknown);
        assert_eq!(walk.of(&event(18, Action::Delete)), known);
        assert_eq!(walk.of(&event(17, set.clone())), known);
        walk.pass_gap();
        assert_eq!(walk.of(&event(9, set.clone())), unknown);

        // One multi sets the old znode, deletes it and creates today's.
        let mut walk = Incarnations::new(Some(Zxid(20)), Zxid(20));
        assert_eq!(walk.of(&event(20, create.clone())), Incarnation::Live);
        assert_eq!(walk.of(&event(20, Action::Delete)), known);
        assert_eq!(walk.of(&event(20, set.clone())), known);
        assert_eq!(walk.of(&event(5, create)), known);
        assert_eq!(walk.of(&event(4, set)), unknown);
    }
}
