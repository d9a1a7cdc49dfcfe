//! The monotonic clock of a machine, with an offset and a drift of its own.

use crate::random::Random;

/// The largest drift, in parts of a million, as crystals have it.
const MAX_DRIFT: u64 = 200;
const MILLION: i64 = 1_000_000;

/// A monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock {
    offset_ms: i64,
    drift: i64,
}

impl Clock {
    /// Draws a clock, so that ticks begin at other moments than on other machines.
    pub fn draw(random: &mut Random) -> Self {
        Self {
            offset_ms: random.below(100_000) as i64,
            drift: random.below(2 * MAX_DRIFT + 1) as i64 - MAX_DRIFT as i64,
        }
    }

    /// Returns the time that it shows at a moment of the world.
    pub fn at(&self, world_ms: u64) -> u64 {
        let world_ms = world_ms as i64;
        (world_ms + self.offset_ms + world_ms * self.drift / MILLION) as u64
    }

    /// Returns the first moment of the world at which it shows at least this time.
    pub fn world_ms(&self, shown_ms: u64) -> u64 {
        let estimate = (shown_ms as i64 - self.offset_ms) * MILLION / (MILLION + self.drift);
        let mut world_ms = (estimate - 2).max(0) as u64;
        while self.at(world_ms) < shown_ms {
            world_ms += 1;
        }
        world_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_the_first_at_which_the_clock_shows_it() {
        for seed in 0..100 {
            let clock = Clock::draw(&mut Random::new(seed));
            for shown_ms in (86_600_000..).step_by(997).take(50) {
                let world_ms = clock.world_ms(shown_ms);
                assert!(
                    clock.at(world_ms) >= shown_ms && clock.at(world_ms - 1) < shown_ms,
                    "{clock:?} {shown_ms}"
                );
            }
        }
    }
}
