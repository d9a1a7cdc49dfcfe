//! The health check `process-paused`: the process repeatedly gets no CPU time, so its clients wait
//! although nothing has failed.

use super::DraftFinding;
use crate::health::{Facts, Kind, Severity};
use oxkeeper_base::duration::precise as duration;
use std::collections::VecDeque;
use std::ops::Range;

/// Shorter pauses are normal on a busy host.
const MIN_PAUSE_MS: u64 = 200;
const WINDOW_MS: u64 = 60_000;
/// The check warns once pauses fill this much of the window.
const MAX_PAUSED_MS: u64 = WINDOW_MS / 4;

/// The process pauses of the last minute, on the monotonic clock, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentPauses(VecDeque<Range<u64>>);

impl RecentPauses {
    /// Records that the process did not run for `length_ms` until `end_ms`.
    pub fn record(&mut self, end_ms: u64, length_ms: u64) {
        if length_ms > MIN_PAUSE_MS {
            self.0.retain(|pause| pause.end + WINDOW_MS > end_ms);
            self.0.push_back(end_ms.saturating_sub(length_ms)..end_ms);
        }
    }
}

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    let window_start_ms = facts.now.mono_ms.saturating_sub(WINDOW_MS);
    let recent = facts.pauses.0.iter().filter(|pause| pause.end > window_start_ms);
    let count = recent.clone().count();
    let paused_ms: u64 = recent.map(|pause| pause.end - pause.start.max(window_start_ms)).sum();

    // A single pause, such as the migration of a virtual machine, is over and needs no remedy.
    if count < 2 || paused_ms < MAX_PAUSED_MS {
        return None;
    }

    let message = format!(
        "the process was paused {count} times in the last minute, for {} in total",
        duration(paused_ms)
    );
    let remedy = "check the host for CPU throttling, CPU steal and swapping";
    Some(DraftFinding::new(Kind::ProcessPaused, Severity::Warning, message, remedy))
}

#[cfg(test)]
mod tests {
    use super::super::tests::standalone_facts;
    use super::*;

    #[test]
    fn warns_only_while_repeated_long_pauses_fill_a_quarter_of_a_minute() {
        // The last of `count` pauses, one per period, ended `age_ms` ago.
        for (count, length_ms, period_ms, age_ms, is_reported) in [
            (100, 550, 600, 0, true),
            (60, 250, 990, 0, true),
            (59, 250, 990, 0, false),
            (240, 200, 250, 0, false),
            (1, 50_000, 0, 0, false),
            (2, 8_000, 10_000, 0, true),
            (2, 8_000, 10_000, 44_000, false),
            (100, 550, 600, 45_000, false),
        ] {
            let mut facts = standalone_facts();
            for earlier in (0..count).rev() {
                facts.pauses.record(facts.now.mono_ms - age_ms - earlier * period_ms, length_ms);
            }
            let case = format!("{count} pauses of {length_ms} ms, {age_ms} ms ago");
            assert_eq!(finding(&facts).is_some(), is_reported, "{case}");
        }
    }
}
