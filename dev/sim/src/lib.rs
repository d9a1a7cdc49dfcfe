//! A deterministic simulator. It runs the state machines of `server` and of the client in one
//! thread, on simulated disks, networks and clocks.
//!
//! - `cluster`, `standalone`: schedule the steps and inject the faults of an ensemble or a single
//!   server.
//! - `member`, `process`: the server processes, built from `server_parts` and `reactors`.
//! - `client`: clients with a random workload. `observations` records their reads and watch events,
//!   for comparison with the reference tree in `model`.
//! - `cluster_oracle`, `oracle`: check the invariants of replication and recovery.
//! - `session_timeouts`, `lease_checker`, `read_your_writes`: check the session guarantees.
//! - `shrink`: minimises a failing run.
//!
//! Nothing here opens a socket or a file, starts a thread, or reads a clock, so the seed determines
//! the run.

#![forbid(unsafe_code)]

mod client;
mod clock;
mod cluster;
mod cluster_oracle;
mod config_files;
mod faults;
mod layout;
mod lease_checker;
mod member;
mod model;
mod mutants;
mod observations;
mod oracle;
mod overload;
mod process;
mod quorums;
mod random;
mod reactors;
mod read_your_writes;
mod server_parts;
mod session_timeouts;
mod shrink;
mod standalone;
mod torn_checksum;
mod trace;

pub use cluster::{Cluster, ClusterReport, FaultLog, ReloadCounts, Scaling, Scenario};
pub use faults::{ClusterFaults, FaultKind};
pub use model::ClickHouseCounts;
pub use random::Random;
pub use shrink::{Failure, shrink};
pub use standalone::{Faults, Report, Standalone};
