//! Compares the `server.N` lines of this configuration with what a running member reports. Client
//! ports may differ, since each member needs to know only its own.

use oxkeeper_zab::{Config, Member, MemberAddress, MemberRole, Sid};
use std::collections::{BTreeMap, BTreeSet};

/// One way in which two configurations differ.
#[derive(Debug)]
pub(super) struct Difference {
    pub text: String,
    pub unlisted: Option<Unlisted>,
}

/// A server that only one of two configurations lists.
#[derive(Clone, Copy, Debug)]
pub(super) enum Unlisted {
    Voter(Sid),
    Observer(Sid),
}

impl From<String> for Difference {
    fn from(text: String) -> Self {
        Self { text, unlisted: None }
    }
}

/// Returns the differences between two lists of members.
pub(super) fn diff_members(local: &Config, remote: &Config) -> Vec<Difference> {
    let sids: BTreeSet<Sid> = local.members.keys().chain(remote.members.keys()).copied().collect();
    let mut found = Vec::new();
    for sid in sids {
        let [local_value, remote_value] = [local, remote].map(|config| config.members.get(&sid));
        let unlisted = match (local_value, remote_value) {
            (Some(local_value), Some(remote_value)) if is_same(local_value, remote_value) => {
                continue;
            }
            (Some(only), None) | (None, Some(only)) if is_observer(only) => {
                Some(Unlisted::Observer(sid))
            }
            (Some(_), None) | (None, Some(_)) => Some(Unlisted::Voter(sid)),
            _ => None,
        };
        let text = format!(
            "server.{sid} is {} on that server, but {} in this configuration",
            format_member(remote_value),
            format_member(local_value)
        );
        found.push(Difference { text, unlisted });
    }

    if local.groups != remote.groups || (local.is_hierarchical() && local.weights != remote.weights)
    {
        found.push("groups or weights differ".to_owned().into());
    }
    found
}

/// Returns the differences between the line of member `sid` and what its `conf` says about itself.
pub(super) fn diff_server_line(
    local: &Config,
    sid: Sid,
    conf: &BTreeMap<String, String>,
) -> Vec<Difference> {
    let member = &local.members[&sid];
    let Some(address) = member.addresses.first() else { return Vec::new() };
    let expected = [
        ("serverId", sid.to_string()),
        ("quorumPort", address.quorum_port.to_string()),
        ("electionPort", address.election_port.to_string()),
        // `conf` prints 0 for a participant and 1 for an observer.
        ("peerType", u8::from(is_observer(member)).to_string()),
    ];

    let difference = |(key, local_value): (&str, String)| {
        let remote_value = conf.get(key).filter(|remote_value| **remote_value != local_value)?;
        Some(
            format!(
                "{key} is {remote_value} on that server, but {local_value} in this configuration"
            )
            .into(),
        )
    };
    expected.into_iter().filter_map(difference).collect()
}

fn is_observer(member: &Member) -> bool {
    member.role == MemberRole::Observer
}

/// Whether two `server.N` lines have the same role, hosts and ports. A wildcard matches any host,
/// because a member behind NAT has a wildcard in its own line where the others have its host.
fn is_same(local_value: &Member, remote_value: &Member) -> bool {
    let is_same_address = |(a, b): (&MemberAddress, &MemberAddress)| {
        (a.quorum_port, a.election_port) == (b.quorum_port, b.election_port)
            && (a.host.eq_ignore_ascii_case(&b.host) || a.is_wildcard() || b.is_wildcard())
    };
    local_value.role == remote_value.role
        && local_value.addresses.len() == remote_value.addresses.len()
        && local_value.addresses.iter().zip(&remote_value.addresses).all(is_same_address)
}

fn format_member(member: Option<&Member>) -> String {
    let Some(member) = member else { return "absent".to_owned() };
    let addresses = (member.addresses.iter())
        .map(|at| format!("{}:{}:{}", at.host, at.quorum_port, at.election_port));
    let role = if is_observer(member) { "observer" } else { "participant" };
    format!("{}:{role}", addresses.collect::<Vec<_>>().join("|"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::probe::parse_membership;

    fn local() -> Config {
        parse_membership("server.1=a:2888:3888\nserver.2=b:2888:3888\n").unwrap()
    }

    fn texts(differences: Vec<Difference>) -> Vec<String> {
        differences.into_iter().map(|difference| difference.text).collect()
    }

    #[test]
    fn configurations_are_compared_line_by_line() {
        let compare = |text: &str| texts(diff_members(&local(), &parse_membership(text).unwrap()));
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
        assert_eq!(texts(diff_server_line(&local(), Sid(2), &conf)), [""; 0]);
        assert_eq!(
            texts(diff_server_line(&local(), Sid(1), &conf)),
            ["serverId is 2 on that server, but 1 in this configuration"]
        );
    }
}
