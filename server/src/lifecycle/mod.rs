//! From the start of the process to its end: opening the files and ports, starting the threads,
//! signals, reloads, and the stop.

mod listeners;
mod maintenance;
pub mod reload;
mod server;
mod signals;
mod thread_dump;
mod threads;
mod trimming;

pub use server::serve;
