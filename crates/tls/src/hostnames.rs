//! Records the quorum peers that hostname verification would have rejected, if it were enabled.

use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

/// A member's certificate that does not name its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostnameMismatch {
    /// The host, as the configuration has it.
    pub host: String,
    /// The certificate's subject.
    pub subject: String,
}

/// An incoming connection whose certificate named neither a member nor its own address.
#[derive(Clone, Debug)]
pub struct UnverifiedPeer {
    /// The connection's source address.
    pub address: String,
    /// The certificate that it presented.
    pub certificate: Certificate,
}

/// The mismatches that the sessions of one context have recorded.
#[derive(Default)]
pub(crate) struct PeerMismatches {
    /// Maps each dialled host to the subject of its mismatching certificate. Only configured
    /// members are dialled, which limits the size of the map.
    outgoing: Mutex<BTreeMap<String, String>>,
    /// The peers of incoming connections. Each session holds the strong reference to its entry, so
    /// the entry expires when the connection is closed.
    incoming: Mutex<Vec<Weak<UnverifiedPeer>>>,
}

impl PeerMismatches {
    pub(crate) fn outgoing(&self) -> BTreeMap<String, String> {
        unpoisoned(self.outgoing.lock()).clone()
    }

    pub(crate) fn incoming(&self) -> Vec<UnverifiedPeer> {
        let incoming = unpoisoned(self.incoming.lock());
        incoming.iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }
}

/// What a session does if the peer's certificate has none of the expected names.
pub(crate) enum OnMismatch {
    /// Fail the handshake.
    Reject,
    /// Accept the server, and record the mismatch under the first name: the dialled host.
    ReportOutgoing(Arc<PeerMismatches>),
    /// Accept the client, and record the mismatch under the last name: the client's address.
    ReportIncoming(Arc<PeerMismatches>),
    /// An incoming mismatch has been recorded. `_peer` keeps the entry alive as long as the
    /// session.
    Reported { _peer: Arc<UnverifiedPeer> },
}

impl OnMismatch {
    /// Compares the names, records the result, and returns whether the peer is accepted.
    pub(crate) fn admit(&mut self, peer: &Certificate, names: &[String]) -> bool {
        let is_match = matches_any(peer, names);
        match (&*self, names) {
            (Self::Reject, _) => return is_match,
            (Self::ReportOutgoing(mismatches), [host, ..]) => {
                let mut outgoing = unpoisoned(mismatches.outgoing.lock());
                if is_match {
                    outgoing.remove(host);
                } else {
                    outgoing.insert(host.clone(), peer.subject());
                }
            }
            (Self::ReportIncoming(mismatches), [.., address]) if !is_match => {
                let peer = Arc::new(UnverifiedPeer {
                    address: address.clone(),
                    certificate: peer.clone(),
                });

                let mut incoming = unpoisoned(mismatches.incoming.lock());
                incoming.retain(|known| known.strong_count() > 0);
                incoming.push(Arc::downgrade(&peer));
                drop(incoming);

                *self = Self::Reported { _peer: peer };
            }
            _ => {}
        }
        true
    }
}

pub(crate) fn matches_any(certificate: &Certificate, names: &[String]) -> bool {
    names.iter().any(|name| certificate.matches_host(name))
}
