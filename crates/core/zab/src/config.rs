//! Parses and formats the ensemble configuration: servers, roles, addresses, groups and weights.
//!
//! The text appears in notifications, NEWLEADER, `/zookeeper/config` and dynamic configuration
//! files. It matches ZooKeeper's byte for byte, including the iteration order of Java's hash
//! tables. The caller reads the files and checks whether this server can run with the result.

pub(crate) mod files;
pub(crate) mod options;
pub(crate) mod quorum;
pub(crate) mod reconfig;
pub(crate) mod record;

use crate::config::quorum::{Hierarchy, Quorum, Sid};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use oxkeeper_proto::java_string::properties_bucket;
use oxkeeper_proto::mutant;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The zxid of the reconfiguration that made it; 0 for a file without a version.
    pub version: u64,
    /// The servers.
    pub members: BTreeMap<Sid, Member>,
    /// The groups of a hierarchical quorum as pairs of group number and members, in Java's order;
    /// empty for a majority quorum.
    pub groups: Vec<(i64, Vec<Sid>)>,
    /// The weights of a hierarchical quorum; every participant has one.
    pub weights: BTreeMap<Sid, i64>,
}

/// One server of the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The addresses at which other servers reach this member. There is at least one. Parsing sorts
    /// them by host.
    pub addresses: Vec<MemberAddress>,
    /// Whether it votes.
    pub role: MemberRole,
    /// The client address, if the configuration names it.
    pub client: Option<HostPort>,
    /// The client address with TLS (ZooKeeper 3.10).
    pub secure_client: Option<HostPort>,
}

/// An address of a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberAddress {
    /// Name or address, without brackets.
    pub host: String,
    /// The quorum port, which is open while the server leads.
    pub quorum_port: u16,
    /// The election port.
    pub election_port: u16,
}

/// Whether a member votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MemberRole {
    /// It votes.
    Participant,
    /// It follows without a vote.
    Observer,
}

/// Whether another configuration has a server at the same address, see [`Config::compare_address`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressMatch {
    /// At the same address.
    Here,
    /// At another address: the server has moved, or the configuration belongs to another ensemble.
    Elsewhere,
    /// The other configuration does not list the server.
    Absent,
}

/// A host and a port. `Display` puts an IPv6 address in brackets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// Name or address.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The reason why a configuration is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigError {
    /// The reason, for the log.
    pub message: String,
    /// ZooKeeper throws an unchecked exception for this error, such as a malformed number, which
    /// changes the error code that clients get.
    pub is_unchecked_exception: bool,
}

impl ConfigError {
    fn new(message: String) -> Self {
        Self { message, is_unchecked_exception: false }
    }

    fn unchecked(message: String) -> Self {
        Self { message, is_unchecked_exception: true }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", bracketed(&self.host), self.port)
    }
}

impl HostPort {
    /// Whether the host stands for all addresses of a machine, and so does not say where a server
    /// is.
    pub fn is_wildcard(&self) -> bool {
        is_wildcard(&self.host)
    }
}

impl MemberAddress {
    /// See [`HostPort::is_wildcard`].
    pub fn is_wildcard(&self) -> bool {
        is_wildcard(&self.host)
    }

    /// The election address.
    pub fn election(&self) -> HostPort {
        HostPort { host: self.host.clone(), port: self.election_port }
    }

    /// The quorum address.
    pub fn quorum(&self) -> HostPort {
        HostPort { host: self.host.clone(), port: self.quorum_port }
    }
}

impl Config {
    /// Returns a configuration in which the majority decides, with version 0.
    pub fn majority(members: BTreeMap<Sid, Member>) -> Self {
        Self { version: 0, members, groups: Vec::new(), weights: BTreeMap::new() }
    }

