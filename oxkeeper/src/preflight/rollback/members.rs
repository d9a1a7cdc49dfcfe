//! Checks the `server.N` lines, and the options that describe the ensemble and its client ports.

use super::{Rollback, read_entries};
use oxkeeper_config::ZooKeeperVersion::{V3_4, V3_10};
use oxkeeper_zab::{Member, Sid};
use std::net::ToSocketAddrs as _;

pub(super) fn check(rollback: &Rollback<'_>) -> Vec<String> {
    let mut reasons = Vec::new();
    reasons.extend(check_lines(rollback));
    match rollback.version {
        V3_4 => reasons.extend(check_3_4(rollback)),
        V3_10 => reasons.extend(check_secure_address(rollback)),
        _ => {}
    }
    reasons
}

/// Checks the syntax of all `server.N` lines. ZooKeeper parses every line, even when it runs
/// standalone.
fn check_lines(rollback: &Rollback<'_>) -> Vec<String> {
    let dynamic = rollback.get("dynamicConfigFile").map(|file| read_entries(file.as_ref()));
    let entries = dynamic.as_ref().unwrap_or(&rollback.settings);
    let keys_of = |is_affected: fn(&str) -> bool| {
        let lines = entries.iter().filter(|(key, _)| key.starts_with("server."));
        let keys: Vec<&str> =
            lines.filter(|(_, line)| is_affected(line)).map(|(key, _)| key.as_str()).collect();
        (!keys.is_empty()).then(|| keys.join(", "))
    };

    let mut reasons = Vec::new();
    if rollback.version == V3_4 {
        if let Some(keys) = keys_of(|line| line.contains(';')) {
            reasons.push(format!(
                "rejects the client port in {keys}: remove the ; and what follows, and set \
                 clientPort instead"
            ));
        }
    } else if rollback.version < V3_10
        && let Some(keys) = keys_of(has_tls_port)
    {
        reasons.push(format!(
            "cannot read the TLS port in {keys}: remove it, and set secureClientPort instead"
        ));
    }

    // ZooKeeper accepts the option in zoo.cfg, but its parser of these lines does not see it there.
    let property = rollback.properties.get("zookeeper.multiAddress.enabled");
    if !property.is_some_and(|value| value.eq_ignore_ascii_case("true"))
        && let Some(keys) = keys_of(|line| line.contains('|'))
    {
        reasons.push(format!(
            "rejects the addresses in {keys} if multiAddress.enabled is only in zoo.cfg: add \
             -Dzookeeper.multiAddress.enabled=true to SERVER_JVMFLAGS"
        ));
    }
    reasons
}

fn has_tls_port(line: &str) -> bool {
    Member::parse(Sid(0), line).is_ok_and(|member| member.secure_client.is_some())
}

fn check_3_4(rollback: &Rollback<'_>) -> Vec<String> {
    let mut reasons = Vec::new();
    if rollback.get("dynamicConfigFile").is_some() {
        reasons.push(
            "ignores dynamicConfigFile, and would run standalone: move the server.N lines to \
             zoo.cfg"
                .to_owned(),
        );
    }
    if rollback.get("clientPort").is_none_or(|port| port == "0") {
        reasons.push("does not start without clientPort: add it to zoo.cfg".to_owned());
    }

    // ZooKeeper 3.4 compares the two timeouts before it replaces -1 by their defaults, so a minimum
    // alone is greater than the unset maximum.
    let is_set = |option| rollback.get(option).is_some_and(|text| !text.starts_with('-'));
    if is_set("minSessionTimeout") && !is_set("maxSessionTimeout") {
        reasons.push(format!(
            "rejects minSessionTimeout without a maximum: set maxSessionTimeout={}",
            rollback.config.clients.max_session_timeout_ms
        ));
    }

    let Some(ensemble) = &rollback.config.ensemble else { return reasons };
    let members = &ensemble.config;
    if members.voters().count() == 1 && members.observers().count() > 0 {
        reasons.push("rejects observers beside a single voter: add voters".to_owned());
    }
    if members.groups.iter().flat_map(|(_, ids)| ids).any(|sid| !members.is_voter(*sid)) {
        reasons.push("rejects a group.N with other servers than voters: remove those".to_owned());
    }
    reasons
}

/// Checks that `secureClientPort` agrees with the TLS address in this server's `server.N` line.
/// Oxkeeper lets the option override the line, but ZooKeeper 3.10 rejects a difference.
fn check_secure_address(rollback: &Rollback<'_>) -> Option<String> {
    rollback.get("secureClientPort")?;
    let address = rollback.config.security.secure_client_address?;
    let ensemble = rollback.config.ensemble.as_ref()?;
    let listed = ensemble.config.members.get(&ensemble.my_id)?.secure_client.as_ref()?;

    let mut resolved = (listed.host.as_str(), listed.port).to_socket_addrs().into_iter().flatten();
    let is_same_host = address.ip().is_unspecified() || resolved.any(|it| it.ip() == address.ip());
    (address.port() != listed.port || !is_same_host).then(|| {
        format!(
            "rejects a secureClientPort or secureClientPortAddress that differs from {listed} in \
             server.{}: make them equal",
            ensemble.my_id
        )
    })
}
