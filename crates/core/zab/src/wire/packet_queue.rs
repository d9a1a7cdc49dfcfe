//! The queue of unsent packets of a quorum connection. Packets that keep sessions and the
//! connection alive overtake the *backlog*, which consists of all other packets.

use crate::wire::packet::{LeaderFlags, Packet, PacketKind};
use bytes::Bytes;
use oxkeeper_proto::Zxid;
use std::collections::VecDeque;

/// Packets that wait for the socket. Links that send the same transaction share its bytes.
#[derive(Clone, Default)]
pub struct PacketQueue {
    /// Sent first: packets that have overtaken the backlog, and those that they must follow.
    front: VecDeque<Packet>,
    /// The backlog, which is sent when `front` is empty.
    packets: VecDeque<Packet>,
    /// The memory used by the packets in both queues.
    bytes: usize,
}

impl PacketQueue {
    fn cost(packet: &Packet) -> usize {
        size_of::<Packet>() + packet.data.as_ref().map_or(0, Bytes::len)
    }

    /// Whether no packet waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.front.is_empty() && self.packets.is_empty()
    }

    /// The memory that the packets use.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Queues a packet. PINGs and their replies overtake the backlog, because they report which
    /// sessions are alive. The heartbeat (BEAT) that completes such a report overtakes it too,
    /// because no session of the learner can expire without it. ACKs overtake forwarded requests,
    /// or the follower would seem stalled.
    pub fn push(&mut self, packet: &Packet) {
        self.bytes += Self::cost(packet);

        let mut packet = packet.clone();
        match packet.kind {
            PacketKind::ACK | PacketKind::PROGRESS | PacketKind::SESSIONS | PacketKind::BEAT => {}
            // This list must keep its place among the reports. After a later report, it would take
            // the lease's protection from a session that was resumed meanwhile.
            PacketKind::CLOSED => {}
            PacketKind::PING if !names_successor(&packet) => {
                // The learner's reply echoes the PING's zxid, which the health checks take for the
                // last transaction that it has received. So lower the zxid to just before the first
                // transaction that this PING overtakes.
                let is_transaction =
                    |it: &&Packet| matches!(it.kind, PacketKind::PROPOSAL | PacketKind::INFORM);
                if let Some(overtaken) = self.packets.iter().find(is_transaction) {
                    packet.zxid = Zxid(overtaken.zxid.0 - 1);
                }
            }
            // These packets move the whole backlog to the front, so that neither they nor later
            // PINGs overtake it. A PING must not overtake UPTODATE: the learner would ignore it,
            // but the leader would count on a reply. A PING that names a successor must follow the
            // leader's last commit (`commit-before-transfer`).
            PacketKind::NEWLEADER | PacketKind::UPTODATE | PacketKind::PING => {
                self.front.append(&mut self.packets)
            }
            _ => return self.packets.push_back(packet),
        }
        self.front.push_back(packet);
    }

    /// Takes the next packet to send.
    #[inline]
    pub fn pop(&mut self) -> Option<Packet> {
        let packet = self.front.pop_front().or_else(|| self.packets.pop_front())?;
        self.bytes -= Self::cost(&packet);
        if self.is_empty() {
            *self = Self::default();
        }
        Some(packet)
    }

    /// Drops the transactions that a snapshot through this zxid contains.
    ///
    /// # Errors
    /// One of them is a reconfiguration. Its packet tells the learner about new members, which a
    /// snapshot does not.
    pub fn drop_through(&mut self, through: Zxid) -> Result<DroppedProposals, MembersChanged> {
        self.front.append(&mut self.packets);
        let is_contained = |packet: &Packet| packet.zxid > Zxid::ZERO && packet.zxid <= through;
        let activates = |packet: &Packet| {
            matches!(packet.kind, PacketKind::COMMITANDACTIVATE | PacketKind::INFORMANDACTIVATE)
        };
        if self.front.iter().any(|packet| is_contained(packet) && activates(packet)) {
            return Err(MembersChanged);
        }

        let mut last = None;
        self.front.retain(|packet| {
            let is_transaction = matches!(
                packet.kind,
                PacketKind::PROPOSAL | PacketKind::COMMIT | PacketKind::INFORM
            );
            let is_dropped = is_transaction && is_contained(packet);
            if is_dropped && packet.kind == PacketKind::PROPOSAL {
                last = Some(packet.zxid);
            }
            !is_dropped
        });

        self.bytes = self.front.iter().map(Self::cost).sum();
        Ok(DroppedProposals { last })
    }
}

