//! BCFKS, the format of Bouncy Castle's FIPS provider: a list of entries, encrypted as a whole and
//! followed by a MAC. Each private key in it is encrypted once more.

use crate::der::{self, Reader};
use crate::pbe::{self, Failure, Password};
use crate::{Certificate, ParsedStore, PrivateKey, StoreError, StoreType};
use oxkeeper_proto::java_string;

// The types of entries.
const CERTIFICATE: u32 = 0;
const PRIVATE_KEY: u32 = 1;

pub(crate) fn read(bytes: &[u8], password: &str) -> Result<ParsedStore, StoreError> {
    open(bytes, password).map_err(|failure| failure.into_store_error(StoreType::Bcfks))
}

fn open(bytes: &[u8], password: &str) -> Result<ParsedStore, Failure> {
    let mut file = Reader::new(bytes).enter(der::SEQUENCE)?;
    let store = file.next()?;
    // The tag `[0]` marks a store that is protected by a signature instead of a MAC.
    if file.peek() == Some(der::CONTEXT_0) {
        return Err(StoreError::Bcfks.into());
    }

    let mut check = file.enter(der::SEQUENCE)?;
    let mac = check.enter(der::SEQUENCE)?;
    let derivation = check.enter(der::SEQUENCE)?;
    let for_mac = Password::for_purpose(password, "INTEGRITY_CHECK");
    if !pbe::verify_mac(derivation, mac, store.whole, &check.octets()?, &for_mac)? {
        return Err(Failure::Password);
    }

    // An unencrypted store begins with its version number. An encrypted one has the same structure
    // as an encrypted private key.
    let plain = if Reader::new(store.body).peek() == Some(der::INTEGER) {
        store.whole.to_vec()
    } else {
        pbe::decrypt_key(store.whole, &Password::for_purpose(password, "STORE_ENCRYPTION"))?
    };

    let mut data = Reader::new(&plain).enter(der::SEQUENCE)?;
    // Skip the version, the MAC algorithm and two dates.
    for _ in 0..4 {
        data.next()?;
    }

    let mut entries = data.enter(der::SEQUENCE)?;
    let mut parsed = ParsedStore::default();
    while !entries.is_empty() {
        read_entry(entries.enter(der::SEQUENCE)?, password, &mut parsed)?;
    }
    Ok(parsed)
}

fn read_entry(
    mut entry: Reader<'_>,
    password: &str,
    parsed: &mut ParsedStore,
) -> Result<(), Failure> {
    let kind = entry.number()?;
    let alias = java_string::decode(entry.expect(der::UTF8_STRING)?).into_owned();
    // Skip two dates.
    for _ in 0..2 {
        entry.next()?;
    }
    let value = entry.octets()?;

    let certificate =
        |bytes| Certificate::from_der(bytes).map_err(|_| StoreError::Certificate(alias.clone()));
    match kind {
        CERTIFICATE => parsed.contents.trusted.push(certificate(&value)?),
        PRIVATE_KEY => {
            let mut parts = Reader::new(&value).enter(der::SEQUENCE)?;
            let protected = parts.next()?;
            let mut certificates = parts.enter(der::SEQUENCE)?;
            let mut chain = Vec::new();
            while !certificates.is_empty() {
                chain.push(certificate(certificates.next()?.whole)?);
            }

            let password = Password::for_purpose(password, "PRIVATE_KEY_ENCRYPTION");
            let key = pbe::decrypt_key(protected.whole, &password)
                .and_then(|key| Ok(PrivateKey::from_pkcs8(&key, chain.first())?))
                .map_err(|failure| failure.into_key_error(StoreType::Bcfks, &alias));
            parsed.add_key(alias, key, chain);
        }
        // Other entries, such as secret keys, are not needed for TLS.
        _ => {}
    }
    Ok(())
}
