//! Low-level utilities for all server modules: clocks, lock helpers, pause detection, thread
//! management and fatal errors.

pub mod clock;
pub mod failure;
pub mod holds;
pub mod locks;
pub mod pulse;
pub mod thread_group;
