//! The state that all server threads share, and the routing of work between them.
//!
//! [`dispatcher::Dispatcher`] owns the replication state machine (the core) and the data tree. It
//! reaches the transaction log writer through a queue ([`log_work`]) and the client I/O threads
//! through handles ([`reactor_handle`]), so it depends on neither module.

pub mod dispatcher;
pub mod leadership_transfer;
pub mod log_lag;
pub mod log_work;
pub mod reactor_handle;
pub mod secure_port;
pub mod services;
pub mod status;
pub(crate) mod watermarks;
