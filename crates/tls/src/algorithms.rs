//! Signatures that are checked: on certificates and in handshakes. ring knows the usual ones, and
//! Java takes more.

use oxkeeper_keystore::Certificate;
use rustls::SignatureScheme;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm as Algorithm, alg_id,
};
use sha2::digest::{Digest, FixedOutputReset, const_oid::AssociatedOid};
use sha2::{Sha256, Sha384, Sha512};
use std::sync::LazyLock;
use webpki::ring;

/// Keys may have as many bits as in Java and ring.
const SHORTEST_RSA: usize = 1024;
const LONGEST_RSA: usize = 8192;
/// ring takes no shorter keys.
const SHORTEST_OF_RING: usize = 2048;

/// `rsaEncryption` is a key for everything, and this one for RSA-PSS alone.
const KEY_FOR_PSS: AlgorithmIdentifier = AlgorithmIdentifier::from_slice(PSS);
const PSS: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 10];
const MGF1: &[u8] = &[0x06, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 8];
/// Salts of this length are not written down.
const DEFAULT_SALT: usize = 20;

#[derive(Clone, Copy, Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn length(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }

    fn of(self, message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(message).to_vec(),
            Self::Sha384 => Sha384::digest(message).to_vec(),
            Self::Sha512 => Sha512::digest(message).to_vec(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

/// ECDSA with a curve and a hash that ring does not combine.
#[derive(Debug)]
struct Elliptic(Curve, Hash);

impl Algorithm for Elliptic {
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }

    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        use p256::ecdsa::signature::hazmat::PrehashVerifier;
        macro_rules! verify {
            ($curve:ident, $hash:expr) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(key).and_then(|key| {
                    key.verify_prehash(&$hash, &$curve::ecdsa::Signature::from_der(signature)?)
                })
            };
        }
        let hash = self.1.of(message);
        match self.0 {
            Curve::P256 => verify!(p256, hash),
            Curve::P384 => verify!(p384, hash),
            // The crate takes no hash that is shorter than half a coordinate. The number stays the
            // same.
            Curve::P521 => verify!(p521, [vec![0; 66 - hash.len()], hash].concat()),
        }
        .map_err(|_| InvalidSignature)
    }
}

/// RSA as ring has it, and with shorter keys.
#[derive(Debug)]
struct Rsa {
    of_ring: &'static dyn Algorithm,
    hash: Hash,
    is_pss: bool,
}

impl Algorithm for Rsa {
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.of_ring.signature_alg_id()
    }

    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        use rsa::traits::PublicKeyParts;
        let short = rsa_key(key)?;
        if short.n().bits() >= SHORTEST_OF_RING {
            return self.of_ring.verify_signature(key, message, signature);
        }
        verify_rsa(short, self.hash, self.is_pss.then(|| self.hash.length()), message, signature)
    }
}

/// RSA-PSS as certificates describe it: with a salt of any length, and with keys for it alone.
#[derive(Debug)]
struct Pss {
    key: AlgorithmIdentifier,
    signature: AlgorithmIdentifier,
    hash: Hash,
    salt: usize,
}

impl Algorithm for Pss {
    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.key
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.signature
    }

    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        verify_rsa(rsa_key(key)?, self.hash, Some(self.salt), message, signature)
    }
}

fn rsa_key(key: &[u8]) -> Result<rsa::RsaPublicKey, InvalidSignature> {
    use rsa::{BigUint, traits::PublicKeyParts};
    let key = rsa::pkcs1::RsaPublicKey::try_from(key).map_err(|_| InvalidSignature)?;
    let number = |digits: rsa::pkcs1::UintRef<'_>| BigUint::from_bytes_be(digits.as_bytes());
    let key = rsa::RsaPublicKey::new_with_max_size(
        number(key.modulus),
        number(key.public_exponent),
        LONGEST_RSA,
    );
    key.ok().filter(|key| key.n().bits() >= SHORTEST_RSA).ok_or(InvalidSignature)
}

