//! The ensemble and network of one run, into which faults are injected.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::scenarios::{BYSTANDER, FOLLOWER, Fault, LEADER, Scenario, Target};
use super::topology::Topology;
use crate::environment::network::{Link, Network};
use crate::loads::background::BackgroundClient;
use crate::servers::ensemble::{Ensemble, Plan};
use crate::servers::quorum_security::{QuorumSecurity, Secrets};
use crate::servers::subject::{Subject, four_letter};
use crate::servers::tools;
use crate::support::paths::workspace;

const QUORUM_PORT: u16 = 2888;
const ELECTION_PORT: u16 = 3888;
/// The MTU of a tunnel on the path; the servers assume 1,500 bytes.
const PATH_MTU: usize = 1400;

pub(super) struct Testbed {
    pub(super) ensemble: Ensemble,
    network: Network,
    topology: Topology,
    /// Keeps the certificates and JAAS files.
    _secrets: Option<Secrets>,
}

impl Testbed {
    pub(super) fn start(scenario: &Scenario, binary: Option<&Path>, directory: &Path) -> Testbed {
        let subject = binary.map_or(Subject::Java39, |_| Subject::Oxkeeper);
        let topology = scenario.topology;
        let subjects = vec![subject; topology.servers()];
        let (voters, observers) = subjects.split_at(topology.voters);
        let plan = Plan::new(voters, observers)
            .with_sample_config_timeouts()
            .line("maxSessionTimeout", "120000")
            .line("maxClientCnxns", "0")
            .line("4lw.commands.whitelist", "*,ydld");
        let mut network = Network::new(topology.servers());
        if topology != Topology::LAN {
            network.use_cubic();
            // A firewall has to see the connections being opened.
            network.emulate(|_, _, _| {});
        }
        let (mut ensemble, secrets) = if topology.is_secure {
            let security = QuorumSecurity::TlsAndDigest;
            let (mut ensemble, secrets) =
                Secrets::prepare_at(&scenario.name, plan, security, network.site());
            secrets.require_security(&mut ensemble, security);
            (ensemble, Some(secrets))
        } else {
            (Ensemble::at(&scenario.name, &plan, network.site()), None)
        };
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
        Testbed { ensemble, network, topology, _secrets: secrets }
    }

    /// Gives the links the round trips of the topology.
    pub(super) fn delay_links(&mut self) {
        self.network.emulate(|from, to, link| {
            link.delay = Duration::from_millis(self.topology.round_trip_ms(from, to)) / 2;
        });
    }

    pub(super) fn delay_fsyncs(&self, delay_ms: u64) {
        for index in self.running() {
            self.set_disk(index, &delay_ms.to_string());
        }
    }

    /// Hides from the follower that its clients close their connections.
    pub(super) fn hide_closes_from_follower(&mut self) {
        self.network.drop_closes(FOLLOWER, self.ensemble.address(FOLLOWER).port());
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.topology.servers()).filter(|index| self.ensemble.is_running(*index)).collect()
    }

    pub(super) fn resolve(&self, target: Target) -> Vec<usize> {
        match target {
            Target::Leader => vec![LEADER],
            Target::LeaderSite => self
                .running()
                .into_iter()
                .filter(|it| self.topology.is_on_leader_site(*it))
                .collect(),
            Target::CurrentLeader => vec![self.ensemble.wait_for_leader()],
            Target::Follower => vec![FOLLOWER],
            Target::Followers => vec![BYSTANDER, FOLLOWER],
            Target::All => self.running(),
        }
    }

    pub(super) fn inject(
        &mut self,
        fault: Fault,
        servers: &[usize],
        clients: &mut BackgroundClient,
    ) {
        let links = || Network::links(self.topology.servers()).into_iter();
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
            Fault::Reload => each.for_each(|index| reload(ensemble, index)),
            // ZooKeeper does not know the command, and may reset the connection.
            Fault::Transfer => {
                each.for_each(|index| _ = four_letter(ensemble.address(index), b"ydld"))
            }
            Fault::Loss { percent } => {
                self.change_links(servers, |link| link.loss_percent = percent)
            }
            Fault::Bandwidth(limit) => {
                self.change_links(servers, |link| link.bottleneck = Some(limit))
            }
            Fault::Delay { round_trip_ms } => self.change_links(servers, |link| {
                link.queueing_delay = Duration::from_millis(round_trip_ms) / 2;
            }),
            Fault::IdleFirewall { timeout_ms } => self.change_links(servers, |link| {
                link.idle_timeout = Some(Duration::from_millis(timeout_ms));
            }),
            Fault::MtuBlackHole => self.set_mtu_to_leader(servers, Some(PATH_MTU)),
            Fault::Burst { znodes, bytes } => {
                for index in servers {
                    clients.send(&format!("burst {} {znodes} {bytes}", index + 1));
                }
            }
        }
    }

    pub(super) fn repair(&mut self, fault: Fault, servers: &[usize]) {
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
            Fault::Loss { .. } => self.change_links(servers, |link| link.loss_percent = 0),
            Fault::Bandwidth(_) => self.change_links(servers, |link| link.bottleneck = None),
            Fault::Delay { .. } => {
                self.change_links(servers, |link| link.queueing_delay = Duration::ZERO)
            }
            Fault::IdleFirewall { .. } => {
                self.change_links(servers, |link| link.idle_timeout = None)
            }
            Fault::MtuBlackHole => self.set_mtu_to_leader(servers, None),
            Fault::Reload | Fault::Transfer | Fault::Burst { .. } => {}
        }
    }

    /// Changes the links between these servers and other sites.
    fn change_links(&mut self, servers: &[usize], change: impl Fn(&mut Link)) {
        let sites = self.topology.sites;
        self.network.emulate(|from, to, link| {
            if sites[from] != sites[to] && (servers.contains(&from) || servers.contains(&to)) {
                change(link);
            }
        });
    }

    fn set_mtu_to_leader(&mut self, servers: &[usize], mtu: Option<usize>) {
        self.network.emulate(|from, to, link| {
            if (from == LEADER && servers.contains(&to))
                || (to == LEADER && servers.contains(&from))
            {
                link.mtu = mtu;
            }
        });
    }

    fn set_disk(&self, index: usize, state: &str) {
        let file = self.ensemble.members[index].server.directory.join("disk");
        fs::write(file, state).expect("the server's directory is writable");
    }
}

fn reload(ensemble: &mut Ensemble, index: usize) {
    let server = &ensemble.members[index].server;
    let Some(binary) = &server.binary else {
        ensemble.terminate(index);
        ensemble.start(index);
        return;
    };

    // The control socket is in the server's network namespace.
    let namespace = server.options.namespace.as_deref().expect("a namespace");
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace]).arg(binary);
    command.args(["reload", "--pid", &server.process_id().to_string()]);
    let outcome = tools::run(command, &server.directory, "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
}

fn compile_disk_shim(directory: &Path) -> PathBuf {
    oxkeeper_testkit::compile_preload_library(
        &workspace().join("compat-tests/c/disk_faults.c"),
        directory,
    )
}
