//! Keeps the client ports in step with this server's `server.N` line.
//!
//! Resolving a host and loading a key store can block, so a thread of its own does both and then
//! asks the first reactor to change the port. A TLS port that cannot be served never stops the
//! server: it is recorded in [`crate::dispatch::secure_port`], and tried again.
//!
//! In this file, a *line* is that `server.N` line of the ensemble's configuration. It can name a
//! plaintext and a TLS client port, and a reconfiguration can change both.
//!
//! With a TLS port in a `server.N` line, Oxkeeper differs from ZooKeeper 3.10.0 as follows:
//!
//! | case | ZooKeeper | Oxkeeper |
//! |---|---|---|
//! | `secureClientPort` differs from the line | exits at startup; after a reconfiguration, the line applies | the option applies, with a warning |
//! | `secureClientPort` equals a line's port that has an address | listens on that address | listens on `secureClientPortAddress`, or else on all addresses with a warning |
//! | `secureClientPort` after a reconfiguration | removed from `zoo.cfg` | stays |
//! | the first such line in a `reconfig` | accepted | needs a finished migration, or `oxkeeper.compatibleWith=3.10` |
//! | a reconfiguration adds the port | serves after the next election | serves at once |
//! | the new port is taken | closes the old port, and does not retry | keeps the old port, warns and retries |
//! | a line loses both client ports | closes both, judging by its source | keeps the plaintext port, as 3.9 does |
//! | a fourth field, as in `;2181;2281;5` | accepted | rejected |

use crate::clients::tasks::{PortChange, PortKind, ReactorTask, TaskQueues};
use crate::dispatch::secure_port::SecurePortFailure;
use crate::dispatch::services::Services;
use log::{error, warn};
use oxkeeper_config::{EnsembleConfig, Failure, ServerConfig};
use oxkeeper_server_peers::socket::names;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_zab::{HostPort, Member, MemberAddress};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

/// Pause between attempts to load the certificates and resolve the host of the TLS port.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// Starts the thread if the ports can change. Send it this server's line whenever a
/// configuration becomes active; the queue is unbounded, with one entry per reconfiguration.
///
/// The thread exits when all senders are dropped. It is not joined, so that a shutdown does not
/// wait for a name server.
///
/// # Errors
/// The thread cannot be created.
pub fn start(
    services: &Services,
    tasks: &TaskQueues,
    context: &Arc<ClientContext>,
) -> Result<Sender<Member>, Failure> {
    let (sender, lines) = mpsc::channel();
    let is_secure_pending = services.secure_port.failure().is_some();
    if services.config.ensemble.is_none() && !is_secure_pending {
        return Ok(sender);
    }

    let ports = LinePorts::new(services.config.clone(), context.clone(), is_secure_pending);
    let tasks = tasks.clone();
    thread::Builder::new()
        .name("ClientPorts".to_owned())
        .spawn(move || ports.run(&lines, &tasks))
        .map_err(Failure::with_context("cannot start the thread for the client ports"))?;
    Ok(sender)
}

/// Loads the certificates for the TLS port that this server's line has at startup, and returns the
/// address to bind. Returns `None` if there is no such port.
pub fn prepare_configured_port(
    config: &ServerConfig,
    context: &ClientContext,
) -> Option<Result<SocketAddr, SecurePortFailure>> {
    let wanted = config.security.secure_line_address.as_ref()?;
    Some(prepare(config, context, wanted, configured_peer_addresses(config)))
}

/// Returns the address of the TLS port in this server's line at startup, if its host resolves.
pub fn configured_address(config: &ServerConfig) -> Option<SocketAddr> {
    resolve(config.security.secure_line_address.as_ref()?).ok()
}

struct LinePorts {
    config: ServerConfig,
    context: Arc<ClientContext>,
    /// Whether the plaintext port came from a line, so that a later line can remove it.
    is_plain_from_line: bool,
    /// The TLS port in the latest line, if it has one.
    secure: Option<HostPort>,
    /// Whether `secure` has yet to be passed to the reactor.
    is_secure_pending: bool,
    /// This server's quorum and election addresses in the latest line. The TLS port must not take
    /// one of them.
    peer_addresses: Vec<MemberAddress>,
}

impl LinePorts {
    fn new(config: ServerConfig, context: Arc<ClientContext>, is_secure_pending: bool) -> Self {
        let own = config.ensemble.as_ref().and_then(EnsembleConfig::own_line);
        let secure = own.and_then(|own| own.secure_client.clone());
        Self {
            is_plain_from_line: own.is_some_and(|own| own.client.is_some()),
            secure: secure.or_else(|| config.security.secure_line_address.clone()),
            is_secure_pending,
            peer_addresses: configured_peer_addresses(&config).to_vec(),
            config,
            context,
        }
    }

