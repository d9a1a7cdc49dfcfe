//! The address of a server, as users give it to `status`, `top`, `4lw` and the other tools.

use oxkeeper_base::failure::Failure;
use oxkeeper_driver::client::ConnectString;
use std::fmt;
use std::net::Ipv6Addr;

const DEFAULT_HOST: &str = "localhost";
const DEFAULT_CLIENT_PORT: u16 = 2181;

/// A host and a port. It is displayed as `host:port`, with an IPv6 address in brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl Address {
    pub fn new(host: &str, port: u16) -> Self {
        Self { host: host.to_owned(), port }
    }

    /// Parses `host:port`, `host`, `:port` or `port`. The defaults are `localhost` and 2181. An
    /// IPv6 address needs brackets if a port follows.
    ///
    /// # Errors
    /// The text has none of these forms.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Self::parse_with_default_port(text, DEFAULT_CLIENT_PORT)
    }

    /// Like [`Self::parse`], for a port other than the client port.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_with_default_port(text: &str, default_port: u16) -> Result<Self, Failure> {
        ConnectString::reject_dns_srv(text.as_bytes())
            .map_err(|error| Failure::usage(error.to_string()))?;

        let invalid = || Failure::usage(format!("Invalid address {text}: expected host:port"));
        let (host, port) = split(text).ok_or_else(invalid)?;
        let port = match port {
            Some(port) => parse_port(port).ok_or_else(invalid)?,
            None => default_port,
        };
        Ok(Self::new(host, port))
    }

    /// Like [`Self::parse`], for an entry of a connect string. There, as in ZooKeeper's clients, a
    /// port may follow an IPv6 address without brackets: `::1:2181`.
    pub(crate) fn parse_connect_string_entry(text: &str) -> Result<Self, Failure> {
        if let Some((host, port)) = text.rsplit_once(':')
            && is_ipv6(host)
            && let Some(port) = parse_port(port)
        {
            return Ok(Self::new(host, port));
        }
        Self::parse(text)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(formatter, "[{host}]:{port}")
        } else {
            write!(formatter, "{host}:{port}")
        }
    }
}

/// Splits an address into its host and, if it has one, its port. Returns `None` if the text is
/// empty or its brackets are malformed.
fn split(text: &str) -> Option<(&str, Option<&str>)> {
    if let Some(bracketed) = text.strip_prefix('[') {
        return match bracketed.split_once(']')? {
            (host, "") => Some((host, None)),
            (host, rest) => Some((host, Some(rest.strip_prefix(':')?))),
        };
    }

    match text.rsplit_once(':') {
        Some(("", port)) => Some((DEFAULT_HOST, Some(port))),
        // An IPv6 address without a port.
        Some((before, _)) if before.contains(':') => Some((text, None)),
        Some((host, port)) => Some((host, Some(port))),
        None if text.is_empty() => None,
        None if text.bytes().all(|byte| byte.is_ascii_digit()) => Some((DEFAULT_HOST, Some(text))),
        None => Some((text, None)),
    }
}

fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

/// Returns whether a host is an IPv6 address, with or without a zone such as `%eth0`.
fn is_ipv6(host: &str) -> bool {
    let address = host.split_once('%').map_or(host, |(address, _)| address);
    address.parse::<Ipv6Addr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_addresses_are_parsed() {
        for (text, expected) in [
            ("host", Some(("host", 2181))),
            ("host:1", Some(("host", 1))),
            ("2182", Some(("localhost", 2182))),
            (":2183", Some(("localhost", 2183))),
            ("[::1]:5", Some(("::1", 5))),
            ("::1", Some(("::1", 2181))),
            ("[::1]", Some(("::1", 2181))),
            ("host:0", None),
            ("host:70000", None),
            ("host:x", None),
            ("[::1]5", None),
            ("", None),
        ] {
            assert_eq!(
                Address::parse(text).ok(),
                expected.map(|(host, port)| Address::new(host, port)),
                "{text}"
            );
        }
    }

    #[test]
    fn only_a_connect_string_has_a_port_after_an_unbracketed_ipv6_address() {
        for (text, as_argument, as_entry) in [
            ("::1:2182", "[::1:2182]:2181", "[::1]:2182"),
            ("0:0:0:0:0:0:0:1:2182", "[0:0:0:0:0:0:0:1:2182]:2181", "[0:0:0:0:0:0:0:1]:2182"),
            ("fe80::1%eth0:2182", "[fe80::1%eth0:2182]:2181", "[fe80::1%eth0]:2182"),
            ("::1", "[::1]:2181", "[::1]:2181"),
            ("2182", "localhost:2182", "localhost:2182"),
        ] {
            assert_eq!(Address::parse(text).unwrap().to_string(), as_argument);
            assert_eq!(Address::parse_connect_string_entry(text).unwrap().to_string(), as_entry);
        }
    }
}
