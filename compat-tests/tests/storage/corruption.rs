//! Starts the server on corrupt files. It either shows the complete tree, or refuses with a reason,
//! a remedy and an exit code. Only a truncated last log, which equals an interrupted write, may
//! lead to an earlier tree. The tests of `store` check every byte; this one a sample with the whole
//! binary.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{op, request};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, copy_directory,
};
use oxkeeper_testkit::rng;

/// Nodes created by each of the server's two runs.
const NODES: usize = 40;
/// Corrupted offsets in each file.
const OFFSETS_PER_FILE: u64 = 12;

fn options() -> Options {
    Options::test_defaults().line("preAllocSize", "16").line("snapCount", "30")
}

fn path(number: usize) -> String {
    format!("/n{number}")
}

fn data(number: usize) -> String {
    format!("{number} {}", "x".repeat(number % 50))
}

fn fill(server: &Server, from: usize) {
    let requests: Vec<_> =
        (from..from + NODES).map(|number| request::create(&path(number), &data(number))).collect();
    Client::connect(server.address()).call_all_ok(&requests);
}

/// The numbered nodes and their data.
fn tree(server: &Server) -> BTreeMap<usize, String> {
    let requests: Vec<_> =
        (0..3 * NODES).map(|number| request::read(op::DATA, &path(number), false)).collect();
    let replies = Client::connect(server.address()).call_all(&requests);
    let existing = replies.iter().enumerate().filter(|(_, reply)| reply.is_ok());
    existing
        .map(|(number, reply)| (number, String::from_utf8_lossy(reply.data()).into_owned()))
        .collect()
}

/// Creates a directory with two snapshots and two logs, left by kill -9.
fn make(directory: &Path) {
    let mut server = Server::start_in(Subject::Oxkeeper, &options(), directory);
    fill(&server, 0);
    server.terminate();
    server.restart();
    fill(&server, NODES);
    server.wait_until("a second snapshot", || {
        files(directory).iter().filter(|(name, _)| name.starts_with("snapshot.")).count() >= 2
    });
    server.kill();
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Corruption {
    Flip(u8),
    Zero,
    Truncate,
    Remove,
}

fn corrupt(file: &Path, offset: usize, corruption: Corruption) {
    let mut bytes = fs::read(file).expect("file");
    match corruption {
        Corruption::Flip(bit) => bytes[offset] ^= 1 << bit,
        Corruption::Zero => bytes[offset] = 0,
        Corruption::Truncate => bytes.truncate(offset),
        Corruption::Remove => return fs::remove_file(file).expect("removed"),
    }
    fs::write(file, bytes).expect("written");
}

/// Starts on a corrupt copy. Returns the number of nodes, which are all correct, or `None` after a
/// refusal.
fn start_on_corrupt_copy(
    base: &Path,
    name: &str,
    offset: usize,
    kind: Corruption,
) -> Option<usize> {
    let copy = TemporaryDirectory::new();
    copy_directory(&base.join("data"), &copy.path.join("data"));
    corrupt(&copy.path.join("data/version-2").join(name), offset, kind);
    let mut server = Server::spawn_in(Subject::Oxkeeper, &options(), &copy.path);
    if let Some(status) = server.wait_until_serving_or_exited() {
        let log = server.log_tail();
        assert_eq!(status.code(), Some(1), "{name} {offset} {kind:?}: {log}");
        assert!(
            log.contains(name) || log.contains("snapshot"),
            "{name} {offset} {kind:?}: no reason: {log}"
        );
        assert!(
            ["restore", "Restore", "empty the version-2", "move", "Rename it"]
                .iter()
                .any(|remedy| log.contains(remedy)),
            "{name} {offset} {kind:?}: no remedy: {log}"
        );
        return None;
    }
    let found = tree(&server);
    for (number, (key, text)) in found.iter().enumerate() {
        assert_eq!((number, &data(number)), (*key, text), "{name} {offset} {kind:?}: a wrong tree");
    }
    Some(found.len())
}

fn files(base: &Path) -> Vec<(String, usize)> {
    let mut files: Vec<(String, usize)> = fs::read_dir(base.join("data/version-2"))
        .expect("directory")
        .map(|entry| entry.expect("entry").path())
        .map(|path: PathBuf| {
            (path.file_name().expect("named").to_string_lossy().into_owned(), path)
        })
        // Other files are temporary.
        .filter(|(name, _)| name.starts_with("log.") || name.starts_with("snapshot."))
        .map(|(name, path)| {
            let bytes = fs::read(&path).expect("file");
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            (name, used)
        })
        .filter(|(_, used)| *used > 0)
        .collect();
    files.sort();
    files
}

#[test]
fn corrupt_files_never_yield_a_wrong_tree() {
    let base = TemporaryDirectory::new();
    make(&base.path);
    let files = files(&base.path);
    assert!(files.iter().filter(|(name, _)| name.starts_with("log.")).count() >= 2, "{files:?}");
    assert!(
        files.iter().filter(|(name, _)| name.starts_with("snapshot.")).count() >= 2,
        "{files:?}"
    );
    let zxid =
        |name: &str| name.strip_prefix("log.").and_then(|zxid| i64::from_str_radix(zxid, 16).ok());
    let last_log = files.iter().filter_map(|(name, _)| zxid(name)).max().expect("a log");
    let last_log = format!("log.{last_log:x}");
    let mut random = rng();
    let (mut whole, mut refused, mut shorter) = (0, 0, 0);
    for (name, used) in &files {
        for _ in 0..OFFSETS_PER_FILE {
            let offset = random.usize(..*used);
            for kind in [Corruption::Flip(random.u8(..8)), Corruption::Zero, Corruption::Truncate] {
                match start_on_corrupt_copy(&base.path, name, offset, kind) {
                    None => refused += 1,
                    Some(count) if count == 2 * NODES => whole += 1,
                    Some(count) => {
                        // Only the end of the history may be missing, and only after the last log
                        // was truncated.
                        assert!(
                            kind == Corruption::Truncate && *name == last_log,
                            "{name} {offset} {kind:?}: {count} of {} nodes",
                            2 * NODES
                        );
                        shorter += 1;
                    }
                }
            }
        }
        if let Some(count) = start_on_corrupt_copy(&base.path, name, 0, Corruption::Remove) {
            // No other file mentions the last log, so its removal cannot be detected.
            assert!(
                count == 2 * NODES || *name == last_log,
                "{name} removed: {count} of {} nodes",
                2 * NODES
            );
        }
    }
    println!(
        "{whole} with the complete tree, {refused} refused, {shorter} without the last writes"
    );
    assert!(whole > 0 && refused > 0 && shorter > 0, "the sample contains all three outcomes");
}

/// The server writes a snapshot when it notices that its log is gone.
#[test]
fn a_snapshot_replaces_logs_removed_from_a_running_server() {
    let directory = TemporaryDirectory::new();
    let mut server = Server::start_in(Subject::Oxkeeper, &options(), &directory.path);
    fill(&server, 0);
    for (name, _) in files(&directory.path) {
        if name.starts_with("log.") || name.starts_with("snapshot.") {
            fs::remove_file(directory.path.join("data/version-2").join(name)).expect("removed");
        }
    }
    // A regular snapshot that was still running may appear first, and lack the last znodes.
    server.wait_for_log("Data files are intact again");
    server.kill();
    server.restart();
    assert_eq!(tree(&server).len(), NODES);
}
