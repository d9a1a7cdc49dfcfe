//! The two tasks for which GSSAPI has no function: validating a configuration that is not active,
//! and freeing a ticket cache.

use crate::KerberosError;
use crate::context::c_string;
use crate::library::{Functions, Library};
use std::ffi::{CStr, CString};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU64, Ordering};

/// A ticket cache in memory, which is destroyed on drop. Older libraries keep no reference count
/// for it, so it must be dropped after the credentials that were acquired from it.
pub(crate) struct MemoryCache {
    library: &'static Library,
    pub name: CString,
}

impl MemoryCache {
    pub(crate) fn new(library: &'static Library) -> Result<Self, KerberosError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let name = format!("MEMORY:oxkeeper-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        Ok(Self { library, name: c_string(&name)? })
    }
}

impl Drop for MemoryCache {
    fn drop(&mut self) {
        let Ok(calls) = self.library.open() else { return };
        let mut context = null_mut();
        let mut cache = null_mut();
        // SAFETY: each handle is used only after it was created, and is freed once.
        unsafe {
            if (calls.krb5_init_context)(&mut context) != 0 {
                return;
            }
            if (calls.krb5_cc_resolve)(context, self.name.as_ptr(), &mut cache) == 0 {
                (calls.krb5_cc_destroy)(context, cache);
            }
            (calls.krb5_free_context)(context);
        }
    }
}

/// Returns the library's error message if it cannot work with these colon-separated files.
pub(crate) fn configuration_error(calls: &Functions, files: &CStr) -> Option<String> {
    let mut profile = null_mut();
    let mut context = null_mut();
    // SAFETY: each handle is used only after it was created, and is freed once. The context has its
    // own copy of the profile. The message is never null, and stays valid until the next call.
    unsafe {
        let mut code = (calls.profile_init_path)(files.as_ptr(), &mut profile);
        if code == 0 {
            code = (calls.krb5_init_context_profile)(profile, 0, &mut context).into();
            (calls.profile_release)(profile);
        }
        if code == 0 {
            (calls.krb5_free_context)(context);
            return None;
        }
        Some(CStr::from_ptr((calls.error_message)(code)).to_string_lossy().into_owned())
    }
}
