//! Asks other members for what the health checks cannot observe locally: the leader's time,
//! whether voters use quorum TLS, and their session secrets. A healthy server without such a secret
//! sends nothing. It also fetches the duplicate ids, which need the lock of the election port.

mod secrets;

use oxkeeper_admin_api::members::Request;
use oxkeeper_admin_api::to_line;
use oxkeeper_config::Failure;
use oxkeeper_monitor::health::TlsMismatch;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_peers::election::rpc::PeerRpc;
use oxkeeper_server_peers::handshake::tls_probe;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use oxkeeper_zab::Sid;
use secrets::SecretCheck;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time without a leader before the first TLS probes. Most elections take less, and the result is
/// known before `no-quorum` is logged.
const FIRST_PROBE_MS: u64 = 1_500;
/// Interval between TLS probes, each of which ZooKeeper logs.
const PROBE_INTERVAL_MS: u64 = 15_000;
/// An election connection that has been open for this long was not refused.
const ACCEPTED_MS: u64 = 1_000;

struct PeerChecks {
    dispatcher: Arc<Dispatcher>,
    peers: PeerRpc,
    /// The probes have their own thread, because a shutdown must not wait for DNS or a dead host.
    probes: Option<JoinHandle<BTreeMap<Sid, TlsMismatch>>>,
    next_probe_ms: u64,
    secrets: SecretCheck,
}

/// Starts the thread of an ensemble member.
///
/// # Errors
/// The thread cannot be spawned.
pub fn start(
    threads: &mut ThreadGroup,
    dispatcher: &Arc<Dispatcher>,
    peers: PeerRpc,
) -> Result<(), Failure> {
    let next_probe_ms = clock::now_ms() + FIRST_PROBE_MS;
    let mut checks = PeerChecks {
        dispatcher: dispatcher.clone(),
        peers,
        probes: None,
        next_probe_ms,
        secrets: SecretCheck::default(),
    };
    let run = move || {
        while !checks.dispatcher.services.is_stopping() {
            checks.check_clock();
            checks.check_tls(clock::now_ms());
            checks.check_secrets();
            checks.dispatcher.services.health.set_duplicate_ids(checks.peers.duplicates());
            thread::park_timeout(POLL_INTERVAL);
        }
    };
    threads.spawn(ShutdownStage::FourLetterCommands, "PeerChecks", run).map(drop)
}

impl PeerChecks {
    fn check_clock(&self) {
        let health = &self.dispatcher.services.health;
        if health.needs_leader_time(clock::now_ms()) {
            let ahead_ms = self.measure_skew_ms();
            health.record_clock_skew(clock::now_ms(), ahead_ms);
        }
    }

    /// Returns a lower bound on how far this server's clock is ahead of the leader's. The local
    /// time is read before the request is sent, so network delay can only lower the result.
    fn measure_skew_ms(&self) -> Option<i64> {
        let services = &self.dispatcher.services;
        let leader = self.dispatcher.core().peer().leader()?;
        let sent_ms = services.now().wall_ms;
        let request = to_line(&Request::Time).into();
        let response =
            self.peers.call(&[leader], request, || services.is_stopping()).pop()?.ok()?;
        sent_ms.checked_sub(serde_json::from_slice(&response).ok()?)
    }

    fn check_secrets(&mut self) {
        let services = &self.dispatcher.services;
        if services.config.security.session_secret_file.is_some() {
            services.health.set_differing_secrets(self.secrets.poll(&self.dispatcher, &self.peers));
        }
    }

    fn check_tls(&mut self, now_ms: u64) {
        let services = &self.dispatcher.services;
        if let Some(probes) = self.probes.take_if(|probes| probes.is_finished()) {
            services.health.set_tls_mismatches(probes.join().unwrap_or_default());
        }

        if services.status.get().is_serving() {
            services.health.set_tls_mismatches(BTreeMap::new());
            self.next_probe_ms = now_ms + FIRST_PROBE_MS;
        } else if self.probes.is_none() && now_ms >= self.next_probe_ms {
            self.next_probe_ms = now_ms + PROBE_INTERVAL_MS;
            self.probes = self.probe_unconnected_voters(now_ms);
        }
    }

    fn probe_unconnected_voters(
        &self,
        now_ms: u64,
    ) -> Option<JoinHandle<BTreeMap<Sid, TlsMismatch>>> {
        let services = &self.dispatcher.services;
        let ensemble = services.config.ensemble.as_ref()?;
        let uses_tls = ensemble.options.tls.ssl_quorum;
        let voters: Vec<Sid> = self.dispatcher.core().peer().config().voters().collect();

        let mut unconnected = BTreeMap::new();
        for sid in voters.into_iter().filter(|sid| *sid != ensemble.my_id) {
            let since_ms = services.health.connected_since_ms(sid);
            if since_ms.is_none_or(|since_ms| now_ms < since_ms + ACCEPTED_MS) {
                unconnected.insert(sid, self.peers.election_addresses(sid));
            }
        }

        let probe = move || tls_probe::find_mismatches(&unconnected, uses_tls);
        thread::Builder::new().name("PeerChecks".to_owned()).spawn(probe).ok()
    }
}
