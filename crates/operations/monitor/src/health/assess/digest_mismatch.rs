//! The health check `digest-mismatch` on a standalone server, whose mismatch has not stopped the
//! start. Its next transaction matches its data, so a later start notices nothing.

use super::DraftFinding;
use crate::health::{Facts, Kind, Severity};

const REMEDY: &str = "copy dataDir and dataLogDir before a restart or a purge, and look for a \
                      missing transaction log: see docs/runbooks/corrupt-data.md";

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    // For a member, see `digest_dispute.rs`.
    let zxid = facts.digest_mismatch.filter(|_| facts.ensemble.is_none())?;

    // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
    let message = format!(
        "digest mismatch after recovery at zxid {zxid}: data may be missing or wrong, and a \
         restart hides the damage"
    );
    Some(DraftFinding::new(Kind::DigestMismatch, Severity::Warning, message, REMEDY))
}
