//! Builds the previous release from the repository's history, unoptimised, in `target/released`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The release that the upgrade tests start from.
pub const PREVIOUS_VERSION: &str = "0.10.0";
/// The commit of that version. A clone may have no tags.
const PREVIOUS_SOURCE: &str = "795824d8bb10ee8bf779359f38403c14ae4b4377";

/// Returns `OXKEEPER_PREVIOUS_BIN`, or else builds the previous release.
pub fn previous(workspace: &Path, target: &Path) -> PathBuf {
    match std::env::var_os("OXKEEPER_PREVIOUS_BIN") {
        Some(path) => workspace.join(path),
        None => build(workspace, target),
    }
}

/// Unpacks the previous release, and returns its directory.
pub fn unpack(workspace: &Path, target: &Path) -> PathBuf {
    let revision = find_revision(workspace, PREVIOUS_VERSION, PREVIOUS_SOURCE);

    let directory = target.join("released").join(PREVIOUS_VERSION);
    fs::create_dir_all(&directory).expect("a directory below target");
    let archive = directory.join("source.tar");
    run_ok(git(workspace).args(["archive", &revision, "--output"]).arg(&archive));
    // The files get the time of the commit, so a second run compiles nothing.
    run_ok(Command::new("tar").arg("-xf").arg(&archive).current_dir(&directory));
    directory
}

/// Builds the previous release, and returns its binary.
fn build(workspace: &Path, target: &Path) -> PathBuf {
    let directory = unpack(workspace, target);

    let mut cargo = Command::new("cargo");
    cargo.args(["build", "--locked", "-p", "oxkeeper", "--target-dir", "target"]);
    for setting in [
        "opt-level=0",
        "package.\"*\".opt-level=0",
        "debug=false",
        "incremental=false",
        // As in the binary that was released.
        "debug-assertions=false",
        "overflow-checks=false",
    ] {
        cargo.arg("--config").arg(format!("profile.dev.{setting}"));
    }
    run_ok(cargo.current_dir(&directory));
    directory.join("target/debug/oxkeeper")
}

fn find_revision(workspace: &Path, version: &str, commit: &str) -> String {
    let is_known = |name: &String| {
        let found = git(workspace).args(["cat-file", "-e", &format!("{name}^{{commit}}")]).output();
        found.expect("git is installed").status.success()
    };
    [format!("v{version}"), commit.to_owned()].into_iter().find(is_known).unwrap_or_else(|| {
        panic!(
            "this copy of the repository lacks version {version}: run `git fetch \
             --unshallow --tags`"
        )
    })
}

fn git(workspace: &Path) -> Command {
    let mut git = Command::new("git");
    git.current_dir(workspace);
    git
}

/// Runs a command that has to succeed, and returns its output.
pub fn run_ok(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
