//! The wire format of the election port: an initial message, then length-prefixed notifications.
//!
//! Anyone can connect to this port, so the decoders never panic and limit what they allocate.

use crate::config::quorum::Sid;
use crate::config::{Config, ConfigError, HostPort};
use crate::wire::packet::EXTENSION_MAGIC;
use crate::wire::vote::PeerState;
use bytes::{BufMut, Bytes, BytesMut};
use oxkeeper_proto::java_string;

/// The longest notification that a connection may announce.
pub const MAX_MESSAGE_BYTES: usize = 512 * 1024;
/// The longest list of addresses in the initial message.
pub const MAX_ADDRESS_BYTES: usize = 2048;
/// The placeholder id of a server without one. The accepting server assigns it an id.
pub const ANONYMOUS_SID: Sid = Sid(i64::MAX);

/// The initial message with one address.
const VERSION_1: i64 = -65536;
/// The initial message with several addresses, only if all members have `multiAddress.enabled`.
const VERSION_2: i64 = -65535;
/// The version of a notification that carries a configuration.
const NOTIFICATION_VERSION: i32 = 2;
/// The length of the fields before the configuration's text.
const HEAD_BYTES: usize = 44;
/// The length of the oldest notification, which ends before the peer epoch.
const OLDEST_BYTES: usize = 28;
/// The length of a notification that ends after the version field, whose value is ignored.
const NO_CONFIG_BYTES: usize = 40;
/// The notification of ZooKeeper 3.4.0 to 3.4.5, which ends before the version field.
const UNVERSIONED_BYTES: usize = 36;
/// The value of `Notification::version` for a notification without a version field, from ZooKeeper
/// 3.4.0 to 3.4.5.
pub(crate) const UNVERSIONED: i32 = -1;
/// Precedes [`Notification::elected_epoch`] after the configuration, where ZooKeeper ignores it.
const ELECTED_EPOCH_MAGIC: &[u8] = b"elected";

/// The reason why a message is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct WireError(pub String);

/// A server's vote and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The sender's state; `None` for an unknown number.
    pub state: Option<PeerState>,
    /// The leader that the vote is for.
    pub leader: Sid,
    /// The last zxid of that leader; for -1 and `i64::MIN` see [`crate::Vote`].
    pub zxid: i64,
    /// The sender's round.
    pub election_epoch: i64,
    /// The epoch of that leader.
    pub peer_epoch: i64,
    /// The version of the message: -1 from 3.4.0 to 3.4.5, 2 with a configuration, otherwise 0.
    pub version: i32,
    /// The epoch that the leader had when it was elected, if the sender reports it.
    pub elected_epoch: Option<i64>,
    /// The sender's configuration, or the reason why it cannot be read. The vote counts in any
    /// case.
    pub config: Option<Result<Config, ConfigError>>,
}

impl Notification {
    /// Returns whether a message comes from ZooKeeper 3.4.0 to 3.4.5.
    pub fn is_unversioned(message: &[u8]) -> bool {
        message.len() == UNVERSIONED_BYTES
    }

