//! `cargo xtask test macos`: checks on any machine that the program's Rust code compiles for a Mac.
//!
//! Nothing is linked or run. The C code of AWS-LC would need Apple's SDK, so cargo is told what
//! the build script of `aws-lc-sys` would have said, and does not run it. The crate's own Rust
//! bindings for the target are checked with the rest.

use std::path::Path;
use std::process::Command;

use crate::clients::target;
use crate::dependencies::{UNOPTIMISED, without_aws_lc_build};
use crate::process::{execute, output};

const TARGET: &str = "aarch64-apple-darwin";

/// Runs `cargo check` with these options on the program, the server and `cli`.
///
/// # Errors
/// The standard library for the target cannot be installed, or the code does not compile.
pub(crate) fn check(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut rustc = Command::new("rustc");
    let libraries = output(rustc.args(["--print", "target-libdir", "--target", TARGET]))?;
    if !Path::new(String::from_utf8_lossy(&libraries).trim()).is_dir() {
        execute(Command::new("rustup").args(["target", "add", TARGET]))?;
    }

    let mut check = Command::new("cargo");
    check.args(["check", "--keep-going", "--target", TARGET, "--config", UNOPTIMISED]);
    check.args(["-p", "oxkeeper", "-p", "oxkeeper-server", "-p", "oxkeeper-cli"]);
    check.args(without_aws_lc_build(TARGET));
    check.arg("--target-dir").arg(target().join("lint"));
    execute(check.args(arguments).current_dir(root))
}
