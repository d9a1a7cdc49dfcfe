//! Decides whether a request comes from a user of this machine.

use super::Request;
use std::net::IpAddr;

/// The beginnings of the names of headers that proxies and service meshes add.
const FORWARDING_HEADERS: [&str; 10] = [
    "forwarded",
    "via",
    "x-forwarded",
    "x-original-",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "cf-connecting-ip",
    "x-envoy-",
    "l5d-",
];

impl Request {
    /// Returns whether both ends of the connection are loopback, `Host` names loopback, and there
    /// is no forwarding header.
    ///
    /// The addresses alone prove nothing. Proxies and service meshes connect from loopback too, and
    /// so does a browser whose page has pointed its own host name there (DNS rebinding).
    #[must_use]
    pub fn is_local(&self) -> bool {
        let is_forwarded = self
            .headers
            .iter()
            .any(|(name, _)| FORWARDING_HEADERS.iter().any(|prefix| name.starts_with(prefix)));
        self.is_over_loopback && !is_forwarded && self.header("host").is_some_and(names_loopback)
    }
}

/// Returns whether the value of `Host` is `localhost` or a loopback address, with or without a port.
fn names_loopback(field: &str) -> bool {
    let host = match field.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => field,
    };
    let address = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);

    host.eq_ignore_ascii_case("localhost")
        || address.parse::<IpAddr>().is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_local(is_over_loopback: bool, headers: &[(&str, &str)]) -> bool {
        let request = Request {
            method: "GET".to_owned(),
            path: "/".to_owned(),
            query: Vec::new(),
            headers: headers.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
            peer: ([127, 0, 0, 1], 1).into(),
            is_over_loopback,
            certificate: None,
        };
        request.is_local()
    }

    #[test]
    fn host_must_name_loopback() {
        for host in ["localhost", "LocalHost:8080", "127.0.1.1:80", "[::1]", "[::ffff:127.0.0.1]:1"]
        {
            assert!(is_local(true, &[("host", host)]), "{host}");
            assert!(!is_local(false, &[("host", host)]), "{host}");
        }
        for host in [
            "",
            "zk1:8080",
            "localhost.example",
            "127.0.0.1.example:80",
            "localhost:80@zk1",
            "0.0.0.0:8080",
            "[::]:8080",
            "192.0.2.1",
        ] {
            assert!(!is_local(true, &[("host", host)]), "{host}");
        }
        assert!(!is_local(true, &[]));
    }

    #[test]
    fn forwarded_request_is_not_local() {
        for name in ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"] {
            assert!(!is_local(true, &[("host", "localhost"), (name, "127.0.0.1")]), "{name}");
        }
    }
}
