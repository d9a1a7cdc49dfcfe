//! Back-pressure. A connection is not read while too many of its own requests, or of all requests
//! of the server, wait for an answer.
//!
//! Reads between two writes are answered under the tree's write lock, all at once, and whether or
//! not the client takes the replies. That suits short replies only. After a read with a long one
//! the connection is paused, so that no write follows it: the front then answers it like any other
//! read, when the writes before it are done.

use super::forecast::{self, Payload};
use super::{Connection, Flow, Front, Outlets, Stage, Wait};
use crate::frame::SHARED_FROM_BYTES;
use crate::limits::Load;
use crate::limits::unsent::Pressure;
use crate::request::{Now, Parked};
use bytes::Bytes;
use oxkeeper_proto::{OpCode, ReadKind};
use oxkeeper_tree::Tree;
use std::cmp::Reverse;
use std::collections::VecDeque;
use std::sync::atomic::Ordering;

/// Maximum number of reads of one connection that wait for its writes.
const PARKED_LIMIT: usize = 128;
/// Maximum size of these requests, bytes.
const PARKED_LIMIT_BYTES: usize = 1 << 20;
/// A parked read reserves memory if it has this size together with its reply.
const RESERVED_FROM_BYTES: usize = 1 << 10;
/// The most that the reads between the writes of one connection may reserve.
const RESERVED_LIMIT_BYTES: usize = 256 << 10;
/// The same for all connections of a front.
const FRONT_RESERVED_LIMIT_BYTES: usize = 2 << 20;
/// How often a read that waits for memory looks for it, milliseconds.
const ROOM_INTERVAL_MS: u64 = 50;

/// The unanswered requests of a connection.
#[derive(Default)]
pub(super) struct Unanswered {
    /// Number of writes that the core has not answered.
    pub writes: usize,
    /// Reads behind the last write.
    pub parked: VecDeque<Parked>,
    /// Size of the parked reads, bytes.
    pub parked_bytes: usize,
    /// Number of reads that were submitted together with the write behind them. They count like
    /// parked reads.
    pub submitted_reads: usize,
    /// Number of writes submitted on this connection.
    pub last_submitted: u64,
    /// Number of writes answered on this connection.
    pub last_answered: u64,
    /// Budgets taken by unanswered writes, each with the number of its write.
    pub loads: VecDeque<(u64, Load)>,
    /// Size of the heavy ones among these writes.
    pub heavy_bytes: usize,
    /// What the reads have reserved since there was last none.
    pub reserved_bytes: usize,
    /// Whether no write may follow the parked reads before they are answered.
    pub must_drain: bool,
    /// Whether the first parked read waits for memory. A timer is set then.
    pub lacks_room: bool,
    /// What the parked reads have waited for.
    pub wait: Wait,
    /// The bodies of the submitted requests, if slow requests are noted.
    pub bodies: VecDeque<Bytes>,
}

impl Unanswered {
    #[inline]
    pub fn len(&self) -> usize {
        self.writes + self.parked.len()
    }

    /// Returns whether the parked reads can be answered: no write is in front of them.
    #[inline]
    pub fn has_runnable_reads(&self) -> bool {
        self.writes == 0 && !self.parked.is_empty()
    }

    fn reads(&self) -> usize {
        self.parked.len() + self.submitted_reads
    }
}

impl Front {
    /// Decides whether to go on reading from a connection with unanswered requests.
    #[inline]
    pub(super) fn check_credit(&mut self, slot: u32) -> Flow {
        let unanswered = &self.connections[slot as usize].unanswered;
        let parks_too_much =
            unanswered.reads() >= PARKED_LIMIT || unanswered.parked_bytes > PARKED_LIMIT_BYTES;
        if unanswered.len() < self.options.outstanding_limit
            && !self.is_overloaded()
            && !parks_too_much
            && !unanswered.must_drain
        {
            return Flow::Continue;
        }
        self.pause(slot);
        Flow::Pause
    }

    /// Returns whether the connection must not be read, whatever [`Outlets::resume`] has said.
    #[inline]
    pub fn is_paused(&self, slot: u32) -> bool {
        let connection = &self.connections[slot as usize];
        connection.is_paused
            || connection.delays.as_ref().is_some_and(|delays| delays.is_full(&self.rules))
    }

    /// Returns what the parked reads of all connections count in the budget for unsent bytes.
    #[inline]
    pub fn reserved_bytes(&self) -> usize {
        self.reserved_bytes
    }

    /// Reserves memory for a read that is parked, and decides whether a write may follow it.
    pub(super) fn reserve(&mut self, tree: &Tree, slot: u32, op: ReadKind, body: &[u8]) {
        let Connection { session, unanswered, .. } = &mut self.connections[slot as usize];
        // The writes in front of it may make a list longer than it is now.
        let has_list = matches!(Payload::of(op.into()), Payload::Children | Payload::Parts);
        let growth_bytes = if has_list { unanswered.heavy_bytes } else { 0 };
        let reply_bytes = forecast::reply_bytes(tree, *session, op.into(), body) + growth_bytes;
        if body.len() + reply_bytes < RESERVED_FROM_BYTES {
            return;
        }
        // A reply that is too long for this way is not made before there is room for it.
        let is_long = reply_bytes > RESERVED_LIMIT_BYTES;
        let bytes = body.len() + if is_long { 0 } else { reply_bytes };
        unanswered.reserved_bytes += bytes;
        self.reserved_bytes += bytes;
        unanswered.must_drain |= is_long
            || unanswered.reserved_bytes > RESERVED_LIMIT_BYTES
            || self.reserved_bytes > FRONT_RESERVED_LIMIT_BYTES
            || self.pressure >= Pressure::Over;
    }

