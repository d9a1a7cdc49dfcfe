//! Networks and disks that can be slow or fail.

pub mod network;
pub mod small_disk;
pub mod strace;
