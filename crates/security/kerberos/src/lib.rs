//! Kerberos through the system's GSSAPI library (`libgssapi_krb5`), which is loaded when it is
//! needed: a server without Kerberos runs without it.
//!
//! [`Kerberos::acceptor`] and [`Kerberos::initiator`] take a section of the JAAS file; their
//! results open contexts for `oxkeeper_sasl::GssAcceptor` and `GssInitiator`. The library reads
//! `krb5.conf`, and [`Settings`] make it see what Java would. This crate needs `unsafe` to call it.
//!
//! The process may exit while other threads still use the library; `exit_guard` makes that safe.

mod canonical_host;
mod configuration;
mod context;
mod exit_guard;
mod initiator;
mod keytab;
mod krb5;
mod library;
mod memory_file;
mod profile;
mod replay;
mod settings;
mod ticket;
mod token;

pub use canonical_host::canonical_host;
pub use configuration::{Configuration, Essentials};
pub use context::Acceptor;
pub use initiator::{Initiator, ServiceName};
pub use profile::Profile;
pub use replay::{export_replay_cache, import_replay_cache};
pub use settings::Settings;
pub use ticket::{FetchError, GrantingTicket, ServiceTicket};

use library::Library;
use oxkeeper_sasl::KerberosLogin;
use std::fmt;
use std::path::Path;

/// The system's library, loaded.
#[derive(Clone, Copy)]
pub struct Kerberos(&'static Library);

/// Why Kerberos cannot be used. Part of the driver's stable API: add no variant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KerberosError {
    /// The library is not there; the text is the system's.
    Missing(String),
    /// The section of the JAAS file has no principal or no keytab.
    Incomplete(&'static str),
    /// A name or path contains a NUL character.
    Name(String),
    /// A call of the library has failed; the text has its message and a remedy.
    Library(String),
}

impl fmt::Display for KerberosError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(_) if std::env::consts::OS != "linux" => {
                f.write_str("Kerberos works on Linux only; use DIGEST-MD5, or a container")
            }
            Self::Missing(_) if cfg!(target_feature = "crt-static") => {
                write!(
                    f,
                    "Kerberos needs {}, which a statically linked binary cannot load; use the \
                     deb or rpm package, the -bin tarball or the -kerberos image",
                    library::LIBRARY_NAME
                )
            }
            Self::Missing(text) => {
                write!(
                    f,
                    "Kerberos needs {}: {text}; install libgssapi-krb5-2 (Debian, Ubuntu) or \
                     krb5-libs (Fedora, Red Hat)",
                    library::LIBRARY_NAME
                )
            }
            Self::Incomplete(what) => {
                write!(f, "the login module has no {what}; add it to the JAAS file")
            }
            Self::Name(name) => write!(f, "invalid Kerberos principal or file name {name:?}"),
            Self::Library(text) => write!(f, "Kerberos: {text}"),
        }
    }
}

/// Makes the library read this file in place of the system's `krb5.conf`: [`Settings::apply`] with
/// no other property than `java.security.krb5.conf`.
#[must_use]
pub fn set_configuration(file: &Path) -> bool {
    let file = file.display().to_string();
    Settings::of(&|name| (name == settings::KRB5_CONF_PROPERTY).then(|| file.clone())).apply()
}

impl Kerberos {
    /// Loads the library.
    pub fn load() -> Result<Self, KerberosError> {
        Library::get().map(Self)
    }

    /// Returns the realm of names without one, as `krb5.conf` says.
    pub fn default_realm(self) -> Result<String, KerberosError> {
        // The library appends the default realm to any name without one, so a dummy name reveals
        // it.
        let name = context::full_name(self.0, "a")?;
        name.split_once('@')
            .map(|(_, realm)| realm.to_owned())
            .ok_or_else(|| KerberosError::Library("krb5.conf has no default_realm".to_owned()))
    }

    /// Prepares to authenticate peers: reads the keytab and looks for the principal,
    /// `service/host@REALM`, in it.
    pub fn acceptor(self, login: &KerberosLogin) -> Result<Acceptor, KerberosError> {
        Acceptor::new(self.0, login)
    }

    /// Prepares to authenticate to services, with a keytab or with a ticket from `kinit`. The KDC
    /// is not contacted yet.
    pub fn initiator(self, login: &KerberosLogin) -> Result<Initiator, KerberosError> {
        Initiator::new(self.0, login)
    }

    /// Like [`Self::initiator`], but also checks that the keys or the ticket exist. The library
    /// would notice only at the first authentication. The KDC need not be up yet.
    pub fn checked_initiator(self, login: &KerberosLogin) -> Result<Initiator, KerberosError> {
        let initiator = self.initiator(login)?;

        let ticket = || {
            let of_cache = self.initiator(&KerberosLogin { keytab: None, ..login.clone() })?;
            of_cache.check_credentials().map_err(|error| {
                let KerberosError::Library(text) = error else { return error };
                let cache =
                    login.ticket_cache.as_ref().map(|cache| format!("ticketCache={cache}: "));
                let cache = cache.unwrap_or_default();
                KerberosError::Library(format!(
                    "{cache}{text}; get a ticket with kinit, or use a keytab"
                ))
            })
        };

        // Creating an acceptor checks the keytab without contacting the KDC. If that fails, a
        // cached ticket is enough; if there is none either, the keytab's error is reported.
        match login.keytab {
            Some(_) => self.acceptor(login).map(drop).or_else(|error| ticket().or(Err(error)))?,
            None => ticket()?,
        }
        Ok(initiator)
    }
}
