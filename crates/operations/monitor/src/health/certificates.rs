//! Health checks for TLS certificates and CRLs: expiry, and files that fail to reload.
//!
//! Expiry thresholds are fractions of the validity period, because certificates are issued for
//! anything from hours to decades.

use super::Severity;
use oxkeeper_tls::{CredentialKind, Date, Problem, ValidityPeriod};

/// One day in seconds.
const DAY: i64 = 86_400;

/// The remaining validity below which a finding is raised: the certificate's whole validity period
/// divided by `divisor`, but at most `max_seconds`.
struct Threshold {
    /// The validity period is divided by this.
    divisor: i64,
    max_seconds: i64,
}

impl Threshold {
    fn is_reached(&self, lifetime: &ValidityPeriod, now: i64) -> bool {
        let period = lifetime.ends - lifetime.begins;
        lifetime.ends - now < (period / self.divisor).min(self.max_seconds)
    }
}

/// Tools renew a certificate when a half, a third or a fifth of its validity is left. The warning
/// comes later, at a sixth, so that it appears only if the renewal has failed.
const WARNING: Threshold = Threshold { divisor: 6, max_seconds: 90 * DAY };
const CRITICAL: Threshold = Threshold { divisor: 50, max_seconds: 7 * DAY };
/// A CRL is reported later than a certificate, because CAs publish the next CRL only shortly before
/// it is due.
const CRL_WARNING: Threshold = Threshold { divisor: 12, max_seconds: 30 * DAY };

/// The certificates and CRLs of one kind of port.
#[derive(Clone, Debug)]
pub struct CertificateStatus {
    /// What they are used for, such as the client port.
    pub purpose: &'static str,
    /// The validity periods of the active certificates and CRLs.
    pub lifetimes: Vec<ValidityPeriod>,
    /// Why files cannot be used at present, or why peers would reject the active certificate.
    pub problems: Vec<Problem>,
}

/// A finding of the kind `certificate`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFinding {
    /// How bad it is.
    pub severity: Severity,
    /// The certificate, CRL or option that it is about.
    pub subject: String,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub remedy: &'static str,
}

