//! The health check `member-differs`: compares this server's `server.N` lines with those in the
//! votes of the other members.
//!
//! Hosts are not compared. They may legitimately differ, as with a wildcard or an alias.
//!
//! Neither are client ports. Lines are compared only if they have the same version, and ZooKeeper
//! 3.4 sends none.

use super::DraftFinding;
use crate::health::{EnsembleFacts, Kind, Severity};
use oxkeeper_zab::{Config, Member, Sid};
use std::collections::BTreeMap;

const REMEDY: &str = "use the same server.N lines on all servers, and restart the ones you change";

/// What the health checks need of the configuration in another server's vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnouncedConfig {
    version: u64,
    voters: Vec<Sid>,
    ports: BTreeMap<Sid, Ports>,
}

impl AnnouncedConfig {
    /// Keeps the version, the voters and the ports.
    #[must_use]
    pub fn new(config: &Config) -> Self {
        Self {
            version: config.version,
            voters: config.voters().collect(),
            ports: config.members.iter().map(|(sid, member)| (*sid, Ports::of(member))).collect(),
        }
    }

    pub(super) fn is_voter(&self, sid: Sid) -> bool {
        self.voters.contains(&sid)
    }
}

/// The quorum and election port of each address in a `server.N` line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Ports(Vec<(u16, u16)>);

impl Ports {
    fn of(member: &Member) -> Self {
        Self(member.addresses.iter().map(|at| (at.quorum_port, at.election_port)).collect())
    }

    /// Returns whether the shorter list has a pair of ports that the longer one lacks. The order of
    /// the addresses does not matter. A line may also omit addresses, for example those of a
    /// network that its server is not attached to.
    fn conflicts_with(&self, other: &Self) -> bool {
        let has_stray_ports = |shorter: &Self, longer: &Self| {
            shorter.0.len() <= longer.0.len() && shorter.0.iter().any(|it| !longer.0.contains(it))
        };
        has_stray_ports(self, other) || has_stray_ports(other, self)
    }

    fn text(&self) -> String {
        let pairs = self.0.iter().map(|(quorum, election)| format!("{quorum}:{election}"));
        Vec::from_iter(pairs).join("|")
    }
}

/// Returns another server's configuration if it should be equal to this server's.
pub(super) fn comparable(ensemble: &EnsembleFacts, sid: Sid) -> Option<&AnnouncedConfig> {
    let contact = ensemble.contacts.get(&sid)?;

    // The other server may have restarted with corrected lines. It would send its new votes only to
    // voters, so a non-voter that has lost the connection may hold an outdated configuration.
    if !contact.is_connected && !ensemble.config.is_voter(ensemble.me) {
        return None;
    }

    // While the versions differ, a reconfiguration is still propagating.
    contact.config.as_ref().filter(|announced| announced.version == ensemble.config.version)
}

/// Compares the voter sets; `None` if that is not possible.
pub(super) fn has_same_voters(ensemble: &EnsembleFacts, sid: Sid) -> Option<bool> {
    let announced = comparable(ensemble, sid)?;
    Some(announced.voters.iter().copied().eq(ensemble.config.voters()))
}

/// Returns how the configuration of another member differs.
pub(super) fn findings(ensemble: &EnsembleFacts, sid: Sid) -> Vec<DraftFinding> {
    let warning = |message: String| {
        DraftFinding::new(Kind::MemberDiffers, Severity::Warning, message, REMEDY).for_member(sid)
    };

    let mut drafts = Vec::new();
    if has_same_voters(ensemble, sid) == Some(false) {
        drafts.push(warning(format!("server {sid} is configured with a different set of voters")));
    }
    if let Some(message) = port_conflicts(ensemble, sid) {
        drafts.push(warning(message).with_subject("ports"));
    }
    drafts
}

