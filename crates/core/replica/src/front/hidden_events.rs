//! Keeps a connection's [`HiddenEvents`] until it logs in, also across a reload.

use super::Front;
use crate::execution::hidden_events::HiddenEvents;
use crate::wire::handoff::Paths;
use log::warn;
use oxkeeper_proto::{EventType, acl};
use oxkeeper_tree::Tree;

/// The kinds that an ACL can hide.
const KINDS: [EventType; 3] =
    [EventType::NodeCreated, EventType::NodeDataChanged, EventType::NodeChildrenChanged];

impl Front {
    /// Takes the events that a SetWatches has not sent.
    #[cold]
    pub(super) fn keep_hidden_events(
        &mut self,
        slot: u32,
        mut events: Box<HiddenEvents>,
        out: &mut Vec<u8>,
    ) {
        let connection = &mut self.connections[slot as usize];
        // A login overtakes queued requests, which keep the identities that they arrived with.
        events.send_permitted(&self.schemes, &connection.identities, out);

        match &mut connection.hidden_events {
            Some(kept) => kept.append(&events),
            None => connection.hidden_events = Some(events),
        }
    }

    /// Sends the kept events that the connection may see after a login.
    pub(super) fn send_hidden_events(&mut self, slot: u32, out: &mut Vec<u8>) {
        let connection = &mut self.connections[slot as usize];
        let Some(events) = &mut connection.hidden_events else { return };

        events.send_permitted(&self.schemes, &connection.identities, out);
        if std::mem::take(&mut events.is_incomplete) {
            warn!(
                "Session {} has lost watch events: it restored too many watches on protected \
                 znodes before it authenticated. Make the client authenticate first",
                connection.session
            );
        }
    }

    /// Encodes the kept events for the reload state: nothing if there are none, and otherwise their
    /// count, then for each the index of its path and its kind.
    pub(super) fn export_hidden_events(&self, slot: u32, paths: &mut Paths, out: &mut Vec<u64>) {
        let Some(events) = &self.connections[slot as usize].hidden_events else { return };

        out.push(events.iter().count() as u64);
        for (kind, path) in events.iter() {
            out.extend([paths.push(path).into(), kind as u64]);
        }
    }

    /// Reads what [`Self::export_hidden_events`] has written. The ACLs are those of now.
    pub(super) fn import_hidden_events(
        &mut self,
        tree: &Tree,
        slot: u32,
        paths: &Paths,
        numbers: &[u64],
    ) {
        let Some((&count, numbers)) = numbers.split_first() else { return };
        let events = self.connections[slot as usize].hidden_events.get_or_insert_default();

        for &[index, kind] in numbers.as_chunks().0.iter().take(count as usize) {
            if let Some(kind) = KINDS.into_iter().find(|known| *known as u64 == kind)
                && index < paths.count().into()
            {
                let path = paths.get(index as u32);
                // As in SetWatches, nothing hides the event of a znode that is gone.
                let acl = tree.get(path).map_or_else(acl::open, |node| node.acl().clone());
                events.add(kind, path, &acl);
            }
        }
    }
}
