//! TLS through the system's OpenSSL. `Verification` lists the ways to verify the server's
//! certificate.
//!
//! OpenSSL reads and writes only memory buffers (BIOs), and this library moves the bytes to and
//! from the socket. If OpenSSL wrote to the socket itself, it could raise SIGPIPE in the
//! application.

use crate::ca_file;
use crate::dynamic::system_library;
use std::ffi::{CStr, CString, c_char, c_int, c_long, c_uint, c_ulong, c_void};
use std::io::{self, ErrorKind, Write};
use std::net::IpAddr;
use std::ptr;

// Constants of OpenSSL's headers, without prefixes such as `SSL_`.
const VERIFY_PEER: c_int = 1;
const VERIFY_FAIL_IF_NO_PEER_CERT: c_int = 2;
const FILETYPE_PEM: c_int = 1;
const ERROR_SSL: c_int = 1;
const ERROR_WANT_READ: c_int = 2;
const ERROR_WANT_WRITE: c_int = 3;
const ERROR_ZERO_RETURN: c_int = 6;
const CTRL_SET_TLSEXT_HOSTNAME: c_int = 55;
const CTRL_SET_MIN_PROTO_VERSION: c_int = 123;
const CTRL_GET_MIN_PROTO_VERSION: c_int = 130;
const TLS1_2_VERSION: c_long = 0x303;
const NO_PARTIAL_WILDCARDS: c_uint = 4;
const PARTIAL_CHAIN: c_ulong = 0x80000;

/// In an error code of OpenSSL 3 or later, this bit means that the other bits are an errno.
const SYSTEM_ERROR: c_ulong = 1 << 31;

/// The size of a TLS record, which is how much is read from OpenSSL at a time.
const RECORD_BYTES: usize = 16 << 10;

type Pointer = *mut c_void;

