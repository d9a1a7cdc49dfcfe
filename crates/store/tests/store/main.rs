//! Integration tests of `oxkeeper-store`.

mod adopt;
mod common;
mod corruption;
mod directory;
mod failing_disk;
mod integrity;
mod large_files;
mod log;
mod log_directory;
mod power_loss;
mod zookeeper_files;
