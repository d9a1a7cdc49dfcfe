//! SASL through the system's Cyrus library, as in Apache's C client. The application has
//! initialised that library, and its callbacks give user and password.

use crate::arguments::owned_string;
use crate::dynamic::system_library;
use crate::errors::ZSYSTEMERROR;
use crate::lock::Mutex;
use crate::memory::copy_string;
use oxkeeper_client::SaslStep;
use std::ffi::{CStr, CString, OsStr, c_char, c_int, c_uint, c_ulong, c_void};
use std::fmt;
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::ptr;

// Result codes of `sasl.h`.
const OK: c_int = 0;
const CONTINUE: c_int = 1;
const FAIL: c_int = -1;
const NO_MEMORY: c_int = -2;
const BUFFER_OVERFLOW: c_int = -3;
const BAD_PARAMETER: c_int = -7;

// Callback ids of `sasl.h` (`SASL_CB_*`).
const GET_USER: c_ulong = 0x4001;
const GET_AUTHENTICATION_NAME: c_ulong = 0x4002;
const GET_PASSWORD: c_ulong = 0x4004;
const GET_REALM: c_ulong = 0x4008;

/// The longest password that is read, as in Apache's C client.
const MAX_PASSWORD_BYTES: usize = 1023;

type Pointer = *mut c_void;

system_library! {
    /// Cyrus SASL 2.
    Cyrus: oxkeeper_linked_cyrus, &[c"libsasl2.so.2", c"libsasl2.so.3"], "libsasl2-2 (Debian, Ubuntu) or cyrus-sasl-lib (Fedora, Red Hat)", "-lsasl2", {
        sasl_client_new: unsafe extern "C" fn(*const c_char, *const c_char, *const c_char, *const c_char, *const SaslCallback, c_uint, *mut Pointer) -> c_int,
        sasl_client_start: unsafe extern "C-unwind" fn(Pointer, *const c_char, Pointer, *mut *const c_char, *mut c_uint, *mut *const c_char) -> c_int,
        sasl_client_step: unsafe extern "C-unwind" fn(Pointer, *const c_char, c_uint, Pointer, *mut *const c_char, *mut c_uint) -> c_int,
        sasl_dispose: unsafe extern "C" fn(*mut Pointer),
        sasl_errstring: unsafe extern "C" fn(c_int, *const c_char, *mut *const c_char) -> *const c_char,
        sasl_errdetail: unsafe extern "C" fn(Pointer) -> *const c_char,
    }
}

/// `sasl_callback_t`. The type of the function depends on the id.
#[repr(C)]
#[expect(missing_docs, reason = "named as in the header")]
pub struct SaslCallback {
    pub id: c_ulong,
    pub proc: Option<unsafe extern "C" fn() -> c_int>,
    pub context: *mut c_void,
}

/// `zoo_sasl_params_t`
#[repr(C)]
#[expect(missing_docs, reason = "named as in the header")]
pub struct SaslParams {
    pub service: *const c_char,
    pub host: *const c_char,
    pub mechlist: *const c_char,
    pub callbacks: *const SaslCallback,
}

/// `zoo_sasl_password_callback_t`
pub type PasswordCallback = Option<
    unsafe extern "C-unwind" fn(
        content: *const c_char,
        content_len: usize,
        context: *mut c_void,
        buf: *mut c_char,
        buf_len: usize,
        passwd_len: *mut usize,
    ) -> c_int,
>;

/// `zoo_sasl_password_t`
#[repr(C)]
#[expect(missing_docs, reason = "named as in the header")]
pub struct SaslPassword {
    pub password_file: *const c_char,
    pub context: *mut c_void,
    pub callback: PasswordCallback,
}

/// `sasl_secret_t`: a length and as many bytes.
#[repr(C)]
struct Secret {
    length: c_ulong,
    data: [u8; 1],
}

