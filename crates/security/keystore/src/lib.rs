//! Parses key stores and trust stores in JKS, JCEKS, PKCS12, BCFKS and PEM format.
//!
//! The crate performs no I/O. [`read`] recognises the format by the content, because Java also
//! tolerates a wrong file extension. The crate `tls` reads the files and validates certificates.
//!
//! | format | supported variants |
//! |---|---|
//! | PKCS12 | files of keytool, OpenSSL, go-pkcs12 (cert-manager) and Bouncy Castle, in DER or BER, with the attributes that Windows adds. Encryption: none, AES-CBC, 3DES, DES, RC2, RC4. Checksum: none, SHA-1, SHA-2, PBMAC1 |
//! | JKS, JCEKS | files of keytool and keystore-go (cert-manager). A certificate in them may have the type `X.509` or `X509`, and be DER or PEM |
//! | BCFKS | files with Bouncy Castle's defaults: PBKDF2, AES-CCM and HMAC with SHA-2 |
//! | PEM | certificates and a key in any order, with any text between them. The key is PKCS#8, plain or encrypted, or plain PKCS#1 or SEC 1 |
//!
//! - If a key store has several suitable keys, Oxkeeper presents the same one as Java, while it is
//!   valid. In JKS that depends on the hash of the alias, not on file order.
//! - In a PKCS12 store, the order of the certificates does not matter: Oxkeeper builds the chain
//!   from issuer names and key identifiers. It does the same for a PEM file, unless the leaf
//!   certificate comes first. Then it uses the order in the file.
//! - If two trusted certificates share a subject (PEM) or alias, as after a CA renewal, both are
//!   trusted. Java keeps only the last.
//! - A PEM certificate that is truncated, or has `#` before every line, is skipped with a warning.

#![forbid(unsafe_code)]

mod algorithm;
mod bcfks;
mod certificate;
mod der;
mod error;
mod host;
mod java;
mod jks;
mod key;
mod name;
mod oid;
mod password_file;
mod pbe;
mod pem;
mod pkcs12;
mod san;
mod usage;

pub use algorithm::algorithm_name;
pub use certificate::{Certificate, InvalidCertificate};
pub use error::StoreError;
pub use java::{JavaLoader, JavaObstacle};
pub use key::PrivateKey;
pub use name::is_distinguished_name;
pub use password_file::with_password_file;
pub use san::{NameKind, SanIdentity, SanIdentityError};
pub use usage::Usage;

use der::Reader;
use std::fmt;
use std::str::FromStr;

/// Formats that ZooKeeper's options name (`ssl.keyStore.type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreType {
    /// Java KeyStore, the JDK's legacy format.
    Jks,
    /// Text with certificates and a key.
    Pem,
    /// PKCS #12 (RFC 7292), also known as PFX.
    Pkcs12,
    /// Bouncy Castle's format.
    Bcfks,
}

/// Not one of `JKS`, `PEM`, `PKCS12` and `BCFKS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownStoreType;

impl FromStr for StoreType {
    type Err = UnknownStoreType;

    /// Reads the value of `ssl.keyStore.type`, in any case.
    fn from_str(text: &str) -> Result<Self, UnknownStoreType> {
        let types = [Self::Jks, Self::Pem, Self::Pkcs12, Self::Bcfks];
        types
            .into_iter()
            .find(|kind| kind.to_string().eq_ignore_ascii_case(text))
            .ok_or(UnknownStoreType)
    }
}

impl StoreType {
    /// What the extension of a file's name says.
    pub fn of_file_name(name: &str) -> Option<Self> {
        let (_, extension) = name.rsplit_once('.')?;
        match extension {
            "jks" => Some(Self::Jks),
            "pem" | "crt" | "key" => Some(Self::Pem),
            "p12" | "pfx" => Some(Self::Pkcs12),
            "bcfks" => Some(Self::Bcfks),
            _ => None,
        }
    }
}

