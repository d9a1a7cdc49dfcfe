//! Runs one scenario on a new ensemble in its own network, and records the clients' events.
//! `measures` evaluates them.

use std::fs;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::scenarios::{PERMANENT, Scenario};
use super::testbed::Testbed;
use super::topology::Topology;
use crate::environment::network::Network;
use crate::loads::background::BackgroundClient;

/// Lets the followers report the new sessions to the leader, which they do twice in a tick.
const WARM_UP: Duration = Duration::from_secs(2);
/// Lets TCP and the servers measure the new round trips.
const LINK_WARM_UP: Duration = Duration::from_secs(3);
/// The session timeout of the holders that die early.
const EARLY_HOLDER_TIMEOUT_S: u64 = 30;
/// The servers derive a timeout from their last 15 log fsyncs. The clients keep the log busy, so
/// this many fsync times replace all of those samples.
const WARM_UP_FSYNCS: u64 = 24;

/// An ensemble whose clients hold their locks, before the first fault.
pub struct Run<'a> {
    scenario: &'a Scenario,
    early_death_ms: Option<u64>,
    directory: &'a Path,
    clients: BackgroundClient,
    testbed: Testbed,
}

impl<'a> Run<'a> {
    /// Starts this Oxkeeper binary, or without one ZooKeeper, and the clients.
    ///
    /// # Panics
    /// If a server or the clients do not start.
    pub fn set_up(scenario: &'a Scenario, binary: Option<&Path>, directory: &'a Path) -> Run<'a> {
        // Several JVMs that start together would starve the scenarios that are being measured.
        static SET_UP: Mutex<()> = Mutex::new(());
        let turn = SET_UP.lock().unwrap_or_else(PoisonError::into_inner);
        let mut testbed = Testbed::start(scenario, binary, directory);
        let addresses = testbed.ensemble.addresses();
        let mut clients = BackgroundClient::curator_faults(testbed.running()[0], &addresses);
        drop(turn);

        // Only now, because the clients take their locks with hundreds of consecutive writes.
        if scenario.topology != Topology::LAN {
            testbed.delay_links();
            for (from, to) in Network::links(addresses.len()) {
                let round_trip_ms = scenario.topology.round_trip_ms(from, to);
                clients.send(&format!(
                    "distance {} {} {round_trip_ms}",
                    addresses[from], addresses[to]
                ));
            }
            sleep(LINK_WARM_UP);
        }
        if scenario.is_idle() {
            clients.send("idle");
        }
        sleep(WARM_UP);

        Run { scenario, early_death_ms: scenario.early_death_ms(), directory, clients, testbed }
    }

    /// Omits the holders that die early, whose long sessions prolong the run.
    #[must_use]
    pub fn without_early_death(mut self) -> Run<'a> {
        self.early_death_ms = None;
        self
    }

    /// Injects the faults. Returns the output of `Faults.java`.
    ///
    /// # Panics
    /// If a server exits by itself, or a fault finds no leader to target.
    pub fn execute(mut self) -> String {
        let Run { scenario, early_death_ms, clients, testbed, .. } = &mut self;
        if scenario.fsync_ms > 0 {
            testbed.delay_fsyncs(scenario.fsync_ms);
            sleep(Duration::from_millis(WARM_UP_FSYNCS * scenario.fsync_ms));
        }
        if scenario.has_silent_holders() {
            testbed.hide_closes_from_follower();
        }
        if let Some(early_ms) = *early_death_ms {
            clients.send(&format!("holders {EARLY_HOLDER_TIMEOUT_S}"));
            sleep(Duration::from_millis(early_ms));
        }

        clients.send("start");
        clients.wait_until("started", |lines| lines.iter().any(|line| line.contains(" started ")));

        for step in &scenario.steps {
            for _ in 0..step.count {
                let servers = testbed.resolve(step.target);
                let since = Instant::now();
                testbed.inject(step.fault, &servers, clients);
                let numbers: Vec<usize> = servers.iter().map(|index| index + 1).collect();
                clients.send(&format!("injected {:?} on servers {numbers:?}", step.fault));
                if step.length_ms != PERMANENT {
                    // TCP retransmits just after 3 s and next after 6 s, so a fault must not grow by
                    // the time that its injection takes.
                    sleep(Duration::from_millis(step.length_ms).saturating_sub(since.elapsed()));
                    testbed.repair(step.fault, &servers);
                    clients.send("repaired");
                }
                sleep(Duration::from_millis(step.calm_ms));
            }
        }
        clients.send("finish");
        let events = clients.wait_until("done", |lines| lines.iter().any(|line| line == "done"));

        for (index, member) in testbed.ensemble.members.iter_mut().enumerate() {
            assert_eq!(
                member.server.exit_status(),
                None,
                "{}: server {} exited",
                scenario.name,
                index + 1
            );
        }
        events.join("\n")
    }
}

/// Keeps the server logs, also of a run that has failed.
impl Drop for Run<'_> {
    fn drop(&mut self) {
        for (index, member) in self.testbed.ensemble.members.iter().enumerate() {
            let kept = self.directory.join(format!("server{}.log", index + 1));
            if let Err(error) = fs::copy(member.server.log_path(), &kept) {
                eprintln!("{}: {error}", kept.display());
            }
        }
    }
}
