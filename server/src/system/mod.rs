//! Low-level utilities for all server modules: clocks, lock helpers, pause detection, thread
//! management and fatal errors.

pub mod clock;
pub mod failure;
pub mod lock_profile;
pub mod locks;
pub mod pause_detector;
pub mod thread_group;
