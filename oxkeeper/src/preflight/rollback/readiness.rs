//! Decides from the running servers' reports whether this server can be rolled back now.

use crate::preflight::members::Responder;
use oxkeeper_config::ZooKeeperVersion;
use oxkeeper_monitor::health::Kind;
use oxkeeper_zab::Sid;

/// Returns the text of the `rollback:` line, for a configuration that ZooKeeper `version` accepts.
pub(crate) fn describe(version: ZooKeeperVersion, servers: &[Responder], silent: &[Sid]) -> String {
    let Some(own) = servers.iter().find(|server| server.is_own) else {
        return "waiting for this server to serve".to_owned();
    };
    if own.runs_zookeeper {
        return "ready: this server runs ZooKeeper".to_owned();
    }

    let mut of_oxkeeper = servers.iter().filter(|server| !server.runs_zookeeper);
    let obstacle = of_oxkeeper.clone().find_map(|server| missing_option(server, version));
    let obstacle = obstacle.or_else(|| of_oxkeeper.find_map(awaited));
    let obstacle = obstacle.or_else(|| unknown_option(own, *silent.first()?, version));
    obstacle.unwrap_or_else(|| format!("ready for ZooKeeper {version}"))
}

/// Describes a server that does not run with the option. The operator has to change that, so it is
/// reported before anything that takes only time.
fn missing_option(server: &Responder, version: ZooKeeperVersion) -> Option<String> {
    let name = &server.name;
    let Some(sessions) = server.health.as_ref().and_then(|health| health.sessions.as_ref()) else {
        return Some(format!("waiting for {name} to serve"));
    };

    let is_set = sessions.rollback.as_ref().is_some_and(|rollback| {
        let active = rollback.version.as_deref().and_then(ZooKeeperVersion::from_release);
        active.is_some_and(|active| active <= version)
    });
    (!is_set).then(|| {
        format!(
            "not prepared: {name} runs without oxkeeper.compatibleWith={version}. Add that to its \
             zoo.cfg, and reload or restart it"
        )
    })
}

/// Describes a member that has not responded, unless the leader knows that all have the option.
fn unknown_option(own: &Responder, silent: Sid, version: ZooKeeperVersion) -> Option<String> {
    let rollback = own.health.as_ref()?.sessions.as_ref()?.rollback.as_ref()?;
    (!rollback.is_set_on_all).then(|| {
        format!(
            "waiting for server.{silent} to respond. If it cannot, check yourself that all members \
             run ZooKeeper or have oxkeeper.compatibleWith={version}; nothing else is missing"
        )
    })
}

/// Describes what a server with the option has yet to do. Only this server's files matter.
fn awaited(server: &Responder) -> Option<String> {
    let health = server.health.as_ref()?;
    let rollback = health.sessions.as_ref()?.rollback.as_ref()?;

    if server.is_own {
        if let Some(finding) = health.findings.iter().find(|it| it.kind == Kind::NewerData.name()) {
            return Some(format!("waiting for readable data: {}", finding.what));
        }
        if !rollback.has_snapshot {
            return Some("waiting for this server's snapshot".to_owned());
        }
    }
    (!rollback.keeps_sessions).then(|| format!("waiting for sessions: {}", rollback.reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_admin_api::health::{Health, Rollback, Sessions};

    #[test]
    fn a_silent_member_is_awaited_unless_the_leader_knows_its_option() {
        for (is_set_on_all, silent, expected) in [
            (false, &[][..], "ready for ZooKeeper 3.4"),
            (true, &[Sid(2)], "ready for ZooKeeper 3.4"),
            (false, &[Sid(2)], "waiting for server.2 to respond"),
        ] {
            let rollback = Rollback {
                keeps_sessions: true,
                has_snapshot: true,
                is_set_on_all,
                version: Some("3.4".to_owned()),
                ..Rollback::default()
            };
            let sessions = Sessions { rollback: Some(rollback), ..Sessions::default() };
            let health = Some(Health { sessions: Some(sessions), ..Health::default() });
            let own =
                Responder { name: String::new(), is_own: true, runs_zookeeper: false, health };

            let line = describe(ZooKeeperVersion::V3_4, &[own], silent);
            assert!(line.starts_with(expected), "{line}");
        }
    }
}
