//! The wire format of the heartbeats that renew leases ([`crate::Leases`]).
//!
//! They are sent on the election connections, where no large message can delay them, and also as
//! [`PacketKind::BEAT`] on the quorum connections. ZooKeeper parses a heartbeat as a notification
//! with an unknown state, and ignores it.

use crate::config::quorum::Sid;
use crate::wire::packet::{Packet, PacketKind};
use bytes::{Buf as _, BufMut as _, Bytes};
use oxkeeper_proto::Zxid;

/// The first bytes of a heartbeat. A server without lease support reads them as the state field of
/// a notification, finds an unknown state, and ignores the message.
const MAGIC: &[u8; 4] = b"beat";
/// Occupies the version field of a notification. Version 0 carries no configuration.
const VERSION: i32 = 0;
/// The length of every heartbeat, in bytes.
const LENGTH: usize = 74;

// The values of the byte that identifies the `LeaseMessageKind`.
const KIND_RENEW: u8 = 1;
const KIND_GRANT: u8 = 2;
const KIND_REPORTED: u8 = 3;
const KIND_PROBE: u8 = 4;
const KIND_PROBE_REPLY: u8 = 5;

/// The content of a [`LeaseMessage`]. Each timestamp is in milliseconds on the clock of the server
/// that took it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseMessageKind {
    /// Learner to leader: it still follows, and asks for its lease to be renewed.
    Renew {
        /// When the learner began to request leases. It distinguishes this connection from earlier
        /// ones.
        since_ms: u64,
        /// The learner's time.
        sent_ms: u64,
        /// The leader's time in the last grant.
        echo_ms: u64,
        /// The round trip of that grant.
        round_trip_ms: u64,
        /// The member whose link carries the learner's reports to the leader: itself, or its
        /// observer master.
        via: Sid,
        /// The learner is the observer master of an observer without lease support.
        has_unleased_learner: bool,
    },
    /// Leader to learner: the answer to [`Self::Renew`].
    Grant {
        /// The leader's time.
        sent_ms: u64,
        /// The learner's time in its request.
        echo_ms: u64,
        /// How long ago a quorum has confirmed the leader.
        age_ms: u64,
        /// An observer of the ensemble has no lease support.
        has_unleased_learner: bool,
    },
    /// Learner to leader, after a session report on the same connection: all session activity up to
    /// `through_ms` on the leader's clock has been reported.
    Reported { since_ms: u64, through_ms: u64 },
    /// Tests the connection to a voter. The epoch field carries the sender's time, because every
    /// release echoes that field in its reply.
    Probe,
    /// The answer to [`Self::Probe`], and whether the voter does not hear a leader either.
    ProbeReply { is_leaderless: bool },
}

/// A heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseMessage {
    pub(crate) from: Sid,
    pub(crate) to: Sid,
    pub(crate) epoch: i64,
    pub(crate) body: LeaseMessageKind,
}

impl LeaseMessage {
    /// The member that it is for.
    pub fn to(&self) -> Sid {
        self.to
    }

    /// Reads a message of the election port; `None` if it is not a heartbeat.
    pub fn decode(message: &[u8]) -> Option<Self> {
        let mut rest = message.get(..LENGTH)?.strip_prefix(MAGIC)?;
        let from = Sid(rest.get_i64());
        let to = Sid(rest.get_i64());
        let epoch = rest.get_i64();
        let via = Sid(rest.get_i64());
        let _version = rest.get_i32();
        let kind = rest.get_u8();
        let flag = rest.get_u8() != 0;
        let since_ms = rest.get_u64();
        let sent_ms = rest.get_u64();
        let echo_ms = rest.get_u64();
        let span_ms = rest.get_u64();

        let body = match kind {
            KIND_RENEW => LeaseMessageKind::Renew {
                since_ms,
                sent_ms,
                echo_ms,
                round_trip_ms: span_ms,
                via,
                has_unleased_learner: flag,
            },
            KIND_GRANT => LeaseMessageKind::Grant {
                sent_ms,
                echo_ms,
                age_ms: span_ms,
                has_unleased_learner: flag,
            },
            KIND_REPORTED => LeaseMessageKind::Reported { since_ms, through_ms: echo_ms },
            KIND_PROBE => LeaseMessageKind::Probe,
            KIND_PROBE_REPLY => LeaseMessageKind::ProbeReply { is_leaderless: flag },
            _ => return None,
        };
        Some(Self { from, to, epoch, body })
    }

