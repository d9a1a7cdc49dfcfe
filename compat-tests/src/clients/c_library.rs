//! Compiles C programs against our C library or Debian's original and runs them with either. The
//! programs are in `compat-tests/c`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_testkit::{ChildGuard, TemporaryDirectory, Wait};

use crate::support::jdk::LOCALE;
use crate::support::paths::workspace;

/// With threads or without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Threading {
    /// `libzookeeper_mt`
    Multi,
    /// `libzookeeper_st`
    Single,
}

impl Threading {
    pub const BOTH: [Threading; 2] = [Threading::Multi, Threading::Single];

    /// `zookeeper_mt` or `zookeeper_st`.
    pub fn library(self) -> &'static str {
        match self {
            Threading::Multi => "zookeeper_mt",
            Threading::Single => "zookeeper_st",
        }
    }
}

/// Which C library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Implementation {
    /// Debian's build of 3.8.0.
    Apache,
    /// Ours, as installed by `cargo xtask install-capi`.
    Oxkeeper,
}

fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}

/// The directory of our installed library; `OXKEEPER_CAPI` overrides it.
pub fn install_prefix() -> PathBuf {
    let path =
        std::env::var_os("OXKEEPER_CAPI").map_or_else(|| target().join("capi"), PathBuf::from);
    assert!(
        path.join("lib").exists(),
        "{}: run `cargo xtask install-capi --prefix target/capi`",
        path.display()
    );
    path
}

/// The source of a language binding, downloaded by `cargo xtask prerequisites bindings`.
pub fn binding_source(binding: &str) -> PathBuf {
    let path = target().join("clients").join(binding);
    assert!(
        path.exists(),
        "{} is missing: run `cargo xtask prerequisites bindings`",
        path.display()
    );
    path
}

/// The directory of an unpacked Debian package.
fn debian(package: &str) -> PathBuf {
    let path = target().join("capi-debian").join(package);
    assert!(path.exists(), "{} is missing: run `cargo xtask prerequisites`", path.display());
    path
}

impl Implementation {
    /// The file of the shared library.
    pub fn library(self, threading: Threading) -> PathBuf {
        let file = format!("lib{}.so.2", threading.library());
        match (self, threading) {
            (Implementation::Oxkeeper, _) => install_prefix().join("lib").join(file),
            (Implementation::Apache, Threading::Multi) => {
                library_directory(&debian("libzookeeper-mt2")).join(file)
            }
            (Implementation::Apache, Threading::Single) => {
                library_directory(&debian("libzookeeper-st2")).join(file)
            }
        }
    }

    /// The directory of headers.
    pub fn headers(self, threading: Threading) -> PathBuf {
        match (self, threading) {
            (Implementation::Oxkeeper, _) => install_prefix().join("include/zookeeper"),
            (Implementation::Apache, Threading::Multi) => {
                debian("libzookeeper-mt-dev").join("usr/include/zookeeper")
            }
            (Implementation::Apache, Threading::Single) => {
                debian("libzookeeper-st-dev").join("usr/include/zookeeper")
            }
        }
    }
}

/// `usr/lib/<triplet>` below a root.
fn library_directory(root: &Path) -> PathBuf {
    let libraries = root.join("usr/lib");
    // A cross compiler brings a directory for another processor.
    let own = libraries.join(format!("{}-linux-gnu", std::env::consts::ARCH));
    if own.is_dir() { own } else { libraries }
}

/// A compiled program; dropping the value deletes it.
pub struct Program {
    pub path: PathBuf,
    _directory: TemporaryDirectory,
}

/// Compiles a file of `compat-tests/c` against one implementation's headers and library.
pub fn compile(
    source: &str,
    threading: Threading,
    implementation: Implementation,
    flags: &[&str],
) -> Program {
    link(source, threading, implementation, &implementation.library(threading), flags)
}

/// Our static archive.
pub fn archive(threading: Threading) -> PathBuf {
    install_prefix().join(format!("lib/lib{}.a", threading.library()))
}

/// Works like [`compile`], with our static archive.
pub fn compile_static(source: &str, threading: Threading, flags: &[&str]) -> Program {
    link(source, threading, Implementation::Oxkeeper, &archive(threading), flags)
}

/// The compiler's flags that find the headers and the static archive of Cyrus SASL.
pub fn cyrus_flags() -> [String; 2] {
    let root = debian("libsasl2-dev");
    [
        format!("-I{}/usr/include", root.display()),
        format!("-L{}", library_directory(&root).display()),
    ]
}

