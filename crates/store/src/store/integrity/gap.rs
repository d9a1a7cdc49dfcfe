//! The trace that a repair leaves of a lost transaction log.

use crate::names;
use oxkeeper_proto::Zxid;

/// The label of a log that was given up. The zxid of the snapshot that covers it follows.
const LOST: &str = ".lost-";

/// A log that is no longer in the history. Any epoch may follow any zxid, so the remaining logs
/// need not show that. The name of the log that was set aside does, also after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// The snapshot that has replaced the log.
    pub covered_by: Zxid,
    /// The zxid in the log's name.
    pub log: Zxid,
}

impl Gap {
    /// Parses the name of a log that a repair has set aside.
    pub fn parse(name: &str) -> Option<Self> {
        let (log, zxid) = name.strip_prefix(names::ASIDE_PREFIX)?.split_once(LOST)?;
        let covered_by = Zxid(i64::from_str_radix(zxid, 16).ok()?);
        Some(Self { covered_by, log: names::log_zxid(log)? })
    }

    pub(super) fn name(self) -> String {
        format!("{}{}{LOST}{:x}", names::ASIDE_PREFIX, names::log_name(self.log), self.covered_by)
    }
}
