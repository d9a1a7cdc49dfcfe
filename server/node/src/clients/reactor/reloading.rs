//! The reactor's side of a reload, which replaces the server binary without disconnecting clients.
//! Before the exec, it quiesces its connections and exports their sockets and buffers. After the
//! exec, it adopts the inherited connections.

use super::*;
use crate::clients::tasks::{PendingWork, ReloadStep, TlsClients};
use oxkeeper_net::{Encrypted, ReadBuffer};
use oxkeeper_replica::reload;
use oxkeeper_replica::wire::frame::SharedPart;
use oxkeeper_tree::Tree;
use std::os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, RawFd};

/// A description of a connection's socket and phase, from which a reload decides whether to pass it
/// on.
pub struct Socket {
    pub fd: RawFd,
    pub peer: SocketAddr,
    /// When the connection was accepted, on the monotonic clock.
    pub start_ms: u64,
    /// Whether it can survive a reload: it still reads requests.
    pub survives_reload: bool,
    pub is_encrypted: bool,
    /// Whether this server has begun to close it.
    pub is_closing: bool,
}

/// An inherited connection that already has a slot in the front.
pub struct InheritedConnection {
    pub slot: u32,
    pub accepted: Accepted,
    pub start_ms: u64,
    pub unread: Vec<u8>,
    pub unsent: Vec<u8>,
    pub shared_parts: Vec<SharedPart>,
}

impl Reactor {
    /// Performs an idempotent reload step, and returns the work that is still in progress.
    pub(super) fn run_reload_step(&mut self, front: &mut Front, step: ReloadStep) -> PendingWork {
        let is_accepting = step == ReloadStep::Resume;
        if self.is_accepting != is_accepting {
            self.is_accepting = is_accepting;
            // New connections wait in the backlog during a reload, so it must not overflow.
            let backlog = self.services.config.clients.client_port_listen_backlog;
            for port in [&mut self.ports.plain, &mut self.ports.secure].into_iter().flatten() {
                port.set_backlog(if is_accepting { backlog } else { i32::MAX });
                port.schedule_accept(0);
            }
        }

        let is_quiesced = matches!(step, ReloadStep::Quiesce(_));
        if self.is_quiesced != is_quiesced {
            self.is_quiesced = is_quiesced;
            front.quiesce(is_quiesced, &mut self.outputs);
            self.resume();
        }

        let mut pending_work =
            PendingWork { requests: !front.is_quiesced(), ..PendingWork::default() };
        for (slot, connection) in (0..).zip(&mut self.connections) {
            let Some(connection) = connection else { continue };
            let (ReloadStep::StopAccepting(tls_clients) | ReloadStep::Quiesce(tls_clients)) = step
            else {
                // Input that was left unread during the reload attempt causes no new poll event.
                if connection.is_readable {
                    self.ready.enqueue(connection, slot);
                }
                continue;
            };

            let is_authenticating = front.is_authenticating(slot);
            pending_work.sasl_steps |= is_authenticating;
            pending_work.four_letter_commands |=
                matches!(connection.phase, Phase::FourLetterCommand | Phase::Responding);
            let must_close = tls_clients == TlsClients::Close && connection.stream.is_encrypted();
            if !must_close || !connection.phase.reads_requests() {
                continue;
            }

            // Close the connection when it has no outstanding or unread request; once reading has
            // stopped, only outstanding requests count.
            pending_work.tls = true;
            pending_work.tls_writes |= front.is_in_flight(slot);
            let has_unread = connection.is_readable || !connection.input.is_empty();
            // Before reading has stopped, a connection with unread input stays open, so that those
            // requests are still answered.
            if front.is_idle(slot) && !is_authenticating && (self.is_quiesced || !has_unread) {
                connection.phase = Phase::Responding;
                self.outputs.mark_dirty(slot);
            }
        }
        pending_work
    }

    /// Returns whether a connection is still read while reading is paused. A SASL exchange cannot
    /// survive a reload, so it must finish first.
    #[cold]
    pub(super) fn must_finish_sasl(&self, front: &Front, slot: u32) -> bool {
        !self.services.is_draining() && front.is_authenticating(slot)
    }

