//! Compares the `server.N` lines of this configuration with what a running member reports. Client
//! ports may differ, since each member needs to know only its own.

use oxkeeper_zab::{Config, Member, MemberAddress, MemberRole, Sid};
use std::collections::{BTreeMap, BTreeSet};

/// One way in which two configurations differ.
#[derive(Debug)]
pub struct Difference {
    pub text: String,
    /// The server that only one of them lists, and whether it is an observer.
    pub unlisted: Option<(Sid, bool)>,
}

impl From<String> for Difference {
    fn from(text: String) -> Self {
        Self { text, unlisted: None }
    }
}

/// Returns the differences between two lists of members.
pub fn of_lists(ours: &Config, theirs: &Config) -> Vec<Difference> {
    let sids: BTreeSet<Sid> = ours.members.keys().chain(theirs.members.keys()).copied().collect();
    let mut found = Vec::new();
    for sid in sids {
        let [here, there] = [ours, theirs].map(|config| config.members.get(&sid));
        let unlisted = match (here, there) {
            (Some(here), Some(there)) if is_same(here, there) => continue,
            (Some(only), None) | (None, Some(only)) => Some((sid, is_observer(only))),
            _ => None,
        };
        let text = format!(
            "server.{sid} is {} on that server, but {} in this configuration",
            shown(there),
            shown(here)
        );
        found.push(Difference { text, unlisted });
    }
    if ours.groups != theirs.groups || (ours.is_hierarchical() && ours.weights != theirs.weights) {
        found.push("groups or weights differ".to_owned().into());
    }
    found
}

/// Returns the differences between the line of member `sid` and what its `conf` says about itself.
pub fn of_own_line(ours: &Config, sid: Sid, conf: &BTreeMap<String, String>) -> Vec<Difference> {
    let member = &ours.members[&sid];
    let Some(address) = member.addresses.first() else { return Vec::new() };
    let expected = [
        ("serverId", sid.to_string()),
        ("quorumPort", address.quorum_port.to_string()),
        ("electionPort", address.election_port.to_string()),
        ("peerType", u8::from(is_observer(member)).to_string()),
    ];
    let difference = |(key, here): (&str, String)| {
        let there = conf.get(key).filter(|there| **there != here)?;
        Some(format!("{key} is {there} on that server, but {here} in this configuration").into())
    };
    expected.into_iter().filter_map(difference).collect()
}

fn is_observer(member: &Member) -> bool {
    member.role == MemberRole::Observer
}

/// A member behind NAT has a wildcard in its own line, where the others have its host.
fn is_same(here: &Member, there: &Member) -> bool {
    let is_same_address = |(a, b): (&MemberAddress, &MemberAddress)| {
        (a.quorum_port, a.election_port) == (b.quorum_port, b.election_port)
            && (a.host.eq_ignore_ascii_case(&b.host) || a.is_wildcard() || b.is_wildcard())
    };
    here.role == there.role
        && here.addresses.len() == there.addresses.len()
        && here.addresses.iter().zip(&there.addresses).all(is_same_address)
}

fn shown(member: Option<&Member>) -> String {
    let Some(member) = member else { return "absent".to_owned() };
    let places = (member.addresses.iter())
        .map(|at| format!("{}:{}:{}", at.host, at.quorum_port, at.election_port));
    let role = if is_observer(member) { "observer" } else { "participant" };
    format!("{}:{role}", places.collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::probe::membership;

    fn ours() -> Config {
        membership("server.1=a:2888:3888\nserver.2=b:2888:3888\n").unwrap()
    }

    fn texts(differences: Vec<Difference>) -> Vec<String> {
        differences.into_iter().map(|difference| difference.text).collect()
    }

    #[test]
    fn configurations_are_compared_line_by_line() {
        let compare = |text: &str| texts(of_lists(&ours(), &membership(text).unwrap()));
        let same = "clientPort=2181\nmembership: \nserver.1=a:2888:3888:participant;0.0.0.0:2181\n\
                    server.2=b:2888:3888:participant\nversion=0\n";
        assert_eq!(compare(same), [""; 0]);
        assert_eq!(compare("server.1=A:2888:3888\nserver.2=0.0.0.0:2888:3888"), [""; 0]);
        assert_eq!(compare("server.1=c:2888:3888\nserver.2=0.0.0.0:2889:3888").len(), 2);
        assert_eq!(
            compare("server.1=a:2888:3888:observer\nserver.3=c:1:2:participant\nversion=100000002"),
            [
                "server.1 is a:2888:3888:observer on that server, but a:2888:3888:participant in \
                 this configuration",
                "server.2 is absent on that server, but b:2888:3888:participant in this \
                 configuration",
                "server.3 is c:1:2:participant on that server, but absent in this configuration",
            ]
        );
    }

    #[test]
    fn zookeeper_3_4_member_is_compared_only_with_its_own_server_line() {
        let conf = [
            ("serverId", "2"),
            ("quorumPort", "2888"),
            ("electionPort", "3888"),
            ("peerType", "0"),
        ];
        let conf = conf.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        assert_eq!(texts(of_own_line(&ours(), Sid(2), &conf)), [""; 0]);
        assert_eq!(
            texts(of_own_line(&ours(), Sid(1), &conf)),
            ["serverId is 2 on that server, but 1 in this configuration"]
        );
    }
}
