//! Low-level utilities for all server modules: clocks, lock helpers, pause detection and thread
//! management.

pub(crate) mod clock;
pub(crate) mod lock_profile;
pub(crate) mod locks;
pub(crate) mod pause_detector;
pub(crate) mod thread_group;
