//! One direction of a TLS connection, written from RFC 8446 (sections 5 and 7), RFC 5288 and RFC
//! 7905. It shares only AWS-LC's primitives with the code under test.

use aws_lc_rs::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use rustls::ConnectionTrafficSecrets;
use std::collections::BTreeSet;

pub(super) const ALERT: u8 = 21;
pub(super) const HANDSHAKE: u8 = 22;
pub(super) const DATA: u8 = 23;
const TAG_BYTES: usize = 16;

pub(super) struct Cipher {
    algorithm: &'static aead::Algorithm,
    key: Vec<u8>,
    iv: Vec<u8>,
    sequence: u64,
    /// The traffic secret of TLS 1.3.
    secret: Option<Vec<u8>>,
    used_nonces: BTreeSet<[u8; 12]>,
}

impl Cipher {
    pub(super) fn new(
        (sequence, keys): (u64, ConnectionTrafficSecrets),
        secret: Option<Vec<u8>>,
    ) -> Self {
        let (algorithm, key, iv) = match keys {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
                (&aead::CHACHA20_POLY1305, key, iv)
            }
            _ => panic!("an unknown cipher"),
        };
        let key = key.as_ref().to_vec();
        let iv = iv.as_ref().to_vec();
        Self { algorithm, key, iv, sequence, secret, used_nonces: BTreeSet::new() }
    }

    pub(super) fn is_tls13(&self) -> bool {
        self.secret.is_some()
    }

    pub(super) fn update_key(&mut self) {
        let old = self.secret.take().expect("only TLS 1.3 updates keys");
        let secret = expand_label(&old, "traffic upd", old.len());
        self.key = expand_label(&secret, "key", self.key.len());
        self.iv = expand_label(&secret, "iv", self.iv.len());
        self.sequence = 0;
        self.secret = Some(secret);
    }

    /// Only TLS 1.3 has padding.
    pub(super) fn seal(&mut self, mut kind: u8, content: &[u8], padding: usize) -> Vec<u8> {
        let mut body = content.to_vec();
        if self.is_tls13() {
            body.push(std::mem::replace(&mut kind, DATA));
            body.resize(body.len() + padding, 0);
        }

        let nonce = self.nonce();
        let aad = self.aad(kind, body.len());
        let unique = Nonce::assume_unique_for_key(nonce);
        self.aead().seal_in_place_append_tag(unique, aad, &mut body).expect("encryption");
        self.sequence += 1;

        let explicit = &nonce[nonce.len() - self.explicit_bytes()..];
        [&header(kind, explicit.len() + body.len())[..], explicit, &body[..]].concat()
    }

    /// Takes the first record, and returns its type and content.
    pub(super) fn open(&mut self, records: &mut &[u8]) -> (u8, Vec<u8>) {
        let mut kind = if self.is_tls13() { DATA } else { records[0] };
        let length = usize::from(u16::from_be_bytes([records[3], records[4]]));
        let (record, rest) = records.split_at(5 + length);
        *records = rest;
        assert_eq!(record[..5], header(kind, length));

        let (explicit, body) = record[5..].split_at(self.explicit_bytes());
        let mut nonce = self.nonce();
        if !explicit.is_empty() {
            nonce[4..].copy_from_slice(explicit);
            assert!(self.used_nonces.insert(nonce), "a nonce is used twice");
        }

        let mut content = body.to_vec();
        let aad = self.aad(kind, body.len() - TAG_BYTES);
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.aead().open_in_place(nonce, aad, &mut content).expect("an authentic record");
        self.sequence += 1;

        content.truncate(body.len() - TAG_BYTES);
        if self.is_tls13() {
            kind = content.pop().expect("a content type");
        }
        (kind, content)
    }

    fn aead(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(self.algorithm, &self.key).expect("a key"))
    }

    /// Returns how much of the nonce is sent with the record.
    fn explicit_bytes(&self) -> usize {
        if self.is_tls13() || self.algorithm == &aead::CHACHA20_POLY1305 { 0 } else { 8 }
    }

    fn nonce(&self) -> [u8; 12] {
        let sequence = u128::from(self.sequence).to_be_bytes();
        std::array::from_fn(|at| self.iv[at] ^ sequence[4 + at])
    }

    fn aad(&self, kind: u8, plain_bytes: usize) -> Aad<Vec<u8>> {
        Aad::from(if self.is_tls13() {
            header(kind, plain_bytes + TAG_BYTES).to_vec()
        } else {
            [&self.sequence.to_be_bytes()[..], &header(kind, plain_bytes)[..]].concat()
        })
    }
}

fn header(kind: u8, length: usize) -> [u8; 5] {
    [kind, 3, 3, (length >> 8) as u8, length as u8]
}

/// HKDF-Expand-Label without a context, for at most one block.
fn expand_label(secret: &[u8], label: &str, length: usize) -> Vec<u8> {
    let algorithm = if secret.len() == 48 { hmac::HMAC_SHA384 } else { hmac::HMAC_SHA256 };
    let label = format!("tls13 {label}");
    let input = [&[0, length as u8, label.len() as u8][..], label.as_bytes(), &[0, 1][..]].concat();
    hmac::sign(&hmac::Key::new(algorithm, secret), &input).as_ref()[..length].to_vec()
}
