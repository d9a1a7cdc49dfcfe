//! Compares this server's session secret with those of the other members. A member changes its
//! secret only with a restart or reload, so it is asked once per election connection.

use oxkeeper_admin_api::members::Request;
use oxkeeper_admin_api::to_line;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_peers::election::rpc::PeerRpc;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_zab::Sid;
use std::collections::{BTreeMap, BTreeSet};

/// The pause before a member that has not responded is asked again. ZooKeeper never responds, and
/// logs each request.
const RETRY_INTERVAL_MS: u64 = 10_000;

/// What is known of the member on one election connection.
struct Comparison {
    connected_since_ms: u64,
    /// When to ask the member; `None` once it has responded.
    ask_at_ms: Option<u64>,
    differs: bool,
}

#[derive(Default)]
pub(super) struct SecretCheck {
    members: BTreeMap<Sid, Comparison>,
}

impl SecretCheck {
    /// Asks the members that are due, and returns those with another secret.
    pub(super) fn poll(&mut self, dispatcher: &Dispatcher, peers: &PeerRpc) -> BTreeSet<Sid> {
        let services = &dispatcher.services;
        let now_ms = clock::now_ms();
        self.track_connections(dispatcher, now_ms);

        let is_due = |it: &Comparison| it.ask_at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let due: Vec<Sid> =
            self.members.iter().filter(|(_, it)| is_due(it)).map(|(sid, _)| *sid).collect();
        let request = to_line(&Request::SecretFingerprint).into();
        let responses = peers.call(&due, request, || services.is_stopping());

        let own = services.schemes.passwords().secret_file_fingerprint();
        for (sid, response) in due.iter().zip(responses) {
            let Some(comparison) = self.members.get_mut(sid) else { continue };
            comparison.ask_at_ms = response.is_err().then_some(now_ms + RETRY_INTERVAL_MS);

            let theirs: Option<u64> = response.ok().and_then(|it| serde_json::from_slice(&it).ok());
            comparison.differs = theirs.is_some_and(|theirs| theirs != own);
        }
        self.members.iter().filter(|(_, it)| it.differs).map(|(sid, _)| *sid).collect()
    }

    /// Forgets the members whose connection has ended, and adds those with a new one.
    fn track_connections(&mut self, dispatcher: &Dispatcher, now_ms: u64) {
        let sids: Vec<Sid> = dispatcher.core().peer().config().members.keys().copied().collect();
        let mut previous = std::mem::take(&mut self.members);

        for sid in sids {
            let Some(since_ms) = dispatcher.services.health.connected_since_ms(sid) else {
                continue;
            };
            let known = previous.remove(&sid).filter(|it| it.connected_since_ms == since_ms);
            let unknown = Comparison {
                connected_since_ms: since_ms,
                ask_at_ms: Some(now_ms),
                differs: false,
            };
            self.members.insert(sid, known.unwrap_or(unknown));
        }
    }
}
