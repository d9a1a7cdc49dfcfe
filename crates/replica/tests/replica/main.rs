//! Integration tests of `oxkeeper-replica`.

mod denials;
mod elections;
mod ensemble;
mod imports;
mod local_sessions;
mod order;
mod reload;
mod session_ids;
mod sessions;
mod slices;
