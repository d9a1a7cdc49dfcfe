//! Decides from the servers' reports whether new sessions get secret passwords, and advances the
//! key record. `docs/internals/sessions.md` has the rules and their reasons.

use super::Leading;
use crate::config::Config;
use crate::config::quorum::Sid;
use crate::interface::output::{ClientEvent, Output};
use crate::role::session_key::SessionKeyState;
use crate::role::shared::Shared;
use crate::wire::session_key::{Blocker, KeyAnnouncement, KeyReport};
use oxkeeper_proto::{KeyPhase, KeyRecord, mutant};
use std::collections::BTreeSet;

/// The ranges in which the tree has sessions.
pub(crate) type UsedRanges = [bool; 256];

/// The ranges that a new generation may skip. A record tells a new range from an old one only
/// within half of all ranges.
const MAX_SKIPPED_RANGES: u32 = 127;

/// An old server that may be about to reconnect, and would reject secret passwords.
#[derive(Clone, Copy)]
pub(super) struct RecentOldServer {
    /// That server, or the restarted leader that cannot tell whether there was one.
    blocker: (Sid, Blocker),
    until_ms: u64,
}

impl RecentOldServer {
    /// Returns the old server of the previous term. If that was a member, it may have led, and
    /// could not tell of its old observers. Those reconnect within a tick.
    pub(super) fn inherit(now_ms: u64, shared: &Shared) -> Option<Self> {
        let announcement = shared.session_key.as_ref()?.announcement;
        let init_limit = shared.options.init_limit;
        let (blocker, ticks) = match announcement.blocker {
            None if announcement.record.is_none() => {
                ((shared.me(), Blocker::Restarted), init_limit)
            }
            Some(blocker @ (_, Blocker::Restarted)) => (blocker, init_limit),
            Some((sid, Blocker::Old | Blocker::RecentlyOld)) => {
                let is_member = shared.config.members.contains_key(&sid);
                ((sid, Blocker::RecentlyOld), if is_member { 1 } else { init_limit })
            }
            _ => return None,
        };
        Some(Self { blocker, until_ms: now_ms + shared.ticks_ms(ticks) })
    }
}

/// The reports of the servers that are connected now, and the members that there should be.
struct Census {
    /// This leader's report comes first.
    reports: Vec<KeyReport>,
    /// The servers of the active and of a proposed configuration.
    members: BTreeSet<Sid>,
}

impl Census {
    fn of_members(&self) -> impl Iterator<Item = &KeyReport> {
        self.reports.iter().filter(|report| self.members.contains(&report.sid))
    }

    /// Returns the records of this leader and of the members.
    fn records(&self) -> impl Iterator<Item = KeyRecord> {
        let reported = self.of_members().filter(|_| !mutant!(ReportedKeyIgnored));
        self.reports[0].record.into_iter().chain(reported.flat_map(|it| it.record))
    }

    fn has_conflicting_keys(&self) -> bool {
        let first = self.records().find(|it| it.is_shared);
        first.is_some_and(|first| self.records().any(|it| it.conflicts_with(&first)))
    }

    fn absent_member(&self) -> Option<Sid> {
        self.members.iter().copied().find(|sid| self.reports.iter().all(|it| it.sid != *sid))
    }

    fn unlisted_old_server(&self) -> Option<Sid> {
        let is_unlisted = |report: &&KeyReport| !self.members.contains(&report.sid);
        self.reports.iter().filter(is_unlisted).find(|it| it.is_old).map(|it| it.sid)
    }

    /// Returns whether an unlisted server is old, and all members have joined with this release.
    fn has_only_unlisted_old_servers(&self) -> bool {
        self.unlisted_old_server().is_some()
            && self.absent_member().is_none()
            && self.of_members().all(|report| !report.is_old)
    }

    /// Returns a server that turns protection off. An unlisted one comes first, because the next
    /// leader must remember it for longer.
    fn incompatible_server(&self) -> Option<(Sid, Blocker)> {
        let old_member = || self.of_members().find(|it| it.is_old).map(|it| it.sid);
        if let Some(sid) = self.unlisted_old_server().or_else(old_member) {
            return Some((sid, Blocker::Old));
        }

        let counts = |sid| self.members.contains(&sid) || mutant!(UnlistedObserverCloses);
        let with_option = self.reports.iter().filter(|it| it.has_compatible_with && counts(it.sid));
        with_option.map(|it| it.sid).min().map(|sid| (sid, Blocker::CompatibleWith))
    }

