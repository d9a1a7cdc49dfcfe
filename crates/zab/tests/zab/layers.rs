//! Imports run in one direction, also between the modules of `role`, and never through the
//! re-exports of `lib.rs`.

use std::fs;
use std::path::Path;

const LAYERS: &[&str] = &[
    "timers",
    "config",
    "wire",
    "interface",
    "history",
    "lease",
    "membership",
    "election",
    "failover",
    "role::old_learners",
    "role::shared",
    "role::probe",
    "role::learner",
    "role::observer_master",
    "role::leading",
    "role::following",
    "role::master_selector",
    "peer",
];

#[test]
fn modules_depend_only_on_lower_layers() {
    let faults = check_directory(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), "");
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn upward_and_indirect_imports_are_found() {
    for (module, source, is_allowed) in [
        ("history", "use crate::wire::packet::Packet;", true),
        ("history", "/// See [`crate::Peer`].", true),
        ("history::check", "use super::History;", true),
        ("history", "use crate::peer::Peer;", false),
        ("history", "fn f(peer: &crate::Peer) {}", false),
        ("history", "use crate::{peer, wire};", false),
        ("history::check", "use super::super::Peer;", false),
        ("role::shared", "use super::leading::Leading;", false),
    ] {
        assert_eq!(check_module(module, source).is_empty(), is_allowed, "{source}");
    }
}

fn check_directory(directory: &Path, prefix: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let module = format!("{prefix}{}", path.file_stem().unwrap().display());
        if path.is_dir() {
            faults.extend(check_directory(&path, &format!("{module}::")));
        } else if module != "lib" && module != "role" {
            faults.extend(check_module(&module, &fs::read_to_string(path).unwrap()));
        }
    }
    faults
}

fn check_module(module: &str, source: &str) -> Vec<String> {
    let own = layer_of(module).unwrap_or_else(|| panic!("{module} has no place among the layers"));
    let depth = module[LAYERS[own].len()..].matches("::").count();
    let out_of_layer = "super::".repeat(depth + 1);
    let is_allowed = |path: &str| layer_of(path).is_some_and(|layer| layer <= own);

    source
        .lines()
        .take_while(|line| *line != "mod tests {")
        .filter(|line| !line.trim_start().starts_with("//"))
        .filter(|line| {
            line.contains(&out_of_layer) || !line.split("crate::").skip(1).all(is_allowed)
        })
        .map(|line| format!("{module}: {line}"))
        .collect()
}

fn layer_of(path: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| {
        path.strip_prefix(layer).is_some_and(|rest| rest.is_empty() || rest.starts_with([':', ';']))
    })
}
