//! Proves that no test is lost: each has a row, and each tier is run by a script or a workflow.
//! The tests of `ci`, `release_check` and `soak` show that a tier runs all of its rows.

use std::collections::HashSet;
use std::fs;

use super::*;
use crate::clients::workspace;
use crate::test::test_binaries::TestBinary;

/// It is no test, but the child process of others.
const CHILD_PROCESS: &str = "process_exit::child_process_exits_during_gssapi_calls";

#[test]
#[ignore = "builds all tests"]
fn each_test_has_a_row_and_each_row_a_test() {
    let mut tests = Vec::new();
    for binary in TestBinary::build(&workspace(), |_| true).unwrap() {
        tests.extend(binary.tests(&[]).unwrap());
    }

    let lost = tests.iter().filter(|test| Row::owner_of(test).is_none());
    let lost: Vec<String> = lost.map(|test| test.path()).collect();
    let empty = TABLE.iter().filter(|row| row.has_tests() && !tests.iter().any(|it| row.runs(it)));
    let empty: Vec<String> = empty.map(Row::name).collect();
    assert!(
        lost == [CHILD_PROCESS] && empty.is_empty(),
        "edit table.rs.\nTests without a row: {lost:#?}\nRows without a test: {empty:#?}"
    );
}

#[test]
fn each_black_box_file_is_compiled() {
    for binary in fs::read_dir(workspace().join("compat-tests/tests")).unwrap().flatten() {
        let main = fs::read_to_string(binary.path().join("main.rs"))
            .unwrap_or_else(|_| panic!("move {binary:?} into one of the test binaries"));
        for file in fs::read_dir(binary.path()).unwrap().flatten() {
            if let Some(name) = file.file_name().to_str().unwrap().strip_suffix(".rs") {
                let is_declared = main.contains(&format!("mod {name};"));
                assert!(name == "main" || is_declared, "{file:?} is not compiled");
            }
        }
    }
}

#[test]
fn step_names_are_unique_and_no_tier_names() {
    let mut names = HashSet::from(["quick".to_owned(), "ci".to_owned()]);
    for row in TABLE {
        assert!(names.insert(row.name()), "{}", row.name());
    }
}

#[test]
fn each_part_of_the_fault_matrix_has_a_row() {
    for number in 1..=commands::MATRIX_STEPS {
        assert!(Row::find(&format!("faults::{number}")).is_some(), "{number}");
    }
}

#[test]
fn scripts_and_workflows_run_every_tier() {
    for (file, command) in [
        (".ci/run", "\ncargo xtask test\nexec cargo xtask test ci\n"),
        (".ci/release-check", "cargo xtask release-check"),
        (".ci/soak", "cargo xtask soak"),
        (".github/workflows/ci.yml", "sh .ci/run\n"),
        (".github/workflows/soak.yml", "sh .ci/soak --part"),
    ] {
        let text = fs::read_to_string(workspace().join(file)).unwrap();
        assert!(text.contains(command), "{file}");
    }
}
