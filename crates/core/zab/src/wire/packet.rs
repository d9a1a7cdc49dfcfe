//! The wire format of the quorum port: `QuorumPacket` and the records it carries.
//!
//! Packets have no length prefix, so the decoder must parse one to find its end. Payloads are
//! slices of the receive buffer, not copies.

mod request;

pub use request::{AuthIds, RequestData, RequestEncoder};

use crate::config::quorum::Sid;
use bytes::{Buf, Bytes, BytesMut};
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::jute::Write;
use oxkeeper_proto::{Mark, Milestone, SessionId, Zxid};
use std::fmt;

/// The kind of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PacketKind(pub i32);

macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $number:literal,)*) => {
        impl PacketKind {
            $($(#[$doc])* pub const $name: PacketKind = PacketKind($number);)*

            /// Its name in ZooKeeper's log.
            pub fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some(stringify!($name)),)*
                    _ => None,
                }
            }
        }
    };
}

kinds! {
    /// Learner to leader: a client's write or sync.
    REQUEST = 1,
    /// Leader to follower: log this transaction and acknowledge it.
    PROPOSAL = 2,
    /// Follower to leader: the log is durable up to this zxid.
    ACK = 3,
    /// Leader to follower: committed. See also [`LearnerInfo::supports_cumulative_commits`].
    COMMIT = 4,
    /// Both ways: a heartbeat. The learner's answer names the sessions that it has heard from.
    PING = 5,
    /// Both ways: the question whether a session is valid, and its answer.
    REVALIDATE = 6,
    /// Leader to learner: everything that was proposed before the sync has been sent.
    SYNC = 7,
    /// Leader to observer: a committed transaction.
    INFORM = 8,
    /// Leader to follower: a committed reconfiguration.
    COMMITANDACTIVATE = 9,
    /// Leader to learner: the history is complete; make it durable.
    NEWLEADER = 10,
    /// Follower to leader: its first packet.
    FOLLOWERINFO = 11,
    /// Leader to learner: serve clients.
    UPTODATE = 12,
    /// Leader to learner: the transactions after your history follow.
    DIFF = 13,
    /// Leader to learner: truncate your history here.
    TRUNC = 14,
    /// Leader to learner: a snapshot follows on the stream.
    SNAP = 15,
    /// Observer to leader: its first packet.
    OBSERVERINFO = 16,
    /// Leader to learner: the leader's epoch.
    LEADERINFO = 17,
    /// Learner to leader: the epoch is promised.
    ACKEPOCH = 18,
    /// Leader to observer: a committed reconfiguration.
    INFORMANDACTIVATE = 19,
    /// Both ways, only between servers that have agreed on leases: a [`crate::LeaseMessage`].
    BEAT = 1001,
    /// Both ways, only with [`LearnerInfo::supports_probes`]: a check before a leadership transfer.
    PROBE = 1002,
    /// Leader to a learner with [`LearnerInfo::supports_probes`]: the session in the data was
    /// resumed on another server.
    MOVED = 1003,
    /// Leader to a learner with [`LearnerInfo::supports_probes`], before its catch-up: report
    /// progress. Learner to leader: the catch-up or a large packet has advanced.
    PROGRESS = 1004,
    /// Learner to a leader that sent [`REPORT_WHILE_SERVING`]: a session report without a PING.
    SESSIONS = 1005,
    /// Learner to a leader that sent [`LeaderFlags::asks_for_closed_sessions`], after a session
    /// report: the sessions that no longer have a connection to this learner.
    CLOSED = 1006,
    /// Both ways, with a follower that has [`LearnerInfo::supports_digest_polls`]: a message of a
    /// digest poll.
    DIGEST = 1007,
    /// Both ways, with a learner that has [`LearnerInfo::supports_session_key`]: a message about
    /// the key of session passwords.
    SESSIONKEY = 1008,
}

/// The zxid of a leader's PROGRESS packet. It asks the learner to send PROGRESS and
/// SESSIONS after the catch-up, too.
pub const REPORT_WHILE_SERVING: Zxid = Zxid(1);

impl fmt::Display for PacketKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "UNKNOWN{}", self.0),
        }
    }
}

