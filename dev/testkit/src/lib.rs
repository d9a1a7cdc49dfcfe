//! Shared test support: the server launcher, waits, ports, temporary directories, seeded
//! randomness, the manual, the layer check, and guards that clean up after a failing test.

#![forbid(unsafe_code)]

mod directory;
mod guards;
mod jdk;
pub mod launcher;
mod layers;
pub mod manual;
pub mod ports;
mod preload;
mod random;
pub mod released;
mod soak;
mod wait;

pub use directory::{TemporaryDirectory, copy_directory};
pub use guards::{ChildGuard, SetOnDrop};
pub use jdk::jdk_17_program;
pub use layers::assert_layers;
pub use preload::compile_preload_library;
pub use random::{Rng, rng, seed};
pub use soak::is_soak;
pub use wait::{TIMEOUT, Wait, wait_for, wait_for_ok, wait_until};
