//! Detects a split brain: one server lists another as a member, but that one runs standalone or has
//! a different leader.
//!
//! The difficulty is matching a queried server to another's `server.N` lines. Names are not enough,
//! because unrelated container ensembles all use `zoo1` to `zoo3`. Hosts are therefore compared by
//! address, and ambiguous cases are not reported.
//!
//! The `lister` is the server whose `server.N` lines are being searched for another server.

use super::view::{Role, ServerLine, ServerView};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

/// Two servers that acknowledge writes independently of each other.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Conflict {
    /// `lister` has the standalone `server` as a member.
    Standalone { lister: String, server: String },
    /// `server` runs standalone on a member's data, and `other` does not report its members.
    MemberFiles { other: String, server: String },
    /// `lister` has `server` as a member. `leaders` are the ids of their leaders, as far as known.
    Leaders { lister: String, server: String, leaders: [BTreeSet<i64>; 2] },
}

impl fmt::Display for Conflict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Standalone { lister, server } => {
                write!(formatter, "{server} runs standalone, but {lister} lists it as a member")?;
            }
            Self::MemberFiles { other, server } => {
                write!(
                    formatter,
                    "{server} runs standalone on an ensemble member's data while {other} is also \
                     serving"
                )?;
            }
            Self::Leaders { lister, server, leaders: [first, second] } => {
                write!(
                    formatter,
                    "{lister} lists {server} as a member, but they have different leaders"
                )?;
                if let ([first], [second]) =
                    (&Vec::from_iter(first)[..], &Vec::from_iter(second)[..])
                {
                    write!(formatter, ", server {first} and server {second}")?;
                }
            }
        }
        write!(formatter, ": stop one side (docs/runbooks/split-brain.md)")
    }
}

/// Whether the roles alone show several leaders or standalone servers, with a member among them.
pub(super) fn is_suspected(views: &[ServerView]) -> bool {
    let count = |role: Role| views.iter().filter(|view| view.role == role).count();
    let leaders: BTreeSet<i64> = views.iter().filter_map(reported_leader).collect();
    let are_some_but_not_all_standalone = (1..views.len()).contains(&count(Role::Standalone));
    are_some_but_not_all_standalone
        || views.iter().filter(|view| view.has_member_files).count() > 1
        || count(Role::Leader) > 1
        || leaders.len() > 1
}

/// Returns the conflicts, at most one for each standalone server and each pair of leaders.
pub(super) fn conflicts(
    views: &[ServerView],
    resolve: &dyn Fn(&str) -> Vec<IpAddr>,
) -> Vec<Conflict> {
    // A ZooKeeper leader does not report its id in `srvr`, so `is_suspected` cannot see whether it
    // is the leader that the Oxkeeper followers name. Compare the lines in that case too.
    let has_unnamed_leader = views.iter().any(|it| it.role == Role::Leader && it.id.is_none())
        && views.iter().any(|it| reported_leader(it).is_some());
    if !is_suspected(views) && !has_unnamed_leader {
        return Vec::new();
    }

    let servers = Servers::new(views, resolve);
    let mut found: Vec<Conflict> = Vec::new();
    for lister in views {
        for conflict in views.iter().filter_map(|other| servers.conflict(lister, other)) {
            if !found.iter().any(|known| is_same_split(known, &conflict)) {
                found.push(conflict);
            }
        }
    }

    if found.is_empty() {
        found.extend(views.iter().filter_map(|server| unlisted_conflict(views, server)));
    }
    found
}

/// Returns a conflict if `server` runs standalone on a member's data directory, while another
/// possible member is serving. This covers ZooKeeper 3.4 and standalone servers, which list no
/// members.
fn unlisted_conflict(views: &[ServerView], server: &ServerView) -> Option<Conflict> {
    let other = views.iter().find(|other| {
        server.has_member_files
            && other.name() != server.name()
            && other.members.is_empty()
            && (other.role != Role::Standalone || other.has_member_files)
    })?;
    Some(Conflict::MemberFiles { other: other.name(), server: server.name() })
}

