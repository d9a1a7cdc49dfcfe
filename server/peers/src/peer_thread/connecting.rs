//! Opens the quorum connections: those that this server dials as a learner, and those that it
//! accepts as a leader or observer master.

use super::{MAX_UNIDENTIFIED, Peers};
use crate::handshake::stages::{Established, HandshakeFailure, Preamble};
use crate::handshake::threads::FinishedHandshake;
use crate::quorum::link::Link;
use crate::socket::connection::Connection;
use crate::socket::dial::{DialEvent, OutboundConnection};
use crate::socket::listen::ListenEvent;
use log::{debug, info, warn};
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_net::DescriptorHeadroom;
use oxkeeper_replica::core::Input;
use oxkeeper_zab::LinkId;

/// The limit on connections to the quorum port, from learners or from anything else.
const MAX_LINKS: usize = 1024;

impl Peers {
    /// Advances the dials, listeners and handshakes, and adds the links that are open.
    pub(super) fn open_connections(&mut self, now_ms: u64) {
        self.dialer.tick(self.poll.registry(), now_ms, |_| true);
        self.handle_dial_events(now_ms);

        self.listeners.tick(self.poll.registry(), now_ms);
        self.log_listen_events();
        for (connection, headroom) in self.listeners.accept(self.poll.registry(), now_ms) {
            self.on_accepted(connection, headroom, now_ms);
        }

        self.finish_handshakes(now_ms);
    }

    fn handle_dial_events(&mut self, now_ms: u64) {
        for event in self.dialer.take_events() {
            match event {
                DialEvent::Connected(dialled) => self.on_connected(dialled, now_ms),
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
    }

    fn on_connected(&mut self, dialled: OutboundConnection<LinkId>, now_ms: u64) {
        match self.handshakes.as_mut().filter(|it| it.needs_outbound_handshake()) {
            Some(handshakes) => {
                // Tell the core that the TCP connection is up, although the link opens only after
                // its handshake.
                self.inputs.push(Input::Progress { link: dialled.to });
                handshakes.dial(self.poll.registry(), dialled, Preamble::default(), now_ms);
            }
            None => self.add_link(dialled.to, dialled.connection),
        }
    }

    fn log_listen_events(&mut self) {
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
    }

    fn on_accepted(&mut self, connection: Connection, headroom: DescriptorHeadroom, now_ms: u64) {
        static TOO_MANY: SharedLogLimiter = SharedLogLimiter::new();
        self.max_unidentified = headroom.max_unidentified(MAX_UNIDENTIFIED);

        // When descriptors are scarce, lower the limit, so that connections cannot take the
        // descriptors that the data files need. Two links per member stay allowed, because a
        // member's previous link may still be open when it reconnects. Unidentified links have
        // their own limit, and do not count.
        let reserved = 2 * self.ensemble.config.members.len() + self.readers.unidentified().len();
        let max = if headroom.is_exhausted() { reserved } else { MAX_LINKS };
        if self.readers.len() >= max {
            if let Some(suppressed) = TOO_MANY.allow() {
                warn!(
                    "Too many learner connections; refused {} (limit {max}). Raise the open file \
                     limit if it is low, or let observers connect to followers with \
                     observerMasterPort{suppressed}",
                    connection.address
                );
            }
            return connection.close(self.poll.registry());
        }

        match &mut self.handshakes {
            Some(handshakes) => {
                handshakes.accept(self.poll.registry(), connection, headroom, now_ms)
            }
            None => {
                let id = self.new_link();
                self.add_link(id, connection);
            }
        }
    }

    /// Makes room for the next learner's link, and returns its id.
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
                    self.readers.feed(self.poll.registry(), id, &received, &mut self.inputs);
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
