//! Runs the simulator for many seeds, best with debug assertions:
//! `cargo run --profile assertions -p oxkeeper-sim -- --seeds 1000`. For a seed that fails it
//! prints the command that repeats it, reduced to the faults that it needs.
//!
//! A violation is a panic, which ends the process in an optimised build. So the runs are made by a
//! child process (`--worker`), which reports its sums at its end, and before that at a panic.

#![forbid(unsafe_code)]

use clap::{arg, value_parser};
use oxkeeper_sim::{Cluster, ClusterReport, Failure, FaultLog, Scenario, shrink};
use std::collections::BTreeSet;
use std::process::{Command, ExitCode};
use std::sync::{Arc, Mutex};
use std::time::Instant;

const STEPS: usize = 4_000;

#[derive(Clone)]
struct Options {
    from: u64,
    seeds: u64,
    steps: usize,
    skipped_faults: BTreeSet<usize>,
    clients: usize,
    is_worker: bool,
}

impl Options {
    fn scenario(&self, seed: u64) -> Scenario {
        Scenario {
            skipped_faults: self.skipped_faults.clone(),
            clients: self.clients,
            ..Scenario::new(seed)
        }
    }

    /// Returns the arguments that repeat a scenario.
    fn arguments(&self, scenario: &Scenario) -> Vec<String> {
        let mut arguments = vec![
            "--from".to_owned(),
            scenario.seed.to_string(),
            "--seeds".to_owned(),
            "1".to_owned(),
        ];
        arguments.extend([
            "--steps".to_owned(),
            self.steps.to_string(),
            "--clients".to_owned(),
            scenario.clients.to_string(),
        ]);
        if !scenario.skipped_faults.is_empty() {
            let numbers: Vec<String> =
                scenario.skipped_faults.iter().map(usize::to_string).collect();
            arguments.extend(["--without".to_owned(), numbers.join(",")]);
        }
        arguments
    }
}

fn parse_options() -> Options {
    let matches = clap::Command::new("oxkeeper-sim")
        .args_override_self(true)
        .args([
            arg!(--seeds <COUNT> "How many seeds to run").value_parser(value_parser!(u64)),
            arg!(--from <SEED> "The first seed").value_parser(value_parser!(u64)),
            arg!(--steps <STEPS> "The length of each run").value_parser(value_parser!(usize)),
            arg!(--clients <COUNT> "The number of clients").value_parser(value_parser!(usize)),
            arg!(--without <NUMBERS> "The faults to skip")
                .value_parser(value_parser!(usize))
                .value_delimiter(','),
            arg!(--worker).hide(true),
        ])
        .get_matches();

    Options {
        from: *matches.get_one("from").unwrap_or(&1),
        seeds: *matches.get_one("seeds").unwrap_or(&1000),
        steps: *matches.get_one("steps").unwrap_or(&STEPS),
        skipped_faults: matches.get_many("without").unwrap_or_default().copied().collect(),
        clients: *matches.get_one("clients").unwrap_or(&Scenario::new(0).clients),
        is_worker: matches.get_flag("worker"),
    }
}

/// The report of a worker, one item a line: `row <name> <number>`, `stuck <seed>`,
/// `trace <number>`, `fault <number> <text>`, `seed <number>` and `violation <text>`, separated by
/// tabs.
#[derive(Default)]
struct WorkerReport {
    rows: Vec<(String, u64)>,
    stuck_seeds: Vec<String>,
    trace: u64,
    failed_seed: Option<u64>,
    failure: Option<Failure>,
}

impl WorkerReport {
    fn read(text: &str) -> Self {
        let mut report = Self::default();
        let mut violation = None;
        let mut faults = Vec::new();

        for line in text.lines() {
            match line.split('\t').collect::<Vec<_>>()[..] {
                ["row", name, number] => {
                    report.rows.push((name.to_owned(), number.parse().unwrap_or(0)))
                }
                ["stuck", seed] => report.stuck_seeds.push(seed.to_owned()),
                ["trace", number] => report.trace = number.parse().unwrap_or(0),
                ["seed", number] => report.failed_seed = number.parse().ok(),
                ["fault", number, text] => {
                    faults.push((number.parse().unwrap_or(0), text.to_owned()))
                }
                ["violation", text] => violation = Some(text.to_owned()),
                _ => {}
            }
        }

        report.failure = violation.map(|violation| Failure { violation, faults });
        report
    }

    fn add(&mut self, other: &Self) {
        for (name, number) in &other.rows {
            match self.rows.iter_mut().find(|(known, _)| known == name) {
                Some((_, sum)) => *sum += number,
                None => self.rows.push((name.clone(), *number)),
            }
        }
        self.stuck_seeds.extend_from_slice(&other.stuck_seeds);
        self.trace = self.trace.rotate_left(7) ^ other.trace;
    }
}

