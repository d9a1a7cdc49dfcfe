//! Measures Oxkeeper beside ZooKeeper, for the commands in `bin`.

pub mod faults;
pub mod waits;
