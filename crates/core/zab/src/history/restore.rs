//! The rules for a restored server until it has been part of an ensemble: the epoch in which it
//! leads, and the leaders whose history it refuses.

use log::warn;
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::{EpochStarts, Mark, Milestone, RestoreMarker};

/// The number of elections that may have followed the restored state, apart from its age.
const MIN_BUMP: u32 = 1000;
/// One more election is assumed for each minute of that age, up to this many.
const MAX_AGE_MINUTES: i64 = 100_000;
/// The last epoch whose zxids are below 2^53. JavaScript and JSON tools round higher numbers.
const MAX_EXACT_EPOCH: u32 = (1 << 21) - 1;

/// Returns the lowest epoch in which a restored state may continue, so that no client has seen a
/// higher zxid (`bump-is-absolute`). `now_ms` is on the clock of [`RestoreMarker::time_ms`].
///
/// It does not depend on `acceptedEpoch`, so an attempt to lead that fails adds nothing to the next.
pub fn bumped_epoch(marker: &RestoreMarker, now_ms: i64) -> u32 {
    let age_ms = marker.time_ms.map_or(0, |time_ms| now_ms.saturating_sub(time_ms));
    let age_minutes = (age_ms / 60_000).clamp(0, MAX_AGE_MINUTES) as u32;
    let state = marker.zxid.epoch();
    let wanted = (state + age_minutes).max(marker.replaced_epoch).saturating_add(MIN_BUMP);
    if wanted <= MAX_EXACT_EPOCH {
        return wanted;
    }

    // Half of the remaining epochs are left for later elections.
    let replaced = Some(marker.replaced_epoch).filter(|epoch| *epoch < MAX_EXACT_EPOCH);
    let known = state.max(replaced.unwrap_or(0));
    let reduced = known + MAX_EXACT_EPOCH.saturating_sub(known).div_ceil(2);
    warn!(
        "Reducing the epoch after the restore from {wanted} to {reduced}, so that it takes no zxid \
         past 2^53. Restart the clients that are refused"
    );
    reduced
}

/// Returns whether the first transactions of their epochs prove that a leader's history is not that
/// of the restore's source (`restore-is-not-undone`).
pub(crate) fn is_other_history(marker: &RestoreMarker, leader: &EpochStarts) -> bool {
    let source = marker.source_starts.list();
    let differs = |(index, start): (usize, &Milestone)| {
        match leader.start_of_epoch(start.zxid.epoch()) {
            EpochStart::At(other) => other.mark.differs(start.mark),
            // The ensemble may never have committed the last epoch of a survivor, unless the leader
            // shares no epoch with it. A restored leader may begin at an earlier state.
            EpochStart::Absent => {
                let is_first = source[..index].iter().all(|it| it.mark == Mark::UNKNOWN);
                let is_expected = index + 1 < source.len() || is_first;
                start.mark != Mark::UNKNOWN && is_expected && leader.restore_point().is_none()
            }
            EpochStart::Unknown => false,
        }
    };
    source.iter().enumerate().any(differs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::Zxid;

    const MINUTE_MS: i64 = 60_000;

    #[test]
    fn the_epoch_grows_with_the_age_and_passes_the_replaced_one() {
        const MAX: u32 = MAX_EXACT_EPOCH;
        for (state, age_minutes, replaced_epoch, expected) in [
            (3, None, 0, 1003),
            (3, Some(90), 5, 1093),
            (3, Some(-90), 0, 1003),
            (3, Some(90), 1093, 2093),
            (3, Some(5_000_000), 0, 101_003),
            (MAX - 1000, None, 0, MAX),
            (MAX - 100, None, 0, MAX - 50),
            (3, None, MAX - 10, MAX - 5),
            (MAX - 1, None, 0, MAX),
            (1, None, u32::MAX, 1 + MAX / 2),
            (MAX + 7, None, 0, MAX + 7),
        ] {
            let marker = RestoreMarker {
                zxid: Zxid::new(state, 4),
                time_ms: age_minutes.map(|minutes: i64| -minutes * MINUTE_MS),
                replaced_epoch,
                ..RestoreMarker::default()
            };
            assert_eq!(bumped_epoch(&marker, 0), expected, "{marker:?}");
        }
    }

    #[test]
    fn only_a_proof_makes_a_history_another_one() {
        let empty = Milestone::default();
        let ours = |epoch| Milestone { zxid: Zxid::new(epoch, 1), mark: Mark(1) };
        let other = |epoch| Milestone { zxid: Zxid::new(epoch, 1), mark: Mark(2) };
        let point = Milestone::unmarked(Zxid::new(1, 9));
        for (case, source, leader, is_other) in [
            ("the same", vec![empty, ours(1)], vec![empty, ours(1), ours(2)], false),
            ("founded empty", vec![empty, ours(1)], vec![empty, other(1)], true),
            ("and idle at first", vec![empty, ours(1)], vec![empty, other(2)], true),
            ("a standalone source", vec![empty, ours(0)], vec![empty, other(1)], true),
            ("an epoch is absent", vec![ours(1), ours(2), ours(3)], vec![ours(1), ours(3)], true),
            ("an uncommitted epoch", vec![ours(1), ours(2)], vec![ours(1), ours(3)], false),
            ("restored earlier", vec![ours(1), ours(2), ours(3)], vec![point, ours(1001)], false),
            ("no marks in the source", vec![], vec![empty, other(1)], false),
            ("a ZooKeeper leader", vec![empty, ours(1)], vec![], false),
        ] {
            let marker =
                RestoreMarker { source_starts: EpochStarts::new(source), ..Default::default() };
            assert_eq!(is_other_history(&marker, &EpochStarts::new(leader)), is_other, "{case}");
        }
    }
}
