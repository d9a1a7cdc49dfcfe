//! Judges the files of a standalone server.
//!
//! No leader can supply what such a server has lost, and its first snapshot or transaction would
//! hide the loss. So it refuses to start until an operator has found the data, or has accepted the
//! loss with the file `initialize`. It has no vote, so a corrupt or unreadable record, which shows
//! no loss, only causes a warning.

use super::last_zxid;
use crate::format::epoch_record::AcceptedMismatch;
use crate::names;
use crate::recovery::Corrupt;
use crate::recovery::evidence::{
    DifferingDigests, Evidence, MixedLogs, Overrides, ReplayEvidence, RescueSnapshot,
};
use oxkeeper_proto::Zxid;

const OVERRIDE: &str = "Only if you accept the loss: create the file `initialize` in dataLogDir \
                        (or dataDir, if that is not set) and restart.";

/// What a standalone server must record and report before it serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandaloneVerdict {
    accepted_losses: Vec<ProvenLoss>,
    mismatch: Option<MismatchAction>,
    replaced_at: Option<Zxid>,
    ends_early: bool,
}

/// A proof that the recovered data is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProvenLoss {
    /// The server has saved a later state when it exited.
    Rescued {
        /// That state.
        snapshot: RescueSnapshot,
        /// The last zxid of the recovered data.
        last: Zxid,
    },
    /// Several digests differ, and no later one matches.
    Digests(DifferingDigests),
}

/// What a standalone server does about a digest mismatch that has not stopped its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MismatchAction {
    /// It records that the operator has accepted the tree. The value is `None` if the log no longer
    /// shows the mismatch.
    Accept(Option<AcceptedMismatch>),
    /// It records and reports a persistent mismatch, which the next transaction would hide.
    Record(DifferingDigests),
    /// It reports the mismatch that an earlier start has recorded at this zxid.
    ReportRecorded(Zxid),
    /// It reports the mismatch at this zxid until it restarts.
    Report(Zxid),
}

impl StandaloneVerdict {
    /// Returns the losses that the file `initialize` overrides.
    pub fn accepted_losses(&self) -> &[ProvenLoss] {
        &self.accepted_losses
    }

    /// Returns what to do about a digest mismatch.
    pub fn mismatch(&self) -> Option<MismatchAction> {
        self.mismatch
    }

    /// Returns the last committed zxid if the logs now have another transaction there. That proves
    /// no loss, because ZooKeeper may have continued a restored history.
    pub fn replaced_at(&self) -> Option<Zxid> {
        self.replaced_at
    }

    /// Returns whether the operator has accepted a history that ends before the recorded one.
    pub(crate) fn ends_early(&self) -> bool {
        self.ends_early
    }
}

pub(super) fn judge(
    evidence: &Evidence,
    replay: Option<&ReplayEvidence>,
    overrides: Overrides,
) -> Result<StandaloneVerdict, Corrupt> {
    let last = last_zxid(evidence, overrides);
    let record = evidence.epochs.record();
    let accepted_mismatch = record.and_then(|record| record.accepted_mismatch);
    let differing = replay.and_then(|replay| replay.differing);
    let differing = differing.filter(|digests| accepted_mismatch != Some(digests.last));

    // A reload continues with the tree that the clients already use.
    let mut losses = Vec::new();
    if !evidence.is_in_use {
        let last = last.max(Zxid::ZERO);
        for snapshot in evidence.rescue_snapshots.iter().filter(|it| it.zxid > last) {
            losses.push(ProvenLoss::Rescued { snapshot: snapshot.clone(), last });
        }
        losses.extend(differing.filter(|it| it.proves_loss).map(ProvenLoss::Digests));
    }

    // The newest rescue snapshot is reported first, because it is also the remedy for the rest.
    if !overrides.initialize {
        if !matches!(losses.first(), Some(ProvenLoss::Rescued { .. })) {
            check_files(evidence, last)?;
        }
        if let Some(loss) = losses.first() {
            let remedy = format!("{} {OVERRIDE}", loss.remedy());
            return Err(Corrupt { reason: loss.reason(), remedy });
        }
    }

    let reported = record.and_then(|record| record.reported_mismatch);
    let mismatch = match (reported, differing) {
        (None, None) => None,
        _ if overrides.initialize => Some(MismatchAction::Accept(differing.map(|it| it.last))),
        (Some(zxid), _) => Some(MismatchAction::ReportRecorded(zxid)),
        (None, Some(digests)) if digests.is_persistent => Some(MismatchAction::Record(digests)),
        (None, Some(digests)) => Some(MismatchAction::Report(digests.last.zxid)),
    };
    Ok(StandaloneVerdict {
        accepted_losses: losses,
        mismatch,
        replaced_at: evidence.other_transaction().filter(|_| !evidence.is_in_use),
        ends_early: ends_early(evidence, last),
    })
}

