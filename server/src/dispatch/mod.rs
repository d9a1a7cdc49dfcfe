//! The core and the tree behind their locks, and the routes from them to the threads.
//!
//! [`dispatcher::Dispatcher`] is what all threads share. It reaches the transaction writer through
//! a queue ([`log_work`]) and the reactors through their handles ([`reactor_handle`]), so it knows
//! neither of them.

pub mod dispatcher;
pub mod ensemble_metrics;
pub mod hand_over;
pub mod health_notes;
pub mod hearing;
pub mod log_lag;
pub mod log_work;
pub mod reactor_handle;
mod recording;
pub mod services;
pub mod status;
