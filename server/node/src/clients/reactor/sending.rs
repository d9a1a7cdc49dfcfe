//! The write path of a client I/O thread. Small responses are sent first. Large ones are queued and
//! sent round-robin for a bounded time per loop iteration, because the kernel can take seconds to
//! copy the responses to a thundering herd. Nothing is sent on a connection that the server's lease
//! from the leader no longer covers.
//!
//! A *turn* is one iteration of the event loop. A connection is *held* while the lease does not
//! cover it, and *blocked* while its socket accepts no more bytes.

use super::*;
use crate::clients::connection::DeadlineKind;
use oxkeeper_replica::limits::Pressure;
use oxkeeper_replica::limits::flow::{Action, SendAttempt, Sent};

/// Output of at least this size is not sent at once, but waits in the round-robin queue.
pub(super) const LONG_OUTPUT_BYTES: usize = 32 << 10;
/// The time per turn for sending new output. Queued output gets the same time again.
const SENDING_US: u64 = 3000;
/// Minimum number of connections whose small output is sent per turn, even on a slow machine.
const MIN_SENDS_PER_TURN: usize = 16;
/// The limit on the bytes that are sent on one connection before the next connection is served.
const SLICE_BYTES: usize = 1 << 20;
/// Bytes to encrypt (seal) at a time. The amount is limited because unsent ciphertext, unlike
/// plaintext, cannot be shared between connections.
const SEALED_BYTES: usize = 256 << 10;
/// Bytes to encrypt at a time under memory pressure: one TLS record.
const MIN_SEALED_BYTES: usize = 16 << 10;

impl Reactor {
    /// Sends new output, and closes the connections that were waiting for that.
    pub(super) fn send_outputs(&mut self, now: Now, front: &mut Front) {
        if front.is_lease_check_due(clock::now_ms) {
            self.drain(clock::now_from(now), front);
        }
        if self.services.is_draining() {
            self.close_drained(front);
        }

        // Write the audit log first, so that no client sees a change that is missing from it.
        self.write_audit_lines(front);

        let limit_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        while let Some(slot) = self.outputs.closes.pop() {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut() {
                connection.phase = connection.phase.closing_phase();
                if connection.is_blocked {
                    add_final_deadline(
                        &mut self.deadlines,
                        connection,
                        slot,
                        now.mono_ms,
                        limit_ms,
                    );
                }
            }
        }

        if !self.outputs.dirty.is_empty() {
            self.send_new(now, front);
        }

        while self.lingering.len() > MAX_LINGERING {
            let Some(oldest) = self.lingering.pop_front() else { break };
            if self.find(oldest).is_some() {
                self.close(front, oldest.slot);
            }
        }
    }

    #[inline(always)]
    pub(super) fn write_audit_lines(&self, front: &mut Front) {
        if let (Some(audit), Some(auditor)) = (&self.services.audit, front.audit()) {
            audit.log_changes(&auditor.lines);
            auditor.lines.clear();
        }
    }

    fn send_new(&mut self, now: Now, front: &mut Front) {
        self.stopwatch.start();
        let until_us = self.stopwatch.now_us + SENDING_US;

        // Sending may close a connection, but gives none new output.
        for at in 0..self.outputs.dirty.len() {
            let slot = self.outputs.dirty[at];
            self.outputs.slots[slot as usize].is_dirty = false;
            let Some(connection) = self.connections[slot as usize].as_deref() else { continue };

            let is_blocked = connection.is_blocked;
            let pending = self.outputs.pending_bytes(slot);
            let has_time = at < MIN_SENDS_PER_TURN || self.stopwatch.now_us < until_us;
            if front.is_held(slot) {
                self.hold_output(now, front, slot);
            } else if is_blocked {
                self.account_unsent(now, front, slot);
            } else if pending == 0 || (pending < LONG_OUTPUT_BYTES && has_time) {
                self.send_output(now, front, slot);
            } else {
                self.outputs.enqueue(slot);
                self.account_unsent(now, front, slot);
            }
        }
        self.outputs.dirty.clear();
    }

