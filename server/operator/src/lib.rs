//! The administrative interfaces: four-letter commands, the AdminServer, the web console, metrics
//! and health checks. They collect `views` of the running server, which `oxkeeper-monitor`
//! formats.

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
