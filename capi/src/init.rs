//! Creates a handle for `zookeeper_init` and its variants. `options.rs` parses their differing
//! arguments.

use crate::engine::Engine;
use crate::handle::{Handle, SharedState};
use crate::log::{Log, log};
use crate::log_format::{Hex, Pointer};
use crate::memory::copy_to_buffer;
use crate::options::{InitError, Initialiser, Settings};
use crate::status::{ClientId, Status};
use crate::watchers::{DefaultWatcher, WatcherFn};
use crate::{arguments, resolve, static_program};
use oxkeeper_client::{ConnectString, Options};
use oxkeeper_proto::SessionId;
use std::ffi::{c_char, c_int, c_void};
use std::mem::ManuallyDrop;
use std::net::SocketAddr;
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

/// `ZOO_READONLY` of the header.
const READ_ONLY_FLAG: c_int = 1;
/// `ZOO_NO_LOG_CLIENTENV` of the header.
const NO_ENVIRONMENT_FLAG: c_int = 2;

/// Creates an engine.
pub type MakeEngine = fn(StartOptions) -> std::io::Result<Box<dyn Engine>>;

/// The parameters of a new engine.
pub struct StartOptions {
    /// The options of the client state machine.
    pub client: Options,
    /// The addresses of each host.
    pub addresses: Vec<Vec<SocketAddr>>,
    /// The state shared with the handle.
    pub common: Arc<SharedState>,
    /// TLS, SASL and timeouts.
    pub settings: Settings,
}

/// The arguments of a `zookeeper_init` variant. The comments give their names in the header.
pub struct InitArguments {
    /// `host`
    pub host: *const c_char,
    /// `fn`
    pub watcher: WatcherFn,
    /// `recv_timeout`
    pub timeout_ms: c_int,
    /// `clientid`
    pub client_id: *const ClientId,
    /// `context`
    pub context: *mut c_void,
    /// `flags`
    pub flags: c_int,
    /// The remaining arguments.
    pub initialiser: Initialiser,
}

/// Whether new handles try the servers in the order of the connect string, without shuffling.
static IS_ORDER_DETERMINISTIC: AtomicBool = AtomicBool::new(false);

/// Implements the initialisers of both libraries. Returns null and sets errno on failure.
///
/// # Safety
/// The pointers are null or valid.
pub unsafe fn init(
    arguments: &InitArguments,
    threaded: bool,
    new_engine: MakeEngine,
) -> *mut Handle {
    // SAFETY: the caller's promise.
    let log = Log { callback: unsafe { arguments.initialiser.log_callback() }, threaded };
    let report = |text: &str| {
        if let Initialiser::Extended { error, error_len, .. } = arguments.initialiser {
            // SAFETY: the caller's promise.
            unsafe { copy_to_buffer(text.as_bytes(), error, error_len) };
        }
    };
    report("");

    if threaded {
        static_program::forbid_loading();
    }

    // SAFETY: the caller's promise.
    unsafe { create(arguments, log, new_engine) }.and_then(start).unwrap_or_else(|error| {
        log!(log, Error, c"zookeeper_init_internal", "{}", error.text);
        report(&error.text);
        set_errno(error.errno);
        ptr::null_mut()
    })
}

/// Starts the callbacks, and returns the pointer that owns the application's reference to the
/// handle. The first callback may close the handle before this returns.
fn start(handle: Arc<Handle>) -> Result<*mut Handle, InitError> {
    let handle = ManuallyDrop::new(handle);
    let pointer = Arc::as_ptr(&handle).cast_mut();
    if let Err(error) = handle.engine.start_callbacks(&handle) {
        let handle = Arc::clone(&handle);
        handle.engine.close(&handle);
        handle.release();
        return Err(error.into());
    }
    Ok(pointer)
}

