//! Sun's own formats: JKS, which keytool wrote until version 8, and JCEKS, which differs in the
//! encryption of keys.

use crate::der::{self, Reader};
use crate::error::corrupt;
use crate::pbe::{self, Failure, Password};
use crate::{Certificate, ParsedStore, PrivateKey, StoreError, StoreType, pem};
use oxkeeper_proto::java_string;
use sha1::{Digest, Sha1};
use subtle::ConstantTimeEq;

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
pub(crate) const JCEKS_MAGIC: [u8; 4] = [0xce; 4];
const CORRUPT: StoreError = StoreError::Damaged(StoreType::Jks);
const SHA1_BYTES: usize = 20;
/// Sun's algorithm for keys in JKS stores.
const SUN_KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

// The kinds of entries.
const PRIVATE_KEY_ENTRY: u32 = 1;
const TRUSTED_CERTIFICATE_ENTRY: u32 = 2;
const SECRET_KEY_ENTRY: u32 = 3;

/// Reads the big-endian fields of the file. It holds the bytes that have not been read yet.
struct Fields<'a>(&'a [u8]);

/// An entry before anything in it is decoded.
struct Entry<'a> {
    alias: String,
    /// The encrypted private key; `None` if the entry is a trusted certificate.
    key: Option<&'a [u8]>,
    /// The type name (such as `X.509`) and the encoding of each certificate.
    certificates: Vec<(String, &'a [u8])>,
}

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(CORRUPT)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, StoreError> {
        self.take(4).map(|bytes| u32::from_be_bytes(bytes.try_into().expect("four bytes")))
    }

    /// Reads bytes with a 4-byte length prefix.
    fn block(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    /// Reads a string with a 2-byte length prefix.
    fn text(&mut self) -> Result<String, StoreError> {
        let length = self.take(2)?;
        let bytes = self.take(usize::from(u16::from_be_bytes([length[0], length[1]])))?;
        Ok(oxkeeper_proto::java_string::decode(bytes).into_owned())
    }

    fn entry(&mut self, version: u32, is_jceks: bool) -> Result<Entry<'a>, StoreError> {
        let kind = self.u32()?;
        let alias = self.text()?;
        // Skip the creation time.
        self.take(8)?;

        let (key, count) = match kind {
            PRIVATE_KEY_ENTRY => (Some(self.block()?), self.u32()?),
            TRUSTED_CERTIFICATE_ENTRY => (None, 1),
            // A secret key is a serialised Java object without a length, so it cannot be skipped.
            SECRET_KEY_ENTRY if is_jceks => return Err(StoreError::Jceks),
            _ => return Err(CORRUPT),
        };

        let mut certificates = Vec::new();
        for _ in 0..count {
            // Version 1 has X.509 certificates only and does not say so.
            let kind = if version == 2 { self.text()? } else { "X.509".to_owned() };
            certificates.push((kind, self.block()?));
        }
        Ok(Entry { alias, key, certificates })
    }
}

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<ParsedStore, StoreError> {
    let utf16_password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let mut fields = Fields(bytes);
    let is_jceks = fields.take(MAGIC.len())? == JCEKS_MAGIC;
    let version = fields.u32()?;
    if !matches!(version, 1 | 2) {
        return Err(CORRUPT);
    }
    let entries = (0..fields.u32()?).map(|_| fields.entry(version, is_jceks));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;

    // The format prescribes this phrase in its checksum.
    let expected = Sha1::new()
        .chain_update(&utf16_password)
        .chain_update("Mighty Aphrodite")
        .chain_update(&bytes[..bytes.len() - fields.0.len()])
        .finalize();
    // As in Java, something may follow the checksum, such as a line end from a template.
    if !bool::from(expected.as_slice().ct_eq(fields.take(SHA1_BYTES)?)) {
        return Err(StoreError::WrongPassword(StoreType::Jks));
    }

    decode_entries(&entries, password, &utf16_password)
}