/// PSS with a salt of this length, or else PKCS #1 1.5.
fn verify_rsa(
    key: rsa::RsaPublicKey,
    hash: Hash,
    salt: Option<usize>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), InvalidSignature> {
    fn verify<D: Digest + AssociatedOid + FixedOutputReset>(
        key: rsa::RsaPublicKey,
        salt: Option<usize>,
        message: &[u8],
        signature: &[u8],
    ) -> rsa::signature::Result<()> {
        use rsa::signature::Verifier;
        match salt {
            Some(salt) => rsa::pss::VerifyingKey::<D>::new_with_salt_len(key, salt)
                .verify(message, &signature.try_into()?),
            None => {
                rsa::pkcs1v15::VerifyingKey::<D>::new(key).verify(message, &signature.try_into()?)
            }
        }
    }
    match hash {
        Hash::Sha256 => verify::<Sha256>(key, salt, message, signature),
        Hash::Sha384 => verify::<Sha384>(key, salt, message, signature),
        Hash::Sha512 => verify::<Sha512>(key, salt, message, signature),
    }
    .map_err(|_| InvalidSignature)
}

macro_rules! rsa {
    ($name:ident, $hash:ident, $is_pss:literal) => {
        &Rsa { of_ring: ring::$name, hash: Hash::$hash, is_pss: $is_pss }
    };
}

static P256_SHA512: &dyn Algorithm = &Elliptic(Curve::P256, Hash::Sha512);
static P384_SHA512: &dyn Algorithm = &Elliptic(Curve::P384, Hash::Sha512);
static P521_SHA256: &dyn Algorithm = &Elliptic(Curve::P521, Hash::Sha256);
static P521_SHA384: &dyn Algorithm = &Elliptic(Curve::P521, Hash::Sha384);
static P521_SHA512: &dyn Algorithm = &Elliptic(Curve::P521, Hash::Sha512);
static PKCS1_SHA256: &dyn Algorithm = rsa!(RSA_PKCS1_2048_8192_SHA256, Sha256, false);
static PKCS1_SHA384: &dyn Algorithm = rsa!(RSA_PKCS1_2048_8192_SHA384, Sha384, false);
static PKCS1_SHA512: &dyn Algorithm = rsa!(RSA_PKCS1_2048_8192_SHA512, Sha512, false);
static PSS_SHA256: &dyn Algorithm = rsa!(RSA_PSS_2048_8192_SHA256_LEGACY_KEY, Sha256, true);
static PSS_SHA384: &dyn Algorithm = rsa!(RSA_PSS_2048_8192_SHA384_LEGACY_KEY, Sha384, true);
static PSS_SHA512: &dyn Algorithm = rsa!(RSA_PSS_2048_8192_SHA512_LEGACY_KEY, Sha512, true);

/// For certificates, the most frequent first. Those of RSA-PSS follow.
static USUAL: [&dyn Algorithm; 19] = [
    PKCS1_SHA256,
    ring::ECDSA_P256_SHA256,
    ring::ECDSA_P384_SHA384,
    PKCS1_SHA384,
    PKCS1_SHA512,
    ring::ED25519,
    ring::ECDSA_P256_SHA384,
    ring::ECDSA_P384_SHA256,
    P256_SHA512,
    P384_SHA512,
    P521_SHA256,
    P521_SHA384,
    P521_SHA512,
    rsa!(RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS, Sha256, false),
    rsa!(RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS, Sha384, false),
    rsa!(RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS, Sha512, false),
    PSS_SHA256,
    PSS_SHA384,
    PSS_SHA512,
];

