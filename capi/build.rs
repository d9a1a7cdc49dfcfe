//! Compiles what stable Rust cannot express: weak references.

const SOURCES: [&str; 2] = ["src/linked.c", "src/linked_openssl.c"];

fn main() {
    for file in SOURCES.iter().chain(&["src/linked.h"]) {
        println!("cargo::rerun-if-changed={file}");
    }

    cc::Build::new()
        .files(SOURCES)
        // A distribution's CFLAGS may enable LTO. The installer prelinks the static libraries, and
        // that step cannot read LTO objects.
        .flag("-fno-lto")
        .flag("-fvisibility=hidden")
        // A new warning of a distribution's compiler must not stop the build of its packages.
        .warnings_into_errors(std::env::var("PROFILE").is_ok_and(|profile| profile == "debug"))
        .compile("oxkeeper_c");
}
