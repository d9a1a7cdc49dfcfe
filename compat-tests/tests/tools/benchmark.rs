//! Runs the benchmark's shapes of load on our servers at a tiny scale. The loads check each reply
//! and the number of watch events; no figure is asserted.

use std::process::Command;

use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, oxkeeper_binary};
use oxkeeper_compat_tests::servers::tools::run;

/// Returns the tables of these shapes, or of all.
fn tables(members: &str, shapes: &[&str]) -> String {
    let directory = TemporaryDirectory::new();
    let mut command = Command::new("oxkeeper-bench");
    command.arg("shapes").args(shapes).arg("--oxkeeper").arg(oxkeeper_binary());
    command.args(["--servers", "oxkeeper,echo", "--members", members, "--brief"]);
    command.args(["--scale", "0.002", "--seconds", "0.05", "--limit", "120"]);
    let outcome = run(command, &directory.path, "");
    assert!(outcome.code == Some(0) && !outcome.output.contains("was cut off"), "{outcome:?}");
    outcome.output
}

/// Returns the rows of the table with this first column, without its head.
fn rows<'a>(tables: &'a str, column: &str) -> Vec<&'a str> {
    let table = tables.lines().skip_while(|line| !line.starts_with(&format!("| {column} |")));
    table.skip(2).take_while(|line| line.starts_with('|')).collect()
}

#[test]
fn every_benchmark_workload_runs_on_a_standalone_server() {
    let tables = tables("1", &[]);
    let (programs, neighbours) = (rows(&tables, "program"), rows(&tables, "neighbour"));
    assert_eq!((programs.len(), neighbours.len()), (10, 18), "{tables}");
    // A dash would be a figure that the benchmark cannot read, such as the longest hold.
    assert!(neighbours.iter().all(|row| !row.contains("| - |")), "{tables}");
    assert!(tables.contains("the echo server needs"), "{tables}");
}

#[test]
fn lock_clickhouse_and_herd_workloads_run_on_an_ensemble() {
    let tables = tables("3", &["lock", "clickhouse", "herd"]);
    let (programs, neighbours) = (rows(&tables, "program"), rows(&tables, "neighbour"));
    assert_eq!((programs.len(), neighbours.len()), (2, 1), "{tables}");
    assert!(!neighbours[0].contains("| - |"), "{tables}");
}
