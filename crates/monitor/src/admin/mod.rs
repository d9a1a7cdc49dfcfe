//! The AdminServer: what is served over HTTP, and how.
//!
//! - `http`: connections, limits, deadlines.
//! - `commands`: which commands there are, and the views that they print.
//! - `responses`: the response of each command.
//! - `page`, `metrics_page`: the console's page, and `/metrics`.
//! - `rate_limiter`: how often something expensive may be asked for.
//!
//! The server's `operator::admin` runs the thread and gathers the views.

pub mod commands;
pub mod http;
pub mod metrics_page;
pub mod page;
pub mod rate_limiter;
pub mod responses;
