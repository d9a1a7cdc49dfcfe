//! Asks one running member for its version, role and configuration.
//!
//! It sends four-letter commands. A member that does not allow `conf`, which is the default since
//! ZooKeeper 3.5, is asked for `/zookeeper/config` in a short session. ZooKeeper 3.4 allows `conf`,
//! but lists its members neither there nor in a znode.

use crate::common::{security, session};
use crate::ensemble::release::Build;
use oxkeeper_admin_api::health::Health;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_cli::servers::srvr::Srvr;
use oxkeeper_driver::Security;
use oxkeeper_zab::{Config, Member, MemberAddress};
use std::collections::BTreeMap;
use std::net::TcpStream;
use std::time::Duration;

/// Limit for each request.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);
const SESSION_TIMEOUT_MS: i32 = 4000;

/// The answers of one member.
#[derive(Debug)]
pub(crate) struct ServerInfo {
    /// The client address on which the member responded.
    pub address: String,
    /// As [`parse_version`] returns it.
    pub version: String,
    /// `None` unless it runs ZooKeeper.
    pub build: Option<Build>,
    /// As in `srvr`; empty if it is not serving.
    pub mode: String,
    pub zxid: String,
    /// The members in its configuration, or why they are unknown.
    pub config: Result<Config, String>,
    /// The lines of `conf`, if it is allowed.
    pub options: BTreeMap<String, String>,
    /// The lines of `mntr`, if it is allowed.
    pub metrics: BTreeMap<String, String>,
    /// The response to `hlth`, if it runs Oxkeeper and is serving.
    pub health: Option<Health>,
}

impl ServerInfo {
    /// Returns whether `config` may be outdated. After its `server.N` lines were edited, a
    /// ZooKeeper leader keeps the old ones in an unversioned `/zookeeper/config`.
    pub(crate) fn may_have_stale_config(&self) -> bool {
        let is_from_znode = self.options.is_empty();
        let is_unversioned = self.config.as_ref().is_ok_and(|config| config.version == 0);
        self.build.is_some() && self.mode == "leader" && is_from_znode && is_unversioned
    }
}

/// Why a member has not answered.
#[derive(Debug)]
pub(crate) struct ProbeFailure {
    pub reason: String,
    /// False only if the member's election port is unreachable too.
    pub may_be_running: bool,
}

/// Asks a member on the first of these client ports that responds.
pub(crate) fn query_member(
    member: &Member,
    endpoints: &[Endpoint],
) -> Result<ServerInfo, ProbeFailure> {
    let Some(own) = member.addresses.first() else {
        return Err(ProbeFailure { reason: "it has no address".to_owned(), may_be_running: true });
    };
    let (endpoint, mut info) =
        query_status(endpoints).map_err(|reason| probe_failure(own, &reason))?;

    if !info.mode.is_empty() {
        (info.options, info.config) = fetch_configuration(endpoint, TIMEOUT);
    }
    Ok(info)
}

/// Like [`query_member`], but without the configuration, which may need a session. Also returns the
/// port that has responded.
pub(crate) fn query_status(endpoints: &[Endpoint]) -> Result<(&Endpoint, ServerInfo), String> {
    let (endpoint, srvr) = first_response(endpoints)?;

    let field = |name: &str| Srvr(&srvr).field(name).unwrap_or_default().to_owned();
    let mut info = ServerInfo {
        address: endpoint.address.to_string(),
        version: parse_version(&srvr).to_owned(),
        build: Srvr(&srvr).version().and_then(Build::parse),
        mode: field("Mode"),
        zxid: field("Zxid"),
        config: Err("it is not serving".to_owned()),
        options: BTreeMap::new(),
        metrics: BTreeMap::new(),
        health: None,
    };

    if !info.mode.is_empty() {
        let mntr = endpoint.try_send("mntr", TIMEOUT);
        info.metrics = pairs(&mntr.unwrap_or_default(), '\t');
        info.health = endpoint.query_health(Srvr(&srvr), TIMEOUT).as_deref().and_then(Health::read);
    }
    Ok((endpoint, info))
}

