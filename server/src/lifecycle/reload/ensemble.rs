//! The pre-reload checks for an ensemble member: with the new configuration, it must be able to
//! bind its election port, and to connect and authenticate to the leader.

use super::handoff;
use super::ports;
use oxkeeper_config::ports::ConfiguredPort;
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_server_peers::handshake::probe;
use oxkeeper_server_peers::handshake::security::LinkSecurity;
use oxkeeper_zab::{Config, HostPort, LearnerPort, MemberAddress, Sid};
use serde_json::{Value, json};
use std::net::{Ipv6Addr, SocketAddr};

/// Names the election port in error messages, where other ports are named by their option.
const ELECTION: &str = "the election port";

fn addresses(members: &Config, sid: Sid) -> &[MemberAddress] {
    members.members.get(&sid).map_or(&[], |member| &member.addresses)
}

/// Returns this server's election addresses under `members`.
pub(super) fn election_ports(ensemble: &EnsembleConfig, members: &Config) -> Vec<(String, u16)> {
    let port = |own: &MemberAddress| (ensemble.listen_host(own).to_owned(), own.election_port);
    addresses(members, ensemble.my_id).iter().map(port).collect()
}

/// Describes the leader for [`check_leader`].
pub(super) fn describe_leader(members: &Config, leader: Sid) -> Value {
    let ports = addresses(members, leader).iter().map(|address| address.election_port);
    json!({"id": leader.0, "election_ports": ports.collect::<Vec<_>>()})
}

/// Returns the election ports of the running server.
pub(super) fn bound_election_ports(
    check_input: &Value,
) -> impl Iterator<Item = (String, SocketAddr)> {
    handoff::as_array(&check_input["election_ports"]).iter().filter_map(|bound| {
        let host = bound[0].as_str()?;
        let port = bound[1].as_u64()?.try_into().ok()?;
        // The running server holds the port even if its host name no longer resolves. In that case,
        // assume that it holds the port on all addresses.
        let anywhere = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        Some((ELECTION.to_owned(), probe::own_address(host, port).unwrap_or(anywhere)))
    })
}

/// Checks that an election port can be bound together with the `other` ports.
pub(super) fn check_ports(
    ensemble: &EnsembleConfig,
    other: &[ConfiguredPort],
    bound_ports: &[(String, SocketAddr)],
) -> Result<(), String> {
    any_of(election_ports(ensemble, &ensemble.config), |(host, port)| {
        let address = probe::own_address(&host, port)
            .map_err(|error| format!("cannot resolve this server's host name {host}: {error}"))?;
        ports::check_bindable(
            &[other, &[ConfiguredPort { option: ELECTION, address }]].concat(),
            bound_ports,
        )
    })
}

/// Checks that the configuration leads to the leader, and that authentication succeeds there.
pub(super) fn check_leader(config: &ServerConfig, leader: &Value) -> Result<(), String> {
    let Some((ensemble, id)) = config.ensemble.as_ref().zip(leader["id"].as_i64()) else {
        return Ok(());
    };
    // An observer that connects to observer masters may have no route to the leader.
    if ensemble.is_observer && ensemble.options.observer_master_port.is_some() {
        return Ok(());
    }

    let connect = |to: HostPort, security| {
        probe::connect(&to, security)
            .map_err(|error| format!("cannot join the leader, server {id}, at {to}: {error}"))
    };
    let quorum = ensemble.learner_addresses(Sid(id), LearnerPort::Quorum);
    if quorum.is_empty() {
        return Err(format!("the configuration has no address for the leader, server {id}"));
    }
    let security = LinkSecurity::open(config).map_err(|failure| failure.message)?;
    any_of(quorum, |to| connect(to, security.as_deref()))?;

    // The leader's election port is tried only if the new configuration changes it. An ensemble can
    // work with connections blocked in one direction, so a failure on the unchanged port would not
    // prove that the configuration is wrong.
    any_of(addresses(&ensemble.dialable_configs().0, Sid(id)), |address| {
        let is_same =
            handoff::as_array(&leader["election_ports"]).contains(&address.election_port.into());
        if is_same { Ok(()) } else { connect(address.election(), None) }
    })
}

/// Succeeds if any address works, or if there is none. Otherwise returns the last error.
fn any_of<T>(
    addresses: impl IntoIterator<Item = T>,
    attempt: impl Fn(T) -> Result<(), String>,
) -> Result<(), String> {
    let mut outcome = Ok(());
    for address in addresses {
        outcome = attempt(address);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}
