//! Heuristics for a leader that has fallen silent: when to replace it, and how long clients wait.
//!
//! A wrong decision here costs an election or a disconnect. Committed data is protected by the
//! epochs, and sessions by the [lease](crate::lease).

pub(crate) mod failure_detection;
pub(crate) mod fsyncs;
pub(crate) mod isolation;
pub(crate) mod pauses;