/// Runs the seeds in this process, as a worker.
fn run_seeds(options: &Options) {
    let progress: Arc<Mutex<(u64, ClusterReport)>> = Arc::default();
    let faults: FaultLog = Arc::default();
    let hook_progress = progress.clone();
    let hook_faults = faults.clone();

    let default_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // Only the first panic counts, and nothing here may panic again.
        if let (Ok(mut progress), Ok(faults)) = (hook_progress.lock(), hook_faults.lock()) {
            let payload = panic.payload();
            let text = payload
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| payload.downcast_ref::<&str>().copied());
            let place = panic.location().map(ToString::to_string).unwrap_or_default();
            print_progress(&std::mem::take(&mut progress.1));
            for (number, text) in faults.iter() {
                println!("fault\t{number}\t{text}");
            }
            println!(
                "violation\t{} ({place})",
                text.unwrap_or("a panic").replace(['\t', '\n'], " ")
            );
            println!("seed\t{}", progress.0);
        }
        default_hook(panic);
    }));

    for seed in options.from..options.from + options.seeds {
        progress.lock().expect("no holder panics").0 = seed;
        faults.lock().expect("no holder panics").clear();
        let report = Cluster::from_scenario(options.scenario(seed))
            .with_fault_log(&faults)
            .run(options.steps);
        progress.lock().expect("no holder panics").1 += report;
    }
    print_progress(&progress.lock().expect("no holder panics").1);
}

fn print_progress(report: &ClusterReport) {
    for (name, number) in report.rows() {
        println!("row\t{name}\t{number}");
    }
    for seed in &report.stuck_seeds {
        println!("stuck\t{seed}");
    }
    println!("trace\t{}", report.trace);
}

fn run_worker(arguments: &[String]) -> std::io::Result<WorkerReport> {
    let output = Command::new(std::env::current_exe()?)
        .arg("--worker")
        .args(arguments)
        .env("RUST_BACKTRACE", "0")
        .output()?;
    let report = WorkerReport::read(&String::from_utf8_lossy(&output.stdout));
    if !output.status.success() && report.failure.is_none() {
        return Err(std::io::Error::other(format!(
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        )));
    }
    Ok(report)
}

fn report_failure(
    options: &Options,
    seed: u64,
    failure: Failure,
    commit: &str,
) -> std::io::Result<()> {
    println!("seed {seed} fails on commit {commit}: {}", failure.violation);
    println!("  oxkeeper-sim {}", options.arguments(&options.scenario(seed)).join(" "));

    let all = failure.faults.len();
    let mut worker_error = None;
    let (scenario, failure) =
        shrink(options.scenario(seed), failure, |scenario| {
            match run_worker(&options.arguments(scenario)) {
                Ok(report) => report.failure,
                Err(error) => {
                    worker_error = Some(error);
                    None
                }
            }
        });
    if let Some(error) = worker_error {
        return Err(error);
    }

    println!(
        "shrunk from {all} faults to {}, {} clients: {}",
        failure.faults.len(),
        scenario.clients,
        failure.violation
    );
    for (_, fault) in &failure.faults {
        println!("  {fault}");
    }
    println!("  oxkeeper-sim {}", options.arguments(&scenario).join(" "));
    Ok(())
}

fn supervise(options: &Options) -> std::io::Result<bool> {
    let started = Instant::now();
    let commit = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    let commit = commit.map_or_else(
        |_| "unknown".to_owned(),
        |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
    );

    let end = options.from + options.seeds;
    let mut sum = WorkerReport::default();
    let mut from = options.from;
    let mut failures = 0;
    let mut elapsed = std::time::Duration::ZERO;
    while from < end {
        let at = Instant::now();
        let range = Options { from, seeds: end - from, ..options.clone() };
        let mut arguments = range.arguments(&range.scenario(from));
        // The value of `--seeds`, which `arguments` has set to 1.
        arguments[3] = range.seeds.to_string();
        let report = run_worker(&arguments)?;
        elapsed += at.elapsed();
        sum.add(&report);

        let (Some(seed), Some(failure)) = (report.failed_seed, report.failure) else { break };
        failures += 1;
        report_failure(options, seed, failure, &commit)?;
        from = seed + 1;
    }

    println!("commit                                   {commit}");
    println!(
        "seeds                                    {}..{end} of {} steps",
        options.from, options.steps
    );
    println!("violations                               {failures}");
    println!(
        "cost of a seed                           {:.1} ms ({:.0} s in all)",
        elapsed.as_secs_f64() * 1000.0 / options.seeds.max(1) as f64,
        started.elapsed().as_secs_f64()
    );
    print_counts(&sum);

    let max_stuck = ClusterReport::max_stuck_runs(options.seeds);
    if sum.stuck_seeds.len() > max_stuck {
        println!(
            "too many runs are stuck: {}, and the limit is {max_stuck}",
            sum.stuck_seeds.len()
        );
        return Ok(false);
    }
    Ok(failures == 0)
}

fn print_counts(sum: &WorkerReport) {
    for (name, number) in &sum.rows {
        match name.as_str() {
            "simulated ms" => println!(
                "simulated hours                          {:.1}",
                *number as f64 / 3_600_000.0
            ),
            _ => println!("{name:<40} {number}"),
        }
    }

    if !sum.stuck_seeds.is_empty() {
        println!("stuck seeds                              {}", sum.stuck_seeds.join(" "));
    }
    println!("trace                                    {:016x}", sum.trace);
}

fn main() -> ExitCode {
    oxkeeper_tree::enable_plan_verification();
    let options = parse_options();
    if options.is_worker {
        run_seeds(&options);
        return ExitCode::SUCCESS;
    }
    match supervise(&options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("the runs cannot be made: {error}");
            ExitCode::from(2)
        }
    }
}
