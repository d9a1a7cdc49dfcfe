//! The messages between the reactors (client I/O threads) and other threads: new connections,
//! four-letter commands and their responses, SASL results, port changes and reload steps.

use crate::clients::connection::{Accepted, UnsentResponse};
use crate::clients::deadlines::ConnectionId;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::secure_port::SecurePortFailure;
use oxkeeper_monitor::four_letter::Command;
use oxkeeper_net::Queue;
use oxkeeper_replica::front::SaslStep;
use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};

/// Limit on tasks that wait for a reactor.
const MAX_TASKS: usize = 1 << 16;

/// Certificate chains of clients.
pub(crate) type Chains = Arc<HashSet<Arc<[u8]>>>;

/// A task that another thread gives to a reactor.
pub enum ReactorTask {
    /// Takes over a new connection.
    Serve(Accepted),
    /// Opens, moves or closes a client port. It is sent only to the first reactor, which owns the
    /// listeners.
    ChangePort(PortChange),
    /// Closes the connections of a port that has been removed.
    Disconnect(PortKind),
    /// Closes the TLS connections that have one of these certificate chains, from this slot on.
    CloseUntrusted { chains: Chains, first_slot: u32 },
    /// Sends the answer to a four-letter command, and closes the connection.
    Respond { connection: ConnectionId, text: Vec<u8>, unsent: UnsentResponse },
    /// Answers a client after a step of its SASL exchange.
    SaslResult(SaslStep),
    /// Performs a reload step, and reports the work that is still in progress.
    Reload(ReloadStep, Sender<PendingWork>),
}

/// One of the two client ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortKind {
    Plain,
    Secure,
}

/// What a changed `server.N` line means for a client port.
#[derive(Debug, PartialEq, Eq)]
pub enum PortChange {
    /// Opens the port, or moves it. Its connections stay.
    Move(PortKind, SocketAddr),
    /// Closes the port and its connections.
    Close(PortKind),
    /// The secure port cannot be opened or moved, so it stays as it is.
    Fail(SecurePortFailure),
}

/// The stages in which a reload pauses a reactor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReloadStep {
    /// Stops accepting connections.
    StopAccepting(TlsClients),
    /// Also stops reading, except for SASL exchanges in progress.
    Quiesce(TlsClients),
    /// Returns to normal operation.
    Resume,
}

/// What a reload does with TLS connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsClients {
    Keep,
    /// Closes each when it is idle, because the new binary cannot import it.
    Close,
}

/// The kinds of work that a reactor still has in progress, for which a reload waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct PendingWork {
    pub requests: bool,
    pub sasl_steps: bool,
    /// Four-letter commands, and the last output of other connections that are being closed.
    pub four_letter_commands: bool,
    /// TLS connections that are still served, under [`TlsClients::Close`].
    pub tls: bool,
    /// Writes of those connections that are not answered yet.
    pub tls_writes: bool,
}

impl PendingWork {
    pub fn merge(self, other: Self) -> Self {
        Self {
            requests: self.requests || other.requests,
            sasl_steps: self.sasl_steps || other.sasl_steps,
            four_letter_commands: self.four_letter_commands || other.four_letter_commands,
            tls: self.tls || other.tls,
            tls_writes: self.tls_writes || other.tls_writes,
        }
    }
}

/// The task queue of each reactor. A new task wakes its reactor.
pub type TaskQueues = Arc<[Arc<Queue<ReactorTask>>]>;

pub fn queues(reactors: &[ReactorHandle]) -> TaskQueues {
    reactors.iter().map(|reactor| Queue::new(MAX_TASKS, reactor.wakeup.clone())).collect()
}

/// A four-letter command from a connection.
#[derive(Clone, Debug)]
pub struct FourLetterRequest {
    pub reactor: usize,
    pub connection: ConnectionId,
    pub command: Command,
    /// The argument of `stmk`.
    pub mask: Option<i64>,
    /// Can be upgraded only while the connection is open. The command is cancelled otherwise.
    pub liveness_token: Weak<()>,
}
