//! Protects the records of one direction of a connection with an AEAD of AWS-LC, as specified by
//! RFC 8446 section 5 (TLS 1.3), RFC 5288 (AES-GCM in TLS 1.2) and RFC 7905 (ChaCha20 in TLS 1.2).
//!
//! A nonce is the IV XOR the sequence number. Only this file reads or changes a sequence number,
//! and it only ever increments one (`nonce-used-once` in `docs/internals/reload.md`).

use crate::suites;
use aws_lc_rs::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use oxkeeper_net::fields::{put_bytes, take_array, take_bytes};
use rustls::crypto::cipher::AeadKey;
use rustls::{ConnectionTrafficSecrets, ContentType, Error, PeerMisbehaved, SupportedCipherSuite};
use std::ops::Range;

/// The length of a record header: content type (1 byte), version (2) and length (2).
pub(super) const HEADER_BYTES: usize = 5;
/// The maximum plaintext length of a record.
pub(super) const MAX_DATA: usize = 16_384;
const TAG_BYTES: usize = 16;
const MAX_KEY_BYTES: usize = 32;
/// The length of the end of the nonce, which AES-GCM in TLS 1.2 sends with each record.
const EXPLICIT_NONCE_BYTES: usize = 8;

/// A traffic key and its sequence number. It must not be `Clone`: a copy would repeat nonces.
pub(super) struct Cipher {
    aead: LessSafeKey,
    /// The key, padded with zeros, for [`Self::export`]. This type erases it when dropped.
    key: AeadKey,
    iv: [u8; NONCE_LEN],
    /// The sequence number of the next record.
    sequence: u64,
    is_tls13: bool,
    /// How many bytes of the nonce precede the ciphertext.
    explicit_bytes: usize,
}