/// A packet. Clones share the data.
#[derive(Clone, PartialEq, Eq)]
pub struct Packet {
    /// Its kind.
    pub kind: PacketKind,
    /// A zxid, or another number that this kind has in its place.
    pub zxid: Zxid,
    /// Its data; null and empty differ on the wire.
    pub data: Option<Bytes>,
    /// The identities of a REQUEST's client.
    pub auth: Option<AuthIds>,
}

/// Omits the data of SESSIONKEY, which must not reach a log.
impl fmt::Debug for Packet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = self.data.as_ref().filter(|_| self.kind != PacketKind::SESSIONKEY);
        f.debug_struct("Packet")
            .field("kind", &self.kind)
            .field("zxid", &self.zxid)
            .field("data", &data)
            .field("auth", &self.auth)
            .finish()
    }
}

/// The reason why bytes are not a packet. The link must be closed, since the next packet cannot be
/// found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PacketError {
    /// A length or count is negative or too large.
    #[error("unreasonable length {0} in a quorum packet")]
    UnreasonableLength(i32),
}

/// The bytes of the kind and the zxid.
const HEAD_LENGTH: usize = 12;
/// The length of an absent buffer or vector.
const NULL: [u8; 4] = (-1_i32).to_be_bytes();
/// The maximum number of identities of one client. Java has no limit.
const MAX_IDENTITIES: i32 = 10_000;

impl Packet {
    /// A packet without data.
    pub const fn new(kind: PacketKind, zxid: Zxid) -> Self {
        Self { kind, zxid, data: None, auth: None }
    }

    /// A packet with data.
    pub const fn with_data(kind: PacketKind, zxid: Zxid, data: Bytes) -> Self {
        Self { kind, zxid, data: Some(data), auth: None }
    }

    /// Takes the first packet off the buffer; `None` if it is not complete. `max_length` bounds
    /// each buffer and string, in bytes. The body of a snapshot, which follows a SNAP, is not a
    /// packet.
    ///
    /// # Errors
    /// When the bytes are not a packet.
    #[inline]
    pub fn decode(buffer: &mut BytesMut, max_length: usize) -> Result<Option<Packet>, PacketError> {
        let Some(end) = find_end(buffer, max_length)? else { return Ok(None) };

        let mut head = &buffer[..];
        let kind = PacketKind(head.get_i32());
        let zxid = Zxid(head.get_i64());
        let length = usize::try_from(head.get_i32()).ok();
        buffer.advance(HEAD_LENGTH + 4);

        let data = length.map(|length| buffer.split_to(length).freeze());
        let auth = if buffer.starts_with(&NULL) {
            buffer.advance(NULL.len());
            None
        } else {
            let rest = end - (HEAD_LENGTH + 4 + length.unwrap_or(0));
            Some(AuthIds::from_validated(buffer.split_to(rest).freeze()))
        };
        Ok(Some(Packet { kind, zxid, data, auth }))
    }

    /// Appends its bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut head = [0; HEAD_LENGTH + 4];
        head[..4].copy_from_slice(&self.kind.0.to_be_bytes());
        head[4..HEAD_LENGTH].copy_from_slice(&self.zxid.0.to_be_bytes());
        let length = self.data.as_ref().map_or(-1, |data| data.len() as i32);
        head[HEAD_LENGTH..].copy_from_slice(&length.to_be_bytes());

        out.extend_from_slice(&head);
        out.extend_from_slice(self.data.as_deref().unwrap_or_default());
        match &self.auth {
            Some(auth) => out.extend_from_slice(auth.as_bytes()),
            None => out.extend_from_slice(&NULL),
        }
    }
}

