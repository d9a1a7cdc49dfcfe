//! Opens the quorum connections: those that this server dials as a learner, and those that it
//! accepts as a leader or observer master.

use super::{MAX_UNIDENTIFIED, Peers};
use crate::peers::handshake::stages::{Established, HandshakeFailure, Preamble};
use crate::peers::handshake::threads::FinishedHandshake;
use crate::peers::quorum::link::Link;
use crate::peers::socket::connection::Connection;
use crate::peers::socket::dial::DialEvent;
use crate::peers::socket::listen::ListenEvent;
use log::{debug, info, warn};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_replica::core::Input;
use oxkeeper_zab::LinkId;

/// Bound on connected learners, and on other programs that have connected to the quorum port.
const MAX_LINKS: usize = 1024;

impl Peers {
    /// Dials leaders and accepts learners.
    pub(super) fn connect_learners(&mut self, now_ms: u64) {
        self.dialer.tick(self.poll.registry(), now_ms);
        for event in self.dialer.take_events() {
            match event {
                DialEvent::Connected(dialled) => match self
                    .handshakes
                    .as_mut()
                    .filter(|handshakes| handshakes.needs_outbound_handshake())
                {
                    Some(handshakes) => {
                        self.inputs.push(Input::Progress { link: dialled.to });
                        handshakes.dial(self.poll.registry(), dialled, Preamble::default(), now_ms)
                    }
                    None => self.add_link(dialled.to, dialled.connection),
                },
                DialEvent::AddressFailed { address, reason, .. } => {
                    warn!(
                        "Unexpected exception, when connecting to the leader at {address}: \
                         {reason}"
                    );
                }
                DialEvent::NotResolved { error, .. } => {
                    warn!("Cannot resolve the leader's address: {error}")
                }
                DialEvent::Unreachable { to } => self.inputs.push(Input::LinkDown { link: to }),
            }
        }
        self.listeners.tick(self.poll.registry(), now_ms);
        for event in self.listeners.take_events() {
            match event {
                ListenEvent::Bound { bound_to, .. } => {
                    info!("Listening for learners on {bound_to}")
                }
                ListenEvent::Failed { address, error } => {
                    warn!("Couldn't bind to the learner port {address}: {error}")
                }
            }
        }
        for (connection, supply) in self.listeners.accept(self.poll.registry(), now_ms) {
            static TOO_MANY: SharedLogLimiter = SharedLogLimiter::new();
            self.max_unidentified = supply.max_unidentified(MAX_UNIDENTIFIED);
            // Links that claim to be learners could otherwise take the descriptors for files. The
            // configured members always have room, each also while its last link is still open.
            let of_members =
                2 * self.ensemble.config.members.len() + self.readers.unidentified().len();
            let max = if supply.is_exhausted() { of_members } else { MAX_LINKS };
            if self.readers.len() >= max {
                if let Some(suppressed) = TOO_MANY.allow() {
                    warn!(
                        "Too many learner connections; refused {} (limit {max}). Raise the open \
                         file limit if it is low, or let observers connect to followers with \
                         observerMasterPort{suppressed}",
                        connection.address
                    );
                }
                connection.close(self.poll.registry());
                continue;
            }
            match &mut self.handshakes {
                Some(handshakes) => {
                    handshakes.accept(self.poll.registry(), connection, supply, now_ms)
                }
                None => {
                    let id = self.new_link();
                    self.add_link(id, connection);
                }
            }
        }
        self.finish_handshakes(now_ms);
    }

    /// Makes room for the next learner's link, and returns its number.
    fn new_link(&mut self) -> LinkId {
        self.readers.limit_unidentified(
            self.poll.registry(),
            self.max_unidentified,
            &mut self.inputs,
        );
        let id = LinkId(self.next_link);
        self.next_link += 1;
        id
    }

    fn finish_handshakes(&mut self, now_ms: u64) {
        let Some(handshakes) = &mut self.handshakes else { return };
        for FinishedHandshake { dialled, address, outcome } in
            handshakes.take_finished(self.poll.registry(), now_ms)
        {
            match (outcome, dialled) {
                (Ok(Established { connection, received, .. }), _) => {
                    let id = dialled.unwrap_or_else(|| self.new_link());
                    self.add_link(id, connection);
                    self.readers.take(self.poll.registry(), id, &received, &mut self.inputs);
                }
                (Err(HandshakeFailure { reason, .. }), Some(id)) => {
                    warn!(
                        "Unexpected exception, when connecting to the leader at {address}: \
                         {reason}"
                    );
                    self.inputs.push(Input::LinkDown { link: id });
                }
                (Err(HandshakeFailure { reason, is_silent: true, .. }), None) => {
                    debug!("Connection from {address} closed: {reason}")
                }
                (Err(HandshakeFailure { reason, .. }), None) => {
                    warn!("Refused the learner at {address}: {reason}")
                }
            }
        }
    }

    fn add_link(&mut self, id: LinkId, connection: Connection) {
        let Connection { stream, address, token } = connection;
        self.readers
            .add(Link::new(id, address, stream, self.ensemble.options.message_tracker_size), token);
        self.inputs.push(Input::LinkUp { link: id });
    }
}