impl fmt::Display for StoreType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Jks => "JKS",
            Self::Pem => "PEM",
            Self::Pkcs12 => "PKCS12",
            Self::Bcfks => "BCFKS",
        })
    }
}

/// What a store holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// Private keys, in the order in which Java lists them.
    pub keys: Vec<KeyEntry>,
    /// The trusted certificates: all certificates of a PEM file, and in other formats those that
    /// are marked as trusted, as by `keytool -importcert`.
    pub trusted: Vec<Certificate>,
    /// There is a password, and the key is not encrypted. Java refuses such PEM files.
    pub has_unused_password: bool,
    /// What was skipped, one line each, for the log.
    pub remarks: Vec<String>,
}

/// A private key and who it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEntry {
    /// Its name in the store.
    pub alias: String,
    /// The key.
    pub key: PrivateKey,
    /// Its certificate, then those of the CAs. Empty if the store has none.
    pub chain: Vec<Certificate>,
}

/// What a format's reader has found.
#[derive(Default)]
struct ParsedStore {
    contents: Contents,
    /// One error for each key that could not be decrypted or parsed. These are not fatal by
    /// themselves, because Java decrypts a key only when it needs that key.
    key_errors: Vec<StoreError>,
}

impl ParsedStore {
    fn add_key(
        &mut self,
        alias: String,
        key: Result<PrivateKey, StoreError>,
        chain: Vec<Certificate>,
    ) {
        match key {
            Ok(key) => self.contents.keys.push(KeyEntry { alias, key, chain }),
            Err(error) => self.key_errors.push(error),
        }
    }
}

/// Reads a key store. The password opens the store and its keys, as in Java; empty means none. Keys
/// that do not open are skipped if another one does.
///
/// `expected` is the format according to an option or the file name. It is used only in error
/// messages: the content determines the format.
pub fn read(
    bytes: &[u8],
    password: &str,
    expected: Option<StoreType>,
) -> Result<Contents, StoreError> {
    let ParsedStore { mut contents, mut key_errors } = parse(bytes, password, expected)?;
    if contents.keys.is_empty() && !key_errors.is_empty() {
        return Err(key_errors.remove(0));
    }
    contents.remarks.extend(key_errors.iter().map(|error| format!("skipping a key: {error}")));
    Ok(contents)
}

/// Reads a trust store. Unlike [`read`], it returns no keys and does not mind those that do not
/// open.
pub fn read_trusted(
    bytes: &[u8],
    password: &str,
    expected: Option<StoreType>,
) -> Result<Contents, StoreError> {
    let Contents { trusted, remarks, .. } = parse(bytes, password, expected)?.contents;
    Ok(Contents { trusted, remarks, ..Contents::default() })
}

/// Detects the format, and calls its reader.
fn parse(
    bytes: &[u8],
    password: &str,
    expected: Option<StoreType>,
) -> Result<ParsedStore, StoreError> {
    if bytes.starts_with(&jks::MAGIC) || bytes.starts_with(&jks::JCEKS_MAGIC) {
        return jks::read(bytes, password);
    }

    // The tag of a `SEQUENCE` is also the ASCII digit `0`, with which a PEM file may begin. So the
    // first element inside is checked too: in PKCS12 it is the version number.
    let first_inside = Reader::new(bytes).enter(der::SEQUENCE).ok().and_then(|inner| inner.peek());
    if first_inside == Some(der::INTEGER) {
        return pkcs12::read(bytes, password);
    }

    pem::read(bytes, password).unwrap_or_else(|| match (bytes, first_inside) {
        ([], _) => Err(StoreError::Empty),
        _ if Certificate::from_der(bytes).is_ok() => Err(StoreError::BareCertificate),
        (_, Some(der::SEQUENCE)) => bcfks::read(bytes, password),
        ([der::SEQUENCE, ..], _) => Err(StoreError::Damaged(expected.unwrap_or(StoreType::Pkcs12))),
        _ => Err(StoreError::Unknown(expected)),
    })
}
