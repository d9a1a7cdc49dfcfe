//! Gives the input to AWS-LC, as a peer's certificate and as a file of revocation lists. libFuzzer
//! sees no coverage inside that library, so this mainly tests our calls of it.

use oxkeeper_x509::{Certificate, Hash, SignatureMethod, validate};
use std::sync::LazyLock;

/// The beginning of 2030.
const NOW: i64 = 1_893_456_000;

/// It has signed one of the seeds.
static CA: LazyLock<Certificate> = LazyLock::new(|| {
    let file = include_bytes!("../../../crates/security/keystore/tests/stores/ca.pem");
    let store = oxkeeper_keystore::read(file, "", None).expect("a store");
    Certificate::from_der(store.trusted[0].der()).expect("a certificate")
});

pub(crate) fn decode(bytes: &[u8]) {
    if let Some(peer) = Certificate::from_peer_der(bytes) {
        let _ = (peer.subject(), CA.conflicts_with_key_id_in(&peer));
        if validate(&[&peer, &CA], NOW).is_ok() {
            assert!(CA.matches_issuer_of(&peer));
        }
        assert!(validate(&[&CA, &peer], NOW).is_err() || peer.key() == CA.key());
        if let Some(key) = peer.key() {
            let _ = (key.kind(), key.bits());
            for method in [
                SignatureMethod::Hashed(Hash::Sha256),
                SignatureMethod::Pss(Hash::Sha512),
                SignatureMethod::Pure,
            ] {
                let _ = key.verify(method, b"message", bytes);
            }
        }
    }
    for list in oxkeeper_tls::decode_revocation_lists(bytes).into_iter().flatten() {
        let _ = (list.issuer(), list.update_times(), list.has_unsupported_critical_extension());
        let _ = list.is_signed_by(&CA.key().expect("a key"));
        assert!(!list.is_revoked(&CA) || list.has_issuer(&CA));
    }
}
