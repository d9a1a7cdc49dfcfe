//! PEM files: certificates and keys as text, in any order.
//!
//! ZooKeeper finds blocks with a regular expression and not by lines. So a block may begin
//! anywhere, with any number of dashes and in any case, and whatever is no complete block is
//! skipped.

use crate::pbe::{self, Failure, Password};
use crate::{Certificate, ParsedStore, PrivateKey, StoreError, StoreType};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use oxkeeper_java_text::encoding;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);
const CORRUPT: StoreError = StoreError::Damaged(StoreType::Pem);
const BEGIN: &str = "-BEGIN";

/// A PEM block: the text from `BEGIN` to `END`.
pub(crate) struct Block {
    /// The label, such as `PRIVATE KEY`, in upper case and with single spaces.
    label: String,
    /// Whether the block has the legacy header `Proc-Type: 4,ENCRYPTED`.
    is_encrypted: bool,
    /// The decoded content; `None` if the `END` line is missing or the Base64 is invalid.
    pub bytes: Option<Vec<u8>>,
    /// Whether there are spaces or tabs within or after its Base64.
    pub has_spaces: bool,
}

impl Block {
    fn is_certificate(&self) -> bool {
        self.label.ends_with("CERTIFICATE")
    }

    pub(crate) fn is_key(&self) -> bool {
        self.label.ends_with("PRIVATE KEY")
    }
}

/// All certificates count as trusted and, in the file's order, as the chain of the first key.
/// Returns `None` if the bytes have no block.
pub(crate) fn read(bytes: &[u8], password: &str) -> Option<Result<ParsedStore, StoreError>> {
    let blocks = blocks(bytes);
    (!blocks.is_empty()).then(|| assemble(&blocks, password))
}

pub(crate) fn first_certificate(bytes: &[u8]) -> Option<Certificate> {
    Certificate::from_der(&blocks(bytes).into_iter().next()?.bytes?).ok()
}

fn assemble(blocks: &[Block], password: &str) -> Result<ParsedStore, StoreError> {
    let mut store = ParsedStore::default();
    let mut certificates = Vec::new();
    for (number, block) in (1..).zip(blocks.iter().filter(|block| block.is_certificate())) {
        match block.bytes.as_deref().map(Certificate::from_der) {
            Some(Ok(certificate)) => certificates.push(certificate),
            Some(Err(_)) => return Err(StoreError::Certificate(format!("number {number}"))),
            None => store
                .contents
                .remarks
                .push(format!("skipping certificate number {number}: truncated or invalid Base64")),
        }
    }
    if certificates.is_empty() && !store.contents.remarks.is_empty() {
        return Err(CORRUPT);
    }

    let keys = blocks.iter().filter(|block| block.is_key());
    // Use the first key with valid Base64. If there is none, use the first key to report its error.
    if let Some(block) = keys.min_by_key(|block| block.bytes.is_none()) {
        let mut chain = certificates.clone();
        let key = read_key(block, password).and_then(|read| {
            // Java requires the key's own certificate to be first, but other programs accept any
            // order. If it comes later, rebuild the chain from that certificate.
            let key = read(None).ok_or(CORRUPT)?;
            if let Some(own @ 1..) = chain.iter().position(|one| key.belongs_to(one)) {
                chain = chain[own].chain(&certificates);
            }
            read(chain.first()).ok_or(CORRUPT)
        });
        store.contents.has_unused_password =
            !password.is_empty() && block.label != "ENCRYPTED PRIVATE KEY";
        store.add_key("key".to_owned(), key, chain);
    }

    store.contents.trusted = certificates;
    Ok(store)
}

/// Decrypts a key, and returns a function that parses it. That function takes the leaf certificate,
/// if known, from which an elliptic curve key gets its missing public key.
fn read_key(
    block: &Block,
    password: &str,
) -> Result<impl Fn(Option<&Certificate>) -> Option<PrivateKey>, StoreError> {
    if block.is_encrypted {
        return Err(StoreError::OldEncryption);
    }

    let bytes = block.bytes.as_deref().ok_or(CORRUPT)?;
    let bytes = match block.label.as_str() {
        "ENCRYPTED PRIVATE KEY" => match pbe::decrypt_key(bytes, &Password::new(password)) {
            Err(Failure::Password) if password.is_empty() => Err(StoreError::PasswordMissing),
            other => other.map_err(|failure| failure.into_store_error(StoreType::Pem)),
        }?,
        "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => bytes.to_vec(),
        _ if PrivateKey::from_pkcs8(bytes, None).is_ok() => bytes.to_vec(),
        other => return Err(StoreError::Algorithm(other.to_owned())),
    };

    // As in Java, the content decides: Go programs often write PKCS#8 under the older labels.
    Ok(move |leaf: Option<&Certificate>| {
        PrivateKey::from_pkcs8(&bytes, leaf)
            .or_else(|_| PrivateKey::from_sec1(&bytes, leaf))
            .or_else(|_| PrivateKey::from_pkcs1(&bytes))
            .ok()
    })
}

pub(crate) fn blocks(bytes: &[u8]) -> Vec<Block> {
    // PowerShell's `>>` appends UTF-16 to an ASCII file. Removing the NUL characters turns that
    // part into ASCII too.
    let text = encoding::decode(bytes).replace(['\0', encoding::BYTE_ORDER_MARK], "");
    let upper = text.to_ascii_uppercase();
    let starts: Vec<usize> = upper.match_indices(BEGIN).map(|(at, _)| at).collect();
    let ends = starts.iter().skip(1).copied().chain([text.len()]);

    let block = |(&start, end): (&usize, usize)| parse_block(&text[start..end], &upper[start..end]);
    starts.iter().zip(ends).filter_map(block).collect()
}

/// Parses the text from one `BEGIN` to the next. `upper` is the same text in ASCII upper case.
fn parse_block(text: &str, upper: &str) -> Option<Block> {
    let rest = upper.strip_prefix(BEGIN)?.strip_prefix(char::is_whitespace)?;
    let (label, body) = rest.split_once('-').filter(|(label, _)| !label.contains('\n'))?;
    let from = upper.len() - body.len();
    let body = body.find("-END").map(|length| text[from..from + length].trim_matches('-'));

    // Lines with a colon are headers, such as `Proc-Type`.
    let digits = |body: &str| {
        let lines = body.split(['\n', '\r']).filter(|line| !line.contains(':'));
        lines.flat_map(str::split_whitespace).collect::<String>()
    };
    let bytes = body.and_then(|body| BASE64.decode(digits(body)).ok());
    let has_spaces = body.is_some_and(|body| body.trim_start().contains([' ', '\t']));

    Some(Block {
        label: label.split_whitespace().collect::<Vec<_>>().join(" "),
        is_encrypted: body.is_some_and(|body| body.contains("4,ENCRYPTED")),
        has_spaces: has_spaces && bytes.is_some(),
        bytes,
    })
}
