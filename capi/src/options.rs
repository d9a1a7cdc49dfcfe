//! Parses and validates the arguments of the `zookeeper_init` variants, including `zoo_options_t`.

use crate::arguments::{owned_string, string};
use crate::log::LogCallback;
use crate::sasl::{SaslClient, SaslParams};
use crate::tls::{OpenSsl, TlsConfig, TlsLayer, Verification, failed_option};
use std::ffi::{c_char, c_int};
use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

/// The maximum of `zoo_options_t.size`. A larger value is rejected as uninitialised memory.
const MAX_OPTIONS_BYTES: usize = 4096;

/// The longest name in DNS.
const MAX_NAME_BYTES: usize = 253;

/// `zoo_options_t`. New members go to the end, leave no padding, and have 0 as their default.
/// Callers with a smaller `size` must then get that default.
#[repr(C)]
pub struct ExtOptions {
    size: usize,
    log_callback: LogCallback,
    tls: c_int,
    tls_skip_hostname_verification: c_int,
    tls_ca_file: *const c_char,
    tls_cert_file: *const c_char,
    tls_key_file: *const c_char,
    tls_key_password: *const c_char,
    tls_server_name: *const c_char,
    sasl: *const SaslParams,
    client_side_expiry: c_int,
    request_timeout_ms: c_int,
}

/// The variant of `zookeeper_init` that was called, with the arguments that are specific to it.
#[derive(Clone, Copy)]
pub enum Initialiser {
    /// `zookeeper_init2`
    Plain(LogCallback),
    /// `zookeeper_init_ssl`
    Tls(*const c_char),
    /// `zookeeper_init_sasl`
    Sasl(LogCallback, *const SaslParams),
    /// `zookeeper_init_ext`
    #[expect(missing_docs, reason = "named as in the header")]
    Extended { options: *const ExtOptions, error: *mut c_char, error_len: c_int },
}

/// The checked options of a handle.
#[derive(Default)]
pub struct Settings {
    pub(crate) tls: Option<TlsConfig>,
    pub(crate) sasl: Option<Arc<SaslClient>>,
    pub(crate) has_client_side_expiry: bool,
    pub(crate) request_timeout_ms: Option<NonZeroU32>,
}

/// The reason why a handle could not be created: the errno to set, and a message.
pub(crate) struct InitError {
    pub errno: c_int,
    pub text: String,
}

impl InitError {
    pub(crate) fn invalid(option: &str, reason: impl Display) -> Self {
        Self { errno: libc::EINVAL, text: format!("{option}: {reason}") }
    }

    fn missing_library(what: &str, reason: &str) -> Self {
        Self { errno: libc::ELIBACC, text: format!("{what}: {reason}") }
    }
}

impl From<io::Error> for InitError {
    fn from(error: io::Error) -> Self {
        let errno = error.raw_os_error().unwrap_or(libc::ENOMEM);
        Self { errno, text: format!("Cannot start the client: {error}") }
    }
}

impl Initialiser {
    /// # Safety
    /// The pointers are null or valid.
    pub(crate) unsafe fn log_callback(self) -> LogCallback {
        match self {
            Self::Plain(callback) | Self::Sasl(callback, _) => callback,
            Self::Tls(_) => None,
            // SAFETY: the caller's promise.
            Self::Extended { options, .. } => {
                unsafe { ExtOptions::read(options) }.ok()??.log_callback
            }
        }
    }

    /// # Safety
    /// The pointers are null or valid.
    pub(crate) unsafe fn settings(self) -> Result<Settings, InitError> {
        let mut settings = Settings::default();
        // SAFETY: the caller's promise.
        unsafe {
            match self {
                Self::Plain(_) => {}
                Self::Tls(files) => {
                    let config = string(files).and_then(TlsConfig::parse);
                    settings.tls = Some(
                        config.ok_or_else(|| InitError::invalid("cert", "no CA file specified"))?,
                    );
                    load_openssl()?;
                }
                Self::Sasl(_, parameters) => settings.sasl = sasl(parameters)?.map(Arc::new),
                Self::Extended { options, .. } => {
                    if let Some(options) = ExtOptions::read(options)? {
                        return options.settings();
                    }
                }
            }
        }
        Ok(settings)
    }
}

impl ExtOptions {
    /// Validates the `size` of the application's options, and borrows them. Returns `None` for
    /// null.
    ///
    /// An application that was compiled with a newer header passes a larger structure. It is
    /// accepted only if all members unknown to this library are 0, so that no option is silently
    /// ignored.
    ///
    /// # Safety
    /// `options` is null or points to as many bytes as its first member says.
    unsafe fn read<'a>(options: *const Self) -> Result<Option<&'a Self>, InitError> {
        // SAFETY: the caller's promise.
        let Some(&size) = (unsafe { options.cast::<usize>().as_ref() }) else { return Ok(None) };
        if !(size_of::<Self>()..=MAX_OPTIONS_BYTES).contains(&size) {
            return Err(InitError::invalid(
                "size",
                format!("invalid value {size}; set it to sizeof(zoo_options_t)"),
            ));
        }

        // SAFETY: within the size.
        let unknown =
            (size_of::<Self>()..size).find(|at| unsafe { *options.cast::<u8>().add(*at) } != 0);
        match unknown {
            Some(at) => Err(InitError::invalid(
                "size",
                format!("the option at offset {at} needs a newer library"),
            )),
            // SAFETY: the size has been checked.
            None => Ok(unsafe { options.as_ref() }),
        }
    }

