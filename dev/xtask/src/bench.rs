//! `cargo xtask bench [ensemble | tls] [workload...] [options]`: builds the programs in release
//! mode and compares single servers, ensembles of three, or clients over TLS. `bench elections`
//! measures what clients notice of an election, `bench shapes` real programs and noisy clients,
//! `bench capi [seconds]` the C library, `bench zkcli` the command line, `bench growth` a growing
//! tree, `bench slow-disk` recovery on slow disks, and `bench counts` instructions.
//!
//! `oxkeeper-bench` measures, as a release build in a process of its own. Results replace their
//! sections in target/bench/servers.md, ensembles.md or tls.md, unless `--write` names another
//! file; `bench release` writes the figures of docs/performance.md.

use crate::capi;
use crate::process::execute;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The instructions for each operation, as they were when this file was last written.
const COUNTS: &str = "dev/bench/instructions.txt";

/// Runs the measurement that the first argument after `bench` names, or the comparison of single
/// servers.
pub fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let (first, rest) =
        arguments.split_first().map_or(("", arguments), |(first, rest)| (first.as_str(), rest));
    match first {
        "capi" => capi::bench(root, rest),
        "counts" => counts(root, &target, rest),
        "zkcli" => {
            build(root, &["--release", "-p", "oxkeeper"])?;
            let mut script = Command::new("python3");
            script.arg(root.join("dev/bench/zkcli.py"));
            execute(script.arg("--oxkeeper").arg(target.join("release/oxkeeper")).args(rest))
        }
        "elections" | "growth" | "release" | "shapes" | "slow-disk" => {
            execute(generator(root, &target, first, rest)?.args(rest))
        }
        "ensemble" => compare(root, &target, ("ensemble", "ensembles.md"), rest),
        "tls" => compare(root, &target, ("tls", "tls.md"), rest),
        _ => compare(root, &target, ("compare", "servers.md"), arguments),
    }
}

/// Compares servers with this command of `oxkeeper-bench`, which keeps the results in this
/// document.
fn compare(
    root: &Path,
    target: &Path,
    (command, document): (&str, &str),
    arguments: &[String],
) -> Result<(), String> {
    let results = target.join("bench");
    std::fs::create_dir_all(&results).map_err(|error| format!("{}: {error}", results.display()))?;
    let mut compare = generator(root, target, command, arguments)?;
    if !arguments.iter().any(|argument| argument == "--write") {
        compare.arg("--write").arg(results.join(document));
    }
    execute(compare.args(arguments))
}

/// Returns a command of the generator. Builds it, and the server unless `arguments` name one.
fn generator(
    root: &Path,
    target: &Path,
    command: &str,
    arguments: &[String],
) -> Result<Command, String> {
    // Separate builds give the server the features with which it is shipped.
    if !arguments.iter().any(|argument| argument == "--oxkeeper") {
        build(root, &["--release", "-p", "oxkeeper"])?;
    }
    build(root, &["--release", "-p", "oxkeeper-bench"])?;
    let binaries = target.join("release");
    let mut generator = Command::new(binaries.join("oxkeeper-bench"));
    generator.current_dir(root).arg(command).arg("--oxkeeper").arg(binaries.join("oxkeeper"));
    Ok(generator)
}

/// Counts the instructions of the server, and compares them with those of [`COUNTS`].
fn counts(root: &Path, target: &Path, arguments: &[String]) -> Result<(), String> {
    build(root, &["--release", "-p", "oxkeeper"])?;
    // The generator need not be fast here.
    build(root, &["-p", "oxkeeper-bench"])?;
    let command_line = count_command(target, std::env::var_os("OXKEEPER_BLESS").is_some());
    execute(
        Command::new(&command_line[0]).args(&command_line[1..]).args(arguments).current_dir(root),
    )
}

/// The command that counts, for the workspace's root. If it is blessed it writes [`COUNTS`].
pub fn count_command(target: &Path, is_blessed: bool) -> [OsString; 6] {
    [
        target.join("debug/oxkeeper-bench").into(),
        "counts".into(),
        "--oxkeeper".into(),
        target.join("release/oxkeeper").into(),
        if is_blessed { "--write" } else { "--against" }.into(),
        COUNTS.into(),
    ]
}

fn build(root: &Path, arguments: &[&str]) -> Result<(), String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo"));
    execute(Command::new(cargo).args(["build", "--quiet"]).args(arguments).current_dir(root))
}
