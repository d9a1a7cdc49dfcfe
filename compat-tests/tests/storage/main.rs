//! Data directories: compatibility with ZooKeeper, crashes, corruption and operator mistakes.

mod corruption;
mod crash_recovery;
mod data_directories;
mod drills;
mod fsync;
mod full_disk;
mod interruptions;
mod large_logs;
mod lost_data;
mod snapshot_schedule;
