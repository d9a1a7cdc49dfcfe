//! Requests together with the exact length of their right reply.
//!
//! The length tells whether a list has all its names, whether data is whole, and whether a multi
//! has succeeded, which the header of its reply does not say.

use crate::frame::{FrameWriter, op};

const STAT_BYTES: usize = 68;
const MULTI_HEADER_BYTES: usize = 9;
/// Length, xid and operation of a request.
const HEAD_BYTES: usize = 12;
/// Digits that a server appends to the name of a sequential znode.
pub(super) const SEQUENCE_DIGITS: usize = 10;

/// Kinds of znodes, with their flags.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    Persistent = 0,
    Ephemeral = 1,
    Sequential = 2,
    EphemeralSequential = 3,
}

/// A request that must succeed.
#[derive(Clone)]
pub(super) struct Request {
    pub frame: Vec<u8>,
    pub op: i32,
    /// Length of the reply behind its header.
    pub reply_bytes: usize,
}

impl Request {
    fn new(op: i32, reply_bytes: usize, body: impl FnOnce(&mut FrameWriter<'_>)) -> Self {
        let mut frame = Vec::new();
        let mut writer = FrameWriter::request(&mut frame, 0, op);
        body(&mut writer);
        writer.end();
        Self { frame, op, reply_bytes }
    }

    fn on(op: i32, path: &str, reply_bytes: usize, rest: &[u8]) -> Self {
        Self::new(op, reply_bytes, |writer| {
            writer.bytes(path.as_bytes()).raw(rest);
        })
    }
}

/// Returns data of this length.
pub(super) fn data(bytes: usize) -> Vec<u8> {
    vec![b'x'; bytes]
}

pub(super) fn create(path: &str, data: &[u8], mode: Mode) -> Request {
    creation(op::CREATE, 0, path, data, mode)
}

/// The create whose reply has a Stat. Curator sends this one.
pub(super) fn create2(path: &str, data: &[u8], mode: Mode) -> Request {
    creation(op::CREATE2, STAT_BYTES, path, data, mode)
}

fn creation(op: i32, stat_bytes: usize, path: &str, data: &[u8], mode: Mode) -> Request {
    let is_sequential = matches!(mode, Mode::Sequential | Mode::EphemeralSequential);
    let path_bytes = path.len() + if is_sequential { SEQUENCE_DIGITS } else { 0 };
    Request::new(op, 4 + path_bytes + stat_bytes, |writer| {
        writer.bytes(path.as_bytes()).bytes(data).open_acl().int(mode as i32);
    })
}

/// Creates a persistent znode without data.
pub(super) fn create_empty(path: &str) -> Request {
    create(path, b"", Mode::Persistent)
}

pub(super) fn delete(path: &str) -> Request {
    delete_version(path, -1)
}

pub(super) fn delete_version(path: &str, version: i32) -> Request {
    Request::on(op::DELETE, path, 0, &version.to_be_bytes())
}

/// Checks, in a multi, that a znode exists.
pub(super) fn check(path: &str) -> Request {
    Request::on(op::CHECK, path, 0, &(-1i32).to_be_bytes())
}

pub(super) fn set(path: &str, data: &[u8]) -> Request {
    Request::new(op::SET_DATA, STAT_BYTES, |writer| {
        writer.bytes(path.as_bytes()).bytes(data).int(-1);
    })
}

pub(super) fn get(path: &str, data_bytes: usize, watch: bool) -> Request {
    Request::on(op::GET_DATA, path, 4 + data_bytes + STAT_BYTES, &[watch.into()])
}

pub(super) fn exists(path: &str, watch: bool) -> Request {
    Request::on(op::EXISTS, path, STAT_BYTES, &[watch.into()])
}

/// getChildren2 of a znode with `names` children, whose names all have the same length.
pub(super) fn list(path: &str, names: usize, name_bytes: usize, watch: bool) -> Request {
    Request::on(op::GET_CHILDREN2, path, 4 + names * (4 + name_bytes) + STAT_BYTES, &[watch.into()])
}

pub(super) fn count_descendants(path: &str) -> Request {
    Request::on(op::GET_ALL_CHILDREN_NUMBER, path, 4, &[])
}

/// getEphemerals of a session that has `paths` of them below the prefix, all of the same length.
pub(super) fn ephemerals(prefix: &str, paths: usize, path_bytes: usize) -> Request {
    Request::on(op::GET_EPHEMERALS, prefix, 4 + paths * (4 + path_bytes), &[])
}

pub(super) fn sync() -> Request {
    Request::on(op::SYNC, "/", 4 + 1, &[])
}

/// Adds a persistent, recursive watch.
pub(super) fn watch_recursively(path: &str) -> Request {
    Request::on(op::ADD_WATCH, path, 4, &1i32.to_be_bytes())
}

/// The setWatches of a client that has reconnected and waits for these znodes to be created.
pub(super) fn set_exist_watches(paths: &[String]) -> Request {
    Request::new(op::SET_WATCHES, 0, |writer| {
        writer.long(0).int(0).int(paths.len() as i32);
        for path in paths {
            writer.bytes(path.as_bytes());
        }
        writer.int(0);
    })
}

pub(super) fn multi(parts: impl IntoIterator<Item = Request>) -> Request {
    let mut reply_bytes = MULTI_HEADER_BYTES;
    let request = Request::new(op::MULTI, 0, |writer| {
        for part in parts {
            writer.multi_header(part.op, false).raw(&part.frame[HEAD_BYTES..]);
            reply_bytes += MULTI_HEADER_BYTES + part.reply_bytes;
        }
        writer.multi_header(-1, true);
    });
    Request { reply_bytes, ..request }
}
