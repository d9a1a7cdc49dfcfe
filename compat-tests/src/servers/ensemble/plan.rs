//! Describes an ensemble, and derives each member's `zoo.cfg` from the description.

use std::net::Ipv4Addr;

use super::Ensemble;
use crate::servers::subject::{OldRelease, Options, Subject, free_port};

/// Members and options of an ensemble.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Servers that vote; the first one is server 1.
    pub voters: Vec<Subject>,
    /// Servers that observe, numbered after the voters.
    pub observers: Vec<Subject>,
    /// Whether only the observers' own zoo.cfg names them, as for a shadow of a running ensemble.
    pub observers_are_shadows: bool,
    pub tick_ms: u32,
    /// Ticks.
    pub init_limit: u32,
    /// Ticks.
    pub sync_limit: u32,
    /// Properties and lines for all members. They override the fields above.
    pub options: Options,
    /// Whether the members have an AdminServer, on port 8080 of their addresses.
    pub has_admin: bool,
    /// Whether the other members' zoo.cfg lists an unreachable address before each member's real
    /// one.
    pub has_unreachable_addresses: bool,
    /// Lines for single members. They override everything else.
    pub member_lines: Vec<(usize, String, String)>,
    /// The quorum and election port of each member; empty for 2888 and 3888.
    pub peer_ports: Vec<[u16; 2]>,
}

impl Plan {
    /// A plan with short ticks, all four-letter words, and real syncs.
    pub fn new(voters: &[Subject], observers: &[Subject]) -> Plan {
        let options = Options::test_defaults().line("forceSync", "yes").line("preAllocSize", "256");
        let (voters, observers) = (voters.to_vec(), observers.to_vec());
        // ZooKeeper 3.4.5 binds both ports on all addresses, so no two members can share them.
        let subjects = [&voters[..], &observers].concat();
        let peer_ports = match subjects.contains(&Subject::Old(OldRelease::V3_4_5)) {
            true => subjects.iter().map(|_| [free_port(), free_port()]).collect(),
            false => Vec::new(),
        };
        Plan {
            peer_ports,
            voters,
            observers,
            observers_are_shadows: false,
            tick_ms: 500,
            init_limit: 20,
            sync_limit: 10,
            options,
            has_admin: false,
            member_lines: Vec::new(),
            has_unreachable_addresses: false,
        }
    }

    /// Uses the times of ZooKeeper's sample configuration, which most ensembles run with.
    pub fn with_sample_config_timeouts(self) -> Plan {
        Plan { tick_ms: 2000, init_limit: 10, sync_limit: 5, ..self }
    }

    pub fn line(mut self, key: &str, value: &str) -> Plan {
        self.options = self.options.line(key, value);
        self
    }

    /// Whether a member runs ZooKeeper 3.4.
    pub(super) fn has_3_4(&self) -> bool {
        let mut subjects = self.voters.iter().chain(&self.observers);
        subjects.any(|subject| matches!(subject, Subject::Old(release) if release.line() == "3.4"))
    }

    /// Gives the members an AdminServer.
    pub fn with_admin(self) -> Plan {
        Plan { has_admin: true, ..self }
    }

    /// Adds a line to one member's zoo.cfg.
    pub fn member_line(mut self, index: usize, key: &str, value: &str) -> Plan {
        self.member_lines.push((index, key.to_owned(), value.to_owned()));
        self
    }

    pub fn tick_ms(mut self, tick_ms: u32) -> Plan {
        self.tick_ms = tick_ms;
        self
    }
}

/// Addresses and namespaces of an ensemble's members.
#[derive(Clone, Debug)]
pub struct MemberHosts {
    /// The address of each member.
    pub hosts: Vec<Ipv4Addr>,
    /// The network namespace of each member, if any.
    pub namespaces: Vec<Option<String>>,
}

