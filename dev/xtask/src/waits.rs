//! `cargo xtask waits`: installs and builds what the count of round trips and fsyncs needs, and
//! starts it. The benchmark itself is in `compat-tests`.

use std::path::Path;
use std::process::Command;

use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{self, COMPILERS, JAVA, NETWORK, TLS_TOOLS};
use crate::process::{cargo, execute};

/// # Errors
/// If something cannot be installed or built, or a row is worse or not measured.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut benchmark = Command::new(target().join("debug/waits"));
    if !arguments.iter().any(|argument| argument == "--list") {
        prerequisites::install(&[&COMPILERS, &JAVA, &NETWORK, &TLS_TOOLS])?;
        if std::env::var_os("OXKEEPER_BIN").is_none() {
            let is_published = arguments.iter().any(|argument| argument == "--publish");
            let profile = if is_published { SHIPPED } else { "release" };
            execute(cargo(root).args(["build", "--profile", profile, "-p", "oxkeeper"]))?;
            benchmark.env("OXKEEPER_BIN", target().join(profile).join("oxkeeper"));
        }
    }

    // With the workspace and a test selected, cargo reuses the crates that it built for the tests.
    execute(cargo(root).args(["build", "--workspace", "--test=testkit", "--bin=waits"]))?;
    benchmark.args(arguments).current_dir(root);
    // A real disk would add its own fsync time to the emulated one.
    execute(benchmark.env("TMPDIR", "/dev/shm"))
}
