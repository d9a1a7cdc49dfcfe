//! Client networking, the counterpart of ZooKeeper's `ServerCnxnFactory`.
//!
//! Each [`reactor`] is an event loop that owns a share of the connections. Slow work runs in thread
//! pools ([`handshakes`], [`sasl_pool`]), which return their results as [`tasks`].

pub mod client_port;
pub mod connection;
pub(crate) mod deadlines;
mod fd_reserve;
pub mod handshakes;
pub mod limit_metrics;
pub mod line_ports;
pub mod rate_limits;
pub mod reactor;
pub mod revocation;
pub mod sasl_pool;
pub mod tasks;
