//! Selects tests by their path, and reads libtest's summary.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::process::{cargo, text};

/// The test binary of the `compat-tests` library.
pub(crate) const HARNESS: &str = "oxkeeper_compat_tests";

/// Runs `cargo xtask run-tests BINARY[::MODULE...] [FILTER...] [--OPTION...]`.
///
/// libtest's filters match anywhere in a name, so `failover::` would also select
/// `session_failover::`. This lists the tests first, and then runs them by their exact names.
///
/// # Errors
/// If no test matches, or one fails.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let [path, arguments @ ..] = arguments else {
        return Err("usage: cargo xtask run-tests BINARY[::MODULE] [argument...]".to_owned());
    };
    let (binary, module) = path.split_once("::").unwrap_or((path, ""));
    let (list_flags, arguments): (Vec<&str>, Vec<&str>) =
        arguments.iter().map(String::as_str).partition(|argument| *argument == "--list");
    let tests = TestBinary::build(root, binary)?;
    let listing = text(tests.command().arg("--list").args(&arguments))?;
    let names = tests_in(module, &listing);
    if names.is_empty() {
        return Err(format!("no test matches {path} {}", arguments.join(" ")));
    }
    if !list_flags.is_empty() {
        for name in names {
            println!("{binary}::{name}");
        }
        return Ok(());
    }
    // With `--exact`, the filters among the arguments select nothing more.
    let status = tests.command().args(&arguments).arg("--exact").args(names).status();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!("tests of {path} failed")),
        Err(error) => Err(format!("{binary}: {error}")),
    }
}

/// A compiled test binary.
pub(crate) struct TestBinary {
    pub executable: PathBuf,
    package_directory: PathBuf,
}

impl TestBinary {
    /// Builds the integration test with this name, or [`HARNESS`].
    pub(crate) fn build(root: &Path, name: &str) -> Result<Self, String> {
        // Cargo derives each dependency's features from the selected packages. With `-p` instead
        // of `--workspace`, it would compile most crates again for each package.
        let mut build = cargo(root);
        build.args(["test", "--no-run", "--workspace", "--message-format=json-render-diagnostics"]);
        build.arg(if name == HARNESS { "--lib".to_owned() } else { format!("--test={name}") });
        let output = build.stderr(Stdio::inherit()).output();
        let messages = output.map_err(|error| format!("cargo: {error}"))?.stdout;
        serde_json::Deserializer::from_slice(&messages)
            .into_iter::<Value>()
            .map_while(Result::ok)
            .filter(|message| {
                message["target"]["name"] == name && message["profile"]["test"] == true
            })
            .find_map(|message| {
                let manifest = Path::new(message["manifest_path"].as_str()?);
                let executable = message["executable"].as_str()?.into();
                Some(Self { executable, package_directory: manifest.parent()?.into() })
            })
            .ok_or_else(|| format!("cannot build the test binary {name}"))
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(&self.package_directory);
        command
    }
}

/// Returns the listed tests that have this path or are below it. An empty path selects all.
fn tests_in<'a>(path: &str, listing: &'a str) -> Vec<&'a str> {
    let prefix = format!("{path}::");
    let names = listing.lines().filter_map(|line| line.strip_suffix(": test"));
    names.filter(|name| path.is_empty() || *name == path || name.starts_with(&prefix)).collect()
}

/// The sums of the `test result:` lines in a step's output.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Totals {
    pub passed: usize,
    pub ignored: usize,
}

impl Totals {
    pub(crate) fn parse(output: &str) -> Self {
        let sum = |label: &str| -> usize {
            let summaries = output.lines().filter(|line| line.starts_with("test result: "));
            summaries
                .flat_map(|line| line.split(['.', ';']))
                .filter_map(|field| field.strip_suffix(label)?.trim().parse::<usize>().ok())
                .sum()
        };
        Self { passed: sum("passed"), ignored: sum("ignored") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_matches_whole_segments_from_the_start() {
        let listing = "a::x: test\na::xy: test\nb::a::x: test\nba::x: test\n\n4 tests\n";
        assert_eq!(tests_in("a", listing), ["a::x", "a::xy"]);
        assert_eq!(tests_in("a::x", listing), ["a::x"]);
        assert_eq!(tests_in("", listing).len(), 4);
        assert!(tests_in("x", listing).is_empty());
    }

    #[test]
    fn totals_add_up_the_summaries_of_all_binaries() {
        let output = "test result: ok. 10 passed; 0 failed; 2 ignored; 0 measured\n7 passed\n\
                      test result: ok. 1 passed; 0 failed; 3 ignored; finished in 0.5s\n";
        assert_eq!(Totals::parse(output), Totals { passed: 11, ignored: 5 });
    }
}
