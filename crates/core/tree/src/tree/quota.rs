//! Quotas: the subtrees that have one, and their usage.
//!
//! `/zookeeper/quota/a/zookeeper_limits` contains the limits for `/a`, and `zookeeper_stats` beside
//! it the usage, which each server updates by itself. `replica` checks writes against the limits.

use crate::tree::Tree;
use crate::tree::node::Node;
use crate::znode::contents::NewContent;
use crate::znode::digest::NodeDigest;
use oxkeeper_proto::java_string;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};

/// Parent of the nodes with quotas.
pub(crate) const QUOTAS: &str = "/zookeeper/quota";
/// The names of the two znodes of a quota, which hold its limits and its usage.
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";

// The keys in the data of these znodes.
const COUNT: &str = "count";
const BYTES: &str = "bytes";
const COUNT_HARD_LIMIT: &str = "countHardLimit";
const BYTE_HARD_LIMIT: &str = "byteHardLimit";

/// The data of a quota node cannot be parsed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid quota field, expected key=number")]
pub struct StatsTrackError;

/// The content of a quota's node: limits or usage. Missing numbers read as -1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatsTrack {
    count: Option<i64>,
    bytes: Option<i64>,
    count_hard_limit: Option<i64>,
    byte_hard_limit: Option<i64>,
    /// Unknown keys, which are only written back.
    others: BTreeMap<String, i64>,
}

impl StatsTrack {
    /// Parses a text such as `count=2,bytes=5=;byteHardLimit=7` as Java does. Runs of `,` and `;`
    /// separate the `key=value` parts. Anything after a second `=` is ignored, and the last of
    /// equal keys wins.
    ///
    /// # Errors
    /// A part has no value, or one that is not a 64-bit number.
    pub fn parse(text: &str) -> Result<Self, StatsTrackError> {
        let mut track = Self::default();

        // Java's `split` keeps an empty part at the beginning, which has no value. It keeps none at
        // the end.
        let is_separator = |byte: &u8| matches!(byte, b',' | b';');
        let bytes = text.as_bytes();
        if bytes.first().is_some_and(is_separator) && !bytes.iter().all(is_separator) {
            return Err(StatsTrackError);
        }

        for mut part in bytes.split(is_separator).filter(|part| !part.is_empty()) {
            // Java's `split` drops empty parts at the end here too, so "a=" has no value at all.
            while let [rest @ .., b'='] = part {
                part = rest;
            }
            let mut pieces = part.split(|byte| *byte == b'=');
            let key = pieces.next().unwrap_or_default();
            let value = pieces.next().ok_or(StatsTrackError)?;
            let value =
                if value.is_empty() { -1 } else { java_long(value).ok_or(StatsTrackError)? };
            track.set(key, value);
        }
        Ok(track)
    }

    fn set(&mut self, key: &[u8], value: i64) {
        let fields = [
            (COUNT, &mut self.count),
            (BYTES, &mut self.bytes),
            (COUNT_HARD_LIMIT, &mut self.count_hard_limit),
            (BYTE_HARD_LIMIT, &mut self.byte_hard_limit),
        ];
        match fields.into_iter().find(|(name, _)| name.as_bytes() == key) {
            Some((_, field)) => *field = Some(value),
            None => drop(self.others.insert(java_string::decode(key).into_owned(), value)),
        }
    }

    /// Parses the data of a node.
    ///
    /// # Errors
    /// As [`StatsTrack::parse`], and if the data is null.
    pub fn from_data(data: Option<&[u8]>) -> Result<Self, StatsTrackError> {
        Self::parse(&java_string::decode(data.ok_or(StatsTrackError)?))
    }

    /// Returns the number of nodes: the usage, or the soft limit.
    pub fn count(&self) -> i64 {
        self.count.unwrap_or(-1)
    }

    /// Sets [`StatsTrack::count`].
    pub fn set_count(&mut self, count: i64) {
        self.count = Some(count);
    }

    /// Returns the bytes of data: the usage, or the soft limit.
    pub fn bytes(&self) -> i64 {
        self.bytes.unwrap_or(-1)
    }

    /// Sets [`StatsTrack::bytes`].
    pub fn set_bytes(&mut self, bytes: i64) {
        self.bytes = Some(bytes);
    }

