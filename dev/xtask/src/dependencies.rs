//! Checks of what the project builds on: the licences and advisories of its dependencies.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use spdx::{Expression, ParseMode};

use crate::clients::target;
use crate::process::{execute, output};

/// Licences under which code may become a part of a program under Apache-2.0.
const PERMISSIVE: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "BSL-1.0",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
];

/// Further licences for what only tests use, such as cbindgen.
const FOR_TESTS: &[&str] = &["MPL-2.0"];

/// Checks that every dependency can be used under an allowed licence.
///
/// # Errors
/// The dependencies that cannot.
pub(crate) fn licences(root: &Path) -> Result<(), String> {
    let mut refused = BTreeSet::new();
    for (edges, allowed) in [
        ("normal,build", PERMISSIVE.to_vec()),
        ("normal,build,dev", [PERMISSIVE, FOR_TESTS].concat()),
    ] {
        let mut tree = Command::new("cargo");
        tree.args(["tree", "--workspace", "--target=all", "--prefix=none", "--edges", edges]);
        let listed = output(tree.arg("--format={p}|{l}|").current_dir(root))?;
        let listed = String::from_utf8_lossy(&listed);
        let packages: BTreeSet<(&str, &str)> =
            listed.lines().filter_map(|line| line.rsplit_once('|')?.0.rsplit_once('|')).collect();
        if packages.is_empty() {
            return Err(format!("{tree:?} has listed no package"));
        }
        println!("{} packages with the dependencies of kind {edges}", packages.len());
        for (package, licence) in packages {
            if !is_allowed(licence, &allowed) {
                refused.insert(format!("{package} has {licence:?}"));
            }
        }
    }
    if refused.is_empty() {
        return Ok(());
    }
    Err(format!(
        "{}; take another crate, or allow the licence in {}",
        Vec::from_iter(refused).join(", "),
        file!()
    ))
}

fn is_allowed(expression: &str, allowed: &[&str]) -> bool {
    // Older crates write "MIT/Apache-2.0".
    Expression::parse_mode(expression, ParseMode::LAX).is_ok_and(|expression| {
        expression.evaluate(|term| term.license.id().is_some_and(|id| allowed.contains(&id.name)))
    })
}

/// Looks the dependencies up in the RustSec database. This needs the network, and its result
/// changes while the code does not, so it runs nightly and before a release, but not in CI.
///
/// # Errors
/// If a dependency has a known vulnerability, or cargo-audit cannot be installed.
pub(crate) fn advisories(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut program = PathBuf::from("cargo-audit");
    if output(Command::new(&program).arg("--version")).is_err() {
        let tools = target().join("tools");
        execute(
            Command::new("cargo")
                .args(["install", "--locked", "cargo-audit", "--root"])
                .arg(&tools),
        )?;
        program = tools.join("bin/cargo-audit");
    }
    execute(Command::new(&program).arg("audit").args(arguments).current_dir(root))
}

/// A setting for commands that only check the code, and need not optimise the C code of
/// dependencies.
pub(crate) const UNOPTIMISED: &str = "profile.dev.opt-level = 0";

/// Returns cargo options that replace the build script of `aws-lc-sys` with its output, for
/// commands that link nothing. The script compiles C code for over a minute.
pub(crate) fn without_aws_lc_build(triple: &str) -> [String; 2] {
    let mut lock = include_str!("../../../Cargo.lock").lines();
    lock.find(|line| *line == r#"name = "aws-lc-sys""#);
    let version = lock.next().and_then(|line| line.split('"').nth(1));
    let version = version.expect("Cargo.lock has a version of aws-lc-sys");
    // The key is the crate's `links` value.
    let script = format!("target.{triple}.aws_lc_{}", version.replace('.', "_"));
    [
        format!("--config={script}.rustc-cfg = ['{}']", triple.replace('-', "_")),
        format!("--config={script}.include = 'none'"),
    ]
}

/// The target triple of this machine's architecture on GNU/Linux.
pub(crate) fn native_triple() -> String {
    format!("{}-unknown-linux-gnu", std::env::consts::ARCH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn exactly_the_driver_and_its_dependencies_can_be_published() {
        let mut command = Command::new("cargo");
        command.args(["metadata", "--no-deps", "--offline", "--format-version=1"]);
        let metadata: Value = serde_json::from_slice(&output(&mut command).unwrap()).unwrap();
        let packages = metadata["packages"].as_array().unwrap();
        let exact_version = concat!("=", env!("CARGO_PKG_VERSION"));

        let mut publishable = BTreeSet::new();
        let mut needed = BTreeSet::from(["oxkeeper-driver"]);
        for package in packages.iter().filter(|package| package["publish"].is_null()) {
            let name = package["name"].as_str().unwrap();
            let manifest = Path::new(package["manifest_path"].as_str().unwrap());
            assert!(manifest.with_file_name("LICENSE").exists(), "{name} has no LICENSE");
            assert!(package["description"].is_string(), "{name} has no description");
            publishable.insert(name);

            for dependency in package["dependencies"].as_array().unwrap() {
                if dependency["path"].is_string() && dependency["kind"] != "dev" {
                    assert_eq!(dependency["req"], exact_version, "{name}: {dependency}");
                    needed.insert(dependency["name"].as_str().unwrap());
                }
            }
        }
        assert_eq!(publishable, needed);
    }

    #[test]
    fn licence_expression_needs_one_fully_allowed_alternative() {
        for (expression, expected) in [
            ("MIT/Apache-2.0", true),
            ("MIT OR LGPL-2.1-or-later", true),
            ("(MIT OR Apache-2.0) AND Unicode-3.0", true),
            ("Apache-2.0 WITH LLVM-exception", true),
            ("MIT AND GPL-3.0-only", false),
            ("MPL-2.0", false),
            ("LicenseRef-our-own", false),
            ("", false),
        ] {
            assert_eq!(is_allowed(expression, PERMISSIVE), expected, "{expression}");
        }
    }
}
