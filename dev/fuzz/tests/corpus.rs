//! Gives each fuzz target its corpus, and mutations of it that `OXKEEPER_SEED` determines.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use oxkeeper_fuzz::{TARGETS, Target};
use oxkeeper_testkit::{Rng, is_soak, rng};

const KERBEROS: &str = "kerberos_token";

/// Values at which lengths and counts tend to be mishandled.
const EDGES: [i32; 8] = [0, 1, -1, -2, 0x100, 0x10_0000, i32::MAX, i32::MIN];

/// The targets measure the memory of the whole process.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

#[test]
fn targets_keep_their_invariants() {
    for target in TARGETS.iter().filter(|target| target.name != KERBEROS) {
        replay(target);
    }
}

#[test]
#[ignore = "needs libgssapi_krb5"]
fn kerberos_target_keeps_its_invariants() {
    replay(TARGETS.iter().find(|target| target.name == KERBEROS).unwrap());
}

#[test]
fn each_corpus_has_a_target() {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    for entry in fs::read_dir(workspace().join("dev/fuzz/corpus")).unwrap() {
        let name = entry.unwrap().file_name();
        assert!(TARGETS.iter().any(|target| name == target.name), "{name:?}");
    }
}

fn replay(target: &Target) {
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let corpus = read_corpus(target);
    assert!(!corpus.is_empty(), "{} has no corpus", target.name);
    for input in &corpus {
        run(target, input);
    }

    let mut rng = rng();
    for _ in 0..mutation_count(target) {
        let mut input = rng.choice(&corpus).unwrap().clone();
        for _ in 0..rng.usize(1..=4) {
            let other = rng.choice(&corpus).unwrap();
            mutate(&mut input, other, &mut rng);
        }
        input.truncate(target.max_bytes);
        run(target, &input);
    }
}

fn mutation_count(target: &Target) -> usize {
    // An input of these derives keys or makes a handshake.
    let is_slow = ["key_store", "tls_records"].contains(&target.name);
    let count = if is_slow { 300 } else { 5_000 };
    if is_soak() { 20 * count } else { count }
}

/// Runs one input, and saves it if it fails.
fn run(target: &Target, input: &[u8]) {
    let function = oxkeeper_fuzz::function(target.name);
    if std::panic::catch_unwind(|| function(input)).is_ok() {
        return;
    }

    let artifacts = workspace().join("dev/fuzz/artifacts");
    let file = artifacts.join(format!("{}-replay", target.name));
    fs::create_dir_all(&artifacts).unwrap();
    fs::write(&file, input).unwrap();
    panic!("{} fails on {}; add that file to its corpus with the fix", target.name, file.display());
}

fn mutate(input: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    let start = rng.usize(..=input.len());
    let mut replace = |length: usize, bytes: &[u8]| {
        let end = input.len().min(start.saturating_add(length));
        input.splice(start..end, bytes.iter().copied());
    };

    match rng.u8(..7) {
        0 => replace(1, &[rng.u8(..)]),
        1 => replace(1, &[rng.u8(..16)]),
        2 => replace(4, &rng.choice(EDGES).unwrap().to_be_bytes()),
        3 => replace(0, &[rng.u8(..)]),
        4 => replace(rng.usize(1..16), &[]),
        5 => replace(usize::MAX, &[]),
        _ => {
            let rest = &other[rng.usize(..=other.len())..];
            let piece = &rest[..rng.usize(..=rest.len().min(64))];
            replace(if rng.bool() { piece.len() } else { 0 }, piece);
        }
    }
}

/// Returns the inputs in the order of their paths, truncated as libFuzzer does.
fn read_corpus(target: &Target) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    add_files(&workspace().join("dev/fuzz/corpus").join(target.name), &mut files);
    for directory in target.vectors {
        add_files(&workspace().join(directory), &mut files);
    }
    files.sort();

    let mut inputs: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    for input in &mut inputs {
        input.truncate(target.max_bytes);
    }
    inputs
}

fn add_files(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            add_files(&path, files);
        } else {
            files.push(path);
        }
    }
}

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}
