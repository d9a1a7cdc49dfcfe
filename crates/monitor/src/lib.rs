//! What operators see of a server: metrics, health, logs, four-letter words, the AdminServer, and
//! the status of its service.
//!
//! The running server gathers plain views of its state, and this crate renders them. It knows
//! neither the server's threads nor its locks, so every answer can be tested without a server.

#![forbid(unsafe_code)]

pub mod admin;
pub mod audit;
pub mod clients;
pub mod four_letter;
pub mod health;
pub mod json;
pub mod logging;
pub mod metrics;
pub mod seldom;
pub mod service_manager;
pub mod version;
