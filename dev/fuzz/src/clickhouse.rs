//! The dialect of ClickHouse Keeper within the target `client_frames`.

use crate::{MAX_LENGTH, RECORD_FACTOR, assert_bounded_memory};
use oxkeeper_proto::clickhouse::{FLAGS_PATH, FilteredListRequest};
use oxkeeper_proto::{OpCode, Reader, Record, Write};
use oxkeeper_replica::wire::keeper_read::decode_multi_read;
use oxkeeper_replica::wire::request::KeeperWrite;

/// The bit of a control byte that lets a connection read the flags before its frame.
pub(crate) const READS_FLAGS: u8 = 0x10;

/// Returns the request after which a connection may use the dialect.
pub(crate) fn feature_flags_request() -> Vec<u8> {
    let mut frame = Vec::new();
    frame.int(1);
    frame.int(OpCode::GET_DATA.0);
    frame.buffer(Some(FLAGS_PATH.as_bytes()));
    frame.boolean(false);
    frame
}

/// Gives the body of a frame to each decoder, whatever its header says. A leader decodes the
/// requests of its learners without a front before it.
pub(crate) fn decode(frame: &[u8]) {
    assert_bounded_memory(frame.get(8..).unwrap_or_default(), RECORD_FACTOR, |body| {
        let reader = || Reader::with_max_length(body, MAX_LENGTH);
        drop(FilteredListRequest::read(&mut reader()));
        drop(decode_multi_read(&mut reader()));
        for op in [
            OpCode::CHECK_NOT_EXISTS,
            OpCode::CREATE_IF_NOT_EXISTS,
            OpCode::REMOVE_RECURSIVE,
            OpCode::KEEPER_MULTI,
        ] {
            drop(KeeperWrite::read(op, &mut reader()));
        }
    });
}
