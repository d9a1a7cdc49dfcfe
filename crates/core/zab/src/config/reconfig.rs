//! Validates a `reconfig` request and computes the resulting configuration.
//!
//! [`crate::Peer::plan_reconfig`] checks whether it can be proposed now. The ACL of
//! `/zookeeper/config` controls who may request it.

use crate::config::quorum::Sid;
use crate::config::{Config, ConfigError, HostPort, Member};
use core::net::IpAddr;
use log::warn;

/// A requested change: either a whole new configuration (`members`), or servers that join and
/// leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Change<'a> {
    /// Servers that join, `server.N=...`, separated by commas. A present member is changed.
    pub joining: Option<&'a str>,
    /// The numbers of servers that leave, separated by commas.
    pub leaving: Option<&'a str>,
    /// A whole configuration, its lines separated by commas or newlines. `joining` and `leaving`
    /// are ignored then.
    pub members: Option<&'a str>,
    /// The version of the configuration that the client wants to change; -1 for any.
    pub from_version: i64,
}

/// The reason why a change is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The server is standalone.
    Standalone,
    /// Another change is proposed and not committed.
    InProgress,
    /// The configuration has another version than `from_version`.
    OtherVersion,
    /// The arguments do not make a valid configuration.
    BadArguments,
    /// A ZooKeeper leader would throw an unchecked exception for these arguments, which gives the
    /// client another error code than [`Refusal::BadArguments`].
    Unreadable,
    /// The followers of this leader are no quorum of the new configuration.
    NoQuorum,
}

/// The leader's options that limit a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub standalone_enabled: bool,
    pub multi_address_enabled: bool,
}

/// Applies a change to a configuration, and keeps its version.
pub(crate) fn apply_change(
    from: &Config,
    change: &Change<'_>,
    rules: Rules,
) -> Result<Config, Refusal> {
    if change.from_version != -1 && change.from_version != from.version.cast_signed() {
        return Err(Refusal::OtherVersion);
    }

    let config = match change.members {
        Some(members) => replace_members(members, rules)?,
        None => apply_incremental_change(from, change, rules)?,
    };

    let min_voters = if rules.standalone_enabled { 2 } else { 1 };
    if config.voters().count() < min_voters {
        refuse(&format!("the new configuration must have at least {min_voters} participants"))
    } else {
        Ok(config)
    }
}

/// Returns the configuration of a non-incremental `reconfig`, which lists all members.
fn replace_members(members: &str, rules: Rules) -> Result<Config, Refusal> {
    let config = Config::parse(&members.replace(',', "\n")).or_else(to_refusal)?;
    for (sid, member) in &config.members {
        check_supported(*sid, member, rules)?;
    }

    // ZooKeeper validates the new members as it validates a configuration file at startup, and does
    // not catch the exceptions of that check. These are the cases in which it throws.
    let voters = config.voters().count();
    let observers = config.observers().count();
    let is_impossible = match voters {
        0 => !rules.standalone_enabled || observers > 0,
        1 => rules.standalone_enabled && observers > 0,
        _ => false,
    };
    if is_impossible { Err(Refusal::Unreadable) } else { Ok(config) }
}

/// Returns the configuration of an incremental `reconfig`, which lists joining and leaving servers.
fn apply_incremental_change(
    from: &Config,
    change: &Change<'_>,
    rules: Rules,
) -> Result<Config, Refusal> {
    if from.is_hierarchical() {
        return refuse("incremental reconfig is not supported with groups");
    }

    let mut config = from.clone();
    for sid in change.leaving.into_iter().flat_map(split_list) {
        config.members.remove(&Sid(sid.parse().map_err(|_| Refusal::Unreadable)?));
    }
    for joiner in change.joining.into_iter().flat_map(split_list) {
        let (sid, member) = joining(joiner, rules)?;
        if let Some((other, _)) =
            config.members.iter().find(|(other, there)| **other != sid && collides(&member, there))
        {
            return refuse(&format!("server {sid} has the same address as server {other}"));
        }
        config.members.insert(sid, member);
    }
    Ok(config)
}

