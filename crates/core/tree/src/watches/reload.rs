//! Exports and restores a connection's watches, so that they survive a reload of the server
//! process.

use super::{Mode, Table, Watches};

/// Each kind of watch, by its bit in [`WatchKinds`]. The order must not change, because the old
/// binary passes these bits to the new one in a reload.
const KINDS: [(Table, Mode); 5] = [
    (Table::Data, Mode::Standard),
    (Table::Child, Mode::Standard),
    (Table::Data, Mode::Persistent),
    (Table::Child, Mode::Persistent),
    (Table::Data, Mode::PersistentRecursive),
];

/// The kinds of watches that a watcher has on one path; at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchKinds(u8);

impl WatchKinds {
    /// Returns the set with these bits; `None` if it is empty or has an unknown one.
    pub fn from_bits(bits: u8) -> Option<Self> {
        (1..1 << KINDS.len()).contains(&bits).then_some(Self(bits))
    }

    /// Returns one bit for each kind, from the lowest: data, children, persistent for data,
    /// persistent for children, recursive.
    pub fn bits(self) -> u8 {
        self.0
    }
}

impl Watches {
    /// Returns an entry for each path that a watcher watches: the path's id in this table, the
    /// path, and the kinds of watches. Unlike the reports, this need not work in batches, because
    /// no client is served during a reload.
    pub fn watches_of(&self, watcher: u32) -> impl Iterator<Item = (u32, &str, WatchKinds)> {
        let ids = self
            .watchers
            .get(watcher as usize)
            .into_iter()
            .flat_map(|watcher_paths| watcher_paths.ids.iter());
        ids.filter_map(move |id| {
            let watched = self.paths.get(id);
            let has = KINDS.map(|(table, mode)| watched.contains(table, mode, watcher));
            // Folding from the right puts the first kind into the lowest bit.
            let bits = has.into_iter().rfold(0, |bits, has| bits << 1 | u8::from(has));
            // A path whose watches have all fired has no bit set, and is skipped.
            Some((id, &*watched.path, WatchKinds::from_bits(bits)?))
        })
    }

    /// Adds the watches of one entry of [`Self::watches_of`].
    pub fn restore(&mut self, path: &str, watcher: u32, kinds: WatchKinds) {
        for (bit, (table, mode)) in KINDS.into_iter().enumerate() {
            if kinds.0 & 1 << bit != 0 {
                self.add(path, watcher, mode, table);
            }
        }
    }
}
