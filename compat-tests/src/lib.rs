//! The black box: runs the same behaviour tests against Apache ZooKeeper and Oxkeeper.
//!
//! The reference is a running Apache ZooKeeper 3.9.6; no recorded transcript is used.
//!
//! Each module uses only those above it in this list, which a test enforces:
//!
//! - [`support`]: paths, the JDK, earlier releases and parameterised tests.
//! - [`clients`]: an independent codec, connections, HTTP and programs for the C library.
//! - [`servers`]: single servers, mixed ensembles, their security and their tools.
//! - [`environment`]: networks that can be cut, and disks that are small, slow or failing.
//! - [`loads`]: clients that keep working while a test disturbs the servers.
//! - [`checkers`]: consistency of a recorded history, and of the trees after it.
//! - [`comparisons`]: scripts, random requests and data directories that two servers treat alike.
//! - [`drills`]: what operators do, at random or by following the guides.
//! - [`measurements`]: the fault matrix, and the counts of round trips and fsyncs.

#![forbid(unsafe_code)]

pub mod checkers;
pub mod clients;
pub mod comparisons;
pub mod drills;
pub mod environment;
pub mod loads;
pub mod measurements;
pub mod servers;
pub mod support;
