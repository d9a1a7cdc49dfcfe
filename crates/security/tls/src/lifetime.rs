//! The validity periods of certificates and CRLs. The `monitor` crate decides when to warn about
//! expiry.

use oxkeeper_java_text::CivilDateTime;
use oxkeeper_keystore::Certificate;
use std::fmt;
use std::time::SystemTime;

/// The kinds of certificates and CRLs whose validity periods are monitored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// The certificate that we present.
    Own,
    /// A certificate of a CA that we send along with it.
    Issuer,
    /// A certificate of the trust store.
    Trusted,
    /// A CRL, which lasts until its next update is due.
    RevocationList,
}

/// The validity of one [`CredentialKind`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidityPeriod {
    /// The kind of certificate or CRL.
    pub part: CredentialKind,
    /// The subject of a certificate, or the file of a list.
    pub name: String,
    /// The start of the period, in seconds since 1970.
    pub begins: i64,
    /// The end of the period (inclusive), in seconds since 1970.
    pub ends: i64,
}

impl ValidityPeriod {
    pub(crate) fn of(part: CredentialKind, certificate: &Certificate) -> Self {
        Self {
            part,
            name: certificate.subject(),
            begins: certificate.not_before(),
            ends: certificate.not_after(),
        }
    }

    /// Returns the period of the certificate that expires last for each subject, so that an old
    /// certificate is not reported as expiring if its renewal is present too.
    pub(crate) fn latest_per_subject<'a>(
        part: CredentialKind,
        certificates: impl IntoIterator<Item = &'a Certificate>,
    ) -> Vec<Self> {
        let mut all: Vec<Self> = certificates.into_iter().map(|one| Self::of(part, one)).collect();
        // Sort by subject, and within a subject by descending end. `dedup_by` keeps the first.
        all.sort_by(|one, other| (&one.name, other.ends).cmp(&(&other.name, one.ends)));
        all.dedup_by(|older, latest| {
            let is_renewed = older.name == latest.name;
            if is_renewed && older.ends >= latest.begins && latest.begins > now() {
                // The renewal is not valid yet, but the older certificate lasts until then. Report
                // both as one continuous period.
                latest.begins = latest.begins.min(older.begins);
            }
            is_renewed
        });
        all
    }
}

/// Shows seconds since 1970 as `2026-12-23 16:15:00 UTC`.
#[derive(Clone, Copy, Debug)]
pub struct Date(pub i64);

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CivilDateTime { year, month, day, hour, minute, second, .. } =
            CivilDateTime::from_epoch_seconds(self.0);
        write!(f, "{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02} UTC")
    }
}

/// Seconds since 1970.
pub(crate) fn now() -> i64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs().cast_signed())
}