    /// Gives the reserved memory back if all reads of the connection are answered.
    pub(super) fn release_reserved(&mut self, slot: u32) {
        let unanswered = &mut self.connections[slot as usize].unanswered;
        if unanswered.reads() == 0 {
            self.reserved_bytes -= std::mem::take(&mut unanswered.reserved_bytes);
        }
    }

    /// Returns whether a reply would take much new memory while the budget is used up. Data does
    /// not, since the reply shares it with the tree, and a client needs its watches back at once.
    pub(super) fn needs_room(&self, tree: &Tree, slot: u32, op: ReadKind, body: &[u8]) -> bool {
        let op = OpCode::from(op);
        self.pressure >= Pressure::Over
            && !matches!(op, OpCode::GET_DATA | OpCode::SET_WATCHES | OpCode::SET_WATCHES2)
            && forecast::reply_bytes(tree, self.session(slot), op, body) >= SHARED_FROM_BYTES
    }

    /// Lets the first parked read wait for memory if it has to, and returns whether it does.
    pub(super) fn waits_for_room(&mut self, now: Now, tree: &Tree, slot: u32) -> bool {
        let first = self.connections[slot as usize].unanswered.parked.front();
        let waits = first.is_some_and(|read| {
            self.may_wait_for_room(now, slot) && self.needs_room(tree, slot, read.op, &read.body)
        });
        if waits {
            let unanswered = &mut self.connections[slot as usize].unanswered;
            unanswered.wait = Wait::Room;
            if !std::mem::replace(&mut unanswered.lacks_room, true) {
                self.set_timer(slot, now.mono_ms + ROOM_INTERVAL_MS);
            }
        }
        waits
    }

    /// A read that has waited long is answered although the budget is used up, so that its client
    /// does not give up the connection. Far over the budget, memory matters more.
    fn may_wait_for_room(&self, now: Now, slot: u32) -> bool {
        let first = self.connections[slot as usize].unanswered.parked.front();
        first.is_some_and(|read| match self.pressure {
            Pressure::Low | Pressure::Raised | Pressure::High => false,
            Pressure::Over => now.mono_ms < read.received_ms + self.longest_wait_ms(slot),
            Pressure::FarOver => true,
        })
    }

    /// Returns how long a request may be held back. A client that has been idle for a third of its
    /// timeout gives up after another third without a byte from the server.
    pub(super) fn longest_wait_ms(&self, slot: u32) -> u64 {
        self.timeout_ms(slot) / 4
    }

    pub(super) fn set_timer(&mut self, slot: u32, at_ms: u64) {
        self.timers.push(Reverse((at_ms, self.id(slot))));
    }

    /// Gives the connections whose timers are due a backlog again.
    pub(super) fn run_timers(&mut self, now: Now, outlets: &mut impl Outlets) {
        while let Some(&Reverse((at_ms, id))) = self.timers.peek()
            && at_ms <= now.mono_ms
        {
            self.timers.pop();
            let Some(connection) = self.connection(id) else { continue };
            connection.unanswered.lacks_room = false;
            if let Some(delays) = &mut connection.delays {
                delays.sleeps = false;
            }
            outlets.out(id.slot);
        }
    }

    /// Returns whether too many requests of the whole server are unanswered.
    fn is_overloaded(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) > self.options.outstanding_limit
            || self.options.limits.is_exhausted()
    }

    pub(super) fn pause(&mut self, slot: u32) {
        let connection = &mut self.connections[slot as usize];
        if !connection.is_paused {
            connection.is_paused = true;
            self.paused.push(slot);
        }
    }

    /// Resumes those paused connections that have credit again.
    pub(super) fn resume_paused(&mut self, outlets: &mut impl Outlets) {
        if self.paused.is_empty() {
            return;
        }
        let limit = self.options.outstanding_limit;
        let is_overloaded = self.is_overloaded();
        let connections = &mut self.connections;
        self.paused.retain(|slot| {
            let connection = &mut connections[*slot as usize];
            if connection.stage == Stage::Free {
                return false;
            }
            let unanswered = &connection.unanswered;
            // Half of each limit, so that a connection does not alternate between both states with
            // every frame.
            let has_credit = unanswered.len() == 0
                || (unanswered.writes > 0
                    && !is_overloaded
                    && !unanswered.must_drain
                    && unanswered.len() <= limit / 2
                    && unanswered.reads() <= PARKED_LIMIT / 2
                    && unanswered.parked_bytes <= PARKED_LIMIT_BYTES / 2);
            if has_credit {
                connection.is_paused = false;
                outlets.resume(*slot);
            }
            !has_credit
        });
    }
}
