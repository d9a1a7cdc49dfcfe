//! Finds the steps for the names on a command line, and lists steps and tests.

use std::path::Path;
use std::time::Duration;

use super::libtest::BELOW;
use super::row::Row;
use super::step::Step;
use super::table::TABLE;
use super::test_binaries::{Test, TestBinary, is_below};
use super::{builds, servers};

pub(super) fn list_steps() {
    for row in TABLE {
        println!("{:8} {}", row.tier.name(), row.name());
    }
}

/// # Errors
/// If the path has no test.
pub(super) fn list_tests(root: &Path, path: &str) -> Result<(), String> {
    if Row::find(path).is_some_and(|row| row.path() != Some(path)) {
        return Err(format!("{path:?} is a step; --list takes a path such as BINARY::MODULE"));
    }

    for test in tests_below(root, path)? {
        match Row::owner_of(&test) {
            Some(row) => println!("{:8} {}  (step {})", row.tier.name(), test.path(), row.name()),
            None => println!("{:8} {}", "none", test.path()),
        }
    }
    Ok(())
}

/// Returns the steps that run these steps or test paths, behind their builds. The options are added
/// to their commands.
///
/// # Errors
/// If a name is unknown.
pub(super) fn steps(root: &Path, names: &[&str], options: &[&str]) -> Result<Vec<Step>, String> {
    let mut steps = Vec::new();
    for name in names {
        if Row::find(name).is_none() {
            steps.extend(steps_below(root, name)?);
            continue;
        }

        // A module's name includes the steps that have been split off it.
        let rows = TABLE.iter().filter(|row| is_below(&row.name(), name));
        steps.extend(rows.map(|row| servers::release(row.step())));
    }

    for step in &mut steps {
        // The developer may ask for a long run, and is there to end one that hangs.
        step.timeout = Duration::MAX;
        // It makes the builds itself that no option replaces.
        if step.name == "kubernetes" {
            step.after.clear();
        }
    }

    // libtest rejects a repeated option.
    if options.iter().any(|option| option.starts_with("--test-threads")) {
        steps = steps.into_iter().map(Step::without_thread_count).collect();
    }
    Ok(builds::in_one_lane(steps.into_iter().map(|step| step.args(options)).collect()))
}

/// Returns the steps that have tests below a path, limited to those. They use the debug server,
/// which builds in a fraction of the time.
fn steps_below(root: &Path, path: &str) -> Result<Vec<Step>, String> {
    let mut rows: Vec<&Row> = Vec::new();
    for test in tests_below(root, path)? {
        // `cargo xtask test every-test-runs` reports a test without a row.
        let Some(row) = Row::owner_of(&test) else {
            println!("not run, because it has no row in the table: {}", test.path());
            continue;
        };
        if !rows.iter().any(|known| std::ptr::eq(*known, row)) {
            rows.push(row);
        }
    }
    if rows.is_empty() {
        return Err(format!("{path} needs a row in dev/xtask/src/test/table.rs"));
    }

    let step = |row: &Row| servers::debug(row.step()).args(&[format!("{BELOW}{path}")]);
    Ok(rows.into_iter().map(step).collect())
}

fn tests_below(root: &Path, path: &str) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for binary in TestBinary::build(root, |binary| is_below(path, &binary.name))? {
        tests.extend(binary.tests(&[])?);
    }
    tests.retain(|test| is_below(&test.path(), path));
    if !tests.is_empty() {
        return Ok(tests);
    }

    let names = TABLE.iter().map(Row::name);
    let similar: Vec<String> = names.filter(|name| name.contains(path)).collect();
    let advice = if similar.is_empty() {
        "`cargo xtask test --list` shows the steps".to_owned()
    } else {
        format!("similar steps: {}", similar.join("; "))
    };
    Err(format!("{path:?} is no step, and no path of a test such as BINARY::MODULE; {advice}"))
}

/// Keeps the steps that `--only` names. `BINARY`, `MODULE` and `BINARY::MODULE` each select all
/// steps with these segments.
pub(super) fn select(mut steps: Vec<Step>, names: &[String]) -> Result<Vec<Step>, String> {
    let is_named =
        |step: &Step, name: &String| format!("::{}::", step.name).contains(&format!("::{name}::"));
    if let Some(name) = names.iter().find(|name| !steps.iter().any(|step| is_named(step, name))) {
        let known: Vec<&str> = steps.iter().map(|step| step.name.as_str()).collect();
        return Err(format!("unknown step {name:?}; the steps are: {}", known.join("; ")));
    }
    steps.retain(|step| names.iter().any(|name| is_named(step, name)));
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;
    use crate::test::builds::{C_LIBRARY, DEBUG_BUILD, RELEASE_BUILD};

    fn names_of(names: &[&str]) -> Result<Vec<String>, String> {
        let steps = steps(&workspace(), names, &[])?;
        Ok(steps.into_iter().map(|step| step.name).collect())
    }

    #[test]
    fn steps_are_chosen_by_name_with_the_builds_that_they_need() {
        assert_eq!(names_of(&["lint", "format"]).unwrap(), ["lint", "format"]);
        assert_eq!(names_of(&["storage::fsync"]).unwrap(), [RELEASE_BUILD, "storage::fsync"]);
        assert_eq!(
            names_of(&["ensemble::reconfig"]).unwrap(),
            [DEBUG_BUILD, C_LIBRARY, "ensemble::reconfig"]
        );
    }

    #[test]
    fn a_module_includes_the_steps_that_are_split_off_it() {
        let module = "storage::crash_recovery";
        let expected = [format!("{module}::kill_9_neither_loses_nor_repeats"), module.to_owned()];
        assert!(names_of(&[module]).unwrap().ends_with(&expected));

        let all = TABLE.iter().map(Row::step).collect();
        let chosen = select(all, &["crash_recovery".to_owned()]).unwrap();
        assert!(chosen.into_iter().map(|step| step.name).eq(expected));
    }

    #[test]
    fn an_unknown_name_is_refused_with_similar_steps() {
        assert!(names_of(&["fsync"]).unwrap_err().ends_with("similar steps: storage::fsync"));
    }

    #[test]
    fn checks_of_the_source_install_no_package() {
        let names = ["format", "lint", "docs", "licences", "unit tests", "sim"];
        let steps = steps(&workspace(), &names, &[]).unwrap();
        assert!(steps.iter().all(|step| step.needs.is_empty()));
    }
}
