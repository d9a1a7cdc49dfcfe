//! The TLS record layer after the handshake, which encrypts and decrypts in the caller's buffers.
//!
//! rustls derives and updates the keys, and AWS-LC encrypts. Using the record layer of rustls too
//! would copy each record twice, need more memory per idle connection, and not survive a reload.
//! `docs/internals/tls.md` has the rules that this file follows.

mod cipher;
mod handoff;

pub use handoff::HANDOFF_FORMAT;

use crate::session::SessionError;
use cipher::{Cipher, HEADER_BYTES, MAX_DATA};
use oxkeeper_net::{Decrypted, RecordLayer};
use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::server::ServerConnectionData;
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, ContentType, Error, ExtractedSecrets,
    InvalidMessage, PeerMisbehaved, SupportedCipherSuite,
};
use std::io;
use std::ops::Range;
use std::sync::Arc;

/// The maximum length of a record without its header. TLS 1.2 allows more than 1.3.
const MAX_BODY: usize = MAX_DATA + 2048;
/// The limit on consecutive records without application data, as in OpenSSL. Without a limit, a
/// peer could keep us busy decrypting records that never deliver data.
const MAX_EMPTY_RECORDS: u32 = 32;
/// The number of bytes that one key encrypts before it is updated, as in Java. The safety limit of
/// AES-GCM is about three times as high.
const KEY_LIFE_BYTES: u64 = 1 << 37;

/// The body of the alert: level `warning`, description `close_notify`.
const CLOSE_NOTIFY: [u8; 2] = [1, 0];
// Types of handshake messages. A message consists of its type, a 3-byte length and its body.
const NEW_SESSION_TICKET: u8 = 4;
const KEY_UPDATE: u8 = 24;

/// The key schedule of rustls, which derives the next traffic keys for a TLS 1.3 `KeyUpdate`.
pub(crate) enum KeySchedule {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

impl KeySchedule {
    fn suite(&self) -> SupportedCipherSuite {
        match self {
            Self::Server(keys) => keys.negotiated_cipher_suite(),
            Self::Client(keys) => keys.negotiated_cipher_suite(),
        }
    }

    fn next_for_sending(&mut self) -> Result<(u64, ConnectionTrafficSecrets), Error> {
        match self {
            Self::Server(keys) => keys.update_tx_secret(),
            Self::Client(keys) => keys.update_tx_secret(),
        }
    }

    fn next_for_receiving(&mut self) -> Result<(u64, ConnectionTrafficSecrets), Error> {
        match self {
            Self::Server(keys) => keys.update_rx_secret(),
            Self::Client(keys) => keys.update_rx_secret(),
        }
    }
}

/// The record layer of one connection. It is the [`RecordLayer`] of a stream.
pub struct Records {
    suite: SupportedCipherSuite,
    /// `None` if the keys cannot be updated: in TLS 1.2, and after an import.
    key_schedule: Option<Box<KeySchedule>>,
    receiving: Cipher,
    sending: Cipher,
    /// The number of plaintext bytes that the current key has encrypted.
    sealed_bytes: u64,
    /// The number of consecutive records that had no application data.
    empty_records: u32,
    /// The remaining length of a session ticket that spans records. Tickets are skipped, because
    /// outgoing connections never resume a session.
    ticket_bytes: usize,
    /// Whether the peer has requested a `KeyUpdate` that we have not sent yet.
    owes_key_update: bool,
    /// Tracks the outgoing frames, if each must begin a new record.
    frames: Option<Frames>,
    /// The peer's certificates, which a reload of the server validates again.
    peer_chain: Arc<[u8]>,
}

/// Finds the boundaries of ZooKeeper frames in the outgoing bytes. Each frame begins with a 4-byte
/// length prefix, and may be split across calls.
#[derive(Default)]
struct Frames {
    /// The length prefix of the current frame.
    length: [u8; 4],
    /// How many bytes of an incomplete length prefix have been seen.
    length_bytes_seen: usize,
    /// How many bytes of the current frame's body have not been seen yet.
    body_bytes_left: usize,
}

impl Frames {
    /// Consumes the start of `data` up to the end of the current frame, and returns its length.
    fn consume(&mut self, data: &[u8]) -> usize {
        let mut head = 0;
        if self.body_bytes_left == 0 {
            head = (self.length.len() - self.length_bytes_seen).min(data.len());
            self.length[self.length_bytes_seen..self.length_bytes_seen + head]
                .copy_from_slice(&data[..head]);
            self.length_bytes_seen += head;
            if self.length_bytes_seen < self.length.len() {
                return head;
            }
            self.body_bytes_left = u32::from_be_bytes(self.length) as usize;
            self.length_bytes_seen = 0;
        }

        let body = self.body_bytes_left.min(data.len() - head);
        self.body_bytes_left -= body;
        head + body
    }
}

impl Records {
    pub(crate) fn new(
        secrets: ExtractedSecrets,
        key_schedule: KeySchedule,
        peer_chain: Arc<[u8]>,
    ) -> Result<Self, Error> {
        let suite = key_schedule.suite();
        Ok(Self {
            suite,
            key_schedule: suite.tls13().map(|_| Box::new(key_schedule)),
            receiving: Cipher::from_secrets(suite, secrets.rx)?,
            sending: Cipher::from_secrets(suite, secrets.tx)?,
            sealed_bytes: 0,
            empty_records: 0,
            ticket_bytes: 0,
            owes_key_update: false,
            frames: None,
            peer_chain,
        })
    }

