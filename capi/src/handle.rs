//! The handle (`zhandle_t`) and the functions that configure, query and close it. `init.rs` creates
//! it.

use crate::arguments;
use crate::constants::ZOO_CONNECTED_STATE;
use crate::engine::Engine;
use crate::errors::{ZBADARGUMENTS, ZINVALIDSTATE, ZOK, ZSYSTEMERROR};
use crate::lifecycle::Lifecycle;
use crate::log::{Level, Log, LogCallback, log};
use crate::log_format::Hex;
use crate::resolve;
use crate::status::{ClientId, Status};
use crate::watchers::{DefaultWatcher, WatcherFn};
use oxkeeper_client::{Chroot, ConnectString, HostPort, SubmitError};
use std::cell::RefCell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicPtr, Ordering};
use std::time::{Duration, Instant};

/// The version that the headers name.
pub const VERSION: &CStr = c"3.9.7";

/// The part of a handle that the threads of the engine share.
pub struct SharedState {
    log_callback: AtomicPtr<c_void>,
    /// Whether this is the multi-threaded library, whose log lines contain the thread id.
    threaded: bool,
    /// Whether the handle is open, and which process owns it.
    pub lifecycle: Lifecycle,
    /// The session as the application sees it.
    pub status: Status,
}

impl SharedState {
    pub(crate) fn new(log: Log, status: Status) -> Self {
        let log_callback = AtomicPtr::default();
        let lifecycle = Lifecycle::open();
        let common = Self { log_callback, threaded: log.threaded, lifecycle, status };
        common.set_log_callback(log.callback);
        common
    }

    /// Returns the current destination of log lines.
    pub fn log(&self) -> Log {
        let callback = self.log_callback.load(Ordering::Relaxed);
        // SAFETY: only `set_log_callback` stores non-null values, and null is `None`.
        let callback = unsafe { std::mem::transmute::<*mut c_void, LogCallback>(callback) };
        Log { callback, threaded: self.threaded }
    }

    fn set_log_callback(&self, callback: LogCallback) {
        self.log_callback
            .store(callback.map_or(ptr::null_mut(), |f| f as *mut c_void), Ordering::Relaxed);
    }

    /// Writes a log line of the client state machine.
    pub fn log_client_line(&self, level: oxkeeper_client::Level, function: &CStr, text: &str) {
        let level = match level {
            oxkeeper_client::Level::Error => Level::Error,
            oxkeeper_client::Level::Warn => Level::Warn,
            oxkeeper_client::Level::Info => Level::Info,
            oxkeeper_client::Level::Debug => Level::Debug,
        };
        self.log().write(level, function, line!(), text);
    }

    /// Checks whether a request can be submitted.
    ///
    /// # Errors
    /// The session is over, or the handle is being closed.
    pub fn check_usable(&self) -> Result<(), SubmitError> {
        if self.status.state() < 0 {
            return Err(SubmitError::InvalidState);
        }
        self.lifecycle.check_open()
    }
}

/// `zhandle_t`. The pointer that the application holds owns one reference of an `Arc`.
#[expect(missing_docs, reason = "named after the types")]
pub struct Handle {
    pub common: Arc<SharedState>,
    pub engine: Box<dyn Engine>,
    pub chroot: Chroot,
    pub default_watcher: DefaultWatcher,
}

impl Handle {
    /// Returns the pointer that the application holds.
    pub fn as_ptr(&self) -> *mut Handle {
        ptr::from_ref(self).cast_mut()
    }

    /// Completes a close after the last callback, by giving up the application's reference.
    pub fn release(self: &Arc<Self>) {
        if !self.common.lifecycle.finish_close() {
            return;
        }

        // SAFETY: `init` gave this reference to the application, and the transition happens once.
        unsafe { Arc::decrement_strong_count(Arc::as_ptr(self)) };

        // A forked child does not log: a thread of the parent may have held the log's lock during
        // the `fork`, and nothing would ever release it.
        if self.common.lifecycle.is_owner() {
            // SAFETY: the engine has stopped, so nothing writes the id.
            let session = Hex(unsafe { (*self.common.status.id()).client_id });
            log!(
                self.common.log(),
                Info,
                c"zookeeper_close",
                "Freeing zookeeper resources for sessionId={session}\n"
            );
        }
    }
}