/// Returns the end of the first packet; `None` if the buffer ends before it.
fn find_end(bytes: &[u8], max_length: usize) -> Result<Option<usize>, PacketError> {
    let mut at = HEAD_LENGTH;
    let int_at = |at: usize| {
        bytes.get(at..at + 4).map(|b| i32::from_be_bytes(b.try_into().expect("four bytes")))
    };
    // Returns the offset after the length-prefixed field at `at`, or `None` if its length has not
    // arrived. Length -1 stands for null.
    let length_at = |at: usize| match int_at(at) {
        None => Ok(None),
        Some(-1) => Ok(Some(at + 4)),
        Some(length) if length < 0 || length as usize > max_length => {
            Err(PacketError::UnreasonableLength(length))
        }
        Some(length) => Ok(Some(at + 4 + length as usize)),
    };

    let Some(end_of_data) = length_at(at)? else { return Ok(None) };
    at = end_of_data;

    let Some(count) = int_at(at) else { return Ok(None) };
    at += 4;
    if !(-1..=MAX_IDENTITIES).contains(&count) {
        return Err(PacketError::UnreasonableLength(count));
    }

    // Each identity consists of two strings, the scheme and the id. A null vector has count -1.
    for _ in 0..2 * count.max(0) {
        let Some(end) = length_at(at)? else { return Ok(None) };
        at = end;
    }
    Ok((at <= bytes.len()).then_some(at))
}

/// The data of FOLLOWERINFO and OBSERVERINFO, a learner's first packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerInfo {
    /// The server's id; `None` if it has none. The leader then counts down from -1.
    pub sid: Option<i64>,
    /// The protocol version: 0x10000 since 3.4; servers before send less, or nothing (then 1).
    pub protocol_version: i32,
    /// The version of its configuration, if it sends one.
    pub config_version: Option<i64>,
    /// Whether the learner is an Oxkeeper server, which says so after the bytes that Java reads.
    pub is_oxkeeper: bool,
    /// The history of an Oxkeeper server. Old releases, which write format 1 of `oxkeeper.epochs`,
    /// do not send it.
    pub summary: Option<HistorySummary>,
    /// Whether the learner holds a lease if its leader grants one. It says so after its history.
    pub supports_leases: bool,
    /// Whether it understands PROBE, MOVED and PROGRESS, as Oxkeeper does.
    pub supports_probes: bool,
    /// Whether one COMMIT may stand for all proposals up to its zxid, as for Oxkeeper.
    pub supports_cumulative_commits: bool,
    /// Whether it answers digest polls, as Oxkeeper does if digests are enabled.
    pub supports_digest_polls: bool,
    /// Whether it knows secret session passwords, as Oxkeeper does.
    pub supports_session_key: bool,
}

/// The maximum number of proposals that one ACK or COMMIT covers. It bounds the work that one
/// packet causes under the receiver's lock.
pub(crate) const MAX_CUMULATIVE_TXNS: u32 = 256;

/// Marks what Oxkeeper servers add after the bytes that Java reads.
pub(crate) const EXTENSION_MAGIC: &[u8] = b"oxkeeper";

/// What an Oxkeeper learner says about its history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistorySummary {
    /// Whether the server has been part of an ensemble: it has led, or has caught up with a leader,
    /// in the current epoch.
    pub was_member: bool,
    /// The current epoch.
    pub current: i64,
    /// Its last transaction.
    pub last: Milestone,
    /// The last transaction that it knows to be committed.
    pub last_committed: Option<Milestone>,
    /// The first transaction in the epoch of `last_committed`, or in that of `last` without one.
    /// Until a commit after a restore is known, the first transaction after that restore.
    pub begin: Option<Milestone>,
}

/// Whether the leader's history contains the learner's, as described by its [`HistorySummary`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HistoryMatch {
    /// The leader's memory does not reach back far enough to tell.
    #[default]
    Unknown,
    /// The leader's history holds the learner's.
    Contains,
    /// The leader's history lacks something: these are two histories, or the leader has lost
    /// transactions.
    Lacks,
}

/// What an Oxkeeper leader adds to LEADERINFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderInfo {
    /// As [`HistorySummary::was_member`].
    pub was_member: bool,
    /// Whether the leader is established, and needs no promise.
    pub is_established: bool,
    /// Whether the leader's history holds that of the learner.
    pub answer: HistoryMatch,
    /// The ClickHouse Keeper write operations that the learner may forward on this link. They are
    /// encoded in one last byte, which is omitted if there are none.
    pub keeper_features: Features,
}

