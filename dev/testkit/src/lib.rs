//! What tests of all crates share: waiting, ports, temporary directories, seeded randomness, the
//! manual, and guards that let a failing test end without leaving anything behind.

#![forbid(unsafe_code)]

mod directory;
mod guards;
mod layers;
pub mod manual;
pub mod ports;
mod random;
mod soak;
mod wait;

pub use directory::TemporaryDirectory;
pub use guards::{ChildGuard, SetOnDrop};
pub use layers::assert_layers;
pub use random::{Rng, rng, seed};
pub use soak::is_soak;
pub use wait::{TIMEOUT, Wait, wait_for, wait_for_ok, wait_until};
