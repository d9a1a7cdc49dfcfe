//! Detects a member whose own name resolves to loopback while other members are remote. Debian and
//! Ubuntu map the host name to 127.0.1.1 in `/etc/hosts`, so this member binds its quorum and
//! election ports where nobody can reach them.

use super::names;
use log::warn;
use std::net::IpAddr;
use std::thread;

/// Returns the address that a server would bind for a host. It may wait for a name server.
pub fn resolve(host: &str) -> Option<IpAddr> {
    oxkeeper_net::listen_address(&names::look_up(host, 0).ok()?).map(|address| address.ip())
}

/// Returns the warning for a member that listens on `address`, to which its `host` resolves.
/// `hosts` are those of all members.
pub fn warning(host: &str, address: IpAddr, hosts: &[String]) -> Option<String> {
    if !address.is_loopback() {
        return None;
    }

    let is_remote = |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified();
    let remote = hosts.iter().find(|other| resolve(other).is_some_and(is_remote))?;
    Some(format!(
        "This member's host {host} resolves to the loopback address {address}, which {remote} \
         cannot reach. Correct /etc/hosts or the server.N line, or set quorumListenOnAllIPs=true"
    ))
}

/// Logs [`warning`] from its own thread, since elections must not wait for a name server.
pub(crate) fn log_warning(host: &str, address: IpAddr, hosts: &[String]) {
    let is_loopback = |host: &String| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if !address.is_loopback() || hosts.iter().all(is_loopback) {
        return;
    }

    let host = host.to_owned();
    let hosts = hosts.to_vec();
    let check = move || warning(&host, address, &hosts).inspect(|text| warn!("{text}"));
    // Without a thread only the warning is lost.
    let _ = thread::Builder::new().name("Resolver".to_owned()).spawn(check);
}

#[cfg(test)]
mod tests {
    use super::warning;

    #[test]
    fn loopback_address_causes_a_warning_only_with_remote_members() {
        for (own, other, is_wrong) in [
            ("127.0.1.1", "192.0.2.2", true),
            ("::1", "2001:db8::2", true),
            ("127.0.1.1", "127.0.0.2", false),
            ("127.0.0.1", "0.0.0.0", false),
            ("192.0.2.1", "192.0.2.2", false),
        ] {
            let found = warning("zk1", own.parse().unwrap(), &[own.to_owned(), other.to_owned()]);
            assert_eq!(found.is_some(), is_wrong, "{own} beside {other}");
        }
    }
}
