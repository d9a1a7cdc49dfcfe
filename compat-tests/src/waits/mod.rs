//! Counts how many round trips and sequential fsyncs each operation waits for, on ZooKeeper and on
//! Oxkeeper. `docs/reference/benchmarks.md` has the method.
//!
//! `rows` lists what is measured. `requests` and `recovery` time one operation on a `testbed`,
//! `count` turns the times into waits, `verdict` compares them, and `report` prints them.

pub mod count;
mod recovery;
pub mod report;
mod requests;
pub mod rows;
pub mod testbed;
pub mod verdict;
