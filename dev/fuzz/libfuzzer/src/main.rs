//! Runs the target that `OXKEEPER_FUZZ_TARGET` names. `cargo xtask test libfuzzer` starts it.

#![no_main]

use std::sync::LazyLock;

static TARGET: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = std::env::var("OXKEEPER_FUZZ_TARGET").expect("OXKEEPER_FUZZ_TARGET is set");
    oxkeeper_fuzz::function(&name)
});

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| TARGET(bytes));