system_library! {
    /// OpenSSL 3, 4 or 1.1.
    OpenSsl: oxkeeper_linked_openssl, &[c"libssl.so.3", c"libssl.so.4", c"libssl.so.1.1"], "libssl3 or libssl4 (Debian, Ubuntu) or openssl-libs (Fedora, Red Hat)",
    "-Wl,-u,TLS_client_method,-u,SSL_CTX_use_PrivateKey_file,-u,X509_verify_cert_error_string -lssl -lcrypto", {
        TLS_client_method: unsafe extern "C" fn() -> *const c_void,
        SSL_CTX_new: unsafe extern "C" fn(*const c_void) -> Pointer,
        SSL_CTX_free: unsafe extern "C" fn(Pointer),
        SSL_CTX_set_verify: unsafe extern "C" fn(Pointer, c_int, *const c_void),
        SSL_CTX_load_verify_locations: unsafe extern "C" fn(Pointer, *const c_char, *const c_char) -> c_int,
        SSL_CTX_set_default_verify_paths: unsafe extern "C" fn(Pointer) -> c_int,
        SSL_CTX_use_certificate_chain_file: unsafe extern "C" fn(Pointer, *const c_char) -> c_int,
        SSL_CTX_set_default_passwd_cb_userdata: unsafe extern "C" fn(Pointer, Pointer),
        SSL_CTX_use_PrivateKey_file: unsafe extern "C" fn(Pointer, *const c_char, c_int) -> c_int,
        SSL_CTX_check_private_key: unsafe extern "C" fn(Pointer) -> c_int,
        SSL_new: unsafe extern "C" fn(Pointer) -> Pointer,
        SSL_ctrl: unsafe extern "C" fn(Pointer, c_int, c_long, *const c_char) -> c_long,
        SSL_get0_param: unsafe extern "C" fn(Pointer) -> Pointer,
        SSL_set1_host: unsafe extern "C" fn(Pointer, *const c_char) -> c_int,
        SSL_set_hostflags: unsafe extern "C" fn(Pointer, c_uint),
        X509_VERIFY_PARAM_set1_ip_asc: unsafe extern "C" fn(Pointer, *const c_char) -> c_int,
        X509_VERIFY_PARAM_set_flags: unsafe extern "C" fn(Pointer, c_ulong) -> c_int,
        SSL_free: unsafe extern "C" fn(Pointer),
        SSL_set_bio: unsafe extern "C" fn(Pointer, Pointer, Pointer),
        SSL_connect: unsafe extern "C" fn(Pointer) -> c_int,
        SSL_read: unsafe extern "C" fn(Pointer, Pointer, c_int) -> c_int,
        SSL_write: unsafe extern "C" fn(Pointer, *const c_void, c_int) -> c_int,
        SSL_shutdown: unsafe extern "C" fn(Pointer) -> c_int,
        SSL_get_error: unsafe extern "C" fn(Pointer, c_int) -> c_int,
        SSL_get_verify_result: unsafe extern "C" fn(Pointer) -> c_long,
        X509_verify_cert_error_string: unsafe extern "C" fn(c_long) -> *const c_char,
        SSL_get_peer_cert_chain: unsafe extern "C" fn(Pointer) -> Pointer,
        OPENSSL_sk_value: unsafe extern "C" fn(Pointer, c_int) -> Pointer,
        X509_check_host: unsafe extern "C" fn(Pointer, *const c_char, usize, c_uint, Pointer) -> c_int,
        X509_check_ip_asc: unsafe extern "C" fn(Pointer, *const c_char, c_uint) -> c_int,
        X509_STORE_new: unsafe extern "C" fn() -> Pointer,
        X509_STORE_free: unsafe extern "C" fn(Pointer),
        X509_STORE_add_cert: unsafe extern "C" fn(Pointer, Pointer) -> c_int,
        X509_STORE_set_flags: unsafe extern "C" fn(Pointer, c_ulong) -> c_int,
        X509_STORE_CTX_new: unsafe extern "C" fn() -> Pointer,
        X509_STORE_CTX_free: unsafe extern "C" fn(Pointer),
        X509_STORE_CTX_init: unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer) -> c_int,
        X509_STORE_CTX_set_default: unsafe extern "C" fn(Pointer, *const c_char) -> c_int,
        X509_verify_cert: unsafe extern "C" fn(Pointer) -> c_int,
        X509_get_default_cert_file: unsafe extern "C" fn() -> *const c_char,
        X509_get_default_cert_dir: unsafe extern "C" fn() -> *const c_char,
        X509_free: unsafe extern "C" fn(Pointer),
        PEM_read_bio_X509_AUX: unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer) -> Pointer,
        BIO_new_mem_buf: unsafe extern "C" fn(*const c_void, c_int) -> Pointer,
        BIO_free: unsafe extern "C" fn(Pointer) -> c_int,
        BIO_s_mem: unsafe extern "C" fn() -> *const c_void,
        BIO_new: unsafe extern "C" fn(*const c_void) -> Pointer,
        BIO_read: unsafe extern "C" fn(Pointer, Pointer, c_int) -> c_int,
        BIO_write: unsafe extern "C" fn(Pointer, *const c_void, c_int) -> c_int,
        ERR_clear_error: unsafe extern "C" fn(),
        ERR_get_error: unsafe extern "C" fn() -> c_ulong,
        ERR_reason_error_string: unsafe extern "C" fn(c_ulong) -> *const c_char,
    }
}

impl OpenSsl {
    /// Adds a certificate in PEM form to a store. Returns false if it is unreadable.
    ///
    /// # Safety
    /// `store` is valid.
    unsafe fn trust(&self, store: Pointer, pem: &str) -> bool {
        let null = ptr::null_mut();
        // SAFETY: the caller's promise. `pem` outlives the buffer, the store takes its own reference
        // to the certificate, and null may be freed.
        unsafe {
            let buffer = (self.BIO_new_mem_buf)(pem.as_ptr().cast(), pem.len() as c_int);
            if buffer.is_null() {
                return false;
            }

            let certificate = (self.PEM_read_bio_X509_AUX)(buffer, null, null, null);
            let is_added =
                !certificate.is_null() && (self.X509_STORE_add_cert)(store, certificate) == 1;
            (self.X509_free)(certificate);
            (self.BIO_free)(buffer);
            is_added
        }
    }