    /// Reads a message without its length.
    ///
    /// # Errors
    /// The message has fewer than 28 bytes, or fewer than it announces.
    pub fn decode(message: &[u8]) -> Result<Self, WireError> {
        let length = message.len();
        let short = || WireError(format!("truncated notification of {length} bytes"));
        let mut rest = Reader(message);
        if length < OLDEST_BYTES {
            return Err(WireError(format!("a notification of {length} bytes is too short")));
        }

        let state = PeerState::from_wire(rest.i32().ok_or_else(short)?);
        let leader = Sid(rest.i64().ok_or_else(short)?);
        let zxid = rest.i64().ok_or_else(short)?;
        let election_epoch = rest.i64().ok_or_else(short)?;
        // The three oldest versions are recognised by their lengths only.
        let peer_epoch =
            if length == OLDEST_BYTES { zxid >> 32 } else { rest.i64().ok_or_else(short)? };
        let version = match length {
            OLDEST_BYTES | NO_CONFIG_BYTES => 0,
            UNVERSIONED_BYTES => UNVERSIONED,
            _ => rest.i32().ok_or_else(short)?,
        };

        let config = if version > 1 {
            let announced_length = rest.i32().ok_or_else(short)?;
            let text = usize::try_from(announced_length)
                .ok()
                .and_then(|announced_length| rest.bytes(announced_length));
            let text = text.ok_or_else(|| {
                WireError(format!(
                    "a notification of {length} bytes has the invalid configuration length \
                     {announced_length}"
                ))
            })?;
            Some(Config::parse(&java_string::decode(text)))
        } else {
            None
        };

        let elected_epoch = match version {
            UNVERSIONED => Some(peer_epoch),
            _ => rest.0.strip_prefix(ELECTED_EPOCH_MAGIC).and_then(|epoch| Reader(epoch).i64()),
        };
        Ok(Self { state, leader, zxid, election_epoch, peer_epoch, version, elected_epoch, config })
    }
}

/// Returns the notification with [`Notification::elected_epoch`] appended.
pub(crate) fn append_elected_epoch(notification: &[u8], epoch: i64) -> Bytes {
    [notification, ELECTED_EPOCH_MAGIC, &epoch.to_be_bytes()].concat().into()
}

/// Writes a notification of version 2, without its length.
pub fn encode_notification(
    state: PeerState,
    leader: Sid,
    zxid: i64,
    election_epoch: i64,
    peer_epoch: i64,
    config_text: &str,
) -> Bytes {
    let mut message = BytesMut::with_capacity(HEAD_BYTES + config_text.len());
    message.put_i32(state as i32);
    message.put_i64(leader.0);
    message.put_i64(zxid);
    message.put_i64(election_epoch);
    message.put_i64(peer_epoch);
    message.put_i32(NOTIFICATION_VERSION);
    message.put_i32(i32::try_from(config_text.len()).expect("a configuration is short"));
    message.put_slice(config_text.as_bytes());
    message.freeze()
}

/// Reports that the sender gets no heartbeats from a leader. It is appended after the configuration
/// in a notification. ZooKeeper and older Oxkeeper versions ignore those bytes and see an ordinary
/// vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The leader's epoch.
    pub epoch: i64,
    /// Whether the receiver is to answer if it does not hear that leader either.
    pub wants_reply: bool,
}

impl Suspicion {
    /// Reads the suspicion in a notification, if it has one.
    pub fn decode(notification: &[u8]) -> Option<Self> {
        let config_length =
            i32::from_be_bytes(notification.get(HEAD_BYTES - 4..HEAD_BYTES)?.try_into().ok()?);
        let config_end = HEAD_BYTES.checked_add(usize::try_from(config_length).ok()?)?;
        let (wants_reply, epoch) =
            notification.get(config_end..)?.strip_prefix(EXTENSION_MAGIC)?.split_first()?;
        Some(Self {
            epoch: i64::from_be_bytes(epoch.get(..8)?.try_into().ok()?),
            wants_reply: *wants_reply != 0,
        })
    }

    /// Returns the notification with this suspicion appended.
    pub fn append_to(self, notification: &[u8]) -> Bytes {
        Bytes::from(
            [
                notification,
                EXTENSION_MAGIC,
                &[u8::from(self.wants_reply)],
                &self.epoch.to_be_bytes(),
            ]
            .concat(),
        )
    }
}

/// The message that opens a connection to the election port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMessage {
    /// The id of the connecting server.
    pub sid: Sid,
    /// The addresses of its own election port; none from servers before 3.5.
    pub addresses: Vec<HostPort>,
}

