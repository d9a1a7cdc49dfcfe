//! The AdminServer's HTTP transport and response rendering.
//!
//! - `http`: connections, limits and timeouts.
//! - `commands`: the list of commands and the data that they print.
//! - `access`: who may use each command and route.
//! - `responses`: the JSON response of each command.
//! - `page`, `bundle`, `metrics_page`: the web console and `/metrics`.
//! - `rate_limiter`: limits expensive requests.
//!
//! The server crate runs the thread and collects the data.

pub mod access;
mod bundle;
pub mod commands;
pub mod http;
pub mod metrics_page;
pub mod page;
pub mod rate_limiter;
pub mod responses;
