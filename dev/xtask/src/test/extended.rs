//! The steps that CI omits. The release check and the soak share them, and test the shipped build.
//!
//! | result | meaning | in the next invocation |
//! |---|---|---|
//! | `ok` | passed | runs only with `--only` |
//! | `FAILED` | failed, timed out, or its prerequisites could not be installed | runs only with `--only` |
//! | `skipped` | the machine lacks micromamba, helm, XFS, huge pages, or the namespaces for Kubernetes | runs if it can |
//! | `not run` | not reached, interrupted, or its build failed | runs |

use std::fs;
use std::path::Path;

use super::builds::{
    ARM64_BUILD, ARM64_STATIC_BUILD, ASSERTIONS_BUILD, GLIBC_BUILD, OPTIMISED_PREVIOUS_BUILD,
    PREVIOUS_BUILD, SHIPPED_BUILD, STATIC_BUILD,
};
use super::checks::{DEBUG_BUILD, RELEASE_BUILD};
use super::step::Step;
use super::{black_box, quick, simulations, static_binary};
use crate::arch::Arch;
use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{
    CLUSTER_HOST, HBASE, HELM, HUGE_PAGES, JAVA, JAVA_3_10, KAFKA, KDC, KILL, MICROMAMBA, NETWORK,
    OLD_JAVA, PACKAGING, Prerequisite, SECURE_C_CLIENT, STRACE, TLS_TOOLS, XFS,
};
use crate::stage::files_below;
use crate::sysroot;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Suite {
    /// The quick black-box steps, and the tests that CI ignores unless they run ZooKeeper alone.
    ReleaseCheck,
    /// All tests, because the soak lengthens those of CI too.
    Soak,
}

/// A step with its place in the release check.
#[derive(Clone)]
pub(super) struct PlannedStep {
    pub part: u8,
    /// Estimated duration on two cores.
    pub minutes: u64,
    pub step: Step,
}

/// The part of steps that the release check omits.
const SOAK_ONLY: u8 = 0;

const PACKAGES: &str = "deployment::packages";
const CONTAINERS: &str = "deployment::containers";
const KUBERNETES: &str = "deployment::kubernetes";

/// Modules with ignored tests: the part, the estimated minutes, and how many cases the release
/// check runs at once. Cases that mostly wait get more threads.
const MODULES: &[(&str, u8, u64, usize)] = &[
    ("availability::chaos", 1, 4, 3),
    ("availability::failure_detection", 1, 1, 2),
    ("availability::healthy_leader", 1, 3, 1),
    ("availability::leader_kills", 1, 1, 2),
    ("availability::locks", 1, 12, 4),
    ("clients::clickhouse", 2, 4, 2),
    ("clients::hbase", 2, 5, 1),
    ("clients::kafka", 2, 5, 1),
    ("clients::third_party", 2, 1, 2),
    ("deployment::migration_guide", 2, 5, 2),
    ("deployment::old_versions", 2, 9, 2),
    (PACKAGES, 3, 4, 2),
    // Some cases compile the previous release, which would starve the servers of the others.
    ("deployment::reload", 2, 6, 1),
    ("deployment::rollback_check", 2, 5, 2),
    ("deployment::rolling_migration", 2, 2, 2),
    ("deployment::upgrade", 2, 3, 1),
    ("ensemble::local_sessions", 1, 1, 2),
    ("ensemble::mixed", 1, 10, 2),
    ("ensemble::quorum_options", 1, 2, 2),
    ("ensemble::read_only", 1, 1, 2),
    ("ensemble::reconfig", 1, 3, 2),
    ("ensemble::roles", 1, 4, 2),
    ("monitoring::collectors", 2, 5, 1),
    ("monitoring::console", 1, 1, 1),
    ("protocol::multi_read_limits", 1, 1, 1),
    ("security::drills", 2, 9, 2),
    ("security::secure_quorum", 1, 5, 2),
    ("storage::data_directories", 2, 2, 2),
    ("storage::drills", 2, 6, 1),
    ("storage::snapshot_schedule", 1, 2, 1),
    ("tools::cli", 1, 1, 2),
    ("tools::history", 1, 1, 1),
    // Their ignored tests compare ZooKeeper with itself.
    ("monitoring::admin_server", SOAK_ONLY, 0, 1),
    ("monitoring::four_letter_commands", SOAK_ONLY, 0, 1),
    ("protocol::random_requests", SOAK_ONLY, 0, 1),
    ("protocol::scripts", SOAK_ONLY, 0, 1),
];