    /// Reads the text that [`Self::to_text`] writes, or one that a user gives to `reconfig`: lines
    /// `key=value` as in a properties file, without continuation lines.
    ///
    /// # Errors
    /// When a key is not `server.N`, `group.N`, `weight.N` or `version`, or Java would refuse a
    /// value. As in Java, a configuration may have no voters and no members.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let mut entries: BTreeMap<&str, &str> = BTreeMap::new();
        for line in text.split(['\n', '\r']) {
            if let Some((key, value)) = property(line)? {
                entries.insert(key, value);
            }
        }
        Self::from_entries(entries)
    }

    /// Builds a configuration from the keys `server.N`, `group.N`, `weight.N` and `version`
    /// (hexadecimal). Of equal keys the last one counts.
    ///
    /// # Errors
    /// The same as for [`Self::parse`].
    pub fn from_entries<'a>(
        entries: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, ConfigError> {
        let mut config = Self::majority(BTreeMap::new());
        let mut groups: BTreeMap<i64, Vec<Sid>> = BTreeMap::new();
        for (key, value) in entries {
            if let Some(number) = key.strip_prefix("server.") {
                let sid = Sid(number_of(key, number)?);
                config.members.insert(sid, Member::parse(sid, value)?);
            } else if key.starts_with("group") {
                let members = split(value, ':')
                    .into_iter()
                    .map(|sid| number_of(key, sid).map(Sid))
                    .collect::<Result<_, _>>()?;
                groups.insert(number_of(key, suffix(key))?, members);
            } else if key.starts_with("weight") {
                config.weights.insert(Sid(number_of(key, suffix(key))?), number_of(key, value)?);
            } else if key == "version" {
                config.version = i64::from_str_radix(value, 16)
                    .ok()
                    .and_then(|version| u64::try_from(version).ok())
                    .ok_or_else(|| {
                        ConfigError::unchecked(format!(
                            "version={value} is not a hexadecimal number"
                        ))
                    })?;
            } else {
                return Err(ConfigError::new(format!("Unrecognised parameter: {key}")));
            }
        }

        if groups.is_empty() && config.weights.is_empty() {
            return Ok(config);
        }
        config.group(groups)
    }

    /// Validates the groups of a hierarchical quorum and stores them in Java's order. A participant
    /// without a weight gets weight 1.
    fn group(mut self, groups: BTreeMap<i64, Vec<Sid>>) -> Result<Self, ConfigError> {
        let mut grouped = BTreeSet::new();
        if let Some(duplicate) = groups.values().flatten().find(|sid| !grouped.insert(**sid)) {
            return Err(ConfigError::new(format!("Server {duplicate} is in multiple groups")));
        }

        for (sid, member) in &self.members {
            if member.role == MemberRole::Participant {
                if !grouped.contains(sid) {
                    return Err(ConfigError::new(format!("Server {sid} is not in a group")));
                }
                self.weights.entry(*sid).or_insert(1);
            }
        }
        if let Some(sid) = grouped.iter().find(|sid| !self.weights.contains_key(sid)) {
            return Err(ConfigError::unchecked(format!(
                "Server {sid} is in a group, but is not a participant and has no weight"
            )));
        }

        // Java keeps the groups in a table by server, so the text of each group is in the order of
        // that table.
        let written: Vec<i64> = groups.values().flatten().map(|sid| sid.0).collect();
        let order = hash_map_order(written.iter().copied(), |sid| {
            written.iter().position(|other| other == sid).unwrap_or(0)
        });
        self.groups = groups
            .into_iter()
            .map(|(number, members)| {
                (
                    number,
                    order.iter().map(|sid| Sid(*sid)).filter(|sid| members.contains(sid)).collect(),
                )
            })
            .collect();

        let numbers = hash_map_order(self.groups.iter().map(|(number, _)| *number), |_| 0);
        self.groups.sort_by_key(|(number, _)| numbers.iter().position(|other| other == number));
        Ok(self)
    }

    /// Returns the text, without a newline at its end.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        // Java reads the lines into a `Properties` table, and copies them in that table's order
        // into a `HashMap` by server id. Both tables determine the order of the output. The size of
        // the first depends on the number of keys; the extra key is `version`.
        let keys = self.members.len() + self.groups.len() + self.weights.len() + 1;
        let by_key = |sid: &i64| properties_bucket(&format!("server.{sid}"), keys);
        for sid in hash_map_order(self.members.keys().map(|sid| sid.0), by_key) {
            text.push_str(&format!("server.{sid}={}\n", self.members[&Sid(sid)]));
        }

        for (group, members) in &self.groups {
            let members: Vec<String> = members.iter().map(Sid::to_string).collect();
            text.push_str(&format!("group.{group}={}\n", members.join(":")));
        }
        if self.is_hierarchical() {
            let by_key = |sid: &i64| properties_bucket(&format!("weight.{sid}"), keys);
            for sid in hash_map_order(self.weights.keys().map(|sid| sid.0), by_key) {
                text.push_str(&format!("weight.{sid}={}\n", self.weights[&Sid(sid)]));
            }
        }

        text.push_str(&format!("version={:x}", self.version));
        text
    }

    /// Whether votes are counted by groups and weights.
    pub fn is_hierarchical(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Returns the rule for votes: by groups and weights if there are groups, otherwise by
    /// majority.
    pub fn quorum(&self) -> Quorum {
        let voters = self.voters().collect();
        if self.is_hierarchical() && !mutant!(WeightsIgnored) {
            Quorum::Hierarchical(Hierarchy::new(voters, &self.groups, &self.weights))
        } else {
            Quorum::Majority(voters)
        }
    }

    /// Whether a line has a TLS client port, which ZooKeeper cannot parse before 3.10.
    pub fn has_secure_client_port(&self) -> bool {
        self.members.values().any(|member| member.secure_client.is_some())
    }

    /// Whether the server has a vote.
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.members.get(&sid).is_some_and(|member| member.role == MemberRole::Participant)
    }

    /// The members with a vote.
    pub fn voters(&self) -> impl Iterator<Item = Sid> + '_ {
        self.members
            .iter()
            .filter(|(_, member)| member.role == MemberRole::Participant)
            .map(|(sid, _)| *sid)
    }

    /// The members without a vote.
    pub fn observers(&self) -> impl Iterator<Item = Sid> + '_ {
        self.members
            .iter()
            .filter(|(_, member)| member.role == MemberRole::Observer)
            .map(|(sid, _)| *sid)
    }

    /// Compares the address of a server in another configuration. If either configuration has a
    /// wildcard for that server, the addresses cannot be compared. Then any other member with the
    /// same address in both shows that both belong to one ensemble.
    pub fn compare_address(&self, sid: Sid, other: &Config) -> AddressMatch {
        if !other.members.contains_key(&sid) {
            return AddressMatch::Absent;
        }
        if self.has_same_address(sid, other).unwrap_or_else(|| self.shares_a_member(other)) {
            AddressMatch::Here
        } else {
            AddressMatch::Elsewhere
        }
    }

    /// Returns whether some member has the same address in both.
    pub fn shares_a_member(&self, other: &Config) -> bool {
        self.members.keys().any(|sid| self.has_same_address(*sid, other) == Some(true))
    }

    /// Returns whether a server has a common address in both configurations. Returns `None` if that
    /// cannot be told: one of them lacks the server, or the ports match but a host is a wildcard.
    fn has_same_address(&self, sid: Sid, other: &Config) -> Option<bool> {
        let ours = &self.members.get(&sid)?.addresses;
        let theirs = &other.members.get(&sid)?.addresses;
        let ports = |address: &MemberAddress| (address.quorum_port, address.election_port);
        if !ours.iter().any(|our| theirs.iter().any(|their| ports(our) == ports(their))) {
            return Some(false);
        }

        let has_real_host = !ours.iter().chain(theirs).any(MemberAddress::is_wildcard);
        has_real_host.then(|| ours.iter().any(|address| theirs.contains(address)))
    }

    /// Returns the configuration with real hosts in place of wildcard addresses such as `0.0.0.0`.
    /// The hosts of a member are taken from the first configuration in `known` that has a real host
    /// for it.
    ///
    /// A member may write a wildcard in its own line, and as the leader it passes that line to all.
    /// The text has to stay as it is for clients and for ZooKeeper servers, so the result only says
    /// where to connect. A wildcard remains if its member has no other address.
    #[must_use]
    pub fn with_hosts_from(&self, known: &[&Config]) -> Self {
        let mut config = self.clone();
        for (sid, member) in &mut config.members {
            let (wildcards, mut real): (Vec<_>, Vec<_>) =
                member.addresses.iter().cloned().partition(MemberAddress::is_wildcard);
            let lines = known.iter().filter_map(|config| config.members.get(sid));
            let earlier = lines
                .map(|line| &line.addresses)
                .find(|addresses| !addresses.iter().all(MemberAddress::is_wildcard));
            let earlier = earlier.into_iter().flatten().filter(|address| !address.is_wildcard());

            for wildcard in &wildcards {
                // If the member has several known addresses, the wildcard stands for those with the
                // same election port. If none has that port, the ports have changed, and all known
                // hosts are used.
                let has_ports =
                    |address: &&MemberAddress| address.election_port == wildcard.election_port;
                let have_ports_changed = !earlier.clone().any(|address| has_ports(&address));
                for address in
                    earlier.clone().filter(|address| have_ports_changed || has_ports(address))
                {
                    let address = MemberAddress { host: address.host.clone(), ..wildcard.clone() };
                    if !real.contains(&address) {
                        real.push(address);
                    }
                }
            }

            if !real.is_empty() {
                real.sort_by(|left, right| left.host.cmp(&right.host));
                member.addresses = real;
            }
        }
        config
    }

    /// Returns whether both describe the same ensemble. Like Java, compares the content only if the
    /// versions differ.
    pub fn is_same(&self, other: &Config) -> bool {
        self.version == other.version
            || (self.members == other.members
                && self.groups == other.groups
                && (!self.is_hierarchical() || self.weights == other.weights))
    }
}

