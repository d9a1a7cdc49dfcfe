//! Refuses a reload that would replace a working quorum certificate with one that peers reject,
//! or that would begin to reject the certificates of other members.
//!
//! The active certificate may exist only in the running server's memory, so the pre-reload check
//! gets its chain as input.

use super::handoff;
use oxkeeper_config::ServerConfig;
use oxkeeper_server_peers::handshake::hostname_probe;
use oxkeeper_server_peers::handshake::security::LinkTls;
use oxkeeper_server_runtime::tls::{self, Certificate};
use serde_json::{Value, json};

/// Serialises the active chains, or returns null without quorum TLS.
pub(super) fn active_chains() -> Value {
    let encode = |chain: Vec<Certificate>| -> Vec<String> {
        chain.iter().map(|certificate| handoff::to_base64(certificate.der())).collect()
    };
    json!(tls::quorum_context().map(|context| context.chains().map(encode)))
}

/// Whether the running server rejects members whose certificates do not name their hosts.
pub(super) fn verifies_hostnames(config: &ServerConfig) -> bool {
    config.ensemble.as_ref().is_some_and(|ensemble| ensemble.options.tls.ssl_quorum)
        && tls::quorum_context().is_some_and(|it| it.options().verifies_server_hostname())
}

/// Verifies the configured certificates against the results of [`active_chains`] and
/// [`verifies_hostnames`].
pub(super) fn check(
    config: &ServerConfig,
    active: &Value,
    was_verifying: bool,
) -> Result<(), String> {
    let Some(ensemble) = &config.ensemble else { return Ok(()) };
    let tls = LinkTls::open(config, ensemble.options.tls).map_err(|failure| failure.message)?;
    let Some(tls) = tls else { return Ok(()) };

    // A member that is rejected already is no reason to refuse the reload.
    if !was_verifying && let Some(mismatch) = hostname_probe::find_mismatches(config, &tls).pop() {
        return Err(mismatch);
    }

    let decode = |text: &Value| Certificate::from_der(&handoff::from_base64(text)?).ok();
    // `active` is an array with one certificate chain for each TLS role, in the order of
    // `Context::chains`.
    let active = std::array::from_fn(|role| {
        handoff::as_array(&active[role]).iter().filter_map(decode).collect()
    });
    tls.context.verify_replacement(&active).map_err(|error| error.to_string())
}
