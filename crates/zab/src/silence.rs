//! When another server counts as silent (`silence-while-awake`, `one-link-elects-nobody`).

use oxkeeper_proto::mutant;

/// The interval of beats, and of the ticks that measure silence, milliseconds.
pub(crate) const HEARTBEAT_MS: u64 = 100;
/// A tick that comes so long after the last one shows that this process has not run, milliseconds.
const STANDSTILL_MS: u64 = 250;
/// An election within this time of the last one doubles the patience, milliseconds.
const CALM_MS: u64 = 60_000;

/// Since when this process has run without a standstill. What came in during one is still unread,
/// so it is no silence of others.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Awake {
    ticked_ms: Option<u64>,
    since_ms: u64,
}

impl Awake {
    /// Notes a tick. Everything that came in before it must have been handled.
    pub fn tick(&mut self, now_ms: u64) {
        if self.ticked_ms.is_none_or(|ticked_ms| now_ms > ticked_ms + STANDSTILL_MS) {
            self.since_ms = now_ms;
        }
        self.ticked_ms = Some(now_ms);
    }

    /// When the next tick is due while somebody's silence is measured.
    pub fn next_tick_ms(&self) -> u64 {
        self.ticked_ms.map_or(0, |ticked_ms| ticked_ms + HEARTBEAT_MS)
    }

    /// Returns for how long a server has been silent that was last heard at `heard_ms`.
    pub fn silence_ms(&self, heard_ms: u64, now_ms: u64) -> u64 {
        // `silence-while-awake`: what arrived while this process stood still is unread, so that
        // time says nothing about the other server.
        let awake_since_ms = if mutant!(StandstillCounts) { 0 } else { self.since_ms };
        now_ms.saturating_sub(heard_ms.max(awake_since_ms))
    }
}

/// How much silence is tolerated: twice as much while elections follow each other quickly. It grows
/// no further, since a silent leader has to be replaced before the leases of the shortest usual
/// sessions run out.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Patience {
    /// When the last leader was found.
    found_ms: Option<u64>,
    /// Its epoch.
    epoch: i64,
    /// That election came within [`CALM_MS`] of the one before.
    was_hurried: bool,
}

impl Patience {
    /// Notes that the leader of an epoch was found. A server that only comes back to it has held no
    /// election.
    pub fn found(&mut self, now_ms: u64, epoch: i64) {
        if std::mem::replace(&mut self.epoch, epoch) == epoch {
            return;
        }
        self.was_hurried = self.is_hurried(now_ms);
        self.found_ms = Some(now_ms);
    }

    /// Notes the epoch of a leader to which the last one has handed over. That is no election.
    pub fn handed_over(&mut self, epoch: i64) {
        self.epoch = epoch;
    }

    fn is_hurried(&self, now_ms: u64) -> bool {
        self.found_ms.is_some_and(|found_ms| now_ms < found_ms + CALM_MS)
    }

    /// Returns the silence after which another server is doubted; `usual_ms` in calm times.
    pub fn ms(&self, now_ms: u64, usual_ms: u64) -> u64 {
        if self.was_hurried && self.is_hurried(now_ms) { 2 * usual_ms } else { usual_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_begins_anew_behind_a_standstill() {
        let mut awake = Awake::default();
        for now_ms in [1000, 1100, 1200, 1450] {
            awake.tick(now_ms);
        }
        assert_eq!(awake.silence_ms(1050, 1450), 400);
        assert_eq!(awake.next_tick_ms(), 1550);
        awake.tick(1701);
        assert_eq!(awake.silence_ms(1050, 1701), 0);
        awake.tick(1801);
        assert_eq!((awake.silence_ms(1050, 1801), awake.silence_ms(1780, 1801)), (100, 21));
        assert_eq!(awake.silence_ms(1900, 1801), 0, "another thread may have read a later time");
    }

    /// Each row: when leaders are found, seconds; the time of the question; the patience.
    #[test]
    fn hurried_elections_double_the_patience() {
        for (found, at, patience_ms) in [
            (&[][..], 5, 700),
            (&[0], 5, 700),
            (&[0, 30], 31, 1400),
            (&[0, 30, 50], 51, 1400),
            (&[0, 30, 50], 110, 700),
            (&[0, 30, 95], 96, 700),
            (&[0, 30, 95, 100], 101, 1400),
            (&[0, 1, 2, 3, 4, 5, 6, 7], 8, 1400),
        ] {
            let mut patience = Patience::default();
            for (epoch, second) in (1..).zip::<&[u64]>(found) {
                patience.found(second * 1000, epoch);
                // It has lost its link and comes back.
                patience.found(second * 1000 + 10, epoch);
            }
            assert_eq!(patience.ms(at * 1000, 700), patience_ms, "{found:?} at {at}");
        }
    }
}
