//! What every part of the server needs from the process and the system: clocks, locks, threads,
//! failures, huge pages and the service manager.

pub mod clock;
pub mod failure;
pub mod huge_pages;
pub mod locks;
pub mod notify;
pub mod pulse;
pub mod thread_group;
