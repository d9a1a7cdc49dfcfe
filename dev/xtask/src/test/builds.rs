//! The builds that steps can wait for. Each target of a release is a step of its own.
//!
//! The tests of packages call `cargo xtask dist` with the same options, so cargo compiles nothing
//! for them.

use super::checks;
use super::step::Step;
use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{ARM64, COMPILERS, MICROMAMBA, PACKAGING};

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
        checks::release_build(),
        checks::debug_build(),
        checks::c_library(),
        checks::debug_c_library(),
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

/// Returns the estimated duration on two cores, in an empty target directory.
pub(super) fn minutes(name: &str) -> u64 {
    match name {
        checks::C_LIBRARY | checks::DEBUG_C_LIBRARY => 1,
        PREVIOUS_BUILD => 3,
        SHIPPED_BUILD | GLIBC_BUILD | ARM64_BUILD | OPTIMISED_PREVIOUS_BUILD => 6,
        _ => 5,
    }
}
