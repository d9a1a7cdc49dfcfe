//! Compares a peer's certificate with the expected hosts, and records the members that fail.

use crate::session::SessionError;
use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use std::collections::BTreeMap;
use std::net::IpAddr;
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

/// Returns the addresses of a host. It may block.
pub type Resolver = fn(&str) -> Vec<IpAddr>;

/// The hosts of which a peer's certificate must match one.
pub(crate) struct ExpectedHosts {
    pub names: Vec<String>,
    pub peer: Peer,
    pub resolver: Option<Resolver>,
}

/// What is at the other end of a session.
pub(crate) enum Peer {
    /// A client, or the server of a client.
    Other,
    /// A member that we have dialled under the first name.
    DialledMember(RejectedMembers),
    /// A member that has connected to us, from the address that is the last name. The certificates
    /// are our own.
    AcceptedMember(RejectedMembers, Vec<Certificate>),
}

impl ExpectedHosts {
    /// Checks the peer's certificate, and records the result for a member.
    pub(crate) fn admit(&self, certificate: &Certificate) -> Result<(), SessionError> {
        let is_match = match &self.peer {
            Peer::Other => self.names.iter().any(|name| certificate.matches_host(name)),
            Peer::DialledMember(_) | Peer::AcceptedMember(..) => {
                matches_member(certificate, &self.names)
            }
        };

        match (&self.peer, self.names.first()) {
            (Peer::DialledMember(rejected), Some(host)) if is_match => {
                unpoisoned(rejected.lock()).remove(host);
            }
            (Peer::DialledMember(rejected), Some(host)) => {
                unpoisoned(rejected.lock()).insert(host.clone(), certificate.subject());
            }
            (Peer::AcceptedMember(rejected, own), _) if is_match => {
                if !self.proves_membership(certificate, own) {
                    return Err(SessionError::Wildcard { subject: certificate.subject() });
                }
                // A member that connects with a corrected certificate may never be dialled again.
                unpoisoned(rejected.lock())
                    .retain(|host, _| !certificate.matches_member_host(host));
            }
            _ => {}
        }

        if is_match {
            return Ok(());
        }
        Err(SessionError::OtherHost { subject: certificate.subject(), wanted: self.names.clone() })
    }

    /// Decides whether the certificate of a peer that has connected is a member's. Any web server
    /// of the domain may have a wildcard that matches the members' hosts. So a wildcard counts only
    /// if we have it too, or if the peer is at the address of the host that it matches.
    fn proves_membership(&self, certificate: &Certificate, own: &[Certificate]) -> bool {
        if self.names.iter().any(|host| certificate.matches_member_host_beside(host, own)) {
            return true;
        }

        let source = self.names.last().and_then(|address| address.parse::<IpAddr>().ok());
        let Some((source, resolve)) = source.zip(self.resolver) else { return false };
        let mut matched = self.names.iter().filter(|host| certificate.matches_member_host(host));
        matched
            .any(|host| resolve(host).iter().any(|it| it.to_canonical() == source.to_canonical()))
    }
}

/// Whether the certificate of a member matches one of these hosts.
pub(crate) fn matches_member(certificate: &Certificate, names: &[String]) -> bool {
    names.iter().any(|name| certificate.matches_member_host(name))
}
