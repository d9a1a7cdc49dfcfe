//! Logs digest mismatches. One cause usually affects every later transaction, so the log lines are
//! rate-limited.
//!
//! A mismatch is *excusable* if a ZooKeeper server with another charset could explain it.

use log::{error, warn};
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_tree::{CHARSET_EXPLANATION, DigestMismatch};

/// Logs excusable mismatches once per epoch, and others once per minute.
#[derive(Default)]
pub struct MismatchLog {
    /// The epoch of the last excusable mismatch that was logged.
    excused_epoch: Option<u32>,
    /// Limits the errors about other mismatches to one per 60,000 ms.
    errors: LogLimiter<60_000>,
}

impl MismatchLog {
    /// Reports the mismatch of a transaction that was just committed.
    pub fn report(&mut self, mismatch: DigestMismatch, now_ms: u64) {
        let DigestMismatch { zxid, announced, actual, is_excusable } = mismatch;
        if is_excusable {
            let last_logged_epoch = self.excused_epoch.replace(zxid.epoch());
            if last_logged_epoch != Some(zxid.epoch()) {
                warn!(
                    "Digests not verified from zxid {zxid}: {CHARSET_EXPLANATION}. If every server \
                     has used UTF-8, transactions may be missing: see docs/runbooks/corrupt-data.md"
                );
            }
        } else if let Some(suppressed) = self.errors.pass(now_ms) {
            error!(
                "Digest mismatch at zxid {zxid}: computed {actual:#x}, expected \
                 {announced:#x}{suppressed}"
            );
        }
    }

    /// Reports a mismatch during log replay. The time is always given as 0, so the rate limit lets
    /// only the first error pass.
    pub fn report_replayed(&mut self, mismatch: DigestMismatch) {
        if mismatch.is_excusable {
            self.report(mismatch, 0);
        } else if self.errors.pass(0).is_some() {
            error!(
                "Digests are not matching at zxid {} during log replay: expected {:#x}, computed \
                 {:#x}",
                mismatch.zxid, mismatch.announced, mismatch.actual
            );
        }
    }
}
