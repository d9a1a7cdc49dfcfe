//! The wire format of [RPCs](crate::election::rpc) on the election connections.
//!
//! Like a heartbeat, an RPC frame parses as a vote with an unknown state and no configuration,
//! which ZooKeeper ignores.

use super::ElectionLinks;
use crate::election::rpc::MEMBERSHIP_PREFIX;
use crate::timers::ON_DEMAND_DIAL_MS;
use bytes::{Buf as _, BufMut as _, Bytes};
use oxkeeper_net::mio::{Registry, Token};
use oxkeeper_zab::Sid;

/// Marks an RPC frame. It is at the offset where a vote has the sender's state.
const MAGIC: &[u8; 4] = b"oxqa";
/// The size of the header: [`MAGIC`], then the kind, id, offset and total as 8 bytes each, then 8
/// zero bytes. The zeros are where a vote has its version and the length of its configuration.
const HEADER_BYTES: usize = 44;
/// No frame is queued beyond this many unsent bytes, so that RPCs cannot delay votes.
const MAX_UNSENT_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Request = 1,
    /// The request is understood, and its response will follow.
    Accepted,
    /// Too many requests wait.
    Busy,
    /// A chunk of the response.
    Chunk,
    /// Asks for the next chunk.
    NextChunk,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RpcFrame {
    pub kind: Kind,
    /// The caller's id for the request.
    pub id: u64,
    /// Where a chunk begins in the response.
    pub offset: usize,
    /// The length of the whole response.
    pub total: usize,
    pub content: Bytes,
}

impl RpcFrame {
    pub(crate) fn new(kind: Kind, id: u64) -> Self {
        Self { kind, id, offset: 0, total: 0, content: Bytes::new() }
    }

    /// Reads a message of the election port; `None` if it is not an RPC frame.
    pub(crate) fn decode(message: &[u8]) -> Option<Self> {
        let (head, content) = message.split_at_checked(HEADER_BYTES)?;
        let mut head = head.strip_prefix(MAGIC)?;
        let [kind, id, offset, total] = std::array::from_fn(|_| head.get_u64());
        let kinds = [Kind::Request, Kind::Accepted, Kind::Busy, Kind::Chunk, Kind::NextChunk];
        Some(Self {
            kind: kinds.into_iter().find(|known| *known as u64 == kind)?,
            id,
            offset: offset.try_into().ok()?,
            total: total.try_into().ok()?,
            content: Bytes::copy_from_slice(content),
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_slice(MAGIC);
        for number in [self.kind as u64, self.id, self.offset as u64, self.total as u64, 0] {
            out.put_u64(number);
        }
        out.put_slice(&self.content);
    }
}

impl ElectionLinks {
    /// Returns the connection with a member, and dials it if there is none.
    pub(crate) fn ensure_connected(
        &mut self,
        registry: &Registry,
        to: Sid,
        now_ms: u64,
    ) -> Option<Token> {
        let remote = self.remote(registry, to);
        let link = remote.link;
        let is_due = now_ms >= remote.on_demand_dial_ms.max(remote.backoff_until_ms);
        if link.is_none() && is_due && remote.redial_at_ms.is_none() {
            remote.on_demand_dial_ms = now_ms + ON_DEMAND_DIAL_MS;
            self.dial(registry, to, now_ms);
        }
        link
    }

    /// Sends an RPC frame, and returns false if that is not possible at once.
    pub(crate) fn send_rpc_frame(
        &mut self,
        registry: &Registry,
        to: Sid,
        frame: &RpcFrame,
        now_ms: u64,
    ) -> bool {
        let Some(token) = self.remotes.get(&to).and_then(|remote| remote.link) else {
            return false;
        };
        let link = self.links.get_mut(&token);
        let Some(link) = link.filter(|link| link.output.pending_bytes() <= MAX_UNSENT_BYTES) else {
            return false;
        };

        // ZooKeeper 3.4.5 would misread the frame, so it is dropped. The caller sees a server that
        // ignores the request, like any other ZooKeeper server.
        if !link.accepts_only_votes {
            link.output.frame(|out| frame.encode(out));
            self.flush(registry, token, now_ms);
        }
        true
    }

    /// Returns the RPC frames since the last call. Those of servers outside the configuration are
    /// dropped, except for membership requests: their sender may be about to join, or have left.
    pub(crate) fn take_rpc_frames(&mut self) -> Vec<(Sid, RpcFrame)> {
        let mut rpc_frames = std::mem::take(&mut self.rpc_frames);
        rpc_frames.retain(|(from, frame)| {
            self.members.contains_key(from)
                || (frame.kind == Kind::Request && frame.content.starts_with(MEMBERSHIP_PREFIX))
        });
        rpc_frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_zab::{LeaseMessage, Notification};

    #[test]
    fn rpc_frame_round_trips_and_is_not_decoded_as_a_vote_or_heartbeat() {
        for content in ["", "{\"ask\":\"clients\"}"] {
            let frame = RpcFrame {
                offset: usize::MAX,
                total: 7,
                content: content.into(),
                ..RpcFrame::new(Kind::Request, u64::MAX)
            };
            let mut message = Vec::new();
            frame.encode(&mut message);
            assert_eq!(RpcFrame::decode(&message), Some(frame));
            assert!((0..HEADER_BYTES).all(|length| RpcFrame::decode(&message[..length]).is_none()));
            let vote = Notification::decode(&message).expect("readable");
            assert_eq!((vote.state, vote.version, vote.config), (None, 0, None));
            assert_eq!(LeaseMessage::decode(&message), None);
        }
    }
}
