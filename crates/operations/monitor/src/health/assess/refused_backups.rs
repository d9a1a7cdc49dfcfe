//! The health check `backup-refused`. A job that saves the response of `snapshot` without checking
//! its status would otherwise fail unnoticed.

use super::DraftFinding;
use crate::health::{Kind, Severity};
use std::net::IpAddr;

/// A request for `snapshot` or `restore` that passed ZooKeeper's checks, but whose caller has no
/// right to all data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedBackup {
    /// The command's name.
    pub command: &'static str,
    /// The caller's address; `None` if the reader of the report may not see it.
    pub caller: Option<IpAddr>,
    /// When the caller was last refused.
    pub last_ms: u64,
    /// Why it was refused, in the form of a finding's message.
    pub reason: &'static str,
    /// What the operator can do.
    pub remedy: String,
}

pub(super) fn finding(refused: &RefusedBackup) -> DraftFinding {
    let RefusedBackup { command, caller, reason, remedy, .. } = refused;
    let caller = caller.map_or(String::new(), |address| format!(" for {address}"));

    let message = format!("the AdminServer has refused the command {command}{caller}: {reason}");
    DraftFinding::new(Kind::BackupRefused, Severity::Warning, message, remedy)
        .with_subject(*command)
}
