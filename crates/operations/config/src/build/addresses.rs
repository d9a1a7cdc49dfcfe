//! Resolves the listen addresses, and checks that `clientPort`, `secureClientPort` and the server's
//! own `server.N` line do not conflict.

use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};

use oxkeeper_zab::{HostPort, Member};

use super::{Loader, Origin};
use crate::key::Key;
use crate::rows;

impl Loader {
    /// Returns the plaintext client port and its listen address. They come from this server's
    /// `server.N` line if it has a client port, and otherwise from `clientPort` and
    /// `clientPortAddress`. A port of `None` means no plaintext port, and an address of `None`
    /// means all addresses.
    pub(super) fn client_address(
        &mut self,
        own_line: Option<&Member>,
        my_id: Option<i64>,
    ) -> (Option<u16>, Option<SocketAddr>) {
        let port = self.get(rows::CLIENT_PORT).and_then(|port| u16::try_from(port).ok());
        let is_port_set = self.is_set_explicitly(rows::CLIENT_PORT);
        let host = self.get(rows::CLIENT_PORT_ADDRESS);
        let address = host.and_then(|host| {
            let origin = self.origin(rows::CLIENT_PORT_ADDRESS);
            if !is_port_set {
                self.problems
                    .push(format!("{origin}: clientPortAddress is set but clientPort is not"));
                return None;
            }
            self.resolve(&origin, rows::CLIENT_PORT_ADDRESS.name, &host)
        });

        let Some(HostPort { host: own_host, port: own_port }) =
            own_line.and_then(|member| member.client.as_ref())
        else {
            return (port, address);
        };
        let key = format!("server.{}", my_id.unwrap_or_default());
        let line = self.quorum_lines.iter().find(|(line, _)| **line == key);
        let origin = line.map_or(Origin::Default, |(_, (_, origin))| origin.clone());
        let own_address = self.resolve(&origin, &key, own_host);

        // As in Java, `clientPort` and `clientPortAddress` must agree with the `server.N` line if
        // they are set.
        let is_port_different = port.is_some_and(|port| port != *own_port);
        let is_address_different = address.is_some() && address != own_address;
        if is_port_different || is_address_different {
            let origin = self.origin(rows::CLIENT_PORT);
            self.problems.push(format!(
                "{origin}: clientPort and clientPortAddress differ from the client address in \
                 this server's server.N line"
            ));
        }
        (Some(*own_port), own_address)
    }

    /// Returns the address of the TLS-only client port.
    pub(super) fn secure_client_address(&mut self) -> Option<SocketAddr> {
        let port = self.get(rows::SECURE_CLIENT_PORT).and_then(|port| u16::try_from(port).ok());
        let origin = self.origin(rows::SECURE_CLIENT_PORT_ADDRESS);
        let address = match self.get(rows::SECURE_CLIENT_PORT_ADDRESS) {
            Some(_) if !self.is_set_explicitly(rows::SECURE_CLIENT_PORT) => {
                self.problems.push(format!(
                    "{origin}: secureClientPortAddress is set but secureClientPort is not set"
                ));
                None
            }
            Some(host) => self.resolve(&origin, rows::SECURE_CLIENT_PORT_ADDRESS.name, &host),
            None => None,
        };

        let mut address =
            address.unwrap_or_else(|| SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0));
        address.set_port(port?);
        Some(address)
    }

    /// Rejects a `secureClientPort` that equals `clientPort` on the same address. Java notices this
    /// only when it fails to bind the second port, so it is a startup error with exit code 1.
    pub(super) fn reject_equal_client_ports(
        &mut self,
        port: Option<u16>,
        address: Option<SocketAddr>,
        secure_address: Option<SocketAddr>,
    ) {
        // Port 0 selects any free port, so two ports of 0 do not conflict.
        let Some(secure_address) = secure_address.filter(|secure_address| {
            port == Some(secure_address.port()) && secure_address.port() > 0
        }) else {
            return;
        };

        let do_addresses_overlap = address.is_none_or(|address| {
            secure_address.ip().is_unspecified() || address.ip() == secure_address.ip()
        });
        if do_addresses_overlap {
            let origin = self.origin(rows::SECURE_CLIENT_PORT);
            let port = secure_address.port();
            self.startup_error = Some(format!(
                "{origin}: secureClientPort={port} is the same as clientPort: change one of them, \
                 or replace secureClientPort with client.portUnification=true to accept TLS and \
                 plaintext on one port"
            ));
        }
    }

    /// Resolves an option that names a host. A wildcard becomes `None`.
    pub(super) fn resolve_host(&mut self, key: Key<String>) -> Option<IpAddr> {
        let origin = self.origin(key);
        let host = self.get(key);
        self.resolve(&origin, key.name, &host).map(|address| address.ip())
    }

    /// Resolves a host name to its first IPv4 address, as Java does, or else to its first address.
    /// A wildcard becomes `None`.
    fn resolve(&mut self, origin: &Origin, name: &str, host: &str) -> Option<SocketAddr> {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let candidates: Vec<SocketAddr> = match (bare, 0).to_socket_addrs() {
            Ok(addresses) => addresses.collect(),
            Err(_) => parse_with_zone(bare).into_iter().collect(),
        };

        let chosen = oxkeeper_net::listen_address(&candidates);
        if chosen.is_none() {
            self.problems.push(format!("{origin}: {name}: cannot resolve host {host}"));
        }
        chosen.filter(|address| !address.ip().is_unspecified())
    }
}

/// Parses an IPv6 address with a zone name, such as `::1%lo`.
///
/// Java accepts a zone name after any address, but the system's resolver only after a link-local
/// address. So this resolves the link-local `fe80::1%<zone>`, and takes the scope id from the
/// result.
fn parse_with_zone(host: &str) -> Option<SocketAddr> {
    let (address, zone) = host.split_once('%')?;
    let address: Ipv6Addr = address.parse().ok()?;
    match (format!("fe80::1%{zone}"), 0).to_socket_addrs().ok()?.next()? {
        SocketAddr::V6(link_local) => {
            Some(SocketAddrV6::new(address, 0, 0, link_local.scope_id()).into())
        }
        SocketAddr::V4(_) => None,
    }
}
