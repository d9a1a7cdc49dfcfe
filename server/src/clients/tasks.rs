//! The messages between the reactors (client I/O threads) and other threads: new connections,
//! four-letter commands and their responses, SASL results and reload steps.

use crate::clients::connection::{Accepted, UnsentAnswer};
use crate::clients::deadlines::ConnectionId;
use crate::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_monitor::four_letter::Command;
use oxkeeper_net::Queue;
use oxkeeper_replica::front::SaslStep;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};

/// Limit on tasks that wait for a reactor.
const MAX_TASKS: usize = 1 << 16;

/// A task that another thread gives to a reactor.
pub enum ReactorTask {
    Serve(Accepted),
    /// Moves the client port.
    Move(SocketAddr),
    /// Sends the answer to a four-letter command, and ends the connection.
    Answer {
        connection: ConnectionId,
        text: Vec<u8>,
        unsent: UnsentAnswer,
    },
    /// Answers a client after a step of its SASL exchange.
    Login(SaslStep),
    /// Performs a reload step, and reports the work that is still in progress.
    Reload(ReloadStep, Sender<Unfinished>),
}

/// The stages in which a reload pauses a reactor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReloadStep {
    /// Stops accepting connections, and closes TLS connections when they are idle.
    Settle,
    /// Also stops reading, except for SASL exchanges in progress.
    Quiesce,
    /// Returns to normal operation.
    Resume,
}

/// What a reload waits for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unfinished {
    pub requests: bool,
    pub logins: bool,
    /// Four-letter commands, and the last output of other connections that are being ended.
    pub words: bool,
    /// Connections with TLS that are still served.
    pub tls: bool,
}

impl Unfinished {
    pub fn and(self, other: Self) -> Self {
        Self {
            requests: self.requests || other.requests,
            logins: self.logins || other.logins,
            words: self.words || other.words,
            tls: self.tls || other.tls,
        }
    }
}

/// The queue of tasks of each reactor. A new task wakes its reactor.
pub type Tasks = Arc<[Arc<Queue<ReactorTask>>]>;

pub fn queues(reactors: &[ReactorHandle]) -> Tasks {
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
    /// Expires with the connection.
    pub alive: Weak<()>,
}
