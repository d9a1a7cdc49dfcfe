//! The formats that ClickHouse Keeper adds to ZooKeeper's protocol: its feature flags, and the
//! records of its operations. Their codes are rows of [`crate::op`].
//!
//! The records are written by hand and not added to `zookeeper.jute`, because the C library's
//! structures are generated from that file too.

use crate::jute::{JuteError, Reader, Record, Write};
use std::borrow::Cow;
use std::ops::{BitAnd, BitOr};

/// The znode from which ClickHouse learns the [`Features`] of a server.
pub const FLAGS_PATH: &str = "/keeper/feature_flags";

/// A set of Keeper's feature flags, encoded as in the data of [`FLAGS_PATH`]: flag 0 is the highest
/// bit. Oxkeeper supports no flag beyond the first byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Features(pub u8);

/// The names of all flags of ClickHouse 26, by their numbers.
const NAMES: [&str; 16] = [
    "filtered_list",
    "multi_read",
    "check_not_exists",
    "create_if_not_exists",
    "remove_recursive",
    "multi_watches",
    "check_stat",
    "persistent_watches",
    "create_with_stats",
    "try_remove",
    "list_with_stat_and_data",
    "get_children_recursive",
    "create_ttl",
    "create_container",
    "max_request_size",
    "list_with_options",
];

impl Features {
    /// No extensions: only ZooKeeper's protocol.
    pub const NONE: Self = Self(0);
    /// Lists of only the ephemeral or only the persistent children.
    pub const FILTERED_LIST: Self = Self(0x80);
    /// A `multiRead` with more kinds of parts, and with Keeper's form of a failed part.
    pub const MULTI_READ: Self = Self(0x40);
    /// A check that a znode does not exist.
    pub const CHECK_NOT_EXISTS: Self = Self(0x20);
    /// A create that succeeds if the znode exists.
    pub const CREATE_IF_NOT_EXISTS: Self = Self(0x10);
    /// The removal of a subtree.
    pub const REMOVE_RECURSIVE: Self = Self(0x08);
    /// Parts of a `multiRead` set watches.
    pub const MULTI_WATCHES: Self = Self(0x04);

    /// The features that a server can provide without the leader.
    pub const READS: Self =
        Self(Self::FILTERED_LIST.0 | Self::MULTI_READ.0 | Self::MULTI_WATCHES.0);
    /// The features that need a leader which supports them.
    pub const WRITES: Self =
        Self(Self::CHECK_NOT_EXISTS.0 | Self::CREATE_IF_NOT_EXISTS.0 | Self::REMOVE_RECURSIVE.0);
    /// All features that Oxkeeper supports.
    pub const ALL: Self = Self(Self::READS.0 | Self::WRITES.0);

    /// Returns whether no flag is set.
    #[inline]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether all flags of `other` are set.
    #[inline]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the name of each flag that Keeper has, and whether it is set.
    pub fn list(self) -> impl Iterator<Item = (&'static str, bool)> {
        let bits = u16::from(self.0) << 8;
        NAMES.into_iter().zip(0..).map(move |(name, number)| (name, bits & 0x8000 >> number != 0))
    }
}

impl BitOr for Features {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Features {
    type Output = Self;

    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

/// The values of [`FilteredListRequest::kind`].
pub mod list_kind {
    /// All children.
    pub const ALL: u8 = 0;
    /// Only children that are not ephemeral.
    pub const PERSISTENT: u8 = 1;
    /// Only ephemeral children.
    pub const EPHEMERAL: u8 = 2;
}

/// The request of a filtered list. Its reply is that of `getChildren2`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilteredListRequest<'a> {
    /// Path of the parent.
    pub path: Option<Cow<'a, str>>,
    /// Whether to watch all its children.
    pub watch: bool,
    /// Which children to list, see [`list_kind`].
    pub kind: u8,
}

impl<'a> Record<'a> for FilteredListRequest<'a> {
    fn read(r: &mut Reader<'a>) -> Result<Self, JuteError> {
        Ok(Self { path: r.ustring()?, watch: r.boolean()?, kind: r.byte()? })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.ustring(self.path.as_deref());
        out.boolean(self.watch);
        out.push(self.kind);
    }
}

/// The request of a recursive removal. Its reply has no body.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoveRecursiveRequest<'a> {
    /// Path of the subtree's root.
    pub path: Option<Cow<'a, str>>,
    /// The most znodes that may be removed, the root included.
    pub limit: u32,
}

impl<'a> Record<'a> for RemoveRecursiveRequest<'a> {
    fn read(r: &mut Reader<'a>) -> Result<Self, JuteError> {
        Ok(Self { path: r.ustring()?, limit: r.int()?.cast_unsigned() })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.ustring(self.path.as_deref());
        out.int(self.limit.cast_signed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feature_flags_are_numbered_from_the_highest_bit() {
        let set = |features: Features| -> Vec<_> {
            features.list().filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect()
        };
        assert_eq!(set(Features::READS), ["filtered_list", "multi_read", "multi_watches"]);
        assert_eq!(
            set(Features::WRITES),
            ["check_not_exists", "create_if_not_exists", "remove_recursive"]
        );
        assert_eq!((Features::ALL.0, Features::ALL.list().count()), (0xfc, 16));
    }

    #[test]
    fn records_match_the_clickhouse_keeper_wire_format() {
        let list = FilteredListRequest { path: Some("/a".into()), watch: true, kind: 2 };
        let bytes = b"\0\0\0\x02/a\x01\x02";
        assert_eq!(list.to_bytes(), bytes);
        assert_eq!(FilteredListRequest::read(&mut Reader::new(bytes)), Ok(list));
        let removal = RemoveRecursiveRequest { path: Some("/a".into()), limit: u32::MAX - 1 };
        let bytes = b"\0\0\0\x02/a\xff\xff\xff\xfe";
        assert_eq!(removal.to_bytes(), bytes);
        assert_eq!(RemoveRecursiveRequest::read(&mut Reader::new(bytes)), Ok(removal));
    }
}
