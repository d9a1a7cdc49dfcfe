//! Sun's own format, JKS, which keytool wrote until version 8.

use crate::der::{self, Reader};
use crate::error::damaged;
use crate::{Certificate, Contents, KeyEntry, PrivateKey, StoreError, StoreType};
use sha1::{Digest, Sha1};
use subtle::ConstantTimeEq;

pub(crate) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const DAMAGED: StoreError = StoreError::Damaged(StoreType::Jks);
const WRONG_PASSWORD: StoreError = StoreError::WrongPassword(StoreType::Jks);
const HASH: usize = 20;
/// Sun's algorithm for keys in these stores.
const SUN_KEY_PROTECTOR: &str = "1.3.6.1.4.1.42.2.17.1.1";

/// Takes big-endian fields from the front.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(DAMAGED)?;
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32, StoreError> {
        self.take(4).map(|bytes| u32::from_be_bytes(bytes.try_into().expect("four bytes")))
    }

    fn block(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.u32()?;
        self.take(length as usize)
    }

    fn text(&mut self) -> Result<String, StoreError> {
        let length = self.take(2)?;
        let bytes = self.take(usize::from(u16::from_be_bytes([length[0], length[1]])))?;
        Ok(oxkeeper_proto::java_string::decode(bytes).into_owned())
    }

    fn certificate(&mut self, version: u32, alias: &str) -> Result<Certificate, StoreError> {
        // Version 1 has X.509 certificates only and does not say so.
        if version == 2 && self.text()? != "X.509" {
            return Err(StoreError::Certificate(alias.to_owned()));
        }
        Certificate::from_der(self.block()?).map_err(|_| StoreError::Certificate(alias.to_owned()))
    }
}

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let (signed, checksum) = bytes.split_last_chunk::<HASH>().ok_or(DAMAGED)?;
    let mut fields = Fields(signed);
    fields.take(MAGIC.len())?;
    let version = fields.u32()?;
    if !matches!(version, 1 | 2) {
        return Err(DAMAGED);
    }
    let expected = Sha1::new()
        .chain_update(&password)
        .chain_update("Mighty Aphrodite")
        .chain_update(signed)
        .finalize();
    if !bool::from(expected.as_slice().ct_eq(checksum)) {
        return Err(WRONG_PASSWORD);
    }
    let mut contents = Contents::default();
    for _ in 0..fields.u32()? {
        let kind = fields.u32()?;
        let alias = fields.text()?;
        // When the entry was made.
        fields.take(8)?;
        match kind {
            1 => {
                let key = decrypt(fields.block()?, &password)?;
                let count = fields.u32()?;
                let chain = (0..count)
                    .map(|_| fields.certificate(version, &alias))
                    .collect::<Result<Vec<_>, _>>()?;
                let key =
                    PrivateKey::from_pkcs8(&key, chain.first()).map_err(damaged(StoreType::Jks))?;
                contents.keys.push(KeyEntry { alias, key, chain });
            }
            2 => contents.trusted.push(fields.certificate(version, &alias)?),
            _ => return Err(DAMAGED),
        }
    }
    Ok(contents)
}

/// The key behind Sun's encryption: a stream of hashes, each of the password and the one before.
fn decrypt(protected: &[u8], password: &[u8]) -> Result<Vec<u8>, StoreError> {
    let malformed = damaged(StoreType::Jks);
    let mut outer = Reader::new(protected).inside(der::SEQUENCE).map_err(malformed)?;
    let mut algorithm = outer.inside(der::SEQUENCE).map_err(malformed)?;
    let name = algorithm.expect(der::OID).and_then(der::oid_text).map_err(malformed)?;
    if name != SUN_KEY_PROTECTOR {
        return Err(StoreError::Algorithm(name));
    }
    let data = outer.expect(der::OCTET_STRING).map_err(malformed)?;
    let (salt, data) = data.split_first_chunk::<HASH>().ok_or(DAMAGED)?;
    let (data, checksum) = data.split_last_chunk::<HASH>().ok_or(DAMAGED)?;
    let mut key = Vec::with_capacity(data.len());
    let mut last = salt.to_vec();
    for block in data.chunks(HASH) {
        last = Sha1::new().chain_update(password).chain_update(&last).finalize().to_vec();
        key.extend(block.iter().zip(&last).map(|(byte, mask)| byte ^ mask));
    }
    let expected = Sha1::new().chain_update(password).chain_update(&key).finalize();
    if bool::from(expected.as_slice().ct_eq(checksum)) { Ok(key) } else { Err(WRONG_PASSWORD) }
}
