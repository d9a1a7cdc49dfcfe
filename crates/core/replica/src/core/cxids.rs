//! Assigns the cxids by which a server matches committed transactions to its clients' requests
//! (`txn-matches-request`, `executed-at-most-once`).
//!
//! A transaction has a session id and a cxid, but no connection. ZooKeeper uses the client's xid as
//! the cxid. However, a moving session briefly has connections to two servers, and many clients
//! restart their xids at 1 on each. One server could then mistake the other's transaction for its
//! own. So only a session's first connection uses its xids. Later connections, and requests
//! resubmitted to a new leader, get negative cxids that contain the server id.

use super::Core;
use crate::wire::request::ConnId;
use oxkeeper_proto::collections::HashSet;
use oxkeeper_proto::mutant;

/// Width of the counter in a server-assigned cxid.
const COUNTER_BITS: u32 = 23;

#[derive(Default)]
pub(super) struct Cxids {
    /// The open connections that have resumed an existing session. Empty on a standalone server.
    resumed: HashSet<ConnId>,
    /// Whether the request that the core is handling now is being resubmitted to a new leader.
    is_resubmitted: bool,
    /// The low `COUNTER_BITS` bits of the cxid that this server assigned last.
    counter: u32,
}

impl Cxids {
    pub(super) fn is_resumed(&self, connection: ConnId) -> bool {
        self.resumed.contains(&connection)
    }

    pub(super) fn forget(&mut self, connection: ConnId) {
        self.resumed.remove(&connection);
    }

    pub(super) fn set_resubmitted(&mut self, is_resubmitted: bool) {
        self.is_resubmitted = is_resubmitted;
    }

    pub(super) fn counter(&self) -> u32 {
        self.counter
    }

    /// Restores the counter after a reload, so that the new process does not repeat recent cxids.
    pub(super) fn restore_counter(&mut self, counter: u32) {
        self.counter = counter;
    }
}

impl Core {
    /// Records that a connection has resumed its session. A standalone server skips this: all
    /// transactions are its own, so it can always use the client's xids.
    pub(super) fn mark_resumed(&mut self, connection: ConnId) {
        if !self.zab.is_standalone() {
            self.cxids.resumed.insert(connection);
        }
    }

    /// Returns the cxid with which a request goes to the leader.
    #[inline]
    pub(super) fn cxid_of(&mut self, connection: ConnId, xid: i32) -> i32 {
        let cxids = &mut self.cxids;
        let is_resumed = !cxids.resumed.is_empty() && cxids.resumed.contains(&connection);
        let needs_own_cxid = cxids.is_resubmitted || (is_resumed && !mutant!(XidsShared));
        if !needs_own_cxid {
            return xid;
        }

        cxids.counter = cxids.counter.wrapping_add(1) % (1 << COUNTER_BITS);
        // The sign bit, then eight bits of the server id, then the counter.
        i32::MIN + (i32::from(self.options.sid) << COUNTER_BITS) + cxids.counter.cast_signed()
    }
}