/// The same values for a module that has ignored tests but no row.
const DEFAULT_ROW: (u8, u64, usize) = (2, 2, 1);

/// Filters for further cases that run no Oxkeeper.
const REFERENCE_ONLY: &[(&str, &str)] = &[
    ("availability::locks", "::java39"),
    ("storage::data_directories", "java39_reads_java39"),
    ("storage::data_directories", "java_tools_read_java_files"),
];

/// Ignored tests that have a step of their own, because they are long or have other needs: the
/// step, the module, a filter, the part and the estimated minutes.
const SEPARATE_STEPS: &[(&str, &str, &str, u8, u64)] = &[
    ("hbase-kerberos", "clients::hbase", "secured::", 2, 4),
    ("hbase-managed", "clients::hbase", "managed::", 2, 2),
    ("xfs", "protocol::resource_exhaustion", "xfs", 2, 1),
    ("helm", CONTAINERS, "_extended", 2, 4),
    ("package migration", PACKAGES, "migration::", 3, 4),
    ("old_glibc", "security::kerberos_servers", "old_glibc", 3, 1),
    ("static binary", PACKAGES, "static_binary", 3, 1),
    ("arm64 packages", PACKAGES, "arm64::", 3, 1),
    ("source packages", PACKAGES, "source::packages", 3, 18),
    ("kubernetes_accepts", CONTAINERS, "kubernetes_accepts", 3, 2),
    ("cargo install", PACKAGES, "source::cargo_install", SOAK_ONLY, 0),
];

/// Modules that also run on the server with debug assertions: the estimated minutes, and how many
/// cases run at once.
const WITH_ASSERTIONS: &[(&str, u64, usize)] = &[
    ("availability::chaos", 6, 3),
    ("deployment::reload", 10, 1),
    ("ensemble::mixed", 14, 2),
    ("security::drills", 11, 2),
    ("storage::drills", 8, 2),
];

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
const MATRIX_STEPS: usize = 10;

/// Returns the steps of a suite by part, without their builds.
pub(super) fn steps(root: &Path, suite: Suite) -> Vec<PlannedStep> {
    // The tests of Kubernetes run only inside the cluster's sandbox.
    let modules = black_box::modules().filter(|module| *module != KUBERNETES);
    let mut steps: Vec<_> = modules.map(|module| module_step(root, module, suite)).collect();
    for &(name, module, filter, part, minutes) in SEPARATE_STEPS {
        let step = with_needs(black_box::ignored(name, module, filter), module);
        steps.push(PlannedStep { part, minutes, step });
    }
    if suite == Suite::ReleaseCheck {
        steps.extend(quick_steps());
    }
    steps.extend(fault_matrix());
    steps.extend(with_assertions());
    steps.extend(under_qemu(root));
    let slow_links = Step::tests("slow links", "binary")
        .args(&["--ignored"])
        .needs(&[&JAVA, &KILL, &NETWORK, &TLS_TOOLS]);
    steps.push(PlannedStep { part: 2, minutes: 2, step: slow_links });
    let huge_pages = Step::new("huge pages", &["cargo", "test", "-p", "oxkeeper-kernel", "--lib"])
        .args(&["--", "--ignored"])
        .expecting_tests()
        .skip_without(&HUGE_PAGES);
    steps.push(PlannedStep { part: 2, minutes: 1, step: huge_pages });
    let packages = DRIVER_CRATES.map(|name| format!("--package=oxkeeper-{name}"));
    let crates = Step::new("cargo package", &["cargo", "package"]).args(&packages);
    steps.push(PlannedStep { part: 1, minutes: 8, step: crates });
    let kubernetes = Step::xtask("kubernetes", &["real", "kubernetes"])
        .expecting_tests()
        .after(&[GLIBC_BUILD, STATIC_BUILD, PREVIOUS_BUILD])
        .skip_without(&CLUSTER_HOST);
    steps.push(PlannedStep { part: 3, minutes: 22, step: kubernetes });
    steps.retain(|planned| suite == Suite::Soak || planned.part != SOAK_ONLY);
    steps.sort_by_key(|planned| planned.part);

    let mut steps: Vec<_> = steps.into_iter().map(with_shipped_server).collect();
    // The soak draws seeds of its own.
    if suite == Suite::ReleaseCheck {
        steps.extend(simulations::release_steps(env!("CARGO_PKG_VERSION")));
        steps.extend(static_binary::steps());
    }
    steps
}