    /// Returns the hard limit for the number of nodes.
    pub fn count_hard_limit(&self) -> i64 {
        self.count_hard_limit.unwrap_or(-1)
    }

    /// Returns the hard limit for bytes of data.
    pub fn byte_hard_limit(&self) -> i64 {
        self.byte_hard_limit.unwrap_or(-1)
    }
}

/// Parses a number as Java's `Long.parseLong` does.
fn java_long(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

impl fmt::Display for StatsTrack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.count(), self.bytes())?;

        let mut others = self.others.clone();
        others.extend(self.count_hard_limit.map(|limit| (COUNT_HARD_LIMIT.to_owned(), limit)));
        others.extend(self.byte_hard_limit.map(|limit| (BYTE_HARD_LIMIT.to_owned(), limit)));
        if !others.is_empty() {
            // Older releases know only the first two keys, and split each field at "=". This "="
            // ends the value of `bytes` for them, so they ignore the further keys.
            f.write_str("=")?;
        }
        for (key, value) in others {
            write!(f, ";{key}={value}")?;
        }
        Ok(())
    }
}

/// A quota with its usage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaStatus {
    /// Root of the subtree that has the quota.
    pub root: String,
    /// Limits of the subtree.
    pub limit: StatsTrack,
    /// Usage of the subtree.
    pub usage: StatsTrack,
}

/// The roots of all subtrees that have a quota.
#[derive(Clone, Debug, Default)]
pub(crate) struct QuotaRoots {
    roots: BTreeSet<String>,
}

/// Removes the components that are empty or only whitespace, as ZooKeeper's `PathTrie` does.
fn canonical(path: &str) -> Cow<'_, str> {
    let bytes = path.as_bytes();
    let starts_odd_name = |pair: &[u8]| pair[0] == b'/' && (pair[1] <= b' ' || pair[1] == b'/');
    if path.starts_with('/') && !path.ends_with('/') && !bytes.windows(2).any(starts_odd_name) {
        return path.into();
    }

    let mut canonical = String::with_capacity(path.len());
    for name in path.split('/').filter(|name| !name.trim_matches(|c| c <= ' ').is_empty()) {
        canonical.push('/');
        canonical.push_str(name);
    }
    canonical.into()
}

impl QuotaRoots {
    fn insert(&mut self, path: &str) {
        let path = canonical(path);
        if !path.is_empty() {
            self.roots.insert(path.into_owned());
        }
    }

    fn remove(&mut self, path: &str) {
        self.roots.remove(&*canonical(path));
    }

    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        !self.roots.is_empty()
    }

    /// Returns the root of the quota that applies to a path: the path itself, or its nearest
    /// ancestor with a quota. A quota on "/" is ignored.
    fn nearest_root(&self, path: &str) -> Option<&str> {
        if self.roots.is_empty() {
            return None;
        }
        let path = canonical(path);
        let mut prefix = &*path;
        while !prefix.is_empty() {
            if let Some(root) = self.roots.get(prefix) {
                return Some(root);
            }
            prefix = &prefix[..prefix.rfind('/').unwrap_or(0)];
        }
        None
    }
}

impl Tree {
    /// Returns the root of the quota that applies to a path.
    pub fn quota_root(&self, path: &str) -> Option<&str> {
        self.quotas.nearest_root(path)
    }

    /// Returns the quota that applies to a path. `None` if there is none, or if one of its nodes is
    /// missing or unreadable.
    pub fn quota(&self, path: &str) -> Option<QuotaStatus> {
        let root = self.quotas.nearest_root(path)?;
        let [limit, usage] = self.quota_nodes(root);
        let read = |node: Option<Node<'_>>| StatsTrack::from_data(node?.data()).ok();
        Some(QuotaStatus { root: root.to_string(), limit: read(limit)?, usage: read(usage)? })
    }

    /// Returns the nodes with the limits and the usage of the quota on `root`.
    pub fn quota_nodes(&self, root: &str) -> [Option<Node<'_>>; 2] {
        let parent = self.find_quota_parent(root);
        [LIMITS, STATS].map(|name| Some(self.node(self.find_child(parent?, name.as_bytes())?)))
    }

