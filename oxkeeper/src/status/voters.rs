//! Combines the responses into each server's id, vote and lag, and the number of voters that may
//! still fail. The servers may be only some members, or belong to several ensembles, and one may be
//! listed twice. A value that is in doubt is unknown.

use super::{cluster, view};
use crate::ensemble::electorate::Electorate;
use oxkeeper_admin_api::health::{Health, Member, Quorum};
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::state::Responses;
use oxkeeper_monitor::health::Kind;
use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

/// The tolerance for comparing the time at which a leader began to serve. The leader converts that
/// time between two clocks for each response, so two of its responses may differ slightly.
const MAX_START_JITTER_MS: u64 = 100;

/// A server's place in its ensemble. `None` is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Standing {
    pub id: Option<i64>,
    /// Whether its vote counts.
    pub is_voter: Option<bool>,
    /// The transactions that it has not acknowledged to the leader.
    pub lag: Option<u64>,
}

/// How many more voters may fail before the quorum is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultTolerance {
    Majority {
        in_sync: usize,
        /// The most voters in sync that could take part in one election.
        electors: usize,
        voters: usize,
    },
    /// All servers are standalone.
    NoEnsemble,
    /// The tolerance is unknown for this reason. The text must not contain "leader", because
    /// scripts search the output for that word to find the leader's row.
    Unknown(&'static str),
}

impl FaultTolerance {
    pub(super) fn spare_voters(self) -> Option<usize> {
        match self {
            Self::Majority { electors, voters, .. } => {
                Some(electors.saturating_sub(voters / 2 + 1))
            }
            Self::NoEnsemble => Some(0),
            Self::Unknown(_) => None,
        }
    }
}

impl fmt::Display for FaultTolerance {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.spare_voters() {
            Some(1) => write!(formatter, "1 more voter may fail")?,
            Some(count) => write!(formatter, "{count} more voters may fail")?,
            None => write!(formatter, "unknown how many more voters may fail")?,
        }

        match self {
            Self::Majority { in_sync, electors, voters } if electors < in_sync => write!(
                formatter,
                " ({in_sync} of {voters} in sync, but only {electors} could take part in an \
                 election)"
            ),
            Self::Majority { in_sync, voters, .. } => {
                write!(formatter, " ({in_sync} of {voters} in sync)")
            }
            Self::NoEnsemble => write!(formatter, " (no ensemble)"),
            Self::Unknown(reason) => write!(formatter, " ({reason})"),
        }
    }
}

/// The queried servers, and the leaders among them.
pub(super) struct Voters<'a> {
    servers: &'a [Responses],
    /// Each leader once, with its health unless it runs ZooKeeper.
    leaders: Vec<(&'a Responses, Option<Health>)>,
}

impl<'a> Voters<'a> {
    pub(super) fn new(servers: &'a [Responses]) -> Self {
        let mut leaders: Vec<(&Responses, Option<Health>)> = Vec::new();
        for server in servers {
            // Prefer the role in `hlth`, which was queried after `srvr` and so is more recent.
            let health = server.health();
            let role = health.as_ref().map_or(server.mode(), |health| Some(&health.role));
            if server.mode().is_none() || role != Some("leader") {
                continue;
            }

            let is_known = |(known, known_health): &(&Responses, Option<Health>)| {
                let healths = known_health.as_ref().zip(health.as_ref());
                known.address == server.address
                    || healths.is_some_and(|(known, health)| is_same_leader(known, health))
            };
            if !leaders.iter().any(is_known) {
                leaders.push((server, health));
            }
        }
        Self { servers, leaders }
    }

    pub(super) fn standing(&self, server: &Responses) -> Standing {
        let health = server.health();
        let own_id = health.as_ref().and_then(|health| health.sid);
        let own_vote = health.as_ref().and_then(own_vote);
        let Some((leader, id)) = self.find_leader(server) else {
            return Standing { id: own_id, is_voter: own_vote, lag: None };
        };

        // A vote counts only if both the server and its leader think so.
        let member = leader.members.iter().find(|member| member.sid == id);
        let is_voter = member.is_some_and(|member| member.has_vote) && own_vote != Some(false);
        Standing { id: Some(id), is_voter: Some(is_voter), lag: member.and_then(lag) }
    }

    pub(super) fn fault_tolerance(&self) -> FaultTolerance {
        let (leader, quorum) = match self.majority_leader() {
            Ok(found) => found,
            Err(_) if self.servers.iter().all(|it| it.mode() == Some("standalone")) => {
                return FaultTolerance::NoEnsemble;
            }
            Err(reason) => return FaultTolerance::Unknown(reason),
        };

        // The leader notices a paused follower only after seconds, and a full disk only on a write.
        // So voters that have failed our own query are not counted, even if it lists them as in
        // sync.
        let mut failed_ids = Vec::new();
        let mut unidentified = Vec::new();
        for server in self.servers.iter().filter(|server| !server.is_ok()) {
            if let Some((_, id)) = self.find_leader(server) {
                failed_ids.push(id);
            } else if server.health().is_none() && !unidentified.contains(&&server.address) {
                unidentified.push(&server.address);
            }
        }

        // A failed server without an id may be a voter under another name. That is harmless if the
        // leader already reports that voter as out of sync. If there are more such servers than
        // such voters, `in_sync` may include a voter that has failed.
        let voters = || leader.members.iter().filter(|member| member.has_vote);
        let could_be_unidentified =
            |id: &i64| !quorum.in_sync.contains(id) && !failed_ids.contains(id);
        if unidentified.len() > voters().filter(|voter| could_be_unidentified(&voter.sid)).count() {
            return FaultTolerance::Unknown("a failed server may be one of the voters");
        }

        let in_sync = || quorum.in_sync.iter().copied().filter(|id| !failed_ids.contains(id));
        FaultTolerance::Majority {
            in_sync: in_sync().count(),
            electors: self.count_electors(Electorate::new(in_sync())),
            voters: voters().count(),
        }
    }

