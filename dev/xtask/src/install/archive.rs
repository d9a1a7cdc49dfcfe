//! Turns a static library of rustc into one that exports only the C API. Otherwise its copy of
//! Rust's standard library collides with that of any other Rust library in the program.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use crate::arch::Arch;
use crate::process::{output, text};

/// Only weakly referenced, so that the shared libraries leave it out: see `capi/src/linked.c`.
const STATIC_ONLY: &str = "oxkeeper_static_openssl";

/// Links `from` into one object, makes its other symbols local, and archives it as `to`.
pub(super) fn prelink(
    arch: Arch,
    from: &Path,
    to: &Path,
    should_strip: bool,
) -> Result<(), String> {
    let tool = |name| Command::new(arch.tool(name));
    let symbols = text(tool("readelf").args(["--wide", "--symbols"]).arg(from))?;
    let api: BTreeSet<&str> = symbols.lines().filter_map(exported_name).collect();
    if !api.contains("zookeeper_init") {
        return Err(format!("{} does not define zookeeper_init", from.display()));
    }
    let object = to.with_file_name("zookeeper.o");

    let mut link = tool("ld");
    // A later link would merge a section group with another library's, although its symbols are
    // local by then. No `--gc-sections`: it turns the weak references of dropped code into strong
    // ones, which break the link of a library that has the same weak references.
    link.args(["--relocatable", "--force-group-allocation"]);
    link.args(api.iter().chain([&STATIC_ONLY]).map(|name| format!("--undefined={name}")));
    link.args(should_strip.then_some("--strip-debug")).arg("-o").arg(&object).arg(from);

    let mut hide = tool("objcopy");
    hide.args(api.iter().map(|name| format!("--keep-global-symbol={name}")));
    // Linker plugins would take the leftover bitcode for the content of the object.
    hide.args(["--remove-section=.llvmbc", "--remove-section=.llvmcmd"]).arg(&object);

    let mut pack = tool("ar");
    pack.arg("crsD").arg(to).arg(&object);
    let outcome = [link, hide, pack].iter_mut().try_for_each(|step| output(step).map(drop));
    let _ = std::fs::remove_file(object);
    outcome
}

/// Returns the name in a line of readelf if it is a visible definition that is not Rust's own.
fn exported_name(line: &str) -> Option<&str> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [_, _, _, _, "GLOBAL", "DEFAULT", section, name] = words[..] else { return None };
    let is_rust = name.starts_with('_') || name.starts_with("rust_") || name.contains('.');
    (section != "UND" && !is_rust).then_some(name)
}
