//! TLS configuration errors. Each names the option, the cause and the remedy.

use crate::lifetime::Date;
use oxkeeper_keystore::StoreError;
use std::fmt;
use std::path::PathBuf;

/// The remedy for a key of an unsupported type or size.
pub(crate) const SUPPORTED_KEYS_HINT: &str =
    "use RSA with at least 2048 bits, P-256, P-384, P-521 or Ed25519";

/// An option that cannot be honoured, on one line: option, file, cause, remedy. No secret is in it.
#[derive(Clone, Debug, thiserror::Error)]
pub struct OptionError {
    /// The option's full name, `ssl.quorum.keyStore.location`.
    pub option: String,
    /// The file that it names.
    pub file: Option<PathBuf>,
    /// What is wrong.
    pub cause: Cause,
}

/// What is wrong with an option or its file. Part of the driver's stable API: add no variant.
#[derive(Clone, Debug)]
pub enum Cause {
    /// The option is needed here and has no value.
    Missing,
    /// The value is none of those that the text lists.
    Value(&'static str),
    /// The server cannot do this; the text says what to do.
    Unsupported(&'static str),
    /// No suite fits the server's key.
    OtherSuites {
        /// The kind of the key.
        own: &'static str,
        /// The kind that the suites are for.
        other: &'static str,
        /// A suite that fits.
        example: &'static str,
    },
    /// The file cannot be read.
    File(std::io::ErrorKind),
    /// The store cannot be opened.
    Store(StoreError),
    /// A key store without a private key, or a key without certificate.
    NoKey,
    /// A trust store that trusts nobody.
    NobodyTrusted,
    /// A trust store whose keys are all of kinds that are not supported; the text names one.
    OtherKeys(String),
    /// The certificate expired at this time, in seconds since 1970.
    Expired(i64),
    /// The certificate, or that of an issuer, begins at this time, in seconds since 1970.
    NotYetValid(i64),
    /// A file of CRLs cannot be used; the text gives cause and remedy.
    RevocationList(&'static str),
    /// The private key does not belong to the certificate.
    OtherKey,
    /// The key or a certificate is of a kind that is not supported; the text is the library's.
    Refused(String),
}

impl fmt::Display for OptionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.option)?;
        if let Some(file) = &self.file {
            write!(f, "={}", file.display())?;
        }
        write!(f, ": ")?;

        match &self.cause {
            Cause::Missing => write!(f, "the option is not set, but is required for TLS"),
            Cause::Value(expected) => write!(f, "invalid value; use {expected}"),
            Cause::Unsupported(remedy) => f.write_str(remedy),
            Cause::OtherSuites { own, other, example } => {
                write!(
                    f,
                    "all enabled cipher suites require an {other} key, but the key store has an \
                     {own} key; add {example}"
                )
            }
            Cause::File(std::io::ErrorKind::NotFound) => {
                write!(f, "there is no such file; correct the path")
            }
            Cause::File(std::io::ErrorKind::PermissionDenied) => {
                write!(f, "permission denied; change the file's owner or mode")
            }
            Cause::File(std::io::ErrorKind::FileTooLarge) => {
                let limit_mib = oxkeeper_java_text::bounded::MAX_BYTES >> 20;
                write!(f, "the file is too large: the limit is {limit_mib} MiB")
            }
            Cause::File(kind) => write!(f, "the file cannot be read: {kind}"),
            Cause::Store(error) => write!(f, "{error}"),
            Cause::NoKey => write!(
                f,
                "the key store has no private key with a certificate; add both, or set \
                 keyStore.location to the certificate's PEM file and keyStore.keyLocation to the \
                 key's"
            ),
            Cause::NobodyTrusted => write!(
                f,
                "the trust store has no trusted certificate; add one with keytool -importcert \
                 (openssl pkcs12 -nokeys does not mark certificates as trusted)"
            ),
            Cause::OtherKeys(name) => {
                write!(
                    f,
                    "all trusted certificates have unsupported key types ({name}); {SUPPORTED_KEYS_HINT}"
                )
            }
            Cause::Expired(end) => write!(f, "the certificate expired on {}; renew it", Date(*end)),
            Cause::NotYetValid(start) => write!(
                f,
                "the certificate is not valid before {}; wait, or check the clocks",
                Date(*start)
            ),
            Cause::RevocationList(text) => f.write_str(text),
            Cause::OtherKey => write!(
                f,
                "the private key does not match the first certificate; put the leaf certificate \
                 first"
            ),
            Cause::Refused(text) => {
                write!(f, "the key or certificate is not supported ({text}); {SUPPORTED_KEYS_HINT}")
            }
        }
    }
}
