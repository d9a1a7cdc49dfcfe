//! Parses key stores and trust stores in JKS, JCEKS, PKCS12, BCFKS and PEM format.
//!
//! Pure. [`read`] recognises the format by its first bytes, since Java does not mind a wrong
//! extension either. Whether certificates are valid, and which files are read when, is for the
//! crate `tls`.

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
    /// Sun's own format.
    Jks,
    /// Text with certificates and a key.
    Pem,
    /// The format of most programs.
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
    /// Certificates that the store declares as trusted: of PEM files all, of others those that
    /// `keytool -importcert` has put in.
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
    /// Why further keys cannot be used. Java opens a key only when it needs it.
    locked: Vec<StoreError>,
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
            Err(error) => self.locked.push(error),
        }
    }
}

/// Reads a key store. The password opens the store and its keys, as in Java; empty means none. Keys
/// that do not open are skipped if another one does.
///
/// `expected` is what an option or the file's name says. It only makes the error clearer: the bytes
/// decide.
pub fn read(
    bytes: &[u8],
    password: &str,
    expected: Option<StoreType>,
) -> Result<Contents, StoreError> {
    let ParsedStore { mut contents, mut locked } = parse(bytes, password, expected)?;
    if contents.keys.is_empty() && !locked.is_empty() {
        return Err(locked.remove(0));
    }
    contents.remarks.extend(locked.iter().map(|error| format!("skipping a key: {error}")));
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

    // The tag of a sequence is the digit 0, so text may begin with it, too.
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
