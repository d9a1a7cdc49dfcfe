//! Gives a step another build of the server, or of the C library, than the release build.

use super::builds::{
    ARM64_BUILD, ASSERTIONS_BUILD, DEBUG_BUILD, DEBUG_C_LIBRARY, RELEASE_BUILD, SHIPPED_BUILD,
    STATIC_BUILD,
};
use super::step::Step;
use crate::arch::Arch;
use crate::build::SHIPPED;
use crate::clients::{target, workspace};
use crate::prerequisites::MICROMAMBA;
use crate::sysroot;

const VARIABLE: &str = "OXKEEPER_BIN";

/// Texts in the names of the tests that the static binary cannot pass, each with the reason.
const NOT_STATIC: &[(&str, &str)] = &[
    ("kerberos", "the static binary refuses Kerberos"),
    ("unknown_principal", "the members authenticate with Kerberos"),
];

pub(super) fn debug(step: Step) -> Step {
    unless_chosen(step, DEBUG_BUILD, "debug")
}

pub(super) fn shipped(step: Step) -> Step {
    unless_chosen(step, SHIPPED_BUILD, SHIPPED)
}

/// Saves the release build if the developer has named a binary.
pub(super) fn release(step: Step) -> Step {
    unless_chosen(step, RELEASE_BUILD, "release")
}

/// The optimised server that checks the invariants.
pub(super) fn assertions(step: Step) -> Step {
    replace(step, ASSERTIONS_BUILD, "assertions")
}

/// The static binary, which is also the default image's.
pub(super) fn static_binary(step: Step) -> Step {
    let directory = format!("static/{}-unknown-linux-gnu/{SHIPPED}", Arch::NATIVE.0);
    let skipped = NOT_STATIC.iter().map(|(text, _)| format!("--skip={text}"));
    replace(step, STATIC_BUILD, &directory).args(&Vec::from_iter(skipped))
}

/// The arm64 server, which qemu emulates.
pub(super) fn arm64(step: Step) -> Step {
    let binary = sysroot::target_directory(Arch("aarch64"))
        .join("aarch64-unknown-linux-gnu/shipped/oxkeeper");
    none(step)
        .env(VARIABLE, workspace().join("compat-tests/qemu/oxkeeper"))
        .env("OXKEEPER_ARM64", binary)
        .after(&[ARM64_BUILD])
        .skip_without(&MICROMAMBA)
}

/// The arm64 server in an ensemble with native ones.
pub(super) fn arm64_and_native(step: Step) -> Step {
    let native = target().join(SHIPPED).join("oxkeeper");
    arm64(step).env("OXKEEPER_NATIVE", native).after(&[SHIPPED_BUILD])
}

/// For tests that build what they run.
pub(super) fn none(step: Step) -> Step {
    Step { after: Vec::new(), ..step }
}

/// The C library with assertions and overflow checks.
pub(super) fn debug_c_library(step: Step) -> Step {
    step.env("OXKEEPER_CAPI", target().join("capi-debug")).after(&[DEBUG_C_LIBRARY])
}

/// Replaces the release build, unless the step needs no server or a special one, or the developer
/// has named a binary.
fn unless_chosen(mut step: Step, build: &'static str, directory: &str) -> Step {
    if !step.waits_for(RELEASE_BUILD) {
        return step;
    }
    if std::env::var_os(VARIABLE).is_some() {
        step.after.retain(|earlier| earlier != RELEASE_BUILD);
        return step;
    }
    replace(step, build, directory)
}

/// Replaces the release build with one whose binary is in this directory below `target`.
fn replace(mut step: Step, build: &'static str, directory: &str) -> Step {
    step.after.retain(|earlier| earlier != RELEASE_BUILD);
    step.env(VARIABLE, target().join(directory).join("oxkeeper")).after(&[build])
}
