//! Checks that a session reads its own writes on each server, over whichever connection.

use oxkeeper_proto::{OpCode, SessionId};
use std::collections::BTreeMap;

/// A session and the xid of one of its requests.
pub(crate) type RequestId = (i64, i32);

/// An answered read, its zxid, and a write that the session had sent before it.
struct AnsweredRead {
    read: RequestId,
    write: i32,
    zxid: i64,
}

/// The requests of all sessions.
#[derive(Default)]
pub(crate) struct ReadYourWritesChecker {
    /// Writes by the role of the server that has read them and by session, as long as the server's
    /// tree may not show them.
    writes: BTreeMap<(u64, i64), Vec<i32>>,
    /// The writes before each read that was not answered yet.
    before: BTreeMap<RequestId, Vec<i32>>,
    answered: Vec<AnsweredRead>,
}

impl ReadYourWritesChecker {
    /// Notes that a server has read a request. `role_id` numbers the server's role, and
    /// `is_applied` tells whether its tree shows a write.
    pub(crate) fn note_request(
        &mut self,
        role_id: u64,
        session: SessionId,
        frame: &[u8],
        is_applied: impl Fn(RequestId) -> bool,
    ) {
        let Some((xid, op)) = frame.first_chunk::<8>().map(|head| head.split_at(4)) else { return };
        let number = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().expect("four bytes"));
        let xid = number(xid);
        let op = OpCode(number(op));

        if op.is_write() {
            self.writes.entry((role_id, session.0)).or_default().push(xid);
        } else if xid > 0
            && op.is_read()
            && let Some(writes) = self.writes.get_mut(&(role_id, session.0))
        {
            writes.retain(|write| !is_applied((session.0, *write)));
            if !writes.is_empty() {
                self.before.insert((session.0, xid), writes.clone());
            }
        }
    }

    /// Notes that a read was answered from a tree that ends with this zxid.
    pub(crate) fn note_reply(&mut self, session: SessionId, xid: i32, zxid: i64) {
        let read = (session.0, xid);
        let writes = self.before.remove(&read).unwrap_or_default();
        self.answered.extend(writes.into_iter().map(|write| AnsweredRead { read, write, zxid }));
    }

    /// Checks all answers against the history, in which `zxid_of` finds the zxid of a write.
    /// Returns the number of checks.
    ///
    /// # Panics
    /// When a read does not show an earlier write of its session.
    pub(crate) fn check(&self, zxid_of: impl Fn(RequestId) -> Option<i64>) -> usize {
        for AnsweredRead { read: (session, xid), write, zxid } in &self.answered {
            if let Some(written) = zxid_of((*session, *write)) {
                assert!(
                    written <= *zxid,
                    "session {session:#x}: read {xid} is answered at {zxid:#x} and does not show \
                     write {write} of {written:#x}, which the same server had taken before"
                );
            }
        }
        self.answered.len()
    }
}