    /// Returns the reason of the last failure on this thread.
    fn reason(&self) -> String {
        // SAFETY: the text is a constant.
        unsafe {
            let code = (self.ERR_get_error)();
            if code & SYSTEM_ERROR != 0 {
                let error = io::Error::from_raw_os_error((code & !SYSTEM_ERROR) as i32).to_string();
                return error.split(" (os error").next().unwrap_or_default().to_owned();
            }

            let text = (self.ERR_reason_error_string)(code);
            text.as_ref().map_or_else(
                || "unknown reason".to_owned(),
                |text| CStr::from_ptr(text).to_string_lossy().into_owned(),
            )
        }
    }
}

/// Which server certificates are accepted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verification {
    /// Any certificate of the given CA, as in Apache's C client, or a certificate of the system's
    /// CAs for the server's name.
    Legacy,
    /// Any certificate of the given CA.
    Chain,
    /// A certificate of the given CA for the server's name.
    ChainAndName,
}

/// The TLS settings of a handle.
pub struct TlsConfig {
    pub(crate) ca_file: CString,
    /// The path of the client certificate, the path of its private key, and the key's password.
    pub(crate) client_identity: Option<[CString; 3]>,
    pub(crate) verification: Verification,
    /// Replaces the name in the connect string.
    pub(crate) server_name: Option<String>,
}

impl TlsConfig {
    /// Parses `ca,certificate,key,password`. As in ZooKeeper 3.10, all fields but the first are
    /// optional. Empty fields are skipped.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = text
            .split(|byte| *byte == b',')
            .filter(|part| !part.is_empty())
            .map(|part| CString::new(part).unwrap_or_default());
        let ca_file = parts.next()?;
        let client_identity = parts.next().map(|certificate| {
            // Without a key file, the key is read from the certificate file.
            let key = parts.next().unwrap_or_else(|| certificate.clone());
            [certificate, key, parts.next().unwrap_or_default()]
        });

        Some(Self {
            ca_file,
            client_identity,
            verification: Verification::Legacy,
            server_name: None,
        })
    }
}

/// Why TLS has failed.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct TlsError {
    text: String,
    /// The member of `zoo_options_t` to correct.
    option: &'static str,
}

fn failure(text: String) -> io::Error {
    io::Error::other(TlsError { text, option: "tls" })
}

/// Returns the member of `zoo_options_t` that caused an error of [`TlsLayer::connect`].
pub(crate) fn failed_option(error: &io::Error) -> &'static str {
    error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<TlsError>())
        .map_or("tls", |error| error.option)
}

/// Returns whether TLS itself has failed, and not its socket.
pub fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<TlsError>())
}

/// Returns a host as certificates have it: without the zone of an IPv6 address or the dot of the
/// DNS root.
fn certificate_name(host: &str) -> &str {
    host.split('%').next().unwrap_or(host).trim_matches('.')
}

/// Requires the server's name in a certificate, unless the caller's CA has issued it. Anybody can
/// get a certificate for another name from one of the system's CAs.
struct LegacyCheck {
    host: String,
    ca_file: CString,
}

