//! Puts the flow control of a simulated process under load: a tiny memory budget, full sockets,
//! rate limits and short time slices, on any number of reactors.
//!
//! All decisions come from a random stream of their own, so other runs are not affected.

use crate::random::Random;
use oxkeeper_replica::limits::Budget;
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::limits::flow::SLICE_US;
use oxkeeper_replica::limits::rates::{Rule, Subject};
use std::cell::Cell;
use std::net::Ipv4Addr;
use std::num::NonZeroU64;
use std::sync::Arc;

/// The mean number of turns between two changes of the conditions.
const TURNS_PER_CHANGE: u64 = 20;

thread_local! {
    static CLOCK_US: Cell<u64> = const { Cell::new(0) };
}

/// The clock of the fronts. Each reading ends a slice.
pub(crate) fn clock_us() -> u64 {
    CLOCK_US.replace(CLOCK_US.get() + SLICE_US)
}

/// Returns whether the servers of this seed run under overload.
pub(crate) fn applies_to(seed: u64) -> bool {
    Random::new(seed ^ 0x57_4a14).one_in(3)
}

/// The conditions of one process.
pub(crate) struct Overload {
    random: Random,
    pub fronts: usize,
    pub limits: Arc<Limits>,
    /// The pending output of clients that are not simulated.
    pub background_bytes: usize,
    /// One bit for each slot whose socket is full.
    full_sockets: u64,
    is_over: bool,
}

impl Overload {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let fronts = if random.one_in(50) { 64 } else { [1, 1, 3, 8][random.below(4) as usize] };
        let mut limits = Limits::default();
        limits.unsent = Budget::scaled_down(18 + random.below(4) as u32);

        let mut overload = Self {
            random,
            fronts,
            limits: Arc::new(limits),
            background_bytes: 0,
            full_sockets: 0,
            is_over: false,
        };
        overload.change();
        overload
    }

    /// Begins the turn of a reactor, sometimes with new conditions.
    pub(crate) fn begin_turn(&mut self, now_ms: u64) {
        CLOCK_US.set(now_ms * 1000);
        if !self.is_over && self.random.one_in(TURNS_PER_CHANGE) {
            self.change();
        }
    }

    /// Returns whether a connection has to wait for a later turn, as on a busy reactor.
    pub(crate) fn skips_slice(&mut self) -> bool {
        !self.is_over && self.random.one_in(4)
    }

    /// Returns whether a socket refuses output.
    pub(crate) fn is_socket_full(&self, slot: u32) -> bool {
        self.full_sockets.rotate_right(slot) & 1 == 1
    }

    /// Lifts all limits permanently.
    pub(crate) fn end(&mut self) {
        self.is_over = true;
        self.background_bytes = 0;
        self.full_sockets = 0;
        self.limits.rates.replace(&[]);
    }

    fn change(&mut self) {
        let random = &mut self.random;
        self.background_bytes = self.limits.unsent.max_bytes() * random.below(4) as usize;
        self.full_sockets = random.bits() & random.bits();

        let subject = if random.one_in(2) {
            Subject::Path("/".to_owned())
        } else {
            Subject::Address { address: Ipv4Addr::LOCALHOST.into(), bits: 8 }
        };
        let [reads, writes, bytes] = [4, 4, 1000].map(|max| NonZeroU64::new(random.below(max)));
        let rule = Rule { subject, reads, writes, bytes, is_count_only: false };
        self.limits.rates.replace(random.one_in(2).then_some(rule).as_slice());
    }
}
