//! The `JAVA_HOME` directory, and the packages that install it beside a vendor's ZooKeeper.

use std::path::{Path, PathBuf};

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;

use super::{built_packages, run_ok, text};

/// The directory, relative to `/usr`.
pub(super) const IN_PACKAGES: &str = "lib/oxkeeper/java-home";

/// Asserts that the only `java` below the prefix is in this directory, and is the prefix's binary.
pub(super) fn assert_installed(prefix: &Path, java_home: &str) {
    let java = prefix.join(java_home).join("bin/java");
    assert_eq!(run_ok("find", &[text(prefix), "-name", "java"]).trim(), text(&java));
    assert_eq!(java.canonicalize().unwrap(), prefix.join("bin/oxkeeper").canonicalize().unwrap());
}

fn binary_package(extension: &str) -> PathBuf {
    let mut packages = built_packages(extension).into_iter();
    packages.find(|path| text(path).contains("/oxkeeper-bin")).expect("oxkeeper-bin")
}

fn assert_only_own_files(root: &Path) {
    assert_installed(&root.join("usr"), IN_PACKAGES);
    let files = run_ok("find", &[text(root), "-printf", "%P\n"]);
    assert!(!files.contains("zookeeper") && !files.contains("systemd"), "{files}");
}

#[test]
fn debian_binary_package_has_no_conflict_script_or_service() {
    let package = binary_package(".deb");
    let root = TemporaryDirectory::new();
    let fields = ["-f", text(&package), "Conflicts", "Breaks", "Replaces", "Provides"];
    assert_eq!(run_ok("dpkg-deb", &fields).trim(), "");
    run_ok("dpkg-deb", &["-R", text(&package), text(&root.path)]);
    assert_eq!(run_ok("ls", &[text(&root.path.join("DEBIAN"))]), "control\nmd5sums\n");
    assert_only_own_files(&root.path);
}

#[test]
fn binary_rpm_has_no_conflict_script_or_service() {
    let package = binary_package(".rpm");
    let root = TemporaryDirectory::new();
    let query = ["-qp", "--conflicts", "--obsoletes", "--scripts", text(&package)];
    assert_eq!(run_ok("rpm", &query).trim(), "");
    run_ok("rpm", &["--root", text(&root.path), "--nodeps", "-i", text(&package)]);
    assert_only_own_files(&root.path);
}
