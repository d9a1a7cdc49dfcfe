//! Tells an ensemble on one machine from one on several.
//!
//! It also detects a member whose own name resolves to loopback while other members are remote.
//! Debian and Ubuntu map the host name to 127.0.1.1 in `/etc/hosts`, so this member binds its quorum
//! and election ports where nobody can reach them.

use super::names;
use log::warn;
use oxkeeper_zab::Config;
use std::net::IpAddr;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// How long a start waits for the names of the voters. It answers no probe meanwhile.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether all voters resolve to loopback addresses, as in a tutorial or a test harness. A
/// name that does not resolve in time is no loopback address.
pub fn is_pseudo_cluster(config: &Config) -> bool {
    let voters = config.voters().map(|sid| &config.members[&sid]);
    let hosts: Vec<String> =
        voters.flat_map(|member| &member.addresses).map(|address| address.host.clone()).collect();
    let is_loopback = |host: &String| {
        names::look_up(host, 0).is_ok_and(|found| found.iter().all(|it| it.ip().is_loopback()))
    };

    let (sender, answer) = mpsc::channel();
    let check = move || sender.send(hosts.iter().all(is_loopback));
    let spawned = thread::Builder::new().name("Resolver".to_owned()).spawn(check);
    spawned.is_ok() && answer.recv_timeout(LOOKUP_TIMEOUT) == Ok(true)
}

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
    use super::{Config, is_pseudo_cluster, warning};

    #[test]
    fn a_pseudo_cluster_has_only_voters_on_loopback() {
        for (second, expected) in [
            ("localhost:3:4", true),
            ("[::1]:3:4", true),
            ("192.0.2.2:3:4:observer", true),
            ("192.0.2.2:3:4", false),
            ("0.0.0.0:3:4", false),
        ] {
            let config = Config::parse(&format!("server.1=127.0.0.9:1:2\nserver.2={second}"));
            assert_eq!(is_pseudo_cluster(&config.unwrap()), expected, "{second}");
        }
    }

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
