//! Reports running members whose data differs from another's. A change of leader or software can
//! then decide for the wrong data, because ZooKeeper takes part in no digest poll.

use crate::ensemble::probe::ServerInfo;
use crate::preflight::Report;
use oxkeeper_base::failure::EXIT_UNEXPECTED_ERROR;
use oxkeeper_monitor::health::{Kind, Severity};

/// ZooKeeper leaders occasionally send a wrong digest, so fewer mismatches prove nothing.
const SUSPECT_MISMATCHES: u64 = 3;

/// `is_running` says whether the server to be replaced runs. Otherwise the question is whether it
/// may start, and its vote may be the one that decides.
pub(super) fn check(report: &mut Report, name: &str, info: &ServerInfo, is_running: bool) {
    if info.health.is_none() {
        let count = info.metrics.get("zk_digest_mismatches_count").and_then(|it| it.parse().ok());
        if let Some(count) = count.filter(|count: &u64| *count >= SUSPECT_MISMATCHES) {
            report.warn(&format!(
                "{name} has counted {count} digest mismatches. If that number grows with each \
                 write, its data differs from the leader's: see docs/runbooks/corrupt-data.md \
                 before you migrate a member"
            ));
        }
    }

    let Some(what) = reported_by(info) else { return };
    let text = format!("{name}: {what}. See docs/runbooks/corrupt-data.md first");
    if is_running {
        report.fail(EXIT_UNEXPECTED_ERROR, &text);
    } else {
        report.warn(&text);
    }
}

/// Returns the text of a member's critical health check `digest-mismatch`.
pub(super) fn reported_by(info: &ServerInfo) -> Option<&str> {
    let mut findings = info.health.as_ref()?.findings.iter();
    let finding = findings.find(|it| {
        it.kind == Kind::DigestMismatch.name() && it.severity == Severity::Critical.as_str()
    })?;
    Some(&finding.what)
}
