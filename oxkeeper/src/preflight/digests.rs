//! Replays the transaction logs and compares their digests. That finds a missing log at the end of
//! an epoch, which no checksum or zxid reveals.

use super::Report;
use crate::common::calendar::LocalZone;
use oxkeeper_base::failure::EXIT_UNEXPECTED_ERROR;
use oxkeeper_config::ServerConfig;
use oxkeeper_datadir::restore::{self, Point};
use oxkeeper_proto::Zxid;
use oxkeeper_server::preflight::{KnownMismatch, check_standalone_data, known_mismatch};
use oxkeeper_store::names;
use oxkeeper_store::store::INITIALIZE;
use oxkeeper_store::store::integrity::find_rescue_snapshots;

/// A second tree could exceed a memory limit that this process shares with the server.
const NOT_WHILE_RUNNING: &str = "digests were not checked, because a server is using the directory";

/// Gives the verdict of a standalone server's start, which also covers rescue snapshots.
pub(super) fn check_standalone(report: &mut Report, config: &ServerConfig, is_running: bool) {
    if !is_running {
        return report.add(check_standalone_data(config));
    }

    report.note(NOT_WHILE_RUNNING);
    for snapshot in find_rescue_snapshots(&config.directories()) {
        report.warn(&format!(
            "found the rescue snapshot {}: the next start is refused if the data ends before zxid {}",
            snapshot.path.display(),
            snapshot.zxid
        ));
    }
}

/// Checks the digests of an ensemble member. `base` is the snapshot that a start would load.
pub(super) fn check(report: &mut Report, config: &ServerConfig, base: Zxid, is_running: bool) {
    if is_running {
        return report.note(NOT_WHILE_RUNNING);
    }

    let data_dirs = &config.directories();
    let ignores_mismatch = true;
    let restored = match restore::build(data_dirs, Point::End, ignores_mismatch, &LocalZone::new())
    {
        Ok(restored) => restored,
        Err(failure) => {
            let reason = failure.message.lines().next().unwrap_or_default();
            return report.warn(&format!("digests were not checked: {reason}"));
        }
    };

    if let Some(zxid) = restored.mismatch {
        // The next check loads another tree.
        drop(restored);
        let text = match known_mismatch(config) {
            Some(KnownMismatch::AtRunTime) => {
                return report.warn(&format!(
                    "digest mismatch at zxid {zxid}, which this server had while it was running: \
                     it keeps its vote and its data until a quorum decides. See \
                     docs/runbooks/corrupt-data.md"
                ));
            }
            Some(KnownMismatch::FromZooKeeper) => format!(
                "digest mismatch at zxid {zxid} in ZooKeeper's log: a transaction log may be \
                 missing, or the leader had other data. This server keeps its vote and its data \
                 until a quorum decides. See docs/runbooks/corrupt-data.md"
            ),
            None => format!(
                "digest mismatch at zxid {zxid}: a transaction log may be missing, or the leader \
                 had other data. A start replaces this server's data with the leader's: copy the \
                 files first, and see docs/runbooks/corrupt-data.md"
            ),
        };
        if data_dirs.log.join(INITIALIZE).exists() {
            report.warn(&text);
        } else {
            report.fail(EXIT_UNEXPECTED_ERROR, &text);
        }
    } else if restored.is_unverified {
        report.warn("digests could not be verified, because a path is not ASCII");
    } else if names::snapshot_zxid(&restored.snapshot) != Some(base) {
        report.warn(&format!("the logs match only the older {}", restored.snapshot));
    } else if restored.digests_matched > 0 {
        report.ok(&format!("the digests match through zxid {}", restored.zxid));
    }
}
