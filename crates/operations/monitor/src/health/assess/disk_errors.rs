//! The health check `disk-errors`: writes to a data directory fail or hang. A server keeps serving
//! as long as it can append to its open transaction log, so clients notice nothing. But it has to
//! create files in the next election, and would fail then.

use super::{DraftFinding, waited_ms};
use crate::health::{Facts, Kind, Repair, Severity};
use std::collections::BTreeMap;

/// A write of a few bytes that takes longer is reported as hung.
const HUNG_MS: u64 = 30_000;

/// A kind of write whose failure does not stop the server. If several kinds fail, the first in this
/// order is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskWrite {
    /// Any write, because a network file system is unreachable.
    Access,
    /// A temporary file in each data directory.
    Probe,
    /// The last committed zxid.
    EpochRecord,
    /// One of this server's own snapshots.
    Snapshot,
    /// The session key. A file that cannot be read counts too, because it is not replaced.
    SessionKey,
}

/// The failures of the [`DiskWrite`]s, and of storing a leader's snapshot.
#[derive(Clone, Debug, Default)]
pub struct DiskErrors {
    /// The error of each write whose last attempt has failed.
    pub failures: BTreeMap<DiskWrite, String>,
    /// Why the last snapshot from a leader could not be stored, until the server has joined.
    pub leader_snapshot: Option<String>,
    /// When the periodic small writes began, while they are in progress.
    pub writing_since_ms: Option<u64>,
}

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    // `disk-full` and `files-damaged` name the cause, and have better advice.
    let is_corrupt = facts.file_corruption.as_ref().is_some_and(|it| it.repair != Repair::Done);
    if is_corrupt || facts.disk_full_since_ms.is_some() || facts.directory_problem.is_some() {
        return None;
    }

    // A failure to store the leader's snapshot is reported by the module `joining`, as the reason
    // why the server does not serve.
    let errors = &facts.disk_errors;
    if errors.leader_snapshot.is_some() {
        return None;
    }

    let message = match errors.failures.first_key_value() {
        Some((DiskWrite::Access, error)) => format!("a network file system is down: {error}"),
        Some((DiskWrite::Probe, error)) => format!("a data directory is not writable: {error}"),
        Some((DiskWrite::EpochRecord, error)) => {
            format!("oxkeeper.epochs cannot be written to dataDir: {error}")
        }
        Some((DiskWrite::Snapshot, error)) => {
            format!("snapshots cannot be written to dataDir: {error}")
        }
        Some((DiskWrite::SessionKey, error)) => {
            let message = format!("the session key cannot be stored in dataDir: {error}");
            let remedy = "check the free space, and the owner of oxkeeper.key; if that file could \
                          not be read, reload the server afterwards";
            return Some(DraftFinding::new(Kind::DiskErrors, Severity::Warning, message, remedy));
        }
        // A hang is reported only while the server is serving, because a sync with the leader can
        // keep the files busy for longer than `HUNG_MS`.
        None if is_hung(facts) && facts.service.is_serving => {
            "a write to a data directory hangs".into()
        }
        None => return None,
    };
    let remedy = "check the mount, its free space and the kernel log before you stop any other \
                  server; this one keeps retrying";
    Some(DraftFinding::new(Kind::DiskErrors, Severity::Warning, message, remedy))
}

/// Returns whether the small writes of an election would succeed. A failed snapshot does not tell:
/// it is much larger, and may be long ago. An election does not need the session key.
pub(super) fn is_writable(facts: &Facts) -> bool {
    let is_needed =
        |write: &DiskWrite| !matches!(write, DiskWrite::Snapshot | DiskWrite::SessionKey);
    let has_failed = facts.disk_errors.failures.keys().any(is_needed);
    !(has_failed || is_hung(facts) || facts.is_log_blocked || facts.disk_full_since_ms.is_some())
}

fn is_hung(facts: &Facts) -> bool {
    facts.disk_errors.writing_since_ms.is_some_and(|ms| waited_ms(facts, ms) > HUNG_MS)
}

#[cfg(test)]
mod tests {
    use super::super::tests::standalone_facts;
    use super::*;

    #[test]
    fn failed_write_is_a_warning_unless_the_disk_is_known_to_be_full() {
        for write in
            [DiskWrite::Access, DiskWrite::Probe, DiskWrite::EpochRecord, DiskWrite::Snapshot]
        {
            let mut facts = standalone_facts();
            facts.disk_errors.failures.insert(write, "EIO".to_owned());
            let draft = finding(&facts).expect("a finding");
            assert_eq!(draft.severity, Severity::Warning);
            assert!(draft.message.ends_with("EIO"));
            assert_eq!(is_writable(&facts), write == DiskWrite::Snapshot);

            facts.disk_full_since_ms = Some(1);
            assert!(finding(&facts).is_none() && !is_writable(&facts));
        }
    }

    #[test]
    fn hung_write_is_reported_unless_the_process_was_paused() {
        let mut facts = standalone_facts();
        facts.disk_errors.writing_since_ms = Some(facts.now.mono_ms - HUNG_MS - 1);
        assert!(finding(&facts).is_some());

        facts.unpaused_since_ms = facts.now.mono_ms - HUNG_MS;
        assert!(finding(&facts).is_none());
    }
}
