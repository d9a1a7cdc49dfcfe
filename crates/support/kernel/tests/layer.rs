//! Checks that Linux-specific code stays in this crate. `cargo xtask test macos` cannot detect a `/proc`
//! path or a call that behaves differently on macOS, since both compile.

use std::fs;
use std::path::{Path, PathBuf};

/// Text that the product's other crates must not contain, and what to use in its place.
const FORBIDDEN: &[(&str, &str)] = &[
    ("\"/proc", "a function of crates/support/kernel"),
    ("\"/sys/", "a function of crates/support/kernel"),
    ("os::linux", "a function of crates/support/kernel"),
    ("target_os", "a function of crates/support/kernel"),
    ("SYS_", "a function of crates/support/kernel"),
    ("SeekFrom::Data", "files::next_data"),
    ("::nice(", "threads::lower_priority"),
    ("fsync(&", "File::sync_all, which is durable on macOS too"),
    ("fdatasync(&", "File::sync_data, which is durable on macOS too"),
];

fn add_sources(directory: &Path, sources: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            add_sources(&path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.push(path);
        }
    }
}

#[test]
fn only_the_kernel_crate_has_linux_specific_code() {
    let kernel = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = kernel.ancestors().nth(3).expect("the crate lies in a group of crates");
    let list = |directory| fs::read_dir(directory).expect("a directory").flatten();
    let crates = list(root.join("crates")).flat_map(|group| list(group.path()));
    let crates = crates.map(|entry| entry.path()).filter(|path| path != kernel && path.is_dir());
    let mut sources = Vec::new();
    let server_crates = list(root.join("server")).map(|entry| entry.path());
    let server_crates = server_crates.filter(|path| path.join("Cargo.toml").exists());
    for package in crates.chain(server_crates).chain([root.join("server"), root.join("oxkeeper")]) {
        add_sources(&package.join("src"), &mut sources);
    }
    assert!(sources.iter().any(|path| path.ends_with("store/src/disk.rs")));
    assert!(sources.iter().any(|path| path.ends_with("node/src/disk.rs")));

    let mut found = Vec::new();
    for path in sources.iter().filter(|path| !path.ends_with("tests.rs")) {
        let text = fs::read_to_string(path).expect("a source file");
        // Tests may ask Linux what the product has done.
        let product = text.lines().take_while(|line| *line != "mod tests {");
        for (line, number) in product.zip(1..) {
            let code = line.split("// ").next().unwrap_or_default();
            for (text, remedy) in FORBIDDEN.iter().filter(|(text, _)| code.contains(text)) {
                found.push(format!("{}:{number}: {text}; use {remedy}", path.display()));
            }
        }
    }
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}
