//! Keeps a Kerberos ticket for each other member, so that a failover does not wait for the KDC.
//!
//! One thread schedules the renewals. Each fetch runs on its own thread, without a lock, because a
//! hung KDC delays every request.
//!
//! The *granting* ticket is the ticket-granting ticket (TGT), with which the service tickets for
//! the members are fetched.

use super::renewal::{Held, Renewal};
use super::ticket_versions::TicketVersions;
use crate::system::clock::now_ms;
use crate::system::locks::unpoisoned;
use log::info;
use oxkeeper_kerberos::{GrantingTicket, Initiator, KerberosError, ServiceName, ServiceTicket};
use oxkeeper_monitor::health::KerberosProblem;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::thread::{self, Builder, Thread};
use std::time::Duration;

/// In a service principal, this placeholder stands for the host of the server that is dialled.
pub const ANY_HOST: &str = "_HOST";

/// How often the scheduler looks for renewals that are due.
const TICK: Duration = Duration::from_millis(500);
/// A member that connects causes all tickets to be renewed, because it may have restarted with a
/// new key. That happens at most once in this interval.
const RECONNECT_INTERVAL_MS: u64 = 10_000;
/// A failed fetch of a service ticket causes a new TGT to be fetched, because the KDC may no longer
/// accept the old one. That happens at most once in this interval.
const RELOGIN_INTERVAL_MS: u64 = 60_000;

/// `quorum.auth.kerberos.servicePrincipal`: the principal of the other members.
pub struct ServicePrincipal {
    service: String,
    host: String,
    realm: Option<String>,
}

impl ServicePrincipal {
    pub fn parse(text: &str) -> Option<Self> {
        let (name, realm) = text.split_once('@').unzip();
        let (service, host) = name.unwrap_or(text).split_once('/')?;
        let is_simple = |part: &str| !part.contains(['/', '@']);
        (!service.is_empty() && is_simple(host) && realm.is_none_or(is_simple)).then(|| Self {
            service: service.to_owned(),
            host: host.to_owned(),
            realm: realm.map(str::to_owned),
        })
    }

    /// Returns the second component of the principal of the member on a host.
    fn instance(&self, host: &str) -> String {
        if self.host == ANY_HOST { host.to_lowercase() } else { self.host.clone() }
    }

    fn name(&self, instance: &str) -> ServiceName {
        match &self.realm {
            Some(realm) => ServiceName::principal(&format!("{}/{instance}@{realm}", self.service)),
            None => ServiceName::on_host(&self.service, instance),
        }
    }
}

pub struct PeerTickets {
    initiator: Initiator,
    target: ServicePrincipal,
    renewals: Mutex<Renewals>,
    scheduler: OnceLock<Thread>,
}

#[derive(Default)]
struct Renewals {
    granting: Renewal<GrantingTicket>,
    /// By [`ServicePrincipal::instance`]. Only members have an entry.
    peers: BTreeMap<String, Peer>,
}

#[derive(Default)]
struct Peer {
    /// Schedules the fetches. It holds no ticket itself, because the tickets are in `tickets`.
    renewal: Renewal<()>,
    tickets: TicketVersions<ServiceTicket>,
}

impl PeerTickets {
    pub fn new(initiator: Initiator, target: ServicePrincipal) -> Arc<Self> {
        Arc::new(Self { initiator, target, renewals: Mutex::default(), scheduler: OnceLock::new() })
    }

    /// Starts the background renewal unless it runs. It ends when the tickets are dropped.
    pub(crate) fn start(self: &Arc<Self>) -> io::Result<()> {
        if self.scheduler.get().is_some() {
            return Ok(());
        }

        let tickets = Arc::downgrade(self);
        let scheduler = Builder::new().name("TicketRenewal".to_owned()).spawn(move || {
            while let Some(tickets) = tickets.upgrade() {
                tickets.start_due_fetches();
                drop(tickets);
                thread::park_timeout(TICK);
            }
        })?;
        self.scheduler.get_or_init(|| scheduler.thread().clone());
        Ok(())
    }

