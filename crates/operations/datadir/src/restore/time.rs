//! Finds the zxid for `restore --to-time`. If the files lack the state of that time, the restore is
//! refused with the nearest states that they have.

use super::{EarlierHistory, Rebuild, with_notes};
use crate::snapshot::latest_change;
use crate::walk::walk;
use crate::{Calendar, Failure};
use oxkeeper_proto::Zxid;
use oxkeeper_store::recovery::follows;
use oxkeeper_store::snapshot;
use oxkeeper_store::walk::{Cause, DataFile, Files, Gap, Step, TxnPosition};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::UNIX_EPOCH;

const MAX_REPORTED_CLOCK_JUMPS: usize = 5;

/// What the logs show around a time.
pub(super) struct Timeline<'a> {
    files: &'a Files,
    calendar: &'a dyn Calendar,
    time_ms: i64,
    /// The last transaction up to the requested time, `time_ms`.
    last: Option<TxnPosition>,
    /// The transaction that follows `last` in the logs, or the first one if there is no `last`.
    next: Option<TxnPosition>,
    /// The places where a clock stepped back across the requested time: the zxid that was `last`
    /// until then, and the time of the transaction after it.
    clock_jumps: Vec<(Zxid, i64)>,
    gaps: Vec<Gap>,
    /// The times of the zxids that messages may offer.
    times: BTreeMap<Zxid, i64>,
}

impl<'a> Timeline<'a> {
    /// Reads all logs, since a clock may have stepped back anywhere in them.
    pub(super) fn read(
        files: &'a Files,
        time_ms: i64,
        calendar: &'a dyn Calendar,
    ) -> Result<Self, Failure> {
        let mut last: Option<TxnPosition> = None;
        let mut next = None;
        let mut clock_jumps = Vec::new();
        let mut times = BTreeMap::new();

        let mut visit = |at: TxnPosition| {
            if files.snapshots.binary_search_by_key(&at.zxid, |file| file.zxid).is_ok() {
                times.insert(at.zxid, at.time_ms);
            }
            if at.time_ms > time_ms {
                next.get_or_insert(at);
                return;
            }

            // If a transaction with a later time came in between, the clock has stepped back.
            let before = last.replace(at);
            let later = next.take();
            if let (Some(before), Some(later)) = (before, later)
                && clock_jumps.len() < MAX_REPORTED_CLOCK_JUMPS
            {
                clock_jumps.push((before.zxid, later.time_ms));
            }
        };

        let mut gaps = Vec::new();
        walk(files, files.base_zxid(), &mut |step| {
            match step {
                Step::Record(at, _) => visit(at),
                Step::Gap(gap) if !matches!(gap.cause, Cause::Fork(_)) => gaps.push(gap),
                _ => {}
            }
            ControlFlow::Continue(())
        })?;
        times.extend(gaps.iter().filter_map(|gap| Some((gap.after, gap.after_ms?))));
        times.extend(last.map(|at| (at.zxid, at.time_ms)));

        Ok(Self { files, calendar, time_ms, last, next, clock_jumps, gaps, times })
    }

    /// Returns the zxid of the state at the time, or `None` for the newest state.
    pub(super) fn select(
        &self,
        earlier: &[EarlierHistory],
        notes: &mut Vec<String>,
    ) -> Result<Option<Zxid>, Failure> {
        let date = |time_ms| self.calendar.date(time_ms);
        for (zxid, time_ms) in &self.clock_jumps {
            notes.push(format!(
                "Clock jump: the transaction after zxid {zxid} is dated {}, but later ones have \
                 earlier times",
                date(*time_ms)
            ));
        }

        let is_before_gap = |last: &TxnPosition| self.gaps.iter().any(|gap| gap.after == last.zxid);
        let Some(last) = self.last.filter(|last| !is_before_gap(last)) else {
            return self.select_snapshot(earlier, notes).map(Some);
        };
        if !self.is_reachable(last.zxid) {
            return Err(self.refusal(earlier, notes));
        }

        if !notes.is_empty() {
            notes.push(format!(
                "Using {}, the last transaction up to the requested time; select another with \
                 --to-zxid",
                last.zxid
            ));
        }
        if self.next.is_none() && last.time_ms < self.time_ms {
            notes.push(format!(
                "These files end at {}, before the requested time; any later writes are missing",
                date(last.time_ms)
            ));
        }
        Ok(self.next.map(|_| last.zxid))
    }

    /// Selects a snapshot for a time that no log covers. A snapshot has the state of that time if
    /// it holds no later change, and no transaction is missing between it and the next logged one.
    fn select_snapshot(
        &self,
        earlier: &[EarlierHistory],
        notes: &mut Vec<String>,
    ) -> Result<Zxid, Failure> {
        let Some(file) = self.files.snapshots.iter().rfind(|file| self.is_before_next(file)) else {
            return Err(self.refusal(earlier, notes));
        };

        // The server may still have been using an earlier history then.
        let is_ambiguous = self.last.is_none() && self.next.is_some() && !earlier.is_empty();
        let leads_to_next = self.next.is_none_or(|next| follows(file.zxid, next.zxid));
        let is_past_last = self.last.is_none_or(|last| file.zxid > last.zxid);
        let is_cut = |gap: &Gap| matches!(gap.cause, Cause::Truncated(_) | Cause::EndUnknown);
        let lacks_end = self.next.is_none() && self.gaps.iter().any(is_cut);
        if is_ambiguous || lacks_end || !leads_to_next || !is_past_last {
            return Err(self.refusal(earlier, notes));
        }
        if file.zxid == Zxid::ZERO && self.next.is_some() {
            return Err(Failure::unexpected(format!(
                "No transaction exists before {}; use --to-zxid 0 to restore an empty database",
                self.calendar.date(self.time_ms)
            )));
        }
        if !self.is_older(file) || self.first_state(file) != Some(file.zxid) {
            return Err(self.refusal(earlier, notes));
        }

        notes.push(match self.next {
            Some(next) => format!(
                "The next transaction is {} of {}; restoring the state before it from {}",
                next.zxid,
                self.calendar.date(next.time_ms),
                file.name
            ),
            None => format!("These files end with {}; any later writes are missing", file.name),
        });
        Ok(file.zxid)
    }

