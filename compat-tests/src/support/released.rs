//! Binaries of earlier releases.

use std::path::PathBuf;

use oxkeeper_testkit::released;
pub use oxkeeper_testkit::released::{PREVIOUS_VERSION, run_ok};

use crate::support::paths::{target_directory, workspace};

/// Calls [`released::build`] for this workspace.
pub fn build(version: &str, commit: &str) -> PathBuf {
    released::build(&workspace(), &target_directory(), version, commit)
}

/// Calls [`released::previous`] for this workspace.
pub fn previous() -> PathBuf {
    released::previous(&workspace(), &target_directory())
}
