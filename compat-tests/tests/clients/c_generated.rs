//! Runs the random programs of `generated.cc` on Debian's C library and on Oxkeeper's, and compares
//! their traces. `OXKEEPER_PROGRAMS` sets their number.

use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile, output_within,
    tsan_command_with_installed_library, under_valgrind,
};

/// Programs in one process. The original leaks a socket after each exception.
const BATCH: usize = 100;

/// How many of a batch also run under the checkers of memory and threads.
const SANITIZED_PER_BATCH: usize = 25;

/// Returns the trace of each program, which begins with its seed.
fn traces(mut command: Command, first_seed: u64, count: usize) -> Vec<String> {
    command.args([first_seed.to_string(), count.to_string()]);
    let (code, text) = output_within(&mut command, Duration::from_secs(120));
    assert_eq!(code, 0, "{command:?}:\n{text}");
    let traces: Vec<String> = text.split("seed ").skip(1).map(str::to_owned).collect();
    assert_eq!(traces.len(), count);
    traces
}

/// `reentry` begins a line that shows the kind of re-entry that this library has.
fn compare(threading: Threading, reentry: &str) {
    let count =
        std::env::var("OXKEEPER_PROGRAMS").map_or(BATCH, |text| text.parse().expect("a number"));
    let build = |flags| compile("generated.cc", threading, Implementation::Apache, flags);
    let program = build(&[]);
    let race_detector_program =
        (threading == Threading::Multi).then(|| build(&["-fsanitize=thread"]));
    for first_seed in (oxkeeper_testkit::seed()..).take(count).step_by(BATCH) {
        let reference = |seed, count| {
            traces(
                command_with_library(&program.path, threading, Implementation::Apache),
                seed,
                count,
            )
        };
        let expected = reference(first_seed, BATCH);
        for line in ["session -112", "session 1", "watcher", "  close", ": -116", reentry] {
            assert!(expected.iter().any(|trace| trace.contains(line)), "no program has {line:?}");
        }
        let mut runs = vec![
            (command_with_library(&program.path, threading, Implementation::Oxkeeper), BATCH),
            (under_valgrind(&program.path, threading), SANITIZED_PER_BATCH),
        ];
        runs.extend(
            race_detector_program
                .iter()
                .map(|it| (tsan_command_with_installed_library(&it.path), SANITIZED_PER_BATCH)),
        );
        for (command, count) in runs {
            let actual = traces(command, first_seed, count);
            for (seed, (oxkeeper_result, original)) in
                (first_seed..).zip(actual.iter().zip(&expected))
            {
                // On a busy machine the original can lose completions in `zookeeper_close`, so it
                // gets a second run. Our library does not.
                assert!(
                    oxkeeper_result == original || *oxkeeper_result == reference(seed, 1)[0],
                    "original, seed {original}\nours, seed {oxkeeper_result}"
                );
            }
        }
    }
}

#[test]
fn random_multi_threaded_programs_match_the_apache_library() {
    compare(Threading::Multi, "synchronous");
}

#[test]
fn random_single_threaded_programs_match_the_apache_library() {
    compare(Threading::Single, "    completion");
}
