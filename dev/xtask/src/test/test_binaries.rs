//! Finds and builds the test binaries of the workspace, and lists their tests.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

use crate::clients::workspace;
use crate::process::{cargo, output, text};

/// A library, program or integration test that has tests.
pub(crate) struct TestTarget {
    /// The first segment of its tests' paths, such as `ensemble` or `oxkeeper_tree`.
    pub name: String,
    package: String,
    /// The package's directory, relative to the workspace.
    pub directory: PathBuf,
    source: PathBuf,
    /// The option with which cargo selects it.
    option: String,
}

impl TestTarget {
    pub(crate) fn all() -> &'static [Self] {
        static ALL: LazyLock<Vec<TestTarget>> = LazyLock::new(read_metadata);
        &ALL
    }

    fn parse(package: &Value, target: &Value) -> Option<Self> {
        let name = target["name"].as_str()?.to_owned();
        let manifest = Path::new(package["manifest_path"].as_str()?);
        let option = match target["kind"][0].as_str()? {
            kind @ ("test" | "bin") => format!("--{kind}={name}"),
            _ => "--lib".to_owned(),
        };
        Some(Self {
            name,
            package: package["name"].as_str()?.to_owned(),
            directory: manifest.parent()?.strip_prefix(workspace()).ok()?.into(),
            source: target["src_path"].as_str()?.into(),
            option,
        })
    }
}

fn read_metadata() -> Vec<TestTarget> {
    let mut command = cargo(&workspace());
    command.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
    let json = output(&mut command).expect("cargo reads the workspace that it has built this from");
    let metadata: Value = serde_json::from_slice(&json).expect("cargo prints JSON");

    let mut found = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let targets = package["targets"].as_array().into_iter().flatten();
        for target in targets.filter(|target| target["test"] == true) {
            found.push(TestTarget::parse(package, target).expect("a target of this workspace"));
        }
    }
    found
}

pub(crate) struct Test {
    pub binary: &'static TestTarget,
    /// Its name in the binary.
    pub name: String,
    pub is_ignored: bool,
}

impl Test {
    pub(crate) fn path(&self) -> String {
        format!("{}::{}", self.binary.name, self.name)
    }
}

/// Returns whether a path is the other one or below it. Only whole segments match, unlike in
/// libtest, whose filter `failover::` would also select `session_failover::`.
pub(super) fn is_below(path: &str, other: &str) -> bool {
    path.strip_prefix(other).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// A compiled test binary.
pub(crate) struct TestBinary {
    target: &'static TestTarget,
    pub executable: PathBuf,
}

impl TestBinary {
    /// Builds the binaries that the function selects.
    ///
    /// # Errors
    /// If one does not compile.
    pub(crate) fn build(
        root: &Path,
        is_wanted: impl Fn(&TestTarget) -> bool,
    ) -> Result<Vec<Self>, String> {
        let targets: Vec<_> = TestTarget::all().iter().filter(|it| is_wanted(it)).collect();
        if targets.is_empty() {
            return Ok(Vec::new());
        }

        let mut build = cargo(root);
        build.args(["test", "--no-run", "--message-format=json-render-diagnostics"]);
        let built = build.args(selection(&targets)).stderr(Stdio::inherit()).output();
        let built = built.map_err(|error| format!("cargo: {error}"))?;
        if !built.status.success() {
            return Err("cannot build the tests".to_owned());
        }

        let messages = serde_json::Deserializer::from_slice(&built.stdout).into_iter();
        let messages: Vec<Value> = messages.map_while(Result::ok).collect();
        let find = |target: &'static TestTarget| {
            let executable = messages.iter().find_map(|message| {
                let source = Path::new(message["target"]["src_path"].as_str()?);
                let is_it = source == target.source && message["profile"]["test"] == true;
                message["executable"].as_str().filter(|_| is_it)
            });
            let executable = executable.ok_or(format!("cargo has not built {}", target.name))?;
            Ok(Self { target, executable: executable.into() })
        };
        targets.into_iter().map(find).collect()
    }

    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(&self.executable);
        command.current_dir(workspace().join(&self.target.directory));
        command
    }

    /// Lists the tests that these arguments of libtest select.
    ///
    /// # Errors
    /// If libtest rejects the arguments.
    pub(super) fn tests(&self, arguments: &[&str]) -> Result<Vec<Test>, String> {
        let selected = text(self.command().arg("--list").args(arguments))?;
        let ignored = text(self.command().args(["--list", "--ignored"]))?;

        let test = |name: &str| Test {
            binary: self.target,
            name: name.to_owned(),
            is_ignored: names_in(&ignored).any(|other| other == name),
        };
        Ok(names_in(&selected).map(test).collect())
    }
}

fn names_in(listing: &str) -> impl Iterator<Item = &str> {
    listing.lines().filter_map(|line| line.strip_suffix(": test"))
}

/// Returns the options with which cargo builds these targets.
///
/// Cargo derives each dependency's features from the selected packages. With `-p` instead of
/// `--workspace`, it would compile most crates again for each package.
fn selection(targets: &[&TestTarget]) -> Vec<String> {
    let mut options = vec!["--workspace".to_owned()];
    if let [target] = targets {
        options.push(target.option.clone());
        return options;
    }

    options.push("--tests".to_owned());
    for other in TestTarget::all() {
        if targets.iter().all(|target| target.package != other.package) {
            options.push(format!("--exclude={}", other.package));
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::test::row::Row;
    use crate::test::table::UNIT_TESTS;

    /// Otherwise the quick tier would compile these crates twice.
    #[test]
    fn the_unit_tests_resolve_the_features_of_the_workspace() {
        let features = |selection: &[String]| -> BTreeSet<String> {
            let mut tree = cargo(&workspace());
            // Build scripts and macros have features of their own.
            tree.args(["tree", "--edges=normal,dev,no-proc-macro", "--prefix=none"]);
            tree.arg("--format={p} [{f}]").args(selection);
            text(&mut tree).unwrap().lines().map(|line| line.replace(" (*)", "")).collect()
        };
        let row = Row::find(UNIT_TESTS).unwrap();
        let targets = TestTarget::all().iter().filter(|target| row.looks_in(target));
        let packages: Vec<String> = targets.map(|it| format!("--package={}", it.package)).collect();

        let all = features(&["--workspace".to_owned()]);
        let changed: Vec<String> = features(&packages).difference(&all).cloned().collect();
        assert!(changed.is_empty(), "add the missing features to dev/testkit: {changed:#?}");
    }

    #[test]
    fn a_path_matches_whole_segments_from_the_start() {
        assert!(is_below("a::x", "a") && is_below("a::x", "a::x"));
        assert!(!is_below("a::xy", "a::x") && !is_below("b::a::x", "a") && !is_below("a", "a::x"));
    }
}