    /// Sends the output in the round-robin queue, for about [`SENDING_US`] at most.
    #[inline(never)]
    pub(super) fn send_queued(&mut self, now: Now, front: &mut Front) {
        self.stopwatch.start();
        let until_us = self.stopwatch.now_us + SENDING_US;

        // Stop at a lease deadline. The next turn handles it before sending anything.
        while self.stopwatch.now_us < until_us
            && !front.is_lease_check_due(|| self.stopwatch.now_us / 1000)
            && let Some(slot) = self.outputs.queue.pop_front()
        {
            self.outputs.slots[slot as usize].is_queued = false;
            if front.is_held(slot) {
                self.hold_output(now, front, slot);
            } else {
                self.send_output(now, front, slot);
                front.sync_budget(&mut self.outputs.account);
            }
        }
    }

    /// Charges a connection's remaining output to the memory budget.
    #[inline(never)]
    fn account_unsent(&mut self, now: Now, front: &mut Front, slot: u32) {
        let Some(connection) = self.connections[slot as usize].as_deref() else { return };
        let output_slot = &mut self.outputs.slots[slot as usize];
        output_slot.output.settle(connection.stream.sealed_bytes(), &mut self.outputs.account);
        front.record_unsent_output(
            now,
            slot,
            output_slot.output.pending_bytes(),
            connection.is_blocked,
        );
    }

    /// Lets the front's flow control review the connections that are paused or have unsent output,
    /// and executes its decisions: keep the session alive, try to send again, or close the
    /// connection.
    #[inline(never)]
    pub(super) fn review(&mut self, now: Now, front: &mut Front) {
        front.sync_budget(&mut self.outputs.account);
        front.review(now, &mut self.outputs);

        while let Some((slot, action)) = front.poll_action(now) {
            let Some(connection) = self.connections[slot as usize].as_deref_mut() else { continue };
            match action {
                Action::KeepAlive => {
                    if may_have_pings(now, front, slot, connection) {
                        front.presume_alive(now, slot);
                    }
                }
                Action::Retry => self.outputs.enqueue(slot),
                Action::Close(_) => {
                    self.recorder.add(Counter::ConnectionDropCount, 1);
                    self.close(front, slot);
                    front.sync_budget(&mut self.outputs.account);
                }
            }
        }
    }

