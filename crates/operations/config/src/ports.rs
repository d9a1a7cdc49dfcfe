//! The client and HTTP ports that a server with a given configuration binds.
//!
//! Two kinds of port are not listed here, because their hosts have to be resolved first: the
//! election ports, and the TLS port of the server's own `server.N` line.

use crate::{MetricsProvider, ServerConfig};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

// The options that name ports. A reload hands each listening socket over under its option, so these
// texts must not change.

/// The plaintext client port.
pub const CLIENTS: &str = "clientPort";
/// The TLS-only client port.
pub const SECURE_CLIENTS: &str = "secureClientPort";
/// The AdminServer's port.
pub const ADMIN: &str = "admin.serverPort";
/// The HTTP port for metrics.
pub const METRICS: &str = "metricsProvider.httpPort";
/// The HTTPS port for metrics. It also serves HTTP if both options have the same number.
pub const SECURE_METRICS: &str = "metricsProvider.httpsPort";

/// A port that a configuration needs.
#[derive(Clone, Copy, Debug)]
pub struct ConfiguredPort {
    /// The option that names it.
    pub option: &'static str,
    /// The IPv6 wildcard if no host is configured. Port 0 lets the system choose.
    pub address: SocketAddr,
}

impl ServerConfig {
    /// Returns the client and HTTP ports, one for each socket.
    #[must_use]
    pub fn configured_ports(&self) -> Vec<ConfiguredPort> {
        let at = |host: Option<IpAddr>, port| {
            SocketAddr::new(host.unwrap_or(Ipv6Addr::UNSPECIFIED.into()), port)
        };
        let operator = &self.operator;
        let mut ports = vec![
            (CLIENTS, self.has_plain_port().then(|| self.client_address())),
            (SECURE_CLIENTS, self.security.secure_client_address),
            (ADMIN, operator.admin.as_ref().map(|admin| at(admin.address, admin.port))),
        ];

        if let MetricsProvider::Prometheus { address, .. } = operator.metrics {
            let tls = operator.metrics_tls.as_ref();
            ports.push((METRICS, self.plain_metrics_port().map(|port| at(address, port))));
            ports.push((SECURE_METRICS, tls.map(|tls| at(address, tls.port))));
        }
        ports
            .into_iter()
            .filter_map(|(option, at)| Some(ConfiguredPort { option, address: at? }))
            .collect()
    }

    /// Returns whether there is a plaintext client port. Port 0 normally lets the system choose
    /// one. It means no port if the configuration has only a TLS port, or if it gives an ensemble
    /// member no client port at all.
    #[must_use]
    pub fn has_plain_port(&self) -> bool {
        let is_absent = self.security.is_secure_only
            || self.ensemble.as_ref().is_some_and(|ensemble| !ensemble.has_client_port);
        self.clients.client_port != 0 || !is_absent
    }

    /// Returns the HTTP port for metrics, if it has a socket of its own.
    #[must_use]
    pub fn plain_metrics_port(&self) -> Option<u16> {
        let MetricsProvider::Prometheus { port, .. } = self.operator.metrics else { return None };
        let tls = self.operator.metrics_tls.as_ref();
        tls.is_none_or(|tls| !tls.is_only_port && tls.port != port).then_some(port)
    }
}
