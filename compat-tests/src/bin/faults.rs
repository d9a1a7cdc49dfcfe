//! The command behind `cargo xtask faults`: checks a binary, or records the reference values.
//! `docs/internals/fault-matrix.md` has the method.
//!
//! `OXKEEPER_BIN` is the binary under test, by default the release build. `OXKEEPER_PREVIOUS_BIN`
//! is an optimised build of the previous release; without it, one is built.

#![forbid(unsafe_code)]

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use clap::{arg, value_parser};
use oxkeeper_compat_tests::measurements::faults::check::Check;
use oxkeeper_compat_tests::measurements::faults::comparison::Verdict;
use oxkeeper_compat_tests::measurements::faults::reference::{Reference, Values};
use oxkeeper_compat_tests::measurements::faults::results::Results;
use oxkeeper_compat_tests::measurements::faults::sample::Sample;
use oxkeeper_compat_tests::measurements::faults::scenarios::Scenario;
use oxkeeper_compat_tests::measurements::faults::{page, report, results, scenarios};
use oxkeeper_compat_tests::servers::subject::oxkeeper_binary;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_compat_tests::support::released::{PREVIOUS_VERSION, run_ok};

struct Options {
    scenarios: Vec<Scenario>,
    references: Vec<Reference>,
    jobs: usize,
    runs_to_record: Option<usize>,
    is_list: bool,
    is_publishing: bool,
}

