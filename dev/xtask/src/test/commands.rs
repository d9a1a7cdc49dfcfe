//! The commands of the steps that are no Rust tests, and the changes to the commands of others.
//! Each function that makes a step takes its name.

use std::path::PathBuf;

use super::builds::{
    DEBUG_BUILD, GLIBC_BUILD, OPTIMISED_PREVIOUS_BUILD, PREVIOUS_BUILD, RELEASE_BUILD, STATIC_BUILD,
};
use super::step::Step;
use crate::arch::Arch;
use crate::bench;
use crate::clients::{directory, target, workspace};
use crate::dependencies::{UNOPTIMISED, native_triple, without_aws_lc_build};
use crate::stage::names_in;

const BLACK_BOX: &str = "--exclude=oxkeeper-compat-tests";

const GO_LINT: &str = "cd compat-tests/porcupine; gofmt -d .; go vet";

/// The other scripts in that directory have no type annotations.
const PYTHON_LINT: &str = r#"PATH="$TOOLS:$PATH"; script=dev/bench/subtrees.py
    ruff check --no-cache --select ANN,B,F,UP "$script"
    mypy --cache-dir /dev/null --strict --allow-untyped-calls --follow-imports silent "$script""#;

const CONSOLE_LINT: &str = r#"PATH="$TOOLS:$PATH"
    oxlint --deny-warnings compat-tests/clients/console
    cd crates/operations/monitor/console
    prettier --config .prettierrc.json --check . \
        ../../../../compat-tests/clients/console/live.js \
        ../../../../compat-tests/clients/console/login_proxy.js \
        ../../../../compat-tests/clients/console/user.js
    oxlint --deny-warnings
    tsc"#;

const WORKFLOW_LINT: &str = r#"shellcheck -x .ci/*; PATH="$PATH:$TOOLS" actionlint"#;

/// The driver and the crates that it needs. Cargo finds an unpublished one only in the same command.
const DRIVER_CRATES: [&str; 13] = [
    "auth",
    "base",
    "client",
    "driver",
    "java-text",
    "kerberos",
    "kernel",
    "keystore",
    "net",
    "proto",
    "sasl",
    "tls",
    "x509",
];

/// The scenarios of the fault matrix are divided among this many steps. Each flagged scenario adds
/// minutes, and a step must stay within its time limit even if half of its scenarios are flagged.
pub(super) const MATRIX_STEPS: u64 = 10;

/// Filters for the tests that do not run under qemu.
const NOT_EMULATED: &[&str] = &[
    // They repeat one scenario with thousands of seeds or corrupt bytes, for over an hour.
    "corruption::",
    "power_loss::",
    "standalone::",
    // They need `madvise`, which qemu does not pass to the kernel.
    "collapsing_an_unmapped_range_fails",
    "prefaulted_pages_are_resident",
];

/// Returns the number in a name such as `faults::3`.
pub(super) fn number_of(name: &str) -> u64 {
    let number = name.rsplit("::").next().and_then(|number| number.parse().ok());
    number.expect("the table numbers these steps")
}

/// The command outside the workspace is formatted too.
pub(super) fn format(name: &str) -> Step {
    let script = "cargo fmt --all --check; rustfmt --edition 2024 --check dev/fuzz/libfuzzer/src/*";
    Step::new(name, &["sh", "-ec", script]).timeout_minutes(10)
}

pub(super) fn licences(name: &str) -> Step {
    Step::xtask(name, &["licences"]).timeout_minutes(10)
}

pub(super) fn clippy(name: &str) -> Step {
    check(name, &["cargo", "clippy", "--all-targets"]).args(&["--", "-D", "warnings"])
}

pub(super) fn docs(name: &str) -> Step {
    check(name, &["cargo", "doc", "--no-deps"]).env("RUSTDOCFLAGS", "-D warnings")
}

fn check(name: &str, command: &[&str]) -> Step {
    Step::new(name, command)
        .args(&["--workspace", "--keep-going", "--config", UNOPTIMISED, "--target-dir"])
        .args(&[lint_directory()])
        .args(&without_aws_lc_build(&native_triple()))
}

/// These commands have other settings than the debug build, whose files they would replace.
fn lint_directory() -> PathBuf {
    target().join("lint")
}

pub(super) fn go_lint(name: &str) -> Step {
    Step::new(name, &["sh", "-ec", GO_LINT])
}

pub(super) fn python_lint(name: &str) -> Step {
    Step::new(name, &["sh", "-ec", PYTHON_LINT]).env("TOOLS", directory("ruff/bin"))
}

