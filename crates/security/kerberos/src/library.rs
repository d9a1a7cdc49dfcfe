//! The functions and types of `gssapi.h` (RFC 2744), and the extensions of MIT's library.

use crate::{KerberosError, exit_guard};
use oxkeeper_sasl::Refusal;
use std::ffi::{CStr, c_char, c_int, c_long, c_void};
use std::fmt;
use std::ops::Deref;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

/// The file name of MIT's GSSAPI library. Heimdal's library has another name, and is not supported
/// because it lacks the function that reads a keytab by its path.
pub(crate) const LIBRARY_NAME: &str = "libgssapi_krb5.so.2";

/// A name, a credential or a context of the library.
pub(crate) type Handle = *mut c_void;
type Status = u32;
/// A credential store, as pairs of a key (such as `keytab` or `ccache`) and its value.
pub(crate) type Store<'a> = [(&'a CStr, &'a CStr)];

/// `GSS_C_INITIATE`: credentials for the client side.
const INITIATE: c_int = 1;
/// `GSS_C_ACCEPT`: credentials for the server side.
const ACCEPT: c_int = 2;
/// `GSS_C_GSS_CODE`: a major status.
const GSS_CODE: c_int = 1;
/// `GSS_C_MECH_CODE`: a minor status.
const MECH_CODE: c_int = 2;
/// `GSS_C_INDEFINITE`: the longest possible lifetime.
const INDEFINITE: u32 = u32::MAX;
/// `KRB5KDC_ERR_PREAUTH_FAILED`.
const PREAUTH_FAILED: Status = (-1_765_328_360_i32).cast_unsigned();

#[repr(C)]
pub(crate) struct Buffer {
    pub length: usize,
    pub value: *mut c_void,
}

#[repr(C)]
pub(crate) struct Oid {
    pub length: u32,
    pub elements: *const c_void,
}

#[repr(C)]
pub(crate) struct OidSet {
    pub count: usize,
    pub elements: *const Oid,
}

#[repr(C)]
pub(crate) struct KeyValue {
    pub key: *const c_char,
    pub value: *const c_char,
}

#[repr(C)]
pub(crate) struct KeyValues {
    pub count: u32,
    pub elements: *const KeyValue,
}

// SAFETY: the bytes behind the pointers are constants.
unsafe impl Sync for Oid {}

const fn oid(bytes: &'static [u8]) -> Oid {
    Oid { length: bytes.len() as u32, elements: bytes.as_ptr().cast() }
}

/// 1.2.840.113554.1.2.2, Kerberos 5.
pub(crate) static KRB5_MECHANISM: Oid =
    oid(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02]);
/// 1.2.840.113554.1.2.2.1, names like `zookeeper/host@REALM`.
pub(crate) static PRINCIPAL_NAME_TYPE: Oid =
    oid(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x02, 0x01]);
/// 1.2.840.113554.1.2.1.4, names like `zookeeper@host`, whose realm `krb5.conf` tells.
pub(crate) static SERVICE_NAME_TYPE: Oid =
    oid(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 0x01, 0x02, 0x01, 0x04]);

