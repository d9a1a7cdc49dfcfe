//! Conversion of C arguments. `None` and [`BadArgument`] become ZBADARGUMENTS.

use crate::records::ACL_vector;
use oxkeeper_client::AclRef;
use std::ffi::{CStr, CString, c_char, c_int};

/// Borrows the bytes of a C string. Returns `None` for a null pointer.
///
/// # Safety
/// `text` is null or NUL-terminated, and valid for `'a`.
pub unsafe fn string<'a>(text: *const c_char) -> Option<&'a [u8]> {
    // SAFETY: the caller's promise.
    if text.is_null() { None } else { Some(unsafe { CStr::from_ptr(text) }.to_bytes()) }
}

/// Copies a C string. Returns `None` for a null pointer.
///
/// # Safety
/// `text` is null or NUL-terminated.
pub unsafe fn owned_string(text: *const c_char) -> Option<CString> {
    // SAFETY: the caller's promise.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_owned())
}

/// A length below -1, or a null pointer with a positive length.
#[derive(Clone, Copy, Debug)]
pub struct BadArgument;

/// Converts node data. A length of -1 stands for null data, which gives `None`.
///
/// # Errors
/// [`BadArgument`]
///
/// # Safety
/// `bytes` is null or holds `length` bytes that are valid for `'a`.
pub unsafe fn data<'a>(
    bytes: *const c_char,
    length: c_int,
) -> Result<Option<&'a [u8]>, BadArgument> {
    match usize::try_from(length) {
        Ok(0) => Ok(Some(&[])),
        Ok(_) if bytes.is_null() => Err(BadArgument),
        // SAFETY: the caller's promise.
        Ok(length) => Ok(Some(unsafe { std::slice::from_raw_parts(bytes.cast(), length) })),
        Err(_) if length == -1 => Ok(None),
        Err(_) => Err(BadArgument),
    }
}

/// Converts an ACL. Null stands for an empty one, as in Apache's C client.
///
/// # Safety
/// `acl` is null or points to a vector that is valid for `'a`.
pub unsafe fn acl<'a>(acl: *const ACL_vector) -> Option<Vec<AclRef<'a>>> {
    // SAFETY: the caller's promise, here and below.
    let Some(acl) = (unsafe { acl.as_ref() }) else { return Some(Vec::new()) };
    let count = usize::try_from(acl.count).unwrap_or(0);
    if count > 0 && acl.data.is_null() {
        return None;
    }

    let mut entries = Vec::with_capacity(count);
    for i in 0..count {
        // SAFETY: within the count. A null scheme or id becomes an empty one, which servers refuse.
        entries.push(unsafe {
            let entry = &*acl.data.add(i);
            AclRef {
                perms: entry.perms,
                scheme: string(entry.id.scheme).unwrap_or_default(),
                id: string(entry.id.id).unwrap_or_default(),
            }
        });
    }
    Some(entries)
}
