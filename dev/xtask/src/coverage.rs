//! `cargo xtask coverage`: runs the simulator's tests and reports the lines of `zab`, `store`,
//! `ledger` and the fronts that none of their seeds executes. The report is for reading; it fails
//! no run.
//!
//! The tests are built with counters in the measured crates only; this program is the compiler
//! wrapper that gives cargo's compiler the flag.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clients;
use crate::prerequisites::{install_packages, is_in_path};
use crate::process::{execute, output};

/// Environment variable that makes this program act as cargo's compiler wrapper.
const IS_COMPILER: &str = "OXKEEPER_COVERAGE_COMPILER";

/// Crates with counters: the measured ones and the tests, which link the runtime that writes the
/// counts.
const INSTRUMENTED: &[&str] = &[
    "oxkeeper_zab",
    "oxkeeper_store",
    "oxkeeper_ledger",
    "oxkeeper_replica",
    "cluster",
    "standalone",
];

/// Measured files, as prefixes of paths. The fronts are the part of `replica` that serves clients.
const MEASURED: &[&str] = &[
    "crates/core/zab/src/",
    "crates/core/store/src/",
    "crates/core/ledger/src/",
    "crates/core/replica/src/front",
    "crates/core/replica/src/execution/read.rs",
    "crates/core/replica/src/execution/inbox.rs",
    "crates/core/replica/src/limits.rs",
    "crates/core/replica/src/wire/frame.rs",
];

/// The simulator's disk is a test tool.
const NOT_MEASURED: &[&str] = &["/disk/sim.rs"];

/// Stands for all lines of a function or file that is never entered.
const ALL: &str = "*";

/// Acts as cargo's compiler wrapper if this program was started as one, and returns the exit code.
pub(crate) fn run_as_rustc_wrapper() -> Option<i32> {
    std::env::var_os(IS_COMPILER)?;
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let (compiler, arguments) = arguments.split_first()?;
    let name = arguments
        .windows(2)
        .find(|pair| pair[0] == "--crate-name")
        .and_then(|pair| pair[1].to_str());
    let mut command = Command::new(compiler);
    command.args(arguments).env_remove(IS_COMPILER);
    if name.is_some_and(|name| INSTRUMENTED.contains(&name)) {
        command.arg("-Cinstrument-coverage");
    }
    Some(command.status().ok().and_then(|status| status.code()).unwrap_or(1))
}

/// Runs the simulator's tests and prints what they leave unexecuted.
///
/// # Errors
/// If a test fails, or a tool is missing.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    if !arguments.is_empty() {
        return Err("usage: cargo xtask coverage".to_owned());
    }
    let llvm = llvm_version()?;
    if !is_in_path(&format!("llvm-cov-{llvm}")) {
        install_packages(&[&format!("llvm-{llvm}")])?;
    }
    let place = clients::target().join("coverage");
    let place =
        std::path::absolute(&place).map_err(|error| format!("{}: {error}", place.display()))?;
    // Removes the counts of earlier runs.
    match std::fs::remove_dir_all(&place) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(format!("{}: {error}", place.display()));
        }
        _ => std::fs::create_dir_all(&place)
            .map_err(|error| format!("{}: {error}", place.display()))?,
    }
    let wrapper = std::env::current_exe().map_err(|error| error.to_string())?;
    let target = clients::target().join("coverage-build");
    let cargo = |arguments: &[&str], profile: &str| {
        let mut command = Command::new("cargo");
        command.arg("test").args(arguments).current_dir(root).env("CARGO_TARGET_DIR", &target);
        command
            .env("RUSTC_WORKSPACE_WRAPPER", &wrapper)
            .env(IS_COMPILER, "1")
            .env("LLVM_PROFILE_FILE", place.join(profile));
        command
    };
    let chosen = ["-p", "oxkeeper-sim", "--test", "sim"];
    execute(cargo(&chosen, "%p-%m.profraw").args([
        "--",
        "--include-ignored",
        "cluster::",
        "standalone::",
    ]))?;
    let messages = cargo(&[&chosen[..], &["--no-run"]].concat(), "none.other")
        .output()
        .map_err(|error| format!("cargo: {error}"))?;
    let objects = executables(root, &String::from_utf8_lossy(&messages.stderr));
    print!("{}", as_list(&measure(root, &place, &objects, &llvm)?));
    Ok(())
}

