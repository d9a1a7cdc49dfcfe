//! Checks that the imports between the modules of a crate run in one direction.
//!
//! It reads the paths that begin with `crate::` or `super::`. It therefore does not see a call to a
//! method that a higher layer adds to a lower layer's type.

use crate::manual;

/// Asserts that each module of a package imports only from its own layer and from lower ones.
/// `package` is its directory, either absolute or relative to the root of the repository.
///
/// `layers` lists module paths, lowest first. A layer includes its submodules, except those that
/// are layers themselves, such as `peers::socket`. Their parent is either listed after them, or not
/// at all: like the crate root, it may then import anything, but nothing may import from it.
///
/// # Panics
/// With all violations.
#[track_caller]
pub fn assert_layers(package: &str, layers: &[&str]) {
    let directory = format!("{package}/src");
    let mut sources = Vec::new();
    for file in manual::files(&directory) {
        if let Some(module) = module_of(&file[directory.len() + 1..]) {
            sources.push((module, manual::read(&file)));
        }
    }

    let mut violations = check_table(layers, &sources);
    for (module, source) in &sources {
        violations.extend(check_module(layers, module, source));
    }
    assert!(violations.is_empty(), "the layers of {package} are violated: {violations:#?}");
}

/// Returns the module of a file below `src`; `None` for a crate root and for other files.
fn module_of(file: &str) -> Option<String> {
    let stem = file.strip_suffix(".rs")?;
    let is_crate_root = ["lib", "main"].contains(&stem) || stem.starts_with("bin/");
    (!is_crate_root).then(|| stem.replace('/', "::"))
}

fn check_table(layers: &[&str], sources: &[(String, String)]) -> Vec<String> {
    let mut violations = Vec::new();
    for (index, layer) in layers.iter().enumerate() {
        if !sources.iter().any(|(module, _)| module == layer) {
            violations.push(format!("{layer} is not a module"));
        }
        // A parent reaches its children by relative paths, which are not checked.
        if let Some(parent) = layers[..index].iter().find(|lower| is_within(layer, lower)) {
            violations.push(format!("{layer} must be listed before {parent}"));
        }
    }
    violations
}

fn check_module(layers: &[&str], module: &str, source: &str) -> Vec<String> {
    let Some(own_layer) = layer_of(layers, module) else {
        let is_parent = layers.iter().any(|layer| is_within(layer, module));
        return if is_parent { Vec::new() } else { vec![format!("{module} is in no layer")] };
    };

    paths_in(&product_code(source))
        .iter()
        .filter_map(|path| resolve(module, path))
        .filter(|path| layer_of(layers, path).is_none_or(|layer| layer > own_layer))
        .map(|path| format!("{module} uses crate::{path}"))
        .collect()
}

/// Returns the innermost layer that contains a path, which is the first one listed.
fn layer_of(layers: &[&str], path: &str) -> Option<usize> {
    layers.iter().position(|layer| is_within(path, layer))
}

fn is_within(path: &str, module: &str) -> bool {
    path.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// Returns a source without its comment lines and its unit tests.
fn product_code(source: &str) -> String {
    let lines = source.lines().take_while(|line| !line.ends_with("mod tests {"));
    lines.filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n")
}

/// Returns all names and paths in some code, with `a::{b, c}` as `a::b` and `a::c`.
fn paths_in(code: &str) -> Vec<String> {
    let mut paths = Vec::new();
    let mut rest = code;
    while let Some(start) = rest.find(is_path_char) {
        rest = match rest[start..].strip_prefix("pub(in ") {
            // A visibility imports nothing.
            Some(scope) => scope.trim_start_matches(is_path_char),
            None => parse_paths("", &rest[start..], &mut paths),
        };
    }
    paths
}

/// Adds the path or list of paths at the start of `code` to `paths`, and returns the code after it.
fn parse_paths<'a>(prefix: &str, code: &'a str, paths: &mut Vec<String>) -> &'a str {
    let mut rest = code.trim_start_matches(is_path_char);
    let path = format!("{prefix}{}", &code[..code.len() - rest.len()]);
    if !(path.ends_with("::") && rest.starts_with('{')) {
        paths.push(path);
        return rest;
    }

    while let Some(item) = rest.strip_prefix(['{', ',']) {
        rest = item.trim_start();
        if !rest.starts_with('}') {
            // `as name` or `*` may follow the path.
            rest = parse_paths(&path, rest, paths).trim_start_matches(|c| c != ',' && c != '}');
        }
    }
    rest.strip_prefix('}').unwrap_or(rest)
}

