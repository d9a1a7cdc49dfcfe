//! Monitoring: metrics, health checks, logging, four-letter commands, the AdminServer and systemd
//! notifications.
//!
//! The server collects plain views of its state, and this crate renders them. It uses none of the
//! server's threads or locks, so every response can be tested without a server.

#![forbid(unsafe_code)]

pub mod admin;
pub mod audit;
pub mod clients;
pub mod four_letter;
pub mod health;
pub mod json;
pub mod log_limiter;
pub mod logging;
pub mod metrics;
pub mod service_manager;
pub mod version;
