//! Reads and writes the messages of an election connection. After the initial message, each has a
//! length prefix, and is a notification, a heartbeat or an RPC frame.

use super::remote::Notification;
use super::{ElectionLinks, SCRATCH_BYTES, Stage, rpc_frame};
use crate::handshake::tls_probe;
use bytes::Bytes;
use oxkeeper_net::FlushOutcome;
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::{InitialMessage, LeaseMessage, MAX_ADDRESS_BYTES, MAX_MESSAGE_BYTES};
use std::io::{ErrorKind, Read};

/// The limit on received notifications that wait for the election. A new one replaces the oldest,
/// as in ZooKeeper.
const MAX_RECEIVED: usize = 100;

/// The limit on reads from one connection per loop iteration, so that a busy connection does not
/// delay the others.
const READS_PER_TURN: usize = 16;
/// The size of the fixed part of an initial message: the protocol version (8 bytes), the server id
/// (8) and the length of the addresses (4).
const INITIAL_HEADER_BYTES: usize = 20;

/// When to stop reading a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadUntil {
    WouldBlock,
    /// Stop after a read that does not fill the buffer, which saves one system call per heartbeat.
    /// This must not be used if the poll has reported that the peer closed the connection: the end
    /// of the stream would stay unread, and cause no further event.
    ShortRead,
}

impl ElectionLinks {
    pub(super) fn read(&mut self, registry: &Registry, token: Token, now_ms: u64) {
        self.read_until(registry, token, ReadUntil::WouldBlock, now_ms);
    }

    pub(super) fn read_until(
        &mut self,
        registry: &Registry,
        token: Token,
        until: ReadUntil,
        now_ms: u64,
    ) {
        for _ in 0..READS_PER_TURN {
            let Some(link) = self.links.get_mut(&token) else { return };
            match link.connection.stream.read(&mut self.scratch) {
                Ok(0) => {
                    return self.close(registry, token, "connection closed by peer", now_ms);
                }
                Ok(count) => {
                    let is_emptied = count < self.scratch.len()
                        && link.connection.stream.is_emptied_by_short_read();
                    link.input.extend_from_slice(&self.scratch[..count]);

                    if let Err(reason) = self.parse(registry, token, now_ms) {
                        return self.close(registry, token, &reason, now_ms);
                    }
                    if is_emptied && until == ReadUntil::ShortRead {
                        return;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return self.close(registry, token, &error.to_string(), now_ms),
            }
        }
        self.readable.insert(token);
    }

    /// Takes the initial message and all complete messages out of the input.
    ///
    /// # Errors
    /// The peer has violated the protocol, and the caller must close the connection.
    pub(super) fn parse(
        &mut self,
        registry: &Registry,
        token: Token,
        now_ms: u64,
    ) -> Result<(), String> {
        self.parse_initial_message(registry, token, now_ms)?;
        self.parse_messages(token, now_ms)
    }

    fn parse_initial_message(
        &mut self,
        registry: &Registry,
        token: Token,
        now_ms: u64,
    ) -> Result<(), String> {
        let Some(link) = self.links.get_mut(&token) else { return Ok(()) };
        let Stage::Unidentified { .. } = link.stage else { return Ok(()) };
        debug_assert!(link.input.len() <= INITIAL_HEADER_BYTES + MAX_ADDRESS_BYTES + SCRATCH_BYTES);

        tls_probe::reject_tls(&link.input)?;
        let decoded = InitialMessage::decode(&link.input).map_err(|error| error.to_string())?;
        if let Some((initial_message, length)) = decoded {
            link.input.drain(..length);
            self.on_initial_message(registry, token, initial_message, now_ms);
        }
        Ok(())
    }

    fn parse_messages(&mut self, token: Token, now_ms: u64) -> Result<(), String> {
        let Some(link) = self.links.get_mut(&token) else { return Ok(()) };
        let peer = match link.stage {
            Stage::Open { peer } => peer,
            // Its initial message is incomplete.
            Stage::Unidentified { .. } => return Ok(()),
            // The other side has nothing to send while it gets our initial message.
            Stage::Introducing { .. } => {
                link.input.clear();
                return Ok(());
            }
        };

        let mut rest = &link.input[..];
        let mut is_unversioned = false;
        let mut last_notification = None;
        while let Some(message) = take_message(&mut rest)? {
            if let Some(heartbeat) = LeaseMessage::decode(message) {
                self.heartbeats.push((peer, heartbeat));
            } else if let Some(frame) = rpc_frame::RpcFrame::decode(message) {
                self.rpc_frames.push((peer, frame));
            } else {
                is_unversioned |= oxkeeper_zab::Notification::is_unversioned(message);
                if self.received.len() >= MAX_RECEIVED {
                    self.received.pop_front();
                }
                let message = last_notification.insert(Bytes::copy_from_slice(message));
                self.received.push_back((peer, message.clone()));
            }
        }

        let consumed = link.input.len() - rest.len();
        link.input.drain(..consumed);
        // A notification without a version field comes from ZooKeeper 3.4.5 or older, which would
        // misread heartbeats and RPC frames.
        if is_unversioned {
            link.restrict_to_votes(peer, self.is_compatible_with_3_4);
        }
        // An idle connection keeps no buffer.
        if link.input.is_empty() {
            link.input = Vec::new();
        }

        if let Some(message) = last_notification.filter(|_| peer < self.me) {
            self.on_dialled_notification(peer, &message, now_ms);
        }
        Ok(())
    }

    /// Sends the rest of the output, then the queued notification.
    pub(super) fn flush(&mut self, registry: &Registry, token: Token, now_ms: u64) {
        loop {
            let Some(link) = self.links.get_mut(&token) else { return };
            match link.connection.stream.send(&mut link.output) {
                Ok(FlushOutcome::Done) => {}
                Ok(FlushOutcome::WouldBlock) => return,
                Err(error) => return self.close(registry, token, &error.to_string(), now_ms),
            }

            match link.stage {
                Stage::Introducing { to, .. } => {
                    return self.await_connect_back(registry, token, to, now_ms);
                }
                Stage::Unidentified { .. } => return,
                Stage::Open { peer } => {
                    let Some(remote) = self.remotes.get_mut(&peer) else { return };
                    let Some(Notification { bytes, .. }) = remote.queued.take() else { return };
                    link.output.frame(|out| out.extend_from_slice(&bytes));
                    remote.last_sent = Some(Notification { bytes, at_ms: now_ms });
                }
            }
        }
    }
}

/// Splits off the first message, without its length prefix. Returns `None` if it is incomplete.
fn take_message<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, String> {
    let Some((prefix, body)) = input.split_first_chunk::<4>() else { return Ok(None) };
    let announced = i32::from_be_bytes(*prefix);
    let length = usize::try_from(announced).ok().filter(|it| (1..=MAX_MESSAGE_BYTES).contains(it));
    let length = length.ok_or_else(|| format!("invalid message length {announced}"))?;

    let Some((message, rest)) = body.split_at_checked(length) else { return Ok(None) };
    *input = rest;
    Ok(Some(message))
}