    /// Starts a new record for each outgoing frame. ZooKeeper's C client reads one frame each time
    /// its socket becomes readable. It would not notice a second frame of the same record, because
    /// that frame waits in its TLS library and not in the socket.
    #[must_use]
    pub fn with_record_per_frame(mut self) -> Self {
        self.frames = Some(Frames::default());
        self
    }

    pub(crate) fn suite(&self) -> SupportedCipherSuite {
        self.suite
    }

    fn is_tls13(&self) -> bool {
        self.suite.tls13().is_some()
    }

    /// Decrypts one record in place.
    fn open_record(&mut self, record: &mut [u8]) -> Result<Content, Error> {
        let (kind, content) = self.receiving.open(record)?;
        if kind == ContentType::ApplicationData && !content.is_empty() {
            self.empty_records = 0;
            return Ok(Content::Data(content));
        }

        self.empty_records += 1;
        if self.empty_records > MAX_EMPTY_RECORDS {
            return Err(PeerMisbehaved::TooManyEmptyFragments.into());
        }

        match (kind, &record[content]) {
            (ContentType::ApplicationData, _) => Ok(Content::Nothing),
            // An alert is a level and a description, and description 0 is `close_notify`. TLS 1.2
            // would allow us to ignore other warnings, but they are treated as errors.
            (ContentType::Alert, &[_, 0]) => Ok(Content::End),
            (ContentType::Alert, &[_, description]) => {
                Err(Error::AlertReceived(AlertDescription::from(description)))
            }
            (ContentType::Handshake, payload) if self.is_tls13() && !payload.is_empty() => {
                self.handle_handshake_messages(payload)
            }
            // Typically a client that attempts renegotiation.
            _ => Err(Error::InappropriateMessage {
                expect_types: vec![ContentType::ApplicationData],
                got_type: kind,
            }),
        }
    }

    /// Handles the messages that TLS 1.3 allows after the handshake: `KeyUpdate`, and on a client
    /// `NewSessionTicket`.
    fn handle_handshake_messages(&mut self, mut payload: &[u8]) -> Result<Content, Error> {
        loop {
            let rest_of_ticket = self.ticket_bytes.min(payload.len());
            self.ticket_bytes -= rest_of_ticket;
            payload = &payload[rest_of_ticket..];

            match payload {
                [] => return Ok(Content::Nothing),
                // A `KeyUpdate` has a body of one byte, which is 1 if we must update our key too.
                // It must end its record, because the next record uses the new key.
                &[KEY_UPDATE, 0, 0, 1, update_requested @ 0..=1] => {
                    let Some(key_schedule) = &mut self.key_schedule else {
                        return Ok(Content::UnknownKey);
                    };
                    self.receiving =
                        Cipher::from_secrets(self.suite, key_schedule.next_for_receiving()?)?;
                    self.owes_key_update |= update_requested == 1;
                    return Ok(Content::Nothing);
                }
                &[NEW_SESSION_TICKET, high, middle, low, ref rest @ ..]
                    if matches!(self.key_schedule.as_deref(), Some(KeySchedule::Client(_))) =>
                {
                    self.ticket_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
                    payload = rest;
                }
                _ => return Err(InvalidMessage::UnexpectedMessage("after the handshake").into()),
            }
        }
    }

