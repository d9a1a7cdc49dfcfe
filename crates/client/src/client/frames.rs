//! Reads the frames that a server sends: replies, events, and the answers of a connection that is
//! still opening.

use super::session::ConnectResponse;
use super::{AUTH_XID, Client, EVENT_XID, PING_XID, Phase, SET_WATCHES_XID};
use crate::operation::{Pending, WatchEffect};
use crate::{Completion, Output, PendingRequests, WatchEvent};
use oxkeeper_proto::{ErrorCode, JuteError, Reader};
use std::ops::Range;

/// Bytes of a frame's length, and of a reply's header.
pub(super) const PREFIX: usize = 4;
const REPLY_HEADER: usize = 16;

/// A frame that was read but not yet consumed, with positions counted from its first byte.
pub(super) enum Frame {
    Reply {
        /// Bytes of the frame with its length prefix.
        length: usize,
        pending: Pending,
        error: ErrorCode,
        zxid: i64,
    },
    Event {
        length: usize,
        path: Range<usize>,
        kind: i32,
        state: i32,
        zxid: i64,
    },
    /// Consumed. It was not for the user, or has left something in the queue of outputs.
    Done,
}

impl Client {
    /// Returns whether a whole message has been received that [`Self::poll`] has not decoded.
    #[inline]
    pub fn has_message(&self) -> bool {
        let frame = self.link.received.rest().split_first_chunk::<PREFIX>();
        frame.is_some_and(|(prefix, body)| u32::from_be_bytes(*prefix) as usize <= body.len())
    }

