//! The election port. Its connections ([`links`]) carry votes, heartbeats and [`rpc`] frames, and
//! have a thread of their own.

pub(crate) mod claims;
pub mod links;
pub mod rpc;
pub(super) mod thread;
