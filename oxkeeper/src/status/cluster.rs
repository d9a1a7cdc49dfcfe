//! `status --cluster`: finds the client addresses of all members from the servers that were named.

use super::view::{self, Membership, ServerLine};
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::srvr::Srvr;
use oxkeeper_cli::servers::state::Responses;
use std::net::IpAddr;
use std::time::Duration;

/// The servers to ask, and why others may be missing.
#[derive(Default)]
pub(super) struct Cluster {
    pub servers: Vec<String>,
    pub problems: Vec<String>,
}

/// A client address, with the id of its member if that is known.
type Found = (Option<i64>, Address);

/// Asks each named server for its members.
pub(super) fn discover(named: &[&str], timeout: Duration) -> Result<Cluster, Failure> {
    let mut cluster = Cluster::default();
    let mut seen: Vec<Found> = Vec::new();
    let id_at = |address: &Address| membership(address, timeout).and_then(|((id, _), _)| id);
    for server in named {
        let queried = Address::parse(server)?;
        let found = match membership(&queried, timeout) {
            Some((listed, failure)) => {
                cluster.problems.extend(failure.map(|reason| format!("{queried}: {reason}")));
                addresses(queried, &listed, &view::resolve, &id_at, &mut cluster.problems)
            }
            // `run` reports a server that is down.
            None => vec![(None, queried)],
        };
        for (id, address) in found {
            let is_same = |(known_id, known): &Found| {
                let is_other_member = id.zip(*known_id).is_some_and(|(id, known)| id != known);
                !is_other_member && may_be_same(known, &address, &view::resolve)
            };
            if !seen.iter().any(is_same) {
                cluster.servers.push(address.to_string());
                seen.push((id, address));
            }
        }
    }

    cluster.problems.sort();
    cluster.problems.dedup();
    Ok(cluster)
}

/// Asks a server for its id and its members, or else why these are unknown. `None` if it is down or
/// standalone.
fn membership(server: &Address, timeout: Duration) -> Option<(Membership, Option<String>)> {
    let Responses { srvr, hlth, .. } = Responses::query(server, timeout);
    srvr.ok().filter(|srvr| Srvr(srvr).mode() != Some("standalone"))?;

    let Some(health) = hlth.and_then(|text| serde_json::from_str(&text).ok()) else {
        return Some(view::query_members(server, timeout));
    };
    let (listed_id, members) = view::members_in_health(&health);
    Some(((listed_id.or(health.sid), members), None))
}

/// Returns whether two addresses have the same port, and hosts with a name or address in common.
pub(super) fn may_be_same(
    one: &Address,
    other: &Address,
    resolve: &dyn Fn(&str) -> Vec<IpAddr>,
) -> bool {
    let share_ip = || {
        let ips = resolve(&one.host);
        resolve(&other.host).iter().any(|ip| ips.contains(ip))
    };
    one.port == other.port && (one.host == other.host || share_ip())
}

/// Returns the client addresses of the members that the server at `queried` lists, by their ids.
/// `id_at` asks an address for the id of its server.
fn addresses(
    queried: Address,
    membership: &Membership,
    resolve: &dyn Fn(&str) -> Vec<IpAddr>,
    id_at: &dyn Fn(&Address) -> Option<i64>,
    problems: &mut Vec<String>,
) -> Vec<Found> {
    let (own_id, members) = membership;
    if members.is_empty() {
        problems.push(format!(
            "{queried} does not report its ensemble members. List all servers explicitly"
        ));
    }

    let mut found: Vec<Found> = Vec::new();
    for (&id, line) in members {
        let mut not_found = |cause: String| {
            let remedy = match line.client {
                None if !line.needs_tls => "Append ;PORT to its server.N line, or list",
                _ => "List",
            };
            problems.push(format!(
                "server.{id} was not found: {cause}. {remedy} all servers without --cluster"
            ));
        };

        // For the queried server itself, keep the address that the user gave. It may belong to a
        // load balancer, but it is known to work.
        if *own_id == Some(id) {
            found.push((Some(id), queried.clone()));
            continue;
        }

        let address = match client_address(&queried, membership, line, resolve) {
            Ok(address) => address,
            Err(cause) => {
                not_found(cause);
                continue;
            }
        };
        match id_at(&address) {
            Some(other) if other != id => not_found(format!("{address} answers as server.{other}")),
            None if found.iter().any(|(_, known)| may_be_same(known, &address, resolve)) => {
                not_found(format!("{address} may be the address of another member"));
            }
            _ => found.push((Some(id), address)),
        }
    }

    // Add the queried server if no line may have led to it: it was removed from the ensemble but
    // still serves clients, or its id is unknown and the search was incomplete.
    let is_removed = own_id.is_some_and(|id| !members.contains_key(&id));
    if is_removed || (own_id.is_none() && (found.is_empty() || !problems.is_empty())) {
        found.push((*own_id, queried));
    }
    found
}

