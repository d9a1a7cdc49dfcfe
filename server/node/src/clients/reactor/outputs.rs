//! The output buffers of a reactor's connections, the queues of those that have data to send, and
//! the accounting against `oxkeeper.maxUnsentBytes`.
//!
//! A *slot* is the reusable index of a connection in its reactor. The *front* is the state machine
//! that produces the output.

use oxkeeper_replica::front::ConnectionOutputs;
use oxkeeper_replica::limits::Budget;
use oxkeeper_replica::limits::flow::{Output, OutputAccount, Retained};
use oxkeeper_replica::wire::frame::SharedPart;
use std::collections::VecDeque;

/// The output buffer of a connection slot. The flags are not reset when the connection is closed,
/// because the slot may still be in the queues that they describe.
#[derive(Default)]
pub(super) struct OutputSlot {
    pub output: Output,
    /// Whether it is in [`Outputs::dirty`].
    pub is_dirty: bool,
    /// Whether it is in [`Outputs::queue`].
    pub is_queued: bool,
}

/// The output of all connections. It is stored separately because the front writes to it while a
/// connection is borrowed for reading.
pub(super) struct Outputs {
    pub slots: Vec<OutputSlot>,
    /// This reactor's share of the memory that counts against `oxkeeper.maxUnsentBytes`.
    pub account: OutputAccount,
    /// The slots that have got new output, or need another send attempt, in this loop iteration.
    /// Each appears at most once.
    pub dirty: Vec<u32>,
    /// The slots whose output was deferred, because it is large or the time for sending ran out.
    /// They are served round-robin, and each appears at most once.
    pub queue: VecDeque<u32>,
    /// Connections that the front wants closed once their output has been sent.
    pub closes: Vec<u32>,
    /// Connections that the front allows to be read again.
    pub resumes: Vec<u32>,
}

impl Outputs {
    pub(super) fn new(budget: &Budget) -> Self {
        Self {
            slots: Vec::new(),
            account: OutputAccount::new(budget),
            dirty: Vec::new(),
            queue: VecDeque::new(),
            closes: Vec::new(),
            resumes: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn mark_dirty(&mut self, slot: u32) {
        let was_dirty = std::mem::replace(&mut self.slots[slot as usize].is_dirty, true);
        if !was_dirty {
            self.dirty.push(slot);
        }
    }

    pub(super) fn enqueue(&mut self, slot: u32) {
        let was_queued = std::mem::replace(&mut self.slots[slot as usize].is_queued, true);
        if !was_queued {
            self.queue.push_back(slot);
        }
    }

    #[inline]
    pub(super) fn pending_bytes(&self, slot: u32) -> usize {
        self.slots[slot as usize].output.pending_bytes()
    }

    /// Drops the output of a connection that has been closed.
    pub(super) fn clear(&mut self, slot: u32) {
        self.slots[slot as usize].output.clear(&mut self.account);
    }
}

impl ConnectionOutputs for Outputs {
    #[inline]
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.mark_dirty(slot);
        self.slots[slot as usize].output.tail()
    }

    fn close(&mut self, slot: u32) {
        self.closes.push(slot);
        self.mark_dirty(slot);
    }

    fn resume(&mut self, slot: u32) {
        self.resumes.push(slot);
    }

    fn splice(&mut self, slot: u32, shared_parts: &mut Vec<SharedPart>) {
        self.slots[slot as usize].output.splice(shared_parts.drain(..), &mut self.account);
    }

    fn pending_bytes(&mut self, slot: u32) -> usize {
        self.slots[slot as usize].output.pending_bytes()
    }

    fn retained(&mut self, slot: u32) -> Retained {
        self.slots[slot as usize].output.retained()
    }
}
