//! Low-level utilities for all server modules: clocks, lock helpers, pause detection and thread
//! management.

pub mod clock;
pub mod lock_profile;
pub mod locks;
pub mod pause_detector;
pub mod thread_group;
