//! Checks before a leadership transfer which followers can take over (`successor-is-fit`).
//!
//! A follower's link proves only that it can connect to the leader. A firewall or a stale DNS entry
//! may still keep the others from connecting to it. So each candidate opens its quorum port, and
//! the voters connect to it once. A follower that is about to stop does not open its port.

use crate::config::quorum::Sid;
use crate::interface::input::{Input, LearnerPort, LinkId};
use crate::interface::output::{Output, PeerStep};
use crate::role::shared::Shared;
use crate::wire::packet::{Packet, PacketKind};
use bytes::Bytes;
use oxkeeper_proto::Zxid;
use std::collections::{BTreeMap, BTreeSet};

// The first byte of a PROBE packet's data.
const TAG_PORT: u8 = 1;
const TAG_UNCHECKED: u8 = 2;
const TAG_CANCEL: u8 = 3;

/// The content of a [`PacketKind::PROBE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// From the leader: connect to this candidate, or open the port if you are the candidate. From
    /// a follower: that has succeeded.
    Port(Sid),
    /// From an observer master: it can take over, but cannot be tested. A server listens for
    /// learners on only one port at a time, and this one is using `observerMasterPort`.
    Unchecked,
    /// From the leader: the transfer is cancelled. From a follower: it is no longer a candidate.
    Cancel,
}

impl Probe {
    pub(super) fn from_packet(packet: &Packet) -> Option<Self> {
        match packet.data.as_deref()? {
            [TAG_PORT, sid @ ..] => Some(Self::Port(Sid(i64::from_be_bytes(*sid.first_chunk()?)))),
            [TAG_UNCHECKED, ..] => Some(Self::Unchecked),
            [TAG_CANCEL, ..] => Some(Self::Cancel),
            _ => None,
        }
    }

    pub(super) fn to_packet(self) -> Packet {
        let data = match self {
            Self::Port(sid) => [&[TAG_PORT][..], &sid.0.to_be_bytes()].concat(),
            Self::Unchecked => vec![TAG_UNCHECKED],
            Self::Cancel => vec![TAG_CANCEL],
        };
        Packet::with_data(PacketKind::PROBE, Zxid(-1), Bytes::from(data))
    }
}

/// The sockets of one server's probes.
#[derive(Default)]
pub(crate) struct Prober {
    /// Connections that are being made, at most one for each voter.
    dials: BTreeMap<LinkId, Sid>,
    /// The accepted connections; `None` while the port is closed. The servers that opened them
    /// close them.
    accepted: Option<BTreeSet<LinkId>>,
}

impl Prober {
    pub(super) fn is_listening(&self) -> bool {
        self.accepted.is_some()
    }

    pub(super) fn listen(&mut self, shared: &mut Shared) {
        if !self.is_listening() {
            self.accepted = Some(BTreeSet::new());
            step(shared, PeerStep::Listen { on: true, port: LearnerPort::Quorum });
        }
    }

    pub(super) fn dial(&mut self, shared: &mut Shared, candidate: Sid) {
        if shared.quorum.is_voter(candidate) && !self.dials.values().any(|sid| *sid == candidate) {
            let link = shared.new_link();
            self.dials.insert(link, candidate);
            let port = LearnerPort::Quorum;
            step(shared, PeerStep::Dial { link, leader: candidate, port, is_probe: true });
        }
    }

    /// Returns whether an input is for [`Self::take`].
    #[inline]
    pub(super) fn owns(&self, input: &Input) -> bool {
        let (Input::LinkUp { link } | Input::LinkDown { link }) = input else { return false };
        self.dials.contains_key(link) || (self.is_listening() && link.0 & LinkId::OUTGOING_BIT == 0)
    }

    /// Handles the beginning or end of a connection. Returns the candidate that was reached.
    pub(super) fn take(&mut self, shared: &mut Shared, input: &Input) -> Option<Sid> {
        match (input, &mut self.accepted) {
            (Input::LinkUp { link }, _) if self.dials.contains_key(link) => {
                step(shared, PeerStep::Close { link: *link });
                return self.dials.remove(link);
            }
            (Input::LinkUp { link }, Some(accepted)) => _ = accepted.insert(*link),
            (Input::LinkDown { link }, accepted) => {
                self.dials.remove(link);
                if let Some(accepted) = accepted {
                    accepted.remove(link);
                }
            }
            _ => {}
        }
        None
    }

    /// Closes all connections and the port.
    pub(super) fn close(&mut self, shared: &mut Shared) {
        let Self { dials, accepted } = std::mem::take(self);
        if accepted.is_some() {
            step(shared, PeerStep::Listen { on: false, port: LearnerPort::Quorum });
        }
        for link in dials.into_keys().chain(accepted.into_iter().flatten()) {
            step(shared, PeerStep::Close { link });
        }
    }
}

fn step(shared: &mut Shared, step: PeerStep) {
    shared.outputs.push_back(Output::Peer(step));
}