/// Parses and validates the `server.N=...` entry of a joining server.
fn joining(joiner: &str, rules: Rules) -> Result<(Sid, Member), Refusal> {
    let parts: Vec<&str> =
        joiner.split('=').map(str::trim).filter(|part| !part.is_empty()).collect();
    let [name, value] = parts[..] else {
        return refuse(&format!("{joiner} is not of the form server.N=..."));
    };

    let number = name.rsplit_once('.').map_or(name, |(_, number)| number);
    let sid = Sid(number.parse().map_err(|_| Refusal::Unreadable)?);
    let member = Member::parse(sid, value).or_else(to_refusal)?;

    check_supported(sid, &member, rules)?;
    if member.client.is_none() && member.secure_client.is_none() {
        return refuse(&format!("server {sid}: a joining server must specify its client port"));
    }
    Ok((sid, member))
}

/// Refuses a member with several addresses, unless `multiAddress.enabled` is set.
fn check_supported(sid: Sid, member: &Member, rules: Rules) -> Result<(), Refusal> {
    if !rules.multi_address_enabled && member.addresses.len() > 1 {
        return refuse(&format!("server {sid}: several addresses need multiAddress.enabled=true"));
    }
    Ok(())
}

fn to_refusal<T>(error: ConfigError) -> Result<T, Refusal> {
    if error.is_unchecked_exception { Err(Refusal::Unreadable) } else { refuse(&error.message) }
}

/// Returns whether both would listen on one address. Loopback and wildcard addresses are ignored,
/// since every machine has them.
fn collides(one: &Member, other: &Member) -> bool {
    let taken: Vec<HostPort> = addresses(other)
        .into_iter()
        .filter(|endpoint| !is_loopback_or_wildcard(&endpoint.host))
        .collect();
    addresses(one).iter().any(|endpoint| taken.contains(endpoint))
}

fn addresses(member: &Member) -> Vec<HostPort> {
    let peers = member.addresses.iter().flat_map(|address| [address.quorum(), address.election()]);
    peers.chain(member.client.clone()).chain(member.secure_client.clone()).collect()
}

fn is_loopback_or_wildcard(host: &str) -> bool {
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback() || address.is_unspecified())
}

/// Splits like Java: trims whitespace around an item and drops empty ones.
fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

