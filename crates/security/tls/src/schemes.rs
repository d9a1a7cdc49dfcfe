//! The signature schemes of handshakes, and which keys they are for. AWS-LC signs and verifies.
//!
//! The helpers of rustls are not used, since they refuse certificates of version 1, RSA keys below
//! 2048 bits and keys of the type RSA-PSS.

use oxkeeper_x509::Hash::{Sha256, Sha384, Sha512};
use oxkeeper_x509::{KeyKind, PrivateKey, PublicKey, SignatureMethod};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, ProtocolVersion, SignatureAlgorithm, SignatureScheme as Scheme};
use std::fmt;
use std::sync::Arc;

/// Java refuses shorter RSA keys.
const MIN_BITS: u32 = 1024;

/// The schemes that we offer and accept, each with the key type that it requires and the way it
/// signs. Our own key uses the first one that fits it and that the peer has offered.
const SCHEMES: [(Scheme, KeyKind, SignatureMethod); 13] = [
    (Scheme::ECDSA_NISTP256_SHA256, KeyKind::P256, SignatureMethod::Hashed(Sha256)),
    (Scheme::ECDSA_NISTP384_SHA384, KeyKind::P384, SignatureMethod::Hashed(Sha384)),
    (Scheme::ECDSA_NISTP521_SHA512, KeyKind::P521, SignatureMethod::Hashed(Sha512)),
    (Scheme::ED25519, KeyKind::Ed25519, SignatureMethod::Pure),
    (Scheme::RSA_PSS_SHA256, KeyKind::Rsa, SignatureMethod::Pss(Sha256)),
    (Scheme::RSA_PSS_SHA384, KeyKind::Rsa, SignatureMethod::Pss(Sha384)),
    (Scheme::RSA_PSS_SHA512, KeyKind::Rsa, SignatureMethod::Pss(Sha512)),
    // `rsa_pss_pss_*`. rustls has no names for these, and allows them in TLS 1.3 only.
    (Scheme::Unknown(0x0809), KeyKind::RsaPss, SignatureMethod::Pss(Sha256)),
    (Scheme::Unknown(0x080a), KeyKind::RsaPss, SignatureMethod::Pss(Sha384)),
    (Scheme::Unknown(0x080b), KeyKind::RsaPss, SignatureMethod::Pss(Sha512)),
    (Scheme::RSA_PKCS1_SHA256, KeyKind::Rsa, SignatureMethod::Hashed(Sha256)),
    (Scheme::RSA_PKCS1_SHA384, KeyKind::Rsa, SignatureMethod::Hashed(Sha384)),
    (Scheme::RSA_PKCS1_SHA512, KeyKind::Rsa, SignatureMethod::Hashed(Sha512)),
];

pub(crate) fn offered() -> Vec<Scheme> {
    SCHEMES.iter().map(|(scheme, ..)| *scheme).collect()
}

/// Whether a certificate of a chain may have this key.
pub(crate) fn is_supported(key: &PublicKey) -> bool {
    match key.kind() {
        KeyKind::Rsa | KeyKind::RsaPss => key.bits() >= MIN_BITS,
        KeyKind::P256 | KeyKind::P384 | KeyKind::P521 | KeyKind::Ed25519 => true,
        KeyKind::Other => false,
    }
}

/// Returns how a peer's key signs in this scheme. `None` if the scheme was not offered, or is not
/// for this key or version.
pub(crate) fn method(
    scheme: Scheme,
    key: KeyKind,
    version: ProtocolVersion,
) -> Option<SignatureMethod> {
    let &(_, kind, method) = SCHEMES.iter().find(|(known, ..)| *known == scheme)?;
    let is_curve = |kind| matches!(kind, KeyKind::P256 | KeyKind::P384 | KeyKind::P521);
    let fits = if version == ProtocolVersion::TLSv1_2 {
        // In TLS 1.2, an ECDSA scheme fixes only the hash, so the key may be on any curve.
        kind == key || is_curve(kind) && is_curve(key)
    } else {
        // TLS 1.3 forbids RSA PKCS #1 v1.5 signatures in the handshake.
        kind == key && !matches!((kind, method), (KeyKind::Rsa, SignatureMethod::Hashed(_)))
    };
    fits.then_some(method)
}

