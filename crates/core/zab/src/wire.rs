//! The messages between servers, on the election port and on the quorum port.

pub(crate) mod blocks;
pub(crate) mod digest_poll;
pub(crate) mod heartbeat;
pub(crate) mod notification;
pub mod packet;
pub(crate) mod packet_queue;
pub(crate) mod session_key;
pub(crate) mod vote;
