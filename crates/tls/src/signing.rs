//! Own keys that sign handshakes: those of ring, and P-521.

use p521::ecdsa::{self, VerifyingKey, signature::Signer as _};
use p521::pkcs8::DecodePrivateKey;
use rustls::crypto::{KeyProvider, ring};
use rustls::pki_types::{PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use std::fmt;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct PrivateKeys;

impl KeyProvider for PrivateKeys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let secret = p521::SecretKey::from_pkcs8_der(key.secret_der()).ok();
        match secret.and_then(|secret| ecdsa::SigningKey::from_bytes(&secret.to_bytes()).ok()) {
            Some(secret) => Ok(Arc::new(P521(Arc::new(secret)))),
            None => ring::sign::any_supported_type(&key),
        }
    }
}

/// A key on the curve P-521, which TLS uses with SHA-512 alone.
#[derive(Clone)]
struct P521(Arc<ecdsa::SigningKey>);

impl fmt::Debug for P521 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P521(..)")
    }
}

impl SigningKey for P521 {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = VerifyingKey::from(&*self.0).to_encoded_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521 {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: ecdsa::Signature = self
            .0
            .try_sign(message)
            .map_err(|_| Error::General("P-521 does not sign".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
