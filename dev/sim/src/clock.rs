//! The monotonic clock of a machine, with an offset and a drift of its own.

use crate::random::Random;

/// The largest drift in parts per million, which is typical of a quartz oscillator.
const MAX_DRIFT: u64 = 200;
const MILLION: i64 = 1_000_000;

/// A monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    offset_ms: i64,
    drift: i64,
}

impl Clock {
    /// Draws a clock, so that ticks begin at other moments than on other machines.
    pub(crate) fn draw(random: &mut Random) -> Self {
        Self {
            offset_ms: random.below(100_000) as i64,
            drift: random.below(2 * MAX_DRIFT + 1) as i64 - MAX_DRIFT as i64,
        }
    }

    /// Returns the time that it shows at a global time.
    pub(crate) fn local_ms(&self, global_ms: u64) -> u64 {
        let global_ms = global_ms as i64;
        (global_ms + self.offset_ms + global_ms * self.drift / MILLION) as u64
    }

    /// Returns the first global time at which it shows at least this time.
    pub(crate) fn global_ms(&self, local_ms: u64) -> u64 {
        let estimate = (local_ms as i64 - self.offset_ms) * MILLION / (MILLION + self.drift);
        let mut global_ms = (estimate - 2).max(0) as u64;
        while self.local_ms(global_ms) < local_ms {
            global_ms += 1;
        }
        global_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn global_ms_is_the_inverse_of_local_ms() {
        for seed in 0..100 {
            let clock = Clock::draw(&mut Random::new(seed));
            for local_ms in (86_600_000..).step_by(997).take(50) {
                let global_ms = clock.global_ms(local_ms);
                assert!(
                    clock.local_ms(global_ms) >= local_ms
                        && clock.local_ms(global_ms - 1) < local_ms,
                    "{clock:?} {local_ms}"
                );
            }
        }
    }
}