impl LegacyCheck {
    /// # Safety
    /// `ssl` is valid, and has completed its handshake.
    unsafe fn run(&self, openssl: &OpenSsl, ssl: Pointer) -> io::Result<()> {
        let name = CString::new(&*self.host).unwrap_or_default();
        // SAFETY: the caller's promise. `ssl` owns the chain, which begins with the leaf on a
        // client. `OPENSSL_sk_value` returns null if there is no chain.
        let is_accepted = unsafe {
            let chain = (openssl.SSL_get_peer_cert_chain)(ssl);
            let leaf = (openssl.OPENSSL_sk_value)(chain, 0);
            let has_name = || match self.host.parse::<IpAddr>() {
                Ok(_) => (openssl.X509_check_ip_asc)(leaf, name.as_ptr(), 0),
                Err(_) => (openssl.X509_check_host)(
                    leaf,
                    name.as_ptr(),
                    0,
                    NO_PARTIAL_WILDCARDS,
                    ptr::null_mut(),
                ),
            };
            !leaf.is_null() && (has_name() == 1 || self.is_issued_by_own_ca(openssl, leaf, chain))
        };

        if is_accepted {
            return Ok(());
        }
        Err(failure(format!(
            "certificate verify failed: hostname mismatch: the certificate is not for {}, and its \
             CA is not in {}, or only as part of the system's CAs. Add the host to the \
             certificate, or give a CA file with only your CA",
            self.host,
            self.ca_file.to_string_lossy()
        )))
    }

    /// Returns the certificates of the CA file for which no name is required.
    fn own_cas(&self, openssl: &OpenSsl) -> Vec<String> {
        // SAFETY: both texts are constants.
        let (file, directories) = unsafe {
            let file = CStr::from_ptr((openssl.X509_get_default_cert_file)());
            (file, CStr::from_ptr((openssl.X509_get_default_cert_dir)()))
        };
        ca_file::own_certificates(&self.ca_file, file, directories)
    }

    /// Verifies the chain again, without the system's CAs.
    ///
    /// # Safety
    /// `leaf` and `chain` are valid.
    unsafe fn is_issued_by_own_ca(&self, openssl: &OpenSsl, leaf: Pointer, chain: Pointer) -> bool {
        // SAFETY: the caller's promise. The store outlives the context, and null may be freed.
        unsafe {
            let store = (openssl.X509_STORE_new)();
            let context = (openssl.X509_STORE_CTX_new)();
            let is_verified = !store.is_null()
                && !context.is_null()
                && self.own_cas(openssl).iter().all(|pem| openssl.trust(store, pem))
                // The file may have just an intermediate CA, whose root the system trusts.
                && (openssl.X509_STORE_set_flags)(store, PARTIAL_CHAIN) == 1
                && (openssl.X509_STORE_CTX_init)(context, store, leaf, chain) == 1
                && (openssl.X509_STORE_CTX_set_default)(context, c"ssl_server".as_ptr()) == 1
                && (openssl.X509_verify_cert)(context) == 1;

            (openssl.X509_STORE_CTX_free)(context);
            (openssl.X509_STORE_free)(store);
            (openssl.ERR_clear_error)();
            is_verified
        }
    }
}

/// TLS of one connection.
pub struct TlsLayer {
    openssl: &'static OpenSsl,
    /// The `SSL` object, which owns `input` and `output`.
    ssl: Pointer,
    /// The memory BIO from which OpenSSL reads the encrypted bytes of the server.
    input: Pointer,
    /// The memory BIO to which OpenSSL writes the encrypted bytes for the server.
    output: Pointer,
    /// With [`Verification::Legacy`], the check that follows the handshake.
    legacy_check: Option<LegacyCheck>,
    /// Whether the handshake is complete.
    is_open: bool,
    /// Whether the server has sent `close_notify`.
    has_ended: bool,
    /// The encrypted bytes to write to the socket.
    ciphertext: Vec<u8>,
    /// How many bytes at the start of `ciphertext` have already been written.
    written_bytes: usize,
}

// SAFETY: OpenSSL's objects belong to no thread, and the connection's lock lets in one at a time.
unsafe impl Send for TlsLayer {}

impl Drop for TlsLayer {
    fn drop(&mut self) {
        // SAFETY: `ssl` is valid and not used any more.
        unsafe { (self.openssl.SSL_free)(self.ssl) };
    }
}