/// For handshakes, the best first. TLS 1.3 takes the first algorithm of a scheme, and in TLS 1.2 a
/// scheme says nothing about the curve.
static SCHEMES: [(SignatureScheme, &[&dyn Algorithm]); 10] = [
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        &[ring::ECDSA_P384_SHA384, ring::ECDSA_P256_SHA384, P521_SHA384],
    ),
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        &[ring::ECDSA_P256_SHA256, ring::ECDSA_P384_SHA256, P521_SHA256],
    ),
    (SignatureScheme::ECDSA_NISTP521_SHA512, &[P521_SHA512, P384_SHA512, P256_SHA512]),
    (SignatureScheme::ED25519, &[ring::ED25519]),
    (SignatureScheme::RSA_PSS_SHA512, &[PSS_SHA512]),
    (SignatureScheme::RSA_PSS_SHA384, &[PSS_SHA384]),
    (SignatureScheme::RSA_PSS_SHA256, &[PSS_SHA256]),
    (SignatureScheme::RSA_PKCS1_SHA512, &[PKCS1_SHA512]),
    (SignatureScheme::RSA_PKCS1_SHA384, &[PKCS1_SHA384]),
    (SignatureScheme::RSA_PKCS1_SHA256, &[PKCS1_SHA256]),
];

static ALL: LazyLock<Vec<&dyn Algorithm>> = LazyLock::new(|| [&USUAL[..], &every_pss()].concat());

/// What is checked, on all kinds of ports and links.
pub(crate) fn supported() -> WebPkiSupportedAlgorithms {
    WebPkiSupportedAlgorithms { all: &ALL, mapping: &SCHEMES }
}

/// Whether the signature on a certificate can be checked.
pub(crate) fn can_check(certificate: &Certificate) -> bool {
    ALL.iter().any(|known| *known.signature_alg_id() == *certificate.signature_algorithm())
}

/// Whether signatures by the key of a certificate can be checked.
pub(crate) fn can_check_key_of(certificate: &Certificate) -> bool {
    ALL.iter().any(|known| *known.public_key_alg_id() == *certificate.key_algorithm())
}

/// The library compares descriptions byte by byte, so there is one for each length of a salt: that
/// of the hash, the default, none, and the longest for a key, which OpenSSL takes.
fn every_pss() -> Vec<&'static dyn Algorithm> {
    let mut found: Vec<&dyn Algorithm> = Vec::new();
    for hash in [Hash::Sha256, Hash::Sha384, Hash::Sha512] {
        let longest = (SHORTEST_RSA..=LONGEST_RSA)
            .step_by(512)
            .filter_map(|bits| (bits / 8).checked_sub(hash.length() + 2));
        for salt in [hash.length(), DEFAULT_SALT, 0].into_iter().chain(longest) {
            for has_null in [true, false] {
                let signature =
                    AlgorithmIdentifier::from_slice(described(hash, salt, has_null).leak());
                for key in [alg_id::RSA_ENCRYPTION, KEY_FOR_PSS] {
                    found.push(Box::leak(Box::new(Pss { key, signature, hash, salt })));
                }
            }
        }
    }
    found
}

/// How a certificate describes RSA-PSS. Hashes have a parameter without a value, or none.
fn described(hash: Hash, salt: usize, has_null: bool) -> Vec<u8> {
    // All of it is short.
    let element = |tag: u8, parts: &[&[u8]]| {
        let body = parts.concat();
        [&[tag, body.len() as u8], &body[..]].concat()
    };
    let last = match hash {
        Hash::Sha256 => 1,
        Hash::Sha384 => 2,
        Hash::Sha512 => 3,
    };
    let null: &[u8] = if has_null { &[5, 0] } else { &[] };
    let hash = element(0x30, &[&[0x06, 9, 0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, last], null]);
    let mask = element(0x30, &[MGF1, &hash]);
    // Numbers have no zeros in front, except before a bit that would make them negative.
    let digits = (salt as u16).to_be_bytes();
    let digits = if salt < 0x80 { &digits[1..] } else { &digits };
    let salt =
        if salt == DEFAULT_SALT { Vec::new() } else { element(0xa2, &[&element(0x02, &[digits])]) };
    [PSS, &element(0x30, &[&element(0xa0, &[&hash]), &element(0xa1, &[&mask]), &salt])].concat()
}
