//! Runs the tests of a row, and reads libtest's summary.

use std::path::Path;

use super::row::Row;
use super::test_binaries::{TestBinary, is_below};

/// The option that limits a step to the tests below a path.
pub(crate) const BELOW: &str = "--below=";

/// Runs `cargo xtask step tests STEP [--below=PATH] [--no-run] [ARGUMENT...]`. The other arguments
/// go to libtest.
///
/// # Errors
/// If the step has no test, or one fails.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (name, arguments) = arguments.split_first().ok_or("the name of a step is missing")?;
    let row = Row::find(name).ok_or_else(|| format!("unknown step {name:?}"))?;
    let below = arguments.iter().find_map(|argument| argument.strip_prefix(BELOW));
    let mut options: Vec<&str> = arguments.iter().map(String::as_str).collect();
    options.retain(|option| !option.starts_with(BELOW));

    let binaries = TestBinary::build(root, |binary| {
        row.looks_in(binary) && below.is_none_or(|path| is_below(path, &binary.name))
    })?;
    if options.contains(&"--no-run") {
        return Ok(());
    }

    let mut has_run = false;
    let mut failed = Vec::new();
    for binary in binaries {
        let mut tests = binary.tests(&options)?;
        tests
            .retain(|test| row.runs(test) && below.is_none_or(|path| is_below(&test.path(), path)));
        let Some(first) = tests.first() else { continue };
        has_run = true;
        println!("tests of {}", first.binary.name);

        // With `--exact`, the filters among the options select nothing more. The row has decided
        // about ignored tests, and libtest rejects a second option for them.
        let mut command = binary.command();
        command.args(options.iter().filter(|option| !option.ends_with("-ignored")));
        command.args(["--include-ignored", "--exact"]).args(tests.iter().map(|test| &test.name));
        let status = command.status().map_err(|error| format!("{}: {error}", first.binary.name))?;
        if !status.success() {
            failed.push(first.binary.name.as_str());
        }
    }

    if !has_run {
        return Err(format!("no test matches {name} {}", arguments.join(" ")));
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("tests of {} failed", failed.join(", "))) }
}

/// Returns whether the `test result:` lines in a step's output count a test that has passed.
pub(super) fn has_passed_test(output: &str) -> bool {
    let summaries = output.lines().filter(|line| line.starts_with("test result: "));
    let mut counts = summaries
        .flat_map(|line| line.split(['.', ';']))
        .filter_map(|field| field.strip_suffix("passed")?.trim().parse::<usize>().ok());
    counts.any(|count| count > 0)
}
