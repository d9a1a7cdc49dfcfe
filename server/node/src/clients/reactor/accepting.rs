//! Accepts client connections and registers them with a reactor's event loop. The first reactor
//! owns the listeners: it distributes plaintext connections round-robin, and passes those from the
//! secure port to the TLS handshake threads.

use super::*;

impl Reactor {
    /// Accepts new connections and distributes them among the reactors.
    pub(super) fn accept(&mut self, now: Now, front: &mut Front) {
        let is_due = self.ports.plain.as_mut().is_some_and(|port| port.is_accept_due(now.mono_ms));
        if !is_due || !self.is_accepting {
            return;
        }

        for _ in 0..ACCEPTS_PER_TURN {
            let Some(port) = &mut self.ports.plain else { return };
            let accepted = match port.accept(&self.services, &self.recorder, now.mono_ms) {
                AcceptOutcome::Connection(accepted) => accepted,
                AcceptOutcome::Refused => continue,
                AcceptOutcome::Nothing => return,
            };

            let reactor = self.next_reactor;
            self.next_reactor = (reactor + 1) % self.dispatcher.reactors.len();
            if reactor == self.index {
                self.serve(now, front, accepted);
                continue;
            }

            let peer = accepted.peer;
            if self.queues[reactor].push(ReactorTask::Serve(accepted)).is_err()
                && let Some(suppressed) = self.overload_log_limiter.pass(now.mono_ms)
            {
                warn!(
                    "Closing the new connection from {}: its client I/O thread is overloaded. Add \
                     CPUs, or set connection_throttle_tokens{suppressed}",
                    JavaAddress(peer)
                );
            }
        }

        // The limit for this turn is reached. Connections that are still in the backlog cause no
        // new poll event, so schedule another accept.
        schedule_accept(&mut self.ports.plain, now.mono_ms);
    }

    /// Accepts connections on the secure port and submits them for their TLS handshakes.
    pub(super) fn accept_secure(&mut self, now: Now) {
        let (Some(port), Some(handshakes)) = (&mut self.ports.secure, &self.workers.handshakes)
        else {
            return;
        };
        if !port.is_accept_due(now.mono_ms) || !self.is_accepting {
            return;
        }

        for _ in 0..ACCEPTS_PER_TURN {
            let outcome = port.accept(&self.services, &self.recorder, now.mono_ms);
            if !handshakes.submit_accepted(outcome, &self.recorder) {
                return;
            }
        }
        port.schedule_accept(now.mono_ms);
    }

    /// Gives a new connection a slot in the front, and installs it.
    pub(super) fn serve(&mut self, now: Now, front: &mut Front, mut accepted: Accepted) {
        let slot = front.accept(now, accepted.peer);
        if !accepted.identities.is_empty() {
            front.add_identities(slot, std::mem::take(&mut accepted.identities));
        }
        if accepted.is_on_secure_port {
            front.mark_secure_port(slot);
        }
        self.install(now, front, slot, accepted);
    }

    /// Begins to poll and to read a connection that has a slot in the front.
    pub(super) fn install(
        &mut self,
        now: Now,
        front: &mut Front,
        slot: u32,
        mut accepted: Accepted,
    ) -> Option<&mut Connection> {
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) = accepted.stream.register(&self.registry, Token(slot as usize), interest)
        {
            warn!(
                "Cannot poll the connection from {}; closing it: {error}",
                JavaAddress(accepted.peer)
            );
            front.closed(slot);
            return None;
        }

        let connection = Box::new(Connection::new(accepted, self.next_serial, now.mono_ms));
        self.next_serial += 1;

        let at = slot as usize;
        if at >= self.connections.len() {
            self.connections.resize_with(at + 1, || None);
            self.outputs.slots.resize_with(at + 1, Default::default);
            self.ready.arrivals.resize_with(at + 1, Default::default);
        }
        self.outputs.clear(slot);
        self.ready.arrivals[at] = Default::default();

        let connection = self.connections[at].insert(connection);
        self.ready.enqueue(connection, slot);
        self.deadlines.add(
            now.mono_ms + u64::from(self.services.config.clients.sessionless_cnxn_timeout_ms),
            connection.id(slot),
        );
        Some(connection)
    }
}
