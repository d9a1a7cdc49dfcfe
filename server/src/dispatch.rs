//! The state that all server threads share, and the routing of work between them.
//!
//! [`dispatcher::Dispatcher`] owns the replication state machine (the core) and the data tree. It
//! reaches the transaction log writer through a queue ([`log_work`]) and the client I/O threads
//! through handles ([`reactor_handle`]), so it depends on neither module.

pub(crate) mod dispatcher;
pub(crate) mod leadership_transfer;
pub(crate) mod log_lag;
pub(crate) mod log_work;
pub(crate) mod reactor_handle;
pub(crate) mod secure_port;
pub(crate) mod services;
pub(crate) mod status;
pub(crate) mod watermarks;