impl LeaderInfo {
    /// Reads the data of LEADERINFO; `None` from a leader that adds nothing.
    pub fn decode(data: Option<&[u8]>) -> Option<Self> {
        let added = data?.get(4..)?.strip_prefix(EXTENSION_MAGIC)?;
        let [was_member, is_established, answer, rest @ ..] = added else { return None };
        let answer = match answer {
            1 => HistoryMatch::Contains,
            2 => HistoryMatch::Lacks,
            _ => HistoryMatch::Unknown,
        };

        Some(Self {
            was_member: *was_member != 0,
            is_established: *is_established != 0,
            answer,
            keeper_features: Features(rest.first().copied().unwrap_or(0)),
        })
    }

    /// Writes the data of LEADERINFO.
    pub fn encode(&self) -> Bytes {
        let flags = [u8::from(self.was_member), u8::from(self.is_established), self.answer as u8];
        let keeper = Some(self.keeper_features.0).filter(|features| *features != 0);
        Bytes::from(
            [&PROTOCOL_VERSION.to_be_bytes()[..], EXTENSION_MAGIC, &flags, keeper.as_slice()]
                .concat(),
        )
    }
}

/// Oxkeeper's extension data in PING (to learners that sent their [`HistorySummary`]) and in
/// UPTODATE (to learners that support leases). ZooKeeper neither sends nor reads data there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaderFlags {
    /// The learner is to hold a lease, and to leave the leader soon after its grants end.
    pub grants_leases: bool,
    /// All voters understand a leadership transfer.
    pub supports_transfer: bool,
    /// Whether the learner's reply must list its active sessions. A PING without data, as ZooKeeper
    /// sends it, always asks for that list.
    pub asks_for_sessions: bool,
    /// Whether the learner is to send CLOSED packets.
    pub asks_for_closed_sessions: bool,
    /// Whether the leader cannot commit. Learners use this only for their health checks.
    pub is_stalled: bool,
    /// The leader has transferred leadership to this follower.
    pub successor: Option<Sid>,
}

impl LeaderFlags {
    // 1 is reserved.
    const SESSIONS: u8 = 2;
    const SUCCESSOR: u8 = 4;
    const LEASES: u8 = 8;
    const SUPPORTS_TRANSFER: u8 = 16;
    const STALLED: u8 = 32;
    const CLOSED_SESSIONS: u8 = 64;

    /// Reads the data of a PING; `None` from a leader that says nothing.
    pub fn decode(data: Option<&[u8]>) -> Option<Self> {
        let (flags, rest) = data?.split_first()?;
        let successor = rest.get(..8).filter(|_| flags & Self::SUCCESSOR != 0);
        Some(Self {
            grants_leases: flags & Self::LEASES != 0,
            supports_transfer: flags & Self::SUPPORTS_TRANSFER != 0,
            asks_for_sessions: flags & Self::SESSIONS != 0,
            asks_for_closed_sessions: flags & Self::CLOSED_SESSIONS != 0,
            is_stalled: flags & Self::STALLED != 0,
            successor: successor
                .map(|sid| Sid(i64::from_be_bytes(sid.try_into().expect("eight bytes")))),
        })
    }

    /// Writes the data of a PING.
    pub fn encode(&self) -> Bytes {
        let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        let flags = flag(self.grants_leases, Self::LEASES)
            | flag(self.supports_transfer, Self::SUPPORTS_TRANSFER)
            | flag(self.asks_for_sessions, Self::SESSIONS)
            | flag(self.asks_for_closed_sessions, Self::CLOSED_SESSIONS)
            | flag(self.is_stalled, Self::STALLED)
            | flag(self.successor.is_some(), Self::SUCCESSOR);

        let mut out = vec![flags];
        if let Some(successor) = self.successor {
            out.long(successor.0);
        }
        out.into()
    }
}

/// The data of a PING by which a follower asks its leader to transfer leadership to it. It is
/// shorter than one entry of a session report, so [`decode_touched`] finds no session in it. Only
/// for leaders that send [`LeaderFlags`]s.
pub const WANTS_TO_LEAD: &[u8] = b"lead";