    fn seal_record(
        &mut self,
        kind: ContentType,
        data: &[u8],
        records: &mut Vec<u8>,
    ) -> Result<(), Error> {
        self.sending.seal(kind, data, records)?;
        self.sealed_bytes = self.sealed_bytes.saturating_add(data.len() as u64);
        Ok(())
    }

    /// Sends a `KeyUpdate` that does not request one from the peer, and switches to the new key.
    /// Without a key schedule it sends nothing, so that `close_notify` can still use the old key.
    fn replace_key(&mut self, records: &mut Vec<u8>) -> io::Result<()> {
        let key_schedule = self.key_schedule.as_mut().ok_or(io::ErrorKind::Unsupported)?;
        let secrets = key_schedule.next_for_sending().map_err(protocol_error)?;
        let next = Cipher::from_secrets(self.suite, secrets).map_err(protocol_error)?;

        self.seal_record(ContentType::Handshake, &[KEY_UPDATE, 0, 0, 1, 0], records)
            .map_err(protocol_error)?;
        self.sending = next;
        self.sealed_bytes = 0;
        self.owes_key_update = false;
        Ok(())
    }
}

/// What a decrypted record contains.
enum Content {
    /// Application data at this position in the record.
    Data(Range<usize>),
    Nothing,
    /// The peer's close_notify.
    End,
    /// A `KeyUpdate` that cannot be followed, because an imported layer has no key schedule.
    UnknownKey,
}

impl RecordLayer for Records {
    fn open(&mut self, bytes: &mut [u8]) -> io::Result<Decrypted> {
        // Plaintext is moved to the front of `bytes`, where `data` counts it.
        let mut at = 0;
        let mut data = 0;
        while let Some(header) = bytes[at..].first_chunk::<HEADER_BYTES>() {
            let length = usize::from(u16::from_be_bytes([header[3], header[4]]));
            if length > MAX_BODY {
                return Err(protocol_error(InvalidMessage::MessageTooLarge.into()));
            }

            let end = at + HEADER_BYTES + length;
            let Some(record) = bytes.get_mut(at..end) else { break };
            match self.open_record(record).map_err(protocol_error)? {
                Content::Data(content) => {
                    bytes.copy_within(at + content.start..at + content.end, data);
                    data += content.len();
                }
                Content::Nothing => {}
                Content::End => return Ok(Decrypted { data, incomplete: 0, has_ended: true }),
                Content::UnknownKey => return Err(io::ErrorKind::Unsupported.into()),
            }
            at = end;
        }

        Ok(Decrypted { data, incomplete: bytes.len() - at, has_ended: false })
    }

    fn seal(&mut self, data: &[u8], records: &mut Vec<u8>) -> io::Result<()> {
        if self.owes_key_update || (self.sealed_bytes >= KEY_LIFE_BYTES && self.is_tls13()) {
            self.replace_key(records)?;
        }
        // TLS 1.2 has no key updates, so the peer has to reconnect.
        if self.sealed_bytes >= KEY_LIFE_BYTES * 2 {
            return Err(io::ErrorKind::Unsupported.into());
        }

        let mut rest = data;
        while !rest.is_empty() {
            let length = self.frames.as_mut().map_or(rest.len(), |frames| frames.consume(rest));
            let (data, after) = rest.split_at(length);
            rest = after;
            if !rest.is_empty() {
                // Several frames follow. Reserve space for all of their records at once, with an
                // estimate of 25 % for the record overhead.
                records.reserve(data.len() + rest.len() + rest.len() / 4);
            }

            for chunk in data.chunks(MAX_DATA) {
                self.seal_record(ContentType::ApplicationData, chunk, records)
                    .map_err(protocol_error)?;
            }
        }
        Ok(())
    }

    fn seal_close_notify(&mut self, records: &mut Vec<u8>) {
        // If the alert cannot be encrypted, the peer still sees the TCP connection close.
        let _ = self.seal_record(ContentType::Alert, &CLOSE_NOTIFY, records);
    }

    fn peer_chain(&self) -> &Arc<[u8]> {
        &self.peer_chain
    }

