//! Third-party bindings in C and C++, compiled with our headers: npm's `zookeeper`, with its
//! bundled client replaced, and PyPI's `zkpython`. `cargo xtask test` downloads their
//! sources. Each must behave the same with Debian's library and ours; the soak adds
//! Java's servers.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, archive, binding_source, command_with_library, output, output_within,
};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::is_soak;

const TIMEOUT: Duration = Duration::from_secs(90);

fn scripts(binding: &str) -> PathBuf {
    workspace().join("compat-tests/c/bindings").join(binding)
}

/// The servers to run the bindings on.
fn servers() -> &'static [Subject] {
    if is_soak() {
        &[Subject::Oxkeeper, Subject::Java39, Subject::Java38]
    } else {
        &[Subject::Oxkeeper]
    }
}

/// Returns a program's output with one implementation's library.
fn transcript(command: &mut Command, server: &Server) -> String {
    let (code, text) = output_within(command.arg(server.address().to_string()), TIMEOUT);
    assert_eq!(code, 0, "{command:?}:\n{text}");
    text
}

/// Returns the directory of Node's headers, from Node itself or Debian's `libnode-dev`.
fn node_headers() -> PathBuf {
    let node = PathBuf::from(output(Command::new("node").args(["-p", "process.execPath"])).trim());
    let beside = node.parent().and_then(Path::parent).map(|prefix| prefix.join("include/node"));
    let candidates = beside.into_iter().chain([PathBuf::from("/usr/include/node")]);
    candidates
        .into_iter()
        .find(|path| path.join("node.h").exists())
        .expect("node.h: run `cargo xtask prerequisites`")
}

/// Builds the addon as its own build does, but with our client: once from the archive, and once
/// with the shared library, which Debian's can replace.
#[test]
fn node_addon_behaves_the_same_with_both_libraries() {
    let modules = binding_source("capi-node").join("node_modules");
    let directory = TemporaryDirectory::new();
    let sources = modules.join("zookeeper/src");

    let object = directory.path.join("addon.o");
    let mut compile = Command::new("g++");
    compile.args([
        "-std=c++20",
        "-O0",
        "-w",
        "-fPIC",
        "-c",
        "-DNODE_GYP_MODULE_NAME=zookeeper",
        "-DBUILDING_NODE_EXTENSION",
    ]);
    compile.arg("-I").arg(node_headers()).arg("-I").arg(modules.join("nan"));
    compile.arg("-I").arg(Implementation::Oxkeeper.headers(Threading::Single));
    compile.arg("-I").arg(&sources).arg(sources.join("node-zk.cpp"));
    output(compile.arg("-o").arg(&object));

    let mut transcripts = Vec::new();
    let archive = archive(Threading::Single);
    for (name, library) in
        [("shared", Implementation::Oxkeeper.library(Threading::Single)), ("archive", archive)]
    {
        let path = directory.path.join(name).join("build/Release");
        std::fs::create_dir_all(&path).expect("a directory");
        let mut link = Command::new("g++");
        link.arg("-shared").arg(&object).arg(library).arg("-o").arg(path.join("zookeeper.node"));
        output(link.args(["-lpthread", "-ldl", "-lm", "-lgcc_s"]));
        let implementations: &[Implementation] = if name == "shared" {
            &[Implementation::Apache, Implementation::Oxkeeper]
        } else {
            &[Implementation::Oxkeeper]
        };
        for (implementation, subject) in implementations.iter().flat_map(|implementation| {
            servers().iter().map(move |subject| (implementation, subject))
        }) {
            let server = Server::start(*subject, &Options::test_defaults());
            let mut node =
                command_with_library(Path::new("node"), Threading::Single, *implementation);
            node.env("ZOOKEEPER_PREBUILD", directory.path.join(name));
            node.arg(scripts("node").join("observe.js")).arg(&modules);
            transcripts.push((name, implementation, subject, transcript(&mut node, &server)));
        }
    }
    let expected = &transcripts[0].3;
    assert!(expected.lines().count() > 25, "{expected}");
    for (name, implementation, subject, text) in &transcripts[1..] {
        assert_eq!(expected, text, "{name} {implementation:?} {subject}");
    }
}

/// zkpython uses int for lengths of strings, as before Python 3.10: the text to replace, its
/// replacement, and the number of occurrences.
const LENGTH_PATCHES: &[(&str, &str, usize)] = &[
    ("int valuelen;", "Py_ssize_t valuelen;", 2),
    ("int buflen;", "Py_ssize_t buflen;", 3),
    ("int certLen;", "Py_ssize_t certLen;", 1),
    ("value,value_len", "value,(Py_ssize_t)value_len", 1),
    ("buffer,buffer_len", "buffer,(Py_ssize_t)buffer_len", 1),
];

#[test]
fn zkpython_behaves_the_same_with_both_libraries() {
    let package = binding_source("capi-python").join("zkpython");
    let mut source =
        std::fs::read_to_string(package.join("zookeeper.c")).expect("zkpython's source");
    for (old, new, count) in LENGTH_PATCHES {
        assert_eq!(source.matches(old).count(), *count, "{old}");
        source = source.replace(old, new);
    }
    let directory = TemporaryDirectory::new();
    let patched = directory.path.join("zkpython.c");
    std::fs::write(&patched, source).expect("written");
    let headers = output(
        Command::new("python3")
            .args(["-c", "import sysconfig; print(sysconfig.get_paths()['include'])"]),
    );
    let mut compile = Command::new("gcc");
    compile
        .args(["-O0", "-w", "-fPIC", "-shared", "-DTHREADED"])
        .arg(format!("-DBINDING=\"{}\"", patched.display()));
    compile
        .arg("-I")
        .arg(headers.trim())
        .arg("-I")
        .arg(&package)
        .arg("-I")
        .arg(Implementation::Oxkeeper.headers(Threading::Multi));
    compile
        .arg(scripts("python").join("module.c"))
        .arg(Implementation::Oxkeeper.library(Threading::Multi));
    output(compile.arg("-o").arg(directory.path.join("zookeeper.so")));

    let mut transcripts = Vec::new();
    for (implementation, subject) in [Implementation::Apache, Implementation::Oxkeeper]
        .iter()
        .flat_map(|implementation| servers().iter().map(move |subject| (implementation, subject)))
    {
        let server = Server::start(*subject, &Options::test_defaults());
        let mut python =
            command_with_library(Path::new("python3"), Threading::Multi, *implementation);
        python.arg(scripts("python").join("observe.py")).arg(&directory.path);
        transcripts.push((implementation, subject, transcript(&mut python, &server)));
    }
    let expected = &transcripts[0].2;
    assert!(expected.lines().count() > 35, "{expected}");
    for (implementation, subject, text) in &transcripts[1..] {
        assert_eq!(expected, text, "{implementation:?} {subject}");
    }
}
