//! Compiles the program and the C library for `install` and `dist`, unless they are given.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::arch::{Arch, add_rust_target};
use crate::clients::target;
use crate::debian_source::{self, SourcePackage};
use crate::dependencies::UNOPTIMISED;
use crate::process::{cargo, execute, text};
use crate::sysroot;

/// The options that [`Build::take_option`] reads.
pub(crate) const USAGE: &str =
    "  --target PROCESSOR      x86_64 or aarch64 instead of this machine's
  --program FILE          take this program instead of building one
  --libraries DIR         take the C library's shared libraries and archives from there
  --debug                 build with debug assertions";

/// If this variable is set, binaries do not contain their commit. A commit that changes only tests
/// or documents then causes no build.
pub(crate) const OMIT_COMMIT: &str = "OXKEEPER_OMIT_COMMIT";

/// Profile in the root `Cargo.toml` for the server in packages, images and published benchmarks.
pub(crate) const SHIPPED: &str = "shipped";

/// Profile in the root `Cargo.toml` for the C library.
const LIBRARY: &str = "library";

/// What is built, and what has been given or built already.
pub(crate) struct Build {
    pub arch: Arch,
    pub is_debug: bool,
    /// Whether to link against the old glibc of [`sysroot`] instead of this machine's.
    pub uses_sysroot: bool,
    pub program: Option<PathBuf>,
    /// Directory of the C library's shared libraries and archives.
    pub libraries: Option<PathBuf>,
    /// The glibc in the static binary; unknown if that was given, or not built on Debian.
    pub static_glibc: Option<SourcePackage>,
}

/// The arguments behind an option.
pub(crate) type RemainingArgs<'a> = std::slice::Iter<'a, String>;

/// Takes the value of an option.
pub(crate) fn value<'a>(option: &str, rest: &mut RemainingArgs<'a>) -> Result<&'a str, String> {
    let value = rest.next().filter(|value| !value.starts_with("--"));
    value.map(String::as_str).ok_or(format!("{option} needs a value"))
}

/// Takes the value of an option as an absolute path.
pub(crate) fn path(option: &str, rest: &mut RemainingArgs<'_>) -> Result<PathBuf, String> {
    std::path::absolute(value(option, rest)?).map_err(|error| format!("{option}: {error}"))
}

impl Build {
    pub(crate) fn new() -> Self {
        Self {
            arch: Arch::NATIVE,
            is_debug: false,
            uses_sysroot: false,
            program: None,
            libraries: None,
            static_glibc: None,
        }
    }

    /// Reads one of the options of [`USAGE`].
    pub(crate) fn take_option(
        &mut self,
        option: &str,
        rest: &mut RemainingArgs<'_>,
    ) -> Result<(), String> {
        match option {
            "--target" => self.arch = Arch::parse(value(option, rest)?)?,
            "--program" => self.program = Some(path(option, rest)?),
            "--libraries" => self.libraries = Some(path(option, rest)?),
            "--debug" => self.is_debug = true,
            _ => return Err(format!("unknown argument {option:?}; --help lists the known ones")),
        }
        Ok(())
    }

    /// Returns the program, which the first call builds.
    pub(crate) fn program(&mut self, root: &Path) -> Result<PathBuf, String> {
        let program = match self.program.take() {
            Some(program) => program,
            None => self.compile(root, SHIPPED, &["oxkeeper"], &["oxkeeper"])?.join("oxkeeper"),
        };
        self.arch.check_file(&program)?;
        Ok(self.program.insert(program).clone())
    }

    /// Returns the directory of the C library, which the first call builds.
    pub(crate) fn libraries(&mut self, root: &Path) -> Result<PathBuf, String> {
        let libraries = match self.libraries.take() {
            Some(libraries) => libraries,
            None => {
                let packages = ["mt-shared", "mt-static", "st-shared", "st-static"]
                    .map(|shell| format!("oxkeeper-capi-{shell}"));
                let binaries = ["libzookeeper_mt.so", "libzookeeper_st.so"];
                self.compile(root, LIBRARY, &packages.each_ref().map(String::as_str), &binaries)?
            }
        };
        self.arch.check_file(&libraries.join("libzookeeper_mt.so"))?;
        Ok(self.libraries.insert(libraries).clone())
    }