macro_rules! functions {
    ($($name:ident: $type:ty,)*) => {
        /// The library's functions by their own names.
        pub(crate) struct Functions {
            $(pub $name: $type,)*
        }

        impl Functions {
            fn load() -> Result<Self, KerberosError> {
                // Static glibc would load the library with a second libc, which crashes in threads.
                if cfg!(target_feature = "crt-static") {
                    return Err(KerberosError::Missing(String::new()));
                }

                // SAFETY: the library's initialisation asks for nothing of its callers. It is never
                // unloaded.
                let library = unsafe { libc::dlopen(c"libgssapi_krb5.so.2".as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
                if library.is_null() {
                    return Err(KerberosError::Missing(last_error()));
                }
                Ok(Self {
                    $($name: {
                        let name = concat!(stringify!($name), "\0");
                        // SAFETY: the name ends with a zero.
                        let function = unsafe { libc::dlsym(library, name.as_ptr().cast()) };
                        if function.is_null() {
                            return Err(KerberosError::Missing(last_error()));
                        }
                        // SAFETY: the function has this type in the library's header, which does
                        // not change within `.so.2`.
                        unsafe { std::mem::transmute::<*mut c_void, $type>(function) }
                    },)*
                })
            }
        }
    };
}

functions! {
    gss_acquire_cred_from: unsafe extern "C" fn(*mut Status, Handle, u32, *const OidSet, c_int, *const KeyValues, *mut Handle, *mut *mut OidSet, *mut u32) -> Status,
    gss_release_cred: unsafe extern "C" fn(*mut Status, *mut Handle) -> Status,
    gss_import_name: unsafe extern "C" fn(*mut Status, *const Buffer, *const Oid, *mut Handle) -> Status,
    gss_display_name: unsafe extern "C" fn(*mut Status, Handle, *mut Buffer, *mut *const Oid) -> Status,
    gss_canonicalize_name: unsafe extern "C" fn(*mut Status, Handle, *const Oid, *mut Handle) -> Status,
    gss_release_name: unsafe extern "C" fn(*mut Status, *mut Handle) -> Status,
    gss_init_sec_context: unsafe extern "C" fn(*mut Status, Handle, *mut Handle, Handle, *const Oid, u32, u32, *mut c_void, *const Buffer, *mut *const Oid, *mut Buffer, *mut u32, *mut u32) -> Status,
    gss_accept_sec_context: unsafe extern "C" fn(*mut Status, *mut Handle, Handle, *const Buffer, *mut c_void, *mut Handle, *mut *const Oid, *mut Buffer, *mut u32, *mut u32, *mut Handle) -> Status,
    gss_inquire_context: unsafe extern "C" fn(*mut Status, Handle, *mut Handle, *mut Handle, *mut u32, *mut *const Oid, *mut u32, *mut c_int, *mut c_int) -> Status,
    gss_delete_sec_context: unsafe extern "C" fn(*mut Status, *mut Handle, *mut Buffer) -> Status,
    gss_wrap: unsafe extern "C" fn(*mut Status, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer) -> Status,
    gss_unwrap: unsafe extern "C" fn(*mut Status, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32) -> Status,
    gss_display_status: unsafe extern "C" fn(*mut Status, Status, c_int, *const Oid, *mut u32, *mut Buffer) -> Status,
    gss_release_buffer: unsafe extern "C" fn(*mut Status, *mut Buffer) -> Status,
    gss_store_cred_into: unsafe extern "C" fn(*mut Status, Handle, c_int, *const Oid, u32, u32, *const KeyValues, *mut *mut OidSet, *mut c_int) -> Status,
    // `dlsym` finds the rest in the library's dependencies.
    krb5_init_context: unsafe extern "C" fn(*mut Handle) -> i32,
    krb5_init_context_profile: unsafe extern "C" fn(Handle, i32, *mut Handle) -> i32,
    krb5_free_context: unsafe extern "C" fn(Handle),
    krb5_cc_resolve: unsafe extern "C" fn(Handle, *const c_char, *mut Handle) -> i32,
    krb5_cc_destroy: unsafe extern "C" fn(Handle, Handle) -> i32,
    profile_init_path: unsafe extern "C" fn(*const c_char, *mut Handle) -> c_long,
    profile_release: unsafe extern "C" fn(Handle),
    error_message: unsafe extern "C" fn(c_long) -> *const c_char,
}

fn last_error() -> String {
    // SAFETY: the text is the calling thread's until its next call of this family.
    let text = unsafe { libc::dlerror() };
    if text.is_null() {
        return "cannot load the library".to_owned();
    }
    // SAFETY: it is not null, and ends with a zero.
    unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned()
}

impl Buffer {
    pub(crate) const fn empty() -> Self {
        Self { length: 0, value: null_mut() }
    }

    /// For functions that only read it while they run.
    pub(crate) fn borrowed(bytes: &[u8]) -> Self {
        Self { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
    }
}

/// Why a call of the library has failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The process is exiting, and the library may no longer be used.
    Exiting,
    /// The cached ticket has expired.
    Expired,
    /// The library has failed with this message.
    Failed(String),
    /// The KDC has rejected the principal's key, with this message.
    KeyRejected(String),
    /// This keytab cannot be used.
    Keytab { file: String, cause: Box<CallError> },
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exiting => f.write_str("the process is exiting"),
            Self::Expired => f.write_str("the ticket has expired; run kinit"),
            Self::Failed(message) => {
                let remedy = REMEDIES.iter().find(|(part, _)| message.contains(part));
                write!(f, "{message}{}", remedy.map_or("", |(_, remedy)| remedy))
            }
            Self::KeyRejected(message) => {
                write!(f, "{message}; the keytab lacks the principal's current key")
            }
            Self::Keytab { file, cause } => write!(f, "keyTab={file}: {cause}"),
        }
    }
}

