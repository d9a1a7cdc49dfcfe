//! The release check's steps that repeat black-box tests on the static binary, which is also the
//! default image's.

use super::black_box;
use super::builds::{PREVIOUS_BUILD, STATIC_BUILD};
use super::checks::RELEASE_BUILD;
use super::extended::{self, PlannedStep};
use super::step::{Step, Tests};
use crate::arch::Arch;
use crate::build::SHIPPED;
use crate::clients::target;
use crate::prerequisites::{JAVA, KILL, NETWORK, TLS_TOOLS};

const PART: u8 = 7;

/// The tests of `oxkeeper/tests`.
const BINARY: &str = "binary";
const RELOAD: &str = "deployment::reload";

/// The modules for the binary, reloads and TLS, each with its estimated minutes.
const MODULES: &[(&str, u64)] = &[
    (BINARY, 4),
    (RELOAD, 10),
    ("security::certificate_validation", 1),
    ("security::file_formats", 1),
    ("security::generated_certificates", 1),
    ("security::line_ports", 1),
    ("security::secure_clients", 2),
    ("security::secure_http", 1),
    ("security::secure_quorum", 8),
    ("security::secure_tools", 1),
];

/// Texts in the names of the tests that are left out, each with the reason.
const LEFT_OUT: &[(&str, &str)] = &[
    ("kerberos", "the static binary refuses Kerberos"),
    ("unknown_principal", "the members authenticate with Kerberos"),
];

pub(super) fn steps() -> impl Iterator<Item = PlannedStep> {
    MODULES.iter().map(|&(module, minutes)| PlannedStep { part: PART, minutes, step: step(module) })
}

fn step(module: &str) -> Step {
    let mut step = match module {
        BINARY => Step::tests(BINARY, BINARY).needs(&[&JAVA, &KILL, &NETWORK, &TLS_TOOLS]),
        RELOAD => black_box::step(module).after(&[PREVIOUS_BUILD]),
        _ => black_box::step(module).needs(&extended::prerequisites(module)),
    };
    step.after.retain(|build| *build != RELEASE_BUILD);
    step.tests = Tests::Required;

    let triple = format!("{}-unknown-linux-gnu", Arch::NATIVE.0);
    step.named(&format!("static::{}", module.replace("::", "-")))
        .without_thread_count()
        .args(&["--include-ignored", "--test-threads=2"])
        .args(&Vec::from_iter(LEFT_OUT.iter().map(|(text, _)| format!("--skip={text}"))))
        .env("OXKEEPER_BIN", target().join("static").join(triple).join(SHIPPED).join("oxkeeper"))
        .after(&[STATIC_BUILD])
}
