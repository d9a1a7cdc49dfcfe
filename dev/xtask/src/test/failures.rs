//! What the failed tests of a step have printed, for the end of a long run's output.

use std::io::{self, Read, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::thread;

/// Lines that are kept of a test, and characters of a line.
const MOST_LINES: usize = 40;
const MOST_CHARACTERS: usize = 400;

/// Runs a command. Its output stays visible, and is returned, too.
///
/// # Errors
/// It cannot be started.
pub fn run_and_keep(command: &mut Command) -> io::Result<(ExitStatus, String)> {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let errors = child.stderr.take().map(|errors| thread::spawn(|| pass_on(errors, io::stderr())));
    let output =
        child.stdout.take().map(|output| pass_on(output, io::stdout())).unwrap_or_default();
    // The thread panics only when our own output is closed.
    errors.map(thread::JoinHandle::join);
    Ok((child.wait()?, output))
}

/// Copies until the end, and returns everything.
fn pass_on(mut from: impl Read, mut to: impl Write) -> String {
    let (mut whole, mut piece) = (Vec::new(), [0; 8192]);
    while let Ok(count @ 1..) = from.read(&mut piece) {
        let _ = to.write_all(&piece[..count]).and_then(|()| to.flush());
        whole.extend_from_slice(&piece[..count]);
    }
    String::from_utf8_lossy(&whole).into_owned()
}

/// Returns the last lines that each failed test has printed.
pub fn of_tests(output: &str) -> String {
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
        for line in &printed[printed.len().saturating_sub(MOST_LINES)..] {
            found.extend(line.chars().take(MOST_CHARACTERS));
            found.push('\n');
        }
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
        let found = of_tests(&output);
        assert!(found.starts_with("---- one stdout ----\nline 1\n"), "{found}");
        assert!(found.contains("line 39\n\n---- two stdout ----\nxxx"), "{found}");
        assert!(
            found.lines().all(|line| line.len() <= MOST_CHARACTERS) && !found.contains("failures:"),
            "{found}"
        );
        assert_eq!(of_tests("test result: ok. 10 passed"), "");
    }

    #[test]
    fn output_and_status_of_a_command_are_returned() {
        let (status, output) =
            run_and_keep(Command::new("sh").args(["-c", "echo shown; exit 3"])).expect("a shell");
        assert_eq!((status.code(), output.as_str()), (Some(3), "shown\n"));
    }
}
