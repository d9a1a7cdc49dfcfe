//! The queue of outputs. Replies and watch events are not in it: [`Client::poll`] reads them from
//! the received bytes.

use super::Client;
use crate::operation::Pending;
use crate::{Completion, Level, LogEvent, Output, SessionEvent, State, WatcherId};
use core::net::SocketAddr;
use oxkeeper_proto::{ErrorCode, OpCode};
use std::collections::VecDeque;

/// An output that is to be polled. The variants are those of [`Output`], without what it borrows.
#[derive(Debug)]
pub(super) enum QueuedOutput {
    Resolve,
    Connect(SocketAddr),
    StartTls(SocketAddr),
    Disconnect,
    Probe(SocketAddr),
    SaslStart(SocketAddr),
    SaslToken(Vec<u8>),
    Session(State),
    /// Requests that fail without a reply; never empty.
    Failed {
        requests: VecDeque<Pending>,
        error: ErrorCode,
    },
    /// The outcome of an `addauth`.
    AuthDone {
        tag: u64,
        error: ErrorCode,
    },
    Closed,
    Log(Level, LogEvent, String),
}

/// The queue, and memory that outputs borrow.
#[derive(Debug, Default)]
pub(super) struct Outputs {
    queue: VecDeque<QueuedOutput>,
    /// Watchers of the event that was polled last.
    pub watchers: Vec<WatcherId>,
    /// SASL token that was polled last.
    token: Vec<u8>,
}

impl Outputs {
    pub(super) fn push(&mut self, output: QueuedOutput) {
        self.queue.push_back(output);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Frees unused memory.
    pub(super) fn release(&mut self) {
        self.queue.shrink_to_fit();
    }

    /// If the next output is a group of failed requests, removes and returns the first of them.
    fn take_failed(&mut self) -> Option<(Pending, ErrorCode)> {
        let Some(QueuedOutput::Failed { requests, error }) = self.queue.front_mut() else {
            return None;
        };
        let error = *error;
        let pending = requests.pop_front()?;
        if requests.is_empty() {
            self.queue.pop_front();
        }
        Some((pending, error))
    }
}

impl Client {
    /// Takes the next output from the queue.
    pub(super) fn poll_queue(&mut self) -> Option<Output<'_>> {
        if let Some((pending, error)) = self.outputs.take_failed() {
            let completion = without_reply(pending.tag, pending.op, pending.xid, error);
            return Some(Output::Completed(completion));
        }

        Some(match self.outputs.queue.pop_front()? {
            QueuedOutput::Resolve => Output::Resolve(&self.options.hosts),
            QueuedOutput::Connect(address) => Output::Connect(address),
            QueuedOutput::StartTls(address) => Output::StartTls(address),
            QueuedOutput::Disconnect => Output::Disconnect,
            QueuedOutput::Probe(address) => Output::Probe(address),
            QueuedOutput::SaslStart(address) => Output::SaslStart(address),
            QueuedOutput::SaslToken(token) => {
                self.outputs.token = token;
                Output::SaslToken(&self.outputs.token)
            }
            QueuedOutput::Session(state) => {
                self.watches.all(self.options.default_watcher, &mut self.outputs.watchers);
                Output::Session(SessionEvent {
                    state,
                    watchers: &self.outputs.watchers,
                    session: self.session.id,
                    password: &self.session.password,
                })
            }
            QueuedOutput::Failed { .. } => unreachable!("failed requests were taken above"),
            QueuedOutput::AuthDone { tag, error } => {
                Output::Completed(without_reply(tag, OpCode::AUTH, 0, error))
            }
            QueuedOutput::Closed => Output::Closed,
            QueuedOutput::Log(level, event, text) => Output::Log(level, event, text),
        })
    }
}

/// Returns the completion of a request that ends without a reply.
fn without_reply(tag: u64, op: OpCode, xid: i32, error: ErrorCode) -> Completion<'static> {
    Completion { tag, op, xid, error, zxid: -1, body: &[] }
}