    /// Refuses a time between two epochs if the first transaction of the later one has the digest
    /// of another state. A new epoch may follow any zxid, so the digest may be the only sign that
    /// the last log of the earlier epoch is missing.
    pub(super) fn check_end_of_epoch(&self, rebuild: Rebuild<'_>) -> Result<(), Failure> {
        let (Some(last), Some(next)) = (self.last, self.next) else { return Ok(()) };
        if next.zxid.epoch() == last.zxid.epoch()
            || self.gaps.iter().any(|gap| gap.after == last.zxid)
        {
            return Ok(());
        }

        for file in rebuild.snapshots_up_to(last.zxid) {
            let Ok(mut replay) = rebuild.replay_best(file, Some(last.zxid))? else { continue };
            // The restore itself reports a fault before that time.
            if replay.mismatch.is_some() || replay.state.zxid != last.zxid {
                break;
            }

            let state = &replay.state;
            // A wrong digest is normally excused if the tree has a non-ASCII path, because a JVM
            // may have hashed it in another charset. Here the digest is the only check for a gap,
            // so it is not excused if digests have matched so far with such a path.
            let was_utf8 = state.tree.has_non_ascii_path()
                && !state.is_unverified
                && state.digests_matched > 0;

            rebuild.advance(&mut replay, Some(next.zxid))?;
            if replay.mismatch.is_some() || (was_utf8 && replay.state.is_unverified) {
                let evidence = format!(
                    "The digest of zxid {} shows that transactions are missing before it",
                    next.zxid
                );
                return Err(self.refusal(&[], &[evidence]));
            }
            break;
        }
        Ok(())
    }

    /// Returns whether the logs lead from a snapshot to a zxid without a gap.
    fn is_reachable(&self, zxid: Zxid) -> bool {
        let Some(base) = self.files.snapshots.iter().rfind(|file| file.zxid <= zxid) else {
            return false;
        };
        let is_covered = |gap: &Gap| {
            base.zxid > gap.after
                && gap.before.is_some_and(|next| next <= base.zxid || follows(base.zxid, next))
        };
        self.gaps.iter().all(|gap| gap.after >= zxid || is_covered(gap))
    }

    fn is_before_next(&self, file: &DataFile) -> bool {
        self.next.is_none_or(|next| file.zxid < next.zxid)
    }

    /// Returns whether a snapshot is known to hold no change after the time. A backup keeps the
    /// modification time of the file, and any other copy can only make it later.
    fn is_older(&self, file: &DataFile) -> bool {
        let path = self.files.snapshot_path(file);
        let time_ms = match latest_change(&self.files.disk, &path) {
            Ok((zxid, Some(time_ms))) if zxid >= file.zxid => Some(time_ms),
            _ => {
                let modified = path.metadata().and_then(|metadata| metadata.modified()).ok();
                modified
                    .and_then(|time| Some(time.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64))
            }
        };
        time_ms.is_some_and(|time_ms| time_ms <= self.time_ms)
    }

    /// Returns the first zxid that a snapshot can restore, which is above its name if it is fuzzy.
    fn first_state(&self, file: &DataFile) -> Option<Zxid> {
        let path = self.files.snapshot_path(file);
        let end = snapshot::verify(&self.files.disk, &path).ok()?;
        let (last_change, _) = latest_change(&self.files.disk, &path).ok()?;
        let known = [file.zxid, last_change].into_iter();
        let zxid = known.chain(end.last_zxid).chain(end.digest.map(|it| it.zxid)).max()?;
        (zxid == file.zxid || self.is_reachable(zxid)).then_some(zxid)
    }

    /// Returns the error for a time whose state the files lack. It offers the nearest earlier and
    /// later zxids that can be restored.
    fn refusal(&self, earlier: &[EarlierHistory], notes: &[String]) -> Failure {
        let last = self.last.map(|last| last.zxid);
        let count = self.files.snapshots.partition_point(|file| {
            Some(file.zxid) <= last || self.is_before_next(file) && self.is_older(file)
        });
        let (older, newer) = self.files.snapshots.split_at(count);

        let ends_of_logs = self.gaps.iter().map(|gap| gap.after).chain(last);
        let before = ends_of_logs
            .filter(|zxid| Some(*zxid) <= last && self.is_reachable(*zxid))
            .chain(older.iter().rev().find_map(|file| self.first_state(file)))
            .max();
        let after = newer.iter().find_map(|file| self.first_state(file));

        let mut lines = notes.to_vec();
        lines.extend(self.gaps.iter().rfind(|gap| Some(gap.after) <= last).map(Gap::to_string));
        for (side, zxid) in [("earlier", before), ("later", after)] {
            let Some(zxid) = zxid else { continue };
            let date = self.times.get(&zxid).map(|ms| format!(" ({})", self.calendar.date(*ms)));
            lines.push(format!(
                "Nearest {side} point: --to-zxid {zxid}{}",
                date.unwrap_or_default()
            ));
        }
        lines.extend(earlier.iter().map(|earlier| earlier.advice(self.calendar)));

        let place = if before.is_some() { "inside a gap in" } else { "before the oldest state of" };
        let reason = format!("{} is {place} this backup", self.calendar.date(self.time_ms));
        Failure::unexpected(with_notes(&reason, &lines))
    }
}
