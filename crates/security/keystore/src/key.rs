//! Converts private keys from their various encodings to the one that the `tls` crate loads.

use crate::Certificate;
use crate::der::{self, Malformed, Reader};
use std::fmt;

// Encoded object identifiers: `rsaEncryption`, `id-ecPublicKey`, and three named curves.
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];
const ELLIPTIC: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const P384: &[u8] = &[0x2b, 0x81, 0x04, 0x00, 0x22];
const P521: &[u8] = &[0x2b, 0x81, 0x04, 0x00, 0x23];
const VERSION_0: &[u8] = &[der::INTEGER, 1, 0];

/// A private key. Its `Debug` form shows nothing of it.
#[derive(Clone, PartialEq, Eq)]
pub struct PrivateKey {
    der: Vec<u8>,
}

impl PrivateKey {
    /// Returns the key as an unencrypted `PrivateKeyInfo` (PKCS#8). An elliptic curve key includes
    /// its public key.
    pub fn pkcs8(&self) -> &[u8] {
        &self.der
    }

    /// Whether the certificate contains the public key of this private key. The result is also
    /// false if the private key does not include its public key, because that is not computed here.
    pub(crate) fn belongs_to(&self, certificate: &Certificate) -> bool {
        let compare = || -> Result<bool, Malformed> {
            let mut public = Reader::new(&certificate.public_key).enter(der::SEQUENCE)?;
            let _algorithm = public.next()?;
            let public = public.expect(der::BIT_STRING)?;

            let mut info = Reader::new(&self.der).enter(der::SEQUENCE)?;
            let _version = info.number()?;
            let is_elliptic = info.enter(der::SEQUENCE)?.expect(der::OID)? == ELLIPTIC;
            let key = info.expect(der::OCTET_STRING)?;
            if !is_elliptic {
                // In a private key, the modulus follows the version. In a public key it comes
                // first, after the byte that counts the unused bits of the `BIT STRING`.
                return Ok(modulus(key, 1)? == modulus(public.get(1..).ok_or(Malformed)?, 0)?);
            }

            let mut key = Reader::new(key).enter(der::SEQUENCE)?;
            let _version = key.number()?;
            let _private_key = key.next()?;
            Ok(key.enter(der::CONTEXT_1)?.expect(der::BIT_STRING)? == public)
        };
        compare() == Ok(true)
    }

    /// Parses a PKCS#8 key. Java omits the public key from elliptic curve keys, but TLS libraries
    /// require it, so it is copied from the certificate `leaf`.
    pub(crate) fn from_pkcs8(bytes: &[u8], leaf: Option<&Certificate>) -> Result<Self, Malformed> {
        let mut info = Reader::new(bytes).enter(der::SEQUENCE)?;
        let _version = info.number()?;
        let algorithm = info.next()?;
        let key = info.octets()?;

        let mut parameters = Reader::new(algorithm.body);
        match parameters.expect(der::OID)? {
            ELLIPTIC => {}
            // Rebuild the PKCS#8 wrapper in its standard form, because Windows adds attributes to
            // it and some programs omit the algorithm's parameters.
            RSA => return Self::from_pkcs1(&key),
            _ => return Ok(Self { der: bytes.to_vec() }),
        }

        // A curve that is given by parameters instead of a name is passed on, and TLS refuses it.
        let Some(curve) = parameters.optional(der::OID)? else {
            return Ok(Self { der: bytes.to_vec() });
        };
        Self::from_elliptic(&key, Some(curve), leaf)
    }

    /// From PKCS#1: `BEGIN RSA PRIVATE KEY`.
    pub(crate) fn from_pkcs1(bytes: &[u8]) -> Result<Self, Malformed> {
        // This only checks that the bytes have the structure of an RSA private key.
        modulus(bytes, 1)?;
        let parameters = [der::NULL, 0];
        let algorithm =
            der::element(der::SEQUENCE, &[&der::element(der::OID, &[RSA]), &parameters]);
        Ok(Self::from_parts(&algorithm, bytes))
    }

    /// From SEC 1: `BEGIN EC PRIVATE KEY`.
    pub(crate) fn from_sec1(bytes: &[u8], leaf: Option<&Certificate>) -> Result<Self, Malformed> {
        Self::from_elliptic(bytes, None, leaf)
    }

    /// Converts an `ECPrivateKey` (SEC 1) to PKCS#8. `curve` comes from the enclosing PKCS#8
    /// structure, if any, and takes precedence over the curve in the key.
    fn from_elliptic(
        bytes: &[u8],
        curve: Option<&[u8]>,
        leaf: Option<&Certificate>,
    ) -> Result<Self, Malformed> {
        let mut key = Reader::new(bytes).enter(der::SEQUENCE)?;
        key.number()?;
        let secret = key.octets()?;
        let own_curve = key
            .optional(der::CONTEXT_0)?
            .map(|name| Reader::new(name).expect(der::OID))
            .transpose()?;
        let own_public = key
            .optional(der::CONTEXT_1)?
            .map(|name| Reader::new(name).expect(der::BIT_STRING))
            .transpose()?;

        let curve = curve.or(own_curve).ok_or(Malformed)?;
        let public = own_public.or_else(|| leaf.and_then(public_point));
        let secret = padded(&secret, curve);

        let public = public
            .map(|point| der::element(der::CONTEXT_1, &[&der::element(der::BIT_STRING, &[point])]));
        let version = [der::INTEGER, 1, 1];
        let key = der::element(
            der::SEQUENCE,
            &[&version, &der::element(der::OCTET_STRING, &[&secret]), &public.unwrap_or_default()],
        );
        let algorithm = der::element(
            der::SEQUENCE,
            &[&der::element(der::OID, &[ELLIPTIC]), &der::element(der::OID, &[curve])],
        );
        Ok(Self::from_parts(&algorithm, &key))
    }

    /// Builds a `PrivateKeyInfo` from an `AlgorithmIdentifier` and the encoded key.
    fn from_parts(algorithm: &[u8], key: &[u8]) -> Self {
        let key = der::element(der::OCTET_STRING, &[key]);
        Self { der: der::element(der::SEQUENCE, &[VERSION_0, algorithm, &key]) }
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey(..)")
    }
}

/// Returns the modulus of an RSA key, which follows `skipped` other integers.
fn modulus(key: &[u8], skipped: usize) -> Result<&[u8], Malformed> {
    let mut numbers = Reader::new(key).enter(der::SEQUENCE)?;
    for _ in 0..skipped {
        numbers.expect(der::INTEGER)?;
    }
    numbers.expect(der::INTEGER)
}

/// Returns the public key of a certificate, if it is an elliptic curve point.
fn public_point(leaf: &Certificate) -> Option<&[u8]> {
    let mut info = Reader::new(&leaf.public_key).enter(der::SEQUENCE).ok()?;
    let name = info.enter(der::SEQUENCE).ok()?.expect(der::OID).ok()?;
    if name == ELLIPTIC { info.expect(der::BIT_STRING).ok() } else { None }
}

/// Pads a private scalar to the length of its curve. Some tools omit leading zeros, others add one.
fn padded(secret: &[u8], curve: &[u8]) -> Vec<u8> {
    let length = match curve {
        P256 => 32,
        P384 => 48,
        P521 => 66,
        _ => return secret.to_vec(),
    };
    let digits = &secret[secret.iter().take_while(|&&digit| digit == 0).count()..];
    let mut padded = vec![0; length.max(digits.len()) - digits.len()];
    padded.extend_from_slice(digits);
    padded
}