impl Member {
    /// Returns a participant with one address.
    pub fn participant(host: &str, quorum_port: u16, election_port: u16) -> Self {
        Self {
            addresses: vec![MemberAddress { host: java_host(host), quorum_port, election_port }],
            role: MemberRole::Participant,
            client: None,
            secure_client: None,
        }
    }

    /// Reads the value of `server.<sid>`: `host:quorumPort:electionPort[:role]`, several of them
    /// joined by `|`, then `[;[host:]clientPort[;[host:]securePort]]`. The caller checks whether
    /// several addresses are allowed.
    ///
    /// # Errors
    /// When Java would refuse the value.
    pub fn parse(sid: Sid, value: &str) -> Result<Self, ConfigError> {
        let format_error = || {
            ConfigError::new(format!(
                "server.{sid}={value} is invalid; allowed: \
                 host:port:port[:participant|:observer][;[address:]port][;[address:]tlsPort], \
                 addresses joined by |"
            ))
        };

        let parts = split(value, ';');
        if parts.len() > 3 {
            return Err(format_error());
        }
        let client_at = |index: usize| match parts.get(index) {
            None | Some(&"") => Ok(None),
            Some(text) => client(text).map(Some).ok_or_else(format_error),
        };
        let client = client_at(1)?;
        let secure_client = client_at(2)?;

        let mut addresses: Vec<MemberAddress> = Vec::new();
        let mut role = None;
        for address in split(parts[0], '|') {
            let fields = host_and_ports(address).ok_or_else(format_error)?;
            let (host, quorum_port, election_port, role_name) = match fields[..] {
                [host, quorum, election] => (host, quorum, election, None),
                [host, quorum, election, role] => (host, quorum, election, Some(role)),
                _ => return Err(format_error()),
            };

            let port_of = |port: &str| {
                let message =
                    || format!("server.{sid}: {port} is not a port; the address is {host}:{port}");
                // A number that is too large is an unchecked exception in Java.
                let is_number = port.parse::<i32>().is_ok();
                port.parse::<u16>().map_err(|_| ConfigError {
                    message: message(),
                    is_unchecked_exception: is_number,
                })
            };
            let quorum_port = port_of(quorum_port)?;
            let election_port = port_of(election_port)?;
            if quorum_port == election_port {
                return Err(ConfigError::new(format!(
                    "server.{sid}: the quorum and the election port must be different, and both \
                     are {quorum_port}"
                )));
            }

            if let Some(role_name) = role_name {
                let role_name = match role_name.trim().to_ascii_lowercase().as_str() {
                    "participant" => MemberRole::Participant,
                    "observer" => MemberRole::Observer,
                    _ => {
                        return Err(ConfigError::new(format!(
                            "Unrecognised peertype: {role_name}"
                        )));
                    }
                };
                if role.is_some_and(|role| role != role_name) {
                    return Err(ConfigError::new(format!(
                        "server.{sid}: all addresses must have the same role"
                    )));
                }
                role = Some(role_name);
            }

            let address = MemberAddress { host: java_host(host), quorum_port, election_port };
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }

        addresses.sort_by(|left, right| left.host.cmp(&right.host));
        Ok(Self { addresses, role: role.unwrap_or(MemberRole::Participant), client, secure_client })
    }
}

