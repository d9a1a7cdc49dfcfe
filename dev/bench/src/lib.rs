//! The load generator, and the comparison of servers.
//!
//! | modules | purpose |
//! |---|---|
//! | [`pool`], [`load_threads`], [`source`], [`hostile_sockets`] | generate load |
//! | [`server`], [`ensemble`] | start servers and read their resource use |
//! | [`echo`], [`machine_pauses`] | show the machine's limits |
//! | [`compare`], [`compare_ensembles`], [`compare_tls`] | run each [`workload`] on all servers |
//! | [`counts`], [`elections`], `growth`, `restarts`, `shapes`, `slow_disk` | the other benchmarks |
//! | `page` | measures the figures of the manual |
//! | [`report`] | collects, saves and renders all results |
//!
//! Frames are encoded before the measurement starts: the generator must be much cheaper than any
//! server, and each report states its cost.

#![forbid(unsafe_code)]

pub mod command;
pub mod compare;
pub mod compare_ensembles;
pub mod compare_tls;
pub mod counts;
pub mod echo;
pub mod elections;
pub mod endpoint;
pub mod ensemble;
pub mod frame;
mod growth;
pub mod hostile_sockets;
pub mod latency;
pub mod load_threads;
pub mod machine_pauses;
pub mod pacing;
mod page;
pub mod pool;
pub mod report;
mod restarts;
pub mod server;
mod shapes;
mod slow_disk;
pub mod source;
pub mod workload;
