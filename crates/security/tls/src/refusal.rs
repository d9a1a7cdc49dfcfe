//! The reasons for rejecting a peer's certificate, with their log messages and remedies.

use crate::error::SUPPORTED_KEYS_HINT;
use oxkeeper_keystore::{Certificate, algorithm_name};
use rustls::{CertificateError, Error, OtherError};
use std::sync::Arc;

/// Reasons for which rustls has no error. Each `String` is the subject of the certificate at fault,
/// unless it is named otherwise.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// `extendedKeyUsage` has other purposes; the text is the missing one.
    #[error(
        "the peer's certificate has the wrong extended key usage; reissue it with \
         extendedKeyUsage={0}, or without this extension"
    )]
    Purpose(&'static str),
    /// `keyUsage` without `digitalSignature`.
    #[error(
        "the key usage of the peer's certificate does not permit signing, which TLS requires; \
         reissue it with keyUsage=digitalSignature"
    )]
    NoSignatures,
    /// An issuer that is not a CA.
    #[error(
        "an issuer of the peer's certificate is not a valid CA; it needs basicConstraints=CA:TRUE, \
         and keyCertSign if it has a keyUsage extension"
    )]
    IssuerNotCa,
    #[error(
        "the key of {subject:?} in the peer's chain is too short or not supported ({algorithm}); \
         {SUPPORTED_KEYS_HINT}"
    )]
    Key { subject: String, algorithm: String },
    #[error(
        "the peer's certificate {subject:?} is signed with {algorithm}, which is not supported; \
         reissue it with SHA-256"
    )]
    Algorithm { subject: String, algorithm: String },
    #[error(
        "the peer's certificate {0:?} is not signed by a CA in the trust store: a CA has the \
         issuer's name, but its key does not verify the signature"
    )]
    Signature(String),
    /// Another rule of RFC 5280 is violated. The second field is AWS-LC's description of it.
    #[error(
        "X.509 path validation of the peer's chain failed at {0:?} ({1}); check the extensions of \
         this certificate and of its issuers"
    )]
    Rule(String, &'static str),
    /// Revocation lists are in use, and none is by this issuer.
    #[error(
        "no CRL is signed by {0:?}, the issuer of the peer's certificate; add one, even an empty \
         one, to the revocationList.location file"
    )]
    NoRevocationList(String),
    /// This issuer has CRLs, but they do not cover the peer's certificate.
    #[error(
        "the peer's certificate is outside the scope (issuingDistributionPoint) of the CRLs of \
         {0:?}; add the CRL from the certificate's distribution point to the \
         revocationList.location file"
    )]
    OutsideCrlScope(String),
    #[error("the peer has sent more than {0} certificates; shorten its chain")]
    TooManyCertificates(usize),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// Whether AWS-LC supports the signature algorithm of a certificate. The result only selects the
/// text of a warning or error; AWS-LC itself decides whether a signature is accepted.
pub(crate) fn is_supported_signature(certificate: &Certificate) -> bool {
    let name = algorithm_name(certificate.signature_algorithm());
    name.contains("SHA-") && !name.starts_with("DSA")
        || ["RSA-PSS", "Ed25519"].contains(&name.as_str())
}