    /// Returns the directory of the C library if it is given or an earlier run has built it.
    pub(crate) fn existing_libraries(&self) -> Result<Option<PathBuf>, String> {
        let directory = self.libraries.clone().map_or_else(|| self.directory(LIBRARY), Ok)?;
        Ok(directory.join("libzookeeper_mt.so").exists().then_some(directory))
    }

    /// Builds the static program with glibc. musl would ignore the DNS search list for some names
    /// that ZooKeeper resolves.
    pub(crate) fn static_program(&mut self, root: &Path) -> Result<PathBuf, String> {
        let triple = self.arch.triple()?;
        self.arch.check_tools()?;
        check_static_glibc(self.arch)?;

        // Other flags in the usual directory would replace the dynamically linked program.
        let directory = target().join("static");
        let mut build = self.cargo(root, SHIPPED, Some(&triple))?;
        build.args(["-p", "oxkeeper", "--target-dir"]).arg(&directory);
        if std::env::var_os(linker_variable(&triple)).is_none() {
            build.env(linker_variable(&triple), self.arch.distribution_gcc());
        }

        // Cargo does not notice a new glibc, so an unused flag with its version forces the build.
        self.static_glibc = debian_source::of_static_glibc(self.arch).ok();
        let version = self.static_glibc.as_ref().map_or("", |glibc| &glibc.version);
        let flags = std::env::var("RUSTFLAGS").unwrap_or_default();
        let flags = format!("{flags} -C target-feature=+crt-static --cfg=glibc=\"{version}\"");
        execute(build.env("RUSTFLAGS", flags))?;
        Ok(directory.join(triple).join(self.directory_name(SHIPPED)).join("oxkeeper"))
    }

    /// Compiles packages with dynamic linking, and returns the directory of their binaries.
    fn compile(
        &self,
        root: &Path,
        profile: &str,
        packages: &[&str],
        binaries: &[&str],
    ) -> Result<PathBuf, String> {
        let triple = self.explicit_triple()?;
        let mut build = self.cargo(root, profile, triple.as_deref())?;
        if let Some(triple) = triple.filter(|_| self.uses_sysroot) {
            let compiler = sysroot::compiler(self.arch)?;
            build.env(linker_variable(&triple), &compiler);
            build.env(compiler_variable(&triple), &compiler);
            build.arg("--target-dir").arg(sysroot::target_directory(self.arch));
            // No other build shares this directory, and a debug build here only tests the linking.
            build.args(["--config", UNOPTIMISED]);
        }
        execute(build.args(packages.iter().flat_map(|package| ["-p", package])))?;
        let directory = self.directory(profile)?;
        if self.uses_sysroot {
            binaries.iter().try_for_each(|name| sysroot::check(&directory.join(name)))?;
        }
        Ok(directory)
    }

    fn cargo(&self, root: &Path, profile: &str, triple: Option<&str>) -> Result<Command, String> {
        let mut build = cargo(root);
        build.args(["build", "--locked", "--profile", if self.is_debug { "dev" } else { profile }]);
        let names_commit = !self.is_debug && std::env::var_os(OMIT_COMMIT).is_none();
        build.envs(commit(root).filter(|_| names_commit).map(|it| ("OXKEEPER_COMMIT", it)));
        if let Some(triple) = triple {
            self.arch.check_tools()?;
            add_rust_target(triple)?;
            build.args(["--target", triple]);
            let linker = linker_variable(triple);
            if !self.arch.is_native() && std::env::var_os(&linker).is_none() {
                build.env(linker, self.arch.tool("gcc"));
            }
        }
        Ok(build)
    }

    /// Returns the value of cargo's `--target`, unless this is an ordinary build for this machine.
    fn explicit_triple(&self) -> Result<Option<String>, String> {
        let is_cross = self.uses_sysroot || !self.arch.is_native();
        is_cross.then(|| self.arch.triple()).transpose()
    }