    fn has_stored(&self, sid: Sid, record: Option<KeyRecord>) -> bool {
        self.reports.iter().any(|it| it.sid == sid && it.is_stored && it.record == record)
    }

    /// Returns a server whose clients may hold secret passwords.
    fn undrained_server(&self, record: KeyRecord) -> Option<Sid> {
        let is_drained = |it: &KeyReport| it.is_old || (it.is_drained && it.record == Some(record));
        let undrained = self.reports.iter().filter(|it| !is_drained(it));
        // A server without the option is the one that the operator has to change.
        let first = undrained.min_by_key(|it| (it.has_compatible_with, it.sid));
        self.absent_member().or(first.map(|it| it.sid))
    }
}

impl Leading {
    /// Advances the key record as far as the reports allow, and announces any change. A new
    /// generation, and a choice between two keys, need the `used` ranges; without them, this asks
    /// the caller for a second call.
    pub(crate) fn update_session_key(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        used: Option<&UsedRanges>,
    ) {
        let Some(mut state) = shared.session_key.take() else { return };
        let own = state.report(now_ms, shared.me());
        let members = shared.config.members.keys().chain(shared.last_seen().members.keys());
        let census = Census {
            reports: std::iter::once(own).chain(self.learners.key_reports()).collect(),
            members: members.copied().collect(),
        };

        if used.is_none() && census.has_conflicting_keys() {
            shared.outputs.push_back(Output::Client(ClientEvent::RangeWanted));
            shared.session_key = Some(state);
            return;
        }

        let mut record = self.merge_records(shared, &census, used);
        let blocker = self.find_blocker(now_ms, shared, &census, record);
        match (blocker, &mut record) {
            (Some((_, Blocker::Old | Blocker::CompatibleWith)), Some(record)) => {
                *record = record.close()
            }
            // All members have joined the ensemble that a standalone server has grown into.
            (None, Some(record)) if record.phase != KeyPhase::Closed => {
                record.is_shared |= !self.is_standalone
            }
            (Some(_), Some(_)) => {}
            // Without a key, only an unlisted old server needs a record. A closed one makes the
            // ensemble wait for that server even after a restart of all members.
            (Some(_), None) if !census.has_only_unlisted_old_servers() => {}
            _ => match used {
                Some(used) => {
                    let next = self.next_generation(&state, record, used);
                    record =
                        next.map(|it| if blocker.is_some() { it.close() } else { it }).or(record)
                }
                None if record.is_some() || state.options.fresh.is_some() => {
                    shared.outputs.push_back(Output::Client(ClientEvent::RangeWanted))
                }
                None => {}
            },
        }

        if let Some(record) = record {
            state.set_record(record, &mut shared.outputs);
        }
        let unstored = || {
            let member = census.members.iter().find(|sid| !census.has_stored(**sid, record));
            (member.copied().unwrap_or(shared.me()), Blocker::NotStored)
        };
        state.announcement = KeyAnnouncement {
            blocker: (!self.is_protecting(record)).then(|| blocker.unwrap_or_else(unstored)),
            undrained: record.and_then(|record| census.undrained_server(record)),
            is_rollback_prepared: census.absent_member().is_none()
                && census.of_members().all(|report| report.has_compatible_with),
            record,
        };

        if self.is_established() {
            state.update_drain(now_ms, &mut shared.outputs);
        }
        shared.session_key = Some(state);
        self.learners.announce_session_key(shared);
    }

    /// Returns a server that runs ZooKeeper, may do so, or is prepared to, with the reason. A
    /// connected old server counts even if `config` does not list it, because it would receive it.
    pub(crate) fn find_possibly_old_server(
        &self,
        shared: &Shared,
        config: &Config,
    ) -> Option<(Sid, &'static str)> {
        const HAS_OPTION: &str = "has oxkeeper.compatibleWith";
        if shared.options.compatible_with.is_some() {
            return Some((shared.me(), HAS_OPTION));
        }

        let reports: Vec<KeyReport> = self.learners.key_reports().collect();
        if let Some(old) = reports.iter().find(|report| report.is_old) {
            return Some((old.sid, "runs ZooKeeper"));
        }

        let mut others = config.members.keys().copied().filter(|sid| *sid != shared.me());
        others.find_map(|sid| match reports.iter().find(|report| report.sid == sid) {
            Some(report) => report.has_compatible_with.then_some((sid, HAS_OPTION)),
            None => Some((sid, "is not connected")),
        })
    }