    /// Writes a connection's output to its socket, and schedules what is left to do.
    #[inline(always)]
    fn send_output(&mut self, now: Now, front: &mut Front, slot: u32) {
        debug_assert!(!front.is_held(slot), "disconnect-before-expiry: sending without a lease");
        let Some(connection) = self.connections[slot as usize].as_deref_mut() else { return };
        let output_slot = &mut self.outputs.slots[slot as usize];
        let pending = output_slot.output.pending_bytes();
        let sealed = connection.stream.sealed_bytes();

        let max_write_bytes = match (connection.stream.is_encrypted(), front.flow().pressure()) {
            (false, _) => SLICE_BYTES,
            (true, Pressure::Low) => SEALED_BYTES,
            (true, _) => MIN_SEALED_BYTES,
        };
        if front.flow().pressure() >= Pressure::High
            && (connection.is_blocked || pending >= LONG_OUTPUT_BYTES)
            && !connection.is_kernel_buffer_unlimited
        {
            connection.is_kernel_buffer_unlimited = true;

            // Memory is scarce, and output in the kernel's buffer does not count against the
            // budget. So lift the limit on that buffer; 0 restores the system's default.
            let _ = oxkeeper_kernel::sockets::limit_unsent(&connection.stream, 0);
        }

        let account = &mut self.outputs.account;
        let sent =
            output_slot.output.send(&mut connection.stream, max_write_bytes, SLICE_BYTES, account);
        let sent_bytes = pending - output_slot.output.pending_bytes();
        let has_progressed = sent_bytes > 0 || connection.stream.sealed_bytes() < sealed;

        if has_progressed {
            // A successful send of watch events does not prove that the client is alive, because
            // the kernel of a paused client still accepts them. So such a send does not count as
            // activity, provided that this server is reading the connection and would have seen a
            // ping. The client then runs into the idle timeout. Session expiry alone is not enough,
            // since a lagging learner hears of it late.
            let is_client_silent = front.flow().has_only_events(slot, pending)
                && !connection.is_readable
                && connection.phase.reads_requests()
                && front.may_read(slot, pending)
                && !self.services.is_reading_paused();
            if !is_client_silent {
                connection.times.last_active_ms = now.mono_ms;
            } else if connection.deadline == DeadlineKind::Initial {
                add_idle_deadline(&mut self.deadlines, &self.services, front, connection, slot);
            }
        }

        if pending > 0 {
            front.add_cpu_time(slot, self.stopwatch.lap());
        }
        connection.is_blocked = matches!(sent, Ok(Sent::WouldBlock));
        front.record_send_attempt(
            now,
            slot,
            SendAttempt { offered_bytes: pending, sent_bytes, has_progressed },
        );

        let is_alive = match (sent, connection.phase) {
            (Ok(Sent::All), Phase::Responding) => {
                connection.phase = Phase::Lingering;
                connection.admission = None;
                self.lingering.push_back(connection.id(slot));
                front.hide(slot);
                self.ready.enqueue(connection, slot);
                connection.stream.shutdown_write().is_ok()
            }
            (Ok(Sent::All), phase) => phase != Phase::Closing,
            (Ok(Sent::Part), _) => {
                self.outputs.enqueue(slot);
                true
            }
            (Ok(Sent::WouldBlock), phase) => {
                if phase.is_closing() {
                    let limit_ms =
                        u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
                    add_final_deadline(
                        &mut self.deadlines,
                        connection,
                        slot,
                        now.mono_ms,
                        limit_ms,
                    );
                }
                true
            }
            (Err(error), _) => {
                if error.kind() == std::io::ErrorKind::Unsupported {
                    super::reading::report_key_update(front.session(slot), connection.peer);
                }
                false
            }
        };
        if !is_alive {
            return self.close(front, slot);
        }

        if (connection.is_readable || front.has_backlog(slot))
            && front.flow().has_room(pending - sent_bytes)
        {
            self.ready.enqueue(connection, slot);
        }
        if sent_bytes < pending {
            self.account_unsent(now, front, slot);
        }
    }

    /// Sends nothing on a connection that the member's lease does not cover. It is still read,
    /// which keeps its session alive.
    #[cold]
    fn hold_output(&mut self, now: Now, front: &mut Front, slot: u32) {
        self.account_unsent(now, front, slot);
        match self.connections[slot as usize].as_deref_mut() {
            Some(connection) if connection.phase.is_closing() => self.close(front, slot),
            Some(connection) if connection.is_readable => self.ready.enqueue(connection, slot),
            _ => {}
        }
    }
}

/// Schedules the idle timeout of a connection if it is shorter than `nio.sessionlessCnxnTimeout`.
/// The connection's initial deadline has that length, so it would notice the idle client too late.
#[cold]
fn add_idle_deadline(
    deadlines: &mut Deadlines,
    services: &Services,
    front: &Front,
    connection: &mut Connection,
    slot: u32,
) {
    connection.deadline = DeadlineKind::Idle;
    let timeout_ms = idle_timeout_ms(services, front, slot);
    if timeout_ms < u64::from(services.config.clients.sessionless_cnxn_timeout_ms) {
        deadlines.add(connection.times.last_active_ms + timeout_ms, connection.id(slot));
    }
}

/// Sets the deadline of a closing connection, once. From then on the peer must read some bytes
/// every `limit_ms`.
fn add_final_deadline(
    deadlines: &mut Deadlines,
    connection: &mut Connection,
    slot: u32,
    now_ms: u64,
    limit_ms: u64,
) {
    if connection.deadline != DeadlineKind::Final {
        connection.deadline = DeadlineKind::Final;
        connection.times.last_active_ms = now_ms;
        deadlines.add(now_ms + limit_ms, connection.id(slot));
    }
}
