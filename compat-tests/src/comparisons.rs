//! Sends the same requests or files to two servers, and compares the results.

pub mod directory;
pub mod random;
pub mod script_runner;
pub mod scripts;
