//! The programs in `examples`, built and run with the commands of `examples/README.md`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::clients::c_library::{binding_source, output};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_testkit::{ChildGuard, Wait};

use super::{built_packages, entries, run_ok, text};

/// The server and the lock in the manual's commands.
pub(super) const SERVER_ADDRESS: &str = "localhost:2181";
const LOCK: &str = "/my-lock";

/// Returns the blocks of commands in the manual that begin with a text.
pub(super) fn documented_commands(beginning: &str) -> Vec<String> {
    let page = oxkeeper_testkit::manual::Page::read("examples/README.md");
    let expected = page.examples("sh").filter(|block| block.text.starts_with(beginning));
    let found: Vec<String> = expected.map(|block| block.text.trim_end().to_owned()).collect();
    assert!(!found.is_empty(), "no block begins with {beginning}");
    found
}

/// Returns the command that runs a script on the packages that were unpacked in a directory.
pub(super) fn shell_in_sysroot(unpacked: &Path, script: &str) -> Command {
    let libraries = &entries(&unpacked.join("usr/lib"), "-linux-gnu")[0];
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(unpacked);
    shell.env("PKG_CONFIG_LIBDIR", libraries.join("pkgconfig"));
    shell.env("PKG_CONFIG_SYSROOT_DIR", unpacked).env("CMAKE_PREFIX_PATH", unpacked.join("usr"));
    shell.env("LD_LIBRARY_PATH", libraries);
    shell
}

/// A running example.
struct Contender {
    process: ChildGuard,
    log: PathBuf,
    _directory: TemporaryDirectory,
}

impl Contender {
    fn start(mut command: Command) -> Self {
        let directory = TemporaryDirectory::new();
        let log = directory.path.join("log");
        let file = File::create(&log).expect("writable");
        command.stdin(Stdio::piped()).stdout(file.try_clone().expect("a file")).stderr(file);
        Self { process: ChildGuard::spawn(&mut command), log, _directory: directory }
    }

    fn log_text(&self) -> String {
        fs::read_to_string(&self.log).expect("there")
    }

    fn wait_for(&self, line: &str) {
        let has_line = || self.log_text().lines().any(|output| output == line);
        assert!(Wait::DEFAULT.holds(has_line), "{line:?} is not in {:?}", self.log_text());
    }

    /// Ends its input, upon which it releases the lock.
    fn release(&mut self) {
        drop(self.process.stdin.take());
        assert!(self.process.wait_for_exit().success(), "{}", self.log_text());
    }
}

/// Builds the examples and lets them contend for one lock. `shell` runs a script in a directory
/// that contains `examples`, and `stop` ends the server.
pub(super) fn build_and_run_lock_examples(
    shell: impl Fn(&str) -> Command,
    server: &str,
    stop: impl FnOnce(),
) {
    let blocks = documented_commands("cd examples/");
    assert_eq!(blocks.len(), 4, "C with pkg-config and with CMake, Python, and Go");
    let mut starts = Vec::new();
    for block in &blocks {
        let (build, start) = block.rsplit_once('\n').expect("the last line runs the program");
        output(&mut shell(build));
        let enter = build.lines().next().expect("a line");
        starts.push(format!("{enter}; exec {}", start.replace(SERVER_ADDRESS, server)));
    }
    let znode = |lock: &str, number: usize| format!("{lock}/lock-{number:010}");

    // The first example comes twice, so that each of them has to wait.
    let mut queue = Vec::new();
    for (number, start) in starts.iter().chain(&starts[..1]).enumerate() {
        let contender = Contender::start(shell(start));
        contender.wait_for(&match number {
            0 => format!("holding {}", znode(LOCK, 0)),
            _ => format!("waiting for {}", znode(LOCK, number - 1)),
        });
        queue.push(contender);
    }
    for number in 0..queue.len() {
        queue[number].wait_for(&format!("holding {}", znode(LOCK, number)));
        for waiting in &queue[number + 1..] {
            assert!(!waiting.log_text().contains("holding"), "two hold it: {}", waiting.log_text());
        }
        queue[number].release();
    }

    // A holder that loses its connection stops.
    let holders = starts.iter().enumerate().map(|(number, start)| {
        let lock = format!("{LOCK}-{number}");
        let holder = Contender::start(shell(&start.replace(LOCK, &lock)));
        holder.wait_for(&format!("holding {}", znode(&lock, 0)));
        holder
    });
    let holders: Vec<Contender> = holders.collect();
    stop();
    for mut holder in holders {
        holder.wait_for("the connection is lost");
        assert_eq!(holder.process.wait_for_exit().code(), Some(1), "{}", holder.log_text());
    }
}

#[test]
fn lock_examples_pass_linters_and_acquire_the_lock_in_order() {
    let directory = TemporaryDirectory::new();
    for package in
        built_packages(".deb").iter().filter(|path| text(path).contains("/liboxkeeper-mt"))
    {
        run_ok("dpkg-deb", &["-x", text(package), text(&directory.path)]);
    }
    let shell = |script: &str| shell_in_sysroot(&directory.path, script);
    output(&mut shell(&documented_commands("cp -r /usr/")[0].replace(" /usr/", " usr/")));
    let ruff = binding_source("ruff").join("bin/ruff");
    for lint in [
        "cd examples/c; cc -fsyntax-only -Wall -Wextra -Werror lock.c $(pkg-config --cflags \
         libzookeeper_mt)",
        r#"cd examples/python; "$RUFF" check; "$RUFF" format --diff"#,
        r#"cd examples/go; gofmt -d .; test -z "$(gofmt -l .)"; go vet"#,
    ] {
        output(shell(lint).env("RUFF", &ruff));
    }
    let mut server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    build_and_run_lock_examples(shell, &server.address().to_string(), || server.kill());
}
