//! Asks one running member for its version, role and configuration.
//!
//! It sends four-letter commands. A member that does not allow `conf`, which is the default since
//! ZooKeeper 3.5, is asked for `/zookeeper/config` in a short session. ZooKeeper 3.4 allows `conf`,
//! but lists its members neither there nor in a znode.

use crate::four_letter;
use oxkeeper_cli::srvr::Srvr;
use oxkeeper_driver::ZooKeeper;
use oxkeeper_zab::{Config, Member, MemberAddress};
use std::collections::BTreeMap;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

/// Limit for each question.
pub const TIMEOUT: Duration = Duration::from_secs(3);
const SESSION_TIMEOUT_MS: i32 = 4000;

/// The answers of one member.
#[derive(Debug)]
pub struct ServerInfo {
    /// Its client address, and its name in the report.
    pub address: String,
    /// As [`version`] returns it.
    pub version: String,
    /// As in `srvr`; empty if it does not answer requests.
    pub mode: String,
    pub zxid: String,
    /// The members in its configuration, or why it does not tell them.
    pub config: Result<Config, String>,
    /// The lines of `conf`, if it is allowed.
    pub options: BTreeMap<String, String>,
    /// The lines of `mntr`, if it is allowed.
    pub figures: BTreeMap<String, String>,
}

/// Why a member has not answered.
#[derive(Debug)]
pub struct ProbeFailure {
    pub reason: String,
    /// Whether its election port is open.
    pub may_run: bool,
}

/// Asks a member on its client port, if that is known.
pub fn ask(member: &Member, client_port: Option<u16>) -> Result<ServerInfo, ProbeFailure> {
    let Some(own) = member.addresses.first() else {
        return Err(ProbeFailure { reason: "it has no address".to_owned(), may_run: true });
    };
    let client = member.client.as_ref().filter(|client| !client.is_wildcard());
    let host = client.map_or(&own.host, |client| &client.host);
    let port = client_port.ok_or_else(|| silence(own, "its client port is not known"))?;
    let srvr = four_letter::ask(host, port, "srvr", TIMEOUT)
        .map_err(|failure| silence(own, &failure.message))?;
    let field = |name: &str| Srvr(&srvr).field(name).unwrap_or_default().to_owned();
    let mut seen = ServerInfo {
        address: four_letter::joined(host, port),
        version: version(&srvr).to_owned(),
        mode: field("Mode"),
        zxid: field("Zxid"),
        config: Err("it is not serving".to_owned()),
        options: BTreeMap::new(),
        figures: BTreeMap::new(),
    };
    if !seen.mode.is_empty() {
        let mntr = four_letter::ask_if_allowed(host, port, "mntr", TIMEOUT);
        seen.figures = pairs(&mntr.unwrap_or_default(), '\t');
        (seen.options, seen.config) = configuration(host, port, TIMEOUT);
    }
    Ok(seen)
}

fn silence(member: &MemberAddress, failure: &str) -> ProbeFailure {
    let may_run = (member.host.as_str(), member.election_port).to_socket_addrs().is_ok_and(
        |mut addresses| {
            addresses.any(|address| TcpStream::connect_timeout(&address, TIMEOUT).is_ok())
        },
    );
    let state = if may_run {
        "is open: check its client port"
    } else {
        "is also closed: the server is down or unreachable from this host"
    };
    ProbeFailure {
        reason: format!("{failure}; its election port {} {state}", member.election()),
        may_run,
    }
}

/// Returns the version in the answer to `srvr`: Oxkeeper's in full, ZooKeeper's without the build.
pub fn version(srvr: &str) -> &str {
    let srvr = Srvr(srvr);
    if srvr.is_oxkeeper() { srvr.version() } else { srvr.release() }.unwrap_or_default()
}

/// Returns the lines of a server's `conf`, and its members or why they are not known.
pub fn configuration(
    host: &str,
    port: u16,
    timeout: Duration,
) -> (BTreeMap<String, String>, Result<Config, String>) {
    match four_letter::ask_if_allowed(host, port, "conf", timeout) {
        Some(text) => (pairs(&text, '='), membership(&text)),
        None => (BTreeMap::new(), read_config_znode(&four_letter::joined(host, port), timeout)),
    }
}

fn pairs(text: &str, separator: char) -> BTreeMap<String, String> {
    let lines = text.lines().filter_map(|line| line.split_once(separator));
    lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Parses the lines of `conf` or `/zookeeper/config` that describe members.
pub fn membership(text: &str) -> Result<Config, String> {
    if !text.lines().any(|line| line.starts_with("server.")) {
        return Err("it lists no members".to_owned());
    }
    let is_ours = |key: &str| {
        ["server.", "group.", "weight."].iter().any(|start| key.starts_with(start))
            || key == "version"
    };
    let entries =
        text.lines().filter_map(|line| line.trim().split_once('=')).filter(|(key, _)| is_ours(key));
    Config::from_entries(entries).map_err(|error| error.to_string())
}

fn read_config_znode(address: &str, timeout: Duration) -> Result<Config, String> {
    let failed = |error: oxkeeper_driver::Error| {
        format!("conf is not in its whitelist, and /zookeeper/config cannot be read ({error})")
    };
    let session = ZooKeeper::connect(address, SESSION_TIMEOUT_MS).map_err(failed)?;
    if !session.wait_connected(timeout).is_connected() {
        return Err(format!("cannot open a session within {} ms", timeout.as_millis()));
    }
    let read = session.get_config(false);
    session.close();
    let (data, _) = read.map_err(failed)?;
    membership(&String::from_utf8_lossy(&data.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn build_suffix_is_stripped_from_zookeeper_versions() {
        for (line, expected) in [
            ("3.4.6-1569965, built on 02/20/2014 09:09 GMT", "3.4.6"),
            ("3.4.5-cdh6.3.2--1, built on 11/08/2019 13:15 GMT", "3.4.5"),
            ("3.9.6-oxkeeper-0.3.0, built on 2026-01-01", "3.9.6-oxkeeper-0.3.0"),
        ] {
            assert_eq!(version(&format!("Zookeeper version: {line}\nMode: leader\n")), expected);
        }
    }

    #[test]
    fn conf_of_zookeeper_3_4_is_not_parsed_as_an_empty_ensemble() {
        assert!(membership("clientPort=2181\nserverId=1\nquorumPort=2888\npeerType=0\n").is_err());
    }
}
