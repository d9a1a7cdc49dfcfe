//! What tests of all crates share.

#![forbid(unsafe_code)]

pub mod ports;