/// Validates the arguments, resolves the hosts, and creates a handle that is not yet started.
///
/// # Safety
/// As [`init`].
unsafe fn create(
    arguments: &InitArguments,
    log: Log,
    new_engine: MakeEngine,
) -> Result<Arc<Handle>, InitError> {
    // SAFETY: the caller's promise.
    let client_id = unsafe { arguments.client_id.as_ref() };
    if arguments.flags & NO_ENVIRONMENT_FLAG == 0 {
        crate::environment::log(log);
    }

    // SAFETY: the caller's promise.
    let host = unsafe { arguments::string(arguments.host) };
    let session = client_id.map_or(0, |id| id.client_id);
    log!(
        log,
        Info,
        c"zookeeper_init_internal",
        "Initiating client connection, host={} sessionTimeout={} watcher={} sessionId={} \
         sessionPasswd={} context={} flags={}",
        host.map_or("(null)".into(), String::from_utf8_lossy),
        arguments.timeout_ms,
        Pointer(arguments.watcher.map_or(ptr::null(), |f| f as *const ())),
        Hex(session),
        if client_id.is_some_and(|id| id.passwd[0] != 0) { "<hidden>" } else { "<null>" },
        Pointer(arguments.context.cast_const()),
        arguments.flags,
    );

    let host = host.unwrap_or_default();
    let no_server = || InitError::invalid("host", "no server specified");
    let first_byte = *host.first().ok_or_else(no_server)?;
    let servers = ConnectString::parse_like_c(host).map_err(|error| {
        log!(log, Error, c"resolve_hosts", "{error}");
        InitError::invalid("host", error)
    })?;
    // Apache's C client accepts a connect string without hosts if it is only a chroot, such as
    // `/app`. It rejects one that consists of commas.
    if servers.hosts.is_empty() && first_byte != b'/' {
        return Err(no_server());
    }

    // SAFETY: the caller's promise.
    let settings = unsafe { arguments.initialiser.settings() }?;
    let addresses = resolve::resolve_hosts(&servers.hosts, log).map_err(|errno| InitError {
        errno,
        text: "host: cannot resolve any of the host names".to_owned(),
    })?;

    let default_watcher = DefaultWatcher::new(arguments.watcher, arguments.context);
    let mut client =
        Options::new(servers.hosts, servers.chroot.clone(), arguments.timeout_ms, seed());
    client.session = SessionId(session);
    client.password = client_id.map_or([0; 16], |id| id.passwd);
    client.can_be_read_only = arguments.flags & READ_ONLY_FLAG != 0;
    client.shuffle = !IS_ORDER_DETERMINISTIC.load(Ordering::Relaxed);
    client.first_xid = first_xid();
    client.default_watcher = default_watcher.id();
    client.tls = settings.tls.is_some();
    client.sasl = settings.sasl.is_some();

    let status = Status::new(client_id.copied().unwrap_or_default(), arguments.timeout_ms);
    let common = Arc::new(SharedState::new(log, status));
    let engine = new_engine(StartOptions { client, addresses, common: common.clone(), settings })?;
    Ok(Arc::new(Handle { common, engine, chroot: servers.chroot, default_watcher }))
}

/// See `zookeeper.h`.
#[unsafe(no_mangle)]
pub extern "C" fn zoo_deterministic_conn_order(yes_or_no: c_int) {
    IS_ORDER_DETERMINISTIC.store(yes_or_no != 0, Ordering::Relaxed);
}

/// Derives the first xid from the time of day, as Apache's C client does. It distinguishes the
/// sessions of one program in the log of a server.
fn first_xid() -> i32 {
    let seconds =
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(1, |since| since.as_secs());
    // 30 bits leave enough room before xids overflow.
    i32::try_from(seconds & 0x3fff_ffff).unwrap_or(1).max(1)
}

/// Returns a random seed for shuffling the servers, taken from the randomly seeded standard hasher.
fn seed() -> u64 {
    use std::hash::{BuildHasher, Hasher};
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}

fn set_errno(errno: c_int) {
    // SAFETY: the calling thread's own errno.
    unsafe { *libc::__errno_location() = errno };
}