impl TlsLayer {
    /// Reads the files and begins a handshake. They are read for each connection, so that renewed
    /// certificates take effect.
    ///
    /// # Errors
    /// OpenSSL is missing, or a file cannot be used.
    pub fn connect(config: &TlsConfig, host: &str) -> io::Result<Self> {
        let openssl = OpenSsl::get().map_err(failure)?;
        // SAFETY: no conditions. The `SSL` keeps what it needs of the context.
        let ssl = unsafe {
            (openssl.ERR_clear_error)();
            let context = (openssl.SSL_CTX_new)((openssl.TLS_client_method)());
            if context.is_null() {
                return Err(failure(format!("error creating ssl context: {}", openssl.reason())));
            }

            let configured = configure(openssl, context, config);
            let ssl = if configured.is_ok() { (openssl.SSL_new)(context) } else { ptr::null_mut() };
            (openssl.SSL_CTX_free)(context);
            configured.map_err(io::Error::other)?;
            ssl
        };
        if ssl.is_null() {
            return Err(failure(format!("error creating ssl context: {}", openssl.reason())));
        }

        // SAFETY: the `SSL` takes both buffers. Allocating them fails only without memory, when
        // reads and writes fail, too.
        let (input, output) = unsafe {
            let input = (openssl.BIO_new)((openssl.BIO_s_mem)());
            let output = (openssl.BIO_new)((openssl.BIO_s_mem)());
            (openssl.SSL_set_bio)(ssl, input, output);
            (input, output)
        };
        let mut layer = Self {
            openssl,
            ssl,
            input,
            output,
            legacy_check: None,
            is_open: false,
            has_ended: false,
            ciphertext: Vec::new(),
            written_bytes: 0,
        };

        let host = certificate_name(config.server_name.as_deref().unwrap_or(host));
        if config.verification == Verification::Legacy {
            layer.legacy_check =
                Some(LegacyCheck { host: host.to_owned(), ca_file: config.ca_file.clone() });
        } else {
            layer.expect_server(host, config.verification)?;
        }

        // Without input, this produces the ClientHello.
        layer.receive(&[], &mut Vec::new())?;
        Ok(layer)
    }

    /// Requires TLS 1.2 or later, and sets the name for SNI and for verification.
    fn expect_server(&mut self, host: &str, verification: Verification) -> io::Result<()> {
        let is_address = host.parse::<IpAddr>().is_ok();
        let name = CString::new(host).unwrap_or_default();

        let openssl = self.openssl;
        let ssl = self.ssl;
        // SAFETY: `ssl` is valid, and OpenSSL copies the name.
        let is_set = unsafe {
            let minimum = (openssl.SSL_ctrl)(ssl, CTRL_GET_MIN_PROTO_VERSION, 0, ptr::null());
            (openssl.SSL_set_hostflags)(ssl, NO_PARTIAL_WILDCARDS);
            // As in a Java truststore, the given CA need not be a root.
            (openssl.X509_VERIFY_PARAM_set_flags)((openssl.SSL_get0_param)(ssl), PARTIAL_CHAIN);

            let verifies = match verification {
                Verification::Legacy | Verification::Chain => 1,
                Verification::ChainAndName if is_address => {
                    (openssl.X509_VERIFY_PARAM_set1_ip_asc)(
                        (openssl.SSL_get0_param)(ssl),
                        name.as_ptr(),
                    )
                }
                Verification::ChainAndName => (openssl.SSL_set1_host)(ssl, name.as_ptr()),
            };

            let set = |what, number, text| (openssl.SSL_ctrl)(ssl, what, number, text) == 1;
            verifies == 1
                && set(CTRL_SET_MIN_PROTO_VERSION, minimum.max(TLS1_2_VERSION), ptr::null())
                // RFC 6066 allows no address in SNI.
                && (is_address || set(CTRL_SET_TLSEXT_HOSTNAME, 0, name.as_ptr()))
        };

        if is_set && !name.is_empty() {
            Ok(())
        } else {
            Err(failure(format!("Invalid server name {host:?}: {}", openssl.reason())))
        }
    }

