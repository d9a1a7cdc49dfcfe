//! The health check `digest-mismatch` on a standalone server, whose mismatch has not stopped the
//! start. Its next transaction matches its data, so a later start notices only a recorded mismatch.

use super::DraftFinding;
use crate::health::{Facts, Kind, Severity};

const REMEDY: &str = "copy dataDir and dataLogDir before a restart or a purge, and look for a \
                      missing transaction log: see docs/runbooks/corrupt-data.md";
const RECORDED_REMEDY: &str = "copy dataDir and dataLogDir before a purge, and look for a missing \
     transaction log, or restore a backup: see docs/runbooks/corrupt-data.md. Only to accept the \
     data as it is: create the empty file `initialize` in dataLogDir (default: dataDir), and \
     restart this server";

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    // For a member, see `digest_dispute.rs`.
    let zxid = facts.digest_mismatch.filter(|_| facts.ensemble.is_none())?;

    let message =
        format!("digest mismatch after recovery at zxid {zxid}: data may be missing or wrong");
    let (message, remedy) = if facts.is_mismatch_recorded {
        (message, RECORDED_REMEDY)
    } else {
        // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
        (format!("{message}, and a restart hides the damage"), REMEDY)
    };
    Some(DraftFinding::new(Kind::DigestMismatch, Severity::Warning, message, remedy))
}
