//! Health checks for authentication and TLS.

use super::DraftFinding;
use crate::health::certificates::check_certificates;
use crate::health::{EnsembleFacts, Facts, Kind, Severity};
use oxkeeper_tls::HostnameMismatch;

/// What to do about a member's certificate that does not name its host.
pub const HOSTNAME_REMEDY: &str = "reissue it with this host in its subjectAltName. To accept any \
                                   trusted certificate instead, set \
                                   ssl.quorum.hostnameVerification=false on all members";

/// Says what is wrong with a member's certificate.
#[must_use]
pub fn hostname_mismatch_text(HostnameMismatch { host, subject }: &HostnameMismatch) -> String {
    format!("certificate {subject:?} of the server at {host} does not match that hostname")
}

/// What to do about a server that cannot authenticate SASL clients.
pub const JAAS_REMEDY: &str = "set -Djava.security.auth.login.config to a JAAS file with a Server \
                               section, and restart the server";

pub(super) fn findings(facts: &Facts) -> Vec<DraftFinding> {
    let mut drafts = Vec::from_iter(sasl_without_jaas(facts));
    for problem in &facts.kerberos_problems {
        let draft =
            DraftFinding::new(Kind::Kerberos, Severity::Warning, &problem.message, problem.remedy);
        drafts.push(draft.with_subject(&problem.subject));
    }

    for issue in check_certificates(&facts.certificates, facts.now.wall_ms) {
        let draft =
            DraftFinding::new(Kind::Certificate, issue.severity, issue.message, issue.remedy);
        drafts.push(draft.with_subject(issue.subject));
    }

    if let Some(ensemble) = &facts.ensemble {
        for mismatch in &facts.hostname_mismatches {
            drafts.extend(hostname_mismatch(mismatch, ensemble));
        }
    }

    for setting in &facts.unenforced_security {
        drafts.push(DraftFinding::new(
            Kind::UnenforcedSecurity,
            Severity::Warning,
            setting.description(),
            setting.remedy(),
        ));
    }
    drafts
}

fn sasl_without_jaas(facts: &Facts) -> Option<DraftFinding> {
    let failures = facts.sasl_without_jaas;
    if failures == 0 {
        return None;
    }

    let message = format!(
        "SASL authentication fails because the server has no JAAS section (failures: {failures})"
    );
    Some(DraftFinding::new(Kind::SaslUnconfigured, Severity::Warning, message, JAAS_REMEDY))
}

/// Reports a certificate that does not match its host. Returns `None` if no member has that host
/// any more.
fn hostname_mismatch(
    mismatch: &HostnameMismatch,
    ensemble: &EnsembleFacts,
) -> Option<DraftFinding> {
    let mut members = ensemble
        .config
        .members
        .iter()
        .filter(|(_, member)| member.addresses.iter().any(|at| at.host == mismatch.host));
    let (&sid, _) = members.next()?;

    let draft = DraftFinding::new(
        Kind::CertificateHost,
        Severity::Warning,
        hostname_mismatch_text(mismatch),
        HOSTNAME_REMEDY,
    );

    // The finding names a member only if that is another server, and the only one on this host. The
    // mismatch records just the host, which does not tell members on one machine apart.
    Some(if sid == ensemble.me || members.next().is_some() { draft } else { draft.for_member(sid) })
}