    fn export(&self, out: &mut Vec<u8>) {
        self.export_state(out);
    }
}

fn protocol_error(error: Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, SessionError::Protocol(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Family, Options, Phase, PortMode, Side};

    const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../keystore/tests/stores/");

    fn context(side: Side, key: &str, protocol: &str) -> Context {
        let lookup = |name: &str| match name {
            "ssl.keyStore.location" => Some(format!("{STORES}{key}")),
            "ssl.trustStore.location" => Some(format!("{STORES}ca.pem")),
            "ssl.enabledProtocols" => Some(protocol.to_owned()),
            _ => None,
        };
        Context::open(Options::read(Family::Client, &lookup).unwrap(), side).unwrap()
    }

    /// Both sides of a connection behind its handshake, and what the server has received of later
    /// records.
    fn pair(protocol: &str) -> (Records, Records) {
        let mut server = context(Side::Server, "server.pem", protocol).accept(PortMode::Tls, &[]);
        let mut client = context(Side::Client, "client.pem", protocol).dial(&["localhost"]);
        let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
        client.receive(&mut [], &mut plain, &mut to_server).unwrap();
        while server.phase() != Phase::Open || client.phase() != Phase::Open {
            server
                .receive(&mut std::mem::take(&mut to_server), &mut plain, &mut to_client)
                .unwrap();
            client
                .receive(&mut std::mem::take(&mut to_client), &mut plain, &mut to_server)
                .unwrap();
        }
        let (server, client) = (server.into_records().unwrap(), client.into_records().unwrap());
        assert!(server.incomplete.is_empty() && client.incomplete.is_empty());
        let (server, mut client) = (server.records, client.records);
        // Tickets of TLS 1.3 may come behind the handshake.
        client.open(&mut to_client).unwrap();
        (server, client)
    }

    fn transfer(from: &mut Records, to: &mut Records, data: &[u8]) {
        let mut records = Vec::new();
        from.seal(data, &mut records).unwrap();
        let opened = to.open(&mut records).unwrap();
        assert_eq!((opened.data, opened.incomplete, opened.has_ended), (data.len(), 0, false));
        assert!(records[..data.len()] == *data);
    }

    #[test]
    fn records_round_trip_in_each_tls_version() {
        for protocol in ["TLSv1.3", "TLSv1.2"] {
            let (mut server, mut client) = pair(protocol);
            for length in [1, 100, MAX_DATA, MAX_DATA + 1, 100_000] {
                let data: Vec<u8> = (0..length).map(|index| index as u8).collect();
                transfer(&mut client, &mut server, &data);
                transfer(&mut server, &mut client, &data);
            }
            let mut records = Vec::new();
            server.seal(b"last", &mut records).unwrap();
            server.seal_close_notify(&mut records);
            // All but the last byte: the farewell has not come yet.
            let mut early = records[..records.len() - 1].to_vec();
            let opened = client.open(&mut early).unwrap();
            assert!(
                opened.data == 4
                    && opened.incomplete > 0
                    && !opened.has_ended
                    && early.starts_with(b"last")
            );
            let mut rest = records[records.len() - 1 - opened.incomplete..].to_vec();
            assert_eq!(
                client.open(&mut rest).unwrap(),
                Decrypted { data: 0, incomplete: 0, has_ended: true }
            );
        }
    }

    #[test]
    fn each_frame_starts_a_new_tls_record() {
        let (server, mut client) = pair("TLSv1.3");
        let mut server = server.with_record_per_frame();
        let frame = |length: usize| [&(length as u32).to_be_bytes()[..], &vec![7; length]].concat();
        let frames = [0, 1, 100, MAX_DATA, 3].map(frame).concat();
        // Wherever the caller cuts them.
        for cut in [frames.len(), 1000, 7, 3, 1] {
            let (mut sealed, mut ends) = (Vec::new(), Vec::new());
            for part in frames.chunks(cut) {
                // The position within a frame survives a reload.
                server = reloaded(server);
                server.seal(part, &mut sealed).unwrap();
            }
            let (mut at, mut data) = (0, Vec::new());
            while at < sealed.len() {
                let end = at
                    + HEADER_BYTES
                    + usize::from(u16::from_be_bytes([sealed[at + 3], sealed[at + 4]]));
                let length = client.open(&mut sealed[at..end]).unwrap().data;
                data.extend_from_slice(&sealed[at..at + length]);
                ends.push(data.len());
                at = end;
            }
            assert!(data == frames, "{cut}");
            assert!(
                [4, 9, 113, 117 + MAX_DATA, frames.len()].iter().all(|end| ends.contains(end)),
                "{cut}: {ends:?}"
            );
            assert!(cut < frames.len() || ends.len() == 6, "{ends:?}");
        }
    }

    #[test]
    fn traffic_keys_are_updated_before_their_usage_limit() {
        let (mut server, mut client) = pair("TLSv1.3");
        server.sealed_bytes = KEY_LIFE_BYTES;
        transfer(&mut server, &mut client, b"behind a new key");
        assert!(server.sealed_bytes < 100);
        transfer(&mut server, &mut client, b"more");
        // A peer may ask for new keys of ours, too.
        let mut records = Vec::new();
        client
            .seal_record(ContentType::Handshake, &[KEY_UPDATE, 0, 0, 1, 1], &mut records)
            .unwrap();
        let next = client.key_schedule.as_mut().unwrap().next_for_sending().unwrap();
        client.sending = Cipher::from_secrets(client.suite, next).unwrap();
        assert_eq!(server.open(&mut records).unwrap(), Decrypted::default());
        assert!(server.owes_key_update);
        transfer(&mut server, &mut client, b"answer");
        transfer(&mut client, &mut server, b"question");
        assert!(!server.owes_key_update);
        // TLS 1.2 has no new keys.
        let (mut server, _) = pair("TLSv1.2");
        server.sealed_bytes = 2 * KEY_LIFE_BYTES;
        server.seal(b"too much", &mut Vec::new()).unwrap_err();
    }

    fn reloaded(records: Records) -> Records {
        let mut state = Vec::new();
        records.export(&mut state);
        Records::import(&mut &state[..]).unwrap()
    }

    #[test]
    fn usage_limit_continues_after_an_import_and_closes_cleanly() {
        for (protocol, limit) in [("TLSv1.3", KEY_LIFE_BYTES), ("TLSv1.2", 2 * KEY_LIFE_BYTES)] {
            let (mut server, mut client) = pair(protocol);
            server.sealed_bytes = limit - 1;
            let mut server = reloaded(server);
            transfer(&mut server, &mut client, b"the last data");

            let mut server = reloaded(server);
            let mut records = Vec::new();
            let error = server.seal(b"too much", &mut records).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::Unsupported);
            server.seal_close_notify(&mut records);
            let closed = Decrypted { has_ended: true, ..Decrypted::default() };
            assert_eq!(client.open(&mut records).unwrap(), closed);
        }
    }