/// Whether two conflicts describe the same split brain, so that only one is reported.
fn is_same_split(a: &Conflict, b: &Conflict) -> bool {
    match (a, b) {
        (Conflict::Standalone { server: a, .. }, Conflict::Standalone { server: b, .. }) => a == b,
        (
            Conflict::Leaders { leaders: a, lister, server },
            Conflict::Leaders { leaders: b, lister: other_lister, server: other_server },
        ) => {
            // Two servers that list each other may each guess other ids for their leaders.
            BTreeSet::from_iter(a) == BTreeSet::from_iter(b)
                || (lister, server) == (other_server, other_lister)
        }
        _ => false,
    }
}

fn reported_leader(view: &ServerView) -> Option<i64> {
    match view.role {
        Role::Leader => view.id,
        Role::Learner(leader) => leader,
        Role::Standalone => None,
    }
}

/// The queried servers, with the addresses of every host that they name.
struct Servers<'a> {
    views: &'a [ServerView],
    addresses: BTreeMap<&'a str, Vec<IpAddr>>,
}

impl<'a> Servers<'a> {
    fn new(views: &'a [ServerView], resolve: &dyn Fn(&str) -> Vec<IpAddr>) -> Self {
        let lines = views.iter().flat_map(|view| view.members.values());
        let hosts: BTreeSet<&str> = lines
            .flat_map(|line| line.client.iter().map(|client| &client.host).chain([&line.host]))
            .chain(views.iter().map(|view| &view.address.host))
            .map(String::as_str)
            .collect();
        Self { views, addresses: hosts.into_iter().map(|host| (host, resolve(host))).collect() }
    }

    fn conflict(&self, lister: &ServerView, other: &ServerView) -> Option<Conflict> {
        if std::ptr::eq(lister, other) || self.ids(lister, other).is_empty() {
            return None;
        }
        let leaders = [lister, other].map(|server| match (reported_leader(server), server.role) {
            (None, Role::Leader) => self.ids(lister, server),
            (reported, _) => BTreeSet::from_iter(reported),
        });
        let [first, second] = &leaders;

        // Leaders on one machine may have no known ids. But two leaders with different lists of
        // members cannot be the same server.
        let are_two_leaders = [lister.role, other.role] == [Role::Leader; 2]
            && !other.members.is_empty()
            && !lister.members.keys().eq(other.members.keys());
        let have_different_leaders =
            !first.is_empty() && !second.is_empty() && first.is_disjoint(second);

        let lister = lister.name();
        let server = other.name();
        if other.role == Role::Standalone {
            return Some(Conflict::Standalone { lister, server });
        }
        (have_different_leaders || are_two_leaders).then_some(Conflict::Leaders {
            lister,
            server,
            leaders,
        })
    }