/// Writes the value of a `server.N` line.
impl fmt::Display for Member {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, address) in self.addresses.iter().enumerate() {
            let separator = if index == 0 { "" } else { "|" };
            write!(
                formatter,
                "{separator}{}:{}:{}",
                bracketed(&address.host),
                address.quorum_port,
                address.election_port
            )?;
        }

        formatter.write_str(match self.role {
            MemberRole::Participant => ":participant",
            MemberRole::Observer => ":observer",
        })?;
        match (&self.client, &self.secure_client) {
            (None, None) => Ok(()),
            (Some(client), None) => write!(formatter, ";{client}"),
            (Some(client), Some(secure)) => write!(formatter, ";{client};{secure}"),
            (None, Some(secure)) => write!(formatter, ";;{secure}"),
        }
    }
}

/// Splits a line of a properties file; `None` for an empty line or a comment.
fn property(line: &str) -> Result<Option<(&str, &str)>, ConfigError> {
    const BLANK: [char; 3] = [' ', '\t', '\x0c'];
    let line = line.trim_start_matches(BLANK);
    if line.is_empty() || line.starts_with(['#', '!']) {
        return Ok(None);
    }
    if line.contains('\\') {
        return Err(ConfigError::new(format!("backslashes are not supported: {line}")));
    }

    let end = line.find([' ', '\t', '\x0c', '=', ':']).unwrap_or(line.len());
    let value = line[end..].trim_start_matches(BLANK);
    let value = value.strip_prefix(['=', ':']).unwrap_or(value);
    Ok(Some((&line[..end], value.trim_start_matches(BLANK))))
}

