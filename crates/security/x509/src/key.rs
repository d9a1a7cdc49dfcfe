//! Public and private keys that verify and create handshake signatures. Unlike the keys of
//! `aws-lc-rs`, they may be 1024-bit RSA keys or RSA-PSS keys.

use crate::owned::Owned;
use aws_lc_sys as lc;
use std::ffi::c_int;
use std::ptr;

/// The algorithm of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyKind {
    /// RSA with any padding.
    Rsa,
    /// RSA that may sign with PSS only.
    RsaPss,
    /// ECDSA on P-256.
    P256,
    /// ECDSA on P-384.
    P384,
    /// ECDSA on P-521.
    P521,
    /// Ed25519.
    Ed25519,
    /// Another algorithm or curve.
    Other,
}

/// A hash function of signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

/// How a key signs a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureMethod {
    /// ECDSA, or RSA with the padding of PKCS #1 1.5.
    Hashed(Hash),
    /// RSA-PSS with a salt as long as the hash.
    Pss(Hash),
    /// Ed25519, which takes the whole message.
    Pure,
}

/// The key of a certificate.
pub struct PublicKey(pub(crate) Owned<lc::EVP_PKEY>);

// SAFETY: a key is never changed, and the library lets threads sign and verify with one key at the
// same time.
unsafe impl Send for PublicKey {}
// SAFETY: as above.
unsafe impl Sync for PublicKey {}

/// `EVP_DigestSignInit` or `EVP_DigestVerifyInit`.
type Begin = unsafe extern "C" fn(
    *mut lc::EVP_MD_CTX,
    *mut *mut lc::EVP_PKEY_CTX,
    *const lc::EVP_MD,
    *mut lc::ENGINE,
    *mut lc::EVP_PKEY,
) -> c_int;

impl PublicKey {
    /// Returns the algorithm of the key.
    pub fn kind(&self) -> KeyKind {
        // SAFETY: the key is valid.
        match unsafe { lc::EVP_PKEY_id(self.0.as_ptr()) } {
            lc::EVP_PKEY_RSA => KeyKind::Rsa,
            lc::EVP_PKEY_RSA_PSS => KeyKind::RsaPss,
            lc::EVP_PKEY_ED25519 => KeyKind::Ed25519,
            lc::EVP_PKEY_EC => {
                // SAFETY: a decoded key of this type has an `EC_KEY` with a group.
                let curve = unsafe {
                    let key = lc::EVP_PKEY_get0_EC_KEY(self.0.as_ptr());
                    lc::EC_GROUP_get_curve_name(lc::EC_KEY_get0_group(key))
                };
                match curve {
                    lc::NID_X9_62_prime256v1 => KeyKind::P256,
                    lc::NID_secp384r1 => KeyKind::P384,
                    lc::NID_secp521r1 => KeyKind::P521,
                    _ => KeyKind::Other,
                }
            }
            _ => KeyKind::Other,
        }
    }

    /// Returns the key size in bits.
    pub fn bits(&self) -> u32 {
        // SAFETY: the key is valid.
        u32::try_from(unsafe { lc::EVP_PKEY_bits(self.0.as_ptr()) }).unwrap_or(0)
    }

    /// Whether the holder of the key has signed the message.
    #[must_use]
    pub fn verify(&self, method: SignatureMethod, message: &[u8], signature: &[u8]) -> bool {
        self.begin(lc::EVP_DigestVerifyInit, method).is_some_and(|context| {
            let length = signature.len();
            let signature = signature.as_ptr();
            // SAFETY: the context is set up for verifying, and the lengths are those of the slices.
            1 == unsafe {
                let message_start = message.as_ptr();
                lc::EVP_DigestVerify(
                    context.as_ptr(),
                    signature,
                    length,
                    message_start,
                    message.len(),
                )
            }
        })
    }

    /// Returns `None` if the key cannot be used with this method.
    fn begin(&self, begin: Begin, method: SignatureMethod) -> Option<Owned<lc::EVP_MD_CTX>> {
        // SAFETY: hash functions are static. The context is new and takes its own reference to the
        // key. `options` is a part of it, and is set if `begin` succeeds.
        unsafe {
            let hash = match method {
                SignatureMethod::Hashed(Hash::Sha256) | SignatureMethod::Pss(Hash::Sha256) => {
                    lc::EVP_sha256()
                }
                SignatureMethod::Hashed(Hash::Sha384) | SignatureMethod::Pss(Hash::Sha384) => {
                    lc::EVP_sha384()
                }
                SignatureMethod::Hashed(Hash::Sha512) | SignatureMethod::Pss(Hash::Sha512) => {
                    lc::EVP_sha512()
                }
                SignatureMethod::Pure => ptr::null(),
            };
            let context = Owned::new(lc::EVP_MD_CTX_new(), lc::EVP_MD_CTX_free)?;

            let mut options = ptr::null_mut();
            let engine = ptr::null_mut();
            let is_ready = begin(context.as_ptr(), &raw mut options, hash, engine, self.0.as_ptr())
                == 1
                && (!matches!(method, SignatureMethod::Pss(_))
                    || lc::EVP_PKEY_CTX_set_rsa_padding(options, lc::RSA_PKCS1_PSS_PADDING) == 1
                        && lc::EVP_PKEY_CTX_set_rsa_pss_saltlen(
                            options,
                            lc::RSA_PSS_SALTLEN_DIGEST,
                        ) == 1);
            is_ready.then_some(context)
        }
    }
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        // SAFETY: both keys are valid.
        unsafe { lc::EVP_PKEY_cmp(self.0.as_ptr(), other.0.as_ptr()) == 1 }
    }
}

/// A key that can sign.
pub struct PrivateKey(PublicKey);

impl PrivateKey {
    /// Decodes an unencrypted key in the format PKCS #8.
    pub fn from_pkcs8(der: &[u8]) -> Option<Self> {
        lc::init();
        let mut input = lc::CBS { data: der.as_ptr(), len: der.len() };
        // SAFETY: the function reads within `input`, and returns a new key or null.
        let key =
            unsafe { Owned::new(lc::EVP_parse_private_key(&raw mut input), lc::EVP_PKEY_free) };
        key.map(|key| Self(PublicKey(key)))
    }

    /// Returns the corresponding public key.
    pub fn public(&self) -> &PublicKey {
        &self.0
    }

    /// Returns `None` if the key cannot be used with this method.
    pub fn sign(&self, method: SignatureMethod, message: &[u8]) -> Option<Vec<u8>> {
        let context = self.0.begin(lc::EVP_DigestSignInit, method)?;
        // SAFETY: the key is valid.
        let mut length = usize::try_from(unsafe { lc::EVP_PKEY_size(self.0.0.as_ptr()) }).ok()?;
        let mut signature = vec![0; length];

        // SAFETY: the context is set up for signing, and the function writes at most `length`
        // bytes.
        let result = unsafe {
            let output = signature.as_mut_ptr();
            let input = message.as_ptr();
            lc::EVP_DigestSign(context.as_ptr(), output, &raw mut length, input, message.len())
        };

        signature.truncate(length);
        (result == 1).then_some(signature)
    }
}
