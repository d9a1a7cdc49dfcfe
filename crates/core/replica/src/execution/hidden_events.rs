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
use std::collections::hash_map::Entry;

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

/// The ACLs that a reload has exported, by address, each with the index of its first text. Many
/// connections may share an ACL of a megabyte, which must not be copied for each.
pub(crate) type ExportedAcls = HashMap<*const AclEntry, u32>;
/// The ACLs that a reload has imported, by the index of their first text and their length.
pub(crate) type ImportedAcls = HashMap<(u64, u64), AclList>;

/// The encoding for a reload, as numbers in which a text is its index in [`Paths`]:
/// `fired_allowance` and `is_incomplete`, and then five for each event: whether it is a fired one,
/// its kind, its path, and the first text and the length of its ACL. An ACL has three texts for
/// each entry: permissions, scheme and id.
impl HiddenEvents {
    pub(crate) fn export(&self, texts: &mut Paths, acls: &mut ExportedAcls, out: &mut Vec<u64>) {
        out.extend([self.fired_allowance as u64, self.is_incomplete.into()]);

        let missed = self.events.iter().map(|((path, _), (kind, acl))| (0, kind, path, acl));
        let fired = self.fired.iter().map(|(kind, path, acl)| (1, kind, path, acl));
        for (is_fired, kind, path, acl) in missed.chain(fired) {
            let first = *acls.entry(acl.as_ptr()).or_insert_with(|| export_acl(acl, texts));
            let path = texts.push(path);
            out.extend([is_fired, *kind as u64, path.into(), first.into(), acl.len() as u64]);
        }
    }

    /// Returns `None` if the numbers are missing or malformed.
    pub(crate) fn import(texts: &Paths, acls: &mut ImportedAcls, numbers: &[u64]) -> Option<Self> {
        let (&[allowance, is_incomplete], numbers) = numbers.split_first_chunk()?;
        let (records, []) = numbers.as_chunks() else { return None };
        let mut events = Self {
            fired_allowance: allowance as usize,
            is_incomplete: is_incomplete != 0,
            ..Self::default()
        };

        for &[is_fired, kind, path, first, length] in records {
            let kind = frame::event_type(kind as i32)?;
            let path = text_at(texts, path)?;
            let acl = match acls.entry((first, length)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(import_acl(texts, first, length)?),
            };

            if is_fired != 0 {
                events.push_fired(kind, path, acl);
            } else {
                events.add(kind, path, acl);
            }
        }
        Some(events)
    }
}

/// Returns the index of the first text.
fn export_acl(acl: &AclList, texts: &mut Paths) -> u32 {
    let first = texts.count();
    for AclEntry { perms, scheme, id } in acl.iter() {
        texts.push(&perms.to_string());
        texts.push(scheme);
        texts.push(id);
    }
    first
}

fn import_acl(texts: &Paths, first: u64, length: u64) -> Option<AclList> {
    let entry = |index: u64| {
        Some(AclEntry {
            perms: text_at(texts, index)?.parse().ok()?,
            scheme: text_at(texts, index + 1)?.into(),
            id: text_at(texts, index + 2)?.into(),
        })
    };
    (0..length).map(|number| entry(first + 3 * number)).collect()
}

fn text_at(texts: &Paths, index: u64) -> Option<&str> {
    (index < texts.count().into()).then(|| texts.get(index as u32))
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

        // Two connections have these events.
        let mut texts = Paths::default();
        let mut exported_acls = ExportedAcls::default();
        let exported = [(); 2].map(|()| {
            let mut numbers = Vec::new();
            events.export(&mut texts, &mut exported_acls, &mut numbers);
            numbers
        });
        assert_eq!(texts.count(), 2 * 3 + 3 * 3, "six paths, and three entries once");

        let mut acls = ImportedAcls::default();
        let imported = exported.each_ref().map(|it| HiddenEvents::import(&texts, &mut acls, it));
        let [one, other] = imported.map(Option::unwrap);
        assert_eq!(format!("{one:?}"), format!("{events:?}"));
        assert_eq!(format!("{other:?}"), format!("{events:?}"));
        assert_eq!(one.fired[0].2.as_ptr(), other.fired[0].2.as_ptr());

        assert!(HiddenEvents::import(&texts, &mut acls, &[]).is_none());
        assert!(HiddenEvents::import(&texts, &mut acls, &exported[0][..6]).is_none());
        assert!(HiddenEvents::import(&Paths::default(), &mut acls, &exported[0]).is_none());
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
