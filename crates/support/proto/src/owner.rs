//! The field `ephemeralOwner`, which holds a session id, or marks a container or a TTL znode.

use crate::SessionId;

/// The `ephemeralOwner` of a container.
pub const CONTAINER_OWNER: i64 = i64::MIN;
/// The `ephemeralOwner` of a TTL znode without its time to live.
pub const TTL_FLAG: i64 = 0xff << 56;
/// The bits of a TTL znode's `ephemeralOwner` that hold its time to live in milliseconds. This is
/// also the longest time to live.
pub const TTL_MASK: i64 = (1 << 40) - 1;

/// Returns the `ephemeralOwner` for a time to live, or `None` if that is out of range.
#[inline]
pub fn ttl_owner(ttl_ms: i64) -> Option<i64> {
    (1..=TTL_MASK).contains(&ttl_ms).then_some(TTL_FLAG | ttl_ms)
}

/// When a znode is deleted without a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It stays until a client deletes it.
    Persistent,
    /// It is deleted after its last child.
    Container,
    /// It has this time to live, in milliseconds.
    Ttl(i64),
    /// It is deleted with this session.
    Ephemeral(SessionId),
}

impl Kind {
    /// Returns the `ephemeralOwner`, or `None` for a time to live that is out of range.
    pub fn to_owner(self) -> Option<i64> {
        match self {
            Self::Persistent => Some(0),
            Self::Container => Some(CONTAINER_OWNER),
            Self::Ttl(ttl_ms) => ttl_owner(ttl_ms),
            Self::Ephemeral(session) => Some(session.0),
        }
    }
}