impl InitialMessage {
    /// Writes the message, with all addresses if `is_multi_address` is set (`multiAddress.enabled`)
    /// and with the first one otherwise.
    pub fn encode(&self, is_multi_address: bool) -> Vec<u8> {
        let addresses = if is_multi_address {
            &self.addresses[..]
        } else {
            &self.addresses[..self.addresses.len().min(1)]
        };
        let text = addresses.iter().map(HostPort::to_string).collect::<Vec<_>>().join("|");

        // The version, the server id and the length of the text take 20 bytes.
        let mut message = Vec::with_capacity(20 + text.len());
        message.put_i64(if is_multi_address { VERSION_2 } else { VERSION_1 });
        message.put_i64(self.sid.0);
        message.put_i32(i32::try_from(text.len()).expect("addresses are short"));
        message.put_slice(text.as_bytes());
        message
    }

    /// Writes the message of ZooKeeper 3.4, which has only the id. All releases accept it. Returns
    /// `None` for a negative id, which would be read as a version.
    pub fn encode_for_3_4(&self) -> Option<Vec<u8>> {
        (self.sid.0 >= 0).then(|| self.sid.0.to_be_bytes().to_vec())
    }

    /// Reads the message from the bytes received so far, and returns it with its length; `None` if
    /// it is not complete. Wildcard addresses are left out.
    ///
    /// # Errors
    /// When Java would refuse the message: an unknown version, an unreasonable length, or an
    /// address without a port.
    pub fn decode(received: &[u8]) -> Result<Option<(Self, usize)>, WireError> {
        let mut rest = Reader(received);
        let Some(first) = rest.i64() else {
            return Ok(None);
        };
        if first >= 0 {
            // Servers before 3.5 send only their server id.
            return Ok(Some((Self { sid: Sid(first), addresses: Vec::new() }, 8)));
        }
        if first != VERSION_1 && first != VERSION_2 {
            return Err(WireError(format!("unknown protocol version {first}")));
        }

        let Some(sid) = rest.i64() else { return Ok(None) };
        let Some(announced_length) = rest.i32() else { return Ok(None) };
        let length = usize::try_from(announced_length)
            .ok()
            .filter(|length| (1..=MAX_ADDRESS_BYTES).contains(length))
            .ok_or_else(|| WireError(format!("invalid address length {announced_length}")))?;
        let Some(text) = rest.bytes(length) else {
            return Ok(None);
        };

        let text = java_string::decode(text);
        let mut addresses = Vec::new();
        for address in text.trim_end_matches('|').split('|') {
            let address = host_port(address)
                .ok_or_else(|| WireError(format!("not an address: {address:?}")))?;
            if !address.is_wildcard() {
                addresses.push(address);
            }
        }
        // The version, the server id and the length of the text take 20 bytes.
        Ok(Some((Self { sid: Sid(sid), addresses }, 20 + length)))
    }
}

fn host_port(text: &str) -> Option<HostPort> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once("]:")?,
        None => text.split_once(':')?,
    };
    if host.is_empty() {
        return None;
    }
    Some(HostPort { host: host.to_owned(), port: port.parse().ok()? })
}

