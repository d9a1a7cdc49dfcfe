//! Compiles `java/WakingMain.java`, the main class that works around a missed wake-up in ZooKeeper
//! 3.8.0.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::servers::subject::{Subject, jars};
use crate::support::jdk::jdk_command;
use crate::support::paths::{target_directory, workspace};

pub(crate) const CLASS: &str = "WakingMain";

/// Returns the directory of the class, which is compiled when it is missing or outdated.
pub(crate) fn directory() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| {
        let source = workspace().join(format!("compat-tests/java/{CLASS}.java"));
        let directory = target_directory().join("compat-java/waking-17");
        let class = format!("{CLASS}.class");
        let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
        if modified(&directory.join(&class)) < modified(&source) {
            // Another test program may be starting a server, which must not read half a class.
            let unfinished = directory.join(std::process::id().to_string());
            let mut compile = jdk_command("javac");
            // Debian's jar contains a source file, which javac would compile too.
            compile.args(["-nowarn", "-implicit:none", "-cp", &jars(Subject::Java38)]);
            // The tests of the rollback check run it on Java 17.
            compile.args(["--release", "17"]);
            compile.arg("-d").arg(&unfinished);
            let output = compile.arg(source).output().expect("javac runs");
            assert!(output.status.success(), "javac: {}", String::from_utf8_lossy(&output.stderr));
            fs::rename(unfinished.join(&class), directory.join(class)).expect("the class moves");
            fs::remove_dir(unfinished).expect("javac writes one file");
        }
        directory
    })
}
