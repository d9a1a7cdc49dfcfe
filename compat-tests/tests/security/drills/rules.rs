//! What the manual promises after each action.

use crate::drills::member::{KEY_STORE, KEYTAB};
use crate::drills::plan::{Action, KeytabFault};

impl Action {
    /// Whether it must cause no warning.
    pub(super) fn is_correct(self) -> bool {
        matches!(self, Self::Renew | Self::RotateCa(_) | Self::RotateKeytab(_))
    }

    /// The health checks that report it. No other warning excuses a failed election.
    pub(super) fn health_checks(self) -> &'static [&'static str] {
        match self {
            Self::Renew | Self::RotateCa(_) | Self::RotateKeytab(_) => &[],
            Self::RenewWrongly(_) | Self::RevokeActive | Self::TrustOnlyOtherCa => &["certificate"],
            Self::BreakKeytab(_)
            | Self::BreakKrb5Conf(_)
            | Self::HangKdcs(_)
            | Self::HangKdcsPastExpiry(_) => &["kerberos"],
            Self::MakeReadOnly(_) | Self::FailDataDisk => &["disk-errors", "files-damaged"],
        }
    }

    /// Whether a failover must succeed even if health reports the action.
    pub(super) fn must_survive(self) -> bool {
        match self {
            Self::RenewWrongly(_) | Self::BreakKrb5Conf(_) => true,
            Self::HangKdcs(_) | Self::HangKdcsPastExpiry(1) => true,
            Self::BreakKeytab(KeytabFault::Outdated) => true,
            _ => self.is_correct(),
        }
    }

    /// Whether each affected member must report it even if a failover succeeds.
    pub(super) fn must_be_reported(self) -> bool {
        self.reload_refusal().is_some()
            || matches!(
                self,
                Self::RevokeActive
                    | Self::TrustOnlyOtherCa
                    | Self::MakeReadOnly(_)
                    | Self::FailDataDisk
                    | Self::HangKdcsPastExpiry(2)
            )
    }

    /// If a reload must be refused, the cause that the refusal must name.
    pub(super) fn reload_refusal(self) -> Option<&'static str> {
        match self {
            Self::RenewWrongly(_) => Some(KEY_STORE),
            Self::BreakKrb5Conf(_) => Some("the Kerberos configuration is unusable"),
            Self::BreakKeytab(fault) if fault != KeytabFault::Outdated => Some(KEYTAB),
            _ => None,
        }
    }
}
