//! `cargo xtask test kubernetes`: tests the Helm chart and the images on a one-node cluster.
//!
//! This module collects the inputs and provides the namespaces. The cluster and the scenarios are
//! in `compat-tests/tests/deployment/kubernetes`, which runs inside them.

use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_testkit::TemporaryDirectory;

use crate::build;
use crate::clients::target;
use crate::prerequisites::{self, KUBERNETES};
use crate::process::{execute, text};
use crate::stage::{self, StagingDir};
use crate::test::libtest::BELOW;
use crate::test::test_binaries::TestBinary;
pub(crate) use sandbox::Sandbox;
use sysctls::Sysctls;

mod cgroup;
mod images;
mod sandbox;
mod sysctls;
pub(crate) mod tools;

pub(crate) const USAGE: &str = "\
cargo xtask test kubernetes -- [SCENARIO...] [option...]
  SCENARIO                a part of the names of the scenarios to run; without one, all
  --jobs N                run N scenarios at a time instead of 3
  --program FILE, --static-program FILE, --debug
                          passed to `cargo xtask dist`, which builds the images
  --previous-program FILE take this binary for the previous release instead of building one";

const CHART: &str = "packaging/helm/oxkeeper";

#[derive(Default)]
struct Options {
    scenarios: Vec<String>,
    jobs: Option<std::num::NonZeroUsize>,
    for_dist: Vec<String>,
    previous_binary: Option<PathBuf>,
}

/// Runs the scenarios; see [`USAGE`].
///
/// # Errors
/// If the host refuses the namespaces, a scenario fails, or a sysctl of the host has changed.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let options = Options::parse(arguments)?;
    // Fail before the downloads and builds, which take minutes.
    Sandbox::check_host()?;
    let tests = build_tests(root)?;
    let known = scenarios(&tests)?;
    let is_unknown = |part: &&String| !known.iter().any(|name| name.contains(*part));
    if let Some(name) = options.scenarios.iter().find(is_unknown) {
        return Err(format!("unknown scenario {name:?}; there are: {}", known.join(", ")));
    }
    prerequisites::install(&[&KUBERNETES])?;
    stage::reset_umask();
    let out = StagingDir(target().join("kubernetes"));
    let current = images::current(root, &out, &options.for_dist)?;
    let previous = images::previous(root, options.previous_binary.as_deref())?;
    let pause = images::pause(&out)?;

    // The sandbox's users may be unable to enter the workspace, so they get copies of all inputs.
    let sandbox = Sandbox::new()?;
    let directory = TemporaryDirectory::new();
    let inputs = StagingDir(directory.path.clone());
    tools::copy_to(&inputs.subdirectory("bin"))?;
    inputs.copy(&tests, "scenarios", 0o755)?;
    for (index, image) in current.iter().chain([&previous.image, &pause]).enumerate() {
        inputs.copy(image, &format!("images/{index}.tar"), 0o644)?;
    }
    copy_tree(&root.join(CHART), &inputs.path("chart"))?;
    copy_tree(&previous.sources.join(CHART), &inputs.path("previous-chart"))?;
    copy_tree(&root.join("docs"), &inputs.path("docs"))?;
    inputs.directory("log/kept", 0o777)?;
    inputs.directory("log", 0o777)?;

    let jobs = format!("--test-threads={}", options.jobs.map_or(3, usize::from));
    let mut command = vec!["./scenarios", "--ignored", "--nocapture", "--exact", &jobs];
    let is_selected = |name: &&String| {
        options.scenarios.is_empty() || options.scenarios.iter().any(|part| name.contains(part))
    };
    command.extend(known.iter().filter(is_selected).map(String::as_str));
    let sysctls = Sysctls::read()?;
    let outcome = sandbox.run(&inputs.0, &command);
    let unchanged = sysctls.check_unchanged();
    let logs = StagingDir::empty(out.path("logs"))?;
    copy_tree(&inputs.path("log/kept"), &logs.0)?;
    println!("the logs of the cluster and of all pods are in {}", logs.0.display());
    unchanged.and(outcome)
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Self, String> {
        let (mut options, mut rest) = (Self::default(), arguments.iter());
        while let Some(argument) = rest.next() {
            match argument.as_str() {
                "--jobs" => {
                    let jobs = build::value(argument, &mut rest)?.parse();
                    options.jobs = Some(jobs.map_err(|_| "--jobs needs a positive number")?);
                }
                "--debug" => options.for_dist.push(argument.clone()),
                "--program" | "--static-program" => {
                    let file = build::value(argument, &mut rest)?;
                    options.for_dist.extend([argument.clone(), file.to_owned()]);
                }
                "--previous-program" => {
                    options.previous_binary = Some(build::path(argument, &mut rest)?);
                }
                option if let Some(path) = option.strip_prefix(BELOW) => {
                    options
                        .scenarios
                        .extend(path.split_once("::").map(|(_, name)| name.to_owned()));
                }
                flag if flag.starts_with('-') => {
                    return Err(format!("unknown option {flag}; usage: {USAGE}"));
                }
                _ => options.scenarios.push(argument.clone()),
            }
        }
        Ok(options)
    }
}

/// Compiles the scenarios, and returns their binary.
fn build_tests(root: &Path) -> Result<PathBuf, String> {
    let mut binaries = TestBinary::build(root, |binary| binary.name == "deployment")?;
    Ok(binaries.pop().expect("the workspace has this binary").executable)
}

fn scenarios(tests: &Path) -> Result<Vec<String>, String> {
    let list = text(Command::new(tests).args(["--list", "--ignored", "kubernetes::"]))?;
    Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Copies a directory, follows its symbolic links, and makes the copy readable for all users.
fn copy_tree(from: &Path, to: &Path) -> Result<(), String> {
    execute(Command::new("cp").args(["-rLT", "--no-preserve=mode"]).arg(from).arg(to))
}
