//! The Debian source packages of what a download contains from this machine. The GPL and the LGPL
//! require that their source is published with it.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::process::Command;

use crate::arch::Arch;
use crate::process::text;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SourcePackage {
    pub name: String,
    pub version: String,
}

impl fmt::Display for SourcePackage {
    /// Writes it as `apt-get source` expects.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}={}", self.name, self.version)
    }
}

/// Returns the source of an installed package, and the sources of what is linked into it.
pub(crate) fn of_package(package: &str) -> Result<BTreeSet<SourcePackage>, String> {
    let format = "${source:Package} (= ${source:Version}), ${Built-Using}";
    parse(&text(Command::new("dpkg-query").args(["--show", "--showformat", format, package]))?)
}

/// Returns the source of the glibc that a static program gets on this machine.
pub(crate) fn of_static_glibc(arch: Arch) -> Result<SourcePackage, String> {
    of_archive(arch, "libc.a", |name| name == "glibc")
}

/// Returns the source of GCC's runtime library, which a static program contains too.
pub(crate) fn of_static_libgcc(arch: Arch) -> Result<SourcePackage, String> {
    of_archive(arch, "libgcc.a", |name| {
        name.strip_prefix("gcc-").is_some_and(|major| major.parse::<u32>().is_ok())
    })
}

/// A cross compiler's package has only build rules as its source. It names the library's source
/// among others that were used to build it, so `is_wanted` selects one by name.
fn of_archive(
    arch: Arch,
    archive: &str,
    is_wanted: fn(&str) -> bool,
) -> Result<SourcePackage, String> {
    let file =
        text(Command::new(arch.distribution_gcc()).arg(format!("-print-file-name={archive}")))?;
    let file = Path::new(&file).canonicalize().map_err(|error| format!("{archive}: {error}"))?;
    let owner = text(Command::new("dpkg-query").arg("--search").arg(&file))?;

    let package = owner.split(": ").next().unwrap_or_default();
    let source = of_package(package)?.into_iter().find(|source| is_wanted(&source.name));
    source.ok_or(format!("{package} does not name the source of {archive}"))
}

/// Parses a list such as `glibc (= 2.36-8), gcc-12 (= 12.2.0-14)`.
fn parse(list: &str) -> Result<BTreeSet<SourcePackage>, String> {
    let parse_one = |entry: &str| {
        let (name, version) = entry.strip_suffix(')')?.split_once(" (= ")?;
        let source = SourcePackage { name: name.to_owned(), version: version.to_owned() };
        (!version.is_empty()).then_some(source)
    };
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    entries.map(|entry| parse_one(entry).ok_or(format!("{entry:?} has no exact version"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_need_exact_versions() {
        let sources = parse("busybox (= 1:1.35.0-4), glibc (= 2.36-9+deb12u14),").unwrap();
        let names: Vec<String> = sources.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["busybox=1:1.35.0-4", "glibc=2.36-9+deb12u14"]);

        for list in ["glibc", "glibc (= )", "glibc (>= 2.36)"] {
            assert!(parse(list).is_err(), "{list}");
        }
    }
}
