//! `cargo xtask faults`: installs and builds what the fault matrix needs, and starts it. The matrix
//! itself is in `compat-tests`.

use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_testkit::released;

use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{self, COMPILERS, JAVA_CLIENTS, KILL, NETWORK, TLS_TOOLS};
use crate::process::{cargo, execute};

/// # Errors
/// If something cannot be installed or built, or a scenario fails.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut matrix = Command::new(target().join("debug/faults"));
    if !arguments.iter().any(|argument| argument == "--list") {
        prerequisites::install(&[&COMPILERS, &JAVA_CLIENTS, &KILL, &NETWORK, &TLS_TOOLS])?;
        if std::env::var_os("OXKEEPER_BIN").is_none() {
            execute(cargo(root).args(["build", "--release", "-p", "oxkeeper"]))?;
        }
        let needs_previous = !arguments.iter().any(|argument| argument == "zookeeper");
        if needs_previous {
            matrix.env("OXKEEPER_PREVIOUS_BIN", build_previous(root)?);
        }
    }

    // With the workspace and a test selected, cargo reuses the crates that it built for the tests.
    execute(cargo(root).args(["build", "--workspace", "--test=testkit", "--bin=faults"]))?;
    matrix.args(arguments).current_dir(root);
    // On a shared disk, the syncs of one scenario would stall the servers of the others.
    execute(matrix.env("TMPDIR", "/dev/shm"))
}

/// Builds the previous release as it was shipped, because a slow reference would hide regressions.
///
/// # Errors
/// If the build fails.
pub(crate) fn build_previous(root: &Path) -> Result<PathBuf, String> {
    if let Some(binary) = std::env::var_os("OXKEEPER_PREVIOUS_BIN") {
        return Ok(binary.into());
    }

    let sources = released::unpack(root, &target());

    let mut build = cargo(&sources);
    build.args(["build", "--locked", "-p", "oxkeeper", "--target-dir", "target"]);
    execute(build.args(["--profile", SHIPPED]))?;
    Ok(sources.join("target").join(SHIPPED).join("oxkeeper"))
}