    /// Returns the ids of those lines of `lister` that may describe `server`.
    fn ids(&self, lister: &ServerView, server: &ServerView) -> BTreeSet<i64> {
        let lines = lister.members.iter();
        lines
            .filter(|(id, line)| self.is_line_of(lister, **id, line, server))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Whether the `server.N` line that `lister` has for `id` may describe `server`.
    fn is_line_of(
        &self,
        lister: &ServerView,
        id: i64,
        line: &ServerLine,
        server: &ServerView,
    ) -> bool {
        let is_on_host = self.is_on_host(lister, line, server);
        let has_port = line.client.as_ref().map(|client| client.port == server.address.port);
        if !server.members.is_empty() {
            // Ensembles that share machines differ in their quorum ports. With a wrong
            // configuration, the server may have another id than the line.
            let own = server.members.get(&server.id.unwrap_or(id));
            let own = own.filter(|own| own.quorum_port == line.quorum_port);
            let Some(own) = own else { return false };
            return match server.id {
                // Clients may reach it over another network than the members do.
                Some(_) => is_on_host || self.is_same_network_host(&own.host, &line.host),
                None => is_on_host && has_port != Some(false),
            };
        }

        is_on_host
            && server.id.is_none_or(|own| own == id)
            && has_port.unwrap_or_else(|| self.is_likely_at(lister, id, line, server))
    }

    /// Guesses whether a server on the host of a line without a client port is that member.
    fn is_likely_at(
        &self,
        lister: &ServerView,
        id: i64,
        line: &ServerLine,
        server: &ServerView,
    ) -> bool {
        let lines_on_host =
            lister.members.values().filter(|it| self.is_on_host(lister, it, server));
        let is_alone = lines_on_host.count() == 1;
        // Members on machines of their own nearly always share one client port.
        let has_default_port = is_alone && server.address.port == lister.address.port;
        if server.role != Role::Standalone {
            return has_default_port;
        }

        let is_elsewhere = line.is_up
            || (self.views.iter().filter(|view| view.role != Role::Standalone))
                .any(|member| self.is_line_of(lister, id, line, member));
        let was_member = server.has_epoch || server.has_member_files;
        !is_elsewhere && (has_default_port || (!is_alone && was_member))
    }

    /// Whether a line of `lister` names the machine on which `server` was asked.
    fn is_on_host(&self, lister: &ServerView, line: &ServerLine, server: &ServerView) -> bool {
        let is_lister_local =
            self.addresses_of(&lister.address.host).iter().any(IpAddr::is_loopback);
        let is_at = |host: &str| {
            // A wildcard means the lister's own machine, and so does loopback on another machine.
            let is_relative =
                |ip: &IpAddr| ip.is_unspecified() || (ip.is_loopback() && !is_lister_local);
            let is_own = self.addresses_of(host).first().is_some_and(is_relative);
            self.overlap(if is_own { &lister.address.host } else { host }, &server.address.host)
        };

        let client = line.client.as_ref().map(|client| &client.host);
        let client =
            client.filter(|host| !self.addresses_of(host).iter().any(IpAddr::is_unspecified));
        is_at(&line.host) || client.is_some_and(|host| is_at(host))
    }

    /// Whether two hosts share an IP address other than a loopback or wildcard address.
    fn is_same_network_host(&self, a: &str, b: &str) -> bool {
        let is_global = |ip: &&IpAddr| !ip.is_loopback() && !ip.is_unspecified();
        self.addresses_of(a).iter().filter(is_global).any(|ip| self.addresses_of(b).contains(ip))
    }

    /// Whether two hosts share any IP address.
    fn overlap(&self, a: &str, b: &str) -> bool {
        self.addresses_of(a).iter().any(|ip| self.addresses_of(b).contains(ip))
    }

    fn addresses_of(&self, host: &str) -> &[IpAddr] {
        self.addresses.get(host).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::Role::{Leader, Learner, Standalone};
    use super::*;
    use oxkeeper_cli::servers::address::Address;

    const THREE: &str = "1=a:2888 2=b:2888 3=c:2888";
    const OTHER_THREE: &str = "3=c:2888 4=d:2888 5=e:2888";
    const ONE_MACHINE: &str = "1=a:2888 2=a:2889 3=a:2890";

    /// `lines` are `ID=HOST:QUORUM_PORT[;CLIENT_PORT]`.
    fn view(address: &str, role: Role, id: Option<i64>, lines: &str) -> ServerView {
        let line = |text: &str| {
            let parts: Vec<&str> = text.split(['=', ':', ';']).collect();
            let client = parts.get(3).map(|port| Address::new("0.0.0.0", port.parse().unwrap()));
            let (host, quorum_port) = (parts[1].to_owned(), parts[2].parse().unwrap());
            (
                parts[0].parse().unwrap(),
                ServerLine { host, quorum_port, client, needs_tls: false, is_up: false },
            )
        };
        let address = Address::parse(address).unwrap();
        let members = lines.split_whitespace().map(line).collect();
        let has_epoch = role != Standalone;
        ServerView { address, role, has_epoch, has_member_files: false, id, members }
    }

    fn alone(address: &str) -> ServerView {
        view(address, Standalone, None, "")
    }

    fn former_member(address: &str) -> ServerView {
        ServerView { has_member_files: true, ..alone(address) }
    }

    /// Hosts of one letter have an address, and other names none.
    fn count(views: &[ServerView]) -> usize {
        let resolve = |host: &str| match host.as_bytes() {
            [letter] => vec![IpAddr::from([192, 0, 2, *letter])],
            _ => host.parse().into_iter().collect(),
        };
        conflicts(views, &resolve).len()
    }

    #[test]
    fn split_brain_is_reported_once() {
        let with_ports = "1=a:2888;2181 2=a:2889;2182 3=a:2890;2183";
        let splits = [
            vec![
                view("a", Leader, Some(1), THREE),
                view("b", Learner(Some(1)), Some(2), THREE),
                alone("c"),
            ],
            vec![view("a", Learner(None), None, THREE), alone("c")],
            vec![view("a:2181", Leader, Some(1), with_ports), alone("a:2183")],
            vec![
                view("a", Leader, Some(1), ONE_MACHINE),
                ServerView { has_epoch: true, ..alone("a:2183") },
            ],
            vec![view("a", Leader, Some(1), THREE), view("c", Leader, Some(3), THREE)],
            vec![
                view("a", Learner(Some(2)), Some(1), THREE),
                view("c", Learner(Some(5)), Some(3), OTHER_THREE),
            ],
            // Asked over a client network.
            vec![view("x", Leader, Some(1), THREE), view("z", Leader, Some(3), THREE)],
            // ZooKeeper without `conf`, and ZooKeeper 3.4.
            vec![view("a", Leader, None, THREE), view("c", Leader, None, THREE)],
            vec![
                view("a", Leader, None, ONE_MACHINE),
                view("a:2183", Leader, None, "3=a:2890 4=a:2891"),
            ],
            vec![view("a", Learner(Some(2)), Some(1), THREE), view("c", Leader, None, "")],
            vec![view("a", Leader, Some(1), ""), former_member("c")],
            // A configuration with other ids.
            vec![view("a", Leader, Some(1), THREE), view("c", Leader, Some(7), "7=c:2888")],
        ];
        for views in splits {
            assert_eq!(count(&views), 1, "{views:#?}");
        }
        assert_eq!(count(&["a", "b", "c"].map(former_member)), 3);
    }

    #[test]
    fn healthy_or_unrelated_servers_are_not_a_split_brain() {
        let containers = "1=zoo1:2888 2=zoo2:2888 3=zoo3:2888";
        let local = "1=127.0.0.1:2888;2181 2=127.0.0.1:2889;2182";
        let mut in_contact = view("a", Leader, Some(1), THREE);
        for line in in_contact.members.values_mut() {
            line.is_up = true;
        }
        let without_conflict = [
            vec![alone("a"), alone("b")],
            vec![alone("a"), former_member("b")],
            vec![view("a", Leader, Some(1), THREE), former_member("d")],
            vec![view("a", Learner(Some(3)), Some(1), THREE), view("c", Leader, None, "")],
            // One server twice, as through a load balancer.
            vec![view("a", Leader, Some(1), THREE), view("v", Leader, Some(1), THREE)],
            vec![view("a", Leader, None, THREE), view("v", Leader, None, THREE)],
            vec![
                view("a", Leader, Some(1), THREE),
                view("e", Leader, Some(2), "1=d:2888 2=e:2888"),
            ],
            vec![
                view("a", Leader, Some(1), THREE),
                view("b:2182", Leader, Some(2), "1=a:2889 2=b:2889"),
            ],
            vec![view("a", Leader, Some(1), THREE), view("b:2182", Leader, Some(2), "")],
            vec![
                view("x:1", Leader, Some(1), containers),
                view("x:2", Leader, Some(2), containers),
            ],
            vec![view("a", Leader, Some(1), local), view("b:2182", Leader, Some(2), local)],
            vec![view("a", Leader, Some(1), local), alone("127.0.0.1:2182")],
            vec![view("a", Leader, Some(1), THREE), alone("d"), alone("c:2182")],
            vec![view("a", Leader, Some(1), ONE_MACHINE), alone("a:2184")],
            vec![
                view("a", Leader, Some(1), THREE),
                view("c:2182", Learner(Some(1)), Some(3), THREE),
                alone("c"),
            ],
            vec![in_contact, alone("c")],
        ];
        for views in without_conflict {
            assert_eq!(count(&views), 0, "{views:#?}");
        }
    }
}