/// The log lines of a failed step. Each is the name of the function that logs it in Apache's C
/// client, and the text.
pub type FailureLines = Vec<(&'static CStr, String)>;

/// What to do after a step of authentication.
#[derive(Debug)]
pub enum SaslOutcome {
    /// Send this token, and expect another one.
    Continue(Vec<u8>),
    /// Authentication is complete, except for a last token if there is one.
    Done(Option<Vec<u8>>),
    /// Authentication has failed.
    Failed(FailureLines),
}

impl SaslOutcome {
    /// Returns the input for the client state machine.
    pub fn as_input(&self) -> SaslStep<'_> {
        match self {
            Self::Continue(token) => SaslStep::Continue(token),
            Self::Done(token) => SaslStep::Done(token.as_deref()),
            Self::Failed(_) => SaslStep::Failed,
        }
    }
}

/// The SASL client of a handle. Its methods may block, because Cyrus may prompt the user for a
/// password or contact a KDC.
pub struct SaslClient {
    cyrus: &'static Cyrus,
    service: Option<CString>,
    host: Option<CString>,
    /// If `host` is `None`: whether Cyrus gets the server's host name instead of its IP address.
    uses_host_name: bool,
    mechanisms: Option<CString>,
    callbacks: *const SaslCallback,
    /// The `sasl_conn_t` of the current connection, or null.
    connection: Mutex<SaslConnection>,
}

/// A `sasl_conn_t`.
struct SaslConnection(Pointer);

// SAFETY: Cyrus lets any thread use a connection, one at a time. The callbacks are the
// application's, which keeps them until the handle is closed, and expects them to be called by our
// thread.
unsafe impl Send for SaslClient {}
// SAFETY: as above; the connection has a lock.
unsafe impl Sync for SaslClient {}

impl fmt::Debug for SaslClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SaslClient")
            .field("service", &self.service)
            .field("mechanisms", &self.mechanisms)
            .finish_non_exhaustive()
    }
}

impl Drop for SaslClient {
    fn drop(&mut self) {
        let mut connection = self.connection.lock_for_callbacks();
        if !connection.0.is_null() {
            // SAFETY: the connection is valid and not used any more.
            unsafe { (self.cyrus.sasl_dispose)(&mut connection.0) };
        }
    }
}

/// Returns the pointer to a C string, or null.
fn c_string_or_null(text: &Option<CString>) -> *const c_char {
    text.as_ref().map_or(ptr::null(), |text| text.as_ptr())
}

impl SaslClient {
    /// Loads Cyrus SASL and copies the strings of the parameters.
    ///
    /// # Errors
    /// The library is missing.
    ///
    /// # Safety
    /// The pointers are null or valid, and the callbacks stay so until the handle is closed.
    pub unsafe fn new(parameters: &SaslParams) -> Result<Self, String> {
        // SAFETY: the caller's promise.
        let copy = |text: *const c_char| unsafe { owned_string(text) };
        Ok(Self {
            cyrus: Cyrus::get()?,
            service: copy(parameters.service),
            host: copy(parameters.host),
            uses_host_name: false,
            mechanisms: copy(parameters.mechlist),
            callbacks: parameters.callbacks,
            connection: Mutex::new(SaslConnection(ptr::null_mut())),
        })
    }

    /// Fills in a missing service and host as Java's client does.
    pub fn with_java_defaults(mut self) -> Self {
        self.service.get_or_insert_with(|| c"zookeeper".to_owned());
        if self
            .mechanisms
            .as_ref()
            .is_some_and(|list| list.as_bytes().eq_ignore_ascii_case(b"DIGEST-MD5"))
        {
            self.host.get_or_insert_with(|| c"zk-sasl-md5".to_owned());
        }
        self.uses_host_name = true;
        self
    }