impl From<CallError> for KerberosError {
    fn from(error: CallError) -> Self {
        Self::Library(error.to_string())
    }
}

impl From<CallError> for Refusal {
    fn from(error: CallError) -> Self {
        Self::Kerberos(error.to_string())
    }
}

/// The loaded library.
pub(crate) struct Library(Functions);

impl Library {
    /// The library, loaded by the first call.
    pub(crate) fn get() -> Result<&'static Self, KerberosError> {
        static LIBRARY: OnceLock<Result<Library, KerberosError>> = OnceLock::new();
        let load = || {
            let functions = Functions::load()?;
            exit_guard::install_exit_handler()?;
            Ok(Library(functions))
        };
        LIBRARY.get_or_init(load).as_ref().map_err(Clone::clone)
    }

    /// Returns a guard through which the functions can be called. The exit of the process waits for
    /// the guard, so hold it only briefly.
    ///
    /// # Errors
    /// The process is exiting, and the library may no longer be used.
    pub(crate) fn open(&'static self) -> Result<LibraryGuard, CallError> {
        exit_guard::ExitGuard::begin()
            .map(|in_use| LibraryGuard { functions: &self.0, _in_use: in_use })
            .ok_or(CallError::Exiting)
    }
}

/// The library's functions, while they may be called.
pub(crate) struct LibraryGuard {
    functions: &'static Functions,
    _in_use: exit_guard::ExitGuard,
}

impl Deref for LibraryGuard {
    type Target = Functions;

    fn deref(&self) -> &Functions {
        self.functions
    }
}