    /// Returns whether data can be written.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns whether the server has sent `close_notify`.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns whether encrypted bytes wait for the socket.
    pub fn has_unsent(&self) -> bool {
        self.written_bytes < self.ciphertext.len()
    }

    /// Takes bytes from the socket and appends the plaintext in them.
    ///
    /// # Errors
    /// The handshake or the decryption has failed, on either side. Call [`Self::flush`] afterwards,
    /// to send any TLS alert to the server.
    pub fn receive(&mut self, received: &[u8], plain: &mut Vec<u8>) -> io::Result<()> {
        // SAFETY: the buffer is valid; a buffer in memory takes everything.
        unsafe {
            (self.openssl.ERR_clear_error)();
            (self.openssl.BIO_write)(self.input, received.as_ptr().cast(), received.len() as c_int);
        }
        let outcome = self.advance(plain);
        self.take_output();
        outcome
    }

    /// Continues the handshake, and then decrypts all complete records.
    fn advance(&mut self, plain: &mut Vec<u8>) -> io::Result<()> {
        if !self.is_open {
            // SAFETY: `ssl` is valid.
            let result = unsafe { (self.openssl.SSL_connect)(self.ssl) };
            if result != 1 {
                return self.check_result(result);
            }
            if let Some(check) = &self.legacy_check {
                // SAFETY: `ssl` is valid, and the handshake is complete.
                unsafe { check.run(self.openssl, self.ssl) }?;
            }
            self.is_open = true;
        }

        loop {
            let before = plain.len();
            plain.resize(before + RECORD_BYTES, 0);
            // SAFETY: there is room for so many bytes.
            let count = unsafe {
                (self.openssl.SSL_read)(
                    self.ssl,
                    plain[before..].as_mut_ptr().cast(),
                    RECORD_BYTES as c_int,
                )
            };
            plain.truncate(before + usize::try_from(count).unwrap_or(0));
            if count <= 0 {
                return self.check_result(count);
            }
        }
    }

    /// Returns an error unless OpenSSL only needs more bytes, or the server has ended the
    /// connection.
    fn check_result(&mut self, result: c_int) -> io::Result<()> {
        // SAFETY: `ssl` is valid.
        let error = unsafe { (self.openssl.SSL_get_error)(self.ssl, result) };
        match error {
            ERROR_WANT_READ | ERROR_WANT_WRITE => Ok(()),
            ERROR_ZERO_RETURN => {
                self.has_ended = true;
                Ok(())
            }
            ERROR_SSL => {
                // SAFETY: `ssl` is valid, and the text a constant.
                let (verified, text) = unsafe {
                    let verified = (self.openssl.SSL_get_verify_result)(self.ssl);
                    (
                        verified,
                        CStr::from_ptr((self.openssl.X509_verify_cert_error_string)(verified))
                            .to_string_lossy(),
                    )
                };
                let reason = self.openssl.reason();
                Err(failure(if verified == 0 { reason } else { format!("{reason}: {text}") }))
            }
            _ => Err(failure("the connection was closed in the middle of a TLS record".to_owned())),
        }
    }

    /// Moves the bytes that OpenSSL has encrypted to `ciphertext`.
    fn take_output(&mut self) {
        loop {
            let before = self.ciphertext.len();
            self.ciphertext.resize(before + RECORD_BYTES, 0);
            // SAFETY: there is room for so many bytes.
            let count = unsafe {
                (self.openssl.BIO_read)(
                    self.output,
                    self.ciphertext[before..].as_mut_ptr().cast(),
                    RECORD_BYTES as c_int,
                )
            };
            self.ciphertext.truncate(before + usize::try_from(count).unwrap_or(0));
            if count <= 0 {
                return;
            }
        }
    }

