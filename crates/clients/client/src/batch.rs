//! Batches replies and watch events for delivery to another thread, without an allocation for each.

use crate::{
    Completion, Output, Password, SessionEvent, State, WatchEvent, WatcherId, clear_or_free,
};
use oxkeeper_proto::{ErrorCode, OpCode, SessionId};
use std::ops::Range;

/// Deliveries in order. To keep them, take the batch with `std::mem::take`; to save allocations,
/// [`Batch::clear`] and reuse it.
#[derive(Debug, Default)]
pub struct Batch {
    entries: Vec<Entry>,
    /// The bodies and paths of all entries, which refer to them by ranges.
    bytes: Vec<u8>,
    /// The watchers of all entries, which refer to them by ranges.
    watchers: Vec<WatcherId>,
}

/// A stored [`Delivery`], with ranges into the batch's buffers instead of slices.
#[derive(Debug)]
enum Entry {
    Completed { tag: u64, op: OpCode, xid: i32, error: ErrorCode, zxid: i64, body: Range<usize> },
    Large(Box<LargeReply>),
    Watch { kind: i32, state: i32, path: Range<usize>, zxid: i64, watchers: Range<usize> },
    Session { state: State, watchers: Range<usize>, session: SessionId, password: Box<Password> },
    Closed,
}

/// A completion whose body stays in the buffer that received it.
#[derive(Debug)]
struct LargeReply {
    completion: Completion<'static>,
    buffer: Vec<u8>,
    body_start: usize,
}

/// A completion or an event for the user of a client.
#[derive(Clone, Copy, Debug)]
pub enum Delivery<'a> {
    /// A request has got its reply, or has failed without one.
    Completed(Completion<'a>),
    /// A watched znode has changed.
    Watch(WatchEvent<'a>),
    /// The session has changed its state.
    Session(SessionEvent<'a>),
    /// The client is closed. This is the last delivery.
    Closed,
}

impl Batch {
    /// Returns the deliveries in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Delivery<'_>> {
        self.entries.iter().map(|entry| self.delivery(entry))
    }

    /// Returns the delivery at this position.
    pub fn get(&self, index: usize) -> Option<Delivery<'_>> {
        self.entries.get(index).map(|entry| self.delivery(entry))
    }

    #[inline]
    fn delivery<'a>(&'a self, entry: &'a Entry) -> Delivery<'a> {
        match entry {
            Entry::Completed { tag, op, xid, error, zxid, body } => {
                Delivery::Completed(Completion {
                    tag: *tag,
                    op: *op,
                    xid: *xid,
                    error: *error,
                    zxid: *zxid,
                    body: &self.bytes[body.clone()],
                })
            }
            Entry::Large(reply) => {
                let body = &reply.buffer[reply.body_start..];
                Delivery::Completed(Completion { body, ..reply.completion })
            }
            Entry::Watch { kind, state, path, zxid, watchers } => Delivery::Watch(WatchEvent {
                kind: *kind,
                state: *state,
                path: &self.bytes[path.clone()],
                zxid: *zxid,
                watchers: &self.watchers[watchers.clone()],
            }),
            Entry::Session { state, watchers, session, password } => {
                Delivery::Session(SessionEvent {
                    state: *state,
                    watchers: &self.watchers[watchers.clone()],
                    session: *session,
                    password,
                })
            }
            Entry::Closed => Delivery::Closed,
        }
    }

    /// Returns the number of deliveries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there are no deliveries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the number of bytes in the copied bodies and paths.
    pub fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    /// Removes all deliveries and keeps the memory.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.bytes.clear();
        self.watchers.clear();
    }

    /// Removes all deliveries and keeps the memory unless it is large.
    pub fn clear_or_free(&mut self) {
        clear_or_free(&mut self.entries);
        clear_or_free(&mut self.bytes);
        clear_or_free(&mut self.watchers);
    }

    /// Appends a copy of a delivery.
    #[inline(always)]
    pub fn push(&mut self, delivery: Delivery<'_>) {
        match delivery {
            Delivery::Completed(Completion { tag, op, xid, error, zxid, body }) => {
                let body = append(&mut self.bytes, body);
                self.entries.push(Entry::Completed { tag, op, xid, error, zxid, body });
            }
            Delivery::Watch(WatchEvent { kind, state, path, zxid, watchers }) => {
                let path = append(&mut self.bytes, path);
                let watchers = append(&mut self.watchers, watchers);
                self.entries.push(Entry::Watch { kind, state, path, zxid, watchers });
            }
            Delivery::Session(SessionEvent { state, watchers, session, password }) => {
                let watchers = append(&mut self.watchers, watchers);
                self.entries.push(Entry::Session {
                    state,
                    watchers,
                    session,
                    password: Box::new(*password),
                });
            }
            Delivery::Closed => self.entries.push(Entry::Closed),
        }
    }

    /// Appends a completion whose body is the last `body_bytes` of `buffer`, see
    /// [`Client::take_reply`](crate::Client::take_reply).
    pub fn push_large(
        &mut self,
        completion: Completion<'static>,
        buffer: Vec<u8>,
        body_bytes: usize,
    ) {
        let body_start = buffer.len() - body_bytes;
        self.entries.push(Entry::Large(Box::new(LargeReply { completion, buffer, body_start })));
    }

    /// Appends an output of the client if it is for the user, and returns all others.
    #[inline]
    pub fn take_output<'a>(&mut self, output: Output<'a>) -> Option<Output<'a>> {
        match output {
            Output::Completed(completion) => self.push(Delivery::Completed(completion)),
            Output::Watch(event) => self.push(Delivery::Watch(event)),
            Output::Session(event) => self.push(Delivery::Session(event)),
            other => return Some(other),
        }
        None
    }
}

fn append<T: Copy>(to: &mut Vec<T>, items: &[T]) -> Range<usize> {
    let start = to.len();
    to.extend_from_slice(items);
    start..to.len()
}
