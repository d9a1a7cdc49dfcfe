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
    /// Set only if no alternative name is a host or an address.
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

        if hosts.names.is_empty() && hosts.addresses.is_empty() {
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
            .chain(&self.common_name)
            .any(|pattern| matches(&pattern.to_ascii_lowercase(), &host))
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
        self.names.iter().chain(&self.common_name)
    }
}

pub(crate) fn address(bytes: &[u8]) -> Result<IpAddr, Malformed> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).map_err(|_| Malformed)
}

/// Whether a host matches a name of a certificate. The first `*` matches any text without a dot.
fn matches(pattern: &str, host: &str) -> bool {
    let Some((start, end)) = pattern.split_once('*') else {
        return !host.is_empty() && pattern == host;
    };
    let middle = host.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
    middle.is_some_and(|middle| !middle.contains('.'))
}
