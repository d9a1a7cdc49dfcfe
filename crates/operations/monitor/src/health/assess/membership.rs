//! The health check `membership`: reports what an empty server or `oxkeeper.autoReconfig` is
//! waiting for. The finding is a note at first, and becomes a warning or critical if the same wait
//! outlasts its grace period.

use super::{DraftFinding, HealthHistory, age_ms, grace_period_ms};
use crate::health::{Facts, Kind, Severity};
use oxkeeper_zab::membership::Wait;

/// The grace period for waits that are normal in a Kubernetes rollout. DNS caches and the kubelet's
/// delivery of a ConfigMap can delay a change for this long.
pub(super) const ROLLOUT_GRACE_MS: u64 = 180_000;

pub(super) fn finding(facts: &Facts, history: &HealthHistory) -> Option<DraftFinding> {
    let wait = facts.membership_wait.as_ref()?;
    if facts.service.is_stopping {
        return None;
    }

    let (grace_ms, severity) = match wait {
        Wait::Bootstrap { .. }
        | Wait::Founder(_)
        | Wait::RecordedVoters { .. }
        | Wait::OtherLeader { .. } => (grace_period_ms(facts), Severity::Critical),
        Wait::Remaining(_) => (grace_period_ms(facts), Severity::Warning),
        Wait::Surplus(_) | Wait::OwnAddress | Wait::Unreachable(_) => {
            (ROLLOUT_GRACE_MS, Severity::Warning)
        }
    };

    let (message, remedy) = wait.describe();
    let since_ms = history.findings.get(&(Kind::Membership, None, message.clone()));
    let persists = since_ms.is_some_and(|since_ms| age_ms(facts, *since_ms) > grace_ms);
    let severity = if persists { severity } else { Severity::Note };

    let subject = message.clone();
    Some(DraftFinding::new(Kind::Membership, severity, message, remedy).with_subject(subject))
}