fn number_of(key: &str, text: &str) -> Result<i64, ConfigError> {
    text.parse().map_err(|_| ConfigError::unchecked(format!("{key}: {text:?} is not a number")))
}

/// Returns the text after the first dot of a key such as `group.1`, or the whole key without a dot.
fn suffix(key: &str) -> &str {
    key.split_once('.').map_or(key, |(_, number)| number)
}

/// Reads `port` or `host:port`. Without a host the address is a wildcard.
fn client(text: &str) -> Option<HostPort> {
    let (host, port) = match host_and_ports(text)?[..] {
        [port] => ("0.0.0.0", port),
        [host, port] => (host, port),
        _ => return None,
    };
    Some(HostPort { host: java_host(host), port: port.parse().ok()? })
}

/// Splits at colons, except inside brackets; `None` if brackets or port are missing.
fn host_and_ports(text: &str) -> Option<Vec<&str>> {
    let Some(rest) = text.strip_prefix('[') else {
        return Some(split(text, ':'));
    };
    let (host, rest) = rest.split_once(']')?;
    // Java skips one character here without looking at it.
    let mut after_host = rest.chars();
    match (after_host.next(), after_host.as_str()) {
        (None, _) => Some(vec![host]),
        (Some(_), "") => None,
        (Some(_), ports) => Some(std::iter::once(host).chain(split(ports, ':')).collect()),
    }
}

