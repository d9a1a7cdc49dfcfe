//! The builds that steps can wait for. Each target of a release is a step of its own.
//!
//! The tests of packages call `cargo xtask dist` with the same options, so cargo compiles nothing
//! for them.

use super::step::{Lane, Step};
use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{ARM64, COMPILERS, MICROMAMBA, PACKAGING};

pub(super) const RELEASE_BUILD: &str = "release build";
pub(super) const DEBUG_BUILD: &str = "debug build";
pub(super) const C_LIBRARY: &str = "C library";
/// It includes the library for ThreadSanitizer.
pub(super) const DEBUG_C_LIBRARY: &str = "debug C library";
pub(super) const SHIPPED_BUILD: &str = "shipped build";
pub(super) const ASSERTIONS_BUILD: &str = "assertions build";
pub(super) const SIMULATOR_BUILD: &str = "simulator build";
pub(super) const PREVIOUS_BUILD: &str = "previous release build";
pub(super) const OPTIMISED_PREVIOUS_BUILD: &str = "optimised previous release build";
pub(super) const GLIBC_BUILD: &str = "glibc 2.17 build";
pub(super) const STATIC_BUILD: &str = "static build";
pub(super) const ARM64_BUILD: &str = "arm64 build";
pub(super) const ARM64_STATIC_BUILD: &str = "arm64 static build";

pub(super) fn all() -> Vec<Step> {
    let dist = |name, kind| {
        let step = Step::xtask(name, &["dist", kind, "--quick", "--out"]);
        step.args(&[target().join("tmp/builds")]).needs(&[&PACKAGING]).build()
    };
    let for_arm64 = |step: Step| step.args(&["--target", "aarch64"]).needs(&[&ARM64]);
    vec![
        debug_build(),
        Step::xtask(C_LIBRARY, &["install-capi", "--prefix"])
            .args(&[target().join("capi")])
            .build(),
        Step::xtask(DEBUG_C_LIBRARY, &["install-capi", "--debug", "--prefix"])
            .args(&[target().join("capi-debug")])
            .build(),
        // This reuses the build of `cargo run --release`, which resolves the same features.
        Step::new(RELEASE_BUILD, &["cargo", "build", "--release", "-p", "oxkeeper"]).build(),
        Step::new(SHIPPED_BUILD, &["cargo", "build", "--profile", SHIPPED, "-p", "oxkeeper"])
            .build(),
        Step::new(ASSERTIONS_BUILD, &["cargo", "build", "--profile=assertions", "-p", "oxkeeper"])
            .build(),
        Step::new(
            SIMULATOR_BUILD,
            &["cargo", "build", "--profile=assertions", "-p", "oxkeeper-sim"],
        )
        .build(),
        Step::xtask(PREVIOUS_BUILD, &["build-previous"]).needs(&[&COMPILERS]).build(),
        Step::xtask(OPTIMISED_PREVIOUS_BUILD, &["build-previous", "--optimised"])
            .needs(&[&COMPILERS])
            .build(),
        dist(GLIBC_BUILD, "deb").skip_without(&MICROMAMBA),
        dist(STATIC_BUILD, "static"),
        for_arm64(dist(ARM64_BUILD, "deb")).skip_without(&MICROMAMBA),
        for_arm64(dist(ARM64_STATIC_BUILD, "static")),
    ]
}

/// The server with its debug assertions, and the load generator. Selecting a test makes cargo
/// resolve features as it does for the test steps, so that no crate is compiled twice.
pub(super) fn debug_build() -> Step {
    Step::new(DEBUG_BUILD, &["cargo", "build", "--workspace", "--test=testkit"])
        .args(&["--bin=oxkeeper", "--bin=oxkeeper-bench"])
        .build()
}

/// Returns the builds that these steps wait for.
pub(super) fn needed_by(steps: &[Step]) -> Vec<Step> {
    let is_needed = |build: &Step| steps.iter().any(|step| step.waits_for(&build.name));
    all().into_iter().filter(is_needed).collect()
}

/// Puts the steps into the main lane, behind the builds that they need.
pub(super) fn in_one_lane(steps: Vec<Step>) -> Vec<Step> {
    let steps = needed_by(&steps).into_iter().chain(steps);
    steps.map(|step| step.lane(Lane::Main)).collect()
}

/// Returns the estimated duration on two cores, in an empty target directory.
pub(super) fn minutes(name: &str) -> u64 {
    match name {
        C_LIBRARY | DEBUG_C_LIBRARY => 1,
        PREVIOUS_BUILD => 3,
        SHIPPED_BUILD | GLIBC_BUILD | ARM64_BUILD | OPTIMISED_PREVIOUS_BUILD => 6,
        _ => 5,
    }
}
