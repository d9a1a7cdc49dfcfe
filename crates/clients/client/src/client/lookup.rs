//! Schedules DNS resolution of the server names: before each round of connection attempts, and
//! periodically while connected.

use super::{Client, NEVER_MS, Phase, QueuedOutput};
use crate::servers::Update;
use crate::{HostPort, Level, LogEvent};
use core::net::{IpAddr, SocketAddr};
use oxkeeper_proto::ErrorCode;

/// The pending DNS lookups, which the caller performs, and the results of earlier ones.
#[derive(Debug)]
pub(super) struct HostLookup {
    /// Whether names are looked up before the next attempt.
    pub is_due: bool,
    last_lookup_ms: u64,
    /// The number of pending lookups. Only the answer to the newest one is used.
    unanswered: u32,
    /// How many of the pending lookups are for a host list that has been replaced since.
    outdated: u32,
    /// Each host with the addresses to which it last resolved.
    known: Vec<(HostPort, Vec<SocketAddr>)>,
    /// The last addresses of names that fail while others resolve. Such a server may be gone, as a
    /// deleted pod is, and its address may drop all packets.
    pub stale: Vec<SocketAddr>,
}

/// Whether the result of a lookup still counts.
enum Answer {
    /// It belongs to the last lookup.
    Current,
    /// The answer to a later lookup will come.
    Superseded,
    /// It concerns hosts that have been replaced, and no other lookup is pending.
    Outdated,
}

impl HostLookup {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            is_due: true,
            last_lookup_ms: now_ms,
            unanswered: 0,
            outdated: 0,
            known: Vec::new(),
            stale: Vec::new(),
        }
    }

    /// Records one list of addresses for each host, and returns the addresses to use. A host
    /// without any keeps its last ones: a DNS outage says nothing about the server.
    fn merge(&mut self, hosts: &[HostPort], found: Vec<Vec<SocketAddr>>) -> Vec<SocketAddr> {
        let before = std::mem::take(&mut self.known);
        let fresh = found.concat();
        let mut found = found.into_iter();

        for host in hosts {
            let last = || {
                let (_, last) = before.iter().find(|(known, _)| known == host)?;
                // Drop an old address that now belongs to another host, so that TLS and Kerberos
                // verify the server under that host's name.
                Some(last.iter().copied().filter(|address| !fresh.contains(address)).collect())
            };
            let addresses = found.next().filter(|addresses| !addresses.is_empty()).or_else(last);
            self.known.push((host.clone(), addresses.unwrap_or_default()));
        }

        let known = self.known.iter().flat_map(|(_, addresses)| addresses.iter().copied());
        let is_stale = |address: &SocketAddr| !fresh.is_empty() && !fresh.contains(address);
        self.stale = known.clone().filter(is_stale).collect();
        known.chain(found.flatten()).collect()
    }

    /// Records a new connection: restarts the interval of the periodic lookup, and requests a
    /// lookup for when this connection is lost.
    pub(super) fn connected(&mut self, now_ms: u64) {
        self.last_lookup_ms = now_ms;
        self.is_due = true;
    }

    /// Marks the pending lookups as being about hosts that have been replaced.
    fn outdate(&mut self) {
        self.outdated = self.unanswered;
    }

    fn take_answer(&mut self) -> Answer {
        self.unanswered = self.unanswered.saturating_sub(1);
        if self.outdated > 0 {
            self.outdated -= 1;
            return if self.unanswered == 0 { Answer::Outdated } else { Answer::Superseded };
        }
        if self.unanswered == 0 { Answer::Current } else { Answer::Superseded }
    }
}

impl Client {
    /// Replaces the servers. Once their names are resolved, the client may move to another one, so
    /// that the load stays even.
    pub fn set_servers(&mut self, now_ms: u64, hosts: Vec<HostPort>) {
        self.advance_time(now_ms);
        self.options.hosts = hosts;

        match literal_addresses(&self.options.hosts) {
            Some(addresses) => {
                self.lookup.outdate();
                self.lookup.known.clear();
                self.lookup.stale.clear();
                self.apply_addresses(addresses);
            }
            None if self.phase == Phase::Over => {}
            None => self.look_up_hosts(),
        }
    }

    /// Replaces the servers by others whose addresses are known: one list for each host.
    pub fn set_resolved_servers(
        &mut self,
        now_ms: u64,
        hosts: Vec<HostPort>,
        addresses: Vec<Vec<SocketAddr>>,
    ) {
        self.advance_time(now_ms);
        self.options.hosts = hosts;
        self.lookup.outdate();
        let addresses = self.lookup.merge(&self.options.hosts, addresses);
        self.apply_addresses(addresses);
    }

    /// Tries all addresses of this family first, also if the servers are shuffled. After a
    /// connection, its family comes first.
    pub fn prefer_family(&mut self, family: crate::AddressFamily) {
        self.servers.prefer_family(family);
    }

