//! The certificates of a server.

use super::Options;
use crate::support::paths::workspace;

/// A file among the key stores of the crate `keystore`.
pub fn key_store_path(name: &str) -> String {
    workspace().join("crates/keystore/tests/stores").join(name).display().to_string()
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