/// Describes the `server.N` lines whose ports differ between this server and `other`. The lower
/// server id always comes first, so both servers produce the same text, and `status` prints it
/// once.
fn port_conflicts(ensemble: &EnsembleFacts, other: Sid) -> Option<String> {
    let announced = comparable(ensemble, other)?;

    let mut conflicts = Vec::new();
    for (sid, member) in &ensemble.config.members {
        let ours = Ports::of(member);
        if let Some(theirs) = announced.ports.get(sid).filter(|it| it.conflicts_with(&ours)) {
            let (first, second) =
                if ensemble.me < other { (&ours, theirs) } else { (theirs, &ours) };
            conflicts.push(format!("server.{sid} ({} and {})", first.text(), second.text()));
        }
    }
    if conflicts.is_empty() {
        return None;
    }

    Some(format!(
        "servers {} and {} list different quorum or election ports in {}",
        ensemble.me.min(other),
        ensemble.me.max(other),
        conflicts.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{announce, changed, found, member};
    use super::*;
    use oxkeeper_zab::Role;

    const DIFFERS: (Kind, Severity, Option<i64>) =
        (Kind::MemberDiffers, Severity::Warning, Some(3));

    fn lines(second: &str) -> String {
        format!("server.1=a:2888:3888\nserver.2={second}\nserver.3=c:2888:3888")
    }

    #[test]
    fn ports_are_compared_but_hosts_and_client_ports_are_not() {
        for (ours, theirs, differs) in [
            ("b:1:2", "b:9:2", true),
            ("b:1:2", "b:1:9", true),
            ("b:1:2", "b:2:1", true),
            ("b:1:2", "0.0.0.0:9:2", true),
            ("b:1:2", "0.0.0.0:1:2", false),
            ("b:1:2;2181", "alias:1:2;2182", false),
            ("b:1:2|x:3:4", "x:3:4|b:1:2", false),
            ("b:1:2|x:3:4", "x:3:4", false),
            ("b:1:2", "b:1:2|x:3:4", false),
            ("b:1:2|x:3:4", "b:1:2|x:3:9", true),
            ("b:1:2|x:1:2", "b:1:2|x:1:9", true),
            ("b:1:2|x:3:4", "x:9:4", true),
            ("b:1:2", "b:9:2\nversion=5", false),
        ] {
            let facts = changed(member(Role::Following), |_, ensemble| {
                ensemble.config = Config::parse(&lines(ours)).expect("a configuration");
                announce(ensemble, 2, &lines(ours));
                announce(ensemble, 3, &lines(theirs));
            });
            let expected = Vec::from_iter(differs.then_some(DIFFERS));
            assert_eq!(found(&facts), expected, "{ours} and {theirs}");
        }
    }

    #[test]
    fn both_servers_describe_a_conflict_alike() {
        for (me, ours, other, theirs) in [(2, "b:1:2", 3, "b:9:2"), (3, "b:9:2", 2, "b:1:2")] {
            let mut ensemble = member(Role::Following).ensemble.expect("a member");
            ensemble.me = Sid(me);
            ensemble.config = Config::parse(&lines(ours)).expect("a configuration");
            announce(&mut ensemble, other, &lines(theirs));
            assert_eq!(
                port_conflicts(&ensemble, Sid(other)).expect("a conflict"),
                "servers 2 and 3 list different quorum or election ports in server.2 (1:2 and 9:2)"
            );
        }
    }

    #[test]
    fn observer_forgets_the_lines_of_a_server_that_may_have_restarted() {
        for (is_connected, expected) in [(true, Some(DIFFERS)), (false, None)] {
            let facts = changed(member(Role::Observing), |_, ensemble| {
                ensemble.me = Sid(4);
                announce(ensemble, 3, &lines("b:9:3888"));
                ensemble.contacts.get_mut(&Sid(3)).expect("a contact").is_connected = is_connected;
            });
            assert_eq!(found(&facts), Vec::from_iter(expected));
        }
    }
}
