//! Reads the frames that a server sends: replies, events, and the responses on a connection that is
//! still opening.

use super::connection::NO_ERRNO;
use super::session::ConnectResponse;
use super::{AUTH_XID, Client, EVENT_XID, PING_XID, Phase, SET_WATCHES_XID};
use crate::operation::{Pending, WatchEffect};
use crate::{Completion, FailureCause, Output, PendingRequests, WatchEvent};
use oxkeeper_proto::{ErrorCode, JuteError, Reader};
use std::ops::Range;

/// Bytes of the length with which each frame begins.
pub(super) const LENGTH_BYTES: usize = 4;
/// Bytes of the xid, the zxid and the error code.
const REPLY_HEADER_BYTES: usize = 16;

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
    /// The frame has been consumed already. Any output that it has caused is in the output queue.
    Done,
}

impl Client {
    /// Returns whether a whole message has been received that [`Self::poll`] has not decoded.
    #[inline]
    pub fn has_message(&self) -> bool {
        let frame = self.link.received.rest().split_first_chunk::<LENGTH_BYTES>();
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
                            [start + LENGTH_BYTES + REPLY_HEADER_BYTES..start + length],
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
        let Some(prefix) = rest.first_chunk::<LENGTH_BYTES>() else {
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
        if rest.len() < LENGTH_BYTES + length {
            return None;
        }

        if self.phase != Phase::Open {
            self.take_handshake_frame(length);
            return Some(Frame::Done);
        }

        let frame = &rest[LENGTH_BYTES..LENGTH_BYTES + length];
        let Some(header) = frame.first_chunk::<REPLY_HEADER_BYTES>() else {
            self.protocol_error(&format!("a truncated reply of {length} bytes"));
            return Some(Frame::Done);
        };
        let xid = i32::from_be_bytes(header[..4].try_into().expect("four bytes"));
        let zxid = i64::from_be_bytes(header[4..12].try_into().expect("eight bytes"));
        let error = ErrorCode(i32::from_be_bytes(header[12..].try_into().expect("four bytes")));

        let length = LENGTH_BYTES + length;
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
            // No request has a negative xid, so `read_reply` treats this as an unexpected reply.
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
            // The two xids are swapped in this text on purpose, to match the C client's message.
            let expected = expected.unwrap_or(0);
            let text = format!(
                "unexpected server response: expected {xid:#x}, but received {expected:#x}"
            );
            let cause = FailureCause::UnexpectedResponse;
            self.log_failure(cause, ErrorCode::RUNTIME_INCONSISTENCY, NO_ERRNO, &text);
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
        let bytes = &self.link.received.rest()[LENGTH_BYTES + REPLY_HEADER_BYTES..length];
        let mut r = Reader::with_max_length(bytes, i32::MAX);
        let Ok((kind, state, path)) = read_watcher_event(&mut r) else {
            self.protocol_error("a malformed watch event");
            return Frame::Done;
        };

        // The path is the last field that was read.
        let end = length - r.rest().len();
        Frame::Event { length, path: end - path.len()..end, kind, state, zxid }
    }

    /// Consumes a frame of `length` bytes that comes before the connection is open.
    fn take_handshake_frame(&mut self, length: usize) {
        let start = self.link.received.start + LENGTH_BYTES;
        let range = start..start + length;
        self.link.received.start += LENGTH_BYTES + length;

        match self.phase {
            Phase::Handshake => match ConnectResponse::read(&self.link.received.bytes[range]) {
                Some(response) => self.on_connect_response(response),
                None => self.protocol_error("a malformed connect response"),
            },
            Phase::Sasl { pending_xid: Some(xid), is_last } => {
                let mut r = Reader::with_max_length(&self.link.received.bytes[range], i32::MAX);
                match read_xid_and_error(&mut r) {
                    Ok((answered, error)) if answered == xid => {
                        let token = r.buffer().ok().flatten().unwrap_or_default().to_vec();
                        self.on_sasl_response(error, token, is_last);
                    }
                    // Pings and events do not matter during SASL.
                    Ok((answered, _)) if answered < 0 => {}
                    _ => self.protocol_error("an invalid SASL response"),
                }
            }
            _ => self.protocol_error("an unexpected packet"),
        }
    }
}

/// Reads the type, the session state and the path of a watch event.
#[inline]
fn read_watcher_event<'a>(r: &mut Reader<'a>) -> Result<(i32, i32, &'a [u8]), JuteError> {
    let kind = r.int()?;
    let state = r.int()?;
    let path = r.buffer()?.unwrap_or_default();
    Ok((kind, state, path))
}

/// Reads a reply header, and ignores its zxid.
fn read_xid_and_error(r: &mut Reader<'_>) -> Result<(i32, ErrorCode), JuteError> {
    let xid = r.int()?;
    let _zxid = r.long()?;
    let error = ErrorCode(r.int()?);
    Ok((xid, error))
}
