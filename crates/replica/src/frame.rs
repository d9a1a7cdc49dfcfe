//! Encodes frames for clients: a length, a reply header and a record.

use oxkeeper_proto::code::STATE_SYNC_CONNECTED;
use oxkeeper_proto::records::WatcherEvent;
use oxkeeper_proto::{ErrorCode, EventType, Record, Write};

/// xid of watch events.
pub const NOTIFICATION_XID: i32 = -1;
/// xid of replies to pings.
pub const PING_XID: i32 = -2;

/// Position of the error in a reply, behind length, xid and zxid.
pub const ERROR: std::ops::Range<usize> = 16..20;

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
pub fn end(out: &mut [u8], start: usize) {
    let length = i32::try_from(out.len() - start - 4).expect("a reply is far below 2 GiB");
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Returns whether a frame is a reply with an error.
pub fn is_refusal(frame: &[u8]) -> bool {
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
