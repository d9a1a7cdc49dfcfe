//! The command behind `cargo xtask waits`: measures the chosen rows on ZooKeeper and on Oxkeeper,
//! and prints the comparison. The module `waits` has the method.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::mpsc::{Sender, channel};
use std::{fs, panic, thread};

use clap::arg;
use oxkeeper_compat_tests::measurements::waits::count::Waits;
use oxkeeper_compat_tests::measurements::waits::rows::Row;
use oxkeeper_compat_tests::measurements::waits::testbed::Testbed;
use oxkeeper_compat_tests::measurements::waits::verdict::Comparison;
use oxkeeper_compat_tests::measurements::waits::{report, rows};
use oxkeeper_compat_tests::servers::subject::oxkeeper_binary;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_compat_tests::support::released::run_ok;

const ZOOKEEPER: &str = "ZooKeeper";
const OXKEEPER: &str = "Oxkeeper";

/// The names of a server and a row.
type Key = (&'static str, String);

fn main() -> ExitCode {
    match execute() {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn execute() -> Result<(), String> {
    let matches = clap::Command::new("cargo xtask waits")
        .args([
            arg!([row] ... "Selects the rows whose names contain this"),
            arg!(--list "Prints the names of the rows"),
            arg!(--publish "Also rewrites the performance page, whose rows must be selected"),
        ])
        .get_matches();
    let is_publishing = matches.get_flag("publish");
    let filters: Vec<String> = matches.get_many("row").unwrap_or_default().cloned().collect();
    let rows = select(&filters)?;
    if matches.get_flag("list") {
        for row in rows {
            println!("{row}");
        }
        return Ok(());
    }

    // Servers run in their own directories.
    let binary = oxkeeper_binary();
    let binary = binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))?;

    // Restarting JVMs would take CPU time from the other rows.
    let mut comparisons = Vec::new();
    for rows in
        rows.chunk_by(|one, other| one.setup.is_for_recovery() == other.setup.is_for_recovery())
    {
        comparisons.extend(compare(rows, &binary));
    }
    println!("{}", report::table(&comparisons));
    if is_publishing {
        publish(&comparisons, &binary)?;
    }

    match comparisons.iter().filter(|it| it.verdict().is_failure()).count() {
        0 => Ok(()),
        failures => Err(format!("{failures} of {} rows are worse or not measured", rows.len())),
    }
}

fn publish(comparisons: &[Comparison], binary: &Path) -> Result<(), String> {
    let output = run_ok(Command::new(binary).arg("--version"));
    let version = output.split_whitespace().nth(1).ok_or("the binary prints no version")?;

    let path = workspace().join("docs/performance.md");
    let at_path = |error| format!("{}: {error}", path.display());
    let page = fs::read_to_string(&path).map_err(at_path)?;
    fs::write(&path, report::update_page(&page, comparisons, version)?).map_err(at_path)
}

/// Returns the rows whose names contain any of the filters, or all rows.
fn select(filters: &[String]) -> Result<Vec<Row>, String> {
    let mut rows = rows::all();
    for filter in filters {
        if !rows.iter().any(|row| row.to_string().contains(filter)) {
            return Err(format!("unknown row {filter:?}; see --list"));
        }
    }
    if !filters.is_empty() {
        rows.retain(|row| filters.iter().any(|filter| row.to_string().contains(filter)));
    }
    Ok(rows)
}

/// The ensembles mostly sleep, so they run concurrently. They start in turn, because a JVM's start
/// takes seconds of CPU time. After a panic, the remaining rows of that ensemble have no result.
fn compare(rows: &[Row], binary: &Path) -> Vec<Comparison> {
    let (sender, receiver) = channel();
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for rows in rows.chunk_by(|one, other| one.setup == other.setup) {
            for (server, binary) in [(OXKEEPER, Some(binary)), (ZOOKEEPER, None)] {
                if let Ok(testbed) = panic::catch_unwind(|| Testbed::start(&rows[0].setup, binary))
                {
                    let sender = &sender;
                    threads.push(scope.spawn(move || measure(testbed, server, rows, sender)));
                }
            }
        }
        for thread in threads {
            let _ = thread.join();
        }
    });

    let results: BTreeMap<Key, Waits> = receiver.try_iter().collect();
    let result = |server, row: &Row| results.get(&(server, row.to_string())).copied();
    let compare_row = |row: &Row| Comparison {
        row: *row,
        zookeeper: result(ZOOKEEPER, row),
        ours: result(OXKEEPER, row),
    };
    rows.iter().map(compare_row).collect()
}

fn measure(
    mut testbed: Testbed,
    server: &'static str,
    rows: &[Row],
    results: &Sender<(Key, Waits)>,
) {
    for row in rows {
        if let Some(waits) = Waits::measure(&mut testbed, row, server) {
            let key = (server, row.to_string());
            results.send((key, waits)).expect("the receiver outlasts the run");
        }
    }
}
