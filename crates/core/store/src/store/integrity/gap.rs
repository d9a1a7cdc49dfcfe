//! The marker file that a repair leaves in place of a lost transaction log:
//! `oxkeeper.aside.<log>.lost-<zxid>`.

use crate::names;
use oxkeeper_proto::Zxid;

/// Separates the log's name from the zxid of the covering snapshot in the name of a marker file.
const LOST: &str = ".lost-";

/// A lost log that a repair has replaced with a snapshot. The remaining logs need not reveal the
/// loss: a new epoch may follow any zxid, so the end of an epoch can be missing without a visible
/// jump. The name of the marker file records the loss, also across a restart.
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
