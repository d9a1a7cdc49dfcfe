//! `cargo xtask bench BENCHMARK [argument...]`: builds the binaries and runs a benchmark.
//!
//! Except for `capi` and `zkcli`, `oxkeeper-bench` measures, in a process of its own.

use crate::build::SHIPPED;
use crate::capi;
use crate::process::{cargo, execute};
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The instructions for each operation, as they were when this file was last written.
const COUNTS: &str = "dev/bench/instructions.txt";

const USAGE: &str = "\
cargo xtask bench capi [SECONDS]       the C library beside ZooKeeper's
cargo xtask bench zkcli [--rounds N]   the CLI beside ZooKeeper's
cargo xtask bench zkcli --walk N       find and du beside ZooKeeper's ls -R, on N x N znodes
cargo xtask bench subtrees [--memory]  the recursive shell commands at 5 ms per round trip

builds, counts, elections, features, growth, release, shapes and slow-disk run the commands of oxkeeper-bench:
";

/// Prints all benchmarks and their options. Builds `oxkeeper-bench`, which knows most of them.
pub(crate) fn help(root: &Path) -> Result<(), String> {
    println!("{USAGE}");
    execute(cargo(root).args(["run", "-p", "oxkeeper-bench", "--", "--help"]))
}

/// Runs the benchmark that the first argument names.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    let (first, rest) =
        arguments.split_first().map_or(("", arguments), |(first, rest)| (first.as_str(), rest));
    match first {
        "capi" => capi::bench(root, rest),
        "counts" => counts(root, &target, rest),
        "subtrees" | "zkcli" => {
            build(root, &["--profile", SHIPPED, "-p", "oxkeeper"])?;
            let mut script = Command::new("python3");
            script.arg(root.join(format!("dev/bench/{first}.py")));
            execute(script.arg("--oxkeeper").arg(target.join(SHIPPED).join("oxkeeper")).args(rest))
        }
        "builds" | "elections" | "features" | "growth" | "release" | "shapes" | "slow-disk" => {
            execute(generator(root, &target, first, rest)?.args(rest))
        }
        _ => Err("name a benchmark; `cargo xtask bench --help` lists them".to_owned()),
    }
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
        build(root, &["--profile", SHIPPED, "-p", "oxkeeper"])?;
    }
    build(root, &["--profile", SHIPPED, "-p", "oxkeeper-bench"])?;
    let binaries = target.join(SHIPPED);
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
pub(crate) fn count_command(target: &Path, is_blessed: bool) -> [OsString; 6] {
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
    execute(cargo(root).args(["build", "--quiet"]).args(arguments))
}
