//! Checks that the imports between the modules of a crate run in one direction.

use std::fs;
use std::path::Path;

/// Asserts that each top-level module of the package in this directory uses only earlier `layers`.
pub fn assert_layers(package: &str, layers: &[&str]) {
    for entry in fs::read_dir(Path::new(package).join("src")).unwrap() {
        let path = entry.unwrap().path();
        let part = path.file_stem().unwrap().to_str().unwrap();
        if part == "lib" {
            continue;
        }
        let layer = layers.iter().position(|layer| *layer == part);
        let layer = layer.unwrap_or_else(|| panic!("{part} has no place among the layers"));
        let text = source(&path);
        for rest in text.split("crate::").skip(1) {
            // Either one name, or a list of names in braces.
            let names = match rest.strip_prefix('{') {
                Some(list) => list.split('}').next().unwrap(),
                None => rest
                    .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
                    .next()
                    .unwrap(),
            };
            for name in names.split(',').map(|name| name.split("::").next().unwrap().trim()) {
                assert!(!layers[layer + 1..].contains(&name), "{part} uses {name}");
            }
        }
    }
}

/// Returns the source of a file or directory, without comments and unit tests.
fn source(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| source(&entry.unwrap().path())).collect();
    }
    let text = fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]\nmod tests").next().unwrap();
    code.lines().filter(|line| !line.trim_start().starts_with("//")).collect()
}