/// Decodes the certificates and decrypts the keys of a store whose checksum has been verified.
fn decode_entries(
    entries: &[Entry<'_>],
    password: &str,
    utf16_password: &[u8],
) -> Result<ParsedStore, StoreError> {
    let mut store = ParsedStore::default();
    let mut keys = Vec::new();
    for (index, Entry { alias, key, certificates }) in entries.iter().enumerate() {
        let chain = certificates.iter().map(|(kind, bytes)| {
            certificate(kind, bytes).ok_or_else(|| StoreError::Certificate(alias.clone()))
        });
        let chain = chain.collect::<Result<Vec<_>, _>>()?;
        match key {
            Some(key) => keys.push((index, *key, chain)),
            None => store.contents.trusted.extend(chain),
        }
    }

    let ranks = ranks(entries);
    keys.sort_by_key(|(index, ..)| ranks[*index]);
    for (index, key, chain) in keys {
        let alias = &entries[index].alias;
        let key = decrypt(key, password, utf16_password)
            .map_err(|failure| failure.into_key_error(StoreType::Jks, alias))
            .and_then(|key| {
                PrivateKey::from_pkcs8(&key, chain.first()).map_err(corrupt(StoreType::Jks))
            });
        store.add_key(alias.clone(), key, chain);
    }
    Ok(store)
}

/// Parses a certificate whose type name is `kind`. Java accepts both `X.509` and `X509`, and Go
/// programs write the latter. Some of them store PEM text, which Java's `CertificateFactory` reads
/// as well.
fn certificate(kind: &str, bytes: &[u8]) -> Option<Certificate> {
    if !["X.509", "X509"].iter().any(|known| known.eq_ignore_ascii_case(kind)) {
        return None;
    }
    Certificate::from_der(bytes).ok().or_else(|| pem::first_certificate(bytes))
}

/// Returns the position of each entry in the order in which Java lists them.
///
/// The order matters because Java presents the first suitable key. It is not the order of the file,
/// but the iteration order of a `Hashtable` keyed by alias, which this function simulates: buckets
/// from the last to the first, and within each bucket the newest entry first.
fn ranks(entries: &[Entry<'_>]) -> Vec<usize> {
    let bucket = |index: usize, count: usize| {
        // `Hashtable` clears the sign bit of the hash.
        (java_string::hash(&entries[index].alias) & 0x7fff_ffff) as usize % count
    };
    let listed = |buckets: Vec<Vec<usize>>| buckets.into_iter().flatten().rev();

    // A `Hashtable` starts with 11 buckets, and grows to 2n + 1 at a load factor of 0.75.
    let mut buckets = vec![Vec::new(); 11];
    for index in 0..entries.len() {
        let mut added = Vec::new();
        if index >= buckets.len() * 3 / 4 {
            // Rehash: all existing entries are inserted again, in their iteration order.
            let larger = vec![Vec::new(); buckets.len() * 2 + 1];
            added.extend(listed(std::mem::replace(&mut buckets, larger)));
        }
        let count = buckets.len();
        for entry in added.into_iter().chain([index]) {
            buckets[bucket(entry, count)].push(entry);
        }
    }

    let mut ranks = vec![0; entries.len()];
    for (rank, index) in listed(buckets).enumerate() {
        ranks[index] = rank;
    }
    ranks
}

/// Decrypts a key. JKS XORs it with a stream of hashes, each of the password and the previous hash.
fn decrypt(protected: &[u8], password: &str, utf16_password: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut outer = Reader::new(protected).enter(der::SEQUENCE)?;
    if der::oid_text(outer.enter(der::SEQUENCE)?.expect(der::OID)?)? != SUN_KEY_PROTECTOR {
        return pbe::decrypt_key(protected, &Password::new(password));
    }

    let data = outer.expect(der::OCTET_STRING)?;
    let (salt, data) = data.split_first_chunk::<SHA1_BYTES>().ok_or(Failure::Malformed)?;
    let (data, checksum) = data.split_last_chunk::<SHA1_BYTES>().ok_or(Failure::Malformed)?;

    let mut key = Vec::with_capacity(data.len());
    let mut last = salt.to_vec();
    for block in data.chunks(SHA1_BYTES) {
        last = Sha1::new().chain_update(utf16_password).chain_update(&last).finalize().to_vec();
        key.extend(block.iter().zip(&last).map(|(byte, mask)| byte ^ mask));
    }

    let expected = Sha1::new().chain_update(utf16_password).chain_update(&key).finalize();
    if bool::from(expected.as_slice().ct_eq(checksum)) { Ok(key) } else { Err(Failure::Password) }
}
