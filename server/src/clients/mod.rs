//! The threads that serve clients.
//!
//! A [`reactor`] owns its connections. Work that takes long goes to other threads ([`handshakes`],
//! [`logins`]), which hand their results back as [`tasks`].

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
