//! The certificates of a server.

use super::Options;
use crate::support::paths::workspace;

/// The supported cipher suites: three each of TLS 1.3, TLS 1.2 with ECDSA, and TLS 1.2 with RSA.
pub const CIPHER_SUITES: [&str; 9] = [
    "TLS_AES_256_GCM_SHA384",
    "TLS_AES_128_GCM_SHA256",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];

/// A file among the key stores of the crate `keystore`.
pub fn key_store_path(name: &str) -> String {
    workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
}

/// Options with certificates, for a Java server, too. The port is that for TLS.
pub fn with_tls(options: Options, port: u16) -> Options {
    options
        .line("secureClientPort", &port.to_string())
        .line("ssl.keyStore.location", &key_store_path("server.pem"))
        .line("ssl.trustStore.location", &key_store_path("ca.pem"))
        .property(
            "zookeeper.serverCnxnFactory",
            "org.apache.zookeeper.server.NettyServerCnxnFactory",
        )
}
