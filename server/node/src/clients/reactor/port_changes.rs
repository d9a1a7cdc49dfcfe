//! Moves and closes the client ports as [`crate::clients::line_ports`] requests.

use super::{LISTEN, LISTEN_SECURE, Reactor};
use crate::clients::client_port::ClientPort;
use crate::clients::tasks::{PortChange, PortKind, ReactorTask};
use log::warn;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::wire::request::Now;

impl Reactor {
    pub(super) fn change_port(&mut self, now: Now, change: PortChange) {
        let services = self.services.clone();
        match change {
            PortChange::Move(kind, address) => {
                if let Some(port) = self.port_mut(kind) {
                    port.schedule_rebind(address, now.mono_ms);
                }
            }
            PortChange::Fail(failure) => {
                if let Some(port) = &mut self.ports.secure {
                    port.cancel_rebind();
                }
                services.secure_port.set_failure(Some(failure));
            }
            PortChange::Close(kind) => {
                if let Some(port) = self.port_mut(kind) {
                    port.close(&services);
                }

                // Tell every reactor to close its connections from this port. New connections were
                // passed to the reactors through the same queues, so the task arrives after all of
                // them and misses none.
                for queue in self.queues.iter() {
                    if queue.push(ReactorTask::Disconnect(kind)).is_err() {
                        warn!("Clients of the closed port stay: their I/O thread is overloaded");
                    }
                }
            }
        }
    }

    pub(super) fn rebind_ports(&mut self, now: Now) {
        let ports = [(&mut self.ports.plain, LISTEN), (&mut self.ports.secure, LISTEN_SECURE)];
        for (port, token) in ports {
            if let Some(port) = port {
                port.rebind_if_due(&self.registry, token, &self.services, now.mono_ms);
            }
        }
    }

    /// Closes the connections of a port after their pending output, which may include the response
    /// to the `reconfig` that removed it.
    pub(super) fn disconnect_clients(&mut self, front: &Front, kind: PortKind) {
        for info in front.connections() {
            if info.uses_secure_port == (kind == PortKind::Secure)
                && let Some(connection) = &mut self.connections[info.slot as usize]
                && connection.phase.reads_requests()
            {
                connection.phase = connection.phase.closing_phase();
                self.outputs.mark_dirty(info.slot);
            }
        }
    }

    fn port_mut(&mut self, kind: PortKind) -> Option<&mut ClientPort> {
        match kind {
            PortKind::Plain => self.ports.plain.as_mut(),
            PortKind::Secure => self.ports.secure.as_mut(),
        }
    }
}
