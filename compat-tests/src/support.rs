//! Small helpers that know nothing about ZooKeeper.

mod cases;
pub mod jdk;
pub mod once_map;
pub mod paths;
pub mod released;
