//! Decides which serving voters could elect a leader, for `status` and `preflight`. An ensemble
//! keeps its leader as long as the followers reach it and append to their open logs. An election
//! needs more: connections between the voters, certificates that pass a handshake, and new files.

use oxkeeper_admin_api::health::Health;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_monitor::health::MemberState;
use std::collections::{BTreeMap, BTreeSet};

/// Server ids.
type Group = BTreeSet<i64>;

/// Some serving voters, and what they report about each other, their disks and certificates.
#[derive(Default)]
pub(crate) struct Electorate {
    voters: Group,
    unwritable: Group,
    /// The voters whose quorum certificate is rejected, each with the reason.
    rejected: BTreeMap<i64, String>,
    /// Pairs of voters, the lower id first.
    missing_links: BTreeSet<(i64, i64)>,
}

impl Electorate {
    /// Returns voters that count as usable until a report says otherwise.
    pub(crate) fn new(voters: impl IntoIterator<Item = i64>) -> Self {
        Self { voters: voters.into_iter().collect(), ..Self::default() }
    }

    /// Takes the health of a server into account. Reports by or about other servers than the voters
    /// change nothing.
    pub(crate) fn add_report(&mut self, id: i64, health: &Health) {
        if !self.voters.contains(&id) {
            return;
        }

        if health.is_writable != Some(true) {
            self.unwritable.insert(id);
        }
        if let Some(obstacle) = certificate_obstacle(id, health) {
            self.rejected.insert(id, obstacle);
        }
        for member in &health.members {
            if member.state == MemberState::Missing.as_str() && self.voters.contains(&member.sid) {
                self.missing_links.insert((id.min(member.sid), id.max(member.sid)));
            }
        }
    }

    /// Returns groups of usable voters that all reach each other. Every such group is contained
    /// in one of these.
    pub(crate) fn connected_groups(&self) -> Vec<Group> {
        let mut groups = Vec::new();
        let mut usable = &self.voters - &self.unwritable;
        usable.retain(|id| !self.rejected.contains_key(id));
        let mut candidates = vec![usable];

        while let Some(group) = candidates.pop() {
            let unreachable_from = |id: i64| -> Group {
                let is_missing = |other: &i64| self.missing_links.contains(&(id, *other));
                group.iter().copied().filter(is_missing).collect()
            };
            match group.iter().copied().find(|id| !unreachable_from(*id).is_empty()) {
                // Either that voter stays out, or all that it cannot reach.
                Some(id) => {
                    candidates.push(&group - &Group::from([id]));
                    candidates.push(&group - &unreachable_from(id));
                }
                None => groups.push(group),
            }
        }
        groups
    }

    /// Describes what keeps voters from taking part in an election.
    pub(crate) fn obstacles(&self) -> Vec<String> {
        let links = self
            .missing_links
            .iter()
            .map(|(one, other)| format!("server.{one} and server.{other} cannot reach each other"));
        let disks = self
            .unwritable
            .iter()
            .map(|id| format!("server.{id} cannot write to its data directory"));
        links.chain(disks).chain(self.rejected.values().cloned()).collect()
    }
}

/// Describes why a voter's certificate keeps it out of elections, if it does.
pub(crate) fn certificate_obstacle(id: i64, health: &Health) -> Option<String> {
    let certificate = health.quorum_certificate.as_ref().filter(|it| !it.is_usable)?;
    let reason = Escaped::new(&certificate.reason, Notation::Rust);
    Some(format!("server.{id} has an unusable quorum certificate ({reason})"))
}

