//! Encryption by password, in the forms that keytool and OpenSSL have written since 2000.

use crate::StoreError;
use crate::der::{self, Malformed, Reader};
use cbc::Decryptor;
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockDecryptMut, KeyIvInit};
use hmac::digest::Digest;
use hmac::digest::core_api::BlockSizeUser;
use hmac::{Mac, SimpleHmac};
use md5::Md5;
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

/// Java's limit for PKCS12.
pub(crate) const MOST_ITERATIONS: u32 = 5_000_000;

/// Why some bytes were not decrypted.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Wrong padding: a wrong password, nearly always.
    Password,
    Malformed,
    Store(StoreError),
}

impl From<Malformed> for Failure {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// Decrypts with a key, an initial vector and the data.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Result<Vec<u8>, Failure>;

/// A password in the two forms that go into keys.
pub(crate) struct Password {
    /// For PBES1 and PBES2.
    text: Vec<u8>,
    /// For PKCS12's own schemes: UTF-16 with a zero at the end.
    wide: Vec<u8>,
}

impl Password {
    pub fn new(text: &str) -> Self {
        let wide = text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
        Self { text: text.into(), wide }
    }

    /// No password at all, which some programs write in place of an empty one.
    pub fn none() -> Self {
        Self { text: Vec::new(), wide: Vec::new() }
    }
}

/// Decrypts data by the scheme in an `AlgorithmIdentifier`.
pub(crate) fn decrypt(
    algorithm: &[u8],
    data: &[u8],
    password: &Password,
) -> Result<Vec<u8>, Failure> {
    let mut algorithm = Reader::new(algorithm);
    let name = der::oid_text(algorithm.expect(der::OID)?)?;
    let mut parameters = algorithm.inside(der::SEQUENCE)?;
    if name == "1.2.840.113549.1.5.13" {
        return pbes2(parameters, data, password);
    }
    let salt = parameters.octets()?;
    let iterations = bounded(parameters.number()?)?;
    let pkcs12 = |cipher: Decrypt, length| {
        let key = pkcs12_key::<Sha1>(1, &password.wide, &salt, iterations, length);
        cipher(&key, &pkcs12_key::<Sha1>(2, &password.wide, &salt, iterations, 8), data)
    };
    match name.as_str() {
        "1.2.840.113549.1.12.1.3" => pkcs12(cbc::<des::TdesEde3>, 24),
        "1.2.840.113549.1.12.1.4" => pkcs12(cbc::<des::TdesEde2>, 16),
        "1.2.840.113549.1.12.1.5" => pkcs12(cbc::<rc2::Rc2>, 16),
        "1.2.840.113549.1.12.1.6" => pkcs12(cbc::<rc2::Rc2>, 5),
        "1.2.840.113549.1.5.3" => pbes1::<Md5>(&salt, iterations, data, password),
        "1.2.840.113549.1.5.10" => pbes1::<Sha1>(&salt, iterations, data, password),
        _ => Err(Failure::Store(StoreError::Algorithm(name))),
    }
}

fn pbes2(mut parameters: Reader<'_>, data: &[u8], password: &Password) -> Result<Vec<u8>, Failure> {
    let mut derivation = parameters.inside(der::SEQUENCE)?;
    let mut encryption = parameters.inside(der::SEQUENCE)?;
    let name = der::oid_text(derivation.expect(der::OID)?)?;
    if name != "1.2.840.113549.1.5.12" {
        return Err(Failure::Store(StoreError::Algorithm(name)));
    }
    let mut derivation = derivation.inside(der::SEQUENCE)?;
    let salt = derivation.octets()?;
    let iterations = bounded(derivation.number()?)?;
    if derivation.peek() == Some(der::INTEGER) {
        // The length of the key, which the cipher says as well.
        derivation.number()?;
    }
    let hash = match derivation.optional(der::SEQUENCE)? {
        Some(hash) => der::oid_text(Reader::new(hash).expect(der::OID)?)?,
        None => "1.2.840.113549.2.7".to_owned(),
    };
    let name = der::oid_text(encryption.expect(der::OID)?)?;
    let (length, cipher): (_, Decrypt) = match name.as_str() {
        "2.16.840.1.101.3.4.1.2" => (16, cbc::<aes::Aes128>),
        "2.16.840.1.101.3.4.1.22" => (24, cbc::<aes::Aes192>),
        "2.16.840.1.101.3.4.1.42" => (32, cbc::<aes::Aes256>),
        "1.2.840.113549.3.7" => (24, cbc::<des::TdesEde3>),
        _ => return Err(Failure::Store(StoreError::Algorithm(name))),
    };
    let derive = match hash.as_str() {
        "1.2.840.113549.2.7" => pbkdf2::<Sha1>,
        "1.2.840.113549.2.8" => pbkdf2::<Sha224>,
        "1.2.840.113549.2.9" => pbkdf2::<Sha256>,
        "1.2.840.113549.2.10" => pbkdf2::<Sha384>,
        "1.2.840.113549.2.11" => pbkdf2::<Sha512>,
        _ => return Err(Failure::Store(StoreError::Algorithm(hash))),
    };
    let start = encryption.octets()?;
    cipher(&derive(&password.text, &salt, iterations, length), &start, data)
}

fn bounded(iterations: u32) -> Result<u32, Failure> {
    match iterations {
        0 => Err(Failure::Malformed),
        1..=MOST_ITERATIONS => Ok(iterations),
        _ => Err(Failure::Store(StoreError::TooManyIterations(iterations))),
    }
}

fn cbc<C>(key: &[u8], start: &[u8], data: &[u8]) -> Result<Vec<u8>, Failure>
where
    Decryptor<C>: KeyIvInit + BlockDecryptMut,
    C: BlockDecryptMut + cbc::cipher::BlockCipher,
{
    let cipher = Decryptor::<C>::new_from_slices(key, start).map_err(|_| Failure::Malformed)?;
    cipher.decrypt_padded_vec_mut::<Pkcs7>(data).map_err(|_| Failure::Password)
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

fn pbkdf2<D: Digest + BlockSizeUser + Clone>(
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    length: usize,
) -> Vec<u8> {
    let keyed = SimpleHmac::<D>::new_from_slice(password).expect("HMAC takes keys of any length");
    let mut key = Vec::new();
    for block in 1_u32.. {
        if key.len() >= length {
            break;
        }
        let mut last = keyed
            .clone()
            .chain_update(salt)
            .chain_update(block.to_be_bytes())
            .finalize()
            .into_bytes();
        let mut sum = last.clone();
        for _ in 1..iterations {
            last = keyed.clone().chain_update(&last).finalize().into_bytes();
            sum.iter_mut().zip(&last).for_each(|(sum, byte)| *sum ^= byte);
        }
        key.extend_from_slice(&sum);
    }
    key.truncate(length);
    key
}

/// Appendix B of RFC 7292. The purpose is 1 for keys, 2 for initial vectors, 3 for checksums.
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
            // Adds the hash and 1 to the block, both being large numbers.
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
pub(crate) fn has_checksum(
    check: Reader<'_>,
    data: &[u8],
    password: &Password,
) -> Result<bool, Failure> {
    let mut check = check;
    let mut value = check.inside(der::SEQUENCE)?;
    let hash = der::oid_text(value.inside(der::SEQUENCE)?.expect(der::OID)?)?;
    let expected = value.octets()?;
    let salt = check.octets()?;
    let iterations = if check.is_empty() { 1 } else { bounded(check.number()?)? };
    let verify = match hash.as_str() {
        "1.3.14.3.2.26" => is_signed::<Sha1>,
        "2.16.840.1.101.3.4.2.4" => is_signed::<Sha224>,
        "2.16.840.1.101.3.4.2.1" => is_signed::<Sha256>,
        "2.16.840.1.101.3.4.2.2" => is_signed::<Sha384>,
        "2.16.840.1.101.3.4.2.3" => is_signed::<Sha512>,
        _ => return Err(Failure::Store(StoreError::Algorithm(hash))),
    };
    Ok(verify(&password.wide, &salt, iterations, data, &expected))
}

fn is_signed<D: Digest + BlockSizeUser>(
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    data: &[u8],
    expected: &[u8],
) -> bool {
    let key = pkcs12_key::<D>(3, password, salt, iterations, <D as Digest>::output_size());
    let keyed = SimpleHmac::<D>::new_from_slice(&key).expect("HMAC takes keys of any length");
    keyed.chain_update(data).verify_slice(expected).is_ok()
}
