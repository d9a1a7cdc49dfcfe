//! A restore's policy for the files of a history: it loads the newest suitable snapshot, replays
//! the logs, and refuses a gap or a digest mismatch. Each refusal knows the last state before the
//! fault.

use super::{Restored, with_notes};
use crate::access::Readers;
use crate::snapshot::{Snapshot, first_exact_zxid, load_from_disk};
use crate::walk::walk;
use crate::{Failure, OnProgress};
use oxkeeper_proto::txn::{DIGEST_VERSION, LoggedTxn};
use oxkeeper_proto::{EpochStarts, Zxid};
use oxkeeper_store::walk::{DataFile, Files, Step};
use oxkeeper_tree::{CHARSET_EXPLANATION, NoopSink, TreeOptions};
use std::fs;
use std::ops::ControlFlow;

/// How many older snapshots are tried after a digest mismatch. Each one costs a replay.
const MAX_FALLBACK_SNAPSHOTS: usize = 2;

/// Why a state cannot be restored.
pub(crate) struct Refusal {
    pub reason: String,
    /// The last zxid before the fault that can be restored.
    pub salvage: Option<Zxid>,
    pub notes: Vec<String>,
}

impl Refusal {
    pub(crate) fn new(reason: String, salvage: Option<Zxid>) -> Self {
        Self { reason, salvage, notes: Vec::new() }
    }

    /// Returns the failure for a command that selects a zxid with `option`.
    pub(crate) fn into_failure(self, option: &str) -> Failure {
        let mut reason = self.reason;
        if let Some(zxid) = self.salvage {
            reason += &format!(". To accept the loss of all later changes, use {option} {zxid}");
        }
        Failure::unexpected(with_notes(&reason, &self.notes))
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::new(failure.message, None)
    }
}

/// The files from which states are rebuilt.
#[derive(Clone, Copy)]
pub(crate) struct Rebuild<'a> {
    pub files: &'a Files,
    pub ignores_digests: bool,
    pub progress: OnProgress<'a>,
}

/// A state on its way from a snapshot through the logs.
pub(super) struct Replay {
    pub state: Restored,
    /// The latest change in the snapshot. Only a later digest confirms the tree.
    exact: Zxid,
    /// The first mismatch that no later match has cleared: its zxid, and the expected and computed
    /// digests.
    pub mismatch: Option<(Zxid, u64, u64)>,
    /// Whether the snapshot's own digest differs in a way that a charset may explain.
    is_snapshot_unverified: bool,
    /// The gap or undecodable record at which the replay has stopped.
    obstacle: Option<String>,
}

