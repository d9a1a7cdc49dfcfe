//! Password-based decryption, key derivation and MACs for key stores, including legacy schemes.

use crate::der::{self, Malformed, Reader};
use crate::{StoreError, StoreType, oid};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyIvInit, StreamCipher};
use ccm::Ccm;
use ccm::aead::{self, Aead};
use ccm::consts::{U8, U12, U16};
use hmac::digest::Digest;
use hmac::digest::block_api::BlockSizeUser;
use hmac::{KeyInit, Mac, SimpleHmac};
use md5::Md5;
use rc4::Rc4;
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};

/// The maximum iteration count of a key derivation, which is Java's limit for PKCS12. Fuzzing uses
/// a lower limit, because a fuzzer would report such a slow derivation as a hang.
pub(crate) const MAX_ITERATIONS: u32 = if cfg!(fuzzing) { 2048 } else { 5_000_000 };

/// The maximum length of a derived key, in bytes. It bounds the work, because PBKDF2 runs all
/// iterations again for each block of output.
const MAX_KEY: u32 = 128;

// The purposes of a PKCS12 key derivation (RFC 7292, B.3).
const PURPOSE_KEY: u8 = 1;
const PURPOSE_IV: u8 = 2;
const PURPOSE_MAC: u8 = 3;

/// Why some bytes were not decrypted.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A MAC, the padding or the decrypted structure is wrong. Nearly always the password is wrong.
    Password,
    Malformed,
    Store(StoreError),
}

impl From<Malformed> for Failure {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Failure {
    pub(crate) fn into_store_error(self, kind: StoreType) -> StoreError {
        match self {
            Self::Password => StoreError::WrongPassword(kind),
            Self::Malformed => StoreError::Damaged(kind),
            Self::Store(error) => error,
        }
    }

    /// The error for a key in a store that the password has opened.
    pub(crate) fn into_key_error(self, kind: StoreType, alias: &str) -> StoreError {
        match self {
            Self::Password => StoreError::KeyPassword(alias.to_owned()),
            other => other.into_store_error(kind),
        }
    }
}

/// Names an algorithm that is not implemented.
fn unsupported(identifier: String) -> Failure {
    let name = match identifier.as_str() {
        oid::SCRYPT => "scrypt",
        oid::AES256_WRAP_PAD => "AES-KWP",
        oid::HMAC_SHA3_512 => "HMAC-SHA3-512",
        _ => return StoreError::Algorithm(identifier).into(),
    };
    StoreError::Algorithm(name.to_owned()).into()
}

/// A cipher. Its arguments are the key, the IV and the ciphertext.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Result<Vec<u8>, Failure>;

/// A password in the forms that go into keys.
pub(crate) struct Password {
    /// The bytes that PBES1 and PBES2 hash: UTF-8, except in BCFKS.
    text: Vec<u8>,
    /// The candidates for PKCS12's own schemes, which hash UTF-16BE with a terminating NUL. Some
    /// programs omit that NUL for the empty password, so the empty password has two candidates.
    /// Java tries both for each encrypted part of a file.
    wide: Vec<Vec<u8>>,
}

impl Password {
    pub(crate) fn new(text: &str) -> Self {
        let forms = [wide(text)].into_iter().chain(text.is_empty().then(Vec::new));
        Self { text: text.into(), wide: forms.collect() }
    }

