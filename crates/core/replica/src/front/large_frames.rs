//! Records requests and replies that approach the packet size limit (`jute.maxbuffer`), so that
//! health checks can warn before clients fail. Also logs replies that exceed a server limit.

use super::Front;
use crate::execution::read::{ExceededLimit, MULTI_READ_LIMIT_BYTES};
use crate::wire::java_address::JavaAddress;
use crate::wire::request::Now;
use core::net::SocketAddr;
use log::warn;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{OpCode, Reader, Record, SessionId};

/// Maximum number of [`LargeFrame`] records that are stored until the server collects them.
const MAX_RECORDED: usize = 16;

/// A request or a reply that is nearly too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LargeFrame {
    /// True for a request, false for a reply.
    pub is_request: bool,
    /// The operation.
    pub op: OpCode,
    /// The node whose data or children a reply contains, if it is known.
    pub path: Option<String>,
    /// The frame's length without its length field.
    pub bytes: usize,
    /// Address of the client.
    pub peer: SocketAddr,
    /// Session of the client.
    pub session: SessionId,
}

impl Front {
    /// Records a request that is nearly as long as `jute.maxbuffer` allows. Creates and `setData`
    /// are skipped, because large znodes are reported from the tree for as long as they exist.
    #[cold]
    pub fn record_large_request(&mut self, slot: u32, frame: &[u8]) {
        const SINGLE_NODE_WRITES: [OpCode; 6] = [
            OpCode::CREATE,
            OpCode::CREATE_IF_NOT_EXISTS,
            OpCode::CREATE2,
            OpCode::CREATE_CONTAINER,
            OpCode::CREATE_TTL,
            OpCode::SET_DATA,
        ];

        let has_session = self.connections[slot as usize].session != SessionId::NONE;
        if let Ok(RequestHeader { kind, .. }) = RequestHeader::read(&mut Reader::new(frame))
            && has_session
            && !SINGLE_NODE_WRITES.contains(&OpCode(kind))
        {
            let is_request = true;
            self.record_large_frame(slot, is_request, OpCode(kind), None, frame.len());
        }
    }

    /// Records a reply that is close to the Java client's size limit. `request` is the body of the
    /// request, or empty if the front no longer has it.
    #[cold]
    pub(super) fn record_large_reply(
        &mut self,
        slot: u32,
        op: OpCode,
        request: &[u8],
        bytes: usize,
    ) {
        let path = match op {
            // The output of a SetWatches is many small event frames, not one large reply.
            OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => return,
            OpCode::GET_DATA | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => {
                Reader::new(request).ustring().ok().flatten().map(String::from)
            }
            _ => None,
        };
        let is_request = false;
        self.record_large_frame(slot, is_request, op, path, bytes);
    }

    #[cold]
    pub(super) fn log_exceeded_limit(
        &mut self,
        now: Now,
        slot: u32,
        exceeded_limit: ExceededLimit,
    ) {
        let connection = &self.connections[slot as usize];
        let session = connection.session;
        let peer = JavaAddress(connection.peer);

        match exceeded_limit {
            ExceededLimit::MultiRead => {
                let Some(suppressed) = self.log_limiters.multi_read.pass(now.mono_ms) else {
                    return;
                };
                warn!(
                    "Response to a multiRead of session {session} from {peer} exceeds {} MiB; the \
                     remaining operations fail with ThrottledOp. Read fewer znodes per \
                     request{suppressed}",
                    MULTI_READ_LIMIT_BYTES >> 20
                );
            }
            ExceededLimit::MultiReadOptions => {
                let Some(suppressed) = self.log_limiters.multi_read.pass(now.mono_ms) else {
                    return;
                };
                warn!(
                    "A multiRead of session {session} from {peer} failed with BadArguments: it \
                     exceeds multiRead.maxOps or multiRead.maxResponseBytes. Read fewer znodes \
                     per request{suppressed}"
                );
            }
            ExceededLimit::Frame => {
                let Some(suppressed) = self.log_limiters.frame.pass(now.mono_ms) else { return };
                warn!(
                    "Read by session {session} from {peer} failed with MarshallingError: the \
                     response would exceed the packet limit of 2 GiB. For getChildren, delete some \
                     children by name and spread them over several parents; for multiRead, read \
                     fewer znodes per request{suppressed}"
                );
            }
        }
    }

    fn record_large_frame(
        &mut self,
        slot: u32,
        is_request: bool,
        op: OpCode,
        path: Option<String>,
        bytes: usize,
    ) {
        let connection = &self.connections[slot as usize];
        let peer = connection.peer;
        let session = connection.session;
        if self.stats.large_frames.len() < MAX_RECORDED {
            self.stats.large_frames.push(LargeFrame { is_request, op, path, bytes, peer, session });
        }
    }
}