    /// Writes the message, without its length.
    pub fn encode(&self) -> Bytes {
        // All kinds share one layout, in which unused fields are 0. The four times are those that
        // `decode` calls `since_ms`, `sent_ms`, `echo_ms` and `span_ms`.
        let (kind, flag, via, times_ms) = match self.body {
            LeaseMessageKind::Renew {
                since_ms,
                sent_ms,
                echo_ms,
                round_trip_ms,
                via,
                has_unleased_learner,
            } => (
                KIND_RENEW,
                has_unleased_learner,
                via.0,
                [since_ms, sent_ms, echo_ms, round_trip_ms],
            ),
            LeaseMessageKind::Grant { sent_ms, echo_ms, age_ms, has_unleased_learner } => {
                (KIND_GRANT, has_unleased_learner, 0, [0, sent_ms, echo_ms, age_ms])
            }
            LeaseMessageKind::Reported { since_ms, through_ms } => {
                (KIND_REPORTED, false, 0, [since_ms, 0, through_ms, 0])
            }
            LeaseMessageKind::Probe => (KIND_PROBE, false, 0, [0; 4]),
            LeaseMessageKind::ProbeReply { is_leaderless } => {
                (KIND_PROBE_REPLY, is_leaderless, 0, [0; 4])
            }
        };

        let mut out = Vec::with_capacity(LENGTH);
        out.put_slice(MAGIC);
        for number in [self.from.0, self.to.0, self.epoch, via] {
            out.put_i64(number);
        }
        out.put_i32(VERSION);
        out.put_slice(&[kind, u8::from(flag)]);
        for time_ms in times_ms {
            out.put_u64(time_ms);
        }
        out.into()
    }

    pub(crate) fn from_packet(packet: &Packet) -> Option<Self> {
        Self::decode(packet.data.as_deref()?)
    }

    pub(crate) fn to_packet(self) -> Packet {
        Packet::with_data(PacketKind::BEAT, Zxid(-1), self.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::notification::{Notification, Suspicion, encode_notification};
    use crate::wire::vote::PeerState;

    #[test]
    fn heartbeats_round_trip_and_are_not_parsed_as_votes() {
        for body in [
            LeaseMessageKind::Renew {
                since_ms: 1,
                sent_ms: u64::MAX,
                echo_ms: 2,
                round_trip_ms: 3,
                via: Sid(4),
                has_unleased_learner: true,
            },
            LeaseMessageKind::Grant {
                sent_ms: 1,
                echo_ms: 2,
                age_ms: 3,
                has_unleased_learner: false,
            },
            LeaseMessageKind::Reported { since_ms: 6, through_ms: 7 },
            LeaseMessageKind::Probe,
            LeaseMessageKind::ProbeReply { is_leaderless: true },
        ] {
            let heartbeat = LeaseMessage { from: Sid(1), to: Sid(-2), epoch: 9, body };
            let message = heartbeat.encode();
            assert_eq!(LeaseMessage::decode(&message), Some(heartbeat));
            assert!(
                (0..message.len()).all(|length| LeaseMessage::decode(&message[..length]).is_none())
            );
            let notification = Notification::decode(&message).expect("readable");
            assert_eq!(
                (notification.state, notification.config, Suspicion::decode(&message)),
                (None, None, None)
            );
        }
        assert_eq!(
            LeaseMessage::decode(&encode_notification(
                PeerState::Looking,
                Sid(1),
                0,
                0,
                0,
                &"x".repeat(100)
            )),
            None
        );
    }
}