/// Returns the major version of rustc's LLVM. Only the tools of that version can read its counts.
fn llvm_version() -> Result<String, String> {
    let text = output(Command::new("rustc").arg("-vV"))?;
    String::from_utf8_lossy(&text)
        .lines()
        .find_map(|line| Some(line.strip_prefix("LLVM version: ")?.split('.').next()?.to_owned()))
        .ok_or_else(|| "rustc -vV does not name the version of LLVM".to_owned())
}

/// Counts the executions of each measured line.
fn measure(
    root: &Path,
    place: &Path,
    objects: &[PathBuf],
    llvm: &str,
) -> Result<BTreeMap<String, Functions>, String> {
    let mut measured = BTreeMap::new();
    for (path, counts) in &lines(place, objects, llvm)? {
        let Ok(path) = Path::new(path).strip_prefix(root) else { continue };
        let path = path.display().to_string();
        if MEASURED.iter().any(|begin| path.starts_with(begin))
            && !NOT_MEASURED.iter().any(|end| path.ends_with(end))
        {
            let source = std::fs::read_to_string(root.join(&path))
                .map_err(|error| format!("{path}: {error}"))?;
            measured.insert(path, functions(&source, counts));
        }
    }
    Ok(measured)
}

/// Returns the programs that `cargo test --no-run` lists.
fn executables(root: &Path, messages: &str) -> Vec<PathBuf> {
    let named = messages.lines().filter(|line| line.trim_start().starts_with("Executable "));
    named.filter_map(|line| Some(root.join(line.rsplit_once('(')?.1.strip_suffix(')')?))).collect()
}

/// Executions of each line with code, by file.
type Lines = BTreeMap<String, BTreeMap<usize, u64>>;

fn lines(place: &Path, objects: &[PathBuf], llvm: &str) -> Result<Lines, String> {
    let files = std::fs::read_dir(place)
        .map_err(|error| format!("{}: {error}", place.display()))?
        .flatten()
        .map(|entry| entry.path());
    let profiles: Vec<PathBuf> =
        files.filter(|path| path.extension().is_some_and(|end| end == "profraw")).collect();
    let merged = place.join("merged.profdata");
    output(
        Command::new(format!("llvm-profdata-{llvm}"))
            .args(["merge", "--sparse", "--output"])
            .arg(&merged)
            .args(&profiles),
    )?;
    let mut export = Command::new(format!("llvm-cov-{llvm}"));
    export.args(["export", "--format=lcov", "--instr-profile"]).arg(&merged);
    for (nth, object) in objects.iter().enumerate() {
        if nth > 0 {
            export.arg("--object");
        }
        export.arg(object);
    }
    let exported = output(&mut export)?;
    let exported = String::from_utf8_lossy(&exported);
    let mut lines = Lines::new();
    let mut file = String::new();
    for line in exported.lines() {
        if let Some(path) = line.strip_prefix("SF:") {
            file = path.to_owned();
        } else if let Some((number, count)) =
            line.strip_prefix("DA:").and_then(|pair| pair.split_once(','))
        {
            let parsed = number
                .parse::<usize>()
                .ok()
                .zip(count.split(',').next().and_then(|count| count.parse::<u64>().ok()));
            let (number, count) =
                parsed.ok_or_else(|| format!("unexpected output of llvm-cov: {line}"))?;
            *lines.entry(file.clone()).or_default().entry(number).or_insert(0) += count;
        }
    }
    Ok(lines)
}

/// Coverage of a function: whether any line was executed, and the text of those that were not.
#[derive(Debug, Default, PartialEq)]
struct Function {
    is_entered: bool,
    unexecuted: Vec<String>,
}

/// The functions of a file by name, which includes the surrounding implementation.
type Functions = BTreeMap<String, Function>;