/// Writes milestones one after the other, as TRUNC and SNAP carry them to Oxkeeper learners.
pub fn encode_milestones(milestones: &[Milestone]) -> Bytes {
    let mut out = Vec::with_capacity(milestones.len() * MILESTONE_BYTES);
    for milestone in milestones {
        out.long(milestone.zxid.0);
        out.long(milestone.mark.0.cast_signed());
    }
    out.into()
}

/// Reads what [`encode_milestones`] writes, without an incomplete last entry.
pub fn decode_milestones(data: Option<&[u8]>) -> Vec<Milestone> {
    let long = |bytes: &[u8]| i64::from_be_bytes(bytes.try_into().expect("eight bytes"));
    let milestone = |piece: &[u8; MILESTONE_BYTES]| Milestone {
        zxid: Zxid(long(&piece[..8])),
        mark: Mark(long(&piece[8..]).cast_unsigned()),
    };
    data.unwrap_or_default().as_chunks().0.iter().map(milestone).collect()
}

const MILESTONE_BYTES: usize = 16;
/// Stands for a missing milestone.
const NO_MILESTONE: Milestone = Milestone { zxid: Zxid(-1), mark: Mark::UNKNOWN };

impl HistorySummary {
    /// The encoded size: one byte for `was_member`, eight for `current`, and three milestones.
    const BYTES: usize = 9 + 3 * MILESTONE_BYTES;

    fn decode(data: &[u8]) -> Option<Self> {
        let current = i64::from_be_bytes(data.get(1..9)?.try_into().expect("eight bytes"));
        let [last, last_committed, begin, ..] = decode_milestones(data.get(9..))[..] else {
            return None;
        };

        let known =
            |milestone: Milestone| Some(milestone).filter(|milestone| *milestone != NO_MILESTONE);
        Some(Self {
            was_member: data[0] != 0,
            current,
            last,
            last_committed: known(last_committed),
            begin: known(begin),
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(self.was_member));
        out.long(self.current);
        out.extend_from_slice(&encode_milestones(&[
            self.last,
            self.last_committed.unwrap_or(NO_MILESTONE),
            self.begin.unwrap_or(NO_MILESTONE),
        ]));
    }
}

/// The protocol since ZooKeeper 3.4.
pub const PROTOCOL_VERSION: i32 = 0x10000;

impl LearnerInfo {
    // The bits of the byte after the history summary.
    const LEASES: u8 = 1;
    const PROBES: u8 = 2;
    const CUMULATIVE_COMMITS: u8 = 4;
    const DIGEST_POLLS: u8 = 8;
    const SESSION_KEY: u8 = 16;

    /// Reads the data of the packet. Older servers send less of it.
    pub fn decode(data: Option<&[u8]>) -> Self {
        let data = data.unwrap_or_default();
        let long = |at: usize| {
            data.get(at..at + 8).map(|b| i64::from_be_bytes(b.try_into().expect("eight bytes")))
        };
        // The server id takes bytes 0 to 7, the protocol version 8 to 11, and the configuration
        // version 12 to 19. Oxkeeper's extension follows.
        let version =
            data.get(8..12).map(|b| i32::from_be_bytes(b.try_into().expect("four bytes")));
        let added = data.get(20..).and_then(|rest| rest.strip_prefix(EXTENSION_MAGIC));
        let flags = added.and_then(|added| added.get(HistorySummary::BYTES)).copied().unwrap_or(0);

        Self {
            sid: long(0),
            protocol_version: version.unwrap_or(1),
            config_version: long(12),
            is_oxkeeper: added.is_some(),
            summary: added.and_then(HistorySummary::decode),
            supports_leases: flags & Self::LEASES != 0,
            supports_probes: flags & Self::PROBES != 0,
            supports_cumulative_commits: flags & Self::CUMULATIVE_COMMITS != 0,
            supports_digest_polls: flags & Self::DIGEST_POLLS != 0,
            supports_session_key: flags & Self::SESSION_KEY != 0,
        }
    }

    /// Writes the data of the packet.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(20);
        out.long(self.sid.unwrap_or_default());
        out.int(self.protocol_version);
        out.long(self.config_version.unwrap_or_default());

