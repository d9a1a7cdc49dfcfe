//! How a reactor sends the output of its connections.

use super::*;

impl Reactor {
    /// Sends new output, and ends the connections that were waiting for that.
    pub(super) fn send_outputs(&mut self, now: Now, front: &mut Front) {
        if front.is_lease_due(clock::now_ms) {
            self.drain(clock::later(now), front);
        }
        if self.services.is_leaving() {
            self.dismiss_answered(front);
        }
        // First the audit log: no client learns of a change that is not in it.
        if let (Some(audit), Some(auditor)) = (&self.services.audit, &mut front.audit) {
            auditor.lines.drain(..).for_each(|line| audit.change(&line));
        }
        let limit_ms = u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms);
        while let Some(slot) = self.outputs.closes.pop() {
            if let Some(connection) = self.connections[slot as usize].as_deref_mut() {
                connection.phase = connection.phase.ended();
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
        // Sending may end a connection, but gives none new output.
        for at in 0..self.outputs.dirty.len() {
            let slot = self.outputs.dirty[at];
            self.outputs.is_dirty[slot as usize] = false;
            self.send_output(now, front, slot);
        }
        self.outputs.dirty.clear();
        while self.lingering.len() > MOST_LINGERING {
            let Some(oldest) = self.lingering.pop_front() else { break };
            if self.find(oldest).is_some() {
                self.close(front, oldest.slot);
            }
        }
    }

    fn send_output(&mut self, now: Now, front: &mut Front, slot: u32) {
        if front.is_held(slot) {
            return self.hold_output(front, slot);
        }
        let Some(connection) = self.connections[slot as usize]
            .as_deref_mut()
            .filter(|connection| !connection.is_blocked)
        else {
            return;
        };
        let buffer = &mut self.outputs.buffers[slot as usize];
        let pending = buffer.pending_bytes();
        let was_full = pending > PENDING_LIMIT_BYTES;
        let flushed = buffer.flush(&mut connection.stream);
        if buffer.pending_bytes() < pending {
            connection.times.active_ms = now.mono_ms;
            if was_full {
                // Its pings have not been read for as long.
                front.heard(now, slot);
            }
        }
        let is_alive = match (flushed, connection.phase) {
            (Ok(FlushOutcome::Done), Phase::Answer) => {
                connection.phase = Phase::Lingering;
                connection.admission = None;
                self.lingering.push_back(connection.id(slot));
                front.hide(slot);
                list(&mut self.ready, connection, slot);
                connection.stream.shutdown_write().is_ok()
            }
            (Ok(FlushOutcome::Done), phase) => phase != Phase::Closing,
            (Ok(FlushOutcome::WouldBlock), phase) => {
                connection.is_blocked = true;
                if phase.is_ending() {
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
            (Err(_), _) => false,
        };
        if !is_alive {
            self.close(front, slot);
        } else if was_full || connection.is_readable || front.has_backlog(slot) {
            list(&mut self.ready, connection, slot);
        }
    }

    /// Sends nothing on a connection that the member's lease does not cover. It is still read,
    /// which keeps its session alive.
    #[cold]
    fn hold_output(&mut self, front: &mut Front, slot: u32) {
        match self.connections[slot as usize].as_deref_mut() {
            Some(connection) if connection.phase.is_ending() => self.close(front, slot),
            Some(connection) if connection.is_readable => list(&mut self.ready, connection, slot),
            _ => {}
        }
    }
}

/// Gives an ending connection a deadline, once: from now on its peer must take some bytes within
/// each `limit_ms`.
fn add_final_deadline(
    deadlines: &mut Deadlines,
    connection: &mut Connection,
    slot: u32,
    now_ms: u64,
    limit_ms: u64,
) {
    if !std::mem::replace(&mut connection.has_final_deadline, true) {
        connection.times.active_ms = now_ms;
        deadlines.add(now_ms + limit_ms, connection.id(slot));
    }
}
