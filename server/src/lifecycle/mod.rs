//! From the start of the process to its end: opening the files and ports, starting the threads,
//! signals, and the stop.

mod listeners;
mod maintenance;
mod server;
mod signals;
mod thread_dump;
mod threads;
mod trimming;

pub use server::serve;
pub use thread_dump::answer_sigquit;
