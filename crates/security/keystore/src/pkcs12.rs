//! Parses PKCS12 files (RFC 7292), as written by OpenSSL, Windows, and keytool since Java 9.
//!
//! A file holds *bags*, each with one key or certificate and its attributes. Bags are grouped in
//! parts, which may be encrypted. An optional MAC protects the whole file.

use crate::der::{self, Malformed, Reader};
use crate::pbe::{self, Failure, Password};
use crate::{Certificate, ParsedStore, PrivateKey, StoreError, StoreType};
use std::borrow::Cow;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const ALIAS: &str = "1.2.840.113549.1.9.20";
const KEY_ID: &str = "1.2.840.113549.1.9.21";
/// Oracle's attribute that makes a certificate a trusted one.
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";

/// The maximum nesting of a ciphertext that is encoded as a constructed string.
const MAX_CIPHERTEXT_DEPTH: u8 = 4;

/// The attributes of a key or certificate.
#[derive(Default)]
struct BagAttributes {
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    /// The attributes of each key, with its PKCS#8 encoding or the reason why decryption has
    /// failed.
    keys: Vec<(BagAttributes, Result<Vec<u8>, Failure>)>,
    certificates: Vec<(BagAttributes, Certificate)>,
    /// Whether the checksum has shown that the password is right.
    is_verified: bool,
}

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<ParsedStore, StoreError> {
    let bags = open(bytes, &Password::new(password));
    bags.map(assemble).map_err(|failure| failure.into_store_error(StoreType::Pkcs12))
}

fn open(bytes: &[u8], password: &Password) -> Result<Bags, Failure> {
    let mut file = Reader::new(bytes).enter(der::SEQUENCE)?;
    file.number()?;
    let (kind, contents) = content(file.enter(der::SEQUENCE)?)?;
    if kind != DATA {
        return Err(StoreError::Algorithm(format!("content of type {kind}")).into());
    }
    let contents = Reader::new(contents).octets()?;

    let check = file.optional(der::SEQUENCE)?;
    if let Some(check) = check
        && !pbe::verify_checksum(Reader::new(check), &contents, password)?
    {
        return Err(Failure::Password);
    }

    let mut bags = Bags { is_verified: check.is_some(), ..Bags::default() };
    let mut parts = Reader::new(&contents).enter(der::SEQUENCE)?;
    while !parts.is_empty() {
        let (kind, body) = content(parts.enter(der::SEQUENCE)?)?;
        let plain = match kind.as_str() {
            DATA => Reader::new(body).octets()?,
            ENCRYPTED_DATA => Cow::Owned(decrypt_part(body, password)?),
            _ => return Err(StoreError::Algorithm(format!("content of type {kind}")).into()),
        };
        let mut inner = Reader::new(&plain).enter(der::SEQUENCE)?;
        while !inner.is_empty() {
            read_bag(inner.enter(der::SEQUENCE)?, password, &mut bags)?;
        }
    }
    Ok(bags)
}

/// The type of a `ContentInfo`, and what is in it.
fn content(mut info: Reader<'_>) -> Result<(String, &[u8]), Malformed> {
    Ok((der::oid_text(info.expect(der::OID)?)?, info.expect(der::CONTEXT_0)?))
}

fn decrypt_part(body: &[u8], password: &Password) -> Result<Vec<u8>, Failure> {
    let mut data = Reader::new(body).enter(der::SEQUENCE)?;
    data.number()?;
    let mut info = data.enter(der::SEQUENCE)?;
    info.expect(der::OID)?;
    let algorithm = info.expect(der::SEQUENCE)?;

    // The ciphertext is an `OCTET STRING` with the implicit tag `[0]`, and may be constructed.
    let encrypted = info.next()?;
    if encrypted.tag & !der::CONSTRUCTED != der::CONTEXT_SPECIFIC {
        return Err(Failure::Malformed);
    }
    pbe::decrypt(algorithm, &der::join_constructed(encrypted, MAX_CIPHERTEXT_DEPTH)?, password)
}

