//! Integration tests of `oxkeeper-store`.

mod adopt;
mod common;
mod corruption;
mod directory;
mod discard;
mod election;
mod failed_renames;
mod failing_disk;
mod integrity;
mod large_files;
mod log;
mod log_directory;
mod log_repair;
mod outage;
mod power_loss;
mod read_volume;
mod state_files;
mod sync_proof;
mod zookeeper_files;
