//! Maps the Java names in the option `ciphersuites` to the cipher suites of rustls, and those to
//! their AEAD algorithms.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Algorithm, CHACHA20_POLY1305};
use rustls::SupportedCipherSuite;
use rustls::crypto::aws_lc_rs::cipher_suite as suite;

/// The supported suites. The client's preference decides among those that both sides have.
static SUITES: [(&str, SupportedCipherSuite, &Algorithm); 9] = [
    ("TLS_AES_256_GCM_SHA384", suite::TLS13_AES_256_GCM_SHA384, &AES_256_GCM),
    ("TLS_AES_128_GCM_SHA256", suite::TLS13_AES_128_GCM_SHA256, &AES_128_GCM),
    ("TLS_CHACHA20_POLY1305_SHA256", suite::TLS13_CHACHA20_POLY1305_SHA256, &CHACHA20_POLY1305),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        &AES_256_GCM,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        &AES_128_GCM,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        &CHACHA20_POLY1305,
    ),
    (
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        &AES_256_GCM,
    ),
    (
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        &AES_128_GCM,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
        &CHACHA20_POLY1305,
    ),
];

pub(crate) fn all() -> Vec<SupportedCipherSuite> {
    SUITES.iter().map(|(_, suite, _)| *suite).collect()
}

pub(crate) fn by_name(name: &str) -> Option<SupportedCipherSuite> {
    SUITES.iter().find(|(known, ..)| *known == name).map(|(_, suite, _)| *suite)
}

/// Finds a suite by its number in the IANA registry.
pub(crate) fn by_number(number: u16) -> Option<SupportedCipherSuite> {
    SUITES.iter().map(|(_, suite, _)| *suite).find(|suite| u16::from(suite.suite()) == number)
}

pub(crate) fn algorithm(suite: SupportedCipherSuite) -> Option<&'static Algorithm> {
    SUITES.iter().find(|(_, known, _)| *known == suite).map(|(.., algorithm)| *algorithm)
}