    /// Returns the latest of the members' records, in its next phase if a quorum has stored it.
    fn merge_records(
        &self,
        shared: &Shared,
        census: &Census,
        used: Option<&UsedRanges>,
    ) -> Option<KeyRecord> {
        // A key that is left over from another ensemble covers no session here.
        let is_in_use = |record: &KeyRecord| {
            let is_used = |range: u8| used.is_some_and(|used| used[usize::from(range)]);
            (0..=u8::MAX).any(|range| is_used(range) && record.covers_range(range))
        };
        let record = census.records().reduce(|best, it| {
            let is_only_one_in_use =
                it.conflicts_with(&best) && is_in_use(&it) && !is_in_use(&best);
            if is_only_one_in_use || it.supersedes(&best) { it } else { best }
        })?;

        // `password-keeps-session`: each later leader hears from one of this quorum. An old server
        // stores nothing, so it does not count.
        let has_stored = |sid| census.has_stored(sid, Some(record));
        let is_confirmed =
            shared.is_quorum(has_stored) || (self.is_granted(shared) && has_stored(shared.me()));
        let phase = match record.phase {
            KeyPhase::Opening if is_confirmed => KeyPhase::Open,
            KeyPhase::Closing if is_confirmed => KeyPhase::Closed,
            phase => phase,
        };
        Some(KeyRecord { phase, ..record })
    }

    /// Returns the server that turns protection off, or keeps it from being turned on.
    fn find_blocker(
        &mut self,
        now_ms: u64,
        shared: &Shared,
        census: &Census,
        record: Option<KeyRecord>,
    ) -> Option<(Sid, Blocker)> {
        if let Some(sid) = census.unlisted_old_server() {
            let until_ms = now_ms + shared.ticks_ms(shared.options.init_limit);
            self.recent_old_server =
                Some(RecentOldServer { blocker: (sid, Blocker::RecentlyOld), until_ms });
        }

        let incompatible = census.incompatible_server();
        if incompatible.is_some() || self.is_protecting(record) {
            return incompatible;
        }

        // An absent member may be old, or have the only copy of the key.
        let absent = census.absent_member().map(|sid| (sid, Blocker::Absent));
        let recent = self.recent_old_server.filter(|recent| now_ms < recent.until_ms);
        let recent = recent.map(|recent| recent.blocker);
        let is_closed = record.is_some_and(|record| record.phase >= KeyPhase::Closing);
        match recent {
            Some((_, Blocker::Restarted)) => recent.filter(|_| is_closed).or(absent),
            Some((sid, _)) if !census.members.contains(&sid) => recent,
            _ => absent.or(recent),
        }
    }

    fn is_protecting(&self, record: Option<KeyRecord>) -> bool {
        record.is_some_and(|it| it.phase == KeyPhase::Open && (it.is_shared || self.is_standalone))
    }

    /// Returns the generation after a closed one, or the first of a new key. Its range has no
    /// session, because a client of that range could hold the derived password.
    fn next_generation(
        &self,
        state: &SessionKeyState,
        closed: Option<KeyRecord>,
        used: &UsedRanges,
    ) -> Option<KeyRecord> {
        let (key, from) = match closed {
            Some(closed) => (closed.key, closed.generation.checked_add(1)?),
            None => state.options.fresh.map(|(key, range)| (key, range.into()))?,
        };
        let mut generations = from..=from.saturating_add(MAX_SKIPPED_RANGES);
        let mut generation = generations.find(|it| !used[usize::from(*it as u8)])?;
        if let Some(closed) = closed.filter(|_| mutant!(RangeReopened)) {
            generation = closed.generation + 256;
        }

        Some(KeyRecord {
            key,
            first: closed.map_or(generation, |closed| closed.first),
            generation,
            phase: KeyPhase::Opening,
            is_shared: !self.is_standalone,
        })
    }
}
