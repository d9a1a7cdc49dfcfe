//! The output of a reactor's connections, and its share in the budget for unsent bytes.

use super::reviewing::Stall;
use oxkeeper_net::{Ledger, Output};
use oxkeeper_replica::flow::Pressure;
use oxkeeper_replica::frame::Gap;
use oxkeeper_replica::front::{Front, Outlets};
use oxkeeper_replica::limits::Limits;
use std::collections::VecDeque;
use std::sync::Arc;

/// The other reactors learn of changes in steps of this size. Each report writes to a cache line
/// that all of them read.
const REPORT_STEP_BYTES: usize = 64 << 10;

/// The output of a slot. Its flags outlive a connection, as do the entries that they stand for.
#[derive(Default)]
pub struct Outlet {
    pub output: Output,
    /// From the first time that output has to wait, until all is sent.
    pub stall: Option<Box<Stall>>,
    /// Whether it is in [`Outputs::dirty`].
    pub is_dirty: bool,
    /// Whether it is in [`Outputs::queue`].
    pub is_queued: bool,
    /// Whether it is reviewed.
    pub is_noted: bool,
}

/// The output of all connections. Apart from them, since the front writes to it while a connection
/// is borrowed for reading.
pub struct Outputs {
    pub outlets: Vec<Outlet>,
    pub ledger: Ledger,
    /// Connections with new output, each once.
    pub dirty: Vec<u32>,
    /// Connections whose output is sent as time allows, each once and in turn.
    pub queue: VecDeque<u32>,
    pub closes: Vec<u32>,
    pub resumes: Vec<u32>,
    /// A connection with more unsent bytes is not read.
    pub allowance_bytes: usize,
    /// What this reactor counts in the budget.
    pub reported_bytes: usize,
    pub limits: Arc<Limits>,
}

impl Outputs {
    pub fn new(limits: Arc<Limits>) -> Self {
        Self {
            outlets: Vec::new(),
            ledger: Ledger::new(limits.unsent.most_bytes() / 2),
            dirty: Vec::new(),
            queue: VecDeque::new(),
            closes: Vec::new(),
            resumes: Vec::new(),
            allowance_bytes: Pressure::Low.allowance_bytes(),
            reported_bytes: 0,
            limits,
        }
    }

    #[inline]
    pub fn mark(&mut self, slot: u32) {
        if !std::mem::replace(&mut self.outlets[slot as usize].is_dirty, true) {
            self.dirty.push(slot);
        }
    }

    pub fn enqueue(&mut self, slot: u32) {
        if !std::mem::replace(&mut self.outlets[slot as usize].is_queued, true) {
            self.queue.push_back(slot);
        }
    }

    #[inline]
    pub fn pending_bytes(&self, slot: u32) -> usize {
        self.outlets[slot as usize].output.pending_bytes()
    }

    /// Returns whether the connection has too many unsent bytes to be read further.
    #[inline]
    pub fn is_full(&self, slot: u32) -> bool {
        self.pending_bytes(slot) > self.allowance_bytes
    }

    /// Drops the output of a connection that has ended.
    pub fn clear(&mut self, slot: u32) {
        let outlet = &mut self.outlets[slot as usize];
        outlet.output.clear(&mut self.ledger);
        outlet.stall = None;
    }

    /// Reports what this reactor holds, and adopts the pressure of the whole server.
    #[inline]
    pub fn balance(&mut self, front: &mut Front) {
        let held_bytes =
            (self.ledger.bytes() + front.flow().reserved_bytes()) & !(REPORT_STEP_BYTES - 1);
        if held_bytes != self.reported_bytes {
            self.limits.unsent.report(self.reported_bytes, held_bytes);
            self.reported_bytes = held_bytes;
        }
        let pressure = self.limits.unsent.pressure();
        if pressure != front.flow().pressure() {
            front.set_pressure(pressure);
            self.allowance_bytes = pressure.allowance_bytes();
        }
    }
}

impl Outlets for Outputs {
    #[inline]
    fn out(&mut self, slot: u32) -> &mut Vec<u8> {
        self.mark(slot);
        self.outlets[slot as usize].output.tail()
    }

    fn close(&mut self, slot: u32) {
        self.closes.push(slot);
        self.mark(slot);
    }

    fn resume(&mut self, slot: u32) {
        self.resumes.push(slot);
    }

    fn splice(&mut self, slot: u32, gaps: &mut Vec<Gap>) {
        self.outlets[slot as usize].output.splice(gaps.drain(..), &mut self.ledger);
    }

    fn has_room(&mut self, slot: u32) -> bool {
        !self.is_full(slot)
    }
}