    /// Begins authentication on a new connection to the server of this name.
    pub fn start(&self, name: &str, local: SocketAddr, remote: SocketAddr) -> SaslOutcome {
        let format_address = |address: SocketAddr| {
            CString::new(format!("{};{}", address.ip(), address.port())).unwrap_or_default()
        };
        let local_text = format_address(local);
        let remote_text = format_address(remote);
        let server = if self.uses_host_name { name.to_owned() } else { remote.ip().to_string() };
        let server = CString::new(server).unwrap_or_default();
        let host = self.host.as_ref().unwrap_or(&server);

        let mut connection = self.connection.lock_for_callbacks();
        let mut token = ptr::null();
        let mut length = 0;
        let mut mechanism = ptr::null();
        // SAFETY: all texts end with a NUL; the application's callbacks are valid.
        unsafe {
            if !connection.0.is_null() {
                (self.cyrus.sasl_dispose)(&mut connection.0);
            }

            let status = (self.cyrus.sasl_client_new)(
                c_string_or_null(&self.service),
                host.as_ptr(),
                local_text.as_ptr(),
                remote_text.as_ptr(),
                self.callbacks,
                0,
                &mut connection.0,
            );
            if status != OK {
                return failed(
                    c"zoo_sasl_connect",
                    format!(
                        "allocating SASL connection state: {}",
                        self.error(status, ptr::null_mut())
                    ),
                );
            }

            let result = (self.cyrus.sasl_client_start)(
                connection.0,
                c_string_or_null(&self.mechanisms),
                ptr::null_mut(),
                &mut token,
                &mut length,
                &mut mechanism,
            );
            if result == CONTINUE
                && !mechanism.is_null()
                && CStr::from_ptr(mechanism) == c"DIGEST-MD5"
            {
                // An initial DIGEST-MD5 token asks to resume an earlier authentication, which Java
                // servers refuse. So an empty token is sent instead.
                length = 0;
            }

            self.check_result(
                result,
                (token, length),
                connection.0,
                (c"zoo_sasl_client_start", "Starting SASL negotiation"),
            )
        }
    }

    /// Continues with a token of the server.
    pub fn step(&self, received: &[u8]) -> SaslOutcome {
        let connection = self.connection.lock_for_callbacks();
        let mut token = ptr::null();
        let mut length = 0;
        // SAFETY: the connection is valid, since each login begins with `start`.
        unsafe {
            let result = (self.cyrus.sasl_client_step)(
                connection.0,
                received.as_ptr().cast(),
                received.len() as c_uint,
                ptr::null_mut(),
                &mut token,
                &mut length,
            );
            self.check_result(
                result,
                (token, length),
                connection.0,
                (c"zoo_sasl_client_step", "During SASL negotiation"),
            )
        }
    }

