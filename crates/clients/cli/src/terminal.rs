//! Output, input files and signals.

pub(crate) mod console;
pub(crate) mod files;
pub(crate) mod interrupt;
pub mod progress;
