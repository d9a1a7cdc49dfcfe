//! The TCP timers of an open election connection. If an option cannot be set, the connection only
//! recovers later, so errors are ignored.

use crate::timers::{KEEP_ALIVE_INTERVAL, RETRANSMIT_MARGIN, RETRANSMIT_ROUND_TRIPS};
use oxkeeper_kernel::sockets::round_trip_time;
use oxkeeper_net::Stream;
use std::time::Duration;

#[derive(Clone, Copy)]
pub(super) struct TcpTimers {
    /// `oxkeeper.leaderSilenceMs`; zero without heartbeats.
    pub heartbeat_timeout: Duration,
}

/// The `TCP_USER_TIMEOUT` that was last set on a socket, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct UserTimeout(u128);

impl TcpTimers {
    pub(super) fn start(self, socket: &Stream) {
        let _ = socket.set_keep_alive(KEEP_ALIVE_INTERVAL);
        self.update(socket, &mut UserTimeout::default());
    }

    /// Sets `TCP_USER_TIMEOUT`, the time after which unacknowledged data breaks the connection, to
    /// the heartbeat timeout plus a margin that grows with the current round trip.
    ///
    /// TCP doubles its retransmission interval, so a connection recovers only after up to twice the
    /// length of an outage, and never if a firewall has dropped its state. A new connection is
    /// faster. A fixed limit would break every connection on a path that is slower than the limit.
    pub(super) fn update(self, socket: &Stream, current: &mut UserTimeout) {
        if self.heartbeat_timeout.is_zero() {
            return;
        }

        let network_time = RETRANSMIT_ROUND_TRIPS * round_trip_time(socket).unwrap_or_default();
        let timeout = self.heartbeat_timeout + RETRANSMIT_MARGIN + network_time;
        if current.0 != timeout.as_millis() && socket.set_user_timeout(timeout).is_ok() {
            current.0 = timeout.as_millis();
        }
    }
}
