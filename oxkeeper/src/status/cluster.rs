//! `status --cluster`: finds the client addresses of all members from the servers that were named.

use super::Answers;
use super::view::{self, Listed, Membership};
use crate::words::{address, joined};
use oxkeeper_cli::srvr::Srvr;
use oxkeeper_datadir::Failure;
use std::net::IpAddr;
use std::time::Duration;

/// The servers to ask, and why others may be missing.
#[derive(Default)]
pub struct Cluster {
    pub servers: Vec<String>,
    pub problems: Vec<String>,
}

type Address = (String, u16);

/// Asks each named server for its members.
pub fn discover(named: &[&str], timeout: Duration) -> Result<Cluster, Failure> {
    let mut cluster = Cluster::default();
    let mut seen: Vec<(Vec<IpAddr>, Address)> = Vec::new();
    for server in named {
        let (host, port) = address(server)?;
        let Answers { srvr, hlth } = Answers::ask(&host, port, timeout);
        let mut found = vec![(host.clone(), port)];
        // `run` reports a server that is down.
        if srvr.is_ok_and(|srvr| Srvr(&srvr).mode() != Some("standalone")) {
            let membership = match hlth.and_then(|text| serde_json::from_str(&text).ok()) {
                Some(health) => view::members_in_health(&health),
                None => view::ask_for_members(&host, port, timeout),
            };
            found = addresses((host, port), &membership, &view::resolve, &mut cluster.problems);
        }
        for (host, port) in found {
            let ips = view::resolve(&host);
            let is_same = |(known_ips, known): &(Vec<IpAddr>, Address)| {
                known.1 == port && (known.0 == host || known_ips.iter().any(|ip| ips.contains(ip)))
            };
            if !seen.iter().any(is_same) {
                cluster.servers.push(joined(&host, port));
                seen.push((ips, (host, port)));
            }
        }
    }
    cluster.problems.sort();
    cluster.problems.dedup();
    Ok(cluster)
}

/// Returns the client addresses of the members that the server at `asked` lists, by their ids.
fn addresses(
    asked: Address,
    (own_id, members): &Membership,
    resolve: &dyn Fn(&str) -> Vec<IpAddr>,
    problems: &mut Vec<String>,
) -> Vec<Address> {
    if members.is_empty() {
        let server = joined(&asked.0, asked.1);
        problems.push(format!("{server} does not list its members. Name all servers"));
    }
    let is_wildcard = |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    let is_loopback = |host: &str| resolve(host).first().is_some_and(IpAddr::is_loopback);
    // Such hosts mean the machine of the server that lists them.
    let reachable = |host: &str| {
        let is_relative = is_wildcard(host) || (is_loopback(host) && !is_loopback(&asked.0));
        if is_relative { asked.0.clone() } else { host.to_owned() }
    };
    let shares_host =
        |line: &Listed| members.values().filter(|it| it.host == line.host).count() > 1;
    let mut found = Vec::new();
    for (id, line) in members {
        match &line.client {
            // The name that was given may be a load balancer's, but it is known to work.
            _ if *own_id == Some(*id) => found.push(asked.clone()),
            Some((host, port)) if is_wildcard(host) => found.push((reachable(&line.host), *port)),
            Some((host, port)) if is_loopback(host) && !is_loopback(&line.host) => {
                found.push((reachable(&line.host), *port))
            }
            Some((host, port)) => found.push((reachable(host), *port)),
            // Members on machines of their own nearly always have the same client port.
            None if !shares_host(line) => found.push((reachable(&line.host), asked.1)),
            None => problems.push(format!(
                "server.{id} was not found: it shares the host {} with another member, and its \
                 line has no client port. End the line with ;PORT, or name all servers without \
                 --cluster",
                line.host
            )),
        }
    }
    if own_id.is_none() && (found.is_empty() || !problems.is_empty()) {
        found.push(asked);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the addresses and the number of problems. Lines are `HOST[;CLIENT_ADDRESS]`.
    fn found(asked: &str, own_id: Option<i64>, lines: &str) -> (String, usize) {
        let listed = |line: &str| {
            let (host, client) = line.split_once(';').unwrap_or((line, ""));
            Listed { host: host.into(), quorum_port: 1, client: address(client).ok(), is_up: true }
        };
        let membership = (own_id, (1..).zip(lines.split_whitespace().map(listed)).collect());
        let (resolve, mut problems) = (|host: &str| host.parse().into_iter().collect(), Vec::new());
        let all = addresses(address(asked).unwrap(), &membership, &resolve, &mut problems);
        let all: Vec<String> = all.iter().map(|(host, port)| joined(host, *port)).collect();
        (all.join(" "), problems.len())
    }

    #[test]
    fn members_are_found_without_guessing_among_neighbours() {
        for (asked, own_id, lines, expected, problems) in [
            ("b:7", Some(2), "a b c", "a:7 b:7 c:7", 0),
            ("x:7", None, "a;0.0.0.0:1 b;[::]:2 c;d:3", "a:1 b:2 d:3", 0),
            ("x:1", Some(1), "127.0.0.1;0.0.0.0:1 127.0.0.1;0.0.0.0:2", "x:1 x:2", 0),
            ("127.0.0.1:1", Some(1), "a;127.0.0.1:1 b;127.0.0.1:1", "127.0.0.1:1 b:1", 0),
            ("a:1", Some(1), "a a b", "a:1 b:1", 1),
            ("a:1", None, "", "a:1", 1),
        ] {
            assert_eq!(found(asked, own_id, lines), (expected.to_owned(), problems), "{lines}");
        }
    }
}