    /// Returns where cargo puts what it builds with a profile.
    fn directory(&self, profile: &str) -> Result<PathBuf, String> {
        let triple = self.explicit_triple()?.unwrap_or_default();
        let base = if self.uses_sysroot { sysroot::target_directory(self.arch) } else { target() };
        Ok(base.join(triple).join(self.directory_name(profile)))
    }

    fn directory_name<'a>(&self, profile: &'a str) -> &'a str {
        if self.is_debug { "debug" } else { profile }
    }
}

/// Fails if the C compiler's glibc is older than 2.34. A static program would then have to load the
/// modules for `/etc/hosts` and DNS at run time, and would resolve no name in an image.
fn check_static_glibc(arch: Arch) -> Result<(), String> {
    let mut preprocess = Command::new(arch.distribution_gcc());
    let macros =
        text(preprocess.args(["-dM", "-E", "-include", "features.h", "-xc", "/dev/null"]))?;
    let minor = macros.lines().find_map(|line| line.strip_prefix("#define __GLIBC_MINOR__ "));
    match minor.and_then(|minor| minor.parse::<u32>().ok()) {
        Some(minor @ ..34) => {
            Err(format!("the static program needs glibc 2.34 or later; this machine has 2.{minor}"))
        }
        _ => Ok(()),
    }
}

pub(crate) fn is_static(program: &Path) -> Result<bool, String> {
    Ok(!text(Command::new("readelf").arg("-lW").arg(program))?.contains("INTERP"))
}

/// Returns whether a static program's C library is glibc.
pub(crate) fn contains_glibc(program: &Path) -> bool {
    text(Command::new("grep").args(["-qF", "GLIBC_TUNABLES"]).arg(program)).is_ok()
}

fn compiler_variable(triple: &str) -> String {
    format!("CC_{}", triple.replace('-', "_"))
}

fn linker_variable(triple: &str) -> String {
    format!("CARGO_TARGET_{}_LINKER", triple.replace('-', "_").to_uppercase())
}

/// Returns the commit that `--version` prints. A tree without git, or with changes, has none.
pub(crate) fn commit(root: &Path) -> Option<String> {
    let git = |arguments: &[&str]| text(Command::new("git").args(arguments).current_dir(root)).ok();
    // An unpacked source tarball may lie inside some other repository.
    root.join(".git").exists().then_some(())?;
    git(&["status", "--porcelain", "--untracked-files=no"]).filter(String::is_empty)?;
    git(&["rev-parse", "--short=12", "HEAD"])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::clients::workspace;

    #[test]
    fn shipped_undoes_every_override_of_release() {
        let manifest = crate::stage::read(&workspace().join("Cargo.toml")).unwrap();
        let rows = |profile: &str| {
            let header = format!("[profile.{profile}.package]");
            let table = manifest.lines().skip_while(|line| *line != header).skip(1);
            let table = table.take_while(|line| !line.is_empty());
            table.filter(|line| !line.starts_with('#')).map(str::to_owned).collect::<BTreeSet<_>>()
        };

        let reset = |row: &String| format!("{} = 3", row.split_once(" = ").unwrap().0);
        let expected: BTreeSet<String> = rows("release").iter().map(reset).collect();
        assert!(!expected.is_empty());
        assert_eq!(rows(SHIPPED), expected);
        assert_eq!(manifest.matches(r#"inherits = "release""#).count(), 1, "inherit `shipped`");
        assert!(manifest.contains(r#"package.oxkeeper.strip = "symbols""#), "`small` must strip");
    }

    /// Otherwise CI, the benchmarks and `cargo run --release` would each compile the server again.
    #[test]
    fn the_default_members_add_no_feature_to_the_server() {
        let features = |selection: &[&str]| -> BTreeSet<String> {
            let mut tree = cargo(&workspace());
            tree.args(["tree", "--edges=normal,build", "--prefix=none", "--format={p} [{f}]"]);
            let listed = text(tree.args(selection)).unwrap();
            listed.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
        };

        let (server, default) = (features(&["-p", "oxkeeper"]), features(&[]));
        let changed: Vec<&String> = server.difference(&default).collect();
        assert!(server.len() > 100 && changed.is_empty(), "{changed:#?}");
    }
}
