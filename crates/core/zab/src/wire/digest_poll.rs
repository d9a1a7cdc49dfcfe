//! The messages of a digest poll, by which a quorum decides whose tree is right. All are DIGEST
//! packets, whose data begins with one byte for the kind of message.

use crate::wire::packet::{Packet, PacketKind};
use oxkeeper_proto::Zxid;

/// A message of a digest poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PollMessage {
    /// Follower to leader: my tree does not match the digests of the transactions.
    Request,
    /// Leader to follower: report your digest after the commits that precede this packet.
    Query,
    /// Follower to leader: the tree had this digest after that transaction.
    Answer { zxid: Zxid, digest: u64 },
    /// Leader to follower: a quorum has confirmed the leader's digest at this zxid. `agrees` says
    /// whether the follower had it, too.
    Verdict { zxid: Zxid, agrees: bool },
}

impl PollMessage {
    const REQUEST: u8 = 1;
    const QUERY: u8 = 2;
    const ANSWER: u8 = 3;
    const VERDICT: u8 = 4;

    /// Reads a DIGEST packet; `None` if it is of an unknown kind.
    pub(crate) fn from_packet(packet: &Packet) -> Option<Self> {
        let zxid = packet.zxid;
        match packet.data.as_deref()?.split_first()? {
            (&Self::REQUEST, _) => Some(Self::Request),
            (&Self::QUERY, _) => Some(Self::Query),
            (&Self::ANSWER, rest) => {
                Some(Self::Answer { zxid, digest: u64::from_be_bytes(*rest.first_chunk()?) })
            }
            (&Self::VERDICT, rest) => Some(Self::Verdict { zxid, agrees: *rest.first()? != 0 }),
            _ => None,
        }
    }

    pub(crate) fn to_packet(self) -> Packet {
        let (zxid, data) = match self {
            Self::Request => (Zxid(-1), vec![Self::REQUEST]),
            Self::Query => (Zxid(-1), vec![Self::QUERY]),
            Self::Answer { zxid, digest } => {
                (zxid, [&[Self::ANSWER][..], &digest.to_be_bytes()].concat())
            }
            Self::Verdict { zxid, agrees } => (zxid, vec![Self::VERDICT, u8::from(agrees)]),
        };
        Packet::with_data(PacketKind::DIGEST, zxid, data.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_survive_encoding_and_truncated_ones_are_rejected() {
        let zxid = Zxid::new(2, 7);
        for message in [
            PollMessage::Request,
            PollMessage::Query,
            PollMessage::Answer { zxid, digest: u64::MAX - 1 },
            PollMessage::Verdict { zxid, agrees: true },
            PollMessage::Verdict { zxid, agrees: false },
        ] {
            let mut packet = message.to_packet();
            assert_eq!(PollMessage::from_packet(&packet), Some(message));

            packet.data = packet.data.map(|data| data.slice(..data.len() - 1));
            assert_eq!(PollMessage::from_packet(&packet), None);
        }
    }
}
