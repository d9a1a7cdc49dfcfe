//! Tracks the listening sockets by option name, so that a reload can pass them on. Also lists the
//! bound ports with their TLS and authentication requirements for the health report.

use oxkeeper_config::ports::{ADMIN, METRICS, SECURE_METRICS};
use oxkeeper_monitor::admin::http;
use oxkeeper_monitor::health::{Port, PortTls, UnservedPort};
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_runtime::tls::{self, ClientAuth, Family};
use std::io;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;

/// Listening sockets, by option.
#[derive(Default)]
pub struct Sockets {
    /// The sockets inherited through a reload, until they are taken.
    pub inherited: Vec<(&'static str, TcpListener)>,
    /// The sockets that serve HTTP.
    pub http: Vec<(&'static str, Arc<TcpListener>)>,
    /// The HTTP ports that could not be opened.
    pub unserved: Vec<UnservedPort>,
}

impl Sockets {
    pub fn take(&mut self, option: &str) -> Option<TcpListener> {
        let at = self.inherited.iter().position(|(name, _)| *name == option)?;
        Some(self.inherited.swap_remove(at).1)
    }

    /// Returns the inherited socket of an HTTP port, or binds a new one.
    ///
    /// # Errors
    /// See [`http::bind`].
    pub(crate) fn http_listener(
        &mut self,
        option: &'static str,
        address: Option<IpAddr>,
        port: u16,
    ) -> io::Result<Arc<TcpListener>> {
        let listener = Arc::new(self.take(option).map_or_else(|| http::bind(address, port), Ok)?);
        // An inherited socket may have been a client port, which is non-blocking.
        listener.set_nonblocking(false)?;
        self.http.push((option, listener.clone()));
        Ok(listener)
    }

    /// Records that the port of this option is not served, and closes it if it was bound.
    pub(crate) fn abandon(&mut self, option: &str, port: UnservedPort) {
        self.inherited.retain(|(name, _)| *name != option);
        self.http.retain(|(name, _)| *name != option);
        self.unserved.push(port);
    }
}

/// Tells the health checks which HTTP ports are bound, and which have failed.
pub fn record_http_ports(
    services: &Services,
    bound: &[(&'static str, Arc<TcpListener>)],
    unserved: &[UnservedPort],
) {
    for (option, listener) in bound {
        if let Ok(address) = listener.local_addr() {
            services.health.ports.record_http_port(option, address.port());
        }
    }
    for port in unserved {
        services.health.ports.record_unserved(port.clone());
    }
}

/// Returns the configured ports that the server runs without.
pub(crate) fn unserved(services: &Services) -> Vec<UnservedPort> {
    let mut ports = services.health.ports.unserved();
    if let Some(failure) = services.secure_port.failure() {
        ports.push(UnservedPort {
            port: failure.port,
            purpose: "TLS client",
            reason: failure.reason,
            remedy: "correct the cause, or the server.N line. The server retries by itself, but a \
                     changed option needs a reload",
        });
    }
    ports
}

/// Returns the ports that the server listens on, with their security settings.
pub(crate) fn list(services: &Services) -> Vec<Port> {
    let config = &services.config;
    let needs_certificate = |family| {
        tls::options(config, family).is_ok_and(|options| options.client_auth() == ClientAuth::Need)
    };
    let port = |purpose, number, tls| Port {
        purpose,
        number,
        tls,
        needs_certificate: false,
        needs_auth: false,
    };
    let mut ports = Vec::new();

    let needs_auth = config.security.enforced_schemes.is_some();
    if services.client_port() != 0 {
        let tls = port_tls(false, config.security.client_port_unification);
        ports.push(Port { needs_auth, ..port("clients", Some(services.client_port()), tls) });
    }
    if let Some(number) = services.secure_port.number() {
        let secure = port("clients", Some(number), PortTls::Required);
        ports.push(Port {
            needs_auth,
            needs_certificate: needs_certificate(Family::Client),
            ..secure
        });
    }

    if let Some(options) = config.ensemble.as_ref().map(|ensemble| &ensemble.options) {
        let tls = port_tls(
            options.tls.ssl_quorum && !options.tls.port_unification,
            options.tls.port_unification,
        );
        ports.push(Port {
            needs_certificate: tls == PortTls::Required && needs_certificate(Family::Quorum),
            needs_auth: options.sasl.server_requires_sasl,
            ..port("members", None, tls)
        });
    }

    let bound = |option| services.health.ports.http_port(option);
    if let Some((admin, number)) = config.operator.admin.as_ref().zip(bound(ADMIN)) {
        let plain =
            port("admin", Some(number), port_tls(admin.force_https, admin.port_unification));
        ports.push(Port { needs_certificate: admin.need_client_auth, ..plain });
    }
    if let Some(number) = bound(METRICS) {
        ports.push(port("metrics", Some(number), PortTls::Off));
    }
    if let Some((tls_options, number)) =
        config.operator.metrics_tls.as_ref().zip(bound(SECURE_METRICS))
    {
        // With the same number in both options, one socket serves both protocols.
        let tls = port_tls(tls_options.is_only_port || bound(METRICS).is_some(), true);
        ports.push(Port {
            needs_certificate: tls_options.client_auth == ClientAuth::Need,
            ..port("metrics", Some(number), tls)
        });
    }
    ports
}

fn port_tls(is_required: bool, is_offered: bool) -> PortTls {
    match (is_required, is_offered) {
        (true, _) => PortTls::Required,
        (false, true) => PortTls::Optional,
        (false, false) => PortTls::Off,
    }
}
