//! `cargo xtask jute`: generates code from `zookeeper.jute`: the records of `oxkeeper-proto`, and
//! the C library's header, structures and archive functions.

use oxkeeper_jute_gen::{JuteFile, c, rust_records};
use std::path::Path;

type Generator = fn(&JuteFile) -> String;

/// Generated files and their generators.
const OUTPUTS: &[(&str, Generator)] = &[
    ("crates/support/proto/src/records.rs", rust_records),
    ("include/zookeeper/zookeeper.jute.h", c::header),
    ("capi/src/records.rs", c::rust_structures),
    ("capi/archive/src/records.rs", c::rust_archive),
];

/// Regenerates all files.
///
/// # Errors
/// If a file cannot be read, parsed or written.
pub(crate) fn run(root: &Path) -> Result<(), String> {
    let idl = root.join("crates/support/proto/zookeeper.jute");
    let text = std::fs::read_to_string(&idl).map_err(|e| format!("{}: {e}", idl.display()))?;
    let file = oxkeeper_jute_gen::parse(&text).map_err(|e| format!("{}: {e}", idl.display()))?;
    for (path, write) in OUTPUTS {
        let out = root.join(path);
        std::fs::write(&out, write(&file)).map_err(|e| format!("{}: {e}", out.display()))?;
    }
    Ok(())
}