/// Splits like Java's `String.split`: drops empty parts at the end, and returns an empty text as
/// one part.
fn split(text: &str, separator: char) -> Vec<&str> {
    let mut parts: Vec<&str> = text.split(separator).collect();
    while parts.len() > 1 && parts.last().is_some_and(|part| part.is_empty()) {
        parts.pop();
    }
    parts
}

/// Returns a host as Java prints it: names unchanged, addresses in Java's spelling, and localhost
/// for an empty name.
fn java_host(host: &str) -> String {
    if host.is_empty() {
        return "localhost".to_owned();
    }

    let (address, scope) = match host.split_once('%') {
        Some((address, scope)) => (address, format!("%{scope}")),
        None => (host, String::new()),
    };
    if let Ok(address) = address.parse::<Ipv6Addr>() {
        if let Some(address) = address.to_ipv4_mapped() {
            return address.to_string();
        }
        let fields = address.segments().map(|segment| format!("{segment:x}"));
        return fields.join(":") + &scope;
    }
    ipv4(host).map_or_else(|| host.to_owned(), |address| address.to_string())
}

fn is_wildcard(host: &str) -> bool {
    java_host(host)
        .split('%')
        .next()
        .and_then(|address| address.parse().ok())
        .is_some_and(|address: IpAddr| address.is_unspecified())
}