/// Reads numbers from the front of a slice.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn i32(&mut self) -> Option<i32> {
        self.bytes(4).map(|bytes| i32::from_be_bytes(bytes.try_into().expect("4 bytes")))
    }

    fn i64(&mut self) -> Option<i64> {
        self.bytes(8).map(|bytes| i64::from_be_bytes(bytes.try_into().expect("8 bytes")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a ZooKeeper server sent; `capture.py` beside it wrote it.
    const JAVA_NOTIFICATION: &[u8] = include_bytes!("../../tests/vectors/notification.bin");
    const JAVA_INITIAL_MESSAGE: &[u8] = include_bytes!("../../tests/vectors/opening.bin");

    #[test]
    fn a_zookeeper_notification_round_trips() {
        let read = Notification::decode(JAVA_NOTIFICATION).unwrap();
        let config = read.config.clone().unwrap().unwrap();
        assert_eq!(config.members.len(), 3);
        assert_eq!(config.members[&Sid(2)].addresses[0].election().to_string(), "127.0.0.1:22892");
        assert_eq!((read.state, read.leader, read.version), (Some(PeerState::Looking), Sid(1), 2));
        assert_eq!((read.zxid, read.election_epoch, read.peer_epoch), (0, 1, 0));
        let written = encode_notification(PeerState::Looking, Sid(1), 0, 1, 0, &config.to_text());
        assert_eq!(written, JAVA_NOTIFICATION);
    }

    #[test]
    fn notifications_of_every_length_and_version_are_decoded_as_in_zookeeper() {
        let zxid = 0x5_0000_0007;
        let whole = encode_notification(
            PeerState::Leading,
            Sid(3),
            zxid,
            9,
            6,
            "server.1=a:1:2\nversion=a",
        );
        let with = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut message = whole.to_vec();
            change(&mut message);
            Notification::decode(&message)
        };
        // (what is done to it, version and epoch that are read; none: refused)
        let version_at = |version: i32, length: usize| {
            move |message: &mut Vec<u8>| {
                message[36..40].copy_from_slice(&version.to_be_bytes());
                message.truncate(length);
            }
        };
        let config_length = |length: i32| {
            move |message: &mut Vec<u8>| message[40..44].copy_from_slice(&length.to_be_bytes())
        };
        type Change<'a> = &'a dyn Fn(&mut Vec<u8>);
        let cases: [(Change, Option<(i32, i64)>); 15] = [
            (&|_| (), Some((2, 6))),
            (&version_at(2, 0), None),
            (&version_at(2, 27), None),
            (&version_at(2, 28), Some((0, 5))),
            (&version_at(2, 29), None),
            (&version_at(2, 36), Some((UNVERSIONED, 6))),
            (&version_at(2, 39), None),
            (&version_at(1, 40), Some((0, 6))),
            (&version_at(1, 44), Some((1, 6))),
            (&version_at(-7, 44), Some((-7, 6))),
            (&version_at(2, 43), None),
            (&version_at(2, 44), None),
            (&config_length(-1), None),
            (&config_length(i32::MAX), None),
            (&config_length(0), Some((2, 6))),
        ];
        for (index, (change, expected)) in cases.iter().enumerate() {
            let read = with(change);
            assert_eq!(
                read.as_ref().ok().map(|read| (read.version, read.peer_epoch)),
                *expected,
                "{index}: {read:?}"
            );
            if let Ok(read) = read {
                assert_eq!(
                    (read.state, read.leader, read.zxid, read.election_epoch),
                    (Some(PeerState::Leading), Sid(3), zxid, 9)
                );
                assert_eq!(read.config.is_some(), read.version >= 2);
            }
        }
        // A configuration that makes no sense does not take the vote with it; nor does a state
        // without a meaning.
        let read = with(&|message| message[44] = b'x').unwrap();
        assert!(read.config.unwrap().is_err());
        let read = with(&|message| message[3] = 4).unwrap();
        assert_eq!(read.state, None);
        let read = with(&|message| message[44] = 0xff).unwrap();
        assert!(read.config.unwrap().is_err());
        // What stands after the configuration is left alone.
        assert!(with(&|message| message.extend([1, 2, 3])).unwrap().config.unwrap().is_ok());
    }

    #[test]
    fn a_leader_suspicion_is_appended_where_zookeeper_ignores_it() {
        let vote =
            encode_notification(PeerState::Following, Sid(3), 7, 9, 6, "server.1=a:1:2\nversion=a");
        assert_eq!(
            (
                Suspicion::decode(&vote),
                Suspicion::decode(JAVA_NOTIFICATION),
                Suspicion::decode(&vote[..40])
            ),
            (None, None, None)
        );
        for wants_reply in [true, false] {
            let suspicion = Suspicion { epoch: 6, wants_reply };
            let message = suspicion.append_to(&vote);
            assert_eq!(Suspicion::decode(&message), Some(suspicion));
            assert_eq!(Notification::decode(&message), Notification::decode(&vote));
            assert_eq!(Suspicion::decode(&message[..message.len() - 1]), None);
        }
    }

    #[test]
    fn malformed_input_never_panics_a_decoder() {
        let mut seed = 7u64;
        let mut next = || {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) as usize
        };
        for origin in [JAVA_NOTIFICATION, JAVA_INITIAL_MESSAGE] {
            for _ in 0..20_000 {
                let mut bytes = origin.to_vec();
                for _ in 0..next() % 6 {
                    let at = next() % bytes.len();
                    bytes[at] = next() as u8;
                }
                bytes.truncate(if next() % 3 == 0 { next() % bytes.len() } else { bytes.len() });
                let _ = Notification::decode(&bytes);
                let _ = Suspicion::decode(&bytes);
                if let Ok(Some((_, length))) = InitialMessage::decode(&bytes) {
                    assert!(length <= bytes.len());
                }
            }
        }
    }

    fn host(host: &str, port: u16) -> HostPort {
        HostPort { host: host.to_owned(), port }
    }

    #[test]
    fn a_zookeeper_initial_message_is_decoded_incrementally_and_round_trips() {
        let initial_message =
            InitialMessage { sid: Sid(1), addresses: vec![host("127.0.0.1", 22891)] };
        for length in 0..JAVA_INITIAL_MESSAGE.len() {
            assert_eq!(
                InitialMessage::decode(&JAVA_INITIAL_MESSAGE[..length]),
                Ok(None),
                "{length}"
            );
        }
        let mut more = JAVA_INITIAL_MESSAGE.to_vec();
        more.push(0);
        assert_eq!(
            InitialMessage::decode(&more),
            Ok(Some((initial_message.clone(), JAVA_INITIAL_MESSAGE.len())))
        );
        assert_eq!(initial_message.encode(false), JAVA_INITIAL_MESSAGE);
    }

    #[test]
    fn initial_messages_of_all_versions_are_decoded() {
        let initial_message = InitialMessage {
            sid: Sid(-5),
            addresses: vec![host("a", 1), host("0:0:0:0:0:0:0:1", 2)],
        };
        assert_eq!(initial_message.encode(true)[..8], (-65535i64).to_be_bytes());
        assert_eq!(initial_message.encode(true)[20..], *b"a:1|[0:0:0:0:0:0:0:1]:2");
        assert_eq!(
            InitialMessage::decode(&initial_message.encode(true)),
            Ok(Some((initial_message.clone(), 43)))
        );
        let first = InitialMessage { sid: Sid(-5), addresses: vec![host("a", 1)] };
        assert_eq!(InitialMessage::decode(&initial_message.encode(false)), Ok(Some((first, 23))));
        let bare = InitialMessage { sid: Sid(7), addresses: Vec::new() };
        assert_eq!(InitialMessage::decode(&[0, 0, 0, 0, 0, 0, 0, 7, 1]), Ok(Some((bare, 8))));
        let raw = |version: i64, length: i32, text: &str| {
            let mut bytes = version.to_be_bytes().to_vec();
            bytes.extend(3i64.to_be_bytes());
            bytes.extend(length.to_be_bytes());
            bytes.extend(text.bytes());
            InitialMessage::decode(&bytes).map(|read| {
                read.map(|(read, _)| {
                    read.addresses.iter().map(HostPort::to_string).collect::<Vec<_>>()
                })
            })
        };
        for (version, length, text, expected) in [
            (-65536, 3, "a:1", Ok(Some(vec!["a:1".to_owned()]))),
            (-65536, 13, "a:1|0.0.0.0:2", Ok(Some(vec!["a:1".to_owned()]))),
            (-65536, 8, "[::]:123", Ok(Some(vec![]))),
            (-65536, 4, "a:1", Ok(None)),
            (-65536, 2048, "", Ok(None)),
            (-65537, 3, "a:1", Err(())),
            (-1, 3, "a:1", Err(())),
            (-65536, 0, "", Err(())),
            (-65536, -1, "", Err(())),
            (-65536, 2049, "", Err(())),
            (-65536, 1, "a", Err(())),
            (-65536, 4, "a:1x", Err(())),
            (-65536, 7, "a:70000", Err(())),
        ] {
            assert_eq!(
                raw(version, length, text).map_err(|_| ()),
                expected,
                "{version} {length} {text}"
            );
        }
    }
}
