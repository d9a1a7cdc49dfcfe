//! Health checks for compatibility with older ZooKeeper versions: Java servers that cannot sync
//! with this leader, and data that the version in `oxkeeper.compatibleWith` cannot read.

use super::{DraftFinding, MAX_NOTIFICATION_INTERVAL_MS};
use crate::health::{EnsembleFacts, Facts, Kind, Severity};
use oxkeeper_zab::{Role, Sid};

/// Reports a running ZooKeeper server that repeatedly fails to sync with the leader.
pub(super) fn incompatible_member(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    sid: Sid,
) -> Option<DraftFinding> {
    let failures = ensemble.sync_failures.get(&sid)?;
    let is_current = facts.now.mono_ms < failures.retry_ms()? + MAX_NOTIFICATION_INTERVAL_MS
        && ensemble.contacts.get(&sid).is_some_and(|contact| contact.is_connected)
        && (ensemble.role == Role::Leading || !facts.service.is_serving);
    if !is_current {
        return None;
    }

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
    let draft = DraftFinding::new(Kind::MemberIncompatible, Severity::Warning, message, remedy);
    Some(draft.for_member(sid))
}

/// Reports data that would prevent a rollback to the version in `oxkeeper.compatibleWith`.
pub(super) fn newer_data(facts: &Facts) -> Vec<DraftFinding> {
    let mut drafts = Vec::new();
    if facts.has_newer_znodes {
        let message = "the tree has container or TTL znodes, which ZooKeeper 3.4 would delete";
        let remedy = "replace them with persistent znodes before a rollback; the log names one at \
                      each start";
        let draft = DraftFinding::new(Kind::NewerData, Severity::Warning, message, remedy);
        drafts.push(draft.with_subject("znodes"));
    }

    if let Some(ensemble) = &facts.ensemble
        && let Some(zxid) = ensemble.last_incompatible_txn
    {
        let message = format!(
            "the leader has sent transaction {zxid}, which the version in oxkeeper.compatibleWith \
             cannot read"
        );
        let remedy = "set the same value on all Oxkeeper servers. If this remains after a minute, \
                      restart this one before a rollback";
        let draft = DraftFinding::new(Kind::NewerData, Severity::Warning, message, remedy);
        drafts.push(draft.with_subject("log"));
    }
    drafts
}
