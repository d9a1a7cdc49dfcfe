//! The options of a tree, and the size limits from which their defaults derive.

/// The length in bytes of the longest reply that Java's client accepts, unless its `jute.maxbuffer`
/// is raised.
pub const CLIENT_LIMIT_BYTES: usize = 0xf_ffff;
/// Health checks warn about replies of at least this length, which is 80 % of
/// [`CLIENT_LIMIT_BYTES`].
pub const LONG_REPLY_BYTES: usize = CLIENT_LIMIT_BYTES / 5 * 4;

/// Options of a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeOptions {
    /// Whether an `ephemeralOwner` whose top byte is 0xff contains a time to live
    /// (`zookeeper.extendedTypesEnabled`).
    pub extended_types: bool,
    /// Whether a negative `ephemeralOwner` contains a time to live, as in release 3.5.3
    /// (`zookeeper.emulate353TTLNodes`).
    pub emulate_353_ttl: bool,
    /// Whether to keep a digest, and to compare it with those of transactions
    /// (`zookeeper.digest.enabled`).
    pub digest_enabled: bool,
    /// A node with at least this many bytes of data is reported as an
    /// [outlier](crate::Tree::outliers). The server sets this to 80 % of `jute.maxbuffer`.
    pub large_data_bytes: usize,
}

impl Default for TreeOptions {
    fn default() -> Self {
        Self {
            extended_types: false,
            emulate_353_ttl: false,
            digest_enabled: true,
            large_data_bytes: LONG_REPLY_BYTES,
        }
    }
}
