//! What the failed tests of a step have printed, for the end of a long run's output.

/// Lines that are kept of a test, and characters of a line.
const MAX_LINES: usize = 40;
const MAX_CHARACTERS: usize = 400;
const PANIC_LINES: usize = 3;

/// Returns what the failed tests of a step have printed. If it names none, because the step is no
/// test or was killed, returns its last lines.
pub(super) fn excerpt(output: &str) -> String {
    let found = failed_test_output(output);
    if found.is_empty() { tail(&output.lines().collect::<Vec<_>>()) } else { found }
}

/// Returns the beginning of the first panic message, or nothing. It ends the report, because a
/// truncated log shows only its last lines.
pub(super) fn first_panic(output: &str) -> String {
    let message = output.lines().skip_while(|line| !line.contains(" panicked at "));
    tail(&message.take(PANIC_LINES).collect::<Vec<_>>())
}

fn tail(lines: &[&str]) -> String {
    let last = lines[lines.len().saturating_sub(MAX_LINES)..].iter();
    last.flat_map(|line| line.chars().take(MAX_CHARACTERS).chain(['\n'])).collect()
}

/// Returns the last lines that each failed test has printed.
fn failed_test_output(output: &str) -> String {
    let mut found = String::new();
    let mut lines = output.lines().peekable();
    while let Some(title) = lines.next() {
        if !(title.starts_with("---- ") && title.ends_with(" stdout ----")) {
            continue;
        }
        let mut printed = Vec::new();
        while let Some(line) =
            lines.next_if(|line| !line.starts_with("---- ") && *line != "failures:")
        {
            printed.push(line);
        }
        found += title;
        found.push('\n');
        found += &tail(&printed);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_of_each_failed_test_are_found() {
        let many: String = (0..40).map(|number| format!("line {number}\n")).collect();
        let output = format!(
            "running 3 tests\ntest one ... FAILED\n\nfailures:\n\n---- one stdout \
             ----\n{many}\n---- two stdout ----\n{}\n\nfailures:\n    one\n",
            "x".repeat(1000)
        );
        let found = failed_test_output(&output);
        assert!(found.starts_with("---- one stdout ----\nline 1\n"), "{found}");
        assert!(found.contains("line 39\n\n---- two stdout ----\nxxx"), "{found}");
        assert!(
            found.lines().all(|line| line.len() <= MAX_CHARACTERS) && !found.contains("failures:"),
            "{found}"
        );
        assert_eq!(failed_test_output("test result: ok. 10 passed"), "");
    }

    #[test]
    fn the_first_panic_is_found_without_the_lines_around_it() {
        let found =
            first_panic("output\nthread 'a' panicked at a.rs:1:\none\ntwo\nserver 1: log\n");
        assert_eq!(found, "thread 'a' panicked at a.rs:1:\none\ntwo\n");
        assert_eq!(first_panic("killed\n"), "");
    }

    #[test]
    fn without_a_failed_test_the_last_lines_are_found() {
        let found = excerpt(&format!("{}test hangs ... ", "line\n".repeat(100)));
        assert!(found.lines().count() == MAX_LINES && found.ends_with("hangs ... \n"), "{found}");
    }
}