fn with_shipped_server(planned: PlannedStep) -> PlannedStep {
    PlannedStep { step: black_box::with_server(planned.step, SHIPPED_BUILD, SHIPPED), ..planned }
}

/// Returns the steps that CI runs only on the debug server.
fn quick_steps() -> impl Iterator<Item = PlannedStep> {
    quick::steps().into_iter().map(|step| {
        let name = format!("quick::{}", step.name);
        PlannedStep { part: 1, minutes: 1, step: step.named(&name) }
    })
}

/// Returns the step for all of a module's tests that have no separate step.
fn module_step(root: &Path, module: &str, suite: Suite) -> PlannedStep {
    let separate = SEPARATE_STEPS.iter().filter(|(_, owner, ..)| *owner == module);
    let mut skipped: Vec<&str> = separate.map(|(_, _, filter, ..)| *filter).collect();
    let (part, minutes, threads) = match MODULES.iter().find(|(name, ..)| *name == module) {
        Some(&(_, part, minutes, threads)) => (part, minutes, threads),
        None if skipped.is_empty() && has_ignored_tests(root, module) => DEFAULT_ROW,
        None => (SOAK_ONLY, 0, 1),
    };
    let mut step = with_needs(black_box::step(module), module);
    if suite == Suite::Soak {
        step = step.args(&["--include-ignored"]);
    } else {
        let threads = format!("--test-threads={threads}");
        step = step.without_thread_count().args(&["--ignored", &threads]);
        let reference_only = REFERENCE_ONLY.iter().filter(|(owner, _)| *owner == module);
        skipped.extend(reference_only.map(|(_, filter)| *filter));
    }
    for filter in skipped {
        step = step.args(&[format!("--skip={filter}")]);
    }
    PlannedStep { part, minutes, step }
}

/// Reads the module's sources, so that listing the steps needs no build.
fn has_ignored_tests(root: &Path, module: &str) -> bool {
    let directory = root.join("compat-tests/tests").join(module.replace("::", "/"));
    let submodules = files_below(&directory, &[]).unwrap_or_default();
    let submodules = submodules.iter().map(|file| directory.join(file));
    let mut files = submodules.chain([directory.with_extension("rs")]);
    files.any(|file| fs::read_to_string(file).is_ok_and(|text| text.contains("#[ignore")))
}

/// Returns what a module's ignored tests need beyond the prerequisites of CI.
pub(super) fn prerequisites(module: &str) -> Vec<&'static Prerequisite> {
    match module {
        "clients::hbase" => vec![&HBASE],
        "clients::kafka" => vec![&KAFKA],
        "clients::third_party" | "protocol::multi_read_limits" => vec![&JAVA_3_10],
        "security::line_ports" => vec![&JAVA_3_10],
        // The sources of the C client include Apache's scripts.
        "deployment::migration_guide" => vec![&OLD_JAVA, &KDC, &SECURE_C_CLIENT],
        "deployment::old_versions" => vec![&OLD_JAVA, &KDC],
        "deployment::rollback_check" => vec![&OLD_JAVA, &JAVA_3_10],
        CONTAINERS => vec![&HELM],
        _ => Vec::new(),
    }
}

fn with_needs(step: Step, module: &str) -> Step {
    let step = step.needs(&prerequisites(module));
    match step.name.as_str() {
        "helm" | CONTAINERS => step.skip_without(&HELM),
        "kubernetes_accepts" => step.skip_without(&MICROMAMBA),
        "xfs" => step.skip_without(&XFS),
        "deployment::reload" | "deployment::upgrade" => step.after(&[PREVIOUS_BUILD]),
        "static binary" => step.after(&[STATIC_BUILD]).needs(&[&STRACE]),
        "arm64 packages" => {
            step.after(&[ARM64_BUILD, ARM64_STATIC_BUILD]).skip_without(&MICROMAMBA)
        }
        "old_glibc" => {
            Step { after: vec![GLIBC_BUILD], ..step }.needs(&[&PACKAGING]).skip_without(&MICROMAMBA)
        }
        // These build what they run.
        "source packages" | "cargo install" => Step { after: Vec::new(), ..step },
        _ => step,
    }
}

