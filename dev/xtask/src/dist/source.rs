//! The source tarball: the repository, all crates that it depends on, the directory `debian` and
//! the spec. Packages are built from it without a network.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::Value;

use super::{Dist, VERSION, packages};
use crate::install::EXAMPLE_BUILD_OUTPUTS;
use crate::process::{cargo, output, text};
use crate::stage::{StagingDir, files_below, names_in, path_error, read};

/// How the directories of crates begin that `Cargo.lock` names, but that no build for Unix
/// compiles. They are a large part of all bytes, and contain compiled code.
const UNUSED_CRATES: &[&str] = &["ring-", "wasi", "windows", "wit-bindgen"];

/// Texts of licences that are not free, from the list in the crate `spdx`. No code is under them,
/// but Debian's archive refuses every source package that contains one.
const UNFREE_TEXTS: &[&str] =
    &["src/text/licenses/JSON", "src/text/licenses/PHP-3.0", "src/text/licenses/PHP-3.01"];

const USE_VENDORED: &str = "
[source.crates-io]
replace-with = \"vendored-sources\"

[source.vendored-sources]
directory = \"vendor\"
";

pub(super) fn tarball(dist: &mut Dist) -> Result<(), String> {
    let root = &dist.root;
    if root.join("vendor").exists() {
        println!("skipped: this is an unpacked source tarball");
        return Ok(());
    }
    let (stage, name) = (dist.stage("source")?, format!("oxkeeper-{VERSION}"));
    let tree = stage.subdirectory(&name);
    for file in files(dist)? {
        let from = root.join(&file);
        if let Ok(to) = fs::read_link(&from) {
            tree.link(to, &file)?;
        } else {
            let mode = fs::metadata(&from).map_err(path_error(&from))?.permissions().mode();
            tree.copy(&from, &file, if mode & 0o100 == 0 { 0o644 } else { 0o755 })?;
        }
    }

    let vendor = tree.subdirectory("vendor");
    let mut download = cargo(root);
    download.args(["vendor", "--locked", "--versioned-dirs", "--respect-source-config"]);
    output(download.arg(&vendor.0))?;
    for name in names_in(&vendor.0)? {
        let directory = vendor.subdirectory(&name);
        if UNUSED_CRATES.iter().any(|start| name.starts_with(start)) {
            // Cargo needs the manifest of every crate, but the code only of those that it compiles.
            remove_files(&directory, |file| file != "Cargo.toml")?;
            directory.text("src/lib.rs", "")?;
        } else if name.starts_with("spdx-") {
            remove_files(&directory, |file| UNFREE_TEXTS.contains(&file))?;
            // The crate includes each file as a string literal.
            UNFREE_TEXTS.iter().try_for_each(|file| directory.text(file, "\"\""))?;
        } else {
            // Distributions accept no compiled code in sources. AWS-LC has some for Windows.
            remove_files(&directory, |file| file.ends_with(".obj"))?;
        }
    }
    let settings = ".cargo/config.toml";
    tree.text(settings, &(read(&root.join(settings))? + USE_VENDORED))?;

    packages::write_debian(dist, &tree)?;
    packages::write_spec(dist, &tree)?;
    dist.publish(&stage, &format!("{name}.tar.xz"))
}

/// Lists the files that git tracks. In a tree without git, lists all that no build has made.
fn files(dist: &Dist) -> Result<Vec<String>, String> {
    let root = &dist.root;
    let mut files = if root.join(".git").exists() {
        let listed = text(Command::new("git").args(["ls-files", "-z"]).current_dir(root))?;
        listed.split_terminator('\0').map(String::from).collect()
    } else {
        let mut files = files_below(root, &["target", "node_modules", "__pycache__"])?;
        let is_built =
            |file: &str| file.split('/').any(|step| EXAMPLE_BUILD_OUTPUTS.contains(&step));
        files.retain(|file| !(file.starts_with("examples/") && is_built(file)));
        files.retain(|file| !file.starts_with("data/") && !root.join(file).starts_with(&dist.out));
        files
    };
    // Git also lists files whose deletion has not been committed.
    files.retain(|file| root.join(file).symlink_metadata().is_ok());
    Ok(files)
}

/// Removes files of a vendored crate, also from the list of those that cargo verifies.
fn remove_files(directory: &StagingDir, is_unwanted: impl Fn(&str) -> bool) -> Result<(), String> {
    let list = ".cargo-checksum.json";
    let mut sums: Value = serde_json::from_str(&read(&directory.path(list))?)
        .map_err(|error| format!("{}: {error}", directory.path(list).display()))?;
    for file in files_below(&directory.0, &[list])?.iter().filter(|file| is_unwanted(file)) {
        fs::remove_file(directory.path(file)).map_err(path_error(&directory.path(file)))?;
        sums["files"].as_object_mut().map(|files| files.remove(file));
    }
    directory.text(list, &sums.to_string())
}