        if self.is_oxkeeper {
            out.extend_from_slice(EXTENSION_MAGIC);
        }
        if let Some(summary) = &self.summary {
            summary.encode(&mut out);
            let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
            out.push(
                flag(self.supports_leases, Self::LEASES)
                    | flag(self.supports_probes, Self::PROBES)
                    | flag(self.supports_cumulative_commits, Self::CUMULATIVE_COMMITS)
                    | flag(self.supports_digest_polls, Self::DIGEST_POLLS)
                    | flag(self.supports_session_key, Self::SESSION_KEY),
            );
        }
        out.into()
    }
}

/// Reads the sessions in a learner's answer to a PING, with their timeouts in milliseconds. An
/// incomplete last entry is left out.
pub fn decode_touched(data: Option<&Bytes>) -> Vec<(SessionId, i32)> {
    let mut data = data.cloned().unwrap_or_default();
    // An entry has 12 bytes: eight for the session id, and four for the timeout.
    let mut sessions = Vec::with_capacity(data.len() / 12);
    while data.len() >= 12 {
        sessions.push((SessionId(data.get_i64()), data.get_i32()));
    }
    sessions
}

/// Writes what [`decode_touched`] reads.
pub fn encode_touched(sessions: &[(SessionId, i32)]) -> Bytes {
    let mut out = Vec::with_capacity(sessions.len() * 12);
    for (session, timeout_ms) in sessions {
        out.long(session.0);
        out.int(*timeout_ms);
    }
    out.into()
}

/// Reads the sessions of a CLOSED packet. An incomplete entry at the end is ignored.
pub fn decode_closed(data: Option<&Bytes>) -> Vec<SessionId> {
    let (ids, _incomplete) = data.map_or(&[][..], |data| data).as_chunks();
    ids.iter().map(|id| SessionId(i64::from_be_bytes(*id))).collect()
}

/// Writes what [`decode_closed`] reads.
pub fn encode_closed(sessions: &[SessionId]) -> Bytes {
    sessions.iter().flat_map(|session| session.0.to_be_bytes()).collect()
}

/// Reads a learner's question whether a session is valid: the session and the timeout of its
/// connection, milliseconds.
pub fn decode_revalidate(data: Option<&Bytes>) -> Option<(SessionId, i32)> {
    let mut data = data.filter(|data| data.len() >= 12)?.clone();
    Some((SessionId(data.get_i64()), data.get_i32()))
}

/// Writes what [`decode_revalidate`] reads.
pub fn encode_revalidate(session: SessionId, timeout_ms: i32) -> Bytes {
    encode_touched(&[(session, timeout_ms)])
}

/// Reads the leader's answer: the session and whether it is valid.
pub fn decode_revalidated(data: Option<&Bytes>) -> Option<(SessionId, bool)> {
    let mut data = data.filter(|data| data.len() >= 9)?.clone();
    Some((SessionId(data.get_i64()), data.get_u8() != 0))
}

/// Writes what [`decode_revalidated`] reads.
pub fn encode_revalidated(session: SessionId, is_valid: bool) -> Bytes {
    let mut out = Vec::with_capacity(9);
    out.long(session.0);
    out.boolean(is_valid);
    out.into()
}

/// The byte after the epoch in ACKEPOCH by which a learner sets [`crate::SyncJob::wants_diff`].
/// Leaders that do not know it read only the epoch.
pub(crate) const WANTS_DIFF: u8 = 1;

/// Returns whether the data of an ACKEPOCH has [`WANTS_DIFF`].
pub(crate) fn wants_diff(packet: &Packet) -> bool {
    packet.data.as_ref().is_some_and(|data| data.get(4) == Some(&WANTS_DIFF))
}

/// Returns the zxid that stands for an epoch in FOLLOWERINFO, LEADERINFO and NEWLEADER. Epochs are
/// at most `i32::MAX`.
pub(crate) fn epoch_zxid(epoch: i64) -> Zxid {
    Zxid(epoch << 32)
}