/// A step reuses stored runs, so an interrupted one continues where it stopped.
fn fault_matrix() -> impl Iterator<Item = PlannedStep> {
    (1..=MATRIX_STEPS).map(|number| {
        let step = Step::xtask(&format!("faults::{number}"), &["faults", "--part"])
            .args(&[format!("{number}/{MATRIX_STEPS}")])
            .after(&[DEBUG_BUILD, SHIPPED_BUILD, OPTIMISED_PREVIOUS_BUILD]);
        PlannedStep { part: 4, minutes: 8, step }
    })
}

/// Returns the steps that check the invariants in real processes. They include the tests of CI.
fn with_assertions() -> impl Iterator<Item = PlannedStep> {
    WITH_ASSERTIONS.iter().map(|&(module, minutes, threads)| {
        let mut step = with_needs(black_box::step(module), module)
            .named(&format!("assertions::{}", module.replace("::", "-")))
            .without_thread_count()
            .args(&["--include-ignored", &format!("--test-threads={threads}")])
            .env("OXKEEPER_BIN", target().join("assertions/oxkeeper"))
            .after(&[ASSERTIONS_BUILD]);
        step.after.retain(|build| *build != RELEASE_BUILD);
        PlannedStep { part: 5, minutes, step }
    })
}

/// Returns the steps that run the arm64 server, which qemu emulates.
fn under_qemu(root: &Path) -> [PlannedStep; 2] {
    let binary = sysroot::target_directory(Arch("aarch64"))
        .join("aarch64-unknown-linux-gnu/shipped/oxkeeper");
    let emulated = |name, path, filter| {
        Step { after: vec![ARM64_BUILD], ..black_box::step(path) }
            .named(name)
            .args(&["--include-ignored", filter])
            .env("OXKEEPER_BIN", root.join("compat-tests/qemu/oxkeeper"))
            .env("OXKEEPER_ARM64", &binary)
            .skip_without(&MICROMAMBA)
    };
    let kills = "kills_under_load_lose_no_write::all_oxkeeper";
    [
        // Not those with reloads, in which the server executes a binary.
        emulated("arm64 scripts", "protocol::scripts", "oxkeeper_matches_java39"),
        emulated("arm64 ensembles", "ensemble::mixed", kills)
            .env("OXKEEPER_NATIVE", target().join("shipped/oxkeeper"))
            .after(&[SHIPPED_BUILD]),
    ]
    .map(|step| PlannedStep { part: 3, minutes: 3, step })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;
    use crate::stage::StagingDir;

    #[test]
    fn every_row_names_a_module_with_ignored_tests() {
        let separate = SEPARATE_STEPS.iter().map(|(_, module, ..)| module);
        for module in MODULES.iter().map(|(module, ..)| module).chain(separate) {
            assert!(has_ignored_tests(&workspace(), module), "{module}");
        }
    }

    #[test]
    fn the_release_check_repeats_the_quick_steps_and_uses_no_release_build() {
        let planned = steps(&workspace(), Suite::ReleaseCheck);
        assert!(planned.iter().all(|planned| !planned.step.after.contains(&RELEASE_BUILD)));

        for quick in quick::steps() {
            let repeat = planned.iter().find(|planned| planned.step.command == quick.command);
            assert!(repeat.expect(&quick.name).step.after.contains(&SHIPPED_BUILD));
        }
    }

    #[test]
    fn a_module_joins_the_release_check_with_its_first_ignored_test() {
        let root = tempfile::tempdir().unwrap();
        let is_checked = || {
            let steps = steps(root.path(), Suite::ReleaseCheck);
            steps.iter().any(|planned| planned.step.name == "storage::fsync")
        };
        assert!(!is_checked());
        let tests = StagingDir(root.path().join("compat-tests/tests"));
        tests.text("storage/fsync/slow.rs", "#[ignore]").unwrap();
        assert!(is_checked());
    }
}
