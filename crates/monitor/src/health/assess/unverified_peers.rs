//! Reports incoming quorum connections whose certificates name no member.

use super::DraftFinding;
use crate::health::{Facts, Kind, Severity};
use std::collections::BTreeSet;

/// Bounds the length of the message.
const MAX_LISTED: usize = 5;

const REMEDY: &str = "if the peer is a member, reissue its certificate with its host in the \
                      subjectAltName, and reload it. Then set ssl.quorum.hostnameVerification=true \
                      to reject such peers, or false to accept any trusted certificate";

pub(super) fn finding(facts: &Facts) -> Option<DraftFinding> {
    let members = &facts.ensemble.as_ref()?.config.members;

    let mut peers = BTreeSet::new();
    for peer in &facts.unverified_peers {
        // The certificate is checked again, against the current members. A new server connects
        // before the reconfiguration that adds it, so it may have become a member since the
        // handshake.
        let mut addresses = members.values().flat_map(|member| &member.addresses);
        if !addresses.any(|address| peer.certificate.matches_host(&address.host)) {
            peers.insert(format!("{:?} from {}", peer.certificate.subject(), peer.address));
        }
    }
    if peers.is_empty() {
        return None;
    }

    let listed = Vec::from_iter(peers.into_iter().take(MAX_LISTED)).join(", ");
    let message = format!("a peer is connected with a certificate that names no member: {listed}");
    let draft = DraftFinding::new(Kind::CertificateHost, Severity::Warning, message, REMEDY);
    Some(draft.with_subject("incoming"))
}
