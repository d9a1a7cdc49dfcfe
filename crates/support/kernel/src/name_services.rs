//! Configures the name services of a statically linked glibc.

/// Makes glibc use only its built-in modules, for files and DNS. It would otherwise load the modules
/// that `/etc/nsswitch.conf` names, which can crash a static program with another glibc version.
/// Call this before the first thread starts.
pub fn use_builtin_name_services() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        use std::ffi::{c_char, c_int};

        unsafe extern "C" {
            /// Declared in `nss.h`.
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }

        for (database, services) in
            [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"group", c"files")]
        {
            // SAFETY: both pointers are to static C strings.
            unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
        }
    }
}