    #[test]
    fn corrupt_export_is_rejected_or_usable_without_a_panic() {
        for protocol in ["TLSv1.3", "TLSv1.2"] {
            let mut state = Vec::new();
            pair(protocol).0.with_record_per_frame().export(&mut state);
            for at in 0..state.len() {
                assert!(Records::import(&mut &state[..at]).is_none(), "{at}");

                let mut corrupt = state.clone();
                corrupt[at..(at + 8).min(state.len())].fill(0xff);
                let Some(mut imported) = Records::import(&mut &corrupt[..]) else { continue };
                let _ = imported.seal(&[0, 0, 0, 1, 7], &mut Vec::new());
                imported.seal_close_notify(&mut Vec::new());
                imported.open(&mut [&[23, 3, 3, 0, 40][..], &[0; 40]].concat()).unwrap_err();
            }
        }
    }

    #[test]
    fn protocol_violations_close_the_connection() {
        let (mut server, mut client) = pair("TLSv1.3");
        server.open(&mut [23, 3, 3, 0xff, 0xff, 0]).unwrap_err();
        let mut records = Vec::new();
        client.seal(b"data", &mut records).unwrap();
        records[7] ^= 1;
        server.open(&mut records).unwrap_err();
        let (mut server, mut client) = pair("TLSv1.2");
        let mut records = Vec::new();
        // A client hello: renegotiation is not allowed.
        client.seal_record(ContentType::Handshake, &[1, 0, 0, 0], &mut records).unwrap();
        server.open(&mut records).unwrap_err();
        let (mut server, mut client) = pair("TLSv1.3");
        let mut records = Vec::new();
        for _ in 0..=MAX_EMPTY_RECORDS {
            client.seal_record(ContentType::ApplicationData, b"", &mut records).unwrap();
        }
        server.open(&mut records).unwrap_err();
    }
}
