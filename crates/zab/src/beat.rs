//! The short messages by which members show that they are alive and keep their leases
//! ([`crate::Vitals`]).
//!
//! They travel on the election connections, where nothing long can be ahead of them, and in packets
//! of the kind [`PacketKind::BEAT`]. To ZooKeeper and to Oxkeeper 0.1.0 one looks like a
//! notification with an unknown state, which they ignore.

use crate::packet::{Packet, PacketKind};
use crate::quorum::Sid;
use bytes::{Buf as _, BufMut as _, Bytes};
use oxkeeper_proto::Zxid;

/// Stands where a notification has the sender's state.
const MAGIC: &[u8; 4] = b"beat";
/// Stands where a notification has its version. With this one no configuration is expected behind
/// it.
const VERSION: i32 = 0;
const LENGTH: usize = 74;

/// What a [`Beat`] says. Times are milliseconds, each on the clock of the member that has made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// Learner to leader: it still follows, and asks for its lease to be renewed.
    Renew {
        /// When the learner began to ask, which tells this stay with the leader from an earlier
        /// one.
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
        /// It feeds an observer that takes no lease.
        has_unleased: bool,
    },
    /// Leader to learner: the answer to [`Self::Renew`].
    Grant {
        /// The leader's time.
        sent_ms: u64,
        /// The learner's time in its request.
        echo_ms: u64,
        /// How long ago a quorum has confirmed the leader.
        age_ms: u64,
        /// An observer of the ensemble takes no lease.
        has_unleased: bool,
    },
    /// Learner to leader, behind a report on the same link: every session that it has heard in this
    /// stay, up to this time of the leader, has been named.
    Reported { since_ms: u64, through_ms: u64 },
    /// To the voters, from a member that does not hear a leader: who can be reached?
    Probe,
    /// The answer to [`Self::Probe`], and whether the voter does not hear a leader either.
    Reached { is_adrift: bool },
}

/// A sign of life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beat {
    pub(crate) from: Sid,
    pub(crate) to: Sid,
    pub(crate) epoch: i64,
    pub(crate) meaning: Meaning,
}

impl Beat {
    /// The member that it is for.
    pub fn to(&self) -> Sid {
        self.to
    }

    /// Reads a message of the election port; `None` if it is no beat.
    pub fn decode(message: &[u8]) -> Option<Self> {
        let mut rest = message.get(..LENGTH)?.strip_prefix(MAGIC)?;
        let (from, to, epoch, via) =
            (Sid(rest.get_i64()), Sid(rest.get_i64()), rest.get_i64(), Sid(rest.get_i64()));
        let (_version, kind, flag) = (rest.get_i32(), rest.get_u8(), rest.get_u8() != 0);
        let [since_ms, sent_ms, echo_ms, span_ms] = std::array::from_fn(|_| rest.get_u64());
        let meaning = match kind {
            1 => Meaning::Renew {
                since_ms,
                sent_ms,
                echo_ms,
                round_trip_ms: span_ms,
                via,
                has_unleased: flag,
            },
            2 => Meaning::Grant { sent_ms, echo_ms, age_ms: span_ms, has_unleased: flag },
            3 => Meaning::Reported { since_ms, through_ms: echo_ms },
            4 => Meaning::Probe,
            5 => Meaning::Reached { is_adrift: flag },
            _ => return None,
        };
        Some(Self { from, to, epoch, meaning })
    }

    /// Writes the message, without its length.
    pub fn encode(&self) -> Bytes {
        let (kind, flag, via, times_ms) = match self.meaning {
            Meaning::Renew { since_ms, sent_ms, echo_ms, round_trip_ms, via, has_unleased } => {
                (1, has_unleased, via.0, [since_ms, sent_ms, echo_ms, round_trip_ms])
            }
            Meaning::Grant { sent_ms, echo_ms, age_ms, has_unleased } => {
                (2, has_unleased, 0, [0, sent_ms, echo_ms, age_ms])
            }
            Meaning::Reported { since_ms, through_ms } => {
                (3, false, 0, [since_ms, 0, through_ms, 0])
            }
            Meaning::Probe => (4, false, 0, [0; 4]),
            Meaning::Reached { is_adrift } => (5, is_adrift, 0, [0; 4]),
        };
        let mut out = Vec::with_capacity(LENGTH);
        out.put_slice(MAGIC);
        [self.from.0, self.to.0, self.epoch, via]
            .into_iter()
            .for_each(|number| out.put_i64(number));
        out.put_i32(VERSION);
        out.put_slice(&[kind, u8::from(flag)]);
        times_ms.into_iter().for_each(|ms| out.put_u64(ms));
        out.into()
    }

    pub(crate) fn of_packet(packet: &Packet) -> Option<Self> {
        Self::decode(packet.data.as_deref()?)
    }

    pub(crate) fn to_packet(self) -> Packet {
        Packet::with_data(PacketKind::BEAT, Zxid(-1), self.encode())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notification::{Doubt, Notification, encode_notification};
    use crate::vote::PeerState;

    #[test]
    fn beats_are_read_back_and_are_no_votes() {
        for meaning in [
            Meaning::Renew {
                since_ms: 1,
                sent_ms: u64::MAX,
                echo_ms: 2,
                round_trip_ms: 3,
                via: Sid(4),
                has_unleased: true,
            },
            Meaning::Grant { sent_ms: 1, echo_ms: 2, age_ms: 3, has_unleased: false },
            Meaning::Reported { since_ms: 6, through_ms: 7 },
            Meaning::Probe,
            Meaning::Reached { is_adrift: true },
        ] {
            let beat = Beat { from: Sid(1), to: Sid(-2), epoch: 9, meaning };
            let message = beat.encode();
            assert_eq!(Beat::decode(&message), Some(beat));
            assert!((0..message.len()).all(|length| Beat::decode(&message[..length]).is_none()));
            let notification = Notification::decode(&message).expect("readable");
            assert_eq!(
                (notification.state, notification.config, Doubt::decode(&message)),
                (None, None, None)
            );
        }
        assert_eq!(
            Beat::decode(&encode_notification(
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
