//! Runs the requests that [flow control](crate::limits::flow) has deferred: queued reads, and requests that
//! a rate limit has delayed.
//!
//! These deferred requests are a connection's *backlog*.

use super::{ConnectionOutputs, Context, Flow, Front, Stage};
use crate::limits::flow::time_slice::BYTES_PER_COST_UNIT;
use crate::limits::flow::{DelayedRequest, Wait};
use crate::wire::request::Now;
use oxkeeper_proto::records::RequestHeader;
use oxkeeper_proto::{OpCode, Reader, Record as _};
use oxkeeper_tree::Tree;

impl Front {
    /// Returns whether deferred requests wait only for the connection's next time slice, or until
    /// it has sent earlier replies. [`Front::run_backlog`] runs them.
    #[inline]
    pub fn has_backlog(&self, slot: u32) -> bool {
        (self.flow.pipeline(slot).has_runnable_reads() || self.flow.has_runnable_delayed(slot))
            && self.is_open(slot)
    }

    /// Runs a connection's deferred requests until its time slice is over. The caller must hold the
    /// tree's read lock, and must have called [`Front::drain`] after taking that lock.
    pub fn run_backlog(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        outputs: &mut impl ConnectionOutputs,
    ) {
        if self.is_open(slot) && self.flow.pipeline(slot).has_runnable_reads() {
            self.answer_queued_reads(now, tree, slot, outputs);
            self.flow.resume_paused(|slot| outputs.resume(slot));
        }
        if self.has_runnable_delayed(slot) {
            self.run_delayed(now, tree, slot, outputs);
        }

        // The call makes the reactor look at the connection again, for output or more backlog.
        outputs.out(slot);
        self.flow.assert_invariants();
    }

    /// Leaves the queued reads to [`Front::run_backlog`]. No new request may overtake them.
    pub(super) fn defer_queued_reads(&mut self, slot: u32, outputs: &mut impl ConnectionOutputs) {
        self.flow.pause(slot);
        // The reactor checks for a backlog only on connections for which `out` was called.
        outputs.out(slot);
    }

    /// Adopts changed rate limits, which also apply to the delayed requests.
    #[inline]
    pub fn refresh_rate_limits(&mut self, outputs: &mut impl ConnectionOutputs) {
        self.flow.refresh_rate_limits(|slot| _ = outputs.out(slot));
    }

    /// Handles a request while there are rate limits. Pings overtake delayed requests, which is
    /// safe because clients recognise their replies by a fixed xid.
    #[inline(never)]
    pub(super) fn rate_limited_request(&mut self, context: &mut Context<'_>, frame: &[u8]) -> Flow {
        let Context { now, tree, slot, arrived_ms, .. } = *context;
        let is_ping = split_request(frame).is_some_and(|(op, _)| op == OpCode::PING);
        // A request runs at once if it is a ping, or if no earlier request is delayed and it is
        // within the rates. `exceeds_rate` takes tokens, so it is called last.
        if is_ping || !(self.flow.has_delayed(slot) || self.exceeds_rate(now, tree, slot, frame)) {
            self.flow.received(now.mono_ms, slot);
            return self.request(context, frame);
        }

        self.touch(now, slot);
        self.flow.delay(now.mono_ms, slot, DelayedRequest { frame: frame.into(), arrived_ms });
        if self.is_paused(slot) { Flow::Pause } else { Flow::Continue }
    }

    pub(super) fn has_runnable_delayed(&self, slot: u32) -> bool {
        self.flow.has_runnable_delayed(slot) && self.is_open(slot)
    }

    fn run_delayed(
        &mut self,
        now: Now,
        tree: &Tree,
        slot: u32,
        outputs: &mut impl ConnectionOutputs,
    ) {
        while self.has_runnable_delayed(slot)
            && self.flow.has_room(outputs.pending_bytes(slot))
            && !self.time_slice.is_over()
            && let Some((request, has_tokens)) = self.flow.next_delayed(now.mono_ms, slot)
        {
            if !has_tokens && self.exceeds_rate(now, tree, slot, &request.frame) {
                self.flow.delay_again(slot, request);
                break;
            }

            let DelayedRequest { frame, arrived_ms } = request;
            let out = outputs.out(slot);
            let mut context = Context { now, tree, slot, out, arrived_ms, wait: Wait::RateLimit };
            let flow = self.request(&mut context, &frame);
            self.splice_shared_parts(slot, outputs);
            self.time_slice.spend(1 + frame.len() / BYTES_PER_COST_UNIT);

            if matches!(flow, Flow::Drop | Flow::Close) {
                self.connections[slot as usize].stage = Stage::Closing;
                return outputs.close(slot);
            }
        }

        if self.is_open(slot) && !self.is_paused(slot) {
            outputs.resume(slot);
        }
    }

    /// Takes the rate limit tokens for a request, and returns whether the request must wait. A
    /// malformed or unsupported request takes none, and is rejected when it runs.
    fn exceeds_rate(&mut self, now: Now, tree: &Tree, slot: u32, frame: &[u8]) -> bool {
        let Some((op, body)) = split_request(frame) else { return false };
        let Some(op) = self.internal_op(slot, op, body) else { return false };

        let connection = &mut self.connections[slot as usize];
        let wait_ms = self.flow.take_tokens(now.mono_ms, tree, connection.client(slot), op, body);
        connection.stats.delayed_ms += wait_ms;
        wait_ms > 0
    }
}

/// Returns the operation and the body of a request.
fn split_request(frame: &[u8]) -> Option<(OpCode, &[u8])> {
    let mut r = Reader::new(frame);
    let header = RequestHeader::read(&mut r).ok()?;
    Some((OpCode(header.kind), r.rest()))
}
