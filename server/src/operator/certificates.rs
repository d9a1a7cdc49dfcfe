//! Collects the validity periods and load errors of the certificates and CRLs in use, as input for
//! the health checks.

use crate::tls::{self, Side};
use oxkeeper_config::ServerConfig;
use oxkeeper_monitor::health::certificates::CertificateStatus;
use oxkeeper_tls::Problem;

/// Returns the credentials of all active TLS contexts, without reading any file.
pub(super) fn active_certificates(is_serving: bool) -> Vec<CertificateStatus> {
    let mut contexts = tls::active_contexts();
    // A certificate that the AdminServer shares with the quorum connections is reported once, for
    // the quorum connections, where it matters more. Their context has `Side::Both` and is sorted
    // first.
    contexts.sort_by_key(|context| context.side() != Side::Both);
    contexts.iter().map(|context| tls::certificate_status(context, is_serving)).collect()
}

/// Returns why the other members reject this one's certificate on new connections, if they do.
pub(super) fn quorum_certificate_error(config: &ServerConfig) -> Option<String> {
    // With `portUnification` alone, this member connects without TLS.
    config.ensemble.as_ref().filter(|ensemble| ensemble.options.tls.ssl_quorum)?;

    let problems = tls::quorum_context()?.problems();
    let certificate = problems.iter().find_map(Problem::unusable_certificate)?;
    Some(format!("{:?}: {}", certificate.subject, certificate.reason))
}
