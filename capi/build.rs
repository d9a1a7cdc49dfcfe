//! Compiles `log_message.c`. Stable Rust cannot define variadic functions.

fn main() {
    println!("cargo::rerun-if-changed=src/log_message.c");
    cc::Build::new()
        .file("src/log_message.c")
        .flag("-fvisibility=hidden")
        // A new warning of a distribution's compiler must not stop the build of its packages.
        .warnings_into_errors(std::env::var("PROFILE").is_ok_and(|profile| profile == "debug"))
        .compile("oxkeeper_log_message");
}