/// Fails if the files show that the directory once had more transactions, or another history.
fn check_files(evidence: &Evidence, last: Zxid) -> Result<(), Corrupt> {
    // Data that ends early is refused anyway, but mixed files need another remedy.
    if let Some(mixed) = evidence.mixed_logs.as_ref().filter(|_| !evidence.is_in_use) {
        return Err(mixed_logs_error(mixed));
    }
    if let Some(mismatch) = &evidence.logs.mismatch {
        return Err(mismatch.to_startup_error());
    }
    if let Some(snapshot) = evidence.unfinished_snapshot {
        return Err(unfinished_snapshot_error(snapshot, last));
    }
    if ends_early(evidence, last) {
        return Err(ends_early_error(evidence, last));
    }
    evidence.hole().map_or(Ok(()), |zxid| Err(hole_error(zxid)))
}

/// Returns whether the record or `acceptedEpoch` shows that the history once reached further.
fn ends_early(evidence: &Evidence, last: Zxid) -> bool {
    evidence.epochs.recorded_commit().is_some_and(|committed| committed.zxid > last)
        || (evidence.is_empty && evidence.epochs.promised() >= 1)
}

fn mixed_logs_error(MixedLogs { zxid, paths: [first, second] }: &MixedLogs) -> Corrupt {
    Corrupt {
        reason: format!(
            "The data directory has files of two different histories: {} and {} hold different \
             transactions at zxid {zxid}.",
            first.display(),
            second.display()
        ),
        remedy: "If you have unpacked or copied a backup over existing files: move the version-2 \
                 directories aside, keep them, and unpack it again."
            .to_owned(),
    }
}

fn unfinished_snapshot_error(snapshot: Zxid, last: Zxid) -> Corrupt {
    Corrupt {
        reason: format!(
            "Snapshot {snapshot} is incomplete, and an older snapshot with the transaction logs \
             only reaches zxid {last}."
        ),
        remedy:
            "Restore the snapshot from a backup, or move it away to start from the older state."
                .to_owned(),
    }
}

fn ends_early_error(evidence: &Evidence, last: Zxid) -> Corrupt {
    let epoch_start = Zxid::new(evidence.epochs.promised() as u32, 0);
    let reached = evidence.epochs.recorded_commit().map_or(epoch_start, |it| it.zxid);

    Corrupt {
        reason: format!(
            "Committed transactions are missing: the data ends at zxid {}, but had reached \
             {reached} according to {}.",
            last.max(Zxid::ZERO),
            evidence.epochs.directory.join(names::EPOCH_RECORD).display()
        ),
        remedy: "Check that dataLogDir is configured and its disk is mounted. Only if you \
                 restored an older copy on purpose: create the file `initialize` in \
                 dataLogDir (or dataDir, if that is not set) and restart."
            .to_owned(),
    }
}

fn hole_error(zxid: Zxid) -> Corrupt {
    Corrupt {
        reason: format!("The transaction log with zxid {zxid} is missing, but later logs exist."),
        remedy: "Restore it from a backup. Only if you accept losing its transactions: create the \
                 file `initialize` in dataLogDir (or dataDir, if that is not set) and restart."
            .to_owned(),
    }
}

impl ProvenLoss {
    /// Describes the loss.
    pub fn reason(&self) -> String {
        match self {
            Self::Rescued { snapshot, last } => format!(
                "The rescue snapshot is newer than the data: the data ends at zxid {last}, but \
                 this server saved zxid {} as {} when it exited.",
                snapshot.zxid,
                snapshot.path.display()
            ),
            Self::Digests(DifferingDigests { first, expected, computed, last, .. }) => format!(
                "Transactions are missing: the digest mismatch at zxid {first} (expected \
                 {expected:#x}, computed {computed:#x}) lasts to the end of the log, at zxid {}.",
                last.zxid
            ),
        }
    }

    fn remedy(&self) -> String {
        match self {
            Self::Rescued { snapshot, .. } => format!(
                "Restore it with `oxkeeper restore --from {} --config ZOO_CFG --move-aside`, which \
                 discards any writes since that exit; see docs/runbooks/corrupt-data.md.",
                snapshot.path.display()
            ),
            Self::Digests(_) => {
                "Copy the missing transaction log into version-2, or restore a backup; see \
                 docs/runbooks/corrupt-data.md."
                    .to_owned()
            }
        }
    }
}
