//! Selects the JDK for tests that a current one cannot serve.

use std::path::{Path, PathBuf};

/// Returns a program of Debian's JDK 17, such as `java` or `javac`. All other tests use the JDK in
/// `PATH`.
///
/// Oxkeeper's regular expressions, the dates of its data tools, and its rollback check of key
/// stores follow JDK 17.
///
/// # Panics
/// If that JDK is not installed.
pub fn jdk_17_program(name: &str) -> PathBuf {
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    let home = Path::new("/usr/lib/jvm").join(format!("java-17-openjdk-{architecture}"));
    let program = home.join("bin").join(name);
    assert!(
        program.exists(),
        "{} is missing: run `cargo xtask prerequisites java`",
        program.display()
    );
    program
}
