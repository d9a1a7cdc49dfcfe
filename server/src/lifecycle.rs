//! The life cycle of the server process: startup, periodic maintenance, signal handling, reloads
//! and graceful shutdown.

mod free_memory;
mod listeners;
mod maintenance;
mod operator_ports;
pub(crate) mod reload;
mod server;
mod signals;
pub(crate) mod stop_notice;
mod thread_dump;
mod threads;
mod trimming;

pub(crate) use server::{dry_run, serve};
