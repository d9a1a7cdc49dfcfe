//! The sources and the binary of the previous release.

use std::path::PathBuf;

use oxkeeper_testkit::released;
pub use oxkeeper_testkit::released::{PREVIOUS_VERSION, run_ok};

use crate::support::paths::{target_directory, workspace};

/// Unpacks the previous release, and returns its directory.
pub fn previous_sources() -> PathBuf {
    released::unpack(&workspace(), &target_directory())
}

/// Calls [`released::previous`] for this workspace.
pub fn previous() -> PathBuf {
    released::previous(&workspace(), &target_directory())
}
