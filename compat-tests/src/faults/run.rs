//! Runs one scenario on a new ensemble in its own network, and records the clients' events.
//! `measures` evaluates them.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::scenarios::{BYSTANDER, FOLLOWER, Fault, LEADER, PERMANENT, ROLES, Scenario, Target};
use crate::background::BackgroundClient;
use crate::ensemble::{Ensemble, Plan};
use crate::network::Network;
use crate::subject::{Subject, four_letter, workspace};

const QUORUM_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;

/// Lets the followers report the new sessions to the leader, which they do twice in a tick.
const WARM_UP: Duration = Duration::from_secs(2);

/// Runs a scenario on this Oxkeeper binary, or without one on ZooKeeper. Returns the output of
/// `Faults.java`, and leaves the servers' logs in `directory`.
///
/// # Panics
/// If the set-up fails, or a server exits by itself.
pub fn run(scenario: &Scenario, binary: Option<&Path>, directory: &Path) -> String {
    // Several JVMs that start together would starve the scenarios that are being measured.
    static SET_UP: Mutex<()> = Mutex::new(());
    let turn = SET_UP.lock().unwrap_or_else(PoisonError::into_inner);
    let mut testbed = Testbed::start(scenario, binary, directory);
    let addresses = testbed.ensemble.addresses();
    let mut clients = BackgroundClient::curator_faults(testbed.running()[0], &addresses);
    drop(turn);

    if scenario.is_idle() {
        clients.send("idle");
    }
    sleep(WARM_UP);
    clients.send("start");
    clients.wait_until("started", |lines| lines.iter().any(|line| line.contains(" started ")));
    for step in &scenario.steps {
        for _ in 0..step.count {
            let servers = testbed.resolve(step.target);
            let since = Instant::now();
            testbed.inject(step.fault, &servers);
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
        let kept = directory.join(format!("server{}.log", index + 1));
        fs::copy(member.server.log_path(), kept).expect("a copy of the log");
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

struct Testbed {
    ensemble: Ensemble,
    network: Network,
}

impl Testbed {
    fn start(scenario: &Scenario, binary: Option<&Path>, directory: &Path) -> Testbed {
        let subject = binary.map_or(Subject::Java39, |_| Subject::Oxkeeper);
        let plan = Plan::new(&[subject; ROLES.len()], &[])
            .with_sample_config_timeouts()
            .line("maxSessionTimeout", "120000")
            .line("maxClientCnxns", "0")
            .line("4lw.commands.whitelist", "*,ydld");
        let network = Network::new(ROLES.len());
        let mut ensemble = Ensemble::at(&scenario.name, &plan, network.site());
        let shim = compile_disk_shim(directory);
        for server in ensemble.members.iter_mut().map(|member| &mut member.server) {
            server.binary = binary.map(Path::to_owned);
            server.options.environment = vec![
                ("LD_PRELOAD".to_owned(), shim.display().to_string()),
                ("DISK_FAULTS".to_owned(), server.directory.join("disk").display().to_string()),
            ];
        }
        ensemble.start_with_leader(LEADER);
        if scenario.is_one_down {
            ensemble.kill(BYSTANDER);
        }
        Testbed { ensemble, network }
    }

    fn running(&self) -> Vec<usize> {
        (0..ROLES.len()).filter(|index| self.ensemble.is_running(*index)).collect()
    }

    fn resolve(&self, target: Target) -> Vec<usize> {
        match target {
            Target::Leader => vec![LEADER],
            Target::CurrentLeader => vec![self.ensemble.wait_for_leader()],
            Target::Follower => vec![FOLLOWER],
            Target::All => self.running(),
        }
    }

    fn inject(&mut self, fault: Fault, servers: &[usize]) {
        let links = || Network::links(ROLES.len()).into_iter();
        let inbound: BTreeSet<_> = links().filter(|(_, to)| servers.contains(to)).collect();
        let outbound: BTreeSet<_> = links().filter(|(from, _)| servers.contains(from)).collect();
        let ensemble = &mut self.ensemble;
        let network = &mut self.network;
        let each = servers.iter().copied();
        match fault {
            Fault::Silence => network.set_blocked_links(&(&inbound | &outbound)),
            Fault::Inbound => network.set_blocked_links(&inbound),
            Fault::Outbound => network.set_blocked_links(&outbound),
            Fault::Reset => network.reset(&(&inbound | &outbound)),
            Fault::Offline => each.for_each(|index| network.drop_all_packets(index)),
            Fault::QuorumPort => each.for_each(|index| network.block_port(index, QUORUM_PORT)),
            Fault::ElectionPort => each.for_each(|index| network.block_port(index, ELECTION_PORT)),
            Fault::ForgottenElectionLink => each.for_each(|index| {
                // The server with the higher number opens the connection.
                let stalled = network.stall_connections_between(index, BYSTANDER, ELECTION_PORT);
                assert!(stalled > 0, "the followers have no election connection");
            }),
            Fault::Pause => each.for_each(|index| ensemble.pause(index)),
            Fault::DiskStall => each.for_each(|index| self.set_disk(index, "hang")),
            Fault::Kill => each.for_each(|index| ensemble.kill(index)),
            Fault::Stop => each.for_each(|index| _ = ensemble.terminate(index)),
            // ZooKeeper does not know the command, and may reset the connection.
            Fault::Transfer => {
                each.for_each(|index| _ = four_letter(ensemble.address(index), b"ydld"))
            }
        }
    }

    fn repair(&mut self, fault: Fault, servers: &[usize]) {
        let each = servers.iter().copied();
        match fault {
            // Unlike `heal`, this leaves the ports blocked that an earlier step has blocked.
            Fault::Silence | Fault::Inbound | Fault::Outbound => {
                self.network.set_blocked_links(&BTreeSet::new())
            }
            Fault::Reset
            | Fault::Offline
            | Fault::QuorumPort
            | Fault::ElectionPort
            | Fault::ForgottenElectionLink => self.network.heal(),
            Fault::Pause => each.for_each(|index| self.ensemble.resume(index)),
            Fault::DiskStall => each.for_each(|index| self.set_disk(index, "")),
            Fault::Kill | Fault::Stop => each.for_each(|index| self.ensemble.spawn(index)),
            Fault::Transfer => {}
        }
    }

    fn set_disk(&self, index: usize, state: &str) {
        let file = self.ensemble.members[index].server.directory.join("disk");
        fs::write(file, state).expect("the server's directory is writable");
    }
}

fn compile_disk_shim(directory: &Path) -> PathBuf {
    let library = directory.join("disk_faults.so");
    let mut compile = Command::new("gcc");
    compile.args(["-shared", "-fPIC", "-o"]).arg(&library);
    compile.arg(workspace().join("compat-tests/c/disk_faults.c")).arg("-ldl");
    assert!(compile.status().expect("gcc runs").success(), "{compile:?}");
    library
}