    /// BCFKS derives each key from the password and the name of the key's purpose.
    pub(crate) fn for_purpose(text: &str, purpose: &str) -> Self {
        let password = if text.is_empty() { Vec::new() } else { wide(text) };
        Self { text: [password, wide(purpose)].concat(), wide: Vec::new() }
    }
}

/// Encodes a text as UTF-16BE with a terminating NUL.
fn wide(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect()
}

/// [`pkcs12_key`] with one hash function.
type Pkcs12Key = fn(u8, &[u8], &[u8], u32, usize) -> Vec<u8>;

/// A hash function, with what is built on it.
struct Hash {
    /// The object identifiers of the function and of its HMAC.
    names: [&'static str; 2],
    length: fn() -> usize,
    pbkdf2: fn(&[u8], &[u8], u32, usize) -> Vec<u8>,
    pkcs12_key: Pkcs12Key,
    verify_hmac: fn(&[u8], &[u8], &[u8]) -> bool,
}

static HASHES: [Hash; 7] = [
    Hash::new::<Sha1>([oid::SHA1, oid::HMAC_SHA1]),
    Hash::new::<Sha224>([oid::SHA224, oid::HMAC_SHA224]),
    Hash::new::<Sha256>([oid::SHA256, oid::HMAC_SHA256]),
    Hash::new::<Sha384>([oid::SHA384, oid::HMAC_SHA384]),
    Hash::new::<Sha512>([oid::SHA512, oid::HMAC_SHA512]),
    Hash::new::<Sha512_224>([oid::SHA512_224, oid::HMAC_SHA512_224]),
    Hash::new::<Sha512_256>([oid::SHA512_256, oid::HMAC_SHA512_256]),
];

impl Hash {
    const fn new<D: Digest + BlockSizeUser + Clone + Sync>(names: [&'static str; 2]) -> Self {
        Self {
            names,
            length: <D as Digest>::output_size,
            pbkdf2: pbkdf2_key::<D>,
            pkcs12_key: pkcs12_key::<D>,
            verify_hmac: verify_hmac::<D>,
        }
    }

    /// Returns the hash function that an `AlgorithmIdentifier` names, directly or by its HMAC.
    fn of(mut algorithm: Reader<'_>) -> Result<&'static Self, Failure> {
        let name = der::oid_text(algorithm.expect(der::OID)?)?;
        HASHES.iter().find(|hash| hash.names.contains(&&*name)).ok_or_else(|| unsupported(name))
    }
}

/// Decrypts an `EncryptedPrivateKeyInfo`: an algorithm, and the data.
pub(crate) fn decrypt_key(protected: &[u8], password: &Password) -> Result<Vec<u8>, Failure> {
    let mut protected = Reader::new(protected).enter(der::SEQUENCE)?;
    decrypt(protected.expect(der::SEQUENCE)?, &protected.octets()?, password)
}

/// Decrypts a sequence in DER by the scheme in an `AlgorithmIdentifier`.
pub(crate) fn decrypt(
    algorithm: &[u8],
    data: &[u8],
    password: &Password,
) -> Result<Vec<u8>, Failure> {
    let mut algorithm = Reader::new(algorithm);
    let name = der::oid_text(algorithm.expect(der::OID)?)?;
    let mut parameters = algorithm.enter(der::SEQUENCE)?;
    if name == oid::PBES2 {
        return check_plaintext(pbes2(parameters, data, password)?);
    }

    let salt = parameters.octets()?;
    let iterations = checked_iterations(parameters.number()?)?;
    let pkcs12 = |cipher: Decrypt, length| {
        let mut tries = password.wide.iter().map(|wide| {
            let derive =
                |purpose, length| pkcs12_key::<Sha1>(purpose, wide, &salt, iterations, length);
            check_plaintext(cipher(&derive(PURPOSE_KEY, length), &derive(PURPOSE_IV, 8), data)?)
        });
        tries.find(Result::is_ok).unwrap_or(Err(Failure::Password))
    };

    check_plaintext(match name.as_str() {
        oid::PBE_SHA1_RC4_128 => pkcs12(stream::<Rc4>, 16),
        oid::PBE_SHA1_RC4_40 => pkcs12(stream::<Rc4>, 5),
        oid::PBE_SHA1_DES_EDE3 => pkcs12(cbc::<des::TdesEde3>, 24),
        oid::PBE_SHA1_DES_EDE2 => pkcs12(cbc::<des::TdesEde2>, 16),
        oid::PBE_SHA1_RC2_128 => pkcs12(cbc::<rc2::Rc2>, 16),
        oid::PBE_SHA1_RC2_40 => pkcs12(cbc::<rc2::Rc2>, 5),
        oid::PBE_MD5_DES => pbes1::<Md5>(&salt, iterations, data, password),
        oid::PBE_SHA1_DES => pbes1::<Sha1>(&salt, iterations, data, password),
        oid::JCEKS_PBE_MD5_DES_EDE3 => jceks_triple_des(&salt, iterations, data, password),
        _ => Err(unsupported(name)),
    }?)
}

/// Checks that decrypted bytes look like the expected DER, and reports a wrong password otherwise.
///
/// The padding check is not enough: a wrong password yields valid padding once in 256 times, and
/// RC4 has no padding. So the plaintext must also be a `SEQUENCE` that is empty, or begins with a
/// version number or another `SEQUENCE`.
fn check_plaintext(plain: Vec<u8>) -> Result<Vec<u8>, Failure> {
    match Reader::new(&plain).enter(der::SEQUENCE).map(|inner| inner.peek()) {
        Ok(Some(der::INTEGER | der::SEQUENCE)) => Ok(plain),
        // An empty `SEQUENCE` has 2 bytes, or 4 with an indefinite length.
        Ok(None) if plain.len() <= 4 => Ok(plain),
        _ => Err(Failure::Password),
    }
}

fn pbes2(mut parameters: Reader<'_>, data: &[u8], password: &Password) -> Result<Vec<u8>, Failure> {
    let derivation = parameters.enter(der::SEQUENCE)?;
    let mut encryption = parameters.enter(der::SEQUENCE)?;

    let name = der::oid_text(encryption.expect(der::OID)?)?;
    let (length, cipher): (_, Decrypt) = match name.as_str() {
        oid::AES128_CBC => (16, cbc::<aes::Aes128>),
        oid::AES192_CBC => (24, cbc::<aes::Aes192>),
        oid::AES256_CBC => (32, cbc::<aes::Aes256>),
        oid::DES_EDE3_CBC => (24, cbc::<des::TdesEde3>),
        oid::AES256_CCM => {
            // The CCM parameters are the nonce and an optional tag length, which defaults to 12.
            encryption = encryption.enter(der::SEQUENCE)?;
            let mut after_nonce = encryption;
            after_nonce.next()?;
            match if after_nonce.is_empty() { 12 } else { after_nonce.number()? } {
                8 => (32, ccm_decrypt::<Ccm<aes::Aes256, U8, U12>>),
                12 => (32, ccm_decrypt::<Ccm<aes::Aes256, U12, U12>>),
                16 => (32, ccm_decrypt::<Ccm<aes::Aes256, U16, U12>>),
                tag => return Err(unsupported(format!("AES-CCM with a tag of {tag} bytes"))),
            }
        }
        _ => return Err(unsupported(name)),
    };

    cipher(&derive(derivation, password, Some(length))?, &encryption.octets()?, data)
}

/// Derives a key with PBKDF2, whose parameters are in `algorithm`. If `length` is `None`, the
/// parameters must state the key length.
fn derive(
    mut algorithm: Reader<'_>,
    password: &Password,
    length: Option<u32>,
) -> Result<Vec<u8>, Failure> {
    let name = der::oid_text(algorithm.expect(der::OID)?)?;
    if name != oid::PBKDF2 {
        return Err(unsupported(name));
    }

    let mut parameters = algorithm.enter(der::SEQUENCE)?;
    let salt = parameters.octets()?;
    let iterations = checked_iterations(parameters.number()?)?;
    let stated =
        (parameters.peek() == Some(der::INTEGER)).then(|| parameters.number()).transpose()?;
    let length = length.or(stated).filter(|length| (16..=MAX_KEY).contains(length));
    let hash = match parameters.optional(der::SEQUENCE)? {
        Some(hash) => Hash::of(Reader::new(hash))?,
        // The default of PBKDF2 is HMAC-SHA1, the first entry.
        None => &HASHES[0],
    };

    Ok((hash.pbkdf2)(&password.text, &salt, iterations, length.ok_or(Malformed)? as usize))
}

fn checked_iterations(iterations: u32) -> Result<u32, Failure> {
    match iterations {
        0 => Err(Failure::Malformed),
        1..=MAX_ITERATIONS => Ok(iterations),
        _ => Err(Failure::Store(StoreError::TooManyIterations(iterations))),
    }
}

fn cbc<C>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Failure>
where
    Decryptor<C>: KeyIvInit,
    C: BlockCipherDecrypt,
{
    let cipher = Decryptor::<C>::new_from_slices(key, iv).map_err(|_| Failure::Malformed)?;
    cipher.decrypt_padded_vec::<Pkcs7>(data).map_err(|_| Failure::Password)
}

fn stream<C: aead::KeyInit + StreamCipher>(
    key: &[u8],
    _: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Failure> {
    let mut plain = data.to_vec();
    C::new_from_slice(key).map_err(|_| Failure::Malformed)?.apply_keystream(&mut plain);
    Ok(plain)
}

fn ccm_decrypt<C: aead::KeyInit + Aead<NonceSize = U12>>(
    key: &[u8],
    nonce: &[u8],
    data: &[u8],
) -> Result<Vec<u8>, Failure> {
    let nonce = <[u8; 12]>::try_from(nonce).map_err(|_| Failure::Malformed)?;
    let cipher = C::new_from_slice(key).map_err(|_| Failure::Malformed)?;
    cipher.decrypt(&nonce.into(), data).map_err(|_| Failure::Password)
}

/// Decrypts with Sun's `PBEWithMD5AndTripleDES`. Each half of the salt is hashed with the password
/// to 16 bytes. The first 24 of those 32 bytes are the key, and the last 8 the IV.
fn jceks_triple_des(
    salt: &[u8],
    iterations: u32,
    data: &[u8],
    password: &Password,
) -> Result<Vec<u8>, Failure> {
    let mut salt = <[u8; 8]>::try_from(salt).map_err(|_| Failure::Malformed)?;
    // Equal halves would give equal hashes, so the scheme reverses the first half.
    if salt[..4] == salt[4..] {
        salt[..4].reverse();
    }

    let half = |salt: &[u8]| {
        (0..iterations).fold(salt.to_vec(), |last, _| {
            Md5::new().chain_update(last).chain_update(&password.text).finalize().to_vec()
        })
    };
    let key = [half(&salt[..4]), half(&salt[4..])].concat();
    cbc::<des::TdesEde3>(&key[..24], &key[24..], data)
}

fn pbes1<D: Digest>(
    salt: &[u8],
    iterations: u32,
    data: &[u8],
    password: &Password,
) -> Result<Vec<u8>, Failure> {
    let first = D::new().chain_update(&password.text).chain_update(salt).finalize();
    let key = (1..iterations).fold(first, |key, _| D::digest(key));
    cbc::<des::Des>(&key[..8], &key[8..16], data)
}

fn pbkdf2_key<D: Digest + BlockSizeUser + Clone + Sync>(
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    length: usize,
) -> Vec<u8> {
    let mut key = vec![0; length];
    pbkdf2::pbkdf2::<SimpleHmac<D>>(password, salt, iterations, &mut key)
        .expect("HMAC takes keys of any length");
    key
}

/// Derives a key, an IV or a MAC key as in appendix B of RFC 7292.
fn pkcs12_key<D: Digest + BlockSizeUser>(
    purpose: u8,
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    length: usize,
) -> Vec<u8> {
    let size = D::block_size();
    let filled = |bytes: &[u8]| -> Vec<u8> {
        bytes.iter().copied().cycle().take(bytes.len().div_ceil(size) * size).collect()
    };
    let mut input = [filled(salt), filled(password)].concat();

    let mut key = Vec::new();
    loop {
        let first = D::new().chain_update(vec![purpose; size]).chain_update(&input).finalize();
        let hash = (1..iterations).fold(first, |hash, _| D::digest(hash));
        key.extend_from_slice(&hash);
        if key.len() >= length {
            key.truncate(length);
            return key;
        }

        let added: Vec<u8> = hash.iter().copied().cycle().take(size).collect();
        for block in input.chunks_mut(size) {
            // Add the repeated hash plus 1 to the block, treating both as big-endian integers.
            let mut carry = 1;
            for (byte, added) in block.iter_mut().zip(&added).rev() {
                let sum = u16::from(*byte) + u16::from(*added) + carry;
                *byte = sum as u8;
                carry = sum >> 8;
            }
        }
    }
}

/// Whether the checksum of a PKCS12 file fits the password.
pub(crate) fn verify_checksum(
    mut check: Reader<'_>,
    data: &[u8],
    password: &Password,
) -> Result<bool, Failure> {
    let mut value = check.enter(der::SEQUENCE)?;
    let algorithm = value.enter(der::SEQUENCE)?;
    let expected = value.octets()?;

    let mut named = algorithm;
    // PBMAC1 (RFC 9579) has its own salt and iterations.
    if der::oid_text(named.expect(der::OID)?)? == oid::PBMAC1 {
        let mut parameters = named.enter(der::SEQUENCE)?;
        let derivation = parameters.enter(der::SEQUENCE)?;
        return verify_mac(derivation, parameters.enter(der::SEQUENCE)?, data, &expected, password);
    }

    let hash = Hash::of(algorithm)?;
    let salt = check.octets()?;
    let iterations = if check.is_empty() { 1 } else { checked_iterations(check.number()?)? };
    Ok(password.wide.iter().any(|wide| {
        let key = (hash.pkcs12_key)(PURPOSE_MAC, wide, &salt, iterations, (hash.length)());
        (hash.verify_hmac)(&key, data, &expected)
    }))
}

/// Whether `expected` is the HMAC of `data`, with a key that PBKDF2 derives from the password.
pub(crate) fn verify_mac(
    derivation: Reader<'_>,
    mac: Reader<'_>,
    data: &[u8],
    expected: &[u8],
    password: &Password,
) -> Result<bool, Failure> {
    Ok((Hash::of(mac)?.verify_hmac)(&derive(derivation, password, None)?, data, expected))
}

fn verify_hmac<D: Digest + BlockSizeUser>(key: &[u8], data: &[u8], expected: &[u8]) -> bool {
    let keyed = SimpleHmac::<D>::new_from_slice(key).expect("HMAC takes keys of any length");
    keyed.chain_update(data).verify_slice(expected).is_ok()
}
