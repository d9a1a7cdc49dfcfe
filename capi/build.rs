//! Compiles `log_message.c`. Stable Rust cannot define variadic functions.

fn main() {
    println!("cargo::rerun-if-changed=src/log_message.c");
    cc::Build::new()
        .file("src/log_message.c")
        .flag("-fvisibility=hidden")
        .warnings_into_errors(true)
        .compile("oxkeeper_log_message");
}
