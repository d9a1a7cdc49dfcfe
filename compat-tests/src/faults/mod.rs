//! The fault matrix: what Curator clients notice of a fault, on ZooKeeper and on Oxkeeper.
//! `docs/internals/fault-matrix.md` explains the method, and `bin/faults.rs` is the command.

pub mod check;
pub mod comparison;
pub mod known_worse;
pub mod measures;
mod permutation;
pub mod reference;
pub mod report;
pub mod results;
pub mod run;
pub mod sample;
pub mod scenarios;
mod testbed;
pub mod topology;
mod wan;