impl Cipher {
    /// Continues from a sequence number and key of rustls.
    pub(super) fn from_secrets(
        suite: SupportedCipherSuite,
        (sequence, secrets): (u64, ConnectionTrafficSecrets),
    ) -> Result<Self, Error> {
        let cipher = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv }
            | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
            | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                Self::new(suite, key.as_ref(), iv.as_ref(), sequence)
            }
            _ => None,
        };
        cipher.ok_or_else(|| Error::General("unsupported traffic key".to_owned()))
    }

    /// Returns `None` if the key or the IV does not fit the suite.
    fn new(suite: SupportedCipherSuite, key: &[u8], iv: &[u8], sequence: u64) -> Option<Self> {
        let algorithm = suites::algorithm(suite)?;
        let aead = LessSafeKey::new(UnboundKey::new(algorithm, key).ok()?);
        let mut padded = [0; MAX_KEY_BYTES];
        padded.get_mut(..key.len())?.copy_from_slice(key);

        let is_tls13 = suite.tls13().is_some();
        let has_explicit_nonce = !is_tls13 && algorithm != &CHACHA20_POLY1305;
        Some(Self {
            aead,
            key: padded.into(),
            iv: iv.try_into().ok()?,
            sequence,
            is_tls13,
            explicit_bytes: if has_explicit_nonce { EXPLICIT_NONCE_BYTES } else { 0 },
        })
    }

    pub(super) fn export(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.key.as_ref()[..self.aead.algorithm().key_len()]);
        put_bytes(out, &self.iv);
        out.extend_from_slice(&self.sequence.to_be_bytes());
    }

    pub(super) fn import(suite: SupportedCipherSuite, input: &mut &[u8]) -> Option<Self> {
        let key = take_bytes(input)?;
        let iv = take_bytes(input)?;
        let sequence = u64::from_be_bytes(take_array(input)?);
        Self::new(suite, key, iv, sequence)
    }

    /// Appends one record with at most [`MAX_DATA`] bytes. After an error, `records` is unchanged.
    pub(super) fn seal(
        &mut self,
        kind: ContentType,
        data: &[u8],
        records: &mut Vec<u8>,
    ) -> Result<(), Error> {
        let (sequence, nonce) = self.take_nonce().ok_or(Error::EncryptError)?;

        // TLS 1.3 encrypts the real type behind the data.
        let outer_kind = if self.is_tls13 { ContentType::ApplicationData } else { kind };
        let length = self.explicit_bytes + data.len() + usize::from(self.is_tls13) + TAG_BYTES;
        let header = header(outer_kind, length);

        let start = records.len();
        records.reserve(HEADER_BYTES + length);
        records.extend_from_slice(&header);
        records.extend_from_slice(&nonce[NONCE_LEN - self.explicit_bytes..]);
        let content_start = records.len();
        records.extend_from_slice(data);
        if self.is_tls13 {
            records.push(kind.into());
        }

        let tls12_aad = tls12_aad(sequence, header, data.len());
        let aad = Aad::from(if self.is_tls13 { &header[..] } else { &tls12_aad[..] });
        let nonce = Nonce::assume_unique_for_key(nonce);
        let content = &mut records[content_start..];
        let Ok(tag) = self.aead.seal_in_place_separate_tag(nonce, aad, content) else {
            // The plaintext must not be sent.
            records.truncate(start);
            return Err(Error::EncryptError);
        };
        records.extend_from_slice(tag.as_ref());
        Ok(())
    }

    /// Decrypts a complete record in place. Returns its type and the position of its content.
    pub(super) fn open(&mut self, record: &mut [u8]) -> Result<(ContentType, Range<usize>), Error> {
        let (sequence, mut nonce) = self.take_nonce().ok_or(Error::DecryptError)?;
        let (&mut received_header, body) =
            record.split_first_chunk_mut::<HEADER_BYTES>().ok_or(Error::DecryptError)?;
        let length = body.len().checked_sub(self.explicit_bytes + TAG_BYTES);
        let length = length.ok_or(Error::DecryptError)?;
        if self.is_tls13 && received_header != header(ContentType::ApplicationData, body.len()) {
            return Err(Error::DecryptError);
        }

        let (explicit, ciphertext) = body.split_at_mut(self.explicit_bytes);
        nonce[NONCE_LEN - explicit.len()..].copy_from_slice(explicit);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tls12_aad = tls12_aad(sequence, received_header, length);
        let aad = Aad::from(if self.is_tls13 { &received_header[..] } else { &tls12_aad[..] });
        let content =
            self.aead.open_in_place(nonce, aad, ciphertext).map_err(|_| Error::DecryptError)?;

        // In TLS 1.3, the limit includes the padding but not the type.
        if length > MAX_DATA + usize::from(self.is_tls13) {
            return Err(Error::PeerSentOversizedRecord);
        }
        let start = HEADER_BYTES + self.explicit_bytes;
        if !self.is_tls13 {
            return Ok((received_header[0].into(), start..start + length));
        }

        // The data is followed by the type, and then by zeros as padding.
        let kind_at = content.iter().rposition(|byte| *byte != 0);
        let kind_at = kind_at.ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        Ok((content[kind_at].into(), start..start + kind_at))
    }

    /// Uses up the next sequence number, and returns it with its nonce. Returns `None` instead of
    /// wrapping around.
    fn take_nonce(&mut self) -> Option<(u64, [u8; NONCE_LEN])> {
        let sequence = self.sequence;
        self.sequence = sequence.checked_add(1)?;

        let mut nonce = self.iv;
        for (byte, mask) in nonce[NONCE_LEN - 8..].iter_mut().zip(sequence.to_be_bytes()) {
            *byte ^= mask;
        }
        Some((sequence, nonce))
    }
}

/// TLS 1.3 has the version of 1.2 on its records.
fn header(kind: ContentType, length: usize) -> [u8; HEADER_BYTES] {
    let [high, low] = (length as u16).to_be_bytes();
    [kind.into(), 3, 3, high, low]
}

/// Returns what TLS 1.2 authenticates besides the data: the sequence number, the type and version
/// from the header, and the length of the plaintext.
fn tls12_aad(sequence: u64, header: [u8; HEADER_BYTES], length: usize) -> [u8; 13] {
    let mut aad = [0; 13];
    aad[..8].copy_from_slice(&sequence.to_be_bytes());
    aad[8..11].copy_from_slice(&header[..3]);
    aad[11..].copy_from_slice(&(length as u16).to_be_bytes());
    aad
}
