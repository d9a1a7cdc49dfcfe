//! Connects a reactor's sockets with [flow control](crate::limits::flow): the reactor reports the progress
//! of its output, and executes the actions of each review.

use super::{ConnectionOutputs, Front};
use crate::limits::flow::{Action, Eviction, OutputAccount, SendAttempt};
use crate::wire::java_address::JavaAddress;
use crate::wire::request::Now;
use log::warn;

impl Front {
    /// Reports a reactor's memory to the budget, and adopts the pressure of the whole server.
    #[inline]
    pub fn sync_budget(&mut self, account: &mut OutputAccount) {
        account.report();
        self.flow.refresh_pressure();
    }

    /// Records an attempt to send. [`Front::record_unsent_output`] follows if output is left.
    #[inline]
    pub fn record_send_attempt(&mut self, now: Now, slot: u32, attempt: SendAttempt) {
        self.connections[slot as usize].stats.sent_bytes += attempt.sent_bytes as u64;
        if self.flow.record_send_attempt(self.sending_ms(now), slot, attempt) {
            self.presume_alive(now, slot);
        }
    }

    /// Records output that could not be sent yet, and whether the socket refuses it.
    pub fn record_unsent_output(&mut self, now: Now, slot: u32, bytes: usize, is_blocked: bool) {
        self.flow.record_unsent_output(self.sending_ms(now), slot, bytes, is_blocked);
    }

    /// Returns the time of a send. `now` is the start of the event loop iteration, and the time
    /// spent on long replies since then must not count as a pause of the client.
    #[inline]
    fn sending_ms(&self, now: Now) -> u64 {
        now.mono_ms.max(self.time_slice.now_ms())
    }

    /// Checks the connections that are paused or have unsent output. Call this at
    /// [`FlowControl::next_review_ms`](crate::limits::flow::FlowControl::next_review_ms), and then execute
    /// each action from [`Front::poll_action`]. After closing a connection, call
    /// [`Front::sync_budget`], so that no more are closed once enough memory is free.
    pub fn review(&mut self, now: Now, outputs: &mut impl ConnectionOutputs) {
        let timeout_ms = |slot: u32| self.connections[slot as usize].client(slot).timeout_ms;
        self.flow.review(now.mono_ms, timeout_ms, |slot| outputs.retained(slot));
    }

    /// Returns the next action of the last review.
    pub fn poll_action(&mut self, now: Now) -> Option<(u32, Action)> {
        let (slot, action) = self.flow.poll_action()?;
        if let Action::Close(reason) = action {
            self.log_eviction(now, slot, reason);
            if reason == Eviction::Unverifiable {
                // `disconnect-before-expiry`: the client may be alive, so its session gets a full
                // timeout from now in which to reconnect.
                self.presume_alive(now, slot);
            }
        }
        Some((slot, action))
    }

    fn log_eviction(&mut self, now: Now, slot: u32, reason: Eviction) {
        let Some(suppressed) = self.log_limiters.eviction.pass(now.mono_ms) else { return };
        let connection = &self.connections[slot as usize];
        let session = connection.session;
        let peer = JavaAddress(connection.peer);

        let (cause, remedy) = match reason {
            Eviction::Stalled => (
                "the client is not reading, and pending output exceeds",
                "Check why the client stalls",
            ),
            Eviction::Lagging => (
                "the client is not keeping up, and pending output exceeds twice",
                "Make it read faster or watch less",
            ),
            Eviction::Ceiling => {
                ("pending output exceeds three times", "Make the clients read faster")
            }
            Eviction::ReaderCeiling | Eviction::NoMemory => {
                return warn!(
                    "Closing the connection of session {session} from {peer} with {} unsent bytes: \
                     pending output exceeds the ceiling of {} bytes, which follows the memory \
                     limit. The session stays valid. Make the clients read less at a time, or give \
                     the server more memory{suppressed}",
                    self.flow.unsent_bytes(slot),
                    self.options.limits.unsent.reader_ceiling_bytes()
                );
            }
            Eviction::Unverifiable => {
                return warn!(
                    "Closing the connection of session {session} from {peer}: {} rate-limited \
                     requests are queued, and no ping could be read for a whole session timeout. \
                     The session stays valid. Make the client send fewer requests at a time, or \
                     raise the rate limit{suppressed}",
                    self.flow.queued(slot)
                );
            }
        };

        warn!(
            "Closing the connection of session {session} from {peer} with {} unsent bytes: {cause} \
             the server-wide limit of {} bytes. The session stays valid. {remedy}, or raise \
             oxkeeper.maxUnsentBytes{suppressed}",
            self.flow.unsent_bytes(slot),
            self.options.limits.unsent.max_bytes()
        );
    }
}