    /// Turns the next frame into an output, which borrows from the received bytes. `None` without a
    /// whole frame.
    #[inline]
    pub(super) fn poll_frames(&mut self) -> Option<Output<'_>> {
        loop {
            match self.next_frame()? {
                Frame::Reply { length, pending, error, zxid } => {
                    let start = self.link.received.start;
                    self.link.received.start += length;
                    return Some(Output::Completed(Completion {
                        tag: pending.tag,
                        op: pending.op,
                        xid: pending.xid,
                        error,
                        zxid,
                        body: &self.link.received.bytes
                            [start + PREFIX + REPLY_HEADER..start + length],
                    }));
                }
                Frame::Event { length, path, kind, state, zxid } => {
                    let start = self.link.received.start;
                    self.link.received.start += length;
                    let path = start + path.start..start + path.end;
                    self.watches.fire(
                        kind,
                        &self.link.received.bytes[path.clone()],
                        &mut self.outputs.watchers,
                    );
                    if !self.outputs.watchers.is_empty() {
                        let path = self.options.chroot.cut_or_keep(&self.link.received.bytes[path]);
                        return Some(Output::Watch(WatchEvent {
                            kind,
                            state,
                            path,
                            zxid,
                            watchers: &self.outputs.watchers,
                        }));
                    }
                }
                Frame::Done => {}
            }
            if !self.outputs.is_empty() {
                return self.poll_queue();
            }
        }
    }

    /// Reads the next whole frame, if there is one.
    #[inline]
    fn next_frame(&mut self) -> Option<Frame> {
        let rest = self.link.received.rest();
        let Some(prefix) = rest.first_chunk::<PREFIX>() else {
            if rest.is_empty() && self.link.received.start != 0 {
                self.link.received.clear();
            }
            return None;
        };
        let announced = i32::from_be_bytes(*prefix);
        let Some(length) = usize::try_from(announced)
            .ok()
            .filter(|length| *length <= self.options.max_frame_bytes)
        else {
            self.protocol_error(&format!("an invalid packet length of {announced} bytes"));
            return Some(Frame::Done);
        };
        if rest.len() < PREFIX + length {
            return None;
        }
        if self.phase != Phase::Open {
            self.take_early_frame(length);
            return Some(Frame::Done);
        }
        let frame = &rest[PREFIX..PREFIX + length];
        let Some(header) = frame.first_chunk::<REPLY_HEADER>() else {
            self.protocol_error(&format!("a truncated reply of {length} bytes"));
            return Some(Frame::Done);
        };
        let xid = i32::from_be_bytes(header[..4].try_into().expect("four bytes"));
        let zxid = i64::from_be_bytes(header[4..12].try_into().expect("eight bytes"));
        let error = ErrorCode(i32::from_be_bytes(header[12..].try_into().expect("four bytes")));
        let length = PREFIX + length;
        if xid >= 0 {
            return Some(self.read_reply(length, xid, zxid, error));
        }
        Some(match xid {
            EVENT_XID => self.read_event(length, zxid),
            AUTH_XID => {
                self.link.received.start += length;
                self.on_auth_response(error);
                Frame::Done
            }
            PING_XID | SET_WATCHES_XID => {
                self.link.received.start += length;
                Frame::Done
            }
            // Requests have no negative xids, so this fails as a reply to nothing.
            _ => self.read_reply(length, xid, zxid, error),
        })
    }

    fn read_reply(&mut self, length: usize, xid: i32, zxid: i64, error: ErrorCode) -> Frame {
        if let Some(closing) = self.closing {
            if xid == closing.xid && self.requests.is_empty() {
                self.finish_close();
                return Frame::Done;
            }
            if closing.pending == PendingRequests::Fail {
                // The request was failed when the client began to close.
                self.link.received.start += length;
                return Frame::Done;
            }
        }
        let expected = self.requests.expected_xid();
        if expected != Some(xid) {
            // The received xid comes first, as in the C client's message.
            let expected = expected.unwrap_or(0);
            let text = format!(
                "unexpected server response: expected {xid:#x}, but received {expected:#x}"
            );
            self.log_failure(ErrorCode::RUNTIME_INCONSISTENCY, (0, "Success"), &text);
            self.disconnect(ErrorCode::RUNTIME_INCONSISTENCY);
            return Frame::Done;
        }
        let mut pending = self.requests.take_first().expect("its xid was compared");
        if zxid > 0 {
            self.session.last_zxid = zxid;
        }
        if let Some(effect) = pending.effect.take() {
            match *effect {
                WatchEffect::Register { rule, path, watcher } => {
                    self.watches.register(rule, error, &path, watcher)
                }
                WatchEffect::Unregister { which, path, watcher } if error == ErrorCode::OK => {
                    self.watches.unregister(&path, which, watcher)
                }
                WatchEffect::Unregister { .. } => {}
            }
        }
        Frame::Reply { length, pending, error, zxid }
    }

    fn read_event(&mut self, length: usize, zxid: i64) -> Frame {
        let bytes = &self.link.received.rest()[PREFIX + REPLY_HEADER..length];
        let mut r = Reader::with_max_length(bytes, i32::MAX);
        let read = (|| Ok::<_, JuteError>((r.int()?, r.int()?, r.buffer()?.unwrap_or_default())))();
        let Ok((kind, state, path)) = read else {
            self.protocol_error("a malformed watch event");
            return Frame::Done;
        };
        // The path is the last field that was read.
        let end = length - r.rest().len();
        Frame::Event { length, path: end - path.len()..end, kind, state, zxid }
    }

    /// Consumes a frame of `length` bytes that comes before the connection is open.
    fn take_early_frame(&mut self, length: usize) {
        let start = self.link.received.start + PREFIX;
        let range = start..start + length;
        self.link.received.start += PREFIX + length;
        match self.phase {
            Phase::Handshake => match ConnectResponse::read(&self.link.received.bytes[range]) {
                Some(response) => self.on_connect_response(response),
                None => self.protocol_error("a malformed connect response"),
            },
            Phase::Sasl { awaits: Some(xid), is_last } => {
                let mut r = Reader::with_max_length(&self.link.received.bytes[range], i32::MAX);
                let read = (|| Ok::<_, JuteError>((r.int()?, r.long()?, r.int()?)))();
                match read {
                    Ok((answered, _, error)) if answered == xid => {
                        let token = r.buffer().ok().flatten().unwrap_or_default().to_vec();
                        self.on_sasl_response(ErrorCode(error), token, is_last);
                    }
                    // Pings and events do not matter during SASL.
                    Ok((answered, _, _)) if answered < 0 => {}
                    _ => self.protocol_error("an invalid SASL response"),
                }
            }
            _ => self.protocol_error("an unexpected packet"),
        }
    }
}