    /// Returns the size of the largest group that could hold an election. Each failure takes at
    /// most one voter out of it.
    fn count_electors(&self, mut electorate: Electorate) -> usize {
        for server in self.servers {
            if let (Some((_, id)), Some(health)) = (self.find_leader(server), server.health()) {
                electorate.add_report(id, &health);
            }
        }
        electorate.connected_groups().iter().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// Returns the only leader, or why counting its voters does not tell how many may fail.
    fn majority_leader(&self) -> Result<(&Health, &Quorum), &'static str> {
        let (server, health) = match &self.leaders[..] {
            [] => return Err("none of these servers leads"),
            [leader] => leader,
            _ => return Err("several of these servers lead"),
        };

        let unreported = "the leading server does not report its quorum";
        let health = health.as_ref().ok_or(unreported)?;
        let quorum = health.quorum.as_ref().ok_or(unreported)?;

        match quorum.rule.as_str() {
            Quorum::MAJORITY if server.is_ok() => Ok((health, quorum)),
            Quorum::MAJORITY => Err("the leading server does not complete writes"),
            Quorum::GROUPS => Err("the quorum uses groups or weights"),
            Quorum::ORACLE => Err("the quorum uses an oracle"),
            Quorum::RECONFIGURATION => Err("a reconfiguration is pending"),
            Quorum::DISPUTED => Err("the servers list different voters"),
            _ => Err("the quorum rule needs a newer version of this command"),
        }
    }

    /// Returns the health of a server's leader and the server's id, if exactly one leader fits.
    fn find_leader(&self, server: &Responses) -> Option<(&Health, i64)> {
        let own = server.health();

        let mut found = Vec::new();
        for (leader, health) in &self.leaders {
            let Some(health) = health else { continue };
            let id = match &own {
                Some(own) if is_in_ensemble(own, health) => own.sid,
                // A server that is down or not serving reports no id, so its address must tell.
                None if server.mode().is_none() => id_at(&server.address, &leader.address, health),
                _ => None,
            };
            found.extend(id.map(|id| (health, id)));
        }
        if found.len() == 1 { found.pop() } else { None }
    }
}

/// Returns whether a server has a vote by its own account; `None` if it is standalone.
fn own_vote(health: &Health) -> Option<bool> {
    if health.members.is_empty() {
        return None;
    }

    let is_listed = health.members.iter().any(|member| member.is_self && member.has_vote);
    let kinds =
        [Kind::NonVoter, Kind::HistoryGap, Kind::VoteWaits, Kind::AwaitingDisk].map(Kind::name);
    let lacks_vote = health.findings.iter().any(|finding| kinds.contains(&finding.kind.as_str()));
    Some(is_listed && !lacks_vote && health.role != "observer")
}

/// Returns the lag of a member in the health of its leader.
fn lag(member: &Member) -> Option<u64> {
    match member.state.as_str() {
        _ if member.is_self => Some(0),
        // The leader counts only from the end of the synchronisation, and reports 0 until then.
        "joining" => None,
        _ => member.behind,
    }
}

fn is_same_leader(one: &Health, other: &Health) -> bool {
    let addresses = one.members.iter().map(|member| &member.address);
    one.sid == other.sid
        && one.since_ms.abs_diff(other.since_ms) < MAX_START_JITTER_MS
        && addresses.eq(other.members.iter().map(|member| &member.address))
}

/// Returns whether a server belongs to the ensemble of a leader, and has no other leader.
fn is_in_ensemble(server: &Health, leader: &Health) -> bool {
    let has_other_leader = match server.role.as_str() {
        "leader" => return is_same_leader(server, leader),
        "follower" => server.leader != leader.sid,
        // An observer may name its observer master.
        _ => false,
    };

    // Ids alone prove nothing, since every ensemble has a server 1. Nor do all lines have to be
    // equal: a server may list itself with a wildcard, and others with an alias or a proxy.
    let is_shared = |own: &Member| leader.members.iter().any(|other| is_same_member(own, other));
    !has_other_leader && server.members.iter().any(is_shared)
}

/// Returns whether two `server.N` lines have the same id and host, and a port in common.
fn is_same_member(one: &Member, other: &Member) -> bool {
    let host = |member: &Member| {
        let host = Address::parse(&member.address).ok()?.host;
        let is_wildcard = host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        (!is_wildcard).then_some(host)
    };

    let has_same_host = host(one).is_some() && host(one) == host(other);
    let has_same_client_port = !one.client.is_empty() && one.client == other.client;
    one.sid == other.sid && has_same_host && (one.address == other.address || has_same_client_port)
}

/// Returns the id of a server that cannot tell it, if exactly one of the leader's `server.N` lines
/// has its client address.
fn id_at(address: &Address, leader_address: &Address, leader: &Health) -> Option<i64> {
    // Without DNS: its failure may be why the server is down, and each lookup would take seconds.
    let resolve = |host: &str| match host {
        "localhost" => vec![IpAddr::from(Ipv4Addr::LOCALHOST)],
        _ => host.parse().into_iter().collect(),
    };
    let membership = view::members_in_health(leader);

    let mut ids = Vec::new();
    let (_, lines) = &membership;
    for (id, line) in lines {
        let listed = cluster::client_address(leader_address, &membership, line, &resolve);
        if listed.is_ok_and(|listed| cluster::may_be_same(&listed, address, &resolve)) {
            ids.push(*id);
        }
    }
    if ids.len() == 1 { ids.pop() } else { None }
}
