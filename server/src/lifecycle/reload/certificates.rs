//! Refuses a reload that would replace a working quorum certificate with one that peers reject.
//!
//! The active certificate may exist only in the running server's memory, so the pre-reload check
//! gets its chain as input.

use super::handoff;
use crate::peers::handshake::security::LinkTls;
use crate::tls::{self, Certificate};
use oxkeeper_config::ServerConfig;
use serde_json::{Value, json};

/// Serialises the active chains, or returns null without quorum TLS.
pub(super) fn active_chains() -> Value {
    let encode = |chain: Vec<Certificate>| -> Vec<String> {
        chain.iter().map(|certificate| handoff::to_base64(certificate.der())).collect()
    };
    json!(tls::quorum_context().map(|context| context.chains().map(encode)))
}

/// Verifies the configured certificates against the result of [`active_chains`]. Releases up to
/// 0.4.0 send none.
pub(super) fn check(config: &ServerConfig, active: &Value) -> Result<(), String> {
    let Some(ensemble) = &config.ensemble else { return Ok(()) };
    if active.is_null() {
        return Ok(());
    }
    let tls = LinkTls::open(config, ensemble.options.tls).map_err(|failure| failure.message)?;
    let Some(tls) = tls else { return Ok(()) };

    let decode = |text: &Value| Certificate::from_der(&handoff::from_base64(text)?).ok();
    // `active` is an array with one certificate chain for each TLS role, in the order of
    // `Context::chains`.
    let active = std::array::from_fn(|role| {
        handoff::as_array(&active[role]).iter().filter_map(decode).collect()
    });
    tls.context.verify_replacement(&active).map_err(|error| error.to_string())
}