    /// # Safety
    /// The pointers are null or valid.
    unsafe fn settings(&self) -> Result<Settings, InitError> {
        let timeout_ms = u32::try_from(self.request_timeout_ms)
            .map_err(|_| InitError::invalid("request_timeout_ms", "must not be negative"))?;

        // SAFETY: the caller's promise.
        unsafe {
            if self
                .sasl
                .as_ref()
                .is_some_and(|sasl| string(sasl.mechlist).is_none_or(<[u8]>::is_empty))
            {
                return Err(InitError::invalid("sasl.mechlist", "no mechanism specified"));
            }
            Ok(Settings {
                tls: self.tls()?,
                sasl: sasl(self.sasl)?.map(|client| Arc::new(client.with_java_defaults())),
                has_client_side_expiry: flag("client_side_expiry", self.client_side_expiry)?,
                request_timeout_ms: NonZeroU32::new(timeout_ms),
            })
        }
    }

    /// Refuses a TLS option that would have no effect, so that a mistake cannot weaken the
    /// connection unnoticed.
    fn check_tls_dependencies(&self) -> Result<(), InitError> {
        let tls = ("tls", self.tls != 0);
        let ca = ("tls_ca_file", !self.tls_ca_file.is_null());
        let cert = ("tls_cert_file", !self.tls_cert_file.is_null());
        // Each pair is an option and the option that it requires, both as a name and whether it is
        // set.
        let dependencies = [
            (tls, ca),
            (ca, tls),
            (cert, tls),
            (("tls_key_file", !self.tls_key_file.is_null()), cert),
            (("tls_key_password", !self.tls_key_password.is_null()), cert),
            (("tls_server_name", !self.tls_server_name.is_null()), tls),
            (("tls_skip_hostname_verification", self.tls_skip_hostname_verification != 0), tls),
        ];

        for ((option, is_set), (needed, is_given)) in dependencies {
            if is_set && !is_given {
                return Err(InitError::invalid(option, format!("needs {needed}")));
            }
        }
        Ok(())
    }

    /// # Safety
    /// The pointers are null or valid.
    unsafe fn tls(&self) -> Result<Option<TlsConfig>, InitError> {
        flag("tls", self.tls)?;
        let skips_name =
            flag("tls_skip_hostname_verification", self.tls_skip_hostname_verification)?;
        self.check_tls_dependencies()?;

        // SAFETY: the caller's promise.
        let text = |text| unsafe { owned_string(text) };
        let Some(ca_file) = text(self.tls_ca_file) else { return Ok(None) };

        let server_name =
            text(self.tls_server_name).map(|name| name.to_string_lossy().into_owned());
        if let Some(name) = server_name.as_ref().filter(|name| !is_host(name)) {
            return Err(InitError::invalid(
                "tls_server_name",
                format!("{name:?} is not a host name or an IP address"),
            ));
        }

        let client_identity = text(self.tls_cert_file).map(|certificate| {
            let key = text(self.tls_key_file).unwrap_or_else(|| certificate.clone());
            [certificate, key, text(self.tls_key_password).unwrap_or_default()]
        });
        let verification =
            if skips_name { Verification::Chain } else { Verification::ChainAndName };
        let config = TlsConfig { ca_file, client_identity, verification, server_name };

        load_openssl()?;
        // Starts a handshake without a socket, only to load the files. An unusable file is thus
        // reported now, instead of failing every connection attempt.
        TlsLayer::connect(&config, "localhost")
            .map_err(|error| InitError::invalid(failed_option(&error), error))?;
        Ok(Some(config))
    }
}

/// Whether `name` is an IP address or a DNS name. This check is needed because OpenSSL would treat
/// an empty name as "any host", and a leading dot as "any subdomain".
fn is_host(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    name.parse::<IpAddr>().is_ok()
        || (name.len() <= MAX_NAME_BYTES && name.split('.').all(is_label))
}

fn flag(option: &str, value: c_int) -> Result<bool, InitError> {
    match value {
        0 | 1 => Ok(value == 1),
        _ => Err(InitError::invalid(option, format!("invalid value {value}; set it to 0 or 1"))),
    }
}

fn load_openssl() -> Result<(), InitError> {
    OpenSsl::get()
        .map(drop)
        .map_err(|error| InitError::missing_library("TLS needs OpenSSL", &error))
}

/// # Safety
/// The pointers are null or valid.
unsafe fn sasl(parameters: *const SaslParams) -> Result<Option<SaslClient>, InitError> {
    // SAFETY: the caller's promise.
    let client = unsafe { parameters.as_ref().map(|parameters| SaslClient::new(parameters)) };
    client.transpose().map_err(|error| InitError::missing_library("SASL needs Cyrus SASL", &error))
}