/// The proposals that were not sent because the learner's snapshot contains them.
#[derive(Default)]
pub struct DroppedProposals {
    last: Option<Zxid>,
}

impl DroppedProposals {
    /// Returns a second acknowledgement that a received packet implies: a learner that acknowledges
    /// its snapshot has also stored these proposals.
    #[inline]
    pub fn implied_ack(&mut self, packet: &Packet) -> Option<Packet> {
        self.last
            .take_if(|_| Self::are_acknowledged_by(packet))
            .map(|zxid| Packet::new(PacketKind::ACK, zxid))
    }

    /// Returns whether this is the ACK of NEWLEADER, which ends the synchronisation.
    #[inline]
    pub fn are_acknowledged_by(packet: &Packet) -> bool {
        packet.kind == PacketKind::ACK && packet.zxid.counter() == 0
    }
}

/// Returns whether this is a leader's PING that names its successor in a leadership transfer.
fn names_successor(ping: &Packet) -> bool {
    // A learner's reply is also a PING. Its data is a list of sessions of 12 bytes each, so only
    // data of another length can be the leader's flags.
    let flags = ping.data.as_deref().filter(|data| !data.len().is_multiple_of(12));
    LeaderFlags::decode(flags).is_some_and(|flags| flags.successor.is_some())
}

/// A learner cannot continue from its snapshot, which contains a reconfiguration.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[error("the ensemble was reconfigured during the snapshot transfer")]
pub struct MembersChanged;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::quorum::Sid;

    /// Queues a packet for each letter, with its position as zxid, and sends one for each `-`.
    /// Returns the packets in the order of sending.
    fn send_order(steps: &str) -> String {
        let mut queue = PacketQueue::default();
        let mut sent = Vec::new();
        let transfer = LeaderFlags { successor: Some(Sid(1)), ..LeaderFlags::default() };
        for (step, zxid) in steps.chars().zip((1..).map(Zxid)) {
            match step {
                'p' => queue.push(&Packet::new(PacketKind::PROPOSAL, zxid)),
                'r' => queue.push(&Packet::new(PacketKind::REQUEST, zxid)),
                'a' => queue.push(&Packet::new(PacketKind::ACK, zxid)),
                'b' => queue.push(&Packet::new(PacketKind::BEAT, zxid)),
                'c' => queue.push(&Packet::new(PacketKind::CLOSED, zxid)),
                'e' => queue.push(&Packet::new(PacketKind::SESSIONS, zxid)),
                'u' => queue.push(&Packet::new(PacketKind::UPTODATE, zxid)),
                'i' => queue.push(&Packet::new(PacketKind::PING, zxid)),
                's' => queue.push(&Packet::with_data(PacketKind::PING, zxid, transfer.encode())),
                _ => sent.extend(queue.pop()),
            }
        }
        sent.extend(std::iter::from_fn(|| queue.pop()));
        let names: Vec<_> = sent.iter().map(|it| format!("{} {}", it.kind, it.zxid.0)).collect();
        names.join(", ")
    }

    #[test]
    fn acks_and_ping_replies_overtake_requests() {
        assert_eq!(send_order("raira"), "ACK 2, PING 3, ACK 5, REQUEST 1, REQUEST 4");
    }

    #[test]
    fn session_reports_overtake_requests_and_stay_ahead_of_their_markers() {
        assert_eq!(send_order("ribeb"), "PING 2, BEAT 3, SESSIONS 4, BEAT 5, REQUEST 1");
    }

    #[test]
    fn closed_sessions_keep_their_place_among_session_reports() {
        assert_eq!(
            send_order("ricrie"),
            "PING 2, CLOSED 3, PING 5, SESSIONS 6, REQUEST 1, REQUEST 4"
        );
    }

    #[test]
    fn a_ping_overtakes_transactions_and_names_the_last_one_before_it() {
        assert_eq!(send_order("ppipi"), "PING 0, PING 0, PROPOSAL 1, PROPOSAL 2, PROPOSAL 4");
        assert_eq!(send_order("ppi--i"), "PING 0, PROPOSAL 1, PING 1, PROPOSAL 2");
    }

    #[test]
    fn pings_keep_their_order_with_uptodate_and_a_leadership_transfer() {
        assert_eq!(send_order("pupi"), "PROPOSAL 1, UPTODATE 2, PING 2, PROPOSAL 3");
        assert_eq!(send_order("psi"), "PROPOSAL 1, PING 2, PING 3");
    }
}
