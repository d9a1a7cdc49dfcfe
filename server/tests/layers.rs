//! The parts of the server form layers: each uses only those before it.

use std::fs;
use std::path::Path;

const LAYERS: [&str; 10] = [
    "system",
    "tls",
    "sasl",
    "peers",
    "dispatch",
    "clients",
    "disk",
    "operator",
    "preflight",
    "lifecycle",
];

/// Returns the source of a file or directory, without its unit tests.
fn source(path: &Path) -> String {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().map(|entry| source(&entry.unwrap().path())).collect();
    }
    let text = fs::read_to_string(path).unwrap();
    text.split("#[cfg(test)]\nmod tests").next().unwrap().to_owned()
}

#[test]
fn no_part_uses_a_later_one() {
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).unwrap() {
        let path = entry.unwrap().path();
        let part = path.file_stem().unwrap().to_str().unwrap();
        if part == "lib" {
            continue;
        }
        let layer = LAYERS.iter().position(|layer| *layer == part);
        let layer = layer.unwrap_or_else(|| panic!("{part} has no place among the layers"));
        let text = source(&path);
        for rest in text.split("crate::").skip(1) {
            // Either one name, or a list of names in braces.
            let names = match rest.strip_prefix('{') {
                Some(list) => list.split('}').next().unwrap(),
                None => rest.split(|letter: char| !letter.is_alphanumeric()).next().unwrap(),
            };
            for name in names.split(',').map(|name| name.split("::").next().unwrap().trim()) {
                assert!(!LAYERS[layer + 1..].contains(&name), "{part} uses {name}");
            }
        }
    }
}
