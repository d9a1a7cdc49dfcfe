//! `cargo xtask bench page [part...]`: measures the figures of docs/performance.md in one run, with
//! short settings, and writes the tables of each part between its marks on that page.

use super::build_both;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

const PAGE: &str = "docs/performance.md";
/// Begins the line in which a measurement describes the commit and the machine. The page has that
/// of the first part, between the marks [`MACHINE`].
const CONDITIONS: &str = "Measured ";
const MACHINE: &str = "machine";

/// Settings of the plain loads.
const SHORT: &str = "--brief --alternations 3 --heavy-alternations 1 --seconds 0.5";

/// The parts, with the arguments of `oxkeeper-bench`, or of `cargo xtask bench`, that measure them.
const PARTS: &[(&str, &[&str])] = &[
    (
        "one",
        &[
            "compare get-16x16 get-200x1 set-16x16 set1k-16x16 set-200x1 mixed-16x16 multi10",
            "children10k get-1x1 set-1x1 create-16x16 fan-out storm fill start-empty start-full",
            // The first server prepares the directory of start-full, and ours does it sooner.
            "--servers oxkeeper,java-3.9.6,echo",
            SHORT,
        ],
    ),
    (
        "three",
        &[
            "ensemble set-16x16-leader set-16x16-follower get-16x16-leader get-200x1-leader",
            "set-1x1-leader memory failover memory-1m failover-1m",
            "--servers java-3.9.6,oxkeeper,echo",
            SHORT,
        ],
    ),
    ("shapes", &["shapes --brief"]),
    ("elections", &["elections --rounds 1 --warm 3"]),
    ("tls", &["tls get-16x16 get-200x1 set-16x16", SHORT]),
    ("tls-sessions", &["tls reconnect idle --servers oxkeeper", SHORT]),
    ("cli", &["zkcli --rounds 5"]),
    ("capi", &["capi 1"]),
    ("counts", &["counts"]),
];

/// Measures the named parts, or all. A part that fails does not stop the others.
pub fn run(root: &Path, target: &Path, names: &[String]) -> Result<(), String> {
    if let Some(name) = names.iter().find(|name| PARTS.iter().all(|(part, _)| part != name)) {
        let parts: Vec<&str> = PARTS.iter().map(|(part, _)| *part).collect();
        return Err(format!("{name} is no part of the page; they are {}", parts.join(", ")));
    }
    build_both(root)?;
    let mut failures = Vec::new();
    for (name, lines) in PARTS {
        if names.is_empty() || names.iter().any(|named| named == name) {
            let begin = Instant::now();
            let done = measure(root, target, name, &lines.join(" "));
            eprintln!("the part {name} took {:.0?}", begin.elapsed());
            failures.extend(done.err().map(|error| format!("{name}: {error}")));
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn measure(root: &Path, target: &Path, name: &str, arguments: &str) -> Result<(), String> {
    let words: Vec<&str> = arguments.split(' ').collect();
    let mut command = match words[0] {
        "capi" | "zkcli" => {
            let mut xtask =
                Command::new(std::env::current_exe().map_err(|error| error.to_string())?);
            xtask.arg("bench").args(words);
            xtask
        }
        _ => {
            let mut generator = Command::new(target.join("release/oxkeeper-bench"));
            generator.args(words).arg("--oxkeeper").arg(target.join("release/oxkeeper"));
            generator
        }
    };
    let output = command.current_dir(root).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("{command:?}: {error}"))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{printed}");
    // The tables of a part that has failed are written too: they say what went wrong.
    let wrong = |error: std::io::Error| format!("{PAGE}: {error}");
    let page = std::fs::read_to_string(root.join(PAGE)).map_err(wrong)?;
    std::fs::write(root.join(PAGE), with_part(&page, name, &printed)?).map_err(wrong)?;
    if output.status.success() { Ok(()) } else { Err(format!("{command:?}: {}", output.status)) }
}

/// Returns the page with what a part has printed.
fn with_part(page: &str, name: &str, printed: &str) -> Result<String, String> {
    let lines = printed.lines().filter(|line| !line.starts_with("installed below "));
    let (conditions, tables): (Vec<&str>, Vec<&str>) =
        lines.partition(|line| line.starts_with(CONDITIONS));
    let page = replace(page, name, tables.join("\n").trim())?;
    if name != PARTS[0].0 {
        return Ok(page);
    }
    // The page belongs to the commit that has it, so it names none.
    let conditions = conditions.join("\n");
    let machine = conditions
        .split_once(" at commit ")
        .and_then(|(date, rest)| Some(format!("{date}: {}", rest.split_once(": ")?.1)));
    replace(&page, MACHINE, machine.as_ref().unwrap_or(&conditions))
}

fn replace(page: &str, name: &str, text: &str) -> Result<String, String> {
    let (begin, end) = (format!("<!-- begin {name} -->"), format!("<!-- end {name} -->"));
    let missing = || format!("{PAGE} lacks {begin} or {end}");
    let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
    let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
    Ok(format!("{before}{begin}\n\n{text}\n\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_takes_each_part_once_and_describes_the_machine_once() {
        let mut page = include_str!("../../../../docs/performance.md").to_string();
        for run in ["earlier", "later"] {
            for (name, _) in PARTS {
                let printed = format!("Measured {run} on {name}.\n\n| {run} {name} |\n");
                page = with_part(&page, name, &printed).unwrap();
            }
        }
        assert_eq!(page.matches("| later ").count(), PARTS.len());
        assert_eq!(page.matches("Measured later").count(), 1);
        assert!(!page.contains("| earlier ") && !page.contains("Measured earlier"));
        assert!(with_part(&page, "unknown", "").is_err());
    }
}
