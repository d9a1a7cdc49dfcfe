//! Compares a peer's certificate with the expected hosts, and records the members that fail.

use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// A member's certificate that does not name its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostnameMismatch {
    /// The host, as the configuration has it.
    pub host: String,
    /// The certificate's subject.
    pub subject: String,
}

/// Maps the host of each rejected member to the subject of its certificate. Only configured members
/// are dialled, which limits the size of the map.
pub(crate) type RejectedMembers = Arc<Mutex<BTreeMap<String, String>>>;

/// The hosts of which a peer's certificate must match one.
pub(crate) struct ExpectedHosts {
    pub names: Vec<String>,
    pub peer: Peer,
}

/// What is at the other end of a session.
pub(crate) enum Peer {
    /// A client, or the server of a client.
    Other,
    /// A member that we have dialled under the first name.
    DialledMember(RejectedMembers),
    /// A member that has connected to us.
    AcceptedMember(RejectedMembers),
}

impl ExpectedHosts {
    /// Returns whether the peer is accepted, and records the result for a member.
    pub(crate) fn admit(&self, certificate: &Certificate) -> bool {
        let rejected = match &self.peer {
            Peer::Other => return self.names.iter().any(|name| certificate.matches_host(name)),
            Peer::DialledMember(rejected) | Peer::AcceptedMember(rejected) => rejected,
        };
        let is_match = matches_member(certificate, &self.names);

        let mut rejected = unpoisoned(rejected.lock());
        match (&self.peer, self.names.first()) {
            (Peer::DialledMember(_), Some(host)) if is_match => drop(rejected.remove(host)),
            (Peer::DialledMember(_), Some(host)) => {
                rejected.insert(host.clone(), certificate.subject());
            }
            // A member that connects with a corrected certificate may never be dialled again.
            _ if is_match => rejected.retain(|host, _| !certificate.matches_member_host(host)),
            _ => {}
        }
        is_match
    }
}

/// Whether the certificate of a member matches one of these hosts.
pub(crate) fn matches_member(certificate: &Certificate, names: &[String]) -> bool {
    names.iter().any(|name| certificate.matches_member_host(name))
}