impl Functions {
    /// Copies what the library has put into a buffer, and gives the memory back.
    pub(crate) fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has filled the buffer with so many bytes.
        let bytes = unsafe { std::slice::from_raw_parts(buffer.value.cast::<u8>(), buffer.length) }
            .to_vec();
        let mut minor = 0;
        // SAFETY: the memory is the library's, and nobody uses it any more.
        unsafe { (self.gss_release_buffer)(&mut minor, &mut buffer) };
        bytes
    }

    /// Turns the status of a failed call into the library's message.
    pub(crate) fn check(&self, major: Status, minor: Status) -> Result<(), CallError> {
        // The lower 16 bits are information, not errors: GSS_S_CONTINUE_NEEDED, for example.
        if major >> 16 == 0 {
            return Ok(());
        }

        let parts = [(major, GSS_CODE), (minor, MECH_CODE)]
            .map(|(status, kind)| self.message(status, kind));
        let text = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");
        match minor {
            PREAUTH_FAILED => Err(CallError::KeyRejected(text)),
            _ => Err(CallError::Failed(text)),
        }
    }

    fn message(&self, status: Status, kind: c_int) -> String {
        let mut minor = 0;
        let mut more = 0;
        let mut buffer = Buffer::empty();
        // SAFETY: the pointers are to variables that outlive the call.
        unsafe {
            (self.gss_display_status)(
                &mut minor,
                status,
                kind,
                &KRB5_MECHANISM,
                &mut more,
                &mut buffer,
            )
        };
        String::from_utf8_lossy(&self.take(buffer)).trim_end_matches('.').to_owned()
    }

    pub(crate) fn import(&self, name: &str, kind: &Oid) -> Result<Handle, CallError> {
        let mut minor = 0;
        let mut handle = null_mut();
        // SAFETY: the pointers are to values that outlive the call.
        let major = unsafe {
            (self.gss_import_name)(
                &mut minor,
                &Buffer::borrowed(name.as_bytes()),
                kind,
                &mut handle,
            )
        };
        self.check(major, minor).map(|()| handle)
    }

    /// Gets credentials for initiating, from the places that `store` names.
    pub(crate) fn acquire(&self, name: Handle, store: &Store) -> Result<Handle, CallError> {
        self.acquire_for(name, INITIATE, store, null_mut())
    }

    /// Gets credentials for accepting, without the library's replay cache: the caller must use
    /// [`crate::replay`].
    pub(crate) fn acquire_keys(&self, name: Handle, keytab: &CStr) -> Result<Handle, CallError> {
        let store = [(c"keytab", keytab), (c"rcache", c"none:")];
        self.acquire_for(name, ACCEPT, &store, null_mut())
    }

    /// Gets credentials for initiating that have a valid ticket, with its lifetime in seconds.
    pub(crate) fn acquire_ticket(
        &self,
        name: Handle,
        store: &Store,
    ) -> Result<(Handle, u32), CallError> {
        let mut lifetime_s = 0;
        let mut credential = self.acquire_for(name, INITIATE, store, &mut lifetime_s)?;
        if lifetime_s > 0 {
            return Ok((credential, lifetime_s));
        }
        // SAFETY: the library has made the credential, and nobody uses it.
        unsafe { (self.gss_release_cred)(&mut 0, &mut credential) };
        Err(CallError::Expired)
    }

    /// Copies the tickets of a credential into a cache.
    pub(crate) fn store(&self, credential: Handle, cache: &CStr) -> Result<(), CallError> {
        let element = KeyValue { key: c"ccache".as_ptr(), value: cache.as_ptr() };
        let store = KeyValues { count: 1, elements: &raw const element };
        let overwrites = 1;
        let becomes_default = 0;
        let mut minor = 0;
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (self.gss_store_cred_into)(
                &mut minor,
                credential,
                INITIATE,
                &KRB5_MECHANISM,
                overwrites,
                becomes_default,
                &store,
                null_mut(),
                null_mut(),
            )
        };
        self.check(major, minor)
    }

    fn acquire_for(
        &self,
        name: Handle,
        usage: c_int,
        store: &Store,
        lifetime_s: *mut u32,
    ) -> Result<Handle, CallError> {
        let mechanisms = OidSet { count: 1, elements: &raw const KRB5_MECHANISM };
        let store: Vec<_> = store
            .iter()
            .map(|(key, value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() })
            .collect();
        let store = KeyValues {
            count: store.len() as u32,
            elements: if store.is_empty() { null() } else { store.as_ptr() },
        };

        let mut minor = 0;
        let mut credential = null_mut();
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (self.gss_acquire_cred_from)(
                &mut minor,
                name,
                INDEFINITE,
                &mechanisms,
                usage,
                &store,
                &mut credential,
                null_mut(),
                lifetime_s,
            )
        };
        self.check(major, minor).map(|()| credential)
    }
}

/// A part of the library's message if the KDC does not know a name.
const UNKNOWN_PRINCIPAL: &str = "not found in Kerberos database";

/// A part of the library's message if the keytab lacks the key version of a ticket.
pub(crate) const UNKNOWN_KEY_VERSION: &str = "Cannot find key for";

/// Pairs of a substring of the library's error message, and the remedy that is appended to it.
const REMEDIES: [(&str, &str); 6] = [
    ("Clock skew", "; synchronize the clocks of both machines"),
    ("Cannot contact any KDC", "; check krb5.conf and the KDC"),
    (
        "No key table entry found",
        "; the keytab has no such principal: correct the JAAS file, or add it with ktadd",
    ),
    ("Key table file", "; correct keyTab in the JAAS file, or the file's owner and mode"),
    (UNKNOWN_PRINCIPAL, "; add the principal to the KDC, or connect using the canonical host name"),
    ("Cannot decrypt ticket", "; the keytab lacks the key that the KDC has used: export it again"),
];