impl Rebuild<'_> {
    /// Rebuilds the state at a zxid, or else the newest one.
    pub(crate) fn state(&self, wanted: Option<Zxid>) -> Result<Restored, Refusal> {
        let mut notes = Vec::new();
        for file in self.snapshots_up_to(wanted.unwrap_or(Zxid(i64::MAX))) {
            let replay = match self.replay_best(file, wanted)? {
                Ok(replay) => replay,
                Err(reason) => {
                    notes.push(reason);
                    continue;
                }
            };
            return match self.judge(file, replay, wanted) {
                Ok(mut state) => {
                    state.notes.splice(..0, notes);
                    Ok(state)
                }
                Err(refusal) => Err(Refusal { notes, ..refusal }),
            };
        }

        let reason = match (wanted, self.files.snapshots.first()) {
            (_, None) => {
                format!("No snapshot found in {}", self.files.snapshot_directory.display())
            }
            (Some(wanted), Some(DataFile { zxid, .. })) => format!(
                "No usable snapshot at or before zxid {wanted}; the oldest snapshot has zxid {zxid}"
            ),
            (None, _) => "No usable snapshot found".to_owned(),
        };
        Err(Refusal { reason, salvage: None, notes })
    }

    /// Returns the snapshots up to a zxid, the newest first.
    pub(super) fn snapshots_up_to(&self, zxid: Zxid) -> impl Iterator<Item = &DataFile> {
        self.files.snapshots.iter().rev().filter(move |file| file.zxid <= zxid)
    }

    /// Replays from a snapshot. After a digest mismatch, it uses an older one if the logs' digests
    /// confirm the result. The inner error says why the snapshot is of no use.
    pub(super) fn replay_best(
        &self,
        file: &DataFile,
        wanted: Option<Zxid>,
    ) -> Result<Result<Replay, String>, Failure> {
        let replay = match self.replay_from(file, wanted)? {
            Ok(replay) => replay,
            unusable => return Ok(unusable),
        };

        // A replay cannot repair every fuzzy snapshot. If a session closes after ZooKeeper has
        // written a parent but before its ephemeral child, and the transaction lists no paths, the
        // parent's `pzxid` stays outdated. With a non-ASCII path, that passes for a JVM's charset,
        // unless some digest has matched.
        let is_doubtful = replay.state.is_unverified && replay.state.digests_matched == 0;
        let mut older = self.snapshots_up_to(Zxid(file.zxid.0 - 1)).peekable();
        if (replay.mismatch.is_none() && !is_doubtful) || older.peek().is_none() {
            return Ok(Ok(replay));
        }

        // Drop this tree before building another, because two may not fit into memory.
        let reached = replay.state.zxid;
        drop(replay);
        for older in older.take(MAX_FALLBACK_SNAPSHOTS) {
            if let Ok(Ok(mut replay)) = self.replay_from(older, wanted)
                && replay.mismatch.is_none()
                && replay.state.zxid == reached
                && replay.state.digests_matched > 0
                && !(is_doubtful && replay.state.is_unverified)
            {
                let note =
                    format!("Skipping snapshot {}: it leads to a digest mismatch", file.name);
                replay.state.notes.push(note);
                return Ok(Ok(replay));
            }
        }
        self.replay_from(file, wanted)
    }

    /// Loads a snapshot, and replays the logs up to `wanted` or to their end.
    fn replay_from(
        &self,
        file: &DataFile,
        wanted: Option<Zxid>,
    ) -> Result<Result<Replay, String>, Failure> {
        let mut replay = match self.load(file) {
            Ok(replay) => replay,
            Err(failure) => return Ok(Err(failure.message)),
        };

        let exact = replay.exact;
        if wanted.is_none_or(|wanted| exact <= wanted) {
            self.advance(&mut replay, wanted)?;
        }
        // The logs may end before the transactions that a fuzzy snapshot contains.
        if replay.state.zxid < exact {
            let name = &file.name;
            return Ok(Err(format!(
                "Skipping fuzzy snapshot {name}: it contains changes up to zxid {exact}"
            )));
        }
        Ok(Ok(replay))
    }

    fn load(&self, file: &DataFile) -> Result<Replay, Failure> {
        let Files { disk, snapshot_directory, log_directory, .. } = self.files;
        let path = self.files.snapshot_path(file);
        let snapshot = load_from_disk(disk, &path, TreeOptions::default())?;
        (self.progress)(fs::metadata(&path).map_or(0, |metadata| metadata.len()));
        let end = snapshot.end.clone().map_err(|reason| {
            Failure::unexpected(format!("{} is corrupt: {reason}", path.display()))
        })?;

        let base = file.zxid;
        let exact = first_exact_zxid(disk, &path, &snapshot)?.max(base);
        let Snapshot { mut tree, .. } = snapshot;
        tree.set_last_zxid(base);

        let mut mismatch = None;
        match end.digest.filter(|digest| digest.version == DIGEST_VERSION && digest.zxid >= base) {
            Some(digest) if digest.zxid > base => {
                tree.expect_digest_at(digest.zxid, Some(digest.digest))
            }
            // A server that has applied no transaction writes a digest of zeros.
            Some(digest)
                if exact == base && base > Zxid::ZERO && digest.digest != tree.digest() =>
            {
                mismatch = Some((base, digest.digest, tree.digest()));
            }
            _ => {}
        }
        // A JVM may have hashed a non-ASCII path in another charset, so the mismatch proves nothing.
        let is_unverified = mismatch.take_if(|_| tree.has_non_ascii_path()).is_some();

        let readers = Readers::of_files([snapshot_directory, log_directory]);
        let state = Restored {
            is_unverified,
            epoch_starts: self.epoch_starts_through(base),
            ..Restored::new(tree, base, file.name.clone(), readers.unwrap_or(Readers::Owner))
        };
        Ok(Replay { state, exact, mismatch, is_snapshot_unverified: is_unverified, obstacle: None })
    }

    /// Returns the recorded epoch starts up to a snapshot. The replay adds the later ones.
    fn epoch_starts_through(&self, snapshot: Zxid) -> EpochStarts {
        if snapshot == Zxid::ZERO {
            return EpochStarts::for_empty_history();
        }

        // ZooKeeper does not update the record, and may have replaced the history.
        let recorded = (!self.files.has_zookeeper_run).then_some(&self.files.record.epoch_starts);
        recorded.cloned().unwrap_or_default().joined(snapshot, EpochStarts::default())
    }

    /// Applies the logs up to the zxid `wanted`, or to their end, or to the first gap.
    pub(super) fn advance(&self, replay: &mut Replay, wanted: Option<Zxid>) -> Result<(), Failure> {
        replay.assess(self.ignores_digests);
        let mut note = None;
        walk(self.files, replay.state.zxid, &mut |step| {
            match step {
                _ if Some(replay.state.zxid) == wanted => return ControlFlow::Break(()),
                Step::Record(at, _) if wanted.is_some_and(|wanted| at.zxid > wanted) => {
                    return ControlFlow::Break(());
                }
                Step::Record(at, record) => {
                    (self.progress)(record.payload.len() as u64);
                    replay.state.epoch_starts.note(replay.state.zxid, at.zxid, record.payload);
                    match LoggedTxn::read(record.payload) {
                        Ok(logged) => replay.apply(&logged, self.ignores_digests),
                        Err(error) => {
                            let reason = format!("Cannot decode transaction {}: {error}", at.zxid);
                            replay.obstacle = Some(reason);
                        }
                    }
                }
                Step::Gap(gap) if !self.files.is_unfinished_copy(&gap) => {
                    replay.obstacle = Some(gap.to_string());
                }
                Step::Note(text) => note = Some(text),
                _ => {}
            }
            if replay.obstacle.is_some() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        })?;

        replay.state.notes.extend(note);
        Ok(())
    }

    /// Accepts or refuses the result of a replay for which the snapshot `file` was chosen.
    fn judge(
        &self,
        file: &DataFile,
        replay: Replay,
        wanted: Option<Zxid>,
    ) -> Result<Restored, Refusal> {
        let Replay { mut state, mismatch, obstacle, .. } = replay;
        let missing = wanted.filter(|wanted| *wanted != state.zxid).map(|wanted| {
            format!("zxid {wanted} not found: the closest earlier zxid is {}", state.zxid)
        });
        let mismatch = mismatch.map(|(zxid, announced, actual)| {
            state.mismatch = Some(zxid);
            format!("Digest mismatch at zxid {zxid}: expected {announced:#x}, computed {actual:#x}")
        });
        let refused_mismatch = mismatch.as_ref().filter(|_| !self.ignores_digests).map(|reason| {
            format!(
                "{reason}. If ZooKeeper wrote these files and you trust them, use --ignore-digests"
            )
        });

        if let Some(reason) = obstacle.or(missing).or(refused_mismatch) {
            let last_trusted = state.last_trusted;
            drop(state);
            return Err(Refusal::new(
                reason,
                last_trusted.or_else(|| self.last_trusted_before(file)),
            ));
        }

        state.notes.extend(mismatch);
        if state.is_unverified {
            state.notes.push(format!("Digests not verified: {CHARSET_EXPLANATION}"));
            if let Some(start) = state.tree.unverified_epoch_start() {
                state.notes.push(format!(
                    "Transactions may be missing before zxid {start}, or before a later election. \
                     If every server has used UTF-8, do not rely on these files"
                ));
            }
        }
        state.tree.set_last_zxid(state.zxid);
        Ok(state)
    }

    /// Returns the last zxid that can be restored without a snapshot that is itself wrong.
    fn last_trusted_before(&self, file: &DataFile) -> Option<Zxid> {
        let until = Zxid(file.zxid.0 - 1);
        let mut older = self.snapshots_up_to(until).take(MAX_FALLBACK_SNAPSHOTS);
        older.find_map(|older| self.replay_from(older, Some(until)).ok()?.ok()?.state.last_trusted)
    }
}

