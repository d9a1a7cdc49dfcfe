//! The administrative interfaces: four-letter commands, the AdminServer, the web console, metrics
//! and health checks. They collect `views` of the running server, which `oxkeeper-monitor`
//! formats. No request of a ZooKeeper client passes through this crate.
//!
//! | module | content |
//! |---|---|
//! | [`four_letter`] | the four-letter commands |
//! | [`admin`], [`metrics_server`] | the AdminServer with the console, and `/metrics` |
//! | [`client_admin`] | admin RPC: questions about the clients of all members |
//! | [`health`], [`limits`], [`peer_checks`] | the facts for the health checks |
//! | [`membership`] | joins and leaves the voters under `oxkeeper.autoReconfig` |
//! | [`ports`] | the listening sockets |

#![forbid(unsafe_code)]

pub mod admin;
mod certificates;
pub mod client_admin;
pub mod four_letter;
pub mod health;
mod https;
pub mod limits;
mod loopback;
pub mod membership;
pub mod metrics_server;
pub mod peer_checks;
pub mod ports;
mod refusal;
mod session_protection;
mod slices;
mod views;