pub(super) fn console_lint(name: &str) -> Step {
    Step::new(name, &["sh", "-ec", CONSOLE_LINT])
        .env("TOOLS", directory("console/node_modules/.bin"))
}

pub(super) fn workflow_lint(name: &str) -> Step {
    Step::new(name, &["sh", "-ec", WORKFLOW_LINT]).env("TOOLS", directory("actionlint/bin"))
}

pub(super) fn doc_tests(name: &str) -> Step {
    Step::new(name, &["cargo", "test", "--no-fail-fast", "--workspace", BLACK_BOX, "--doc"])
        .expecting_tests()
}

pub(super) fn fallbacks(name: &str) -> Step {
    Step::new(name, &["cargo", "test", "-p", "oxkeeper-kernel", "--lib"])
        .args(&["--features", "portable", "--config", UNOPTIMISED, "--target-dir"])
        .args(&[lint_directory()])
        .expecting_tests()
}

/// It has a directory of its own, so that no other test gets this binary.
pub(super) fn binary_with_fallbacks(name: &str) -> Step {
    Step::new(name, &["cargo", "test", "-p", "oxkeeper", "--test=binary", "smoke::"])
        .args(&["--features", "portable", "--config", UNOPTIMISED, "--target-dir"])
        .args(&[target().join("portable")])
        .expecting_tests()
}

pub(super) fn instructions(name: &str) -> Step {
    Step::new(name, &bench::count_command(&target(), false)).after(&[RELEASE_BUILD, DEBUG_BUILD])
}

pub(super) fn cargo_package(name: &str) -> Step {
    let packages = DRIVER_CRATES.map(|name| format!("--package=oxkeeper-{name}"));
    Step::new(name, &["cargo", "package"]).args(&packages)
}

/// A step that `cargo xtask step` knows by its name.
pub(super) fn internal(name: &str) -> Step {
    Step::internal(name, &[name])
}

/// A step reuses stored runs, so an interrupted one continues where it stopped.
pub(super) fn fault_matrix(name: &str) -> Step {
    Step::xtask(name, &["faults", "--part", &format!("{}/{MATRIX_STEPS}", number_of(name))])
        .after(&[DEBUG_BUILD, RELEASE_BUILD, OPTIMISED_PREVIOUS_BUILD])
}

pub(super) fn standalone_simulations(name: &str) -> Step {
    Step::new(name, &["cargo", "test", "--profile=assertions", "-p", "oxkeeper-sim"])
        .args(&["--test", "sim", "standalone::", "--", "--nocapture"])
        .env("OXKEEPER_SEEDS", "20000")
        .expecting_tests()
}

pub(super) fn arm64_unit_tests(name: &str) -> Step {
    let triple = "aarch64-unknown-linux-gnu";
    let emulator = Arch::ARM64.emulator().join(" ");
    let mut skipped: Vec<_> = NOT_EMULATED.iter().map(|test| format!("--skip={test}")).collect();
    // These start an arm64 binary, which needs binfmt_misc. A container cannot register qemu there.
    for file in names_in(&workspace().join("oxkeeper/tests/binary")).unwrap_or_default() {
        skipped.push(format!("--skip={}::", file.trim_end_matches(".rs")));
    }

    Step::new(name, &["cargo", "test", "--no-fail-fast", "--tests", "--target", triple])
        .args(&["--workspace", BLACK_BOX, "--exclude=oxkeeper-bench", "--exclude=oxkeeper-fuzz"])
        .args(&["--exclude=xtask", "--config", &format!("target.{triple}.runner = '{emulator}'")])
        .args(&["--"])
        .args(&skipped)
        .env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", Arch::ARM64.tool("gcc"))
        .expecting_tests()
}

/// Runs the tests inside the sandbox of a one-node cluster.
pub(super) fn in_kubernetes(step: Step) -> Step {
    Step { command: internal("kubernetes").command, after: Vec::new(), ..step }.after(&[
        GLIBC_BUILD,
        STATIC_BUILD,
        PREVIOUS_BUILD,
    ])
}

/// Runs the tests in a network namespace, because Chromium aborts its requests whenever another
/// test adds an interface.
pub(super) fn in_own_network(mut step: Step) -> Step {
    let prefix = ["unshare", "--net", "sh", "-ec", r#"ip link set lo up; exec "$@""#, "sh"];
    step.command.splice(0..0, prefix.map(Into::into));

    // Cargo can download nothing there, so this build has to fetch the dependencies.
    step.after(&[DEBUG_BUILD])
}

/// The system's configuration could make the Kerberos library ask name servers.
pub(super) fn without_krb5_conf(step: Step) -> Step {
    step.env("KRB5_CONFIG", "/dev/null")
}
