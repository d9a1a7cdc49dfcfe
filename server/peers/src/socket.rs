//! The TCP connections between servers, whatever they carry: name resolution, connecting, listening
//! and the byte stream.

pub(super) mod connection;
pub(super) mod dial;
pub mod listen;
pub mod loopback;
pub mod names;
pub(super) mod transport;
