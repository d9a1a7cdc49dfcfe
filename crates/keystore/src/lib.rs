//! Key and trust stores: what operators have made with keytool and OpenSSL, read from bytes.
//!
//! Pure. [`read`] recognises the format by its first bytes, since Java does not mind a wrong
//! extension either. Whether certificates are valid, and which files are read when, is for the
//! crate `tls`.

#![forbid(unsafe_code)]

mod algorithm;
mod certificate;
mod der;
mod error;
mod host;
mod jks;
mod key;
mod name;
mod pbe;
mod pem;
mod pkcs12;
mod usage;

pub use algorithm::algorithm_name;
pub use certificate::{Certificate, NoCertificate};
pub use error::StoreError;
pub use key::PrivateKey;
pub use name::is_name;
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
    /// Bouncy Castle's format, which is refused.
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
    /// Private keys in the file's order.
    pub keys: Vec<KeyEntry>,
    /// Certificates that the store declares as trusted: of PEM files all, of others those that
    /// `keytool -importcert` has put in.
    pub trusted: Vec<Certificate>,
    /// There is a password, and the key is not encrypted. Java refuses such PEM files.
    pub has_needless_password: bool,
}

/// A private key and who it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEntry {
    /// Its name in the store.
    pub alias: String,
    /// The key.
    pub key: PrivateKey,
    /// Its certificate, then those of the authorities. Empty if the store has none.
    pub chain: Vec<Certificate>,
}

/// Reads a store. The password opens the store and its keys, as in Java; empty means none.
///
/// `expected` is what an option or the file's name says. It only makes the error clearer: the bytes
/// decide.
pub fn read(
    bytes: &[u8],
    password: &str,
    expected: Option<StoreType>,
) -> Result<Contents, StoreError> {
    match bytes {
        [] => Err(StoreError::Empty),
        _ if bytes.starts_with(&jks::MAGIC) => jks::read(bytes, password),
        [0xce, 0xce, 0xce, 0xce, ..] => Err(StoreError::Jceks),
        [der::SEQUENCE, ..] => {
            match Reader::new(bytes).inside(der::SEQUENCE).map(|inner| inner.peek()) {
                Ok(Some(der::INTEGER)) => pkcs12::read(bytes, password),
                Ok(Some(der::SEQUENCE)) if Certificate::from_der(bytes).is_ok() => {
                    Err(StoreError::BareCertificate)
                }
                Ok(Some(der::SEQUENCE)) => Err(StoreError::Bcfks),
                _ => Err(StoreError::Damaged(StoreType::Pkcs12)),
            }
        }
        _ if bytes.windows(11).any(|part| part == b"-----BEGIN ") => pem::read(bytes, password),
        _ => Err(StoreError::Unknown(expected)),
    }
}
