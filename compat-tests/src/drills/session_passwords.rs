//! The manual's steps that turn secret session passwords on and off, and the real clients whose
//! sessions must survive them.

use crate::clients::client::{Client, Session};
use crate::clients::mask::session_password;
use crate::clients::wire::request;
use crate::loads::background::BackgroundClient;
use crate::servers::ensemble::{Ensemble, POLL};
use crate::servers::reload::reload;
use crate::servers::tools::run_oxkeeper;
use std::path::Path;

const COMPATIBLE_WITH: &str = "oxkeeper.compatibleWith";

/// The clients for Java, C, Python and Go, each with one session and a steady load.
pub struct RealClients(Vec<BackgroundClient>);

impl RealClients {
    /// Starts clients that use all servers, and write below the new znode `root`.
    pub fn start(ensemble: &Ensemble, root: &str) -> Self {
        let mut client = Client::connect(ensemble.address(0));
        client.call_ok(&request::create(root, ""));
        client.close();
        Self(BackgroundClient::of_each_library(&ensemble.addresses(), root))
    }

    /// Waits until each client has written again.
    pub fn wait_for_writes(&mut self, why: &str) {
        for client in &mut self.0 {
            client.wait_for(20, why);
        }
    }

    /// Checks that no server gives these sessions away for ZooKeeper's password.
    pub fn assert_protected(&self, ensemble: &Ensemble) {
        for client in &self.0 {
            let id = client.session();
            let guess = Session { id, password: session_password(id).to_vec() };
            for address in ensemble.addresses() {
                let stolen = Client::try_connect_with(address, Some(&guess), 30_000);
                assert!(stolen.is_none(), "{address} gives away the session of {}", client.name());
            }
        }
    }

    /// Ends the clients, and checks that each has reconnected and still has its first session.
    pub fn assert_sessions_kept(self) {
        for client in self.0 {
            let name = client.name().to_owned();
            let report = client.end();
            assert_eq!(report.violations(&name), [""; 0]);
            assert!(report.disconnections > 0, "{name} has never had to present its password");
        }
    }
}

/// Sets or removes `oxkeeper.compatibleWith` in a member's zoo.cfg.
pub fn configure_compatible_with(ensemble: &mut Ensemble, index: usize, version: Option<&str>) {
    let server = &mut ensemble.members[index].server;
    let lines = &mut server.options.lines;
    lines.retain(|(key, _)| key != COMPATIBLE_WITH);
    lines.extend(version.map(|version| (COMPATIBLE_WITH.to_owned(), version.to_owned())));
    server.write_configuration();
}

/// Reloads a member, and waits until all serve.
pub fn reload_member(ensemble: &mut Ensemble, index: usize) {
    reload(&ensemble.members[index].server);
    for member in ensemble.all_members() {
        ensemble.wait_until_serving(member);
    }
}

/// Waits until `status` succeeds for the voters, and has a line that begins with `start`.
pub fn wait_for_status(ensemble: &Ensemble, start: &str) -> String {
    let voters = ensemble.voters().into_iter().map(|index| ensemble.address(index).to_string());
    let voters = voters.collect::<Vec<_>>().join(",");
    POLL.for_ok(format!("{start:?} in status"), || {
        let outcome = run_oxkeeper(&["status", &voters], Path::new("/"));
        let has_line = outcome.output.lines().any(|line| line.starts_with(start));
        if outcome.code == Some(0) && has_line { Ok(outcome.output) } else { Err(outcome.output) }
    })
}

/// Returns the voters in the manual's order, with the leader last.
pub fn leader_last(ensemble: &Ensemble) -> Vec<usize> {
    let leader = ensemble.wait_for_leader();
    ensemble.voters().into_iter().filter(|index| *index != leader).chain([leader]).collect()
}
