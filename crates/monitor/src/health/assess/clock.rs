//! The health check `clock`: skew against the leader's clock, and jumps of this server's.

use super::{DraftFinding, age_ms};
use crate::health::{ClockFacts, Facts, Kind, Severity};
use oxkeeper_base::duration::precise as duration;

/// A jump of the clock is a finding for this long.
const CLOCK_JUMP_RETENTION_MS: u64 = 600_000;
/// A transaction from the future by so much proves that the clocks differ.
const CLOCK_TOLERANCE_MS: i64 = 1_000;

pub(super) fn clock(facts: &Facts) -> Option<DraftFinding> {
    let draft = |message: String| {
        DraftFinding::new(
            Kind::Clock,
            Severity::Warning,
            message,
            "synchronise all server clocks with NTP",
        )
    };
    // Tools for clocks show offsets in seconds.
    let seconds = |ms: i64| match ms.unsigned_abs() {
        ms @ ..120_000 => duration(ms),
        ms => format!("{} s ({})", ms / 1000, duration(ms)),
    };
    if let Some(ahead_ms) = facts.clock.ahead_ms {
        if ahead_ms < -CLOCK_TOLERANCE_MS {
            return Some(draft(format!("the clock is {} behind the leader's", seconds(ahead_ms))));
        }
        if ahead_ms > ClockFacts::MAX_DELAY_MS {
            return Some(draft(format!(
                "the clock is {} ahead of the leader's",
                seconds(ahead_ms)
            )));
        }
    }
    let (jump_ms, at_ms) =
        facts.clock.jump.filter(|(_, at_ms)| age_ms(facts, *at_ms) < CLOCK_JUMP_RETENTION_MS)?;
    let direction = if jump_ms < 0 { "back" } else { "forward" };
    Some(draft(format!("the clock jumped {direction} by {}", seconds(jump_ms))).since(at_ms))
}
