//! Puts the flow control of a simulated process under load: memory pressure, rate limits and short
//! time slices, on any number of reactors.
//!
//! All decisions come from a random stream of their own, so other runs are not affected.

use crate::random::Random;
use oxkeeper_replica::flow::Pressure;
use oxkeeper_replica::flow::SLICE_US;
use oxkeeper_replica::limits::Limits;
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
pub fn clock_us() -> u64 {
    CLOCK_US.replace(CLOCK_US.get() + SLICE_US)
}

/// Returns whether the servers of this seed run under strain.
pub fn applies_to(seed: u64) -> bool {
    Random::new(seed ^ 0x57_4a14).one_in(3)
}

/// The conditions of one process.
pub struct Strain {
    random: Random,
    pub fronts: usize,
    pub limits: Arc<Limits>,
    pub pressure: Pressure,
    is_over: bool,
}

impl Strain {
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let fronts = if random.one_in(50) { 64 } else { [1, 1, 3, 8][random.below(4) as usize] };
        let mut strain = Self {
            random,
            fronts,
            limits: Arc::default(),
            pressure: Pressure::Low,
            is_over: false,
        };
        strain.change();
        strain
    }

    /// Begins the turn of a reactor, sometimes with new conditions.
    pub fn begin_turn(&mut self, now_ms: u64) {
        CLOCK_US.set(now_ms * 1000);
        if !self.is_over && self.random.one_in(TURNS_PER_CHANGE) {
            self.change();
        }
    }

    /// Returns whether a connection has to wait for a later turn, as on a busy reactor.
    pub fn skips_slice(&mut self) -> bool {
        !self.is_over && self.random.one_in(4)
    }

    /// Lifts all limits permanently.
    pub fn end(&mut self) {
        (self.is_over, self.pressure) = (true, Pressure::Low);
        self.limits.rates.replace(&[]);
    }

    fn change(&mut self) {
        let random = &mut self.random;
        self.pressure =
            [Pressure::Low, Pressure::Over, Pressure::FarOver][random.below(3) as usize];
        let subject = if random.one_in(2) {
            Subject::Path("/".to_owned())
        } else {
            Subject::Address { address: Ipv4Addr::LOCALHOST.into(), bits: 8 }
        };
        let [reads, writes, bytes] = [4, 4, 1000].map(|max| NonZeroU64::new(random.below(max)));
        let rule = Rule { subject, reads, writes, bytes, only_counts: false };
        self.limits.rates.replace(random.one_in(2).then_some(rule).as_slice());
    }
}
