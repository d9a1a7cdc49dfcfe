//! Hostname verification against a certificate, by ZooKeeper's rules.

use crate::der::{self, Malformed, Reader};
use std::net::IpAddr;

/// Tags of alternative names: a DNS name and an address.
const DNS_NAME: u8 = 0x82;
const ADDRESS: u8 = 0x87;

/// The host names and IP addresses for which a certificate is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hosts {
    /// The DNS names in `subjectAltName`, which may contain a wildcard.
    names: Vec<String>,
    addresses: Vec<IpAddr>,
    /// Set only if no alternative name is a DNS name.
    common_name: Option<String>,
}

impl Hosts {
    /// `alternative_names` is the value of the `subjectAltName` extension, if there is one.
    pub(crate) fn read(
        alternative_names: Option<&[u8]>,
        common_name: Option<String>,
    ) -> Result<Self, Malformed> {
        let mut hosts = Self::default();
        if let Some(value) = alternative_names {
            let mut names = Reader::new(value).enter(der::SEQUENCE)?;
            while !names.is_empty() {
                let name = names.next()?;
                match name.tag {
                    DNS_NAME => hosts
                        .names
                        .push(std::str::from_utf8(name.body).map_err(|_| Malformed)?.to_owned()),
                    ADDRESS => hosts.addresses.push(address(name.body)?),
                    _ => {}
                }
            }
        }

        if hosts.names.is_empty() {
            hosts.common_name = common_name;
        }
        Ok(hosts)
    }

    pub(crate) fn matches_host(&self, host: &str) -> bool {
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        // An IP address is never compared with the DNS names, but may still match the common name.
        let names = match host.parse::<IpAddr>() {
            Ok(wanted)
                if self
                    .addresses
                    .iter()
                    .any(|address| address.to_canonical() == wanted.to_canonical()) =>
            {
                return true;
            }
            Ok(_) => &[][..],
            Err(_) => &self.names,
        };

        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        names
            .iter()
            .chain(self.sole_common_name())
            .any(|pattern| matches(&pattern.to_ascii_lowercase(), &host))
    }

    pub(crate) fn matches_member_host(&self, host: &str) -> bool {
        self.matches_host(host) || self.matches_name_as_jdk(host)
    }

    /// Whether a host name matches by the JDK's rules: the common name counts even beside IP
    /// addresses, and each label may have wildcards.
    fn matches_name_as_jdk(&self, host: &str) -> bool {
        if host.starts_with('[') || host.parse::<IpAddr>().is_ok() {
            return false;
        }

        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        self.names.iter().chain(&self.common_name).any(|pattern| {
            let pattern = pattern.to_ascii_lowercase();
            let mut labels = pattern.split('.').zip(host.split('.'));
            pattern.split('.').count() == host.split('.').count()
                && labels.all(|(pattern, label)| matches_label(pattern, label))
        })
    }

    /// Returns these hosts without the wildcards that none of `others` has too.
    pub(crate) fn without_unshared_wildcards(&self, others: &[&Self]) -> Self {
        let theirs = || others.iter().flat_map(|it| it.names.iter().chain(&it.common_name));
        let is_kept = |name: &String| {
            !name.contains('*') || theirs().any(|other| other.eq_ignore_ascii_case(name))
        };

        let mut hosts = self.clone();
        hosts.names.retain(is_kept);
        hosts.common_name = hosts.common_name.filter(is_kept);
        hosts
    }

    pub(crate) fn has_address(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Returns the common name, unless an alternative name is a host or an address.
    fn sole_common_name(&self) -> Option<&String> {
        self.common_name.as_ref().filter(|_| self.addresses.is_empty())
    }

    /// Whether these hosts are certainly different from the `previous` ones.
    pub(crate) fn is_disjoint(&self, previous: &Self) -> bool {
        // A host name and an address may denote the same machine. So if a kind of name is new, the
        // two sets cannot be compared, and do not count as disjoint.
        let adds_addresses = previous.addresses.is_empty() && !self.addresses.is_empty();
        let adds_names = previous.patterns().next().is_none() && self.patterns().next().is_some();
        !(adds_addresses || adds_names || self.matches_any(previous) || previous.matches_any(self))
    }

    fn matches_any(&self, other: &Self) -> bool {
        other.patterns().any(|name| self.matches_host(name))
            || other.addresses.iter().any(|address| self.matches_host(&address.to_string()))
    }

    fn patterns(&self) -> impl Iterator<Item = &String> {
        self.names.iter().chain(self.sole_common_name())
    }
}

pub(crate) fn address(bytes: &[u8]) -> Result<IpAddr, Malformed> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).map_err(|_| Malformed)
}

/// Whether one label of a host matches a pattern, in which each `*` stands for any text.
fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else {
        return !label.is_empty() && pattern == label;
    };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = label.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    let find_parts = |inner| {
        middle.split('*').try_fold(inner, |rest: &str, part| Some(rest.split_once(part)?.1))
    };
    inner.and_then(find_parts).is_some()
}

/// Whether a host matches a name of a certificate. The first `*` matches any text without a dot.
fn matches(pattern: &str, host: &str) -> bool {
    let Some((start, end)) = pattern.split_once('*') else {
        return !host.is_empty() && pattern == host;
    };
    let middle = host.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    middle.is_some_and(|middle| !middle.contains('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jdk_rules_allow_wildcards_in_each_label() {
        for (pattern, host, expected) in [
            ("*.*.svc", "zk-0.members.svc", true),
            ("zk-*-*.Test", "ZK-a-1.test.", true),
            ("zk-*-*.test", "zk-a.test", false),
            ("*.*.svc", "a.b.c.svc", false),
            ("*.*.svc", "a.svc", false),
            ("*.*.*.*", "192.0.2.1", false),
        ] {
            let hosts = Hosts { names: vec![pattern.to_owned()], ..Hosts::default() };
            assert_eq!(hosts.matches_name_as_jdk(host), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn jdk_rules_use_the_common_name_unless_there_is_a_dns_name() {
        let with = |names: &[u8]| Hosts::read(Some(names), Some("zk1".to_owned())).unwrap();
        let with_address = with(&[0x30, 6, ADDRESS, 4, 192, 0, 2, 1]);
        assert!(with_address.matches_name_as_jdk("zk1") && !with_address.matches_host("zk1"));
        assert!(!with(&[0x30, 3, DNS_NAME, 1, b'a']).matches_name_as_jdk("zk1"));
    }
}
