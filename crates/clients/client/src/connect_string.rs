//! Parses connect strings (`host:port,host:port/chroot`) as C and Java do. Names are resolved
//! elsewhere.

use crate::Chroot;
use std::fmt;

const DEFAULT_CLIENT_PORT: u16 = 2181;
/// The characters for which C's `isspace` is true.
const C_WHITESPACE: [char; 6] = [' ', '\t', '\n', '\r', '\x0b', '\x0c'];

/// A server as the connect string names it, before DNS resolution.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    /// Name or address. IPv6 addresses have no brackets.
    pub host: String,
    /// The server's `clientPort`, or with TLS its `secureClientPort`.
    pub port: u16,
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// Why a connect string is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    /// An entry has no port, which C requires.
    #[error("no port in {0}")]
    NoPort(String),
    /// Brackets are empty or not closed, or the host is a `dns-srv://` name.
    #[error("invalid host in {0}")]
    BadHost(String),
    /// A port is not a valid number.
    #[error("invalid port in {0}")]
    BadPort(String),
    /// The part from the first slash on is not a valid path.
    #[error("invalid chroot")]
    BadChroot,
    /// There is no server, although one is needed.
    #[error("no servers in the connect string")]
    NoHosts,
}

/// A parsed connect string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectString {
    /// Servers in the order given.
    pub hosts: Vec<HostPort>,
    /// The part from the first slash on.
    pub chroot: Chroot,
}

impl ConnectString {
    /// Rejects ZooKeeper 3.10's `dns-srv://NAME`, which would look like an invalid port or chroot.
    ///
    /// # Errors
    /// The text has that scheme.
    pub fn reject_dns_srv(text: &[u8]) -> Result<(), HostError> {
        const SCHEME: &[u8] = b"dns-srv://";
        if text.windows(SCHEME.len()).any(|part| part.eq_ignore_ascii_case(SCHEME)) {
            let reason = "the connect string: dns-srv:// is not supported; list the servers as \
                          host:port,host:port";
            return Err(HostError::BadHost(reason.to_owned()));
        }
        Ok(())
    }

    /// Parses as the C client does: each entry needs a port, which may be octal or hexadecimal.
    /// Leading whitespace and empty entries are skipped, and IPv6 addresses need no brackets.
    ///
    /// # Errors
    /// The cases in which `zookeeper_init` fails with EINVAL.
    pub fn parse_like_c(text: &[u8]) -> Result<Self, HostError> {
        Self::reject_dns_srv(text)?;
        let (hosts, chroot) = split_chroot(text);
        let chroot = Chroot::new(chroot).ok_or(HostError::BadChroot)?;
        Ok(Self { hosts: Self::hosts_like_c(hosts)?, chroot })
    }

    /// Parses a list of servers without a chroot, as `zoo_set_servers` does. A slash makes the port
    /// invalid.
    ///
    /// # Errors
    /// An entry has no valid port.
    pub fn hosts_like_c(text: &[u8]) -> Result<Vec<HostPort>, HostError> {
        Self::reject_dns_srv(text)?;

        let mut hosts = Vec::new();
        for entry in text.split(|byte| *byte == b',').filter(|entry| !entry.is_empty()) {
            let entry = oxkeeper_proto::java_string::decode(entry);
            let (host, port) =
                entry.rsplit_once(':').ok_or_else(|| HostError::NoPort(entry.to_string()))?;
            let port =
                port_like_strtol(port).ok_or_else(|| HostError::BadPort(entry.to_string()))?;
            let host = host.trim_start_matches(C_WHITESPACE);
            hosts.push(HostPort { host: without_brackets(host).to_string(), port });
        }
        Ok(hosts)
    }

    /// Parses as the Java client does, and with it zkCli. The default port is 2181.
    ///
    /// # Errors
    /// A port, a host in brackets or the chroot is invalid.
    pub fn parse_like_java(text: &str) -> Result<Self, HostError> {
        Self::reject_dns_srv(text.as_bytes())?;
        let (hosts, chroot) = split_chroot(text.as_bytes());
        let hosts = &text[..hosts.len()];
        let chroot = Chroot::new(chroot).ok_or(HostError::BadChroot)?;

        // Java trims control characters, too.
        let hosts = hosts
            .split(',')
            .map(|entry| entry.trim_matches(|c| c <= ' '))
            .filter(|entry| !entry.is_empty())
            .map(host_like_java)
            .collect::<Result<_, _>>()?;
        Ok(Self { hosts, chroot })
    }
}

