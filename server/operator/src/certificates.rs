//! Collects the validity periods and load errors of the certificates and CRLs in use, as input for
//! the health checks.

use oxkeeper_monitor::health::certificates::CertificateStatus;
use oxkeeper_server_runtime::tls::{self, Side};

/// Returns the credentials of all active TLS contexts, without reading any file.
pub(super) fn active_certificates(is_serving: bool) -> Vec<CertificateStatus> {
    let mut contexts = tls::active_contexts();
    // A certificate that the AdminServer shares with the quorum connections is reported once, for
    // the quorum connections, where it matters more. Their context has `Side::Both` and is sorted
    // first.
    contexts.sort_by_key(|context| context.side() != Side::Both);
    contexts.iter().map(|context| tls::certificate_status(context, is_serving)).collect()
}
