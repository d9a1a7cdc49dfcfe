//! Health checks for authentication and TLS.

use super::DraftFinding;
use crate::health::{EnsembleFacts, Facts, Kind, Severity};
use oxkeeper_tls::HostnameMismatch;

/// What to do about a member's certificate that does not name its host.
pub const HOSTNAME_REMEDY: &str = "reissue it with this host in its subjectAltName, as ZooKeeper \
                                   3.9.6 requires, then set ssl.quorum.hostnameVerification=true. \
                                   To accept any trusted certificate instead, set \
                                   ssl.quorum.hostnameVerification=false";

/// Says what is wrong with a member's certificate.
#[must_use]
pub fn hostname_mismatch_text(HostnameMismatch { host, subject }: &HostnameMismatch) -> String {
    format!("certificate {subject:?} of the server at {host} does not match that hostname")
}

/// What to do about a server that cannot authenticate SASL clients.
pub const JAAS_REMEDY: &str = "set -Djava.security.auth.login.config to a JAAS file with a Server \
                               section, and restart the server";

pub(super) fn sasl_without_jaas(facts: &Facts) -> Option<DraftFinding> {
    let failures = Some(facts.sasl_without_jaas).filter(|failures| *failures > 0)?;
    let message = format!(
        "SASL authentication fails because the server has no JAAS section (failures: {failures})"
    );
    Some(DraftFinding::new(Kind::SaslUnconfigured, Severity::Warning, message, JAAS_REMEDY))
}

/// Reports a certificate as long as its host is that of a member.
pub(super) fn hostname_mismatch(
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
    // The host does not tell members on one machine apart.
    Some(if sid == ensemble.me || members.next().is_some() { draft } else { draft.for_member(sid) })
}
