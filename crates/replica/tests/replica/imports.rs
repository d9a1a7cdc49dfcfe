//! No import cycle passes through a stage of a request or through the ClickHouse extensions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Returns the source of a module with its submodules.
fn source(path: &Path) -> String {
    let files = fs::read_dir(path).into_iter().flatten();
    let below: String = files.map(|file| source(&file.unwrap().path())).collect();
    below + &fs::read_to_string(path.with_extension("rs")).unwrap_or_default()
}

/// Returns the other top-level modules that a module uses.
fn imports(module: &str) -> BTreeSet<String> {
    let text = source(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(module));
    assert!(!text.is_empty(), "no module {module:?}; write one `use crate::` for each module");
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    code.flat_map(|line| line.split("crate::").skip(1))
        .map(|rest| rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect())
        .filter(|name| name != module)
        .collect()
}

#[test]
fn request_processing_modules_have_no_import_cycles() {
    for stage in ["clickhouse", "request", "read", "prepare", "apply", "audit", "rejections"] {
        let (mut seen, mut chains) = (BTreeSet::new(), vec![vec![stage.to_owned()]]);
        while let Some(chain) = chains.pop() {
            for next in imports(chain.last().unwrap()) {
                assert_ne!(next, stage, "import cycle: {chain:?}");
                if seen.insert(next.clone()) {
                    chains.push([&chain[..], &[next]].concat());
                }
            }
        }
    }
}
