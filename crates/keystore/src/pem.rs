//! PEM files: certificates and keys as text, in any order.

use crate::der::{self, Reader};
use crate::error::damaged;
use crate::pbe::{self, Failure, Password};
use crate::{Certificate, Contents, KeyEntry, PrivateKey, StoreError, StoreType};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
const DAMAGED: StoreError = StoreError::Damaged(StoreType::Pem);

/// What stands between `BEGIN` and `END`.
struct Block<'a> {
    label: &'a str,
    is_encrypted: bool,
    bytes: Vec<u8>,
}

/// All certificates count as trusted and, in the file's order, as the chain of the first key.
pub(crate) fn read(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    let blocks = blocks(bytes)?;
    let mut certificates = Vec::new();
    for block in blocks.iter().filter(|block| {
        matches!(block.label, "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE")
    }) {
        let place = || StoreError::Certificate(format!("number {}", certificates.len() + 1));
        let certificate = Certificate::from_der(&block.bytes).map_err(|_| place())?;
        certificates.push(certificate);
    }
    let mut contents = Contents::default();
    if let Some(block) = blocks.iter().find(|block| block.label.ends_with("PRIVATE KEY")) {
        let key = read_key(block, certificates.first(), password)?;
        contents.has_needless_password =
            !password.is_empty() && block.label != "ENCRYPTED PRIVATE KEY";
        contents.keys.push(KeyEntry { alias: "key".to_owned(), key, chain: certificates.clone() });
    }
    contents.trusted = certificates;
    Ok(contents)
}

fn read_key(
    block: &Block<'_>,
    leaf: Option<&Certificate>,
    password: &str,
) -> Result<PrivateKey, StoreError> {
    if block.is_encrypted {
        return Err(StoreError::OldEncryption);
    }
    let key = match block.label {
        "PRIVATE KEY" => PrivateKey::from_pkcs8(&block.bytes, leaf),
        "RSA PRIVATE KEY" => PrivateKey::from_pkcs1(&block.bytes),
        "EC PRIVATE KEY" => PrivateKey::from_sec1(&block.bytes, leaf),
        "ENCRYPTED PRIVATE KEY" if password.is_empty() => return Err(StoreError::PasswordMissing),
        "ENCRYPTED PRIVATE KEY" => PrivateKey::from_pkcs8(&decrypt(&block.bytes, password)?, leaf),
        other => return Err(StoreError::Algorithm(other.to_owned())),
    };
    key.map_err(damaged(StoreType::Pem))
}

fn decrypt(bytes: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let damaged = damaged(StoreType::Pem);
    let mut protected = Reader::new(bytes).inside(der::SEQUENCE).map_err(damaged)?;
    let algorithm = protected.expect(der::SEQUENCE).map_err(damaged)?;
    let data = protected.octets().map_err(damaged)?;
    let key =
        pbe::decrypt(algorithm, &data, &Password::new(password)).map_err(
            |failure| match failure {
                Failure::Password => StoreError::WrongPassword(StoreType::Pem),
                Failure::Malformed => DAMAGED,
                Failure::Store(error) => error,
            },
        )?;
    // A wrong password has the right padding once in 256 times.
    let is_key = Reader::new(&key).inside(der::SEQUENCE).and_then(|mut key| key.number()).is_ok();
    if is_key { Ok(key) } else { Err(StoreError::WrongPassword(StoreType::Pem)) }
}

/// Returns a line without blanks around it, or the two that it was before files were joined without
/// a newline between them.
fn parts(line: &[u8]) -> [&str; 2] {
    // What is outside the blocks may be in any encoding, and no label is. Some editors begin a file
    // with a byte order mark.
    let line = std::str::from_utf8(line).unwrap_or_default().trim_start_matches('\u{feff}').trim();
    line.find("----------").map_or((line, ""), |end| line.split_at(end + 5)).into()
}

fn blocks(bytes: &[u8]) -> Result<Vec<Block<'_>>, StoreError> {
    let mut blocks = Vec::new();
    let mut lines = bytes.split(|&byte| byte == b'\n' || byte == b'\r').flat_map(parts);
    while let Some(line) = lines.next() {
        let Some(label) = between_dashes(line, "BEGIN ") else { continue };
        let mut text = String::new();
        let mut is_encrypted = false;
        loop {
            let line = lines.next().ok_or(DAMAGED)?;
            if between_dashes(line, "END ").is_some() {
                break;
            }
            if line.contains(':') {
                is_encrypted |= line.starts_with("Proc-Type:") && line.ends_with("ENCRYPTED");
            } else if !is_encrypted {
                text.push_str(line);
            }
        }
        let bytes = BASE64.decode(text.replace([' ', '\t'], "")).map_err(|_| DAMAGED)?;
        blocks.push(Block { label, is_encrypted, bytes });
    }
    Ok(blocks)
}

/// `-----BEGIN CERTIFICATE-----` is `CERTIFICATE`.
fn between_dashes<'a>(line: &'a str, word: &str) -> Option<&'a str> {
    line.strip_prefix("-----")?.strip_suffix("-----")?.strip_prefix(word)
}