    /// Returns the host of an address as the user has named it, which certificates and Kerberos
    /// tickets are for.
    pub fn host_of(&self, address: SocketAddr) -> String {
        let known = self.lookup.known.iter().rfind(|(_, addresses)| addresses.contains(&address));
        known.map_or_else(|| address.ip().to_string(), |(host, _)| host.host.clone())
    }

    /// Makes sure that there are addresses to connect to. Returns false while names are being
    /// looked up.
    pub(super) fn prepare_addresses(&mut self) -> bool {
        if !self.lookup.is_due {
            return true;
        }

        if let Some(addresses) = literal_addresses(&self.options.hosts) {
            self.lookup.is_due = false;
            self.servers.update(addresses);
            return true;
        }

        if self.lookup.unanswered == 0 {
            self.look_up_hosts();
        }

        // Detecting a silent server takes two thirds of the session timeout, so only one third is
        // left to reconnect. If addresses are known, wait for the resolver only for the short
        // back-off time. That time counts from the start of the lookup, so a hanging resolver
        // delays only one attempt.
        let until_ms = if self.servers.is_empty() {
            NEVER_MS
        } else {
            self.now_ms.max(self.lookup.last_lookup_ms + self.session.retry_backoff_ms())
        };
        self.phase = Phase::Resolving { until_ms };
        false
    }

    pub(super) fn look_up_hosts(&mut self) {
        self.lookup.last_lookup_ms = self.now_ms;
        self.lookup.unanswered += 1;
        self.outputs.push(QueuedOutput::Resolve);
    }

    /// Returns when names are looked up again while connected.
    pub(super) fn next_lookup_ms(&self) -> Option<u64> {
        let delay_ms = u64::try_from(self.options.resolution_delay_ms).ok()?;
        if self.lookup.unanswered > 0
            || self.options.hosts.iter().all(|host| literal_address(host).is_some())
        {
            return None;
        }
        Some(self.lookup.last_lookup_ms + delay_ms.max(self.session.ping_interval_ms()).max(1))
    }

    pub(super) fn hosts_resolved(&mut self, addresses: Vec<Vec<SocketAddr>>) {
        let is_waiting = matches!(self.phase, Phase::Resolving { .. });
        match self.lookup.take_answer() {
            Answer::Current => {}
            Answer::Outdated if is_waiting => return self.look_up_hosts(),
            Answer::Outdated | Answer::Superseded => return,
        }

        for (host, addresses) in self.options.hosts.iter().zip(&addresses) {
            if addresses.is_empty() {
                let text = format!("could not resolve {host}");
                self.outputs.push(QueuedOutput::Log(Level::Warn, LogEvent::HostUnresolved, text));
            }
        }

        let addresses = self.lookup.merge(&self.options.hosts, addresses);
        if !addresses.is_empty() || self.options.hosts.is_empty() {
            self.apply_addresses(addresses);
        } else if is_waiting {
            // The known addresses stay in use.
            self.connect_next();
        }
    }

    /// Installs a new address list, and moves to another server if rebalancing requires it.
    fn apply_addresses(&mut self, addresses: Vec<SocketAddr>) {
        self.lookup.is_due = false;
        let update = self.servers.update(addresses);
        self.servers.postpone(&self.lookup.stale);

        match self.phase {
            Phase::Resolving { .. } => self.connect_next(),
            Phase::Connecting
            | Phase::Tls
            | Phase::Handshake
            | Phase::Sasl { .. }
            | Phase::Open
                if update == Update::Move && self.closing.is_none() =>
            {
                self.move_to_another_server();
            }
            Phase::Open => self.lookup.is_due = true,
            Phase::Waiting { .. } => self.cancel_backoff(),
            Phase::Connecting
            | Phase::Tls
            | Phase::Handshake
            | Phase::Sasl { .. }
            | Phase::Over => {}
        }
    }

    /// Leaves the current server for another one of the new list.
    ///
    /// As in the C client, a successful move causes no `Connecting` event, only the next
    /// `Connected`. If the move is slow, `Connecting` is sent at the old connection's read
    /// deadline. The watchers would learn of a silent server at that time too, which is before the
    /// session can expire.
    fn move_to_another_server(&mut self) {
        if self.phase == Phase::Open {
            self.deadlines.begin_rebalance(self.read_deadline_ms());
        }

        self.drop_link();
        self.fail_all(ErrorCode::CONNECTION_LOSS);
        self.state = crate::State::NotConnected;
        self.phase = Phase::Waiting { until_ms: self.now_ms };
    }
}

/// Returns the address of a host that is an IP literal.
fn literal_address(host: &HostPort) -> Option<SocketAddr> {
    let address: IpAddr = host.host.parse().ok()?;
    Some(SocketAddr::new(address, host.port))
}

/// Returns the addresses of all hosts; `None` if one of them is a name.
fn literal_addresses(hosts: &[HostPort]) -> Option<Vec<SocketAddr>> {
    hosts.iter().map(literal_address).collect()
}