fn main() -> ExitCode {
    match parse().and_then(|options| execute(&options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn parse() -> Result<Options, String> {
    let matches = clap::Command::new("cargo xtask faults")
        .args([
            arg!([scenario] ... "Selects the scenarios whose names contain this"),
            arg!(--list "Prints the names of the scenarios"),
            arg!(--jobs <N> "Concurrent runs; 0 only judges stored ones")
                .value_parser(value_parser!(usize)),
            arg!(--part <PART> "I/N: every Nth scenario, starting with the Ith")
                .value_parser(parse_part),
            arg!(--reference <NAME> "Uses only one").value_parser(["zookeeper", "previous"]),
            arg!(--publish "Writes the results of a passing check into the manual")
                .conflicts_with_all(["scenario", "part", "record"]),
            arg!(--record <RUNS> "Records reference values").value_parser(value_parser!(usize)),
        ])
        .get_matches();

    let all = scenarios::all();
    let names: Vec<&String> = matches.get_many("scenario").unwrap_or_default().collect();
    if let Some(name) = names.iter().find(|name| !all.iter().any(|it| it.name.contains(**name))) {
        return Err(format!("unknown scenario {name:?}; see --list"));
    }
    let is_named =
        |it: &Scenario| names.is_empty() || names.iter().any(|name| it.name.contains(*name));
    let (part, parts): (usize, usize) = *matches.get_one("part").unwrap_or(&(1, 1));
    let scenarios: Vec<_> =
        all.into_iter().filter(is_named).skip(part - 1).step_by(parts).collect();
    if scenarios.is_empty() {
        return Err(format!("part {part} of {parts} has no scenario"));
    }

    let references = match matches.get_one::<String>("reference").map(String::as_str) {
        Some("zookeeper") => vec![Reference::ZooKeeper],
        Some(_) => vec![Reference::Previous],
        None => Reference::ALL.to_vec(),
    };
    Ok(Options {
        scenarios,
        references,
        jobs: *matches.get_one("jobs").unwrap_or(&8),
        runs_to_record: matches.get_one("record").copied(),
        is_list: matches.get_flag("list"),
        is_publishing: matches.get_flag("publish"),
    })
}

fn parse_part(text: &str) -> Result<(usize, usize), &'static str> {
    text.split_once('/')
        .and_then(|(part, parts)| part.parse().ok().zip(parts.parse().ok()))
        .filter(|(part, parts)| (1..=*parts).contains(part))
        .ok_or("expected a value such as 1/3")
}

fn execute(options: &Options) -> Result<(), String> {
    if options.is_list {
        for scenario in &options.scenarios {
            println!("{}", scenario.name);
        }
        return Ok(());
    }

    let mut subjects = Vec::new();
    for &reference in &options.references {
        let subject = match reference {
            Reference::ZooKeeper => Results::zookeeper(),
            Reference::Previous => previous_release()?,
        };
        subjects.push((reference, subject));
    }

    let failures = match options.runs_to_record {
        Some(0) => return Err("--record needs at least one run".to_owned()),
        Some(runs) => record(options, &subjects, runs)?,
        None => check(options, &subjects)?,
    };
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn previous_release() -> Result<Results, String> {
    let binary =
        std::env::var_os("OXKEEPER_PREVIOUS_BIN").ok_or("OXKEEPER_PREVIOUS_BIN is not set")?;
    let results = Results::oxkeeper(binary.as_ref())?;

    let version = run_ok(Command::new(&binary).arg("--version"));
    if !version.contains(PREVIOUS_VERSION) {
        return Err(format!("OXKEEPER_PREVIOUS_BIN is not {PREVIOUS_VERSION}: {}", version.trim()));
    }
    Ok(results)
}

/// Replaces the checked-in values of the selected scenarios. Returns the runs that are unusable.
fn record(
    options: &Options,
    subjects: &[(Reference, Results)],
    runs: usize,
) -> Result<Vec<String>, String> {
    let series: Vec<Results> =
        subjects.iter().map(|(_, it)| it.in_directory(it.directory.join("reference"))).collect();
    let mut queue = Vec::new();
    for number in 1..=runs {
        for scenario in &options.scenarios {
            queue.extend(series.iter().map(|results| (results, scenario, number)));
        }
    }
    results::record(&queue, options.jobs);

    let mut failures = Vec::new();
    for ((reference, _), results) in subjects.iter().zip(&series) {
        let mut values = Values::read(*reference);
        for scenario in &options.scenarios {
            match results.runs(scenario, runs) {
                Ok(measures) => values.set(scenario, &Sample::new(scenario, &measures)),
                Err(reason) => failures.push(reason),
            }
        }
        write(&reference.file(), &values.0)?;
    }
    Ok(failures)
}

/// Applies the pass rule, and prints the report. Returns the reasons for which the check fails.
fn check(options: &Options, subjects: &[(Reference, Results)]) -> Result<Vec<String>, String> {
    let ours = Results::oxkeeper(&oxkeeper_binary())?;
    let values: Vec<_> = options.references.iter().map(|&it| (it, Values::read(it))).collect();
    let mut check = Check::new(&ours, options.jobs);
    check.screen(&options.scenarios, &values);
    check.confirm(subjects);

    let counts = report::counts(&check.outcomes);
    let all = report::measures(&check.outcomes, |_, _| true);
    let file = ours.directory.join("report.md");
    write(&file, &format!("{counts}\n{all}"))?;

    let notable = report::measures(&check.outcomes, |comparison, key| {
        comparison.is_flagged(key) || comparison.verdict_of(key) == Verdict::KnownWorse
    });
    println!("Flagged and known worse measures:\n\n{notable}\n{counts}");
    println!("All values are in {}", file.display());

    let failures = check.failures();
    if options.is_publishing && failures.is_empty() {
        publish(&check)?;
    }
    Ok(failures)
}

fn publish(check: &Check<'_>) -> Result<(), String> {
    let output = run_ok(Command::new(oxkeeper_binary()).arg("--version"));
    let version = output.split_whitespace().nth(1).ok_or("the binary prints no version")?;
    for (name, text) in page::sections(&check.outcomes, version)? {
        let file = workspace().join(name);
        let old = fs::read_to_string(&file).map_err(|error| format!("{name}: {error}"))?;
        write(&file, &page::replace_section(&old, &text)?)?;
    }
    Ok(())
}

fn write(file: &Path, text: &str) -> Result<(), String> {
    fs::write(file, text).map_err(|error| format!("{}: {error}", file.display()))
}
