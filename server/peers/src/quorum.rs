//! The quorum port. A [`link`] connects a learner with its leader or observer master.
//!
//! Most packets are sent by the thread that produced them ([`links`]). Only the peer thread reads
//! (`readers`).

pub mod link;
pub mod links;
mod packet_buffer;
mod progress;
pub(super) mod readers;
pub(crate) mod traffic;
