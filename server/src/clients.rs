//! Client networking, the counterpart of ZooKeeper's `ServerCnxnFactory`.
//!
//! Each [`reactor`] is an event loop that owns a share of the connections. Slow work runs in thread
//! pools ([`handshakes`], [`sasl_pool`]), which return their results as [`tasks`].

pub(crate) mod client_port;
pub(crate) mod connection;
pub(crate) mod deadlines;
mod fd_reserve;
pub(crate) mod handshakes;
pub(crate) mod limit_metrics;
pub(crate) mod line_ports;
pub(crate) mod rate_limits;
pub(crate) mod reactor;
pub(crate) mod revocation;
pub(crate) mod sasl_pool;
pub(crate) mod tasks;
