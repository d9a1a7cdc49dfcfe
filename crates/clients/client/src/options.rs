//! The settings with which a [`Client`](crate::Client) is created.

use crate::{Chroot, HostPort, WatcherId};
use oxkeeper_proto::SessionId;

/// The password of a session. Servers make all of them this long.
pub type Password = [u8; 16];

/// The servers, the session and the security of a client. Start from [`Options::new`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Servers, with names or addresses.
    pub hosts: Vec<HostPort>,
    /// Prefix of all paths.
    pub chroot: Chroot,
    /// Session timeout to ask for. The server may grant another one.
    pub session_timeout_ms: i32,
    /// Session to resume, or [`SessionId::NONE`] for a new one.
    pub session: SessionId,
    /// Password of the session to resume.
    pub password: Password,
    /// Whether the client accepts a read-only server.
    pub can_be_read_only: bool,
    /// Whether servers are tried in random order, not in the order given.
    pub shuffle: bool,
    /// Seed for the order of servers and for rebalancing.
    pub seed: u64,
    /// xid of the first request: 1 in Java, the time of day in C.
    pub first_xid: i32,
    /// Length of the longest frame accepted from a server. A longer one ends the connection.
    pub max_frame_bytes: usize,
    /// Minimum time between two lookups of the hosts' names while connected. 0 looks them up with
    /// each ping, a negative number never.
    pub resolution_delay_ms: i64,
    /// A watcher that always receives session events. All registered watchers receive them too.
    pub default_watcher: WatcherId,
    /// Whether to use TLS. [`crate::Output::StartTls`] then comes before the handshake.
    pub tls: bool,
    /// Whether to authenticate with SASL. [`crate::Output::SaslStart`] then comes after the
    /// handshake.
    pub sasl: bool,
}

impl Options {
    /// Options for a new session with a read-write server, with servers in random order.
    pub fn new(hosts: Vec<HostPort>, chroot: Chroot, session_timeout_ms: i32, seed: u64) -> Self {
        Self {
            hosts,
            chroot,
            session_timeout_ms,
            session: SessionId::NONE,
            password: [0; 16],
            can_be_read_only: false,
            shuffle: true,
            seed,
            first_xid: 1,
            max_frame_bytes: 256 << 20,
            resolution_delay_ms: 0,
            default_watcher: WatcherId(0),
            tls: false,
            sasl: false,
        }
    }
}