pub(crate) fn refuse<T>(reason: &str) -> Result<T, Refusal> {
    warn!("Reconfiguration rejected: {reason}");
    Err(Refusal::BadArguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: &str = "server.1=10.0.0.1:1:2:participant;10.0.0.1:3\nserver.2=10.0.0.2:1:2:\
                        participant\nversion=5";

    const RULES: Rules = Rules { standalone_enabled: false, multi_address_enabled: false };

    fn change<'a>(joining: &'a str, leaving: &'a str) -> Change<'a> {
        Change {
            joining: Some(joining).filter(|text| !text.is_empty()),
            leaving: Some(leaving),
            members: None,
            from_version: -1,
        }
    }

    #[test]
    fn incremental_reconfig_adds_removes_and_changes_servers() {
        let rules = RULES;
        let from = Config::parse(FROM).unwrap();
        for (change, expected) in [
            (Change { from_version: -1, ..Change::default() }, Ok(vec![1, 2])),
            (Change { from_version: 5, ..Change::default() }, Ok(vec![1, 2])),
            (Change { from_version: 4, ..Change::default() }, Err(Refusal::OtherVersion)),
            (change("", "2"), Ok(vec![1])),
            (change("", " 2 ,9,,"), Ok(vec![1])),
            (change("", "1,2"), Err(Refusal::BadArguments)),
            (change("", "x"), Err(Refusal::Unreadable)),
            (
                change("server.3=10.0.0.3:1:2;3 , server.4=10.0.0.4:1:2:observer;3", "1"),
                Ok(vec![2, 3]),
            ),
            (change("anything.3 = h:1:2;3", ""), Ok(vec![1, 2, 3])),
            (change("server.3=h:1:2;3=", ""), Ok(vec![1, 2, 3])),
            (change("server.3=h:1:2", ""), Err(Refusal::BadArguments)),
            (change("server.3", ""), Err(Refusal::BadArguments)),
            (change("server.x=h:1:2;3", ""), Err(Refusal::Unreadable)),
            (change("server.3=h:1:1;3", ""), Err(Refusal::BadArguments)),
            (change("server.3=h:1:70000;3", ""), Err(Refusal::Unreadable)),
            (change("server.3=h:1:a;3", ""), Err(Refusal::BadArguments)),
            (change("server.3=h:1:2;3;4", ""), Ok(vec![1, 2, 3])),
            (change("server.3=h:1:2;;4", ""), Ok(vec![1, 2, 3])),
            (change("server.3=h:1:2|i:1:2;3", ""), Err(Refusal::BadArguments)),
            // Its client port is the election port of server 1, and then that one has gone.
            (change("server.3=h:1:2;10.0.0.1:2", ""), Err(Refusal::BadArguments)),
            (change("server.3=h:1:2;10.0.0.1:2", "1"), Ok(vec![2, 3])),
            (change("server.1=10.0.0.1:1:2:observer;3", ""), Ok(vec![2])),
            (change("server.3=127.0.0.1:1:2;3,server.4=127.0.0.1:1:2;3", ""), Ok(vec![1, 2, 3, 4])),
        ] {
            let voters = apply_change(&from, &change, rules)
                .map(|config| config.voters().map(|sid| sid.0).collect());
            assert_eq!(voters, expected, "{change:?}");
        }
    }

    #[test]
    fn tls_port_conflicts_like_any_other() {
        let from = Config::parse("server.1=10.0.0.1:1:2;3\nserver.2=10.0.0.2:1:2;;10.0.0.2:4");
        for (joining, is_accepted) in [
            ("server.3=h:1:2;3;4", true),
            ("server.3=h:1:2;;", false),
            ("server.3=h:1:2;10.0.0.2:4", false),
            ("server.3=h:1:2;;10.0.0.1:2", false),
        ] {
            let refusal = apply_change(from.as_ref().unwrap(), &change(joining, ""), RULES).err();
            assert_eq!(refusal, (!is_accepted).then_some(Refusal::BadArguments), "{joining}");
        }
    }

    #[test]
    fn non_incremental_reconfig_replaces_all_members() {
        let two = "server.1=h:1:2,server.2=i:1:2";
        for (members, standalone_enabled, expected) in [
            (two, true, Ok(2)),
            ("server.1=h:1:2\nserver.2=i:1:2:observer\nserver.3=j:1:2", true, Ok(2)),
            ("server.1=h:1:2,server.2=i:1:2,group.1=1:2,weight.1=1", true, Ok(2)),
            ("server.1=h:1:2,server.2=i:1:2,group.1=1", true, Err(Refusal::BadArguments)),
            ("server.1=h:1:2,server.2=i:1:2,group.1=1:2:3", true, Err(Refusal::Unreadable)),
            ("server.1=h:1:2,server.2=i:1:2,group.1=1:2:3,weight.3=1", true, Ok(2)),
            ("server.1=h:1:2,colour=red", true, Err(Refusal::BadArguments)),
            ("server.1=h:1:2,server.x=i:1:2", true, Err(Refusal::Unreadable)),
            ("", true, Err(Refusal::BadArguments)),
            ("", false, Err(Refusal::Unreadable)),
            ("server.1=h:1:2", true, Err(Refusal::BadArguments)),
            ("server.1=h:1:2", false, Ok(1)),
            ("server.1=h:1:2,server.2=i:1:2:observer", true, Err(Refusal::Unreadable)),
            ("server.1=h:1:2:observer,server.2=i:1:2:observer", true, Err(Refusal::Unreadable)),
        ] {
            let rules = Rules { standalone_enabled, ..RULES };
            let change = Change {
                members: Some(members),
                joining: Some("nonsense"),
                leaving: Some("x"),
                from_version: -1,
            };
            let voters = apply_change(&Config::parse(FROM).unwrap(), &change, rules)
                .map(|config| config.voters().count());
            assert_eq!(voters, expected, "{members} {standalone_enabled}");
        }
        let groups =
            Config::parse("server.1=h:1:2\nserver.2=i:1:2\ngroup.1=1:2\nversion=1").unwrap();
        let rules = Rules { standalone_enabled: true, ..RULES };
        assert_eq!(apply_change(&groups, &change("", "9"), rules), Err(Refusal::BadArguments));
    }
}
