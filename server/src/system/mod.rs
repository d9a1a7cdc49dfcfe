//! What every part of the server needs from the process and the system: clocks, locks, threads
//! and failures.

pub mod clock;
pub mod failure;
pub mod holds;
pub mod locks;
pub mod pulse;
pub mod thread_group;