    /// Encrypts and writes data, and returns how many bytes of `data` were consumed. Their
    /// encrypted form may still be buffered until [`Self::flush`].
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if bytes of an earlier call are still buffered. Nothing of `data`
    /// has then been consumed.
    pub fn write(&mut self, socket: &mut impl Write, data: &[u8]) -> io::Result<usize> {
        self.flush(socket)?;

        let chunk = &data[..data.len().min(4 * RECORD_BYTES)];
        // SAFETY: the data are valid. A buffer in memory takes all of it at once.
        let count = unsafe {
            (self.openssl.ERR_clear_error)();
            (self.openssl.SSL_write)(self.ssl, chunk.as_ptr().cast(), chunk.len() as c_int)
        };
        if count <= 0 {
            self.check_result(count)?;
        }

        self.take_output();
        match self.flush(socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(usize::try_from(count).unwrap_or(0)),
        }
    }

    /// Writes the buffered encrypted bytes to the socket.
    ///
    /// # Errors
    /// [`ErrorKind::WouldBlock`] if the socket has not accepted all of them.
    pub fn flush(&mut self, socket: &mut impl Write) -> io::Result<()> {
        while self.has_unsent() {
            match socket.write(&self.ciphertext[self.written_bytes..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => self.written_bytes += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }

        self.written_bytes = 0;
        self.ciphertext.clear();
        Ok(())
    }

    /// Frees the memory that a large write has needed. Doing that after each write would cost
    /// more in page faults than the encryption.
    pub fn release_buffer(&mut self) {
        self.ciphertext.shrink_to(RECORD_BYTES);
    }

    /// Sends `close_notify`, as far as the socket takes it without blocking.
    pub fn close(&mut self, socket: &mut impl Write) {
        if self.is_open {
            // SAFETY: `ssl` is valid.
            unsafe { (self.openssl.SSL_shutdown)(self.ssl) };
            self.take_output();
        }
        let _ = self.flush(socket);
    }
}

/// Enables verification in an `SSL_CTX`, and loads the CA and the client identity into it. The
/// error messages are those of Apache's C client, followed by OpenSSL's reason.
///
/// # Safety
/// The context is valid.
unsafe fn configure(
    openssl: &OpenSsl,
    context: Pointer,
    config: &TlsConfig,
) -> Result<(), TlsError> {
    let check = |option, result: c_int, text: &str, file: &CStr| match result {
        1 => Ok(()),
        _ => Err(TlsError {
            option,
            text: format!("{text}{}: {}", file.to_string_lossy(), openssl.reason()),
        }),
    };

    // SAFETY: the caller's promise; all texts end with a NUL, and the password outlives the reading
    // of the key.
    unsafe {
        (openssl.SSL_CTX_set_verify)(
            context,
            VERIFY_PEER | VERIFY_FAIL_IF_NO_PEER_CERT,
            ptr::null(),
        );

        let ca_file = &config.ca_file;
        let loaded =
            (openssl.SSL_CTX_load_verify_locations)(context, ca_file.as_ptr(), ptr::null());
        check("tls_ca_file", loaded, "Failed to load CA file ", ca_file)?;
        if config.verification == Verification::Legacy {
            check(
                "tls",
                (openssl.SSL_CTX_set_default_verify_paths)(context),
                "Call to SSL_CTX_set_default_verify_paths failed",
                c"",
            )?;
        }

        if let Some([certificate, key, password]) = &config.client_identity {
            let loaded =
                (openssl.SSL_CTX_use_certificate_chain_file)(context, certificate.as_ptr());
            check(
                "tls_cert_file",
                loaded,
                "Failed to load client certificate chain from ",
                certificate,
            )?;

            (openssl.SSL_CTX_set_default_passwd_cb_userdata)(
                context,
                password.as_ptr().cast_mut().cast(),
            );
            let loaded = (openssl.SSL_CTX_use_PrivateKey_file)(context, key.as_ptr(), FILETYPE_PEM);
            check(
                "tls_key_file or tls_key_password",
                loaded,
                "Failed to load client private key from ",
                key,
            )?;

            check(
                "tls_key_file",
                (openssl.SSL_CTX_check_private_key)(context),
                "SSL_CTX_check_private_key failed",
                c"",
            )?;
        }
    }
    Ok(())
}