impl MemberHosts {
    /// Chooses loopback addresses that no other ensemble uses, so that every port is free.
    pub fn loopback(members: usize) -> MemberHosts {
        // The port serves only as a number that no other test has, in any process.
        let number = free_port();
        // Three digits each, so that texts with addresses have the same length in all ensembles.
        let [second, third] = [number / 150, number].map(|part| 100 + (part % 150) as u8);
        let host = |member: usize| Ipv4Addr::new(127, second, third, 101 + member as u8);
        MemberHosts { hosts: (0..members).map(host).collect(), namespaces: vec![None; members] }
    }
}

impl Ensemble {
    /// The `server.N` lines of a member. They are the same for all unless the plan has unreachable
    /// addresses.
    fn server_lines(&self, of: usize) -> Vec<(String, String)> {
        // ZooKeeper 3.4 cannot parse a client address in these lines.
        let has_3_4 = self.plan.has_3_4();
        let line = |(index, host): (usize, &Ipv4Addr)| {
            let role = if index >= self.plan.voters.len() { "observer" } else { "participant" };
            let is_dead = self.plan.has_unreachable_addresses && index != of;
            let dead = if is_dead {
                format!("{}:2888:3888|", self.unreachable_host(index))
            } else {
                String::new()
            };
            let clients = if has_3_4 { String::new() } else { format!(";{host}:2181") };
            let [quorum, election] = self.plan.peer_ports.get(index).unwrap_or(&[2888, 3888]);
            let value = format!("{dead}{host}:{quorum}:{election}:{role}{clients}");
            (format!("server.{}", index + 1), value)
        };
        self.site.hosts.iter().enumerate().map(line).collect()
    }

    /// An address without a server. Java uses any address that answers a ping, and may never reach
    /// a member whose first address refuses connections; nothing can be sent to a broadcast
    /// address.
    fn unreachable_host(&self, index: usize) -> Ipv4Addr {
        let has_java = self
            .plan
            .voters
            .iter()
            .chain(&self.plan.observers)
            .any(|subject| *subject != Subject::Oxkeeper);
        if has_java {
            Ipv4Addr::new(127, 255, 255, 255)
        } else {
            Ipv4Addr::new(127, 255, 254, index as u8 + 1)
        }
    }

    pub(super) fn options_of(&self, index: usize) -> Options {
        let mut lines = vec![
            ("tickTime".to_owned(), self.plan.tick_ms.to_string()),
            ("initLimit".to_owned(), self.plan.init_limit.to_string()),
            ("syncLimit".to_owned(), self.plan.sync_limit.to_string()),
            ("clientPort".to_owned(), "2181".to_owned()),
        ];
        let is_voter = index < self.plan.voters.len();
        let known = if self.plan.observers_are_shadows && is_voter {
            self.plan.voters.len()
        } else {
            usize::MAX
        };
        lines.extend(self.server_lines(index).into_iter().take(known));
        if !is_voter {
            lines.push(("peerType".to_owned(), "observer".to_owned()));
        }
        lines.extend(self.plan.options.lines.clone());
        if self.plan.has_admin {
            let host = self.site.hosts[index].to_string();
            let own = [
                ("admin.enableServer", "true"),
                ("admin.serverAddress", &host),
                ("admin.serverPort", "8080"),
            ];
            lines.extend(own.map(|(key, value)| (key.to_owned(), value.to_owned())));
        }
        let own = self.plan.member_lines.iter().filter(|(of, ..)| *of == index);
        lines.extend(own.map(|(_, key, value)| (key.clone(), value.clone())));
        Options {
            properties: self.plan.options.properties.clone(),
            environment: self.plan.options.environment.clone(),
            lines,
            host: Some(self.site.hosts[index]),
            namespace: self.site.namespaces[index].clone(),
            // Ensembles have several members, and two may run at once.
            heap_mib: self.plan.options.heap_mib.or(Some(256)),
            logs_info: true,
        }
    }
}