/// Parses `host` or `[host]`, with an optional `:port`.
fn host_like_java(entry: &str) -> Result<HostPort, HostError> {
    let (host, port) = match entry.strip_prefix('[') {
        Some(rest) => match rest.rsplit_once(']') {
            None | Some(("", _)) => return Err(HostError::BadHost(entry.to_string())),
            Some((host, "")) => (host, None),
            // Without a colon the port counts as empty, which is invalid.
            Some((host, rest)) => (host, Some(rest.strip_prefix(':').unwrap_or(""))),
        },
        None => match entry.rsplit_once(':') {
            Some((host, port)) => (host, Some(port).filter(|port| !port.is_empty())),
            None => (entry, None),
        },
    };

    let port = match port {
        Some(port) => port.parse().map_err(|_| HostError::BadPort(entry.to_string()))?,
        None => DEFAULT_CLIENT_PORT,
    };
    Ok(HostPort { host: host.to_string(), port })
}

fn split_chroot(text: &[u8]) -> (&[u8], &[u8]) {
    text.split_at(text.iter().position(|byte| *byte == b'/').unwrap_or(text.len()))
}

fn without_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// Parses a port as `strtol` does with base 0. Numbers beyond 65535 are an error here, while the C
/// client takes their low 16 bits.
fn port_like_strtol(text: &str) -> Option<u16> {
    let text = text.trim_start_matches(C_WHITESPACE);
    let text = text.strip_prefix('+').unwrap_or(text);
    let (digits, radix) = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => (digits, 16),
        None if text.len() > 1 && text.starts_with('0') => (&text[1..], 8),
        None => (text, 10),
    };

    // `from_str_radix` would also accept a plus sign.
    if !digits.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    u16::from_str_radix(digits, radix).ok().filter(|port| *port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(host: &str, port: u16) -> HostPort {
        HostPort { host: host.to_string(), port }
    }

    #[test]
    fn connect_strings_are_parsed_as_in_the_c_client() {
        let parsed =
            ConnectString::parse_like_c(b"a:2181, b:0x56a5,,c:010,::1:5,[::2]:6,/x/y").unwrap();
        assert_eq!(
            parsed.hosts,
            [host("a", 2181), host("b", 0x56a5), host("c", 8), host("::1", 5), host("::2", 6)]
        );
        assert_eq!(parsed.chroot.prefix(), b"/x/y");
        assert_eq!(ConnectString::parse_like_c(b"/x").unwrap().hosts, []);
        assert!(ConnectString::parse_like_c(b"h:1/").unwrap().chroot.is_none());
        for bad in [
            &b"a"[..],
            b"a:",
            b"a:0",
            b"a:x",
            b"a:1 ",
            b"a:1/a/",
            b"a:1/a//b",
            b"a:65536",
            b"a:-1",
            b"a:+-1",
            b"a:09",
        ] {
            assert!(ConnectString::parse_like_c(bad).is_err(), "{bad:?}");
        }
        assert!(ConnectString::hosts_like_c(b"a:1/x").is_err());
    }

    #[test]
    fn connect_strings_are_parsed_as_in_the_java_client() {
        let parsed = ConnectString::parse_like_java("a,b:5, [::1] ,[::2]:7/x").unwrap();
        assert_eq!(
            parsed.hosts,
            [host("a", 2181), host("b", 5), host("::1", 2181), host("::2", 7)]
        );
        assert_eq!(parsed.chroot.prefix(), b"/x");
        assert_eq!(ConnectString::parse_like_java("a:0").unwrap().hosts, [host("a", 0)]);
        assert_eq!(
            ConnectString::parse_like_java("[a][b]:5,\u{1}c:\u{1}").unwrap().hosts,
            [host("a][b", 5), host("c", 2181)]
        );
        for bad in [
            "a:x", "a: 5", "a:-1", "a:65536", "[::1", "[]:5", "[::1]x", "[::1]5", "[::1]x:5",
            "[::1]:", "[::1]::5",
        ] {
            assert!(ConnectString::parse_like_java(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dns_srv_names_are_rejected_with_the_reason() {
        for text in ["dns-srv://zk.test", " DNS-SRV://zk.test/app", "a:1,dns-srv://zk.test:2181"] {
            for error in [
                ConnectString::parse_like_java(text).unwrap_err(),
                ConnectString::parse_like_c(text.as_bytes()).unwrap_err(),
                ConnectString::hosts_like_c(text.as_bytes()).unwrap_err(),
            ] {
                assert!(error.to_string().contains("dns-srv:// is not supported"), "{error}");
            }
        }
        assert!(ConnectString::parse_like_java("dns-srv:2181/app").is_ok());
    }
}
