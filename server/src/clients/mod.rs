//! Client networking, the counterpart of ZooKeeper's `ServerCnxnFactory`.
//!
//! Each [`reactor`] is an event loop that owns a share of the connections. Slow work runs in thread
//! pools ([`handshakes`], [`logins`]), which return their results as [`tasks`].

pub mod client_port;
pub mod connection;
pub mod deadlines;
pub mod handshakes;
pub mod limit_metrics;
pub mod logins;
pub mod rate_limits;
pub mod reactor;
mod reserve;
pub mod tasks;
