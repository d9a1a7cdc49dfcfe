//! Binds `clientPort` and `secureClientPort` at startup, or reuses the sockets inherited from a
//! reload. Bind errors name the option to change.

use crate::clients::client_port::connection_limits;
use crate::operator::ports::{CLIENTS, SECURE_CLIENTS, Sockets};
use crate::system::failure::Failure;
use log::info;
use oxkeeper_config::ServerConfig;
use oxkeeper_net::{ConnectionLimits, Listener};
use std::net::SocketAddr;
use std::sync::Arc;

/// The client ports.
pub struct Listeners {
    pub plain: Option<Listener>,
    /// The TLS-only port.
    pub secure: Option<Listener>,
    /// The connection limits of the plaintext port.
    pub limits: Arc<ConnectionLimits>,
}

pub fn has_plain_port(config: &ServerConfig) -> bool {
    let has_none = config.security.is_secure_only
        || config.ensemble.as_ref().is_some_and(|ensemble| !ensemble.has_client_port);
    config.clients.client_port != 0 || !has_none
}

impl Listeners {
    /// Binds the ports that the configuration has, unless they are inherited. A member may have
    /// none.
    pub fn bind(config: &ServerConfig, sockets: &mut Sockets) -> Result<Self, Failure> {
        let plain = if !has_plain_port(config) {
            None
        } else {
            let display_address = match config.clients.client_port_address {
                Some(_) => config.client_address().to_string(),
                None => format!("0.0.0.0/0.0.0.0:{}", config.clients.client_port),
            };
            Some(bind(config, sockets, config.client_address(), &display_address, CLIENTS)?)
        };
        let secure = config.security.secure_client_address;
        let secure = secure
            .map(|address| bind(config, sockets, address, &address.to_string(), SECURE_CLIENTS))
            .transpose()?;
        Ok(Self { plain, secure, limits: connection_limits(config) })
    }

    pub fn ready_message(&self, is_member: bool) -> String {
        let prefix = if is_member { "Looking for a leader; listening on" } else { "Serving on" };
        let address = |listener: &Option<Listener>| {
            listener.as_ref().and_then(|listener| listener.local_address().ok())
        };
        match (address(&self.plain), address(&self.secure)) {
            (Some(plain), Some(secure)) => format!("{prefix} {plain}, and with TLS on {secure}"),
            (Some(plain), None) => format!("{prefix} {plain}"),
            (None, Some(secure)) => format!("{prefix} {secure} (TLS only)"),
            (None, None) => "Started without a client port".to_owned(),
        }
    }
}

pub fn port_of(listener: Option<&Listener>) -> Option<u16> {
    listener.and_then(|listener| listener.local_address().ok()).map(|address| address.port())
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
        let remedy = match error.kind() {
            std::io::ErrorKind::AddrInUse => {
                format!("; stop the process that listens on this port, or change {option}")
            }
            std::io::ErrorKind::AddrNotAvailable if config.ensemble.is_some() => format!(
                "; the address is not assigned to this machine, so check {option}Address, myid \
                 and the server.N line that myid selects"
            ),
            std::io::ErrorKind::AddrNotAvailable => {
                format!("; the address is not assigned to this machine, so check {option}Address")
            }
            std::io::ErrorKind::PermissionDenied => {
                format!(
                    "; ports below 1024 require CAP_NET_BIND_SERVICE, so grant it or change \
                     {option}"
                )
            }
            _ => String::new(),
        };
        Failure::unexpected(format!(
            "Unexpected exception, exiting abnormally: cannot bind to {display_address}: \
             {error}{remedy}"
        ))
    })
}
