//! Encodes replies and watch events in ZooKeeper's client protocol: a length prefix, a reply header
//! and a record. Large shared payloads can be left out as a [`SharedPart`] and sent without a copy.

use oxkeeper_proto::code::STATE_SYNC_CONNECTED;
use oxkeeper_proto::records::{ReplyHeader, WatcherEvent};
use oxkeeper_proto::{ErrorCode, EventType, Reader, Record, Write};
use oxkeeper_tree::shared::Shared;
use std::borrow::Cow;

/// xid of watch events.
pub const NOTIFICATION_XID: i32 = -1;
/// xid of replies to pings.
pub const PING_XID: i32 = -2;

/// Position of the error code in a reply, after the length, xid and zxid.
pub const ERROR: std::ops::Range<usize> = 16..20;

/// Maximum length of a frame without its length field, which is an `i32`.
pub const MAX_BYTES: usize = i32::MAX as usize;
/// Data and events of at least this length are shared by the replies that carry them.
pub const MIN_SHARED_BYTES: usize = 8 << 10;

/// A large payload that a frame holds by reference instead of as a copy: the offset in the frame's
/// buffer at which the payload belongs, and the payload itself.
pub type SharedPart = (usize, Shared);

/// Copies shared parts into the buffer that has left them out. Their positions must ascend. The
/// last part is inserted first, so that the other positions stay valid.
pub fn inline_shared_parts(out: &mut Vec<u8>, shared_parts: &mut Vec<SharedPart>) {
    for (at, part) in shared_parts.drain(..).rev() {
        out.splice(at..at, part.iter().copied());
    }
}

/// Appends a frame with the content that `fill` writes.
pub fn frame(out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.int(0);
    fill(out);
    end(out, start);
}

/// Begins a reply, whose error may be replaced later. Returns its position for [`end`].
#[inline]
pub fn begin(out: &mut Vec<u8>, xid: i32, zxid: i64, err: ErrorCode) -> usize {
    let start = out.len();
    let mut bytes = [0; ERROR.end];
    bytes[4..8].copy_from_slice(&xid.to_be_bytes());
    bytes[8..16].copy_from_slice(&zxid.to_be_bytes());
    bytes[ERROR].copy_from_slice(&err.0.to_be_bytes());
    out.extend_from_slice(&bytes);
    start
}

/// Ends a frame: writes its length.
#[inline]
pub fn end(out: &mut Vec<u8>, start: usize) {
    end_with_shared_parts(out, start, 0);
}

/// Ends a reply whose shared parts, `shared_part_bytes` in total, are not in `out`. If the reply is
/// too long for a frame, replaces it with a MarshallingError without a body and returns false.
#[inline]
pub fn end_with_shared_parts(out: &mut Vec<u8>, start: usize, shared_part_bytes: usize) -> bool {
    // The length of a frame does not include its 4-byte length field.
    let Ok(length) = i32::try_from(out.len() - start - 4 + shared_part_bytes) else {
        replace_with_error(out, start);
        return false;
    };
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
    true
}

#[cold]
fn replace_with_error(out: &mut Vec<u8>, start: usize) {
    out.truncate(start + ERROR.start);
    out.int(ErrorCode::MARSHALLING_ERROR.0);
    end(out, start);
}

/// Returns whether a frame is a reply with an error.
pub fn is_error_reply(frame: &[u8]) -> bool {
    frame.get(ERROR).is_some_and(|error| error != [0; 4])
}

/// Appends a reply without a body.
pub fn header(out: &mut Vec<u8>, xid: i32, zxid: i64, err: ErrorCode) {
    let start = begin(out, xid, zxid, err);
    end(out, start);
}

/// Appends a successful reply with the body that `fill` writes.
pub fn reply(out: &mut Vec<u8>, xid: i32, zxid: i64, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = begin(out, xid, zxid, ErrorCode::OK);
    fill(out);
    end(out, start);
}

/// Appends a watch event. `zxid` is that of the transaction, or -1 for a change that a reconnecting
/// client has missed.
pub fn notification(out: &mut Vec<u8>, zxid: i64, kind: EventType, path: &str) {
    reply(out, NOTIFICATION_XID, zxid, |out| {
        WatcherEvent { kind: kind as i32, state: STATE_SYNC_CONNECTED, path: Some(path.into()) }
            .write(out);
    });
}

/// Returns the kind and the path of each frame that [`notification`] has written.
pub(crate) fn notifications(frames: &[u8]) -> impl Iterator<Item = (EventType, Cow<'_, str>)> {
    let mut reader = Reader::with_max_length(frames, i32::MAX);
    std::iter::from_fn(move || {
        let _length = reader.int().ok()?;
        ReplyHeader::read(&mut reader).ok()?;
        let event = WatcherEvent::read(&mut reader).ok()?;
        event_type(event.kind).zip(event.path)
    })
}

/// Decodes the type of a watch event.
pub(crate) fn event_type(code: i32) -> Option<EventType> {
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
    let kinds = [NodeCreated, NodeDeleted, NodeDataChanged, NodeChildrenChanged];
    kinds.into_iter().find(|kind| *kind as i32 == code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_above_2_gib_becomes_a_marshalling_error() {
        let ended = |shared_part_bytes| {
            let mut out = vec![9];
            let start = begin(&mut out, 7, 8, ErrorCode::OK);
            out.int(5);
            (end_with_shared_parts(&mut out, start, shared_part_bytes), out)
        };
        let (fits, longest) = ended(MAX_BYTES - 20);
        assert!(fits && longest[1..5] == i32::MAX.to_be_bytes());
        let mut refusal = vec![9];
        header(&mut refusal, 7, 8, ErrorCode::MARSHALLING_ERROR);
        assert_eq!(ended(MAX_BYTES - 19), (false, refusal));
    }
}