    fn run(mut self, lines: &Receiver<Member>, tasks: &TaskQueues) {
        let submit = |change: Option<PortChange>| {
            if let Some(change) = change
                && tasks[0].push(ReactorTask::ChangePort(change)).is_err()
            {
                error!("Cannot change a client port: the client I/O thread is overloaded");
            }
        };

        loop {
            let timeout = if self.is_secure_pending { RETRY_PAUSE } else { Duration::MAX };
            match lines.recv_timeout(timeout) {
                Ok(line) => {
                    submit(self.update_plain(&line));
                    submit(self.update_secure(line));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            submit(self.open_pending());
        }
    }

    fn update_plain(&mut self, line: &Member) -> Option<PortChange> {
        let Some(client) = &line.client else {
            // Close the plaintext port only if an earlier line configured it and the new line has a
            // TLS port instead. A line without any client port leaves it open, as in ZooKeeper 3.9.
            let is_removed = self.is_plain_from_line && line.secure_client.is_some();
            self.is_plain_from_line &= !is_removed;
            return is_removed.then_some(PortChange::Close(PortKind::Plain));
        };

        self.is_plain_from_line = true;
        match resolve(client) {
            Ok(address) => Some(PortChange::Move(PortKind::Plain, address)),
            Err(reason) => {
                error!("Cannot move the client port: {reason}");
                None
            }
        }
    }

    /// Records the line's TLS port for [`Self::open_pending`], or closes a removed one.
    fn update_secure(&mut self, line: Member) -> Option<PortChange> {
        self.peer_addresses = line.addresses;
        if line.secure_client == self.secure {
            return None;
        }
        self.secure = line.secure_client;

        if let Some(option) = self.config.security.secure_client_address {
            if let Some(ignored) = self.secure.as_ref().filter(|it| it.port != option.port()) {
                warn!(
                    "secureClientPort={} overrides the TLS port {} in this server's server.N line, \
                     and ZooKeeper 3.10 does not start with both: remove one of them",
                    option.port(),
                    ignored.port
                );
            }
            return None;
        }

        self.is_secure_pending = self.secure.is_some();
        self.secure.is_none().then_some(PortChange::Close(PortKind::Secure))
    }

    /// Prepares the TLS port if it is still to be opened, and returns the change for the reactor.
    /// After a failure the port stays pending, so that it is tried again.
    fn open_pending(&mut self) -> Option<PortChange> {
        let wanted = self.secure.as_ref().filter(|_| self.is_secure_pending)?;
        match prepare(&self.config, &self.context, wanted, &self.peer_addresses) {
            Ok(address) => {
                // If the bind fails, the reactor retries it, so this thread has nothing more to do.
                self.is_secure_pending = false;
                Some(PortChange::Move(PortKind::Secure, address))
            }
            Err(failure) => Some(PortChange::Fail(failure)),
        }
    }
}

fn configured_peer_addresses(config: &ServerConfig) -> &[MemberAddress] {
    let own = config.ensemble.as_ref().and_then(EnsembleConfig::own_line);
    own.map_or(&[], |own| &own.addresses)
}

/// Loads the certificates for the TLS port `wanted`, and returns the address to bind.
fn prepare(
    config: &ServerConfig,
    context: &ClientContext,
    wanted: &HostPort,
    peer_addresses: &[MemberAddress],
) -> Result<SocketAddr, SecurePortFailure> {
    let failure = |reason: String| SecurePortFailure { port: wanted.port, reason };
    if let Some(reason) = &config.security.secure_line_refusal {
        return Err(failure(reason.clone()));
    }
    context.load(config).map_err(|error| failure(error.message))?;

    let address = resolve(wanted).map_err(failure)?;
    if is_peer_port(config, address, peer_addresses) {
        return Err(failure("this server needs that port for the other members".to_owned()));
    }
    Ok(address)
}

/// Whether a listener at `address` would block this server's quorum, election or observer master
/// port. Those ports are bound later, or only in some roles, so binding `address` would not reveal
/// the conflict.
fn is_peer_port(config: &ServerConfig, address: SocketAddr, own: &[MemberAddress]) -> bool {
    let Some(ensemble) = &config.ensemble else { return false };
    let options = &ensemble.options;
    let overlaps = |ip: IpAddr| {
        options.quorum_listen_on_all_ips
            || ip.is_unspecified()
            || address.ip().is_unspecified()
            || ip == address.ip()
    };

    let mut ports = own.iter().flat_map(|own| [own.quorum(), own.election()]);
    options.observer_master_port == Some(address.port())
        || ports.any(|own| {
            own.port == address.port() && resolve(&own).is_ok_and(|own| overlaps(own.ip()))
        })
}

fn resolve(address: &HostPort) -> Result<SocketAddr, String> {
    let found = names::look_up(&address.host, address.port).unwrap_or_default();
    oxkeeper_net::listen_address(&found)
        .ok_or_else(|| format!("cannot resolve host {}", address.host))
}