    fn find_quota_parent(&self, root: &str) -> Option<u32> {
        self.find_below(self.find(QUOTAS)?, root)
    }

    fn find_quota_stats(&self, root: &str) -> Option<u32> {
        self.find_child(self.find_quota_parent(root)?, STATS.as_bytes())
    }

    /// Returns the root paths of the quotas in ascending order, beginning at `first` or the next
    /// greater one.
    pub fn quota_roots_from(&self, first: &str) -> impl Iterator<Item = &str> {
        self.quotas.roots.range(first.to_owned()..).map(String::as_str)
    }

    /// Must be called after a znode was created. A new `zookeeper_limits` node registers its quota,
    /// and a new `zookeeper_stats` node is filled with the current usage.
    pub(crate) fn quota_created(&mut self, parent_path: &str, name: &str) {
        let Some(root) = parent_path.strip_prefix(QUOTAS) else { return };
        if name == LIMITS {
            self.quotas.insert(root);
        } else if name == STATS {
            self.recount(root);
        }
    }

    /// Must be called after a znode was deleted. Deleting a `zookeeper_limits` node removes its
    /// quota.
    pub(crate) fn quota_deleted(&mut self, parent_path: &str, name: &str) {
        if name == LIMITS
            && let Some(root) = parent_path.strip_prefix(QUOTAS)
        {
            self.quotas.remove(root);
        }
    }

    /// Adds `bytes` and `count`, which may be negative, to the usage of the quota that applies to a
    /// path.
    pub(crate) fn quota_changed(&mut self, path: &str, bytes: i64, count: i64) {
        let Some(root) = self.quotas.nearest_root(path) else { return };
        let Some(slot) = self.find_quota_stats(root) else { return };

        // A client may have overwritten `zookeeper_stats` with text that cannot be parsed. That
        // text is left unchanged.
        let Ok(mut usage) = StatsTrack::from_data(self.node(slot).data()) else { return };
        usage.set_count(usage.count().wrapping_add(count));
        usage.set_bytes(usage.bytes().wrapping_add(bytes));
        self.write_quota_stats(slot, &usage);
    }

    /// Computes the usage of a subtree, and stores it in the quota's `zookeeper_stats` node.
    fn recount(&mut self, root: &str) {
        let (count, bytes) = self.get(root).map_or((0, 0), |node| {
            (node.descendant_count() as i64 + 1, node.subtree_data_bytes() as i64)
        });
        let mut usage = StatsTrack::default();
        usage.set_count(count);
        usage.set_bytes(bytes);

        if let Some(slot) = self.find_quota_stats(root) {
            self.write_quota_stats(slot, &usage);
        }
    }

    /// Replaces the data of a `zookeeper_stats` node. Each server does this by itself, without a
    /// transaction, so the node's version and `mzxid` stay the same and no watch fires.
    fn write_quota_stats(&mut self, slot: u32, usage: &StatsTrack) {
        let mut text = String::with_capacity(64);
        let _ = write!(text, "{usage}");
        let data = text.as_bytes();

        self.preserve(slot);
        let old = self.slots.content(self.slots.get(slot));
        let new =
            NewContent { data: Some(data), modified: old.modified_stat(), owner: old.owner() };
        let difference = data.len() as i64 - old.data_length() as i64;
        self.slots.add_to_ancestor_totals(self.slots.get(slot).parent, 0, difference);

        // The digest does not cover the nodes below `/zookeeper`.
        self.slots.set_content(slot, &new, NodeDigest::default());
    }

    /// Finds all quotas after loading, and computes their usage.
    pub(crate) fn load_quotas(&mut self) {
        let Some(top) = self.find(QUOTAS) else { return };
        let mut limits = Vec::new();
        self.walk(top, |slot| {
            let node = self.node(slot);
            if node.child_count() == 0 && self.slots.name(slot) == LIMITS.as_bytes() {
                limits.push(self.path_of(slot));
            }
        });

        for path in limits {
            // Like Java, cut the path at its first "/zookeeper_limits".
            let end = path.find("/zookeeper_limits").unwrap_or(path.len());
            let root = path.get(QUOTAS.len()..end).unwrap_or_default().to_string();
            self.recount(&root);
            self.quotas.insert(&root);
        }
    }
}
