//! Tells the ports that the replaced server will release from those that another process holds.

use oxkeeper_config::ServerConfig;
use oxkeeper_kernel::listeners::Listener;
use std::net::{SocketAddr, ToSocketAddrs as _};

/// Returns the ports of this configuration that are in use now, but only by the server to be
/// replaced. They will be free once that server has stopped.
pub(super) fn released(config: &ServerConfig, listeners: &[Listener]) -> Vec<u16> {
    let wanted = listen_addresses(config);
    let is_in_the_way = |listener: &&Listener| {
        let bound = listener.address;
        wanted.iter().any(|address| {
            let ip = address.ip();
            let overlaps = ip == bound.ip() || ip.is_unspecified() || bound.ip().is_unspecified();
            address.port() == bound.port() && overlaps
        })
    };

    let (own, foreign): (Vec<&Listener>, Vec<_>) =
        listeners.iter().filter(is_in_the_way).partition(|listener| listener.is_held);
    let ports = own.iter().map(|listener| listener.address.port());
    ports.filter(|port| foreign.iter().all(|other| other.address.port() != *port)).collect()
}

fn listen_addresses(config: &ServerConfig) -> Vec<SocketAddr> {
    let mut addresses: Vec<_> = config.configured_ports().iter().map(|it| it.address).collect();
    if let Some(line) = &config.security.secure_line_address {
        addresses.extend(resolve(&line.host, line.port));
    }
    if let Some(ensemble) = &config.ensemble {
        for own in ensemble.own_addresses() {
            addresses.extend(resolve(ensemble.listen_host(own), own.election_port));
        }
    }
    addresses
}

fn resolve(host: &str, port: u16) -> impl Iterator<Item = SocketAddr> {
    (host, port).to_socket_addrs().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::preflight::settings::tests::load;

    #[test]
    fn port_is_released_only_if_no_other_process_is_in_the_way() {
        let listeners = [
            ("127.0.0.1:2181", true),
            ("127.0.0.2:2181", false),
            ("127.0.0.1:3888", true),
            ("127.0.0.2:3888", false),
            ("[::]:8080", false),
            ("[::]:9393", true),
        ];
        let listeners = listeners
            .map(|(address, is_held)| Listener { address: address.parse().unwrap(), is_held });
        for (lines, expected) in [
            ("clientPortAddress=127.0.0.1", &[2181, 3888][..]),
            ("clientPortAddress=127.0.0.2", &[3888]),
            ("admin.serverPort=9393", &[3888, 9393]),
            ("quorumListenOnAllIPs=true", &[]),
            ("server.1=127.0.0.1:2888:3888;;9393", &[3888, 9393]),
        ] {
            let config = load(&format!("server.1=127.0.0.1:2888:3888\n{lines}"));
            assert_eq!(released(&config, &listeners), expected, "{lines}");
        }
    }
}
