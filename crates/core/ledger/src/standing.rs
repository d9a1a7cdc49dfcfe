//! Reads the epochs and history that a server may claim in elections after startup, and warns if
//! its files show data loss.

use log::warn;
use oxkeeper_proto::{EpochStarts, MismatchRun};
use oxkeeper_store::recovery::evidence::DataLoss;
use oxkeeper_store::{EpochError, Evidence, StartupFindings, Store};
use oxkeeper_zab::{DurableState, Sid};

/// Classifies the files of the member `me` (see [`oxkeeper_store::recovery::standing`]), tells the
/// operator if they are not as the member left them, and returns the state that consensus starts
/// from.
///
/// `is_allowed_by_operator` says that the operator lets a new member vote although a voter is
/// missing (`newcomer-waits`) or was not restored (`restored-votes-lowest`). The file `initialize`
/// has the same effect. `mismatch` is the recovered tree's last run of digest mismatches.
///
/// # Errors
/// When an epoch file is corrupt or cannot be written.
pub fn load_durable_state(
    store: &Store,
    me: Sid,
    is_allowed_by_operator: bool,
    mismatch: Option<MismatchRun>,
) -> Result<DurableState, EpochError> {
    let findings = store.startup_findings();
    let logged = store.log_summary();
    let mismatch = mismatch.filter(|run| !run.is_excusable).map(|run| run.range);
    let epochs = store.epochs().load(
        StartupFindings { server: Some(me.0), is_allowed_by_operator, mismatch, ..findings },
        logged,
        |zxid| store.mark_at(zxid),
    )?;
    store.data_directories().remember_state_files(true);
    if let Some(evidence) = epochs.evidence {
        warn_of_evidence(evidence);
    }

    let mut durable = DurableState {
        last_zxid: findings.last,
        accepted: epochs.accepted,
        current: epochs.current,
        standing: epochs.standing,
        is_allowed_by_operator: is_allowed_by_operator || findings.is_initialized,
        // A DIFF cannot fill a hole in the middle, so the member must ask for a snapshot.
        has_diverged: epochs.has_hole,
        zookeeper_epoch: epochs.is_mismatch_from_zookeeper.then(|| findings.last.epoch()),
        is_copy: epochs.is_copy,
        last_mark: logged.last.mark,
        last_committed: epochs.last_committed,
        restore: store.restore_marker().cloned(),
        wall_offset_ms: 0,
        // `oxkeeper.epochs` lists the epochs up to the snapshot, and the log shows the later ones.
        epoch_starts: EpochStarts::joined(
            epochs.epoch_starts,
            logged.snapshot_zxid,
            logged.epoch_starts.clone(),
        ),
    };

    // Unlike other signs of data loss, a corrupt snapshot is not recorded in `oxkeeper.epochs`.
    // Every start finds the file again, until a snapshot from the leader replaces it.
    if let Some(zxid) = findings.corrupt_snapshot {
        warn!(
            "Cannot read snapshot {zxid}, and cannot verify that the older snapshot {} with the \
             transaction logs leads to the same state. This server cannot vote until it has \
             received a snapshot from the leader. Only if the other servers can never form a \
             quorum: move the corrupt snapshot out of version-2 and restart this server.",
            logged.snapshot_zxid
        );
        durable.mark_diverged();
    }
    Ok(durable)
}

fn warn_of_evidence(evidence: Evidence) {
    match evidence {
        Evidence::Loss(DataLoss::Discarded) => {
            warn!("{evidence} It cannot vote until it has synced with a leader.")
        }
        Evidence::Loss(_) => warn!(
            "{evidence} This server cannot vote until it has synced with a leader. Check that the \
             dataLogDir disk is mounted; if it is, start all other servers. If they cannot form a \
             quorum, see docs/runbooks/cannot-join.md."
        ),
        Evidence::Foreign(_) | Evidence::AcceptedLoss(_) => {
            warn!("{evidence} This server joins the ensemble like a new member.")
        }
    }
}
