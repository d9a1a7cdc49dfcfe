//! The values that pass between a peer and its caller: inputs, outputs and status reports.

pub(crate) mod input;
pub(crate) mod output;
pub(crate) mod role_end;
pub(crate) mod sync_job;
pub(crate) mod views;
pub(crate) mod waiting;
