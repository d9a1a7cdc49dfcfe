//! The old glibc that releases are linked against, so that they run on Red Hat 7 and later.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::arch::Arch;
use crate::clients::target;
use crate::process::{execute, text};
use crate::stage::StagingDir;

/// The version of Red Hat 7, and the oldest that Rust's standard library supports.
const GLIBC: &str = "2.17";

fn directory() -> PathBuf {
    target().join(format!("glibc-{GLIBC}"))
}

/// Returns cargo's target directory for builds against the sysroot. The native build also links
/// build scripts and macros against it, so a shared directory would be rebuilt at each switch.
pub(crate) fn target_directory(arch: Arch) -> PathBuf {
    directory().join(arch.0)
}

/// Returns a C compiler that compiles and links against the sysroot. The first call installs the
/// sysroot from conda-forge.
pub(crate) fn compiler(arch: Arch) -> Result<PathBuf, String> {
    let prefix = StagingDir(directory().join(format!("sysroot-{}", arch.0)));
    // The script is written last, so an interrupted installation is repeated.
    if !prefix.path("cc").exists() {
        install(arch, &prefix.0)?;
    }
    // Debian's gcc searches its own directories before those of `--sysroot`, hence `-B` and
    // `-isystem`. Its libgcc_s refers to a newer glibc, but is not shipped: at run time, the
    // system's own copy is loaded. Without `-z defs`, a shared library that calls a newer function
    // would link, and fail only on the old system.
    let script = format!(
        r#"#!/bin/sh
root="${{0%/*}}/{}-conda-linux-gnu/sysroot"
exec {} --sysroot="$root" -B "$root/usr/lib64" -isystem "$root/usr/include" \
    -Wl,--allow-shlib-undefined,-z,defs "$@"
"#,
        arch.0,
        arch.tool("gcc")
    );
    prefix.text("cc", &script)?;
    Ok(prefix.path("cc"))
}

fn install(arch: Arch, prefix: &Path) -> Result<(), String> {
    let platform = if arch.0 == "x86_64" { "64" } else { arch.0 };
    let package = format!("sysroot_linux-{platform}={GLIBC}");
    let _ = std::fs::remove_dir_all(prefix);
    let mut create = Command::new("micromamba");
    create.args(["create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p"]);
    execute(create.arg(prefix).arg(package))
}

/// Returns the content of `debian/shlibs.local`. Without it, dpkg-shlibdeps derives dependencies
/// from this machine's packages, which demand glibc 2.34 for functions that moved in that version.
pub(crate) fn debian_dependencies() -> String {
    let libraries = ["libc 6", "libm 6", "libdl 2", "libpthread 0", "librt 1", "libutil 1"];
    let loaders = ["ld-linux-x86-64 2", "ld-linux-aarch64 1"];
    let lines = libraries.iter().chain(&loaders).map(|name| format!("{name} libc6 (>= {GLIBC})\n"));
    lines.chain(["libgcc_s 1 libgcc-s1 | libgcc1\n".to_owned()]).collect()
}

/// Fails if a binary needs a newer glibc, as when `RUSTFLAGS` adds this machine's libraries.
pub(crate) fn check(binary: &Path) -> Result<(), String> {
    let mut readelf = Command::new("readelf");
    match too_new(&text(readelf.args(["--wide", "--version-info"]).arg(binary))?) {
        Some(version) => Err(format!(
            "{} needs {version}, but must run on glibc {GLIBC}; check RUSTFLAGS, CFLAGS and \
             LIBRARY_PATH",
            binary.display()
        )),
        None => Ok(()),
    }
}

/// Returns a symbol version in the output of readelf that the old glibc does not have.
fn too_new(listing: &str) -> Option<&str> {
    let numbers = |version: &str| -> Option<Vec<u32>> {
        version.split('.').map(|number| number.parse().ok()).collect()
    };
    listing.split_whitespace().find(|word| {
        let Some(version) = word.strip_prefix("GLIBC_") else { return false };
        numbers(version).is_none_or(|version| Some(version) > numbers(GLIBC))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn symbol_versions_are_compared_as_numbers() {
        let old = "Name: GLIBC_2.2.5 Name: GLIBC_2.9 Name: GLIBC_2.17 Name: GCC_4.2.0";
        assert_eq!(too_new(old), None);
        for version in ["GLIBC_2.18", "GLIBC_2.100", "GLIBC_ABI_DT_RELR"] {
            assert_eq!(too_new(&format!("{old} Name: {version} Flags: WEAK")), Some(version));
        }
    }
}
