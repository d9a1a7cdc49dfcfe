//! The problems that a running [`Context`](crate::Context) reports about its files and
//! certificates.

use crate::error::{Cause, OptionError};
use std::path::PathBuf;

/// Why a file is not in use, or why peers would reject the active certificate.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Problem {
    /// A file cannot be loaded.
    #[error(transparent)]
    Unusable(#[from] OptionError),
    /// Quorum peers accept the active certificate, but would reject its replacement.
    #[error(transparent)]
    Rejected(RejectedCertificate),
    /// The active quorum certificate fails against this member's own trust store or CRLs.
    #[error("{certificate}")]
    ActiveRejected {
        /// The active certificate.
        certificate: RejectedCertificate,
        /// Whether peers will really reject the certificate. False if this member's trust store has
        /// never accepted the member itself, because it may list only the other members.
        is_conclusive: bool,
    },
    /// The active quorum certificate or one of its issuers is expired or not yet valid, and is not
    /// itself trusted.
    #[error(transparent)]
    ActiveOutdated(RejectedCertificate),
}

/// A certificate of this member that peers would reject.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{option}={}: members with the same trust store would reject certificate {subject:?} with this \
     error: {reason}",
    .file.display()
)]
pub struct RejectedCertificate {
    /// The full name of the key store's option.
    pub option: String,
    /// The key store.
    pub file: PathBuf,
    /// The certificate's subject.
    pub subject: String,
    /// The error that a peer would log.
    pub reason: String,
    /// Whether a leader would reject it too. Otherwise it fails only as a server's certificate.
    pub prevents_following: bool,
}

impl Problem {
    /// Returns the full name of the option that the problem concerns.
    pub fn option(&self) -> &str {
        match self {
            Self::Unusable(error) => &error.option,
            Self::Rejected(certificate)
            | Self::ActiveRejected { certificate, .. }
            | Self::ActiveOutdated(certificate) => &certificate.option,
        }
    }

    /// Returns the active quorum certificate, if this problem makes peers reject it.
    pub fn unusable_certificate(&self) -> Option<&RejectedCertificate> {
        match self {
            Self::ActiveRejected { certificate, is_conclusive: true }
            | Self::ActiveOutdated(certificate) => Some(certificate),
            Self::ActiveRejected { .. } | Self::Unusable(_) | Self::Rejected(_) => None,
        }
    }

    /// Whether a new certificate only waits for its validity period to begin.
    pub fn is_not_yet_valid(&self) -> bool {
        matches!(self, Self::Unusable(OptionError { cause: Cause::NotYetValid(_), .. }))
    }
}