    /// Sets the hosts of the other members.
    pub fn set_hosts<'a>(&self, hosts: impl Iterator<Item = &'a str>) {
        let instances: BTreeSet<String> = hosts.map(|host| self.target.instance(host)).collect();
        self.update(|renewals| {
            renewals.peers.retain(|instance, _| instances.contains(instance));
            for instance in instances {
                renewals.peers.entry(instance).or_default();
            }
        });
    }

    /// Returns a ticket for the member on a host. Waits for the KDC only without a valid one.
    pub fn ticket(&self, host: &str) -> Result<ServiceTicket, KerberosError> {
        let instance = self.target.instance(host);
        if let Some(peer) = self.lock().peers.get(&instance)
            && let Some(ticket) = peer.tickets.choose(host, now_ms())
        {
            return Ok(ticket.clone());
        }

        let held = self.lock().granting.ticket(now_ms()).cloned();
        let granting = held.map_or_else(|| self.initiator.fetch_granting_ticket(), Ok);
        granting.map_err(|error| error.cause)?.fetch(self.target.name(&instance))
    }

    /// Handles a ticket that the member on this host has rejected. Its key may be older or newer,
    /// so this both switches to another held ticket and fetches a new one.
    pub fn on_rejected(&self, host: &str, key_version: u32) {
        self.update(|renewals| {
            if let Some(peer) = renewals.peers.get_mut(&self.target.instance(host)) {
                peer.tickets.on_rejected(host, key_version);
                peer.renewal.request();
            }
        });
    }

    /// Renews all tickets when a member has connected, because members are often restarted for a
    /// key rotation. Otherwise a stale ticket would be found only by the next failover, which would
    /// then need the KDC. It is enough to request a new TGT, since the service tickets are renewed
    /// after it.
    pub fn on_peer_connected(&self) {
        self.update(|it| it.granting.request_if_older(RECONNECT_INTERVAL_MS, now_ms()));
    }

    /// Replaces all tickets, which also shows whether the KDC accepts the new files.
    pub(crate) fn on_files_changed(&self) {
        self.update(|renewals| renewals.granting.request());
    }

    /// Returns the renewals that are overdue.
    pub(crate) fn problems(&self) -> Vec<KerberosProblem> {
        let renewals = self.lock();
        let now_ms = now_ms();
        if renewals.peers.is_empty() {
            return Vec::new();
        }
        if let Some(cause) = renewals.granting.problem(now_ms) {
            return vec![KerberosProblem::ticket("krbtgt", cause)];
        }

        let problems = renewals.peers.iter().filter_map(|(instance, peer)| {
            let cause = peer.renewal.problem(now_ms)?;
            Some(KerberosProblem::ticket(&format!("{}/{instance}", self.target.service), cause))
        });
        problems.collect()
    }

    fn start_due_fetches(self: &Arc<Self>) {
        let mut renewals = self.lock();
        let now_ms = now_ms();
        if !renewals.peers.is_empty() && renewals.granting.is_due(now_ms) {
            let tickets = self.clone();
            spawn_fetch(&mut renewals.granting, now_ms, move || tickets.fetch_granting(now_ms));
        }

        let Some(granting) = renewals.granting.ticket(now_ms).cloned() else { return };
        let due = renewals.peers.iter_mut().filter(|(_, peer)| peer.renewal.is_due(now_ms));
        for (instance, Peer { renewal, .. }) in due {
            let tickets = self.clone();
            let granting = granting.clone();
            let instance = instance.clone();
            spawn_fetch(renewal, now_ms, move || tickets.fetch_peer(&granting, &instance, now_ms));
        }
    }

    fn fetch_granting(&self, started_ms: u64) {
        let fetched = self.initiator.fetch_granting_ticket();
        let fetched = fetched.map(|it| (it.clone(), it.lifetime_s));
        self.update(|renewals| {
            // A service ticket expires no later than the TGT that was used to fetch it. So renew
            // all service tickets with the new TGT.
            if fetched.is_ok() {
                for peer in renewals.peers.values_mut() {
                    peer.renewal.request();
                }
            }
            renewals.granting.finish(fetched, started_ms, now_ms());
        });
    }

    fn fetch_peer(&self, granting: &GrantingTicket, instance: &str, started_ms: u64) {
        let fetched = granting.fetch(self.target.name(instance));
        self.update(|renewals| {
            // The KDC may no longer accept the TGT.
            if fetched.is_err() {
                renewals.granting.request_if_older(RELOGIN_INTERVAL_MS, now_ms());
            }

            let Some(peer) = renewals.peers.get_mut(instance) else { return };
            if let Ok(ticket) = &fetched {
                if !peer.tickets.contains(ticket.key_version) {
                    info!(
                        "Obtained a Kerberos ticket for {}/{instance} with key version {}",
                        self.target.service, ticket.key_version
                    );
                }
                let held = Held::new(ticket.clone(), ticket.lifetime_s, started_ms, now_ms());
                peer.tickets.insert(ticket.key_version, held, now_ms());
            }
            let outcome = fetched.map(|ticket| ((), ticket.lifetime_s)).map_err(Into::into);
            peer.renewal.finish(outcome, started_ms, now_ms());
        });
    }

    /// Makes a change and wakes the scheduler.
    fn update(&self, change: impl FnOnce(&mut Renewals)) {
        change(&mut self.lock());
        if let Some(scheduler) = self.scheduler.get() {
            scheduler.unpark();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Renewals> {
        unpoisoned(self.renewals.lock())
    }
}

fn spawn_fetch<T>(renewal: &mut Renewal<T>, now_ms: u64, fetch: impl FnOnce() + Send + 'static) {
    renewal.start(now_ms);
    if let Err(error) = Builder::new().name("TicketFetch".to_owned()).spawn(fetch) {
        let error = KerberosError::Library(format!("cannot start a thread: {error}"));
        renewal.finish(Err(error.into()), now_ms, now_ms);
    }
}

/// Returns an error's text for a message that already mentions Kerberos.
pub(super) fn cause(error: KerberosError) -> String {
    match error {
        KerberosError::Library(text) => text,
        other => other.to_string(),
    }
}
