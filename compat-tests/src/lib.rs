//! The black box: runs the same behaviour tests against Apache ZooKeeper and Oxkeeper.
//!
//! The reference is a running Apache ZooKeeper 3.9.6; no recorded transcript is used. A test sends
//! both servers the same raw bytes (`wire`, `connection`), renders the replies as a transcript
//! (`script_runner`), masks the values listed in `mask`, and compares. `scripts` has the
//! hand-written cases, `random` the generated ones, `directory` the data directories. Tests that
//! check single replies use `client`.
//!
//! Ensembles mix ZooKeeper and Oxkeeper: `ensemble` starts, stops and replaces members,
//! `recorded_load` runs a load and records every reply, `consistency` checks the recorded history
//! with `porcupine`, and `network` cuts links between members.

#![forbid(unsafe_code)]

pub mod assertions;
pub mod background;
pub mod c_library;
mod cases;
pub mod client;
pub mod client_security;
pub mod connection;
pub mod consistency;
pub mod directory;
pub mod drills;
pub mod ensemble;
pub mod faults;
pub mod four_letter;
pub mod guide;
pub mod hadoop_guide;
pub mod http;
pub mod interrupted_election;
pub mod jdk;
pub mod kdc;
pub mod load;
pub mod mask;
pub mod network;
pub mod once_map;
pub mod paths;
pub mod porcupine;
pub mod quorum_security;
pub mod random;
pub mod recorded_load;
pub mod released;
pub mod reload;
pub mod script_runner;
pub mod scripts;
mod shared_classes;
pub mod small_disk;
pub mod strace;
pub mod subject;
pub mod tools;
pub mod waits;
mod waking_main;
pub mod wire;
pub mod writer;