/// Derives the client address of a member from the `server.N` line that `queried` has for it, or
/// returns why that is not possible.
pub(super) fn client_address(
    queried: &Address,
    (own_id, members): &Membership,
    line: &ServerLine,
    resolve: &dyn Fn(&str) -> Vec<IpAddr>,
) -> Result<Address, String> {
    let is_wildcard = |host: &str| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
    let is_loopback = |host: &str| resolve(host).first().is_some_and(IpAddr::is_loopback);
    // A wildcard, or a loopback address in the line of a remote server, means the machine of the
    // server that lists it.
    let reachable = |host: &str| {
        let is_relative = is_wildcard(host) || (is_loopback(host) && !is_loopback(&queried.host));
        if is_relative { queried.host.clone() } else { host.to_owned() }
    };
    // Servers that do not tell their ids cannot be told apart on the addresses of one machine.
    let shares_host = |line: &ServerLine| {
        let is_shared = |other: &&ServerLine| {
            other.host == line.host
                || (own_id.is_none() && is_loopback(&line.host) && is_loopback(&other.host))
        };
        members.values().filter(is_shared).count() > 1
    };

    match &line.client {
        Some(Address { host, port })
            if is_wildcard(host) || (is_loopback(host) && !is_loopback(&line.host)) =>
        {
            Ok(Address { host: reachable(&line.host), port: *port })
        }
        Some(Address { host, port }) => Ok(Address { host: reachable(host), port: *port }),
        // Members on machines of their own nearly always have the same client port.
        None if !shares_host(line) => {
            Ok(Address { host: reachable(&line.host), port: queried.port })
        }
        None => {
            let kind = if line.needs_tls { " for this command's TLS setting" } else { "" };
            Err(format!(
                "it shares the host {} with another server, and its server.N line has no \
                 client port{kind}",
                line.host
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the addresses and the number of problems. Lines are `HOST[;CLIENT_ADDRESS]`.
    fn found(queried: &str, own_id: Option<i64>, lines: &str) -> (String, usize) {
        let listed = |line: &str| {
            let (host, client) = line.split_once(';').unwrap_or((line, ""));
            ServerLine {
                host: host.into(),
                quorum_port: 1,
                client: Address::parse(client).ok(),
                needs_tls: false,
                is_up: true,
            }
        };
        let membership = (own_id, (1..).zip(lines.split_whitespace().map(listed)).collect());
        let (resolve, mut problems) = (|host: &str| host.parse().into_iter().collect(), Vec::new());
        // A host such as `is2` answers with that id.
        let id_at = |address: &Address| address.host.strip_prefix("is")?.parse().ok();
        let all = addresses(
            Address::parse(queried).unwrap(),
            &membership,
            &resolve,
            &id_at,
            &mut problems,
        );
        let all: Vec<String> = all.iter().map(|(_, address)| address.to_string()).collect();
        (all.join(" "), problems.len())
    }

    #[test]
    fn member_discovery_does_not_guess_ports_on_a_shared_host() {
        for (queried, own_id, lines, expected, problems) in [
            ("b:7", Some(2), "a b c", "a:7 b:7 c:7", 0),
            ("x:7", None, "a;0.0.0.0:1 b;[::]:2 c;d:3", "a:1 b:2 d:3", 0),
            ("x:1", Some(1), "127.0.0.1;0.0.0.0:1 127.0.0.1;0.0.0.0:2", "x:1 x:2", 0),
            ("127.0.0.1:1", Some(1), "a;127.0.0.1:1 b;127.0.0.1:1", "127.0.0.1:1 b:1", 0),
            ("a:1", Some(1), "a a b", "a:1 b:1", 1),
            ("a:1", Some(1), "a is2 is1", "a:1 is2:1", 1),
            ("a:1", Some(1), "a is3;is3:5", "a:1", 1),
            ("a:1", None, "a;a:1 b;a:1", "a:1 a:1", 1),
            ("127.0.0.1:1", None, "127.0.0.1 127.0.0.2", "127.0.0.1:1", 2),
            ("a:1", None, "", "a:1", 1),
            ("c:1", Some(3), "a b", "a:1 b:1 c:1", 0),
        ] {
            assert_eq!(found(queried, own_id, lines), (expected.to_owned(), problems), "{lines}");
        }
    }
}