/// Returns the warning for those of these named voters that do not report whether their quorum
/// certificate is usable, such as ZooKeeper servers.
pub(crate) fn unchecked_certificates(voters: &[(String, Option<Health>)]) -> Option<String> {
    let is_unchecked =
        |health: &Option<Health>| health.as_ref().is_none_or(|it| it.quorum_certificate.is_none());
    let unchecked = voters.iter().filter(|(_, health)| is_unchecked(health));
    let names: Vec<&str> = unchecked.map(|(name, _)| name.as_str()).collect();

    (!names.is_empty()).then(|| {
        format!(
            "the quorum certificates of {} were not checked: make sure that they have not expired",
            names.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_admin_api::health::{Finding, Member, QuorumCertificate};

    fn missing(ids: &[i64]) -> Health {
        let member = |id: &i64| Member { sid: *id, state: "missing".into(), ..Member::default() };
        let members = ids.iter().map(member).collect();
        Health { members, is_writable: Some(true), ..Health::default() }
    }

    /// Compares the groups with a search of all subsets, for every graph of five voters.
    #[test]
    fn groups_are_connected_and_contain_every_connected_subset() {
        let pairs: Vec<(i64, i64)> = (0..5).flat_map(|a| (0..a).map(move |b| (a, b))).collect();
        for graph in 0..1 << pairs.len() {
            let cut = || pairs.iter().enumerate().filter(|(at, _)| graph >> at & 1 == 1);
            let mut electorate = Electorate::new(0..5);
            for (_, (one, other)) in cut() {
                electorate.add_report(*one, &missing(&[*other]));
            }

            let groups = electorate.connected_groups();
            for bits in 0..32 {
                let subset: Group = (0..5).filter(|id| bits >> id & 1 == 1).collect();
                let is_cut = cut().any(|(_, (a, b))| subset.contains(a) && subset.contains(b));
                let is_covered = groups.iter().any(|group| subset.is_subset(group));
                assert_eq!(is_covered, !is_cut, "{graph:b} {subset:?}");
            }
        }
    }

    #[test]
    fn reports_by_or_about_other_servers_change_nothing() {
        let mut electorate = Electorate::new([1, 2]);
        electorate.add_report(1, &missing(&[3]));
        electorate.add_report(3, &Health { is_writable: Some(false), ..missing(&[1, 2]) });
        assert_eq!(electorate.connected_groups(), [Group::from([1, 2])]);
        assert_eq!(electorate.obstacles(), [""; 0]);
    }

    #[test]
    fn only_a_reported_rejection_of_its_certificate_makes_a_voter_unusable() {
        let critical = Finding {
            kind: "certificate".into(),
            severity: "critical".into(),
            ..Finding::default()
        };
        for is_usable in [None, Some(true), Some(false)] {
            let reason = "\"CN=zk1\": expired\n".to_owned();
            let health = Health {
                quorum_certificate: is_usable
                    .map(|is_usable| QuorumCertificate { is_usable, reason }),
                findings: vec![critical.clone()],
                ..missing(&[])
            };
            let mut electorate = Electorate::new([1, 2]);
            electorate.add_report(1, &health);

            if is_usable == Some(false) {
                let expected =
                    r#"server.1 has an unusable quorum certificate ("CN=zk1": expired\n)"#;
                assert_eq!(electorate.obstacles(), [expected]);
                assert_eq!(electorate.connected_groups(), [Group::from([2])]);
            } else {
                assert_eq!(electorate.connected_groups(), [Group::from([1, 2])]);
            }
            let warning = unchecked_certificates(&[("zk1".to_owned(), Some(health))]);
            assert_eq!(warning.is_some(), is_usable.is_none());
        }
        assert!(unchecked_certificates(&[("zk1".to_owned(), None)]).unwrap().contains("of zk1 "));
    }

    #[test]
    fn a_voter_must_report_that_it_can_write() {
        for (is_writable, is_usable) in [(Some(true), true), (Some(false), false), (None, false)] {
            let mut electorate = Electorate::new([1]);
            electorate.add_report(1, &Health { is_writable, ..Health::default() });
            assert_eq!(electorate.obstacles().is_empty(), is_usable, "{is_writable:?}");
        }
    }
}