    /// Processes the front's inbox on the thread of the reload, which holds the reactor's lock.
    /// Returns false if connections must now be closed, which only the reactor's own thread does.
    pub fn process_inbox(&mut self, now: Now, front: &mut Front, tree: &Tree) -> bool {
        front.drain(now, tree, &mut self.outputs);
        self.resume();
        self.write_audit_lines(front);
        self.outputs.closes.is_empty()
    }

    /// Returns all connections, with their slots.
    pub fn sockets(&self) -> impl Iterator<Item = (u32, Socket)> {
        (0..self.connections.len() as u32).filter_map(|slot| Some((slot, self.socket(slot)?)))
    }

    pub fn socket(&self, slot: u32) -> Option<Socket> {
        // No `..`, so that the compiler flags a new field. `copy_buffers` transfers the input. The
        // other ignored fields start afresh, or belong to phases that are not preserved.
        let Connection {
            stream,
            peer,
            times,
            phase,
            input: _,
            admission: _,
            serial: _,
            is_readable: _,
            is_blocked: _,
            is_kernel_buffer_unlimited: _,
            is_closed_by_peer: _,
            is_in_ready_queue: _,
            is_heavy: _,
            deadline: _,
            unsent_response: _,
            liveness_token: _,
        } = self.connections.get(slot as usize)?.as_deref()?;

        Some(Socket {
            fd: stream.as_fd().as_raw_fd(),
            peer: *peer,
            start_ms: times.start_ms,
            survives_reload: phase.reads_requests(),
            is_encrypted: stream.is_encrypted(),
            is_closing: phase.is_closing(),
        })
    }

    pub fn descriptor(&self, slot: u32) -> Option<BorrowedFd<'_>> {
        Some(self.connections.get(slot as usize)?.as_ref()?.stream.as_fd())
    }

    /// Returns the TLS layer of a connection, if it has one.
    pub fn encryption(&self, slot: u32) -> Option<&Encrypted> {
        self.connections.get(slot as usize)?.as_ref()?.stream.encryption()
    }

    /// Returns the certificate chain of each TLS connection.
    pub fn peer_chains(&self) -> Vec<Arc<[u8]>> {
        let layers = self.connections.iter().flatten().filter_map(|it| it.stream.encryption());
        layers.map(|layer| layer.peer_chain().clone()).collect()
    }

    /// Copies the connection's unprocessed input and unsent output into the state for the new
    /// binary.
    pub fn copy_buffers(&self, slot: u32, to: &mut reload::Connection) {
        if let Some(connection) = &self.connections[slot as usize] {
            to.unread.extend_from_slice(connection.input.prefix());
            let outputs::OutputSlot { output, is_dirty: _, is_queued: _ } =
                &self.outputs.slots[slot as usize];
            (to.unsent, to.shared_parts) = output.export();
        }
    }

    /// Returns the listening sockets of the plaintext port and the secure port.
    pub fn listeners(&self) -> [Option<(RawFd, SocketAddr)>; 2] {
        [&self.ports.plain, &self.ports.secure].map(|port| {
            let listener = port.as_ref()?.listener()?;
            Some((listener.as_fd().as_raw_fd(), listener.local_address().ok()?))
        })
    }

    /// Takes over the connections of the previous binary, before the reactor runs. New ones wait in
    /// the backlog until [`ReloadStep::Resume`].
    pub fn adopt(&mut self, now: Now, front: &mut Front, connections: Vec<InheritedConnection>) {
        self.is_accepting = false;

        for InheritedConnection { slot, accepted, start_ms, unread, unsent, mut shared_parts } in
            connections
        {
            let Some(connection) = self.install(now, front, slot, accepted) else { continue };
            connection.input = ReadBuffer::with(unread);
            if front.has_session(slot) {
                connection.phase = Phase::Requests;
                // A connection without a session gets a new start time instead: its lifetime is
                // limited, and the reload must not count.
                connection.times.start_ms = start_ms;
            }
            if !unsent.is_empty() || !shared_parts.is_empty() {
                *self.outputs.out(slot) = unsent;
                self.outputs.splice(slot, &mut shared_parts);
            }
        }
    }
}
