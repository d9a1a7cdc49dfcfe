//! The health checks `files-damaged`, `disk-full` and `slow-syncs`.

use super::{CRITICAL_DURATION_MS, DraftFinding, age_ms, waited_ms};
use crate::health::{Facts, FileCorruption, FsyncFacts, Kind, Repair, Severity};
use oxkeeper_base::duration::precise as duration;

/// Slow fsyncs are a finding for this long after the last one.
const SLOW_FSYNC_RETENTION_MS: u64 = 60_000;

pub(super) fn corrupt_files(facts: &Facts) -> Option<DraftFinding> {
    if let Some(problem) = &facts.directory_problem
        && facts.file_corruption.as_ref().is_none_or(|corruption| corruption.repair == Repair::Done)
    {
        // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
        let message = format!("the configured data directory is unusable: {}", problem.message);
        let severity = if facts.is_log_blocked { Severity::Critical } else { Severity::Warning };
        let draft = DraftFinding::new(Kind::FilesCorrupt, severity, message, problem.remedy);
        return Some(draft.since(problem.since_ms));
    }

    let FileCorruption { message, since_ms, repair } = facts
        .file_corruption
        .as_ref()
        .filter(|corruption| corruption.is_reported(facts.now.mono_ms))?;

    // `packaging/systemd/after-upgrade` looks for this text in the status of the service.
    let lost = format!("a restart would lose data: {message}");
    let (severity, message, remedy) = match repair {
        Repair::Running => {
            (Severity::Critical, lost, "wait for the repair snapshot to finish".to_owned())
        }
        Repair::Failed(reason) => (
            Severity::Critical,
            lost,
            format!(
                "the repair failed ({reason}). See the runbook corrupt-data.md; the server \
                 keeps retrying"
            ),
        ),
        Repair::Done => (
            Severity::Warning,
            format!("the data files were repaired ({message})"),
            "find out what changed them, such as a cleanup job or a failing disk".to_owned(),
        ),
    };
    Some(DraftFinding::new(Kind::FilesCorrupt, severity, message, remedy).since(*since_ms))
}

pub(super) fn full_disk(facts: &Facts) -> Option<DraftFinding> {
    let since_ms = facts.disk_full_since_ms?;
    let remedy = "free space in dataLogDir and dataDir; writes resume automatically";
    let draft = DraftFinding::new(Kind::DiskFull, Severity::Critical, "the disk is full", remedy);
    Some(draft.since(since_ms))
}

pub(super) fn slow_fsyncs(facts: &Facts) -> Option<DraftFinding> {
    let fsyncs = &facts.fsyncs;
    let remedy = "check for other I/O on the disk, or move dataLogDir to a dedicated disk";

    let running_ms = fsyncs.running_since_ms.map_or(0, |since_ms| waited_ms(facts, since_ms));
    if running_ms > fsyncs.threshold_ms {
        let severity =
            if running_ms > CRITICAL_DURATION_MS { Severity::Critical } else { Severity::Warning };
        let message = "an fsync of the transaction log is still running";
        let draft = DraftFinding::new(Kind::SlowSyncs, severity, message, remedy);
        return Some(draft.since(facts.now.mono_ms - running_ms));
    }

    if fsyncs.slow_count > 0 && age_ms(facts, fsyncs.last_ms) < SLOW_FSYNC_RETENTION_MS {
        let longest = duration(fsyncs.longest_ms);
        let message = match fsyncs.slow_count {
            1 => format!("an fsync of the transaction log took {longest}"),
            count => format!("{count} fsyncs of the transaction log took up to {longest}"),
        };
        let draft = DraftFinding::new(Kind::SlowSyncs, Severity::Warning, message, remedy);
        return Some(draft.since(fsyncs.first_ms));
    }

    if fsyncs.is_median_slow {
        let message = format!(
            "the median fsync of the transaction log took over {} ms in the last minute",
            FsyncFacts::MAX_MEDIAN_MS
        );
        return Some(DraftFinding::new(Kind::SlowSyncs, Severity::Warning, message, remedy));
    }
    None
}
