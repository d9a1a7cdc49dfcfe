//! The events of restored watches that an ACL hides from their client. A client may send SetWatches
//! before its login is complete, so they are kept until a login permits them. An event is *missed*
//! if it happened before the SetWatches, and *fired* if it happened afterwards.
//!
//! Each event keeps the ACL that hid it. The client thus gets what it would have got by logging in
//! first, and a later change of the ACL reveals nothing.

use crate::wire::frame;
use oxkeeper_auth::{Identity, PermissionCache, Schemes};
use oxkeeper_proto::{AclList, EventType, perms};
use std::collections::BTreeMap;

/// The limit on the memory of one connection's events. Further ones are dropped.
const MAX_BYTES: usize = 4 << 20;
/// The memory of an event besides its path.
const EVENT_BYTES: usize = 96;

/// Events that wait for a login.
#[derive(Debug, Default)]
pub struct HiddenEvents {
    /// The missed events by path and kind, so that a repeated SetWatches adds nothing.
    events: BTreeMap<(Box<str>, i32), (EventType, AclList)>,
    /// The fired events, the oldest first.
    fired: Vec<(EventType, Box<str>, AclList)>,
    /// How many more fired events are kept: one for each restored one-time watch. Otherwise a
    /// recursive watch would fill the memory of a client that never logs in.
    pub(crate) fired_allowance: usize,
    bytes: usize,
    /// Whether an event was dropped.
    pub(crate) is_incomplete: bool,
}

impl HiddenEvents {
    pub(crate) fn add(&mut self, kind: EventType, path: &str, acl: &AclList) {
        let bytes = self.bytes + EVENT_BYTES + path.len();
        if bytes > MAX_BYTES {
            self.is_incomplete = true;
        } else if self.events.insert((path.into(), kind as i32), (kind, acl.clone())).is_none() {
            self.bytes = bytes;
        }
    }

    /// Keeps the events in these notification frames, which `acl` hides.
    #[cold]
    pub(crate) fn add_fired(&mut self, frames: &[u8], acl: &AclList) {
        for (kind, path) in frame::notifications(frames).take(self.fired_allowance) {
            self.fired_allowance -= 1;

            let bytes = self.bytes + EVENT_BYTES + path.len();
            if bytes > MAX_BYTES {
                self.is_incomplete = true;
            } else {
                self.fired.push((kind, path.into(), acl.clone()));
                self.bytes = bytes;
            }
        }
    }

    /// Adds the result of another SetWatches.
    pub(crate) fn append(&mut self, other: &Self) {
        self.is_incomplete |= other.is_incomplete;
        self.fired_allowance = self.fired_allowance.saturating_add(other.fired_allowance);
        for ((path, _), (kind, acl)) in &other.events {
            self.add(*kind, path, acl);
        }
    }

    /// Returns the missed events. The fired ones may have paths that the client must not learn, so
    /// they are never separated from their ACLs.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (EventType, &str)> {
        self.events.iter().map(|((path, _), (kind, _))| (*kind, &**path))
    }

    /// Moves the events that these identities may see to `out`, with zxid -1.
    pub(crate) fn send_permitted(
        &mut self,
        schemes: &Schemes,
        ids: &[Identity],
        out: &mut Vec<u8>,
    ) {
        let mut permissions = PermissionCache::default();
        let mut try_send = |kind: EventType, path: &str, acl: &AclList| {
            let is_permitted = permissions.permits(schemes, acl, perms::READ, ids);
            if is_permitted {
                frame::notification(out, -1, kind, path);
                self.bytes -= EVENT_BYTES + path.len();
            }
            is_permitted
        };

        self.events.retain(|(path, _), (kind, acl)| !try_send(*kind, path, acl));
        self.fired.retain(|(kind, path, acl)| !try_send(*kind, path, acl));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_auth::SchemeOptions;

    #[test]
    fn memory_is_bounded_and_is_released_by_a_login() {
        let acl = oxkeeper_proto::acl::open();
        let mut events = HiddenEvents::default();
        for _ in 0..100_000 {
            events.add(EventType::NodeDataChanged, "/same", &acl);
        }
        assert_eq!((events.iter().count(), events.is_incomplete), (1, false));

        for number in 0..100_000 {
            events.add(EventType::NodeDataChanged, &format!("/{number}"), &acl);
        }
        assert!(events.is_incomplete && events.bytes <= MAX_BYTES);

        let schemes = Schemes::new(&SchemeOptions::default()).unwrap();
        events.send_permitted(&schemes, &[], &mut Vec::new());
        assert_eq!((events.iter().count(), events.bytes), (0, 0));
    }
}
