//! Binds the plaintext and the secure client port at startup, or reuses the sockets inherited from
//! a reload. Bind errors name the option to change.

use log::info;
use oxkeeper_config::ports::{CLIENTS, SECURE_CLIENTS};
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_net::{ConnectionLimits, Listener};
use oxkeeper_server_node::clients::client_port::{bind_failure, connection_limits};
use oxkeeper_server_node::clients::line_ports;
use oxkeeper_server_node::dispatch::secure_port::SecurePortFailure;
use oxkeeper_server_operator::ports::Sockets;
use oxkeeper_server_runtime::tls::ClientContext;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

/// The listening sockets of the client ports.
pub(crate) struct Listeners {
    pub plain: Option<Listener>,
    /// The TLS-only port.
    pub secure: Option<Listener>,
    /// Why the TLS port of this server's `server.N` line could not be opened, if it could not.
    pub secure_failure: Option<SecurePortFailure>,
    /// The connection limits of the plaintext port.
    pub limits: Arc<ConnectionLimits>,
    /// As in ZooKeeper, the TLS port has limits of its own.
    pub secure_limits: Arc<ConnectionLimits>,
}

impl Listeners {
    /// Binds the ports that the configuration has, unless they are inherited. A member may have
    /// none.
    pub(crate) fn bind(
        config: &ServerConfig,
        client_tls: &ClientContext,
        sockets: &mut Sockets,
    ) -> Result<Self, Failure> {
        let plain = if config.has_plain_port() {
            let display_address = match config.clients.client_port_address {
                Some(_) => config.client_address().to_string(),
                None => format!("0.0.0.0/0.0.0.0:{}", config.clients.client_port),
            };
            let listener =
                bind(config, sockets, config.client_address(), &display_address, CLIENTS)?;
            Some(add_ipv6_loopback(config, listener)?)
        } else {
            None
        };

        let secure = config.security.secure_client_address;
        let secure = secure
            .map(|address| bind(config, sockets, address, &address.to_string(), SECURE_CLIENTS))
            .transpose()?;
        let (secure, secure_failure) = match bind_line_port(config, client_tls, sockets) {
            Ok(line_listener) => (secure.or(line_listener), None),
            Err(failure) => (secure, Some(failure)),
        };

        Ok(Self {
            plain,
            secure,
            secure_failure,
            limits: connection_limits(config),
            secure_limits: connection_limits(config),
        })
    }

    pub(crate) fn ready_message(&self, is_member: bool) -> String {
        let prefix = if is_member { "Looking for a leader; listening on" } else { "Serving on" };
        match (address_of(self.plain.as_ref()), address_of(self.secure.as_ref())) {
            (Some(plain), Some(secure)) => format!("{prefix} {plain}, and with TLS on {secure}"),
            (Some(plain), None) => format!("{prefix} {plain}"),
            (None, Some(secure)) => format!("{prefix} {secure} (TLS only)"),
            (None, None) => "Started without a client port".to_owned(),
        }
    }
}

pub(super) fn address_of(listener: Option<&Listener>) -> Option<SocketAddr> {
    listener?.local_address().ok()
}

/// Binds the TLS port of the own `server.N` line, if there is one.
fn bind_line_port(
    config: &ServerConfig,
    client_tls: &ClientContext,
    sockets: &mut Sockets,
) -> Result<Option<Listener>, SecurePortFailure> {
    // Take the inherited socket first, so that any failure below closes it. If it stayed open,
    // clients would wait in its backlog and never be accepted.
    let inherited = sockets.take(SECURE_CLIENTS);
    let Some(address) = line_ports::prepare_configured_port(config, client_tls).transpose()? else {
        return Ok(None);
    };

    let listener = match inherited {
        Some(inherited) => Listener::adopt(inherited),
        None => {
            info!("binding to port {address}");
            Listener::bind(address, config.clients.client_port_listen_backlog)
        }
    };
    listener.map(Some).map_err(|error| bind_failure(address, &error))
}

/// Binds the client port that `option` configures.
fn bind(
    config: &ServerConfig,
    sockets: &mut Sockets,
    address: SocketAddr,
    display_address: &str,
    option: &str,
) -> Result<Listener, Failure> {
    if let Some(inherited) = sockets.take(option) {
        return Listener::adopt(inherited)
            .map_err(Failure::with_context("cannot reuse a listening socket after the reload"));
    }

    info!("binding to port {display_address}");
    Listener::bind(address, config.clients.client_port_listen_backlog).map_err(|error| {
        let remedy = bind_remedy(config, option, error.kind());
        Failure::unexpected(format!(
            "Unexpected exception, exiting abnormally: cannot bind to {display_address}: \
             {error}{remedy}"
        ))
    })
}

/// Adds `::1` to the client port of a server without a configuration.
fn add_ipv6_loopback(config: &ServerConfig, listener: Listener) -> Result<Listener, Failure> {
    if !config.clients.adds_ipv6_loopback {
        return Ok(listener);
    }
    listener.with_ipv6_loopback().map_err(|error| {
        let port = config.clients.client_port;
        let remedy = bind_remedy(config, CLIENTS, error.kind());
        Failure::unexpected(format!("cannot bind to [::1]:{port}: {error}{remedy}"))
    })
}

/// Returns the advice to append to a bind error, which may be empty.
fn bind_remedy(config: &ServerConfig, option: &str, error: ErrorKind) -> String {
    match error {
        ErrorKind::AddrInUse => {
            format!("; stop the process that listens on this port, or change {option}")
        }
        ErrorKind::AddrNotAvailable if config.ensemble.is_some() => format!(
            "; the address is not assigned to this machine, so check {option}Address, myid and \
             the server.N line that myid selects"
        ),
        ErrorKind::AddrNotAvailable => {
            format!("; the address is not assigned to this machine, so check {option}Address")
        }
        ErrorKind::PermissionDenied => format!(
            "; ports below 1024 require CAP_NET_BIND_SERVICE, so grant it or change {option}"
        ),
        _ => String::new(),
    }
}