fn read_bag(mut bag: Reader<'_>, password: &Password, bags: &mut Bags) -> Result<(), Failure> {
    let kind = der::oid_text(bag.expect(der::OID)?)?;
    let value = bag.expect(der::CONTEXT_0)?;
    let attributes = attributes(bag)?;

    match kind.as_str() {
        KEY_BAG => bags.keys.push((attributes, Ok(value.to_vec()))),
        SHROUDED_KEY_BAG => {
            bags.keys.push((attributes, pbe::decrypt_key(value, password)));
        }
        CERTIFICATE_BAG => {
            let mut certificate = Reader::new(value).enter(der::SEQUENCE)?;
            certificate.expect(der::OID)?;
            let bytes = Reader::new(certificate.expect(der::CONTEXT_0)?).octets()?;
            let certificate = Certificate::from_der(&bytes).map_err(|_| {
                let place = || format!("number {}", bags.certificates.len() + 1);
                StoreError::Certificate(attributes.alias.clone().unwrap_or_else(place))
            })?;
            bags.certificates.push((attributes, certificate));
        }
        // CRLs, secrets and the like.
        _ => {}
    }
    Ok(())
}

fn attributes(mut bag: Reader<'_>) -> Result<BagAttributes, Malformed> {
    let mut found = BagAttributes::default();
    let Some(attributes) = bag.optional(der::SET)? else { return Ok(found) };

    let mut attributes = Reader::new(attributes);
    while !attributes.is_empty() {
        let mut attribute = attributes.enter(der::SEQUENCE)?;
        let kind = der::oid_text(attribute.expect(der::OID)?)?;
        let mut values = attribute.enter(der::SET)?;
        match kind.as_str() {
            ALIAS => {
                let units = values
                    .next()?
                    .body
                    .as_chunks::<2>()
                    .0
                    .iter()
                    .map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
                found.alias = Some(String::from_utf16_lossy(&units.collect::<Vec<_>>()));
            }
            KEY_ID => found.key_id = Some(values.octets()?.into_owned()),
            TRUSTED => found.is_trusted = true,
            _ => {}
        }
    }
    Ok(found)
}

/// Pairs each key with its certificate chain, and collects the trusted certificates.
fn assemble(Bags { keys, certificates, is_verified }: Bags) -> ParsedStore {
    let all: Vec<Certificate> = certificates.iter().map(|(_, one)| one.clone()).collect();
    let mut found = ParsedStore::default();
    for (number, (bag, key)) in (1_u32..).zip(keys) {
        let alias = bag.alias.clone().unwrap_or_else(|| number.to_string());
        let mut chain = Vec::new();
        let key = key.and_then(|key| {
            let leaf = leaf(&bag, &PrivateKey::from_pkcs8(&key, None)?, &certificates);
            chain.extend(leaf.into_iter().flat_map(|leaf| leaf.chain(&all)));
            Ok(PrivateKey::from_pkcs8(&key, leaf)?)
        });

        let key = key.map_err(|failure| {
            // If the MAC has confirmed the store password, this key must have another password.
            if is_verified {
                failure.into_key_error(StoreType::Pkcs12, &alias)
            } else {
                failure.into_store_error(StoreType::Pkcs12)
            }
        });
        found.add_key(alias, key, chain);
    }

    let trusted = certificates.into_iter().filter(|(bag, _)| bag.is_trusted);
    found.contents.trusted = trusted.map(|(_, certificate)| certificate).collect();
    found
}

/// Finds the certificate of a key.
///
/// A certificate with the key's public key is preferred. Java's rules come next: a match of both
/// key identifier and alias, then of the identifier, then of the alias. A key without an identifier
/// falls back to the first certificate. Among equal matches, a certificate that is not marked as
/// trusted wins.
fn leaf<'a>(
    bag: &BagAttributes,
    key: &PrivateKey,
    certificates: &'a [(BagAttributes, Certificate)],
) -> Option<&'a Certificate> {
    let alias = bag.alias.as_deref().map(str::to_lowercase);
    let ranked = certificates.iter().enumerate().map(|(index, (other, certificate))| {
        let has_id = bag.key_id.is_some() && other.key_id == bag.key_id;
        let has_alias = alias.is_some() && other.alias.as_deref().map(str::to_lowercase) == alias;
        let is_first = bag.key_id.is_none() && index == 0;
        ([key.belongs_to(certificate), has_id, has_alias, is_first], !other.is_trusted, certificate)
    });

    // Arrays compare lexicographically, so an earlier criterion outweighs all later ones.
    let best = ranked
        .filter(|(matches, ..)| matches.contains(&true))
        .max_by_key(|&(matches, is_untrusted, _)| (matches, is_untrusted));
    best.map(|(.., certificate)| certificate)
}