impl Replay {
    fn apply(&mut self, logged: &LoggedTxn<'_>, ignores_digests: bool) {
        let state = &mut self.state;
        let zxid = Zxid(logged.header.zxid);
        let has_digest = logged.digest.is_some_and(|digest| digest.version == DIGEST_VERSION);

        match state.tree.apply(logged, &mut NoopSink).digest_mismatch {
            Some(found) if found.is_excusable => state.is_unverified = true,
            Some(found) => {
                self.mismatch.get_or_insert((found.zxid, found.announced, found.actual));
                state.is_unverified = false;
            }
            None if zxid > self.exact && has_digest => {
                // The tree is right, so an earlier digest was wrong.
                self.mismatch = None;
                state.is_unverified = false;
                state.digests_matched += 1;
            }
            None => {}
        }

        state.zxid = zxid;
        state.time_ms = Some(logged.header.time);
        state.transactions += 1;
        self.assess(ignores_digests);
    }

    /// Notes whether a restore that ended here would succeed.
    fn assess(&mut self, ignores_digests: bool) {
        let state = &mut self.state;
        // Only an election can hide a gap from the replay. But a gap before the snapshot would show
        // in the same way, unless a digest has matched since, or the snapshot's own digest differs.
        let is_charset_likely = state.digests_matched > 0 || self.is_snapshot_unverified;
        state.may_lack_changes = state.is_unverified
            && (state.tree.unverified_epoch_start().is_some() || !is_charset_likely);

        let is_trusted = ignores_digests || (self.mismatch.is_none() && !state.may_lack_changes);
        if is_trusted && state.zxid >= self.exact {
            state.last_trusted = Some(state.zxid);
        }
    }
}