/// Returns the epoch of a zxid.
pub(crate) fn epoch_of(zxid: Zxid) -> i64 {
    zxid.0 >> 32
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::OpCode;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(|b| !b.is_ascii_whitespace()).collect();
        digits
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    }

    /// Each pair: what Java sent (leader sid 3, epoch 1), and the packet.
    fn captured() -> Vec<(Vec<u8>, Packet)> {
        let info = LearnerInfo {
            sid: Some(2),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: false,
            summary: None,
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        let transaction = hex("03000019ece10000 00000002 0000000100000003 000001a2015f890c \
                               00000005 00000002 2f61 00000001 32 00000001 00000002 \
                               000000021f9882d9");
        let mut proposal = hex("00000002 0000000100000003");
        proposal.extend_from_slice(&(transaction.len() as i32).to_be_bytes());
        proposal.extend_from_slice(&transaction);
        proposal.extend_from_slice(&hex("ffffffff"));
        vec![
            (
                hex("0000000b 0000000100000000 00000014 0000000000000002 00010000 \
                     0000000000000000 ffffffff"),
                Packet::with_data(PacketKind::FOLLOWERINFO, Zxid::new(1, 0), info.encode()),
            ),
            (
                hex("00000010 0000000100000000 00000014 0000000000000002 00010000 \
                     0000000000000000 ffffffff"),
                Packet::with_data(PacketKind::OBSERVERINFO, Zxid::new(1, 0), info.encode()),
            ),
            (
                hex("00000011 0000000100000000 00000004 00010000 ffffffff"),
                Packet::with_data(
                    PacketKind::LEADERINFO,
                    Zxid::new(1, 0),
                    Bytes::from_static(&[0, 1, 0, 0]),
                ),
            ),
            (
                hex("00000012 0000000100000002 00000004 00000001 ffffffff"),
                Packet::with_data(
                    PacketKind::ACKEPOCH,
                    Zxid::new(1, 2),
                    Bytes::from_static(&[0, 0, 0, 1]),
                ),
            ),
            (
                hex("0000000d 0000000100000006 ffffffff ffffffff"),
                Packet::new(PacketKind::DIFF, Zxid::new(1, 6)),
            ),
            (
                proposal,
                Packet::with_data(PacketKind::PROPOSAL, Zxid::new(1, 3), transaction.into()),
            ),
            (
                hex("00000004 0000000100000003 ffffffff ffffffff"),
                Packet::new(PacketKind::COMMIT, Zxid::new(1, 3)),
            ),
            (
                hex("0000000c ffffffffffffffff ffffffff ffffffff"),
                Packet::new(PacketKind::UPTODATE, Zxid(-1)),
            ),
            (
                hex("00000005 0000000100000006 ffffffff ffffffff"),
                Packet::new(PacketKind::PING, Zxid::new(1, 6)),
            ),
            (
                hex("00000001 ffffffffffffffff 00000010 0100000000000007 00000003 00000001 \
                     00000001 00000002 6970 00000009 3132372e302e302e31"),
                RequestEncoder::default().encode(
                    &RequestData {
                        session: SessionId(0x0100_0000_0000_0007),
                        cxid: 3,
                        op: OpCode::CREATE,
                        body: Bytes::new(),
                    },
                    Some(AuthIds::new(&[("ip", "127.0.0.1")])),
                ),
            ),
        ]
    }

    #[test]
    fn packets_have_the_bytes_that_java_writes() {
        for (bytes, packet) in captured() {
            let mut out = Vec::new();
            packet.encode(&mut out);
            assert_eq!(out, bytes, "{packet:?}");
        }
    }

    #[test]
    fn packets_are_decoded_from_a_stream_split_at_any_byte() {
        let (stream, packets): (Vec<_>, Vec<_>) = captured().into_iter().unzip();
        let stream = stream.concat();
        for chunk in 1..=stream.len() {
            let mut buffer = BytesMut::new();
            let mut seen = Vec::new();
            for part in stream.chunks(chunk) {
                buffer.extend_from_slice(part);
                while let Some(packet) = Packet::decode(&mut buffer, 1000).unwrap() {
                    seen.push(packet);
                }
            }
            assert_eq!(seen, packets);
            assert!(buffer.is_empty());
        }
    }

    #[test]
    fn invalid_packet_lengths_are_rejected_before_the_body_arrives() {
        for bytes in [
            "00000005 0000000000000000 fffffffe",
            "00000005 0000000000000000 000003e9",
            "00000005 0000000000000000 ffffffff fffffffe",
            "00000005 0000000000000000 ffffffff 7fffffff",
            "00000005 0000000000000000 ffffffff 00000001 000003e9",
        ] {
            let mut buffer = BytesMut::from(&hex(bytes)[..]);
            assert!(Packet::decode(&mut buffer, 1000).is_err(), "{bytes}");
        }
    }

    #[test]
    fn the_shorter_learner_info_of_older_versions_is_decoded() {
        for (length, sid, version, config) in [
            (0, None, 1, None),
            (8, Some(2), 1, None),
            (12, Some(2), PROTOCOL_VERSION, None),
            (20, Some(2), PROTOCOL_VERSION, Some(5)),
        ] {
            let whole = LearnerInfo {
                sid: Some(2),
                protocol_version: PROTOCOL_VERSION,
                config_version: Some(5),
                is_oxkeeper: false,
                summary: None,
                supports_leases: false,
                supports_probes: false,
                supports_cumulative_commits: false,
                supports_digest_polls: false,
                supports_session_key: false,
            }
            .encode();
            let info = LearnerInfo::decode(Some(&whole[..length]));
            assert_eq!(
                info,
                LearnerInfo {
                    sid,
                    protocol_version: version,
                    config_version: config,
                    is_oxkeeper: false,
                    summary: None,
                    supports_leases: false,
                    supports_probes: false,
                    supports_cumulative_commits: false,
                    supports_digest_polls: false,
                    supports_session_key: false,
                }
            );
        }
    }

    #[test]
    fn leader_info_lists_keeper_features_only_if_any_are_enabled() {
        for (keeper_features, added) in [(Features::NONE, ""), (Features::WRITES, "38")] {
            let answer = HistoryMatch::Contains;
            let info =
                LeaderInfo { was_member: true, is_established: false, answer, keeper_features };
            let bytes = hex(&format!("00010000 6f786b6565706572 01 00 01 {added}"));
            assert_eq!(info.encode(), bytes);
            assert_eq!(LeaderInfo::decode(Some(&bytes)), Some(info));
        }
    }

    #[test]
    fn packet_payloads_round_trip() {
        let sessions = [(SessionId(7), 4000), (SessionId(-1), 1)];
        assert_eq!(decode_touched(Some(&encode_touched(&sessions))), sessions);
        assert_eq!(decode_touched(Some(&encode_touched(&sessions).slice(..23))), sessions[..1]);
        assert_eq!(decode_touched(None), []);
        let closed = [SessionId(7), SessionId(-1)];
        assert_eq!(decode_closed(Some(&encode_closed(&closed))), closed);
        assert_eq!(decode_closed(Some(&encode_closed(&closed).slice(..15))), closed[..1]);
        assert_eq!(decode_closed(None), []);
        for (successor, length) in [(None, 1), (Some(Sid(-3)), 9)] {
            let leader_flags = LeaderFlags {
                grants_leases: true,
                supports_transfer: successor.is_some(),
                asks_for_sessions: successor.is_none(),
                asks_for_closed_sessions: successor.is_some(),
                is_stalled: successor.is_none(),
                successor,
            };
            let data = leader_flags.encode();
            assert_eq!(
                (data.len(), LeaderFlags::decode(Some(&data))),
                (length, Some(leader_flags))
            );
        }
        assert_eq!((LeaderFlags::decode(None), LeaderFlags::decode(Some(&[]))), (None, None));
        assert_eq!(
            LeaderFlags::decode(Some(&[4, 0])),
            Some(LeaderFlags::default()),
            "a successor that breaks off"
        );
        assert_eq!(decode_touched(Some(&Bytes::from_static(WANTS_TO_LEAD))), []);
        assert_eq!(
            decode_revalidate(Some(&encode_revalidate(SessionId(7), 4000))),
            Some((SessionId(7), 4000))
        );
        assert_eq!(
            decode_revalidated(Some(&encode_revalidated(SessionId(7), true))),
            Some((SessionId(7), true))
        );
        assert_eq!(encode_revalidated(SessionId(1), false)[..], hex("000000000000000100")[..]);
    }
}
