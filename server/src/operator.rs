//! The administrative interfaces: four-letter commands, the AdminServer, the web console, metrics
//! and health checks. They collect [`views`] of the running server, which `oxkeeper-monitor`
//! formats.

pub(crate) mod admin;
mod certificates;
pub(crate) mod client_admin;
pub(crate) mod four_letter;
pub(crate) mod health;
mod https;
pub(crate) mod limits;
mod loopback;
pub(crate) mod membership;
pub(crate) mod metrics_server;
pub(crate) mod peer_checks;
pub(crate) mod ports;
mod refusal;
mod session_protection;
mod slices;
mod views;
