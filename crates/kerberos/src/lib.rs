//! Kerberos through the system's GSSAPI library (`libgssapi_krb5`), which is loaded when it is
//! needed: a server without Kerberos runs without it.
//!
//! [`Kerberos::acceptor`] and [`Kerberos::initiator`] take a section of the JAAS file; their results
//! open contexts for `oxkeeper_sasl::GssAcceptor` and `GssInitiator`. The library reads
//! `krb5.conf`, or the file that `KRB5_CONFIG` names. This crate needs `unsafe` to call it.
//!
//! A process may end at any time: threads that still use the library do not disturb it.

mod context;
mod end;
mod library;

pub use context::{Acceptor, Initiator};

use library::Library;
use oxkeeper_sasl::KerberosLogin;
use std::fmt;
use std::path::Path;

/// The system's library, loaded.
#[derive(Clone, Copy)]
pub struct Kerberos(&'static Library);

/// Why Kerberos cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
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
            Self::Missing(_) if cfg!(target_feature = "crt-static") => {
                write!(
                    f,
                    "Kerberos needs {}, which a statically linked program cannot load; use the \
                     package for your distribution",
                    library::NAME
                )
            }
            Self::Missing(text) => {
                write!(
                    f,
                    "Kerberos needs {}: {text}; install libgssapi-krb5-2 (Debian, Ubuntu) or \
                     krb5-libs (Fedora, Red Hat)",
                    library::NAME
                )
            }
            Self::Incomplete(what) => {
                write!(f, "the login module has no {what}; add it to the JAAS file")
            }
            Self::Name(name) => write!(f, "{name:?} is no name"),
            Self::Library(text) => write!(f, "Kerberos: {text}"),
        }
    }
}

impl std::error::Error for KerberosError {}

/// Makes the library read this file in place of the system's `krb5.conf`. As in Java, the file
/// overrides the environment variable `KRB5_CONFIG`.
///
/// Returns false if it is too late: the environment may only be changed while the process has one
/// thread.
#[must_use]
pub fn set_configuration(file: &Path) -> bool {
    const VARIABLE: &str = "KRB5_CONFIG";
    if std::env::var_os(VARIABLE).is_some_and(|known| known == file) {
        return true;
    }
    let is_alone = std::fs::read_dir("/proc/self/task").is_ok_and(|threads| threads.count() == 1);
    if is_alone {
        // SAFETY: there is no other thread that could read the environment.
        unsafe { std::env::set_var(VARIABLE, file) };
    }
    is_alone
}

impl Kerberos {
    /// Loads the library.
    pub fn load() -> Result<Self, KerberosError> {
        Library::get().map(Self)
    }

    /// Returns the realm of names without one, as `krb5.conf` says.
    pub fn default_realm(self) -> Result<String, KerberosError> {
        let name = context::full_name(self.0, "a")?;
        name.split_once('@')
            .map(|(_, realm)| realm.to_owned())
            .ok_or_else(|| KerberosError::Library("krb5.conf has no default_realm".to_owned()))
    }

    /// Prepares to accept logins: reads the keytab and looks for the principal,
    /// `service/host@REALM`, in it.
    pub fn acceptor(self, login: &KerberosLogin) -> Result<Acceptor, KerberosError> {
        Acceptor::new(self.0, login)
    }

    /// Prepares for logging in to others, with a keytab or with a ticket from `kinit`. The KDC is
    /// not contacted yet.
    pub fn initiator(self, login: &KerberosLogin) -> Result<Initiator, KerberosError> {
        Initiator::new(self.0, login)
    }
}
