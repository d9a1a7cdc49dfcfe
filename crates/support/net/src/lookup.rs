//! Resolves host names for outgoing connections, in the order that Java's properties
//! `java.net.preferIPv4Stack` and `java.net.preferIPv6Addresses` select for the whole process.

use crate::is_ipv4_only;
use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Mutex, PoisonError};

/// The address order of this process. It is the resolver's until [`AddressOrder::set_for_process`]
/// is called, so an application that uses the client library keeps the system's order.
static ORDER: Mutex<AddressOrder> = Mutex::new(AddressOrder::System);

/// The order in which the addresses of a dual-stack host are tried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AddressOrder {
    /// IPv4, then IPv6: Java's default.
    #[default]
    Ipv4First,
    /// IPv6, then IPv4.
    Ipv6First,
    /// The order of the system's resolver.
    System,
}

impl AddressOrder {
    /// Parses `java.net.preferIPv6Addresses`. As in Java, an unknown value means `false`.
    pub fn from_property(value: &str) -> Self {
        match value.to_ascii_lowercase().as_str() {
            "true" => Self::Ipv6First,
            "system" => Self::System,
            _ => Self::Ipv4First,
        }
    }

    /// Returns the order that [`look_up`] uses.
    pub fn of_process() -> Self {
        *ORDER.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the order for all later lookups.
    pub fn set_for_process(self) {
        *ORDER.lock().unwrap_or_else(PoisonError::into_inner) = self;
    }

    fn sort(self, addresses: &mut [SocketAddr]) {
        match self {
            Self::Ipv4First => addresses.sort_by_key(SocketAddr::is_ipv6),
            Self::Ipv6First => addresses.sort_by_key(SocketAddr::is_ipv4),
            Self::System => {}
        }
    }
}

/// Returns the addresses of a host in the order to try them. It may wait for a name server.
///
/// # Errors
/// The name does not resolve, or has no IPv4 address although the process is limited to IPv4.
/// The kind is `NotFound` only if the resolver has answered that the name has no address.
pub fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = resolve(host, port)?;

    let is_ipv6_literal = host.contains(':');
    if is_ipv4_only() && !is_ipv6_literal {
        addresses.retain(SocketAddr::is_ipv4);
        if addresses.is_empty() {
            let reason = "no IPv4 address, which java.net.preferIPv4Stack=true requires";
            return Err(io::Error::new(ErrorKind::AddrNotAvailable, reason));
        }
    }

    AddressOrder::of_process().sort(&mut addresses);
    Ok(addresses)
}

/// Works like `ToSocketAddrs`, which does not tell a missing name from a failed name server.
fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }

    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = getaddrinfo(Some(host), None, Some(hints)).map_err(|error| match error.kind() {
        LookupErrorKind::NoName | LookupErrorKind::NoData => {
            io::Error::new(ErrorKind::NotFound, error)
        }
        _ => io::Error::other(error),
    })?;

    // Entries of other address families are errors, and are skipped.
    let mut addresses: Vec<SocketAddr> = found.flatten().map(|info| info.sockaddr).collect();
    for address in &mut addresses {
        address.set_port(port);
    }
    Ok(addresses)
}

/// Selects which of a host's addresses to listen on: the first IPv4 address, or else the first
/// address. An IPv4 address is preferred whatever the [`AddressOrder`] is.
pub fn listen_address(addresses: &[SocketAddr]) -> Option<SocketAddr> {
    addresses.iter().find(|address| address.is_ipv4()).or(addresses.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_property_orders_the_families_but_does_not_move_listeners() {
        let found: [SocketAddr; 4] =
            ["[::2]:1", "127.0.0.2:2", "[::1]:3", "127.0.0.1:4"].map(|it| it.parse().unwrap());
        for (value, ports) in [
            ("", [2, 4, 1, 3]),
            ("false", [2, 4, 1, 3]),
            ("yes", [2, 4, 1, 3]),
            ("TRUE", [1, 3, 2, 4]),
            ("system", [1, 2, 3, 4]),
        ] {
            let mut addresses = found;
            AddressOrder::from_property(value).sort(&mut addresses);
            assert_eq!(addresses.map(|address| address.port()), ports, "{value}");
            assert_eq!(listen_address(&addresses), Some(found[1]), "{value}");
        }
    }
}