    /// Converts the result of a Cyrus call. `function` and `activity` describe it in the log.
    ///
    /// # Safety
    /// The connection is valid, and the token has this length.
    unsafe fn check_result(
        &self,
        result: c_int,
        (token, length): (*const c_char, c_uint),
        connection: Pointer,
        (function, activity): (&'static CStr, &str),
    ) -> SaslOutcome {
        if result != OK && result != CONTINUE {
            // SAFETY: the caller's promise.
            return failed(
                function,
                format!("{activity}: {}", unsafe { self.error(result, connection) }),
            );
        }

        let has_token = length > 0 && !token.is_null();
        // SAFETY: the caller's promise.
        let token = if has_token {
            unsafe { std::slice::from_raw_parts(token.cast::<u8>(), length as usize) }.to_vec()
        } else {
            Vec::new()
        };

        if result == CONTINUE {
            SaslOutcome::Continue(token)
        } else {
            SaslOutcome::Done(has_token.then_some(token))
        }
    }

    /// Returns the library's message for a failure.
    ///
    /// # Safety
    /// The connection is null or valid.
    unsafe fn error(&self, result: c_int, connection: Pointer) -> String {
        // SAFETY: the texts are the library's, and are copied at once.
        unsafe {
            let message =
                CStr::from_ptr((self.cyrus.sasl_errstring)(result, ptr::null(), ptr::null_mut()))
                    .to_string_lossy();
            let detail = if connection.is_null() {
                ptr::null()
            } else {
                (self.cyrus.sasl_errdetail)(connection)
            };
            if detail.is_null() {
                message.into_owned()
            } else {
                format!("{message} {}", CStr::from_ptr(detail).to_string_lossy())
            }
        }
    }
}

fn failed(function: &'static CStr, text: String) -> SaslOutcome {
    SaslOutcome::Failed(vec![
        (function, text),
        (c"_zsasl_fail", format!("SASL authentication failed. rc={ZSYSTEMERROR}")),
    ])
}

/// Where [`get_password`] finds the password. It is never freed, because the C API has no call by
/// which the application releases its callbacks.
struct PasswordSource {
    file: *mut c_char,
    context: *mut c_void,
    callback: PasswordCallback,
    /// The password that was last returned to Cyrus, or null. The next call reuses its memory.
    secret: *mut Secret,
}

/// The Cyrus callback for the realm, which is stored in `context`.
unsafe extern "C" fn get_realm(
    context: *mut c_void,
    _: c_int,
    _: *mut *const c_char,
    result: *mut *const c_char,
) -> c_int {
    // SAFETY: Cyrus passes room for the answer.
    unsafe { *result = context.cast_const().cast() };
    OK
}

/// The Cyrus callback for the user name and the authentication name. Both are the `context`.
unsafe extern "C" fn get_name(
    context: *mut c_void,
    _: c_int,
    result: *mut *const c_char,
    length: *mut c_uint,
) -> c_int {
    if result.is_null() {
        return BAD_PARAMETER;
    }
    // SAFETY: Cyrus passes room for the answer; the context is a text or null.
    unsafe {
        *result = context.cast_const().cast();
        if let Some(length) = length.as_mut()
            && !context.is_null()
        {
            *length = libc::strlen(context.cast_const().cast()) as c_uint;
        }
    }
    OK
}

/// The Cyrus callback for the password. `context` is a [`PasswordSource`].
unsafe extern "C-unwind" fn get_password(
    connection: Pointer,
    context: *mut c_void,
    id: c_int,
    secret: *mut *mut Secret,
) -> c_int {
    if connection.is_null() || secret.is_null() || id as c_ulong != GET_PASSWORD {
        return BAD_PARAMETER;
    }

    // SAFETY: the context is from `zoo_sasl_make_password_callbacks`, and Cyrus asks one thread at
    // a time.
    let source = unsafe { &mut *context.cast::<PasswordSource>() };
    let mut password = [0; MAX_PASSWORD_BYTES + 1];

    // SAFETY: as above.
    let outcome = match unsafe { read_password(source, &mut password) } {
        Ok(length) => {
            // SAFETY: the memory is null or of `malloc`, and has room for the password with a NUL.
            unsafe {
                let stored = libc::realloc(source.secret.cast(), size_of::<Secret>() + length)
                    .cast::<Secret>();
                if stored.is_null() {
                    NO_MEMORY
                } else {
                    (*stored).length = length as c_ulong;
                    ptr::copy_nonoverlapping(
                        password.as_ptr(),
                        (&raw mut (*stored).data).cast::<u8>(),
                        length + 1,
                    );
                    source.secret = stored;
                    *secret = stored;
                    OK
                }
            }
        }
        Err(code) => code,
    };

    wipe(&mut password);
    outcome
}

/// Zeroes a secret with volatile writes, which the compiler cannot remove. `explicit_bzero` is not
/// used because it requires glibc 2.25.
fn wipe(secret: &mut [u8]) {
    for byte in secret {
        // SAFETY: the pointer comes from a reference.
        unsafe { std::ptr::write_volatile(byte, 0) };
    }
}

unsafe extern "C" {
    fn getpass(prompt: *const c_char) -> *mut c_char;
}

/// Reads a password into `password` and returns its length. Without a file, the user is prompted.
/// With a file, the application's callback derives the password from its content; without a
/// callback, the password is the first line.
///
/// # Safety
/// The source's pointers are null or valid.
unsafe fn read_password(
    source: &PasswordSource,
    password: &mut [u8; MAX_PASSWORD_BYTES + 1],
) -> Result<usize, c_int> {
    if source.file.is_null() {
        if source.callback.is_some() {
            return Err(BAD_PARAMETER);
        }
        // SAFETY: the text belongs to the C library, which is asked by one thread.
        let typed = unsafe {
            let text =
                std::ptr::NonNull::new(getpass(c"Password: ".as_ptr())).ok_or(FAIL)?.as_ptr();
            std::slice::from_raw_parts_mut(text.cast::<u8>(), libc::strlen(text))
        };
        let length = typed.len().min(MAX_PASSWORD_BYTES);
        password[..length].copy_from_slice(&typed[..length]);
        wipe(typed);
        return Ok(length);
    }

    // SAFETY: the caller's promise.
    let path = OsStr::from_bytes(unsafe { CStr::from_ptr(source.file) }.to_bytes());
    let mut content = Vec::with_capacity(MAX_PASSWORD_BYTES + 1);
    let read = File::open(path)
        .and_then(|file| file.take(MAX_PASSWORD_BYTES as u64).read_to_end(&mut content));

    let outcome = read.map_err(|_| FAIL).and_then(|_| match source.callback {
        Some(callback) => {
            let mut length = content.len();
            // SAFETY: the application's function. The content ends with a NUL, as in Apache's C
            // client.
            let code = unsafe {
                content.push(0);
                callback(
                    content.as_ptr().cast(),
                    length,
                    source.context,
                    password.as_mut_ptr().cast(),
                    MAX_PASSWORD_BYTES,
                    &mut length,
                )
            };
            match code {
                OK if length > MAX_PASSWORD_BYTES => Err(BUFFER_OVERFLOW),
                OK => Ok(length),
                code => Err(code),
            }
        }
        None => {
            let length =
                content.iter().position(|byte| matches!(byte, b'\n' | 0)).unwrap_or(content.len());
            password[..length].copy_from_slice(&content[..length]);
            Ok(length)
        }
    });
    wipe(&mut content);

    let length = outcome?;
    password[length] = 0;
    // A password ends with its first NUL.
    Ok(password[..length].iter().position(|byte| *byte == 0).unwrap_or(length))
}

/// See `zookeeper.h`.
///
/// # Safety
/// Strings or null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_sasl_make_basic_callbacks(
    user: *const c_char,
    realm: *const c_char,
    password_file: *const c_char,
) -> *mut SaslCallback {
    let mut password = SaslPassword { password_file, context: ptr::null_mut(), callback: None };
    // SAFETY: the caller's promise.
    unsafe { zoo_sasl_make_password_callbacks(user, realm, &mut password) }
}