/// Returns the first answer to `srvr`, or else the error of the first endpoint.
fn first_response(endpoints: &[Endpoint]) -> Result<(&Endpoint, String), String> {
    let mut first_error = None;
    for endpoint in endpoints {
        match endpoint.send("srvr", TIMEOUT) {
            Ok(srvr) => return Ok((endpoint, srvr)),
            Err(failure) => first_error = first_error.or(Some(failure.message)),
        }
    }
    Err(first_error.unwrap_or_else(|| "its client port is not known".to_owned()))
}

/// Describes a member whose client port did not respond. Connects to its election port to tell a
/// wrong client port from a server that is down.
fn probe_failure(member: &MemberAddress, failure: &str) -> ProbeFailure {
    let addresses = oxkeeper_net::look_up(&member.host, member.election_port).unwrap_or_default();
    let may_be_running =
        addresses.iter().any(|address| TcpStream::connect_timeout(address, TIMEOUT).is_ok());

    let state = if may_be_running {
        "is open: check its client port"
    } else {
        "is also closed: the server is down or unreachable from this host"
    };
    ProbeFailure {
        reason: format!("{failure}; its election port {} {state}", member.election()),
        may_be_running,
    }
}

/// Returns the version in the answer to `srvr`: Oxkeeper's in full, ZooKeeper's without the build.
fn parse_version(srvr: &str) -> &str {
    let srvr = Srvr(srvr);
    if srvr.is_oxkeeper() { srvr.version() } else { srvr.release() }.unwrap_or_default()
}

/// Returns the lines of a server's `conf`, and its members or why they are not known.
pub(crate) fn fetch_configuration(
    endpoint: &Endpoint,
    timeout: Duration,
) -> (BTreeMap<String, String>, Result<Config, String>) {
    match endpoint.try_send("conf", timeout) {
        Some(text) => (pairs(&text, '='), parse_membership(&text)),
        None => (BTreeMap::new(), read_config_znode(endpoint, timeout)),
    }
}

/// Parses lines of the form `key<separator>value`, as in `conf` and `mntr`.
pub(crate) fn pairs(text: &str, separator: char) -> BTreeMap<String, String> {
    let lines = text.lines().filter_map(|line| line.split_once(separator));
    lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Parses the lines of `conf` or `/zookeeper/config` that describe members.
pub(crate) fn parse_membership(text: &str) -> Result<Config, String> {
    if !text.lines().any(|line| line.starts_with("server.")) {
        return Err("it lists no members".to_owned());
    }

    let is_membership_key = |key: &str| {
        ["server.", "group.", "weight."].iter().any(|start| key.starts_with(start))
            || key == "version"
    };
    let entries = text
        .lines()
        .filter_map(|line| line.trim().split_once('='))
        .filter(|(key, _)| is_membership_key(key));
    Config::from_entries(entries).map_err(|error| error.to_string())
}

/// Reads the members with the optional login, or else without: most servers need none for that.
fn read_config_znode(endpoint: &Endpoint, timeout: Duration) -> Result<Config, String> {
    let server = endpoint.address.to_string();
    let read = |security| read_config_in_session(&server, security, timeout);
    let reason = match security::optional_login().map(|login| login.and_then(read)) {
        None => return read(endpoint.security.clone()),
        Some(Ok(config)) => return Ok(config),
        Some(Err(reason)) => reason,
    };

    let Ok(config) = read(endpoint.security.clone()) else { return Err(reason) };
    eprintln!("{server}: {reason}; the members were read without SASL");
    Ok(config)
}

fn read_config_in_session(
    server: &str,
    security: Security,
    timeout: Duration,
) -> Result<Config, String> {
    let failed = |error: oxkeeper_driver::Error| {
        format!("conf is not in its whitelist, and /zookeeper/config cannot be read ({error})")
    };
    let session = session::open(server, security, SESSION_TIMEOUT_MS, timeout)
        .map_err(|error| error.to_string())?;

    let read = session.get_config(false);
    session.close();
    let (data, _) = read.map_err(failed)?;
    parse_membership(&String::from_utf8_lossy(&data.unwrap_or_default()))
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
            assert_eq!(
                parse_version(&format!("Zookeeper version: {line}\nMode: leader\n")),
                expected
            );
        }
    }

    #[test]
    fn conf_of_zookeeper_3_4_is_not_parsed_as_an_empty_ensemble() {
        assert!(
            parse_membership("clientPort=2181\nserverId=1\nquorumPort=2888\npeerType=0\n").is_err()
        );
    }
}
