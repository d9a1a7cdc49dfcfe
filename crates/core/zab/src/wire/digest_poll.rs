//! The messages of a digest poll, by which a quorum decides whose tree is right. All are DIGEST
//! packets, whose data begins with one byte for the kind of message.

use crate::wire::packet::{Packet, PacketKind};
use oxkeeper_proto::Zxid;

/// A message of a digest poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PollMessage {
    /// Follower to leader: my tree does not match the digests of the transactions.
    Request,
    /// Follower to leader: my tree is an unconfirmed copy, or has orphaned ephemeral znodes. A
    /// leader that would count copies does not know this kind, and starts no poll.
    ConfirmationRequest,
    /// Leader to follower: report your digest after the commits that precede this packet.
    Query,
    /// Follower to leader: the tree had this digest after that transaction.
    Answer { zxid: Zxid, digest: u64, is_copy: bool },
    /// Leader to follower: a quorum has confirmed the leader's digest at this zxid. `agrees` says
    /// whether the follower had it, too.
    Verdict { zxid: Zxid, agrees: bool },
    /// Leader to follower: the follower has begun or ceased to differ from the leader, whatever
    /// the poll decides. Only the health checks depend on it.
    Comparison { zxid: Zxid, agrees: bool },
}

impl PollMessage {
    const REQUEST: u8 = 1;
    const QUERY: u8 = 2;
    const ANSWER: u8 = 3;
    const VERDICT: u8 = 4;
    const CONFIRMATION_REQUEST: u8 = 5;
    const COMPARISON: u8 = 6;

    /// Reads a DIGEST packet; `None` if it is of an unknown kind.
    pub(crate) fn from_packet(packet: &Packet) -> Option<Self> {
        let zxid = packet.zxid;
        match packet.data.as_deref()?.split_first()? {
            (&Self::REQUEST, _) => Some(Self::Request),
            (&Self::CONFIRMATION_REQUEST, _) => Some(Self::ConfirmationRequest),
            (&Self::QUERY, _) => Some(Self::Query),
            (&Self::ANSWER, rest) => {
                let (digest, rest) = rest.split_first_chunk()?;
                let digest = u64::from_be_bytes(*digest);
                Some(Self::Answer { zxid, digest, is_copy: *rest.first()? != 0 })
            }
            (&Self::VERDICT, [agrees, _, ..]) => Some(Self::Verdict { zxid, agrees: *agrees != 0 }),
            (&Self::COMPARISON, [agrees, ..]) => {
                Some(Self::Comparison { zxid, agrees: *agrees != 0 })
            }
            _ => None,
        }
    }

    pub(crate) fn to_packet(self) -> Packet {
        let (zxid, data) = match self {
            Self::Request => (Zxid(-1), vec![Self::REQUEST]),
            Self::ConfirmationRequest => (Zxid(-1), vec![Self::CONFIRMATION_REQUEST]),
            Self::Query => (Zxid(-1), vec![Self::QUERY]),
            Self::Answer { zxid, digest, is_copy } => {
                (zxid, [&[Self::ANSWER][..], &digest.to_be_bytes(), &[is_copy.into()]].concat())
            }
            // Without the last byte, a follower on 0.10.0 would not take its copy as confirmed.
            Self::Verdict { zxid, agrees } => (zxid, vec![Self::VERDICT, agrees.into(), 1]),
            Self::Comparison { zxid, agrees } => (zxid, vec![Self::COMPARISON, agrees.into()]),
        };
        Packet::with_data(PacketKind::DIGEST, zxid, data.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_last_bytes(message: PollMessage, count: usize) -> Option<PollMessage> {
        let mut packet = message.to_packet();
        packet.data = packet.data.map(|data| data.slice(..data.len().saturating_sub(count)));
        PollMessage::from_packet(&packet)
    }

    #[test]
    fn messages_survive_encoding_and_truncated_ones_are_rejected() {
        let zxid = Zxid::new(2, 7);
        for message in [
            PollMessage::Request,
            PollMessage::ConfirmationRequest,
            PollMessage::Query,
            PollMessage::Comparison { zxid, agrees: true },
            PollMessage::Answer { zxid, digest: u64::MAX - 1, is_copy: true },
            PollMessage::Answer { zxid, digest: 1, is_copy: false },
            PollMessage::Verdict { zxid, agrees: true },
            PollMessage::Verdict { zxid, agrees: false },
        ] {
            assert_eq!(without_last_bytes(message, 0), Some(message));
            assert_eq!(without_last_bytes(message, 1), None);
        }
    }

    #[test]
    fn a_verdict_has_the_bytes_that_the_previous_release_reads() {
        let packet = PollMessage::Verdict { zxid: Zxid::new(2, 7), agrees: false }.to_packet();
        assert_eq!(packet.data.as_deref(), Some(&[4, 0, 1][..]));
    }
}
