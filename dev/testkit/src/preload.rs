//! Compiles libraries for `LD_PRELOAD`, which change how a server sees its disk, network or clock.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Compiles a C file into a library of the same name in `directory`, and returns the library's path.
///
/// # Panics
/// If there is no C compiler, or it fails.
pub fn compile_preload_library(source: &Path, directory: &Path) -> PathBuf {
    let library = directory.join(source.file_name().expect("a file")).with_extension("so");
    // The servers of another run may be loading the library.
    let unfinished = library.with_extension(std::process::id().to_string());

    let mut compile = Command::new("cc");
    compile.args(["-O2", "-shared", "-fPIC", "-pthread", "-o"]);
    compile.args([&unfinished, source]).arg("-ldl");
    assert!(compile.status().expect("a C compiler").success(), "{compile:?}");

    std::fs::rename(unfinished, &library).expect("the library gets its name");
    library
}
