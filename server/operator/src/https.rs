//! Configures HTTPS for the AdminServer and the metrics port, and maps the AdminServer's client
//! certificates to `x509` identities.

use log::warn;
use oxkeeper_auth::Identity;
use oxkeeper_config::{AdminConfig, Failure, MetricsTls, ServerConfig};
use oxkeeper_monitor::admin::http::TlsPort;
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_server_runtime::tls::{self, Certificate, ClientAuth, Family, PortMode, Side};

/// Returns the AdminServer's TLS settings, if enabled. As in ZooKeeper, it uses the quorum key
/// store and trust store.
///
/// # Errors
/// The stores cannot be used, or certificates are asked for on a port without TLS.
pub(super) fn admin_server_tls(
    config: &ServerConfig,
    admin: &AdminConfig,
) -> Result<Option<TlsPort>, Failure> {
    let client_auth = admin.tls_client_auth()?;
    let mode = if admin.force_https { PortMode::Tls } else { PortMode::Either };
    client_auth.map(|client_auth| open(config, Family::Quorum, client_auth, mode)).transpose()
}

/// Returns the TLS settings of the metrics port.
///
/// # Errors
/// The stores cannot be used.
pub(super) fn metrics_tls(
    config: &ServerConfig,
    metrics: &MetricsTls,
    mode: PortMode,
) -> Result<TlsPort, Failure> {
    open(config, Family::Metrics, metrics.client_auth, mode)
}

fn open(
    config: &ServerConfig,
    family: Family,
    client_auth: ClientAuth,
    mode: PortMode,
) -> Result<TlsPort, Failure> {
    let options = tls::options(config, family)?.with_client_auth(client_auth);
    // `ssl.quorum.hostnameVerification` is meant for members. The certificates of operators
    // seldom name their addresses.
    let options = if family == Family::Quorum && config.security.fips_mode {
        options.without_client_hostname_verification()
    } else {
        options
    };
    Ok(TlsPort { context: tls::open(options, Side::Server)?, mode })
}

/// Returns the identities for an AdminServer client certificate (`Authorization: x509`).
///
/// The handshake validated it against the quorum trust store. As in ZooKeeper, client identities
/// must be trusted by the client trust store, so both must be the same file.
pub(super) fn identities(
    config: &ServerConfig,
    certificate: &Certificate,
) -> Option<Vec<Identity>> {
    static OTHER_STORES: SharedLogLimiter = SharedLogLimiter::new();
    if !shares_client_trust_store(config) {
        if let Some(suppressed) = OTHER_STORES.allow() {
            warn!(
                "The AdminServer rejected x509 authentication. To enable it, set \
                 ssl.trustStore.location (or ssl.server.trustStore.location, if set) and \
                 ssl.quorum.trustStore.location to the same file; if \
                 ssl.revocationList.location is set, ssl.quorum.revocationList.location must \
                 match it too{suppressed}"
            );
        }
        return None;
    }
    oxkeeper_server_runtime::sasl::certificate_identities(
        &oxkeeper_server_runtime::sasl::x509_scheme(config),
        certificate,
    )
}

/// Returns whether the AdminServer has the trust store and the CRLs of the client port.
pub(super) fn shares_client_trust_store(config: &ServerConfig) -> bool {
    let properties = &config.security.tls.0;
    let quorum_store = properties.get("ssl.quorum.trustStore.location");
    let crl = properties.get("ssl.revocationList.location").filter(|file| !file.is_empty());
    let client_store =
        properties.get("ssl.server.trustStore.location").filter(|file| !file.is_empty());

    quorum_store.is_some()
        && quorum_store == client_store.or(properties.get("ssl.trustStore.location"))
        && (crl.is_none() || crl == properties.get("ssl.quorum.revocationList.location"))
}
