//! Shared ACLs, so that nodes with the same ACL need memory for it only once.

use crate::records::{Acl, Id};
use crate::{JuteError, Reader, Record as _, Write as _};
use std::borrow::Cow;
use std::ptr;
use std::sync::{Arc, LazyLock};

/// An entry of an ACL: the permissions of one identity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AclEntry {
    /// Bits of [`crate::perms`]. Undefined bits are stored, too.
    pub perms: i32,
    /// Authentication scheme, such as `world` or `digest`.
    pub scheme: Box<str>,
    /// Identity within the scheme.
    pub id: Box<str>,
}

/// An ACL.
pub type AclList = Arc<[AclEntry]>;

/// Creates an ACL from records. A null scheme or id becomes the empty string; servers refuse both.
pub fn from_records(acl: &[Acl<'_>]) -> AclList {
    acl.iter()
        .map(|a| AclEntry {
            perms: a.perms,
            scheme: a.id.scheme.as_deref().unwrap_or_default().into(),
            id: a.id.id.as_deref().unwrap_or_default().into(),
        })
        .collect()
}

/// The jute encoding of the ACL that [`open`] returns.
pub(crate) const ENCODED_OPEN: &[u8] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";

/// The ACL that [`open`] returns, as jute records.
static OPEN_RECORDS: [Acl<'static>; 1] = [Acl {
    perms: crate::perms::ALL,
    id: Id { scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) },
}];

/// Decodes a list of records. The open ACL, which nearly all clients send, is recognised by its
/// bytes and needs no allocation.
///
/// # Errors
/// An element cannot be decoded.
#[inline]
pub fn read<'a>(r: &mut Reader<'a>) -> Result<Option<Cow<'a, [Acl<'a>]>>, JuteError> {
    if r.skip(ENCODED_OPEN) {
        return Ok(Some(Cow::Borrowed(&OPEN_RECORDS)));
    }
    Ok(r.vector(Acl::read)?.map(Cow::Owned))
}

/// Appends an ACL as a list of records.
#[inline]
pub fn write(out: &mut Vec<u8>, acl: &AclList) {
    if is_open(acl) {
        return out.extend_from_slice(ENCODED_OPEN);
    }
    out.vector(Some(acl), |out, entry| {
        out.int(entry.perms);
        out.ustring(Some(&entry.scheme));
        out.ustring(Some(&entry.id));
    });
}

/// Returns whether the records describe this ACL.
#[inline]
pub fn is_same(acl: &[AclEntry], records: &[Acl<'_>]) -> bool {
    (ptr::eq(acl, &**OPEN) && ptr::eq(records, &OPEN_RECORDS)) || has_same_entries(acl, records)
}

fn has_same_entries(acl: &[AclEntry], records: &[Acl<'_>]) -> bool {
    acl.len() == records.len()
        && acl.iter().zip(records).all(|(entry, record)| {
            entry.perms == record.perms
                && *entry.scheme == *record.id.scheme.as_deref().unwrap_or_default()
                && *entry.id == *record.id.id.as_deref().unwrap_or_default()
        })
}

/// Returns the records of an ACL.
pub fn to_records(acl: &[AclEntry]) -> Vec<Acl<'_>> {
    acl.iter()
        .map(|a| Acl {
            perms: a.perms,
            id: Id { scheme: Some((&*a.scheme).into()), id: Some((&*a.id).into()) },
        })
        .collect()
}

/// Returns the ACL that allows everything to everybody, which clients call `OPEN_ACL_UNSAFE`.
pub fn open() -> AclList {
    OPEN.clone()
}

/// Returns whether `acl` is the same allocation as the one that [`open`] returns. An equal list in
/// another allocation gives `false`.
#[inline]
pub fn is_open(acl: &AclList) -> bool {
    Arc::ptr_eq(acl, &OPEN)
}

static OPEN: LazyLock<AclList> = LazyLock::new(|| {
    Arc::new([AclEntry { perms: crate::perms::ALL, scheme: "world".into(), id: "anyone".into() }])
});

/// Returns the ACL that allows everybody to read, which `/zookeeper/config` has at first.
pub fn read_only() -> AclList {
    Arc::new([AclEntry { perms: crate::perms::READ, scheme: "world".into(), id: "anyone".into() }])
}
