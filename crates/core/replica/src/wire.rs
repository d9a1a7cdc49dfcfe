//! What clients and a reloading process send and receive: requests, reply frames and the handoff.

pub mod clickhouse;
pub mod frame;
pub(crate) mod handoff;
pub mod java_address;
pub mod keeper_read;
pub mod request;
pub(crate) mod txn_match;
