//! The AdminServer: what is served over HTTP, and how.
//!
//! - `http`: connections, limits, deadlines.
//! - `commands`: which commands there are, and what each prints of a view.
//! - `page`: the console's page.
//!
//! The server's `operator::admin` runs the thread and gathers the views.

pub mod commands;
pub mod http;
pub mod page;
