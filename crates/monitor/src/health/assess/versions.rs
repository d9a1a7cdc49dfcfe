//! Health checks for compatibility with older ZooKeeper versions: Java servers that cannot sync
//! with this leader, and data that the version in `oxkeeper.compatibleWith` cannot read.

use super::{DraftFinding, MAX_NOTIFICATION_INTERVAL_MS};
use crate::health::{EnsembleFacts, Facts, Kind, Severity};
use oxkeeper_zab::{Role, Sid};

/// Reports a member on ZooKeeper that runs, and whose catch-up keeps failing.
pub(super) fn incompatible_member(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
) -> Option<DraftFinding> {
    let failures = ensemble.sync_failures.get(&sid)?;
    let is_current = facts.now.mono_ms < failures.retry_ms()? + MAX_NOTIFICATION_INTERVAL_MS
        && ensemble.contacts.get(&sid).is_some_and(|contact| contact.is_connected)
        && (ensemble.role == Role::Leading || !facts.service.is_serving);
    let (product, version) = match failures.is_3_4 {
        true => ("ZooKeeper 3.4", "3.4"),
        false => ("ZooKeeper", "<its version>"),
    };
    let message =
        format!("server {sid} runs {product} and repeatedly fails to sync with the leader");
    let remedy = format!(
        "set oxkeeper.compatibleWith={version} on all Oxkeeper servers and restart them. If it is \
         already set, check the logs of this server and of server {sid}"
    );
    is_current.then(|| {
        DraftFinding::new(Kind::MemberIncompatible, Severity::Warning, message, remedy)
            .for_member(sid)
    })
}

pub(super) fn newer_data(facts: &Facts) -> impl Iterator<Item = DraftFinding> {
    let draft = |subject: &str, message: String, remedy: &str| DraftFinding {
        subject: subject.to_owned(),
        ..DraftFinding::new(Kind::NewerData, Severity::Warning, message, remedy)
    };
    let znodes = facts.has_newer_znodes.then(|| {
        draft(
            "znodes",
            "the tree has container or TTL znodes, which ZooKeeper 3.4 would delete".to_owned(),
            "replace them with persistent znodes before a rollback; the log names one at each start",
        )
    });
    let txn =
        facts.ensemble.as_ref().and_then(|ensemble| ensemble.first_incompatible_txn).map(|zxid| {
            draft(
                "log",
                format!(
                    "the leader has sent transaction {zxid}, which the version in \
                 oxkeeper.compatibleWith cannot read"
                ),
                "set the option on all Oxkeeper servers, then restart this one before a rollback",
            )
        });
    znodes.into_iter().chain(txn)
}
