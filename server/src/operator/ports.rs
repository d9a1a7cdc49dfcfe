//! Tracks the listening sockets by option name, so that a reload can pass them on. Also lists each
//! port's TLS and authentication requirements for the health report.

use crate::dispatch::services::Services;
use crate::tls::{self, ClientAuth, Family};
use oxkeeper_config::MetricsProvider;
use oxkeeper_monitor::admin::http;
use oxkeeper_monitor::health::{Port, PortTls};
use std::io;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;

/// The options that name ports. A reload hands each listening socket over under its option.
pub const CLIENTS: &str = "clientPort";
pub const SECURE_CLIENTS: &str = "secureClientPort";
pub const ADMIN: &str = "admin.serverPort";
pub const METRICS: &str = "metricsProvider.httpPort";
pub const SECURE_METRICS: &str = "metricsProvider.httpsPort";

/// Listening sockets, by option.
#[derive(Default)]
pub struct Sockets {
    /// Those from before a reload, until they are taken.
    pub inherited: Vec<(&'static str, TcpListener)>,
    /// Those that serve HTTP.
    pub http: Vec<(&'static str, Arc<TcpListener>)>,
}

impl Sockets {
    pub fn take(&mut self, option: &str) -> Option<TcpListener> {
        let at = self.inherited.iter().position(|(name, _)| *name == option)?;
        Some(self.inherited.swap_remove(at).1)
    }

    /// Returns the inherited socket of a HTTP port, or binds a new one.
    ///
    /// # Errors
    /// See [`http::bind`].
    pub fn http_listener(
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
}

pub fn list(services: &Services) -> Vec<Port> {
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
        let tls = mode(false, config.security.client_port_unification);
        ports.push(Port { needs_auth, ..port("clients", Some(services.client_port()), tls) });
    }
    if let Some(number) = services.secure_client_port {
        let secure = port("clients", Some(number), PortTls::Required);
        ports.push(Port {
            needs_auth,
            needs_certificate: needs_certificate(Family::Client),
            ..secure
        });
    }
    if let Some(options) = config.ensemble.as_ref().map(|ensemble| &ensemble.options) {
        let tls = mode(
            options.tls.ssl_quorum && !options.tls.port_unification,
            options.tls.port_unification,
        );
        ports.push(Port {
            needs_certificate: tls == PortTls::Required && needs_certificate(Family::Quorum),
            needs_auth: options.sasl.server_requires_sasl,
            ..port("members", None, tls)
        });
    }
    if let Some(admin) = &config.operator.admin {
        let plain =
            port("admin", Some(admin.port), mode(admin.force_https, admin.port_unification));
        ports.push(Port { needs_certificate: admin.need_client_auth, ..plain });
    }
    if let MetricsProvider::Prometheus { port: number, .. } = config.operator.metrics {
        let secured = config.operator.metrics_tls.as_ref();
        if secured.is_none_or(|secured| !secured.is_only_port && secured.port != number) {
            ports.push(port("metrics", Some(number), PortTls::Off));
        }
        if let Some(secured) = secured {
            let tls = mode(secured.is_only_port || secured.port != number, true);
            ports.push(Port {
                needs_certificate: secured.client_auth == ClientAuth::Need,
                ..port("metrics", Some(secured.port), tls)
            });
        }
    }
    ports
}

fn mode(is_required: bool, is_offered: bool) -> PortTls {
    match (is_required, is_offered) {
        (true, _) => PortTls::Required,
        (false, true) => PortTls::Optional,
        (false, false) => PortTls::Off,
    }
}
