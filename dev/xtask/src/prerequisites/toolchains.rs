//! The toolchains that the tests need in `PATH`. They are never installed, because Debian 12 has
//! older ones.

use std::process::Command;

use crate::clients::workspace;
use crate::process::text;

pub(crate) struct Toolchain {
    name: &'static str,
    /// The oldest version that is accepted.
    version: &'static str,
    /// Prints the version as its first number.
    command: &'static [&'static str],
}

const fn toolchain(
    name: &'static str,
    version: &'static str,
    command: &'static [&'static str],
) -> Toolchain {
    Toolchain { name, version, command }
}

pub(super) const GCC: Toolchain = toolchain("GCC", "16", &["gcc", "-dumpfullversion"]);
pub(super) const GXX: Toolchain = toolchain("G++", "16", &["g++", "-dumpfullversion"]);
pub(super) const CMAKE: Toolchain = toolchain("CMake", "4.4", &["cmake", "--version"]);
pub(super) const GO: Toolchain = toolchain("Go", "1.27", &["go", "version"]);
pub(super) const JDK: Toolchain = toolchain("JDK", "25", &["javac", "--version"]);
pub(super) const JAVA: Toolchain = toolchain("Java", "25", &["java", "--version"]);
/// Without `-B`, the version may follow a colour code.
pub(super) const MAVEN: Toolchain = toolchain("Maven", "3.10", &["mvn", "-B", "--version"]);
pub(super) const NODE: Toolchain = toolchain("Node.js", "26", &["node", "--version"]);
pub(super) const PYTHON: Toolchain = toolchain(
    "Python",
    include_str!("../../../../.python-version").trim_ascii(),
    &["python3", "--version"],
);

/// # Errors
/// Each toolchain that is missing or too old.
pub(super) fn check<'a>(toolchains: impl Iterator<Item = &'a Toolchain>) -> Result<(), String> {
    let mut toolchains: Vec<&Toolchain> = toolchains.collect();
    toolchains.sort_by_key(|toolchain| toolchain.name);
    toolchains.dedup_by_key(|toolchain| toolchain.name);

    let problems: Vec<String> = toolchains.into_iter().filter_map(Toolchain::problem).collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(format!(
        "toolchains are missing:\n  {}\nInstall them, and put them first in PATH \
         (docs/internals/testing.md#toolchains)",
        problems.join("\n  ")
    ))
}

impl Toolchain {
    fn problem(&self) -> Option<String> {
        let mut command = Command::new(self.command[0]);
        // Version managers choose by the directory.
        let output = text(command.args(&self.command[1..]).current_dir(workspace()));
        self.judge(output.as_deref().ok())
    }

    fn judge(&self, output: Option<&str>) -> Option<String> {
        let found = match output {
            Some(output) if first_version(output) >= first_version(self.version) => return None,
            Some(output) => format!("prints {:?}", output.lines().next().unwrap_or_default()),
            None => "cannot be run".to_owned(),
        };
        let command = self.command.join(" ");
        Some(format!("{} {} or newer is needed, but `{command}` {found}", self.name, self.version))
    }
}

/// Returns the numbers of the first version in a text such as `go version go1.27.5 linux/amd64`.
fn first_version(text: &str) -> Vec<u32> {
    let mut words = text.split(|it: char| !it.is_ascii_digit() && it != '.');
    let version = words.find(|word| !word.is_empty()).unwrap_or_default();
    version.split('.').map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number() {
        for (toolchain, current, old) in [
            (GCC, "16.2.0", "12.2.0"),
            (CMAKE, "cmake version 4.4.0\n\nCMake suite", "cmake version 3.25.1"),
            (GO, "go version go1.27.5 linux/amd64", "go version go1.9 linux/amd64"),
            (JDK, "javac 25", "javac 17.0.15"),
            (JAVA, "openjdk 26-ea 2026-03-17", "openjdk 21.0.1 2023-10-17"),
            (MAVEN, "Apache Maven 3.10.3 (4234ab)", "Apache Maven 3.9.16\nJava version: 25"),
            (NODE, "v26.15.1", ""),
            (PYTHON, "Python 3.15.0", "Python 3.11.2"),
        ] {
            assert_eq!(toolchain.judge(Some(current)), None);
            assert!(toolchain.judge(Some(old)).is_some(), "{old}");
        }
    }

    #[test]
    fn the_error_names_each_missing_toolchain_once() {
        let missing = toolchain("Cobol", "2", &["/no/such/program", "-v"]);
        let old = toolchain("Echo", "2", &["echo", "1.9"]);
        let error = check([&old, &missing, &old].into_iter()).unwrap_err();

        let expected = "\n  Cobol 2 or newer is needed, but `/no/such/program -v` cannot be run\n  \
                        Echo 2 or newer is needed, but `echo 1.9` prints \"1.9\"\nInstall";
        assert!(error.contains(expected), "{error}");
    }
}
