//! Loads OpenSSL and Cyrus SASL on demand, so that applications without TLS and SASL do not depend
//! on them. A copy linked into the application takes precedence; see `linked.h`.

use std::ffi::{CStr, c_void};

/// Defines a struct with a pointer to each listed function of a system library.
///
/// `$linked` is the C function that looks up a function that is linked into the application, and
/// `$files` are the SONAMEs to try otherwise. Error messages suggest the `$package` to install or
/// the linker `$flags`.
macro_rules! system_library {
    ($(#[$documentation:meta])* $name:ident: $linked:ident, $files:expr, $package:expr, $flags:expr, { $($function:ident: $type:ty,)* }) => {
        $(#[$documentation])*
        #[allow(non_snake_case, reason = "the library's own names")]
        pub struct $name {
            $($function: $type,)*
        }

        impl $name {
            /// Loads the library at the first call. The error names the package to install, or the
            /// linker flags.
            pub fn get() -> Result<&'static Self, String> {
                static LINKED: std::sync::OnceLock<Result<$name, String>> = std::sync::OnceLock::new();
                static LOADED: std::sync::OnceLock<Result<$name, String>> = std::sync::OnceLock::new();

                // Linked and loaded functions are never mixed, because all must come from the same
                // copy of the library. If one is not linked in, all are loaded.
                LINKED.get_or_init(Self::find_linked).as_ref().or_else(|unlinked| {
                    if !$crate::static_program::try_claim_loading() {
                        return Err(format!(
                            "{unlinked}, and a fully static program with threads cannot load it; link with {}",
                            $flags
                        ));
                    }
                    LOADED.get_or_init(|| Self::load(unlinked)).as_ref().map_err(Clone::clone)
                })
            }

            fn load(unlinked: &str) -> Result<Self, String> {
                let library = $crate::dynamic::open($files)
                    .map_err(|error| format!("{unlinked}, and {error}; install {}", $package))?;
                Self::find(&|name| $crate::dynamic::function(library, name))
            }

            fn find_linked() -> Result<Self, String> {
                unsafe extern "C" {
                    fn $linked(name: *const std::ffi::c_char) -> *mut std::ffi::c_void;
                }
                let linked = |name: &std::ffi::CStr| {
                    // SAFETY: it only compares the name.
                    let function = unsafe { $linked(name.as_ptr()) };
                    if function.is_null() { Err(format!("{name:?} is not linked in")) } else { Ok(function) }
                };
                Self::find(&linked)
            }

            fn find(find: &dyn Fn(&std::ffi::CStr) -> Result<*mut std::ffi::c_void, String>) -> Result<Self, String> {
                Ok(Self {
                    $($function: {
                        let name = concat!(stringify!($function), "\0");
                        let function = find(std::ffi::CStr::from_bytes_with_nul(name.as_bytes()).unwrap_or(c""))?;
                        // SAFETY: the function has this type in the library's header, which its
                        // SONAME fixes.
                        unsafe { std::mem::transmute::<*mut std::ffi::c_void, $type>(function) }
                    },)*
                })
            }
        }
    };
}
pub(crate) use system_library;

/// Returns the first of these files that the process has loaded, so that it does not get a second
/// version of the library, or else loads the first that exists. It is never unloaded.
pub(crate) fn open(files: &[&CStr]) -> Result<*mut c_void, String> {
    // SAFETY: initialising these libraries has no conditions.
    let load = |file: &CStr, flags| unsafe {
        libc::dlopen(file.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL | flags)
    };
    let mut loaded = files.iter().map(|file| load(file, libc::RTLD_NOLOAD));
    if let Some(library) = loaded.find(|library| !library.is_null()) {
        return Ok(library);
    }

    let mut error = String::new();
    for file in files {
        let library = load(file, 0);
        if !library.is_null() {
            return Ok(library);
        }
        if error.is_empty() {
            error = last_error();
        }
    }
    Err(error)
}

/// Finds a function in a library or in its dependencies.
pub(crate) fn function(library: *mut c_void, name: &CStr) -> Result<*mut c_void, String> {
    // SAFETY: the library is loaded.
    let function = unsafe { libc::dlsym(library, name.as_ptr()) };
    if function.is_null() { Err(last_error()) } else { Ok(function) }
}

fn last_error() -> String {
    // SAFETY: the text is valid until this thread's next call of a `dl*` function.
    let text = unsafe { libc::dlerror().as_ref().map(|text| CStr::from_ptr(text)) };
    text.map_or_else(
        || "the library cannot be loaded".to_owned(),
        |text| text.to_string_lossy().into_owned(),
    )
}