/// See `zookeeper.h`.
///
/// # Safety
/// Strings or null, and a valid password or null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn zoo_sasl_make_password_callbacks(
    user: *const c_char,
    realm: *const c_char,
    password: *mut SaslPassword,
) -> *mut SaslCallback {
    // SAFETY: the caller's promise; the copies are never freed.
    let copy = |text: *const c_char| unsafe {
        text.as_ref().map_or(ptr::null_mut(), |text| copy_string(CStr::from_ptr(text).to_bytes()))
    };

    // SAFETY: the caller's promise.
    let Some(password) = (unsafe { password.as_ref() }) else { return ptr::null_mut() };
    let source = PasswordSource {
        file: copy(password.password_file),
        context: password.context,
        callback: password.callback,
        secret: ptr::null_mut(),
    };
    let user = copy(user).cast::<c_void>();
    let source = Box::into_raw(Box::new(source)).cast::<c_void>();

    // SAFETY: Cyrus calls each function with the arguments that belong to its id.
    let callbacks = unsafe {
        use std::mem::transmute;
        type Any = unsafe extern "C" fn() -> c_int;
        let realm_function = transmute::<unsafe extern "C" fn(_, _, _, _) -> c_int, Any>(get_realm);
        let name_function = transmute::<unsafe extern "C" fn(_, _, _, _) -> c_int, Any>(get_name);
        let password_function =
            transmute::<unsafe extern "C-unwind" fn(_, _, _, _) -> c_int, Any>(get_password);
        [
            SaslCallback { id: GET_REALM, proc: Some(realm_function), context: copy(realm).cast() },
            SaslCallback { id: GET_USER, proc: Some(name_function), context: user },
            SaslCallback { id: GET_AUTHENTICATION_NAME, proc: Some(name_function), context: user },
            SaslCallback { id: GET_PASSWORD, proc: Some(password_function), context: source },
            // The id 0 is `SASL_CB_LIST_END`.
            SaslCallback { id: 0, proc: None, context: ptr::null_mut() },
        ]
    };

    // SAFETY: room for the array, which the application frees.
    unsafe {
        let array = libc::malloc(size_of_val(&callbacks)).cast::<SaslCallback>();
        if !array.is_null() {
            ptr::copy_nonoverlapping(callbacks.as_ptr(), array, callbacks.len());
        }
        array
    }
}
