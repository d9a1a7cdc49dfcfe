//! The command behind `cargo xtask faults`: records the runs that are missing, and prints the
//! comparison. `docs/internals/fault-matrix.md` has the options.

#![forbid(unsafe_code)]

use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use oxkeeper_compat_tests::faults::comparison::Comparison;
use oxkeeper_compat_tests::faults::results::Results;
use oxkeeper_compat_tests::faults::sample::RUNS;
use oxkeeper_compat_tests::faults::scenarios::{self, Scenario};
use oxkeeper_compat_tests::faults::{known_worse, report};
use oxkeeper_compat_tests::subject::oxkeeper_binary;

struct Options {
    scenarios: Vec<Scenario>,
    jobs: usize,
    only: Option<String>,
    is_list: bool,
}

fn main() -> ExitCode {
    match parse(std::env::args().skip(1)).and_then(|options| execute(&options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let all = scenarios::all();
    let mut options = Options { scenarios: Vec::new(), jobs: 5, only: None, is_list: false };
    let mut names = Vec::new();
    let mut part = 1;
    let mut parts = 1;
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
        let number =
            |text: &str| text.parse().map_err(|_| format!("{argument}: {text:?} is not a number"));
        match argument.as_str() {
            "--jobs" => options.jobs = number(&value()?)?,
            "--only" => options.only = Some(value()?),
            "--list" => options.is_list = true,
            "--part" => {
                let value = value()?;
                let (one, of) = value.split_once('/').ok_or("--part needs a value such as 1/3")?;
                part = number(one)?;
                parts = number(of)?;
            }
            name if all.iter().any(|it| it.name.contains(name)) => names.push(argument),
            _ => return Err(format!("unknown option or scenario {argument:?}; see --list")),
        }
    }
    if !(1..=parts).contains(&part) {
        return Err(format!("there is no part {part} of {parts}"));
    }
    let is_named =
        |it: &Scenario| names.is_empty() || names.iter().any(|name| it.name.contains(name));
    options.scenarios = all.into_iter().filter(is_named).skip(part - 1).step_by(parts).collect();
    if options.scenarios.is_empty() {
        return Err(format!("part {part} of {parts} has no scenario"));
    }
    Ok(options)
}

fn execute(options: &Options) -> Result<(), String> {
    if options.is_list {
        for scenario in &options.scenarios {
            println!("{}", scenario.name);
        }
        return Ok(());
    }
    let zookeeper = Results::zookeeper();
    let previous = std::env::var_os("OXKEEPER_PREVIOUS_BIN");
    let previous = previous.map(|binary| Results::oxkeeper(binary.as_ref())).transpose()?;
    let ours = || Results::oxkeeper(&oxkeeper_binary());

    let only = match options.only.as_deref() {
        Some("zookeeper") => zookeeper,
        Some("previous") => previous.ok_or("OXKEEPER_PREVIOUS_BIN is not set")?,
        Some("oxkeeper") => ours()?,
        Some(other) => {
            return Err(format!("--only {other}: choose zookeeper, previous or oxkeeper"));
        }
        None => {
            let ours = ours()?;
            for results in [Some(&zookeeper), previous.as_ref(), Some(&ours)].into_iter().flatten()
            {
                record(results, options);
            }
            return compare(&options.scenarios, &zookeeper, previous.as_ref(), &ours);
        }
    };

    record(&only, options);
    let failures = options.scenarios.iter().filter_map(|scenario| only.sample(scenario).err());
    outcome(&failures.collect::<Vec<_>>())
}

/// Makes the runs that are missing.
fn record(results: &Results, options: &Options) {
    let queue: Vec<_> = (1..=RUNS)
        .flat_map(|number| options.scenarios.iter().map(move |scenario| (scenario, number)))
        .collect();
    let next = AtomicUsize::new(0);

    std::thread::scope(|scope| {
        for _ in 0..options.jobs {
            scope.spawn(|| {
                while let Some((scenario, number)) = queue.get(next.fetch_add(1, Ordering::Relaxed))
                {
                    // A run whose set-up panics stays missing, and the others continue.
                    let _ = std::panic::catch_unwind(|| results.record(scenario, *number));
                }
            });
        }
    });
}

fn compare(
    scenarios: &[Scenario],
    zookeeper: &Results,
    previous: Option<&Results>,
    ours: &Results,
) -> Result<(), String> {
    let known_worse = known_worse::all();
    let load = |scenario| -> Result<Comparison<'_>, String> {
        Ok(Comparison {
            scenario,
            ours: ours.sample(scenario)?,
            zookeeper: zookeeper.sample(scenario)?,
            previous: previous.map(|results| results.sample(scenario)).transpose()?,
            known_worse: &known_worse,
        })
    };

    let mut comparisons = Vec::new();
    let mut failures = Vec::new();
    for scenario in scenarios {
        match load(scenario) {
            Ok(comparison) => comparisons.push(comparison),
            Err(reason) => failures.push(reason),
        }
    }
    for comparison in comparisons.iter().filter(|it| it.verdict().is_failure()) {
        failures.push(format!("{}: {:?}", comparison.scenario.name, comparison.verdict()));
    }

    let overview = [report::summary, report::changes, report::counts].map(|it| it(&comparisons));
    let overview = overview.join("\n");
    let all = report::details(&comparisons, |_, _| true);
    let spreads = report::spreads(&comparisons);
    let file = ours.directory.join("report.md");
    std::fs::write(&file, format!("{overview}\n{spreads}\n{all}"))
        .map_err(|error| format!("{}: {error}", file.display()))?;

    let failed = report::details(&comparisons, |it, key| it.verdict_of(key).is_failure());
    println!("{overview}\nFailed measures:\n\n{failed}\nAll values are in {}", file.display());
    outcome(&failures)
}

fn outcome(failures: &[String]) -> Result<(), String> {
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}