/// Finds the functions of a source file. It relies on rustfmt: lines with more indentation than a
/// head belong to it.
fn functions(source: &str, counts: &BTreeMap<usize, u64>) -> Functions {
    let mut functions = Functions::new();
    let mut heads: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(source.lines()) {
        let text = line.trim();
        let indent = line.len() - line.trim_start().len();
        if let Some(name) = head(text) {
            heads.retain(|(of_head, _)| *of_head < indent);
            heads.push((indent, name));
        }
        if let Some(count) = counts.get(&number) {
            let names: Vec<&str> = heads.iter().map(|(_, name)| name.as_str()).collect();
            let function = functions.entry(names.join("::")).or_default();
            if *count > 0 {
                function.is_entered = true;
            } else if text.contains(|letter: char| letter.is_alphanumeric())
                && !text.starts_with("//")
            {
                function.unexecuted.push(text.to_owned());
            }
        }
        if text.starts_with('}') {
            heads.retain(|(of_head, _)| *of_head != indent);
        }
    }
    functions
}

/// Returns the name of the function, implementation or trait that begins on this line.
fn head(text: &str) -> Option<String> {
    let mut text = text;
    while let Some(rest) = ["pub(crate) ", "pub(super) ", "pub ", "const fn ", "unsafe ", "async "]
        .iter()
        .find_map(|word| {
            let rest = text.strip_prefix(word)?;
            Some(if *word == "const fn " { &text["const ".len()..] } else { rest })
        })
    {
        text = rest;
    }
    if let Some(rest) = text.strip_prefix("fn ") {
        return Some(
            rest.chars().take_while(|letter| letter.is_alphanumeric() || *letter == '_').collect(),
        );
    }
    if let Some(rest) = text.strip_prefix("trait ") {
        return Some(rest.trim_end_matches(" {").to_owned());
    }
    let rest = text.strip_prefix("impl")?;
    let rest = if rest.starts_with('<') {
        rest.split_once("> ").map_or(rest, |(_, rest)| rest)
    } else {
        rest
    };
    Some(rest.trim().trim_end_matches(" {").to_owned())
}

/// Renders the unexecuted lines: files, their functions (indented by 4) and their lines (by 8).
fn as_list(measured: &BTreeMap<String, Functions>) -> String {
    let mut text = String::new();
    for (file, functions) in measured {
        if functions.values().all(|function| !function.is_entered) {
            let _ = writeln!(text, "{file} {ALL}");
            continue;
        }
        if functions.values().all(|function| function.unexecuted.is_empty()) {
            continue;
        }
        let _ = writeln!(text, "{file}");
        for (name, function) in functions {
            if !function.is_entered {
                let _ = writeln!(text, "    {name} {ALL}");
            } else if !function.unexecuted.is_empty() {
                let _ = writeln!(text, "    {name}");
                function
                    .unexecuted
                    .iter()
                    .for_each(|line| text.push_str(&format!("        {line}\n")));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "\
impl<'a> Peer<'a> {
    pub(crate) const fn plan(&self) -> u8 {
        if rare {
            // As it must be.
            return 1;
        }
        2
    }

    fn never(&self) {
        3
    }
}

fn free(
    argument: u8,
) -> u8 {
    argument
}
";

    /// Line numbers from 1 with their executions.
    fn measured(counts: &[(usize, u64)]) -> BTreeMap<String, Functions> {
        BTreeMap::from([("a.rs".to_owned(), functions(SOURCE, &counts.iter().copied().collect()))])
    }

    const COUNTS: &[(usize, u64)] = &[
        (2, 5),
        (3, 5),
        (4, 0),
        (5, 0),
        (6, 0),
        (7, 5),
        (10, 0),
        (11, 0),
        (15, 2),
        (18, 0),
        (19, 2),
    ];

    #[test]
    fn lines_belong_to_their_functions_and_braces_are_ignored() {
        let functions = &measured(COUNTS)["a.rs"];
        let of = |name: &str| &functions[name];
        assert_eq!(
            of("Peer<'a>::plan"),
            &Function { is_entered: true, unexecuted: vec!["return 1;".to_owned()] }
        );
        assert_eq!(
            of("Peer<'a>::never"),
            &Function {
                is_entered: false,
                unexecuted: vec!["fn never(&self) {".to_owned(), "3".to_owned()]
            }
        );
        assert_eq!(
            of("free"),
            &Function { is_entered: true, unexecuted: vec!["argument".to_owned()] }
        );
        assert_eq!(functions.len(), 3);
    }

    #[test]
    fn the_report_names_functions_and_lines() {
        let report = "a.rs\n    Peer<'a>::never *\n    Peer<'a>::plan\n        return 1;\n    \
                      free\n        argument\n";
        assert_eq!(as_list(&measured(COUNTS)), report);
    }
}