fn link(
    source: &str,
    threading: Threading,
    implementation: Implementation,
    library: &Path,
    flags: &[&str],
) -> Program {
    let directory = TemporaryDirectory::new();
    let path = directory.path.join("program");
    let (compiler, standard) =
        if source.ends_with(".cc") { ("g++", "-std=gnu++23") } else { ("gcc", "-std=gnu23") };
    let mut command = Command::new(compiler);
    command.args([standard, "-g", "-Wall", "-Wextra", "-Werror", "-Wno-unused-function"]);
    if threading == Threading::Multi {
        command.arg("-DTHREADED");
    }
    command
        .arg("-I")
        .arg(implementation.headers(threading))
        .arg(workspace().join("compat-tests/c").join(source));
    command.arg("-o").arg(&path).arg(library).args(flags).arg("-lpthread");
    output(&mut command);
    Program { path, _directory: directory }
}

/// The command that runs a program on one implementation's library.
pub fn command_with_library(
    program: &Path,
    threading: Threading,
    implementation: Implementation,
) -> Command {
    let mut command = Command::new(program);
    command
        .env("LD_LIBRARY_PATH", implementation.library(threading).parent().expect("a directory"));
    command
}

/// Compiles a file of `compat-tests/c` with gcc's ThreadSanitizer against the threaded library
/// built with LLVM's. That library uses pthread locks, which both understand, so nothing needs to
/// be suppressed.
pub fn compile_with_thread_sanitizer(source: &str) -> Program {
    let helper = workspace().join("compat-tests/c/races.c").display().to_string();
    // The library finds the helper's functions in the program only if the program exports them.
    let flags =
        ["-rdynamic", "-fsanitize=thread", "-fno-builtin", "-Wno-stringop-truncation", &helper];
    compile(source, Threading::Multi, Implementation::Oxkeeper, &flags)
}

/// The command that runs such a program; it exits with 66 after a race. Address randomisation is
/// off, since ThreadSanitizer's shadow memory needs fixed addresses.
pub fn tsan_command(program: &Path) -> Command {
    let mut command = Command::new("setarch");
    command.args([std::env::consts::ARCH, "-R"]).arg(program);
    // Without it, the loader would silently use the system's library.
    let directory = target().join("capi-debug/lib/races");
    assert!(
        directory.exists(),
        "run `cargo xtask install-capi --prefix target/capi-debug --debug`"
    );
    command.env("LD_LIBRARY_PATH", directory);
    command
}

/// The same for a program compiled with `-fsanitize=thread`, on the library as users get it.
pub fn tsan_command_with_installed_library(program: &Path) -> Command {
    let mut command = tsan_command(program);
    command.env("LD_LIBRARY_PATH", install_prefix().join("lib"));
    command
}

/// The command that runs a program with our library under valgrind's memcheck; it exits with 9
/// after a finding.
pub fn under_valgrind(program: &Path, threading: Threading) -> Command {
    let mut command = Command::new("valgrind");
    command.args(["-q", "--error-exitcode=9", "--leak-check=full"]);
    command.args([
        "--show-leak-kinds=definite,indirect,possible",
        "--errors-for-leak-kinds=definite,indirect,possible",
    ]);
    command.env(
        "LD_LIBRARY_PATH",
        Implementation::Oxkeeper.library(threading).parent().expect("a directory"),
    );
    command.arg(program);
    command
}

/// Runs a command and returns its standard output.
///
/// # Panics
/// If it fails.
pub fn output(command: &mut Command) -> String {
    let output = command
        .envs([LOCALE])
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(output.status.success(), "{command:?}: {}\n{text}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Runs a command with a time limit and returns its exit code (-1 if it was killed) and output.
pub fn output_within(command: &mut Command, timeout: Duration) -> (i32, String) {
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("output");
    let log = std::fs::File::create(&file).expect("a file");
    command.stdin(Stdio::null()).stdout(log.try_clone().expect("a file")).stderr(log);
    let mut child = ChildGuard::spawn(command);
    let has_ended = Wait::DEFAULT.within(timeout).holds(|| !child.is_running());
    let code = if has_ended { child.wait_for_exit().code().unwrap_or(-1) } else { -1 };
    drop(child);
    (code, String::from_utf8_lossy(&std::fs::read(file).expect("readable")).into_owned())
}
