//! The address of an AdminServer or a metrics port on the command line.

use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;
use std::fmt;

/// `[http[s]://]host[:port][/path]`
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Url {
    pub is_https: bool,
    pub address: Address,
    /// Has no trailing slash, so it may be empty.
    pub path: String,
}

impl Url {
    pub(crate) fn parse(text: &str, default_port: u16) -> Result<Self, Failure> {
        // The message must not repeat a password.
        if text.contains('@') {
            return Err(Failure::usage("Credentials in a URL are not supported; use --auth-file"));
        }

        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let is_https = scheme.eq_ignore_ascii_case("https");
        let is_plain = rest.chars().all(|c| c.is_ascii_graphic() && !"?#".contains(c));
        if !(is_plain && (is_https || scheme.eq_ignore_ascii_case("http"))) {
            return Err(Failure::usage(format!(
                "Invalid URL {text}: expected [http[s]://]HOST[:PORT][/PATH]"
            )));
        }

        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let address = Address::parse_with_default_port(authority, default_port)?;
        Ok(Self { is_https, address, path: path.trim_end_matches('/').to_owned() })
    }
}

/// Shows host and port.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed() {
        for (text, expected) in [
            ("zk1", Some("false zk1:8080 ")),
            (" HTTPS://[::1]:9/admin/", Some("true [::1]:9 /admin")),
            ("ftp://zk1", None),
            ("user:password@zk1", None),
            ("zk1/a b", None),
            ("http://", None),
        ] {
            let url = Url::parse(text, 8080).ok();
            let parts = url.map(|url| format!("{} {url} {}", url.is_https, url.path));
            assert_eq!(parts.as_deref(), expected, "{text}");
        }
    }
}
