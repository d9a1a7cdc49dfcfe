//! Requests in flight: their xids, and their frames while there is no open connection.

use crate::frame_queue::FrameQueue;
use crate::operation::{
    Pending, REQUEST_HEADER_BYTES, RequestBatch, WatchEffect, XID_OFFSET, encode_frame,
};
use crate::{Chroot, NotedRequest, Operation, SubmitError};
use oxkeeper_proto::{OpCode, Reader};
use std::collections::VecDeque;

/// Requests without a reply.
#[derive(Debug)]
pub(super) struct Requests {
    next_xid: i32,
    /// In the order of their xids, which is that of the replies.
    in_flight: VecDeque<Pending>,
    /// The encoded requests that wait for a connection to open. While there are any, no request in
    /// `in_flight` has been sent.
    held: FrameQueue,
    /// Requests for [`crate::Client::take_noted`]; `None` while they are not noted.
    recorded: Option<Vec<NotedRequest>>,
}

impl Requests {
    pub(super) fn new(first_xid: i32) -> Self {
        Self {
            next_xid: first_xid.max(1),
            in_flight: VecDeque::new(),
            held: FrameQueue::default(),
            recorded: None,
        }
    }

    /// Encodes a request into `open`, the send buffer of an open connection. Without one, the
    /// request is held back.
    #[inline]
    pub(super) fn add(
        &mut self,
        now_ms: u64,
        open: Option<&mut FrameQueue>,
        chroot: &Chroot,
        tag: u64,
        operation: &Operation<'_>,
    ) -> Result<(), SubmitError> {
        let xid = self.next_xid;
        let out = open.unwrap_or(&mut self.held).tail();
        let start = out.len();
        let (op, effect) = encode_frame(out, chroot, xid, operation)?;
        if let Some(recorded) = &mut self.recorded {
            recorded.push(record(&out[start..], xid, op));
        }

        self.take_xid();
        self.in_flight.push_back(Pending { tag, xid, op, effect, submitted_ms: now_ms });
        Ok(())
    }

    /// Adds requests that are encoded already, as [`Self::add`] does, and empties the batch.
    pub(super) fn add_batch(
        &mut self,
        now_ms: u64,
        open: Option<&mut FrameQueue>,
        batch: &mut RequestBatch,
    ) {
        self.in_flight.reserve(batch.requests.len());
        let mut requests = batch.requests.drain(..);
        batch.frames.visit_frames(|frame| {
            let mut pending = requests.next().expect("each frame has a request");
            pending.submitted_ms = now_ms;
            pending.xid = self.take_xid();

            frame[XID_OFFSET..][..4].copy_from_slice(&pending.xid.to_be_bytes());
            if let Some(recorded) = &mut self.recorded {
                recorded.push(record(frame, pending.xid, pending.op));
            }
            self.in_flight.push_back(pending);
        });

        open.unwrap_or(&mut self.held).append(&mut batch.frames);
    }

    /// Sets what the reply to the newest request does to the watches.
    pub(super) fn set_last_watch_effect(&mut self, effect: WatchEffect) {
        let last = self.in_flight.back_mut().expect("the request was added just now");
        last.effect = Some(Box::new(effect));
    }

    #[inline]
    pub(super) fn take_xid(&mut self) -> i32 {
        let xid = self.next_xid;
        self.next_xid = following_xid(xid);
        xid
    }

    /// Returns the xid that the next reply must have.
    pub(super) fn expected_xid(&self) -> Option<i32> {
        self.in_flight.front().map(|pending| pending.xid)
    }

    pub(super) fn oldest_submitted_ms(&self) -> Option<u64> {
        self.in_flight.front().map(|pending| pending.submitted_ms)
    }

    /// Removes the oldest request.
    pub(super) fn take_first(&mut self) -> Option<Pending> {
        self.in_flight.pop_front()
    }

    /// Moves the held frames to a connection that has opened.
    pub(super) fn send_held(&mut self, out: &mut FrameQueue) {
        out.append(&mut self.held);
    }

    /// Removes all requests, sent or not.
    pub(super) fn take_all(&mut self) -> VecDeque<Pending> {
        self.held.clear();
        std::mem::take(&mut self.in_flight)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.in_flight.len()
    }

    pub(super) fn set_recording(&mut self, is_wanted: bool) {
        if is_wanted != self.recorded.is_some() {
            self.recorded = is_wanted.then(Vec::new);
        }
    }

    pub(super) fn take_noted(&mut self) -> Vec<NotedRequest> {
        self.recorded.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Frees unused memory.
    pub(super) fn release(&mut self) {
        self.held.release();
        self.in_flight.shrink_to_fit();
    }

    /// Bytes allocated for held frames.
    pub(super) fn held_capacity(&self) -> usize {
        self.held.capacity()
    }
}

/// Describes the request whose frame begins here.
#[cold]
fn record(frame: &[u8], xid: i32, op: OpCode) -> NotedRequest {
    let body = frame.get(XID_OFFSET + REQUEST_HEADER_BYTES..).unwrap_or_default();
    let path = if op.has_path() {
        Reader::new(body).buffer().ok().flatten().unwrap_or_default()
    } else {
        &[]
    };
    NotedRequest { xid, op, path: path.to_vec() }
}

/// xids of requests are positive: the protocol uses negative ones for events, pings and the like.
#[inline]
fn following_xid(xid: i32) -> i32 {
    xid.checked_add(1).unwrap_or(1)
}
