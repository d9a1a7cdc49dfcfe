//! Integration tests of `oxkeeper-replica`.

mod closed_sessions;
mod elections;
mod ensemble;
mod expired_replies;
mod local_sessions;
mod order;
mod reload;
mod session_ids;
mod sessions;
mod slices;
