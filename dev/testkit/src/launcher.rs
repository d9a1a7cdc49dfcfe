//! Starts and controls server processes, ZooKeeper's or Oxkeeper's, for tests, benchmarks and
//! `xtask`.
//!
//! [`Server`] and [`Ensemble`] choose ports and write the files; the caller supplies the command.
//! Callers with their own addresses or directory layout use [`write_config`] and [`Process`].

mod config;
mod probe;
mod process;
mod server;

pub use config::{LOOPBACK_ONLY, MemberPorts, parse_settings, write_config, write_myid};
pub use probe::{Mode, applied_zxid, find_leader, four_letter, four_letter_within, mode, serves};
pub use process::{Process, log_tail};
pub use rustix::process::Signal;
pub use server::{Ensemble, Server};
