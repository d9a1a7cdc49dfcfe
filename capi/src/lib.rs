//! The C functions of the ZooKeeper client library. `capi/mt` adds threads and the synchronous
//! functions, `capi/st` leaves the event loop to the application.
//!
//! Each function checks its pointers and submits a request to the client state machine
//! (`oxkeeper-client`); replies and events come back as callbacks. No lock is held during a
//! callback, and no input may cause a panic, which would abort the application. A callback may
//! throw a C++ exception or call `pthread_exit`, so every C function that can be on the stack
//! during a callback is `extern "C-unwind"`.
//!
//! In safety comments, "the caller's promise" is the `# Safety` section of the enclosing function.

pub mod arguments;
mod ca_file;
pub mod completion;
pub mod connection;
pub mod constants;
pub mod delivery;
mod dynamic;
pub mod engine;
mod environment;
pub mod errors;
pub mod handle;
pub mod init;
pub mod lifecycle;
pub mod lock;
pub mod log;
mod log_format;
#[macro_use]
pub mod memory;
pub mod multi;
pub mod options;
mod probe;
#[rustfmt::skip]
#[expect(non_snake_case, reason = "names of C")]
pub mod records;
pub mod requests;
pub mod resolve;
pub mod sasl;
pub mod single_threaded;
mod socket;
mod static_program;
pub mod status;
pub mod sync;
pub mod tls;
pub mod vectors;
pub mod watchers;

/// Defines the exported functions that differ between the two libraries: those that make a handle,
/// and `log_message`. `$make` is a [`init::MakeEngine`].
#[macro_export]
macro_rules! shell {
    (threaded: $threaded:expr, make: $make:path) => {
        /// See `zookeeper.h`.
        ///
        /// # Safety
        /// As the header says: valid or null pointers.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn zookeeper_init(
            host: *const std::ffi::c_char,
            watcher: $crate::watchers::WatcherFn,
            recv_timeout: std::ffi::c_int,
            client_id: *const $crate::status::ClientId,
            context: *mut std::ffi::c_void,
            flags: std::ffi::c_int,
        ) -> *mut $crate::handle::Handle {
            // SAFETY: the caller's promise.
            unsafe { zookeeper_init2(host, watcher, recv_timeout, client_id, context, flags, None) }
        }

        /// See `zookeeper.h`.
        ///
        /// # Safety
        /// As the header says: valid or null pointers.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn zookeeper_init2(
            host: *const std::ffi::c_char,
            watcher: $crate::watchers::WatcherFn,
            recv_timeout: std::ffi::c_int,
            client_id: *const $crate::status::ClientId,
            context: *mut std::ffi::c_void,
            flags: std::ffi::c_int,
            log_callback: $crate::log::LogCallback,
        ) -> *mut $crate::handle::Handle {
            let timeout_ms = recv_timeout;
            let initialiser = $crate::options::Initialiser::Plain(log_callback);
            let arguments = $crate::init::InitArguments {
                host,
                watcher,
                timeout_ms,
                client_id,
                context,
                flags,
                initialiser,
            };
            // SAFETY: the caller's promise.
            unsafe { $crate::init::init(&arguments, $threaded, $make) }
        }

        /// See `zookeeper.h`.
        ///
        /// # Safety
        /// As the header says: valid or null pointers.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn zookeeper_init_ssl(
            host: *const std::ffi::c_char,
            cert: *const std::ffi::c_char,
            watcher: $crate::watchers::WatcherFn,
            recv_timeout: std::ffi::c_int,
            client_id: *const $crate::status::ClientId,
            context: *mut std::ffi::c_void,
            flags: std::ffi::c_int,
        ) -> *mut $crate::handle::Handle {
            let timeout_ms = recv_timeout;
            let initialiser = $crate::options::Initialiser::Tls(cert);
            let arguments = $crate::init::InitArguments {
                host,
                watcher,
                timeout_ms,
                client_id,
                context,
                flags,
                initialiser,
            };
            // SAFETY: the caller's promise.
            unsafe { $crate::init::init(&arguments, $threaded, $make) }
        }

        /// See `zookeeper.h`.
        ///
        /// # Safety
        /// As the header says: valid or null pointers.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn zookeeper_init_sasl(
            host: *const std::ffi::c_char,
            watcher: $crate::watchers::WatcherFn,
            recv_timeout: std::ffi::c_int,
            client_id: *const $crate::status::ClientId,
            context: *mut std::ffi::c_void,
            flags: std::ffi::c_int,
            log_callback: $crate::log::LogCallback,
            sasl_params: *mut $crate::sasl::SaslParams,
        ) -> *mut $crate::handle::Handle {
            let timeout_ms = recv_timeout;
            let initialiser = $crate::options::Initialiser::Sasl(log_callback, sasl_params);
            let arguments = $crate::init::InitArguments {
                host,
                watcher,
                timeout_ms,
                client_id,
                context,
                flags,
                initialiser,
            };
            // SAFETY: the caller's promise.
            unsafe { $crate::init::init(&arguments, $threaded, $make) }
        }

        /// See `zookeeper_ext.h`.
        ///
        /// # Safety
        /// As the header says: valid or null pointers.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn zookeeper_init_ext(
            host: *const std::ffi::c_char,
            watcher: $crate::watchers::WatcherFn,
            recv_timeout: std::ffi::c_int,
            client_id: *const $crate::status::ClientId,
            context: *mut std::ffi::c_void,
            flags: std::ffi::c_int,
            options: *const $crate::options::ExtOptions,
            error: *mut std::ffi::c_char,
            error_len: std::ffi::c_int,
        ) -> *mut $crate::handle::Handle {
            let timeout_ms = recv_timeout;
            let initialiser = $crate::options::Initialiser::Extended { options, error, error_len };
            let arguments = $crate::init::InitArguments {
                host,
                watcher,
                timeout_ms,
                client_id,
                context,
                flags,
                initialiser,
            };
            // SAFETY: the caller's promise.
            unsafe { $crate::init::init(&arguments, $threaded, $make) }
        }

        /// See `zookeeper_log.h`.
        ///
        /// # Safety
        /// As for `printf`; both texts may be null.
        #[unsafe(no_mangle)]
        pub unsafe extern "C-unwind" fn log_message(
            callback: $crate::log::LogCallback,
            level: $crate::log::LevelNumber,
            line: std::ffi::c_int,
            function: *const std::ffi::c_char,
            format: *const std::ffi::c_char,
            values: ...
        ) {
            let log = $crate::log::Log { callback, threaded: $threaded };
            // SAFETY: the caller's promise.
            unsafe { log.write_formatted(level, function, line, format, values) }
        }
    };
}
