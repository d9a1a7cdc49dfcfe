//! Why a peer's certificate is refused, in words for the log.

use crate::error::KEYS;
use oxkeeper_keystore::{Certificate, algorithm_name};
use rustls::{CertificateError, Error, OtherError};
use std::fmt;
use std::sync::Arc;

/// Reasons for which rustls has no error. Each `String` is the subject of the certificate at fault,
/// unless it is named otherwise.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// `extendedKeyUsage` has other purposes; the text is the missing one.
    Purpose(&'static str),
    /// `keyUsage` without `digitalSignature`.
    NoSignatures,
    /// An issuer that is no authority.
    NoAuthority,
    Key {
        subject: String,
        algorithm: String,
    },
    Algorithm {
        subject: String,
        algorithm: String,
    },
    Signature(String),
    /// Another rule of RFC 5280, in the library's words.
    Rule(String, &'static str),
    /// Revocation lists are in use, and none is by this issuer.
    NoRevocationList(String),
    /// This issuer has CRLs, but they do not cover the peer's certificate.
    OutsideCrlScope(String),
    TooManyCertificates(usize),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Purpose(missing) => write!(
                f,
                "the peer's certificate is for another purpose; issue it again with \
                 extendedKeyUsage={missing}, or without this extension"
            ),
            Self::NoSignatures => f.write_str(
                "the key of the peer's certificate may not sign, which TLS needs; issue it again \
                 with keyUsage=digitalSignature",
            ),
            Self::NoAuthority => f.write_str(
                "the peer's certificate has an issuer that may not sign certificates; it needs \
                 basicConstraints=CA:TRUE, and keyCertSign if it has the extension keyUsage",
            ),
            Self::Key { subject, algorithm } => write!(
                f,
                "the key of {subject:?} in the peer's chain is too short or not supported \
                 ({algorithm}); {KEYS}"
            ),
            Self::Algorithm { subject, algorithm } => write!(
                f,
                "the peer's certificate {subject:?} is signed with {algorithm}, which is not \
                 supported; issue it again with SHA-256"
            ),
            Self::Signature(subject) => write!(
                f,
                "the trust store has no authority that has signed the peer's certificate \
                 {subject:?}: one has the issuer's name, but the signature does not fit its key"
            ),
            Self::Rule(subject, rule) => write!(
                f,
                "the peer's chain breaks a rule of X.509 at {subject:?} ({rule}); check the \
                 extensions of this certificate and of its issuers"
            ),
            Self::NoRevocationList(issuer) => write!(
                f,
                "no revocation list is signed by {issuer:?}, the issuer of the peer's \
                 certificate; add one, even if it is empty, to the file of revocationList.location"
            ),
            Self::OutsideCrlScope(issuer) => write!(
                f,
                "the peer's certificate is outside the scope (issuingDistributionPoint) of the \
                 CRLs of {issuer:?}; add the CRL that the certificate names to the file of \
                 revocationList.location"
            ),
            Self::TooManyCertificates(most) => {
                write!(f, "the peer has sent more than {most} certificates; shorten its chain")
            }
        }
    }
}

impl std::error::Error for Refusal {}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Whether the library can check the signature on a certificate. This only chooses messages: the
/// library decides.
pub(crate) fn is_supported_signature(certificate: &Certificate) -> bool {
    let name = algorithm_name(certificate.signature_algorithm());
    name.contains("SHA-") && !name.starts_with("DSA")
        || ["RSA-PSS", "Ed25519"].contains(&name.as_str())
}
