//! How the peer uses the lease heartbeats to detect a failed leader and its own isolation.

pub(super) mod failure_detection;
pub(super) mod isolation;
pub(super) mod lapse;
