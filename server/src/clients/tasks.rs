//! What passes between reactors and the threads that work for them.

use crate::clients::connection::{Accepted, UnsentAnswer};
use crate::clients::deadlines::ConnectionId;
use crate::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_monitor::four_letter::Command;
use oxkeeper_net::Queue;
use oxkeeper_replica::front::LoginStep;
use std::net::SocketAddr;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Weak};

/// Bound on tasks that wait for a reactor.
const MOST_TASKS: usize = 1 << 16;

/// A task that another thread gives to a reactor.
pub enum ReactorTask {
    Serve(Accepted),
    /// Moves the port for clients.
    Move(SocketAddr),
    /// Sends the answer to a four-letter word, and ends the connection.
    Answer {
        connection: ConnectionId,
        text: Vec<u8>,
        unsent: UnsentAnswer,
    },
    /// Answers a client after a step of its SASL exchange.
    Login(LoginStep),
    /// Takes a step of a reload, and reports what is still under way.
    Reload(ReloadStep, Sender<Unfinished>),
}

/// How far the clients of a reactor are held up for a reload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReloadStep {
    /// No connection is accepted, and those with TLS are ended when they are idle.
    Settle,
    /// Nothing is read either, except for logins.
    Quiesce,
    /// Not at all.
    Resume,
}

/// What a reload waits for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Unfinished {
    pub requests: bool,
    pub logins: bool,
    /// Four-letter words, and the last output of other connections that are being ended.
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
    reactors.iter().map(|reactor| Queue::new(MOST_TASKS, reactor.wakeup.clone())).collect()
}

/// A four-letter word from a connection.
#[derive(Clone, Debug)]
pub struct Question {
    pub reactor: usize,
    pub connection: ConnectionId,
    pub command: Command,
    /// The argument of `stmk`.
    pub mask: Option<i64>,
    /// Expires with the connection.
    pub alive: Weak<()>,
}
