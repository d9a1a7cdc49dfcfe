//! The events of restored watches that an ACL hides from their client. A client may send SetWatches
//! before its login is complete, so they are kept until a login permits them. An event is *missed*
//! if it happened before the SetWatches, and *fired* if it happened afterwards.
//!
//! Each event keeps the ACL that hid it. The client thus gets what it would have got by logging in
//! first, and a later change of the ACL reveals nothing.

use crate::wire::frame;
use crate::wire::handoff::Paths;
use oxkeeper_auth::{Identity, PermissionCache, Schemes};
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::{AclEntry, AclList, EventType, perms};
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
            self.push_fired(kind, &path, acl);
        }
    }

    fn push_fired(&mut self, kind: EventType, path: &str, acl: &AclList) {
        let bytes = self.bytes + EVENT_BYTES + path.len();
        if bytes > MAX_BYTES {
            self.is_incomplete = true;
        } else {
            self.fired.push((kind, path.into(), acl.clone()));
            self.bytes = bytes;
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

/// The encoding for a reload, as numbers in which a text is its index in [`Paths`]:
/// `fired_allowance`, `is_incomplete`, the count of events, and then for each event whether it is a
/// fired one, its kind, its path and the number of its ACL. The entries of an ACL follow its first
/// use.
impl HiddenEvents {
    pub(crate) fn export(&self, texts: &mut Paths, out: &mut Vec<u64>) {
        let count = self.events.len() + self.fired.len();
        out.extend([self.fired_allowance as u64, self.is_incomplete.into(), count as u64]);

        let missed = self.events.iter().map(|((path, _), (kind, acl))| (false, kind, path, acl));
        let fired = self.fired.iter().map(|(kind, path, acl)| (true, kind, path, acl));
        let mut acl_numbers = HashMap::default();
        for (is_fired, kind, path, acl) in missed.chain(fired) {
            let next_number = acl_numbers.len() as u64;
            let number = *acl_numbers.entry(acl.as_ptr()).or_insert(next_number);
            out.extend([is_fired.into(), *kind as u64, texts.push(path).into(), number]);

            if number == next_number {
                out.push(acl.len() as u64);
                for AclEntry { perms, scheme, id } in acl.iter() {
                    out.extend([*perms as u64, texts.push(scheme).into(), texts.push(id).into()]);
                }
            }
        }
    }

    /// Returns `None` if the numbers are missing or malformed.
    pub(crate) fn import(texts: &Paths, numbers: &[u64]) -> Option<Self> {
        let mut numbers = numbers.iter().copied();
        let text = |index: u64| (index < texts.count().into()).then(|| texts.get(index as u32));
        let fired_allowance = numbers.next()? as usize;
        let is_incomplete = numbers.next()? != 0;
        let mut events = Self { fired_allowance, is_incomplete, ..Self::default() };

        let mut acls: Vec<AclList> = Vec::new();
        for _ in 0..numbers.next()? {
            let is_fired = numbers.next()? != 0;
            let kind = frame::event_type(numbers.next()? as i32)?;
            let path = text(numbers.next()?)?;
            let number = numbers.next()? as usize;

            if number == acls.len() {
                let entries = (0..numbers.next()?).map(|_| {
                    Some(AclEntry {
                        perms: numbers.next()? as i32,
                        scheme: text(numbers.next()?)?.into(),
                        id: text(numbers.next()?)?.into(),
                    })
                });
                acls.push(entries.collect::<Option<_>>()?);
            }

            if is_fired {
                events.push_fired(kind, path, acls.get(number)?);
            } else {
                events.add(kind, path, acls.get(number)?);
            }
        }
        Some(events)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_auth::SchemeOptions;

    #[test]
    fn reload_keeps_each_event_with_the_acl_that_hid_it() {
        let entry = |id: &str| AclEntry { perms: -1, scheme: "digest".into(), id: id.into() };
        let first: AclList = [entry("alice"), entry("bob")].into();
        let second: AclList = [entry("carol")].into();
        let mut events = HiddenEvents { fired_allowance: 7, ..HiddenEvents::default() };
        events.add(EventType::NodeDataChanged, "/a", &first);
        events.add(EventType::NodeCreated, "/b", &second);
        events.push_fired(EventType::NodeDeleted, "/c", &first);

        let (mut texts, mut numbers) = (Paths::default(), Vec::new());
        events.export(&mut texts, &mut numbers);
        let imported = HiddenEvents::import(&texts, &numbers).unwrap();
        assert_eq!(format!("{imported:?}"), format!("{events:?}"));

        for length in 0..numbers.len() {
            assert!(HiddenEvents::import(&texts, &numbers[..length]).is_none());
        }
        assert!(HiddenEvents::import(&Paths::default(), &numbers).is_none());
    }

    #[test]
    fn memory_is_bounded_and_is_released_by_a_login() {
        let acl = oxkeeper_proto::acl::open();
        let mut events = HiddenEvents::default();
        for _ in 0..100_000 {
            events.add(EventType::NodeDataChanged, "/same", &acl);
        }
        assert_eq!((events.events.len(), events.is_incomplete), (1, false));

        for number in 0..100_000 {
            events.add(EventType::NodeDataChanged, &format!("/{number}"), &acl);
        }
        assert!(events.is_incomplete && events.bytes <= MAX_BYTES);

        let schemes = Schemes::new(&SchemeOptions::default()).unwrap();
        events.send_permitted(&schemes, &[], &mut Vec::new());
        assert_eq!((events.events.len(), events.bytes), (0, 0));
    }
}
