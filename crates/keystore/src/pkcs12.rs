//! PKCS12, which keytool has written since version 9, and OpenSSL.

use crate::der::{self, Malformed, Reader};
use crate::error::damaged;
use crate::pbe::{self, Failure, Password};
use crate::{Certificate, Contents, KeyEntry, PrivateKey, StoreError, StoreType};
use std::borrow::Cow;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const ALIAS: &str = "1.2.840.113549.1.9.20";
const KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Oracle's attribute that makes a certificate a trusted one.
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";

/// A key or certificate with its attributes.
#[derive(Default)]
struct Bag {
    alias: String,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<(Bag, Vec<u8>)>,
    certificates: Vec<(Bag, Certificate)>,
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    let result = open(bytes, &Password::new(password));
    // An empty password is written in two ways.
    let result = if password.is_empty() && matches!(result, Err(Failure::Password)) {
        open(bytes, &Password::none())
    } else {
        result
    };
    let bags = result.map_err(|failure| match failure {
        Failure::Password => StoreError::WrongPassword(StoreType::Pkcs12),
        Failure::Malformed => StoreError::Damaged(StoreType::Pkcs12),
        Failure::Store(error) => error,
    })?;
    assemble(bags)
}

fn open(bytes: &[u8], password: &Password) -> Result<Bags, Failure> {
    let mut file = Reader::new(bytes).inside(der::SEQUENCE)?;
    file.number()?;
    let (kind, contents) = content(file.inside(der::SEQUENCE)?)?;
    if kind != DATA {
        return Err(StoreError::Algorithm(format!("content of type {kind}")).into());
    }
    let contents = Reader::new(contents).octets()?;
    if let Some(check) = file.optional(der::SEQUENCE)?
        && !pbe::has_checksum(Reader::new(check), &contents, password)?
    {
        return Err(Failure::Password);
    }
    let mut bags = Bags::default();
    let mut parts = Reader::new(&contents).inside(der::SEQUENCE)?;
    while !parts.is_empty() {
        let (kind, body) = content(parts.inside(der::SEQUENCE)?)?;
        let plain = match kind.as_str() {
            DATA => Reader::new(body).octets()?,
            ENCRYPTED_DATA => Cow::Owned(decrypt_part(body, password)?),
            _ => return Err(StoreError::Algorithm(format!("content of type {kind}")).into()),
        };
        let mut inner = Reader::new(&plain).inside(der::SEQUENCE)?;
        while !inner.is_empty() {
            read_bag(inner.inside(der::SEQUENCE)?, password, &mut bags)?;
        }
    }
    Ok(bags)
}

/// The type of a `ContentInfo`, and what is in it.
fn content(mut info: Reader<'_>) -> Result<(String, &[u8]), Malformed> {
    Ok((der::oid_text(info.expect(der::OID)?)?, info.expect(der::CONTEXT_0)?))
}

fn decrypt_part(body: &[u8], password: &Password) -> Result<Vec<u8>, Failure> {
    let mut data = Reader::new(body).inside(der::SEQUENCE)?;
    data.number()?;
    let mut info = data.inside(der::SEQUENCE)?;
    info.expect(der::OID)?;
    let algorithm = info.expect(der::SEQUENCE)?;
    // An octet string under another tag, which may come in parts.
    let encrypted = info.next()?;
    if encrypted.tag & !0x20 != 0x80 {
        return Err(Failure::Malformed);
    }
    pbe::decrypt(algorithm, &der::joined(encrypted, 4)?, password)
}

fn read_bag(mut bag: Reader<'_>, password: &Password, bags: &mut Bags) -> Result<(), Failure> {
    let kind = der::oid_text(bag.expect(der::OID)?)?;
    let value = bag.expect(der::CONTEXT_0)?;
    let attributes = attributes(bag)?;
    match kind.as_str() {
        "1.2.840.113549.1.12.10.1.1" => bags.keys.push((attributes, value.to_vec())),
        "1.2.840.113549.1.12.10.1.2" => {
            let mut protected = Reader::new(value).inside(der::SEQUENCE)?;
            let algorithm = protected.expect(der::SEQUENCE)?;
            bags.keys.push((attributes, pbe::decrypt(algorithm, &protected.octets()?, password)?));
        }
        "1.2.840.113549.1.12.10.1.3" => {
            let mut certificate = Reader::new(value).inside(der::SEQUENCE)?;
            certificate.expect(der::OID)?;
            let bytes = Reader::new(certificate.expect(der::CONTEXT_0)?).octets()?;
            let certificate = Certificate::from_der(&bytes)
                .map_err(|_| StoreError::Certificate(attributes.alias.clone()))?;
            bags.certificates.push((attributes, certificate));
        }
        // Revocation lists, passwords and the like.
        _ => {}
    }
    Ok(())
}

fn attributes(mut bag: Reader<'_>) -> Result<Bag, Malformed> {
    let mut found = Bag::default();
    let Some(attributes) = bag.optional(der::SET)? else { return Ok(found) };
    let mut attributes = Reader::new(attributes);
    while !attributes.is_empty() {
        let mut attribute = attributes.inside(der::SEQUENCE)?;
        let kind = der::oid_text(attribute.expect(der::OID)?)?;
        let mut values = attribute.inside(der::SET)?;
        match kind.as_str() {
            ALIAS => {
                let units = values
                    .next()?
                    .body
                    .chunks_exact(2)
                    .map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
                found.alias = char::decode_utf16(units)
                    .map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER))
                    .collect();
            }
            KEY_ID => found.key_id = Some(values.octets()?.into_owned()),
            TRUSTED => found.is_trusted = true,
            _ => {}
        }
    }
    Ok(found)
}

/// Gives each key its certificate, and the chain behind it, as Java does.
fn assemble(bags: Bags) -> Result<Contents, StoreError> {
    let Bags { keys, certificates } = bags;
    let mut contents = Contents::default();
    for (bag, key) in keys {
        let has_same_id =
            |(other, _): &&(Bag, Certificate)| bag.key_id.is_some() && other.key_id == bag.key_id;
        let leaf = certificates
            .iter()
            .find(has_same_id)
            .or_else(|| certificates.first().filter(|_| bag.key_id.is_none()));
        let mut chain: Vec<Certificate> = Vec::new();
        let mut next = leaf.map(|(_, certificate)| certificate);
        while let Some(certificate) = next.filter(|certificate| !chain.contains(certificate)) {
            chain.push(certificate.clone());
            next = certificates
                .iter()
                .map(|(_, other)| other)
                .find(|other| certificate.is_issued_by(other));
        }
        let key =
            PrivateKey::from_pkcs8(&key, chain.first()).map_err(damaged(StoreType::Pkcs12))?;
        contents.keys.push(KeyEntry { alias: bag.alias, key, chain });
    }
    contents.trusted = certificates
        .into_iter()
        .filter(|(bag, _)| bag.is_trusted)
        .map(|(_, certificate)| certificate)
        .collect();
    Ok(contents)
}