/// Reads an address of one to four decimal numbers, the last of which fills the remaining bytes.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let parts: Vec<&str> = text.split('.').collect();
    let (last, bytes) = parts.split_last()?;
    let is_number =
        |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    if bytes.len() > 3 || !parts.iter().all(is_number) {
        return None;
    }

    // The leading numbers are one byte each, from the most significant byte down. The last number
    // must fit into the bytes that remain.
    let mut address: u32 = 0;
    for (index, byte) in bytes.iter().enumerate() {
        address |= u32::from(byte.parse::<u8>().ok()?) << (24 - 8 * index);
    }

    let rest: u64 = last.parse().ok()?;
    if rest >> (8 * (4 - bytes.len())) != 0 {
        return None;
    }
    Some(Ipv4Addr::from(address | u32::try_from(rest).ok()?))
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Returns the keys in the order of Java's `HashMap<Long, ?>`. Keys of one bucket keep the order in
/// which they were inserted, `put_order`.
fn hash_map_order(keys: impl Iterator<Item = i64>, put_order: impl Fn(&i64) -> usize) -> Vec<i64> {
    let mut keys: Vec<i64> = keys.collect();
    let mut buckets = 16;
    // Java's table starts with 16 buckets, and doubles when it is more than three quarters full.
    while keys.len() > buckets / 4 * 3 {
        buckets *= 2;
    }

    keys.sort_by_cached_key(|key| {
        // `Long.hashCode`, followed by the bit spreading of `HashMap.hash`.
        let hash = (key ^ ((*key as u64) >> 32) as i64) as u32;
        ((hash ^ (hash >> 16)) as usize & (buckets - 1), put_order(key))
    });
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_hosts_replace_wildcard_addresses() {
        let parse = |line: &str| Config::parse(&format!("server.1={line}")).unwrap();
        for wildcard in ["0.0.0.0", "0", "00.0.0", "[::]", "[0::0]", "[::%1]", "[::ffff:0.0.0.0]"] {
            assert_eq!(
                parse(&format!("{wildcard}:1:2")).with_hosts_from(&[&parse("a:1:2")]),
                parse("a:1:2"),
                "{wildcard}"
            );
        }
        for (line, first, second, expected) in [
            ("b:1:2", "a:1:2", "a:1:2", "b:1:2"),
            ("0:3:4:observer;5", "a:1:2", "b:3:4", "a:3:4:observer;5"),
            ("0:1:2", "0:1:2", "b:1:2", "b:1:2"),
            ("0:1:2", "0:1:2", "[::]:1:2", "0:1:2"),
            ("0:1:2", "a:1:2|b:1:2", "c:1:2", "a:1:2|b:1:2"),
            ("0:1:2|0:3:4", "a:3:4|b:1:2", "c:1:2", "a:3:4|b:1:2"),
            ("0:1:2|b:1:2", "a:1:2|b:1:2", "c:1:2", "a:1:2|b:1:2"),
            ("0:1:2|b:3:4", "0:1:2", "0:1:2", "b:3:4"),
        ] {
            assert_eq!(
                parse(line).with_hosts_from(&[&parse(first), &parse(second)]),
                parse(expected),
                "{line} {first} {second}"
            );
        }
    }

    /// Texts that were given to Java, and what it made of them; `Configs.java` beside them wrote
    /// the answers.
    #[test]
    fn compare_address_detects_moved_and_absent_servers() {
        let parse = |text: &str| Config::parse(text).unwrap();
        let ours = parse("server.1=a:1:2\nserver.2=b:1:2");
        let behind_wildcard = parse("server.1=0.0.0.0:1:2\nserver.2=b:1:2");
        for (from, other, expected) in [
            (&ours, "server.1=a:1:2;7", AddressMatch::Here),
            (&ours, "server.1=prod-a:1:2\nserver.2=b:1:2", AddressMatch::Elsewhere),
            (&ours, "server.1=a:1:3", AddressMatch::Elsewhere),
            (&ours, "server.2=b:1:2", AddressMatch::Absent),
            (&behind_wildcard, "server.1=a:1:2\nserver.2=b:1:2", AddressMatch::Here),
            (&behind_wildcard, "server.1=a:1:2\nserver.2=prod-b:1:2", AddressMatch::Elsewhere),
            (&behind_wildcard, "server.1=a:1:3\nserver.2=b:1:2", AddressMatch::Elsewhere),
        ] {
            assert_eq!(from.compare_address(Sid(1), &parse(other)), expected, "{other}");
        }
    }

    #[test]
    fn configurations_are_parsed_and_printed_as_in_zookeeper() {
        let inputs = include_str!("../tests/vectors/configs-in.txt");
        let answers = include_str!("../tests/vectors/configs.txt");
        let mut count = 0;
        for (text, answer) in inputs.split("---\n").zip(answers.split_terminator("\n---\n")) {
            let ours = Config::parse(text).map(|config| config.to_text());
            assert_eq!(ours.as_deref().unwrap_or("refused"), answer, "{text}{ours:?}");
            if let Ok(ours) = ours {
                assert_eq!(Config::parse(&ours).map(|config| config.to_text()).as_ref(), Ok(&ours));
            }
            count += 1;
        }
        assert!(count > 50, "{count}");
    }

    #[test]
    fn tls_ports_of_newer_servers_are_understood() {
        for (value, written) in [
            ("a:1:2;3;4", "a:1:2:participant;0.0.0.0:3;0.0.0.0:4"),
            ("a:1:2;;h:4", "a:1:2:participant;;h:4"),
            ("a:1:2:observer;[::1]:3;h:4", "a:1:2:observer;[0:0:0:0:0:0:0:1]:3;h:4"),
        ] {
            assert_eq!(Member::parse(Sid(1), value).unwrap().to_string(), written);
        }
    }

    #[test]
    fn configurations_with_the_same_version_are_equal() {
        let parse = |text: &str| Config::parse(text).unwrap();
        let one = parse("server.1=a:1:2\nversion=1");
        for (other, same) in [
            ("server.2=b:1:2\nversion=1", true),
            ("server.1=a:1:2\nversion=2", true),
            ("server.1=a:1:3\nversion=2", false),
            ("server.1=a:1:2\nserver.2=b:1:2\nversion=2", false),
            ("server.1=a:1:2\ngroup.1=1\nversion=2", false),
        ] {
            assert_eq!(one.is_same(&parse(other)), same, "{other}");
        }
    }
}
