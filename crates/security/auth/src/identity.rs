//! The identities of a connection.

use crate::{address, digest};
use core::net::IpAddr;
use oxkeeper_proto::java_string;

/// The most identities that a connection can have through `addauth`. Each write that a learner
/// forwards carries all of them, so this must stay below the 10,000 that a leader accepts.
pub const MAX_IDENTITIES: usize = 8192;
/// The limit for the sum of [`Identity::length`] over the identities of a connection.
pub const MAX_TOTAL_IDENTITY_BYTES: usize = 1 << 20;
/// The limit for the [`Identity::length`] of a single identity.
pub const MAX_IDENTITY_BYTES: usize = 64 << 10;

/// An identity that a connection has proven. The connection keeps it until it is closed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity {
    /// Authentication scheme, such as `ip`, `digest` or `super`.
    pub scheme: Box<str>,
    /// Identity within the scheme, such as an address or `user:hash`. For `super` it is the id of
    /// the certificate, or empty if the client has authenticated otherwise.
    pub id: Box<str>,
}

const SUPER_SCHEME: &str = "super";

impl Identity {
    /// Creates an identity.
    pub fn new(scheme: &str, id: &str) -> Self {
        Self { scheme: scheme.into(), id: id.into() }
    }

    /// Creates the identity that every connection has from the beginning: its address as Java
    /// prints it.
    pub fn ip(peer: IpAddr) -> Self {
        Self { scheme: "ip".into(), id: address::format_like_java(peer).into() }
    }

    /// Creates the identity of the superuser, who may do everything.
    pub fn super_user() -> Self {
        Self::new(SUPER_SCHEME, "")
    }

    /// Returns whether this identity makes its holder the superuser. The id does not matter: it is
    /// the subject for a certificate, and otherwise empty.
    #[inline]
    pub fn is_super(&self) -> bool {
        &*self.scheme == SUPER_SCHEME
    }

    /// Returns the encoded length of the identity: scheme and id, each with a four-byte length
    /// field.
    pub fn length(&self) -> usize {
        8 + self.scheme.len() + self.id.len()
    }
}

/// Returns whether these identities are the superuser's, by digest, SASL or certificate.
#[inline]
pub fn is_superuser(ids: &[Identity]) -> bool {
    ids.iter().any(Identity::is_super)
}

/// Returns whether a connection that has `ids` stays within the limits above if `identity` is
/// added. Adding an identity that it already has is always allowed.
pub(crate) fn is_within_limits(ids: &[Identity], identity: &Identity) -> bool {
    let bytes = ids.iter().chain([identity]).map(Identity::length).sum::<usize>();
    let fits = ids.len() < MAX_IDENTITIES
        && identity.length() <= MAX_IDENTITY_BYTES
        && bytes <= MAX_TOTAL_IDENTITY_BYTES;
    fits || ids.contains(identity)
}

/// Adds an identity, unless it is there already.
///
/// The order is that of Java's concurrent hash set, since clients see it in `whoAmI` and in ACLs
/// with `auth`. `ids` must be in that order.
pub fn add_identity(ids: &mut Vec<Identity>, identity: Identity) {
    if ids.contains(&identity) {
        return;
    }

    let bins = bins_for(ids.len() + 1);
    if bins != bins_for(ids.len()) {
        // The sort is stable, and keeps identities of the same bin in order.
        ids.sort_by_cached_key(|known| bin(known, bins));
    }
    let new_bin = bin(&identity, bins);
    ids.insert(ids.partition_point(|known| bin(known, bins) <= new_bin), identity);
}

/// Returns the size of Java's table, which starts with 16 bins and doubles when it is three
/// quarters full.
fn bins_for(count: usize) -> usize {
    let mut bins = 16;
    while count >= bins / 4 * 3 {
        bins *= 2;
    }
    bins
}

/// Returns the user name for logs and operators. A digest login without a colon is all password, so
/// its name is `***`.
pub fn user_name(identity: &Identity) -> &str {
    if &*identity.scheme == "digest" && digest::lacks_user(&identity.id) {
        return digest::MASKED_USER;
    }
    unmasked_user_name(identity)
}

/// Returns the user name that `whoAmI` shows: the part of a digest before the colon, nothing for
/// `super`, and otherwise the id.
pub fn unmasked_user_name(identity: &Identity) -> &str {
    match &*identity.scheme {
        "digest" => identity.id.split(':').next().unwrap_or_default(),
        SUPER_SCHEME => "",
        _ => &identity.id,
    }
}

/// Returns the bin of an identity in Java's hash table, from `Id.hashCode`.
fn bin(identity: &Identity, bins: usize) -> usize {
    let hash = 17_u32.wrapping_mul(37).wrapping_add(java_string::hash(&identity.scheme));
    let hash = hash.wrapping_mul(37).wrapping_add(java_string::hash(&identity.id));
    ((hash ^ (hash >> 16)) & 0x7fff_ffff) as usize & (bins - 1)
}
