//! The processor that is built for, and the cross tools that a foreign one needs. The tools have
//! Debian's names.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::Command;

use crate::process::{execute, text};
use crate::stage::path_error;

/// Processors that `--target` takes: Rust's name, that of Debian and OCI, and the number in ELF
/// headers. Others can be built for on a machine of their own.
const KNOWN: &[(&str, &str, u16)] = &[("x86_64", "amd64", 62), ("aarch64", "arm64", 183)];

/// A processor, by Rust's name for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arch(pub &'static str);

impl Arch {
    pub(crate) const NATIVE: Self = Self(std::env::consts::ARCH);
    pub(crate) const ARM64: Self = Self("aarch64");

    /// Takes Rust's name, Debian's, or a target of Rust for Linux.
    pub(crate) fn parse(name: &str) -> Result<Self, String> {
        let mut endings = ["-unknown-linux-gnu", "-unknown-linux-musl"].iter();
        let short = endings.find_map(|ending| name.strip_suffix(ending)).unwrap_or(name);
        match KNOWN.iter().find(|(rust, debian, _)| short == *rust || short == *debian) {
            Some((rust, ..)) => Ok(Self(rust)),
            None if short == Self::NATIVE.0 => Ok(Self::NATIVE),
            None => Err(format!("cannot build for {name:?}; the targets are x86_64 and aarch64")),
        }
    }

    /// Returns the processors that `--target` takes, this machine's first.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let known = KNOWN.iter().map(|(rust, ..)| Self(rust));
        std::iter::once(Self::NATIVE).chain(known.filter(|arch| !arch.is_native()))
    }

    pub(crate) fn is_native(self) -> bool {
        self == Self::NATIVE
    }

    /// Returns its name in Debian and in OCI images.
    pub(crate) fn debian_name(self) -> &'static str {
        KNOWN.iter().find(|(rust, ..)| *rust == self.0).map_or(self.0, |(_, debian, _)| debian)
    }

    /// Returns Rust's target with the usual C library.
    pub(crate) fn triple(self) -> Result<String, String> {
        if self.is_native() {
            text(Command::new("rustc").args(["--print", "host-tuple"]))
        } else {
            Ok(format!("{}-unknown-linux-gnu", self.0))
        }
    }

    /// Returns the name of a tool such as `gcc` or `strip`.
    pub(crate) fn tool(self, name: &str) -> String {
        if self.is_native() { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.0) }
    }

    /// Returns the distribution's GCC, even if another one comes first in `PATH`. A static program
    /// contains its linker's libgcc and glibc, and a release must publish the source of both.
    pub(crate) fn distribution_gcc(self) -> String {
        let packaged = format!("/usr/bin/{}", self.tool("gcc"));
        if Path::new(&packaged).exists() { packaged } else { self.tool("gcc") }
    }

    /// Returns the words that run a program of this processor on another one.
    pub(crate) fn emulator(self) -> [String; 3] {
        [format!("qemu-{}", self.0), "-L".to_owned(), format!("/usr/{}-linux-gnu", self.0)]
    }

    /// Returns the command that runs a program of this processor on this machine.
    pub(crate) fn run(self, program: &Path) -> Command {
        if self.is_native() {
            return Command::new(program);
        }
        let [emulator, arguments @ ..] = self.emulator();
        let mut command = Command::new(emulator);
        command.args(arguments).arg(program);
        command
    }

    /// Fails, before a long build does, if a tool for a foreign processor is missing.
    pub(crate) fn check_tools(self) -> Result<(), String> {
        let [emulator, ..] = self.emulator();
        let tools = [self.tool("gcc"), emulator];
        match tools.iter().find(|tool| !crate::prerequisites::is_in_path(tool)) {
            Some(tool) if !self.is_native() => Err(format!(
                "{tool} is missing; Debian has the tools in gcc-{}-linux-gnu, libc6-dev-{}-cross \
                 and qemu-user",
                self.0.replace('_', "-"),
                self.debian_name()
            )),
            _ => Ok(()),
        }
    }

    /// Fails if a program or shared library was not built for this processor.
    pub(crate) fn check_file(self, path: &Path) -> Result<(), String> {
        let mut header = Vec::new();
        let file = File::open(path).map_err(path_error(path))?;
        file.take(20).read_to_end(&mut header).map_err(path_error(path))?;
        let number = KNOWN.iter().find(|(rust, ..)| *rust == self.0).map(|(.., number)| number);
        if header.starts_with(b"\x7fELF")
            && number.is_none_or(|number| header.get(18..) == Some(&number.to_le_bytes()))
        {
            return Ok(());
        }
        Err(format!(
            "{} was not built for Linux on {}; name another file, or its processor with --target",
            path.display(),
            self.0
        ))
    }
}

/// Installs Rust's standard library for a target, unless it is there.
pub(crate) fn add_rust_target(triple: &str) -> Result<(), String> {
    let library = text(Command::new("rustc").args(["--print=target-libdir", "--target", triple]))?;
    if Path::new(&library).exists() {
        return Ok(());
    }
    execute(Command::new("rustup").args(["target", "add", triple]))
        .map_err(|reason| format!("install Rust's standard library for {triple}: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn architecture_aliases_are_parsed() {
        for name in ["aarch64", "arm64", "aarch64-unknown-linux-gnu"] {
            assert_eq!(Arch::parse(name), Ok(Arch::ARM64));
        }
        for name in ["", "arm", "aarch64-apple-darwin"] {
            assert!(Arch::parse(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_binary_for_another_architecture_is_rejected() {
        let program = std::env::current_exe().unwrap();
        for arch in Arch::all() {
            assert_eq!(arch.check_file(&program).is_ok(), arch.is_native());
        }
        let text = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
        assert!(Arch::NATIVE.check_file(&text).is_err());
    }
}
