//! Key store and trust store errors, with remedies. The caller adds the file name and the option.

use crate::StoreType;
use crate::der::Malformed;
use std::fmt;

/// Why a store cannot be read. The text has cause and remedy, and never a part of a key or
/// password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// There are no bytes.
    Empty,
    /// No format begins like this. The type is the one that the file's name or an option says.
    Unknown(Option<StoreType>),
    /// The file ends too early, or its structure is broken.
    Damaged(StoreType),
    /// The checksum or the padding is wrong, which a wrong password looks like.
    WrongPassword(StoreType),
    /// A key is encrypted, and there is no password.
    PasswordMissing,
    /// The key with this alias has a different password than its store.
    KeyPassword(String),
    /// A BCFKS store that is protected by a signature and not by its password.
    Bcfks,
    /// A JCEKS store that has secret keys.
    Jceks,
    /// One certificate without a store around it.
    BareCertificate,
    /// A PEM key with `Proc-Type: 4,ENCRYPTED`.
    OldEncryption,
    /// An algorithm that is not implemented, by name or by object identifier.
    Algorithm(String),
    /// Deriving the key from the password would take too long.
    TooManyIterations(u32),
    /// A certificate that cannot be read; the text is its alias or place.
    Certificate(String),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => write!(f, "the file is empty; copy the store again"),
            Self::Unknown(Some(expected)) => {
                write!(
                    f,
                    "the file is not a {expected} store or in any other supported format; use JKS, \
                     PKCS12 or PEM"
                )
            }
            Self::Unknown(None) => write!(f, "the format is unknown; use JKS, PKCS12 or PEM"),
            Self::Damaged(kind) => {
                write!(f, "the {kind} store is corrupt or truncated; copy or create it again")
            }
            Self::WrongPassword(kind) => {
                write!(
                    f,
                    "wrong password for this {kind} store; correct the store's password option"
                )
            }
            Self::PasswordMissing => {
                write!(f, "the private key is encrypted; set the store's password option")
            }
            Self::KeyPassword(alias) => write!(
                f,
                "cannot decrypt key {alias:?} with the store password; give the key the same \
                 password, for example with keytool -keypasswd"
            ),
            Self::Bcfks => write!(
                f,
                "signed BCFKS stores are not supported; protect the store with a password only, or \
                 convert it to PKCS12"
            ),
            Self::Jceks => write!(
                f,
                "secret keys in JCEKS stores are not supported; convert this one with keytool \
                 -importkeystore -srcstoretype JCEKS -deststoretype PKCS12"
            ),
            Self::BareCertificate => {
                write!(
                    f,
                    "the file is a DER certificate, not a key store or trust store; convert it \
                     with openssl x509 -inform der -out FILE.pem"
                )
            }
            Self::OldEncryption => write!(
                f,
                "the private key uses legacy PEM encryption, which is not supported; convert it to \
                 PKCS#8 with openssl pkcs8 -topk8 -in FILE -out NEW_FILE"
            ),
            Self::Algorithm(name) => write!(
                f,
                "the store uses {name}, which is not supported; convert it with keytool \
                 -importkeystore or openssl pkcs8 -topk8 -v2 aes-256-cbc"
            ),
            Self::TooManyIterations(count) => write!(
                f,
                "the store uses {count} key derivation iterations, more than the limit of {}; \
                 recreate it with fewer",
                crate::pbe::MAX_ITERATIONS
            ),
            Self::Certificate(which) => {
                write!(f, "the certificate {which:?} cannot be read; replace it")
            }
        }
    }
}

/// Returns a function for `map_err` that reports malformed data as a corrupt store of this type.
pub(crate) fn corrupt(kind: StoreType) -> impl Fn(Malformed) -> StoreError + Copy {
    move |Malformed| StoreError::Damaged(kind)
}
