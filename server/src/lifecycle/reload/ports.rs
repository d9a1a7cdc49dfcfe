//! Matches the server's listening sockets to the ports of the new configuration during a reload.
//! Unchanged ports keep their sockets. New ports are test-bound beforehand, so that a conflict
//! refuses the reload instead of killing the server.

use oxkeeper_config::ServerConfig;
use oxkeeper_config::ports::{ConfiguredPort, SECURE_CLIENTS};
use oxkeeper_net::Listener;
use oxkeeper_server_node::clients::line_ports;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};

/// Returns the TLS port of this server's `server.N` line. Unlike with
/// [`ServerConfig::configured_ports`], the server can start even if this port cannot be opened.
pub(super) fn line_port(config: &ServerConfig) -> Option<ConfiguredPort> {
    let address = line_ports::configured_address(config)?;
    Some(ConfiguredPort { option: SECURE_CLIENTS, address })
}

/// Returns whether the socket bound for `option` can be reused for `wanted`. Port 0 reuses the
/// socket of the same option.
fn is_served_by(wanted: ConfiguredPort, option: &str, bound: SocketAddr) -> bool {
    let is_same_host = if wanted.address.ip().is_unspecified() {
        bound.ip().is_unspecified() && !(oxkeeper_net::is_ipv4_only() && bound.is_ipv6())
    } else {
        wanted.address.ip().to_canonical() == bound.ip().to_canonical()
    };
    let port = wanted.address.port();
    let is_same_port = if port == 0 { option == wanted.option } else { port == bound.port() };
    is_same_host && is_same_port
}

/// Returns whether two addresses cannot be bound at once.
fn collide(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() != 0 && (reaches(one, other) || reaches(other, one))
}

/// Returns whether a connection to `address` arrives at a socket that is bound to `bound`.
pub(super) fn reaches(address: SocketAddr, bound: SocketAddr) -> bool {
    let is_any = bound.ip().is_unspecified() && (bound.is_ipv6() || address.is_ipv4());
    address.port() == bound.port() && (is_any || address.ip() == bound.ip().to_canonical())
}

/// Gives each wanted port its socket, and closes the others so that their ports can be bound.
pub(super) fn assign_listeners(
    mut configured: Vec<ConfiguredPort>,
    mut sockets: Vec<(String, TcpListener)>,
) -> Vec<(&'static str, TcpListener)> {
    // An explicit port number has priority over an ephemeral port that happens to match it.
    configured.sort_by_key(|configured| configured.address.port() == 0);
    let find = |configured: ConfiguredPort| {
        let serves = |(option, socket): &(String, TcpListener)| {
            socket.local_addr().is_ok_and(|bound| is_served_by(configured, option, bound))
        };
        Some((configured.option, sockets.swap_remove(sockets.iter().position(serves)?).1))
    };
    configured.into_iter().filter_map(find).collect()
}

/// Binds each new port for a moment. `bound_ports` are the ports of the running server, by option.
///
/// # Errors
/// The first port that the new binary could not bind, and why.
pub(super) fn check_bindable(
    configured: &[ConfiguredPort],
    bound_ports: &[(String, SocketAddr)],
) -> Result<(), String> {
    for (at, new) in configured.iter().enumerate() {
        let ConfiguredPort { option, mut address } = *new;
        let port = address.port();
        if let Some(other) = configured[..at].iter().find(|other| collide(other.address, address)) {
            let other = other.option;
            return Err(format!("{option} {port} conflicts with {other}: change one of them"));
        }
        if bound_ports.iter().any(|(option, bound)| is_served_by(*new, option, *bound)) {
            continue;
        }

        // The running server holds this port until the exec, so only the address can be tested.
        if bound_ports.iter().any(|(_, bound)| collide(*bound, address)) {
            address.set_port(0);
        }
        if let Err(error) = Listener::bind(address, -1) {
            let remedy = match error.kind() {
                ErrorKind::AddrInUse => {
                    "stop the process that listens on this port, or choose another port"
                }
                ErrorKind::PermissionDenied => "ports below 1024 require CAP_NET_BIND_SERVICE",
                _ => "use an address that is assigned to this machine",
            };
            return Err(format!("{option}: cannot bind to {}: {error}; {remedy}", new.address));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_config::ports::{ADMIN, CLIENTS};

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn listener_is_reused_only_for_the_same_address() {
        for (configured, option, bound, expected) in [
            ("[::]:2181", CLIENTS, "[::]:2181", true),
            ("0.0.0.0:2181", CLIENTS, "[::]:2181", true),
            ("[::]:2181", SECURE_CLIENTS, "[::]:2181", true),
            ("[::]:2182", CLIENTS, "[::]:2181", false),
            ("10.0.0.1:2181", CLIENTS, "[::]:2181", false),
            ("[::]:2181", CLIENTS, "10.0.0.1:2181", false),
            ("[::]:0", CLIENTS, "[::]:40000", true),
            ("[::]:0", ADMIN, "[::]:40000", false),
        ] {
            let configured = ConfiguredPort { option: CLIENTS, address: address(configured) };
            assert_eq!(
                is_served_by(configured, option, address(bound)),
                expected,
                "{configured:?} {bound}"
            );
        }
    }

    #[test]
    fn new_port_must_not_be_used_by_another_process_or_option() {
        let socket = TcpListener::bind("127.0.0.1:0").expect("a port");
        let in_use = socket.local_addr().expect("bound");
        let (clients, admin) = (
            ConfiguredPort { option: CLIENTS, address: in_use },
            ConfiguredPort { option: ADMIN, address: in_use },
        );
        let bound_ports =
            |host: &str| [(CLIENTS.to_owned(), address(&format!("{host}:{}", in_use.port())))];
        assert!(
            check_bindable(&[clients], &[])
                .is_err_and(|text| text.contains("listens on this port"))
        );
        assert_eq!(check_bindable(&[clients], &bound_ports("127.0.0.1")), Ok(()));
        assert_eq!(check_bindable(&[clients], &bound_ports("[::]")), Ok(()));
        let twice = check_bindable(&[clients, admin], &bound_ports("127.0.0.1"));
        assert!(twice.is_err_and(|text| text.contains("change one of them")));
    }
}
