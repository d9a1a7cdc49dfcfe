//! Conversion of the lists in a reply to C vectors in memory of `malloc`. Each function does
//! nothing if the vector is null, and returns ZSYSTEMERROR if no memory is left.

use crate::errors::{ZOK, ZSYSTEMERROR};
use crate::memory::copy_string;
use crate::records::{
    ACL_vector, ClientInfo_vector, String_vector, allocate_ACL_vector, allocate_ClientInfo_vector,
    allocate_String_vector, deallocate_ACL_vector, deallocate_ClientInfo_vector,
    deallocate_String_vector,
};
use oxkeeper_client::{Chroot, reply};
use std::ffi::c_int;

/// Removes the chroot from the paths in a `getEphemerals` reply, and drops paths outside the
/// chroot.
///
/// The server compares plain string prefixes. So for the chroot `/app` it also returns `/apple`,
/// which a resumed session may have created without this chroot.
pub fn client_paths<'a>(
    chroot: &Chroot,
    paths: reply::Strings<'a>,
) -> std::vec::IntoIter<&'a [u8]> {
    paths.filter_map(|path| chroot.cut(path)).collect::<Vec<_>>().into_iter()
}

/// Copies strings to a vector.
///
/// # Safety
/// `to` is null or may be overwritten.
pub unsafe fn put_strings<'a>(
    strings: impl ExactSizeIterator<Item = &'a [u8]>,
    to: *mut String_vector,
) -> c_int {
    // SAFETY: the caller's promise; the elements have just been allocated.
    unsafe {
        let Some(to) = to.as_mut() else { return ZOK };
        let count = c_int::try_from(strings.len()).unwrap_or(c_int::MAX);
        allocate_String_vector(to, count);
        if to.count != count {
            return ZSYSTEMERROR;
        }

        for (i, text) in strings.take(count as usize).enumerate() {
            let copy = copy_string(text);
            if copy.is_null() {
                deallocate_String_vector(to);
                return ZSYSTEMERROR;
            }
            *to.data.add(i) = copy;
        }
    }
    ZOK
}

/// Copies an ACL to a vector.
///
/// # Safety
/// `to` is null or may be overwritten.
pub unsafe fn put_acl(acl: &[reply::AclEntry<'_>], to: *mut ACL_vector) -> c_int {
    // SAFETY: the caller's promise; the elements have just been allocated.
    unsafe {
        let Some(to) = to.as_mut() else { return ZOK };
        let count = c_int::try_from(acl.len()).unwrap_or(c_int::MAX);
        allocate_ACL_vector(to, count);
        if to.count != count {
            return ZSYSTEMERROR;
        }

        for (i, entry) in acl.iter().take(count as usize).enumerate() {
            let to_entry = &mut *to.data.add(i);
            to_entry.perms = entry.perms;
            to_entry.id.scheme = copy_string(entry.scheme);
            to_entry.id.id = copy_string(entry.id);
            if to_entry.id.scheme.is_null() || to_entry.id.id.is_null() {
                deallocate_ACL_vector(to);
                return ZSYSTEMERROR;
            }
        }
    }
    ZOK
}

/// Copies identities, each a scheme and a user, to a vector.
///
/// # Safety
/// `to` is null or may be overwritten.
pub unsafe fn put_identities(identities: &[(&[u8], &[u8])], to: *mut ClientInfo_vector) -> c_int {
    // SAFETY: the caller's promise; the elements have just been allocated.
    unsafe {
        let Some(to) = to.as_mut() else { return ZOK };
        let count = c_int::try_from(identities.len()).unwrap_or(c_int::MAX);
        allocate_ClientInfo_vector(to, count);
        if to.count != count {
            return ZSYSTEMERROR;
        }

        for (i, (scheme, user)) in identities.iter().take(count as usize).enumerate() {
            let entry = &mut *to.data.add(i);
            entry.authScheme = copy_string(scheme);
            entry.user = copy_string(user);
            if entry.authScheme.is_null() || entry.user.is_null() {
                deallocate_ClientInfo_vector(to);
                return ZSYSTEMERROR;
            }
        }
    }
    ZOK
}