/// Our own key, as rustls uses it.
pub(crate) struct LocalSigningKey {
    key: Arc<PrivateKey>,
    /// The schemes with which this key can sign, in the order of preference.
    schemes: Vec<(Scheme, SignatureMethod)>,
}

impl LocalSigningKey {
    /// Returns `None` if the key cannot sign a handshake.
    pub(crate) fn new(key: PrivateKey) -> Option<Self> {
        let key_kind = key.public().kind();
        // An RSA-PSS key may be restricted to one hash, and a short RSA key is too small for
        // SHA-512 with its salt. For such keys, a trial signature shows which schemes work.
        let is_limited =
            key_kind == KeyKind::RsaPss || key_kind == KeyKind::Rsa && key.public().bits() < 2048;

        let schemes: Vec<_> = SCHEMES
            .iter()
            .filter(|(_, kind, method)| {
                *kind == key_kind && (!is_limited || key.sign(*method, b"").is_some())
            })
            .map(|&(scheme, _, method)| (scheme, method))
            .collect();

        (is_supported(key.public()) && !schemes.is_empty())
            .then(|| Self { key: Arc::new(key), schemes })
    }

    pub(crate) fn public(&self) -> &PublicKey {
        self.key.public()
    }
}

impl SigningKey for LocalSigningKey {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        let &(scheme, method) = self.schemes.iter().find(|(scheme, _)| offered.contains(scheme))?;
        Some(Box::new(SchemeSigner { key: Arc::clone(&self.key), scheme, method }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.public().kind() {
            KeyKind::Rsa | KeyKind::RsaPss => SignatureAlgorithm::RSA,
            KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
            _ => SignatureAlgorithm::ECDSA,
        }
    }
}

impl fmt::Debug for LocalSigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.public().kind().fmt(f)
    }
}

struct SchemeSigner {
    key: Arc<PrivateKey>,
    scheme: Scheme,
    method: SignatureMethod,
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = self.key.sign(self.method, message);
        signature
            .ok_or_else(|| Error::General(format!("the private key cannot sign with {self:?}")))
    }

    fn scheme(&self) -> Scheme {
        self.scheme
    }
}

impl fmt::Debug for SchemeSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.scheme.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signature_scheme_must_be_offered_and_match_key_and_version() {
        for (scheme, key, in_older, in_newer) in [
            (Scheme::ECDSA_NISTP256_SHA256, KeyKind::P256, true, true),
            (Scheme::ECDSA_NISTP256_SHA256, KeyKind::P384, true, false),
            (Scheme::ECDSA_NISTP256_SHA256, KeyKind::Rsa, false, false),
            (Scheme::ECDSA_NISTP256_SHA256, KeyKind::Other, false, false),
            (Scheme::ECDSA_SHA1_Legacy, KeyKind::P256, false, false),
            (Scheme::RSA_PKCS1_SHA1, KeyKind::Rsa, false, false),
            (Scheme::RSA_PKCS1_SHA256, KeyKind::Rsa, true, false),
            (Scheme::RSA_PSS_SHA256, KeyKind::Rsa, true, true),
            (Scheme::RSA_PSS_SHA256, KeyKind::RsaPss, false, false),
            (Scheme::Unknown(0x0809), KeyKind::Rsa, false, false),
        ] {
            let found = [ProtocolVersion::TLSv1_2, ProtocolVersion::TLSv1_3]
                .map(|version| method(scheme, key, version).is_some());
            assert_eq!(found, [in_older, in_newer], "{scheme:?} {key:?}");
        }
    }
}
