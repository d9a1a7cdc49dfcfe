//! ACL checks for requests with many operations. Their cost grows with the sum of ACL entries,
//! identities and operations instead of the product, so that one large multi cannot stall the
//! server.

use crate::schemes::is_anyone;
use crate::{Identity, Schemes, is_superuser};
use core::hash::BuildHasher as _;
use oxkeeper_proto::acl::{AclEntry, AclList};
use oxkeeper_proto::collections::{HashMap, SeededState};

/// Up to this many entries or identities are compared one by one.
pub(crate) const MAX_LINEAR_SCAN: usize = 8;
/// A check counts as costly if an ACL entry has an id longer than this.
const SHORT_ID_BYTES: usize = 256;

/// Remembers costly checks for one list of identities, such as those of the operations of a multi.
#[derive(Default)]
pub struct PermissionCache {
    /// Built at the first costly check.
    index: Option<IdentityIndex>,
    /// Whether access was granted, by the ACL's memory address and the permission bits. Each value
    /// also holds a reference to the ACL, so that the ACL is not freed and its address cannot be
    /// reused by another one.
    verdicts: HashMap<(usize, i32), (AclList, bool)>,
}

impl PermissionCache {
    /// Returns whether a check is not worth remembering.
    #[inline]
    pub fn is_cheap(acl: &[AclEntry], ids: &[Identity]) -> bool {
        acl.len() <= MAX_LINEAR_SCAN
            && ids.len() <= MAX_LINEAR_SCAN
            && acl.iter().all(|entry| entry.id.len() <= SHORT_ID_BYTES)
    }

    /// Works like [`Schemes::permits`]. `ids` must be the same in all calls.
    #[inline]
    pub fn permits(
        &mut self,
        schemes: &Schemes,
        acl: &AclList,
        perm: i32,
        ids: &[Identity],
    ) -> bool {
        if Self::is_cheap(acl, ids) || schemes.skips_acl_check(acl) {
            return schemes.permits(acl, perm, ids);
        }
        let index = self.index.get_or_insert_with(|| IdentityIndex::new(ids));
        let (_, is_permitted) = self
            .verdicts
            .entry((acl.as_ptr().addr(), perm))
            .or_insert_with(|| (acl.clone(), index.permits(schemes, acl, perm, ids)));
        *is_permitted
    }
}

/// An index into a connection's list of identities. Only `digest` identities need a fast search,
/// because only they can be numerous: a connection has one address, one SASL identity and one
/// certificate.
pub(crate) struct IdentityIndex {
    is_super: bool,
    /// For each `digest` identity, the hash of its id and its position in the list. They are sorted
    /// by this seeded hash rather than by the id, so that the duration of a search reveals nothing
    /// about a password hash.
    digests: Vec<(u64, usize)>,
    /// The positions of the identities of the other schemes.
    others: Vec<usize>,
    hasher: SeededState,
}

impl IdentityIndex {
    pub(crate) fn new(ids: &[Identity]) -> Self {
        let mut index = Self {
            is_super: is_superuser(ids),
            digests: Vec::new(),
            others: Vec::new(),
            hasher: SeededState::default(),
        };

        for (at, identity) in ids.iter().enumerate() {
            match &*identity.scheme {
                "digest" => index.digests.push((index.hasher.hash_one(&identity.id), at)),
                _ => index.others.push(at),
            }
        }
        index.digests.sort_unstable();
        index
    }

    /// Returns whether `acl` grants a permission in `perm`. `ids` must be the list from which the
    /// index was built.
    pub(crate) fn permits(
        &self,
        schemes: &Schemes,
        acl: &[AclEntry],
        perm: i32,
        ids: &[Identity],
    ) -> bool {
        let applies = |entry: &AclEntry| {
            if &*entry.scheme != "digest" {
                return is_anyone(entry)
                    || self.others.iter().any(|at| schemes.matches(&ids[*at], entry));
            }
            let wanted = self.hasher.hash_one(&entry.id);
            let from = &self.digests[self.digests.partition_point(|(hash, _)| *hash < wanted)..];
            from.iter()
                .take_while(|(hash, _)| *hash == wanted)
                .any(|(_, at)| schemes.matches(&ids[*at], entry))
        };

        self.is_super || acl.iter().filter(|entry| entry.perms & perm != 0).any(applies)
    }
}