fn is_path_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == ':'
}

/// Makes a path in `module` relative to the crate root; `None` unless it begins with `crate::` or
/// `super::`.
fn resolve(module: &str, path: &str) -> Option<String> {
    if !path.starts_with("crate::") && !path.starts_with("super::") {
        return None;
    }

    let mut segments: Vec<&str> = module.split("::").collect();
    for segment in path.split("::") {
        match segment {
            "crate" => segments.clear(),
            "super" => {
                segments.pop();
            }
            "self" | "" => {}
            name => segments.push(name),
        }
    }
    Some(segments.join("::"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TemporaryDirectory;
    use std::fs;

    const LAYERS: &[&str] =
        &["wire", "history", "role::shared", "role::leading", "peers::socket", "peers", "peer"];

    #[test]
    fn imports_from_the_same_or_a_lower_layer_are_allowed() {
        for (module, source) in [
            ("history", "use crate::wire::packet::Packet;"),
            ("history", "use crate::{\n    history as own,\n    wire::{self, packet::*},\n};"),
            ("history", "/// See [`crate::Peer`]."),
            ("history", "use other_crate::peer::Peer;"),
            ("history", "#[cfg(test)]\nmod tests {\n    use crate::Peer;\n}"),
            ("history::check", "use super::History;"),
            ("role", "pub use crate::peer::Peer;"),
            ("role::leading", "use super::shared::Shared;"),
            ("role::shared", "pub(in crate::role) struct Shared;"),
            ("peers::host", "use super::{Host, socket::Socket};"),
        ] {
            assert_eq!(check_module(LAYERS, module, source), [""; 0], "{source}");
        }
    }

    #[test]
    fn upward_and_indirect_imports_are_found() {
        for (module, source, path) in [
            ("history", "use crate::peer::Peer;", "peer::Peer"),
            ("history", "fn f(peer: &crate::Peer) {}", "Peer"),
            ("history", "use crate::{peer, wire};", "peer"),
            ("history", "use crate::{\n    wire::{A, B as _},\n    peer::{self},\n};", "peer"),
            ("history", "use crate::wireless::Packet;", "wireless::Packet"),
            ("history", "use super::*;", ""),
            ("history", "#[cfg(test)]\nmod tests;\nuse crate::peer::*;", "peer"),
            ("history::check", "use super::super::Peer;", "Peer"),
            ("role::shared", "use super::leading::Leading;", "role::leading::Leading"),
            ("role::leading", "use crate::role::Shared;", "role::Shared"),
            ("peers::socket::dial", "use super::super::Host;", "peers::Host"),
        ] {
            let expected = format!("{module} uses crate::{path}");
            assert_eq!(check_module(LAYERS, module, source), [expected], "{source}");
        }
    }

    #[test]
    fn every_module_needs_a_layer() {
        assert_eq!(check_module(LAYERS, "role::probe", ""), ["role::probe is in no layer"]);
    }

    #[test]
    fn a_table_lists_existing_modules_and_children_before_their_parent() {
        let sources = ["peers", "peers::socket"].map(|module| (module.to_owned(), String::new()));
        assert_eq!(
            check_table(&["gone", "peers", "peers::socket"], &sources),
            ["gone is not a module", "peers::socket must be listed before peers"]
        );
    }

    #[test]
    #[should_panic(expected = "violated: [\n    \"low::inner uses crate::high::High\",\n]")]
    fn a_violation_in_a_package_is_reported() {
        let package = TemporaryDirectory::new();
        fs::create_dir_all(package.path.join("src/low")).unwrap();
        fs::create_dir_all(package.path.join("src/bin")).unwrap();
        for (file, source) in [
            ("src/lib.rs", "pub use crate::high::High;"),
            ("src/high.rs", "use crate::low::Low;"),
            ("src/bin/tool.rs", "use crate::Tool;"),
            ("src/low.rs", "mod inner;"),
            ("src/low/inner.rs", "use crate::high::High;"),
            ("src/low/page.html", "crate::high"),
        ] {
            fs::write(package.path.join(file), source).unwrap();
        }

        assert_layers(package.path.to_str().unwrap(), &["low", "high"]);
    }
}
