//! The names and inputs of the fuzz targets. `xtask` compiles this file too.

/// A fuzz target. Its corpus is `dev/fuzz/corpus/NAME`.
pub struct Target {
    pub name: &'static str,
    /// The length of its longest input.
    pub max_bytes: usize,
    /// Directories of test vectors that extend the corpus, relative to the workspace.
    pub vectors: &'static [&'static str],
}

const fn target(name: &'static str, max_bytes: usize, vectors: &'static [&'static str]) -> Target {
    Target { name, max_bytes, vectors }
}

pub const TARGETS: &[Target] = &[
    target("client_frames", 4096, &[]),
    target("server_replies", 4096, &[]),
    target("records", 4096, &[]),
    target(
        "log",
        16_384,
        &["compat-tests/vectors/store/3.9.5-once", "compat-tests/vectors/store/3.9.5-rolled"],
    ),
    target(
        "snapshot",
        16_384,
        &[
            "compat-tests/vectors/store/3.9.5-plain",
            "compat-tests/vectors/store/3.8.0-gz",
            "compat-tests/vectors/store/3.9.5-snappy",
        ],
    ),
    target("session_log", 2048, &[]),
    target("reload_state", 2048, &["crates/core/replica/tests/vectors"]),
    target("config", 4096, &["compat-tests/vectors/config"]),
    target("java_string", 64, &[]),
    target("election", 4096, &["crates/core/zab/tests/vectors"]),
    target("tls", 2048, &[]),
    target("tls_records", 512, &[]),
    target("jaas", 2048, &[]),
    target("rules", 128, &[]),
    target("krb5_conf", 1024, &[]),
    target("key_store", 4096, &["crates/security/keystore/tests/stores"]),
    target("certificate", 2048, &[]),
    target("digest_login", 1024, &[]),
    target("quorum_login", 1024, &[]),
    target("kerberos_token", 2048, &["crates/security/kerberos/tests/tickets"]),
    target("value", 1024, &["crates/operations/value/tests/vectors"]),
];
