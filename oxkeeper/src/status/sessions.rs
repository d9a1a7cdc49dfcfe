//! The lines of `status` on the protection of sessions. They are no warnings, because protection is
//! rightly off during a migration.

use oxkeeper_admin_api::health::Sessions;

/// Returns the lines for these servers and their reports.
pub(super) fn lines(reports: &[(&str, Sessions)]) -> Vec<String> {
    let mut lines = Vec::new();
    let Some((_, first)) = reports.first() else { return lines };

    if reports.iter().all(|(_, report)| report.reason == first.reason) {
        let unprotected = reports.iter().map(|(_, report)| report.unprotected).max();
        lines.push(format!("sessions: {}", protection(first, unprotected.unwrap_or(0))));
    } else {
        for (server, report) in reports {
            lines.push(format!("sessions of {server}: {}", protection(report, report.unprotected)));
        }
    }

    // Under an old leader, each server knows only of its own clients.
    let rollbacks = reports.iter().filter_map(|(_, report)| report.rollback.as_ref());
    match rollbacks.min_by_key(|rollback| rollback.keeps_sessions) {
        Some(rollback) if rollback.keeps_sessions => lines.push("rollback: keeps sessions".into()),
        Some(rollback) => lines.push(format!("rollback: may cost sessions: {}", rollback.reason)),
        None => {}
    }
    lines
}

fn protection(report: &Sessions, unprotected: u64) -> String {
    match unprotected {
        _ if !report.is_protected => format!("not protected: {}", report.reason),
        0 => "protected".to_owned(),
        1 => "protected, except 1 older session".to_owned(),
        _ => format!("protected, except {unprotected} older sessions"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_admin_api::health::Rollback;

    fn report(reason: &str, unprotected: u64, rollback: Option<&str>) -> Sessions {
        let rollback = rollback.map(|it| Rollback {
            keeps_sessions: it.is_empty(),
            reason: it.to_owned(),
            ..Rollback::default()
        });
        let is_protected = reason.is_empty();
        Sessions { is_protected, prevented_by: None, reason: reason.into(), unprotected, rollback }
    }

    #[test]
    fn equal_reports_share_a_line() {
        assert!(lines(&[]).is_empty());
        assert_eq!(lines(&[("a", report("", 0, None))]), ["sessions: protected"]);
        assert_eq!(
            lines(&[("a", report("", 1, None)), ("b", report("", 2, None))]),
            ["sessions: protected, except 2 older sessions"]
        );
    }

    #[test]
    fn one_undrained_server_decides_the_rollback() {
        assert_eq!(
            lines(&[("a", report("", 0, Some(""))), ("b", report("why", 3, Some("wait")))]),
            [
                "sessions of a: protected",
                "sessions of b: not protected: why",
                "rollback: may cost sessions: wait"
            ]
        );
    }
}
