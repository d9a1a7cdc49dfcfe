//! The load generator, and the comparison of servers.
//!
//! [`pool`] drives many ZooKeeper sessions from one thread, in closed or open loop; [`swarm`] opens
//! hostile sockets. [`server`] and [`ensemble`] start, measure and stop the servers, and [`echo`]
//! is a minimal server that shows the machine's limits. [`workload`] lists the workloads and the
//! expected results; [`compare`] (single servers) and [`trio`] (ensembles of three) run them on all
//! servers in turn, and [`report`] writes the results. [`counts`] counts instructions,
//! [`elections`] measures what clients notice when a leader goes, [`secured`] compares clients over
//! TLS, and [`endpoint`] is how they connect. `shapes` measures the loads of real programs and of
//! noisy clients. [`standstill`] detects pauses of the machine. `page` measures the figures of the
//! manual.
//!
//! Frames are encoded before the measurement starts: the generator must be much cheaper than any
//! server, and each report states its cost.

#![forbid(unsafe_code)]

pub mod command;
pub mod compare;
pub mod counts;
pub mod crew;
pub mod echo;
pub mod elections;
pub mod endpoint;
pub mod ensemble;
mod etcd;
pub mod frame;
mod growth;
pub mod latency;
pub mod pacing;
mod page;
pub mod pool;
pub mod report;
pub mod secured;
pub mod server;
mod shapes;
mod slow_disk;
pub mod source;
pub mod standstill;
pub mod swarm;
pub mod trio;
pub mod workload;
