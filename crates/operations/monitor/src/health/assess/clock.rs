//! The health check `clock`: skew against the leader's clock, and jumps of this server's.

use super::{DraftFinding, age_ms};
use crate::health::{ClockFacts, Facts, Kind, Severity};
use oxkeeper_base::duration::precise as duration;

/// A jump of the clock is a finding for this long.
const CLOCK_JUMP_RETENTION_MS: u64 = 600_000;
/// The clock is reported if it is further than this behind the leader's. The limit for a clock that
/// is ahead is larger, because replication lag also makes the leader's timestamps look old.
const CLOCK_TOLERANCE_MS: i64 = 1_000;

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    skew(facts).or_else(|| recent_jump(facts))
}

fn skew(facts: &Facts) -> Option<DraftFinding> {
    let ahead_ms = facts.clock.ahead_ms?;
    if ahead_ms < -CLOCK_TOLERANCE_MS {
        Some(warning(format!("the clock is {} behind the leader's", offset_text(ahead_ms))))
    } else if ahead_ms > ClockFacts::MAX_DELAY_MS {
        Some(warning(format!("the clock is {} ahead of the leader's", offset_text(ahead_ms))))
    } else {
        None
    }
}

fn recent_jump(facts: &Facts) -> Option<DraftFinding> {
    let (jump_ms, at_ms) = facts.clock.jump?;
    if age_ms(facts, at_ms) >= CLOCK_JUMP_RETENTION_MS {
        return None;
    }

    let direction = if jump_ms < 0 { "back" } else { "forward" };
    Some(warning(format!("the clock jumped {direction} by {}", offset_text(jump_ms))).since(at_ms))
}

fn warning(message: String) -> DraftFinding {
    let remedy = "synchronise all server clocks with NTP";
    DraftFinding::new(Kind::Clock, Severity::Warning, message, remedy)
}

/// Long offsets are also given in seconds, as NTP tools show them.
fn offset_text(offset_ms: i64) -> String {
    match offset_ms.unsigned_abs() {
        ms @ ..120_000 => duration(ms),
        ms => format!("{} s ({})", ms / 1000, duration(ms)),
    }
}