/// Returns the monotonic time in milliseconds. It starts at 1 with the first call.
pub fn now_ms() -> u64 {
    static START: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    let start = *START.get_or_init(|| Instant::now() - Duration::from_millis(1));
    u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX)
}

/// Borrows the handle behind a C pointer.
///
/// # Safety
/// `zh` is null or a handle that has not been closed.
pub unsafe fn handle<'a>(zh: *const Handle) -> Option<&'a Handle> {
    // SAFETY: the caller's promise.
    unsafe { zh.as_ref() }
}

/// Acquires a reference to the handle, which keeps it alive if a callback closes it.
///
/// # Safety
/// As [`handle`].
pub unsafe fn acquire(zh: *const Handle) -> Option<Arc<Handle>> {
    if zh.is_null() {
        return None;
    }
    // SAFETY: the pointer came from `Arc::into_raw`, and only `Handle::release` drops its
    // reference.
    unsafe {
        Arc::increment_strong_count(zh);
        Some(Arc::from_raw(zh))
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle whose close is not complete, or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zookeeper_close(zh: *mut Handle) -> c_int {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { acquire(zh) }) else { return ZBADARGUMENTS };
    zh.engine.close(&zh);
    ZOK
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_state(zh: *mut Handle) -> c_int {
    // SAFETY: the caller's promise.
    unsafe { handle(zh) }.map_or(0, |zh| zh.common.status.state())
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn is_unrecoverable(zh: *mut Handle) -> c_int {
    // SAFETY: the caller's promise.
    if unsafe { zoo_state(zh) } < 0 { ZINVALIDSTATE } else { ZOK }
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_recv_timeout(zh: *mut Handle) -> c_int {
    // SAFETY: the caller's promise.
    unsafe { handle(zh) }.map_or(0, |zh| zh.common.status.timeout_ms())
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_client_id(zh: *mut Handle) -> *const ClientId {
    // SAFETY: the caller's promise.
    unsafe { handle(zh) }.map_or(ptr::null(), |zh| zh.common.status.id())
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_get_context(zh: *mut Handle) -> *const c_void {
    // SAFETY: the caller's promise.
    unsafe { handle(zh) }.map_or(ptr::null(), |zh| zh.default_watcher.context().cast_const())
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_set_context(zh: *mut Handle, context: *mut c_void) {
    // SAFETY: the caller's promise.
    if let Some(zh) = unsafe { handle(zh) } {
        zh.default_watcher.set_context(context);
        zh.engine.set_default_watcher(zh.default_watcher.id());
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_set_watcher(zh: *mut Handle, watcher: WatcherFn) -> WatcherFn {
    // SAFETY: the caller's promise.
    let zh = unsafe { handle(zh) }?;
    let old = zh.default_watcher.replace(watcher);
    zh.engine.set_default_watcher(zh.default_watcher.id());
    old
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_get_log_callback(zh: *const Handle) -> LogCallback {
    // SAFETY: the caller's promise.
    unsafe { handle(zh) }.and_then(|zh| zh.common.log().callback)
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_set_log_callback(zh: *mut Handle, callback: LogCallback) {
    // SAFETY: the caller's promise.
    if let Some(zh) = unsafe { handle(zh) } {
        zh.common.set_log_callback(callback);
    }
}

/// See `zookeeper.h`.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_version_str() -> *const c_char {
    VERSION.as_ptr()
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle and a string, or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_set_servers(zh: *mut Handle, hosts: *const c_char) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(hosts)) = (unsafe { handle(zh) }, unsafe { arguments::string(hosts) })
    else {
        return ZBADARGUMENTS;
    };

    let log = zh.common.log();
    let hosts: Vec<HostPort> = match ConnectString::hosts_like_c(hosts) {
        Ok(hosts) => hosts,
        Err(error) => {
            log!(log, Error, c"resolve_hosts", "{error}");
            return ZBADARGUMENTS;
        }
    };

    match resolve::resolve_hosts(&hosts, log) {
        Ok(addresses) => zh.engine.set_servers(hosts, addresses),
        Err(_) => ZSYSTEMERROR,
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_set_servers_resolution_delay(
    zh: *mut Handle,
    delay_ms: c_int,
) -> c_int {
    // SAFETY: the caller's promise.
    match unsafe { handle(zh) } {
        Some(zh) if delay_ms >= -1 => {
            zh.engine.set_resolution_delay_ms(i64::from(delay_ms));
            ZOK
        }
        _ => ZBADARGUMENTS,
    }
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_cycle_next_server(zh: *mut Handle) {
    // SAFETY: the caller's promise.
    if let Some(zh) = unsafe { handle(zh) } {
        zh.engine.cycle_next_server();
    }
}

/// The length of the longest address with scope, port and NUL.
const ADDRESS_TEXT_BYTES: usize = 134;

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zoo_get_current_server(zh: *mut Handle) -> *const c_char {
    thread_local! {
        static TEXT: RefCell<[u8; ADDRESS_TEXT_BYTES]> = const { RefCell::new([0; ADDRESS_TEXT_BYTES]) };
    }

    // SAFETY: the caller's promise.
    let server = unsafe { handle(zh) }.and_then(|zh| zh.engine.server());
    let text = server.map_or_else(|| ":0".to_owned(), |server| server.to_string());

    TEXT.try_with(|buffer| {
        let mut buffer = buffer.borrow_mut();
        let length = text.len().min(ADDRESS_TEXT_BYTES - 1);
        buffer[..length].copy_from_slice(&text.as_bytes()[..length]);
        buffer[length] = 0;
        buffer.as_ptr().cast()
    })
    // Thread-local storage is gone while a thread ends.
    .unwrap_or(c":0".as_ptr())
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle and room for an address of `addr_len` bytes, or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zookeeper_get_connected_host(
    zh: *mut Handle,
    addr: *mut libc::sockaddr,
    addr_len: *mut libc::socklen_t,
) -> *mut libc::sockaddr {
    // SAFETY: the caller's promise.
    let Some(zh) = (unsafe { handle(zh) }) else { return ptr::null_mut() };
    if addr.is_null() || addr_len.is_null() || zh.common.status.state() != ZOO_CONNECTED_STATE {
        return ptr::null_mut();
    }

    let Some(server) = zh.engine.server() else { return ptr::null_mut() };
    // SAFETY: the caller's promise; `write_address` writes at most `addr_len` bytes.
    unsafe { resolve::write_address(server, addr, &mut *addr_len) };
    addr
}

/// Does nothing. Apache's C client exports this function for internal use.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_lock_auth(_: *mut Handle) -> c_int {
    ZOK
}

/// See [`zoo_lock_auth`].
#[unsafe(no_mangle)]
pub extern "C" fn zoo_unlock_auth(_: *mut Handle) -> c_int {
    ZOK
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle and room for the answers, or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zookeeper_interest(
    zh: *mut Handle,
    fd: *mut c_int,
    interest: *mut c_int,
    tv: *mut libc::timeval,
) -> c_int {
    // SAFETY: the caller's promise.
    let (Some(zh), Some(fd), Some(interest), Some(tv)) =
        (unsafe { (acquire(zh), fd.as_mut(), interest.as_mut(), tv.as_mut()) })
    else {
        return ZBADARGUMENTS;
    };

    let (rc, next_wait) = zh.engine.interest(&zh);
    *fd = next_wait.descriptor;
    *interest = next_wait.events;
    tv.tv_sec = libc::time_t::try_from(next_wait.wait_ms / 1000).unwrap_or(libc::time_t::MAX);
    tv.tv_usec = libc::suseconds_t::try_from(next_wait.wait_ms % 1000 * 1000).unwrap_or(0);
    rc
}

/// See `zookeeper.h`.
///
/// # Safety
/// A handle or null.
#[unsafe(no_mangle)]
pub unsafe extern "C-unwind" fn zookeeper_process(zh: *mut Handle, events: c_int) -> c_int {
    // SAFETY: the caller's promise.
    unsafe { acquire(zh) }.map_or(ZBADARGUMENTS, |zh| zh.engine.process(&zh, events))
}
