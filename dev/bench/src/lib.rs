//! The load generator, and the comparison of servers.
//!
//! | modules | purpose |
//! |---|---|
//! | [`pool`], [`load_threads`], [`source`] | generate load |
//! | [`server`], [`java`], [`ensemble`], `dataset` | start and fill servers, and read their resource use |
//! | [`echo`], [`machine_pauses`], `disk_stalls` | show the machine's limits |
//! | `small_requests`, `shapes` | measure throughput, latency and CPU time under load |
//! | [`counts`], [`elections`], `features`, `growth`, `restarts`, `slow_disk` | the other benchmarks |
//! | `page` | measures the figures of the manual, or compares two builds |
//! | [`metric`], [`report`] | collect, save and render all results |
//!
//! Frames are encoded before the measurement starts: the generator must be much cheaper than any
//! server, and each report states its cost.

#![forbid(unsafe_code)]

pub mod command;
pub mod counts;
mod dataset;
mod disk_stalls;
pub mod echo;
pub mod elections;
pub mod endpoint;
pub mod ensemble;
mod features;
pub mod frame;
mod growth;
pub mod java;
pub mod latency;
pub mod load_threads;
pub mod machine_pauses;
pub mod metric;
pub mod pacing;
mod page;
pub mod pool;
pub mod report;
mod restarts;
pub mod server;
mod shapes;
mod slow_disk;
mod small_requests;
pub mod source;
