//! A request of ClickHouse Keeper's dialect with its reply, and their bytes. The layouts are
//! written out here, and share no record with the server.

use super::FLAGS_PATH;
use crate::observations::Answer;
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, Reader, Record, Write};

const ALL_PERMISSIONS: i32 = 31;

/// The numbers of the operations.
pub(crate) mod op {
    pub(crate) const CREATE: i32 = 1;
    pub(crate) const DELETE: i32 = 2;
    pub(crate) const EXISTS: i32 = 3;
    pub(crate) const GET_DATA: i32 = 4;
    pub(crate) const SET_DATA: i32 = 5;
    pub(crate) const GET_CHILDREN: i32 = 8;
    pub(crate) const GET_CHILDREN2: i32 = 12;
    pub(crate) const CHECK: i32 = 13;
    pub(crate) const MULTI: i32 = 14;
    pub(crate) const MULTI_READ: i32 = 22;
    pub(crate) const FILTERED_LIST: i32 = 500;
    pub(crate) const CHECK_NOT_EXISTS: i32 = 501;
    pub(crate) const CREATE_IF_NOT_EXISTS: i32 = 502;
    pub(crate) const REMOVE_RECURSIVE: i32 = 503;

    /// The parts of a multi-read.
    pub(crate) const READS: [i32; 5] =
        [EXISTS, GET_DATA, GET_CHILDREN, GET_CHILDREN2, FILTERED_LIST];

    /// Returns whether a request changes nothing.
    pub(crate) fn is_read(op: i32) -> bool {
        op == MULTI_READ || READS.contains(&op)
    }
}

/// An operation, alone or within a multi.
#[derive(Clone, Debug)]
pub(crate) struct SubRequest {
    pub op: i32,
    pub path: String,
    /// The filter of a list, the flags of a create, the limit of a removal, or a version.
    pub argument: i32,
    pub watch: bool,
    pub data: Vec<u8>,
}

/// The result of a part.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Outcome {
    pub error: ErrorCode,
    /// What a successful read has found.
    pub answer: Option<Answer>,
}

/// A request and its reply.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    /// The zxid of the reply.
    pub zxid: i64,
    pub op: i32,
    pub parts: Vec<SubRequest>,
    /// One for each part, or one for all if the whole request was refused.
    pub outcomes: Vec<Outcome>,
}

impl Outcome {
    pub(crate) fn new(error: ErrorCode) -> Self {
        Self { error, answer: None }
    }
}

impl SubRequest {
    pub(crate) fn new(op: i32, path: String, argument: i32) -> Self {
        Self { op, path, argument, watch: false, data: Vec::new() }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.buffer(Some(self.path.as_bytes()));
        match self.op {
            op::FILTERED_LIST => out.extend([u8::from(self.watch), self.argument as u8]),
            read if op::is_read(read) => out.boolean(self.watch),
            op::CREATE | op::CREATE_IF_NOT_EXISTS => {
                out.buffer(Some(&self.data));
                // An ACL of one entry, which permits everything.
                out.int(1);
                out.int(ALL_PERMISSIONS);
                out.buffer(Some(b"world"));
                out.buffer(Some(b"anyone"));
                out.int(self.argument);
            }
            op::SET_DATA => {
                out.buffer(Some(&self.data));
                out.int(self.argument);
            }
            _ => out.int(self.argument),
        }
    }

    /// Reads the body of its reply. A part that has failed has none.
    fn decode(&self, error: i32, r: &mut Reader<'_>) -> Outcome {
        if error != 0 {
            return Outcome::new(ErrorCode(error));
        }

        let stat = |r: &mut Reader<'_>| Stat::read(r).expect("a Stat");
        let answer = match self.op {
            op::EXISTS => Some(Answer::Stat(stat(r))),
            op::GET_DATA => Some(Answer::Data(r.buffer().expect("data").map(Vec::from), stat(r))),
            op::GET_CHILDREN | op::GET_CHILDREN2 | op::FILTERED_LIST => {
                let count = r.int().expect("a count");
                let mut names: Vec<String> = (0..count).map(|_| read_string(r)).collect();
                names.sort();
                Some(Answer::Children(names, (self.op != op::GET_CHILDREN).then(|| stat(r))))
            }
            op::CREATE | op::CREATE_IF_NOT_EXISTS => {
                assert_eq!(read_string(r), self.path, "the path in the reply to {self:?}");
                None
            }
            op::SET_DATA => {
                assert_eq!(stat(r).data_length as usize, self.data.len(), "{self:?}");
                None
            }
            _ => None,
        };
        Outcome { error: ErrorCode::OK, answer }
    }
}

/// Returns the body of a request.
pub(super) fn encode(op: i32, parts: &[SubRequest]) -> Vec<u8> {
    let mut out = Vec::new();
    if !matches!(op, op::MULTI | op::MULTI_READ) {
        parts[0].encode(&mut out);
        return out;
    }

    let header = |out: &mut Vec<u8>, op: i32| {
        out.int(op);
        out.boolean(op == -1);
        out.int(-1);
    };
    for part in parts {
        header(&mut out, part.op);
        part.encode(&mut out);
    }
    header(&mut out, -1);
    out
}

impl Exchange {
    /// Reads a reply behind its header.
    ///
    /// # Panics
    /// When it has another layout than ClickHouse expects.
    pub(crate) fn decode(
        zxid: i64,
        op: i32,
        parts: Vec<SubRequest>,
        error: i32,
        mut r: Reader<'_>,
    ) -> Self {
        let header = |r: &mut Reader<'_>| {
            (r.int().expect("a type"), r.boolean().expect("a mark"), r.int().expect("an error"))
        };

        let mut outcomes = Vec::new();
        if error == 0 && matches!(op, op::MULTI | op::MULTI_READ) {
            for part in &parts {
                outcomes.push(match header(&mut r) {
                    // A multi fails as in ZooKeeper, but a part of a multi-read keeps its type.
                    (-1, false, error) if op == op::MULTI => {
                        assert_eq!(r.int().ok(), Some(error), "the body of a failed part");
                        Outcome::new(ErrorCode(error))
                    }
                    (kind, is_end, error) => {
                        assert_eq!((kind, is_end), (part.op, false), "the header for {part:?}");
                        part.decode(error, &mut r)
                    }
                });
            }
            assert!(header(&mut r).1, "more results than {parts:?}");
        } else {
            outcomes.push(parts[0].decode(error, &mut r));
        }

        assert!(r.rest().is_empty(), "bytes behind the reply to {parts:?}");
        Self { zxid, op, parts, outcomes }
    }

    /// Returns the first byte of the flags if it has asked for them; 0 if there are none.
    pub(crate) fn flags(&self) -> Option<u8> {
        (self.parts[0].path == FLAGS_PATH).then(|| match &self.outcomes[0] {
            Outcome { answer: Some(Answer::Data(Some(bytes), _)), .. } => bytes[0],
            Outcome { error: ErrorCode::NO_NODE, .. } => 0,
            other => panic!("the flags are {other:?}"),
        })
    }
}

pub(super) fn read_string(r: &mut Reader<'_>) -> String {
    String::from_utf8(r.buffer().expect("a string").expect("no null").to_vec()).expect("text")
}