/// Returns the findings at the time `now_ms` (ms since 1970), the most severe first.
#[must_use]
pub fn check_certificates(all: &[CertificateStatus], now_ms: i64) -> Vec<CertificateFinding> {
    let mut findings = Vec::new();

    // The AdminServer and the quorum connections use the same files. A certificate that was checked
    // for an earlier port is skipped, so that it is reported once.
    let mut seen = Vec::new();
    for CertificateStatus { purpose, lifetimes, problems } in all {
        let dates = lifetimes.iter().filter(|lifetime| !seen.contains(lifetime));
        let dates = dates.filter_map(|lifetime| check_validity(purpose, lifetime, now_ms / 1000));
        // The findings about dates already cover an outdated certificate.
        let problems = problems.iter().filter(|it| !matches!(it, Problem::ActiveOutdated(_)));
        for finding in dates.chain(problems.map(file_finding)) {
            if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
        seen.extend(lifetimes);
    }

    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    findings
}

/// `now` is in seconds since 1970, like the dates of certificates.
fn check_validity(
    purpose: &str,
    lifetime: &ValidityPeriod,
    now: i64,
) -> Option<CertificateFinding> {
    if lifetime.part == CredentialKind::RevocationList {
        check_crl(purpose, lifetime, now)
    } else {
        check_certificate(purpose, lifetime, now)
    }
}

fn check_crl(purpose: &str, lifetime: &ValidityPeriod, now: i64) -> Option<CertificateFinding> {
    let &ValidityPeriod { ref name, ends: next_update, .. } = lifetime;
    let (severity, state) = if now > next_update {
        (Severity::Critical, "has expired")
    } else if CRL_WARNING.is_reached(lifetime, now) {
        (Severity::Warning, "expires soon")
    } else {
        return None;
    };

    let message =
        format!("a CRL for {purpose} in {name} {state} (next update due {})", Date(next_update));
    let remedy =
        "replace it with a current CRL; until then, newly revoked certificates are accepted";
    Some(CertificateFinding { severity, subject: name.clone(), message, remedy })
}

fn check_certificate(
    purpose: &str,
    lifetime: &ValidityPeriod,
    now: i64,
) -> Option<CertificateFinding> {
    let &ValidityPeriod { part, ref name, begins: not_before, ends: not_after } = lifetime;
    let (severity, state) = if now < not_before {
        (Severity::Critical, format!("is not yet valid (valid from {})", Date(not_before)))
    } else if now > not_after {
        (Severity::Critical, format!("expired on {}", Date(not_after)))
    } else if WARNING.is_reached(lifetime, now) {
        let is_critical = CRITICAL.is_reached(lifetime, now);
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        (severity, format!("expires soon, on {}", Date(not_after)))
    } else {
        return None;
    };

    let (noun, max_severity, remedy) = match part {
        CredentialKind::Own => (
            "certificate",
            Severity::Critical,
            "renew it; changed files are reloaded without a restart",
        ),
        CredentialKind::Issuer => (
            "CA certificate",
            Severity::Critical,
            "put a renewed chain in the key store, or remove this certificate if peers do not \
             need it",
        ),
        // An expired certificate in the trust store is only a warning: Oxkeeper and Java still
        // trust it, although peers that use OpenSSL or Go do not.
        CredentialKind::Trusted | CredentialKind::RevocationList => (
            "trusted certificate",
            Severity::Warning,
            "renew it, also in the trust stores of peers, or remove it if it is not needed",
        ),
    };

    let remedy = if now < not_before { "check the clocks of this host and the CA" } else { remedy };
    let message = format!("the {noun} {name:?} for {purpose} {state}");
    Some(CertificateFinding {
        severity: severity.min(max_severity),
        subject: name.clone(),
        message,
        remedy,
    })
}

fn file_finding(problem: &Problem) -> CertificateFinding {
    if let Problem::ActiveRejected { certificate, .. } = problem {
        return CertificateFinding {
            severity: Severity::Warning,
            subject: format!("{} {}", certificate.option, certificate.subject),
            message: format!("the active quorum certificate fails verification ({problem})"),
            remedy: "correct the key store, trust store or CRLs before the next election; changed \
                     files are reloaded without a restart",
        };
    }

    let (severity, remedy) = match problem {
        Problem::Rejected(_) => (
            Severity::Warning,
            "reissue the certificate, or add its CA to the trust stores of all members; the server \
             retries every few seconds. Do not restart it, because it would load the new file",
        ),
        _ if problem.is_not_yet_valid() => {
            (Severity::Note, "it is loaded automatically when it becomes valid")
        }
        _ => (Severity::Warning, "fix the file; the server retries every few seconds"),
    };
    let message = format!("cannot reload a TLS file; still using its previous content ({problem})");
    CertificateFinding { severity, subject: problem.option().to_owned(), message, remedy }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Severity::{Critical, Note, Warning};
    use oxkeeper_tls::{Cause, OptionError};

    /// 2026-12-23 16:15:00 UTC.
    const NOW: i64 = 1_798_042_500;

    fn credentials(part: CredentialKind, validity: i64, remaining: i64) -> CertificateStatus {
        let (not_before, not_after) = (NOW + remaining - validity, NOW + remaining);
        let lifetimes = vec![ValidityPeriod {
            part,
            name: "CN=zk".to_owned(),
            begins: not_before,
            ends: not_after,
        }];
        CertificateStatus { purpose: "the client port", lifetimes, problems: Vec::new() }
    }

    #[test]
    fn expiry_severity_depends_on_the_remaining_fraction_of_validity() {
        for (part, validity, remaining, expected) in [
            (CredentialKind::Own, DAY, DAY - 300, None),
            (CredentialKind::Own, DAY, 4 * 3600, None),
            (CredentialKind::Own, DAY, 4 * 3600 - 1, Some(Warning)),
            (CredentialKind::Own, DAY, 600, Some(Critical)),
            (CredentialKind::Own, 90 * DAY, 29 * DAY, None),
            (CredentialKind::Own, 90 * DAY, 9 * DAY, Some(Warning)),
            (CredentialKind::Own, 3650 * DAY, 91 * DAY, None),
            (CredentialKind::Own, 3650 * DAY, 8 * DAY, Some(Warning)),
            (CredentialKind::Own, 3650 * DAY, 6 * DAY, Some(Critical)),
            (CredentialKind::Own, DAY, -1, Some(Critical)),
            (CredentialKind::Own, DAY, DAY + 1, Some(Critical)),
            (CredentialKind::Own, -DAY, -1, Some(Critical)),
            (CredentialKind::Issuer, 365 * DAY, 30 * DAY, Some(Warning)),
            (CredentialKind::Issuer, 365 * DAY, -1, Some(Critical)),
            (CredentialKind::Trusted, 365 * DAY, 100 * DAY, None),
            (CredentialKind::Trusted, 365 * DAY, -1, Some(Warning)),
            (CredentialKind::RevocationList, DAY, 3 * 3600, None),
            (CredentialKind::RevocationList, DAY, DAY + 60, None),
            (CredentialKind::RevocationList, DAY, 3600, Some(Warning)),
            (CredentialKind::RevocationList, DAY, -1, Some(Critical)),
        ] {
            let found = check_certificates(&[credentials(part, validity, remaining)], NOW * 1000);
            let found: Vec<_> = found.iter().map(|finding| finding.severity).collect();
            assert_eq!(found, Vec::from_iter(expected), "{part:?} {validity} {remaining}");
        }
    }

    #[test]
    fn each_certificate_finding_is_reported_once_with_its_date() {
        let problem = |cause| OptionError { option: "ssl.x".to_owned(), file: None, cause }.into();
        let problems = vec![problem(Cause::NotYetValid(NOW + 8)), problem(Cause::OtherKey)];
        let one = CertificateStatus { problems, ..credentials(CredentialKind::Own, DAY, -60) };
        let other = CertificateStatus { purpose: "the AdminServer", ..one.clone() };
        let found = check_certificates(&[one, other], NOW * 1000);
        assert_eq!(
            found.iter().map(|it| it.severity).collect::<Vec<_>>(),
            [Critical, Warning, Note]
        );
        assert_eq!(
            found[0].message,
            "the certificate \"CN=zk\" for the client port expired on 2026-12-23 16:14:00 UTC"
        );
        assert!(found[2].message.contains("not valid before 2026-12-23 16:15:08 UTC"), "{found:?}");
    }
}
