//! Runs seeded operator drills, and counts their results. See `docs/internals/drills.md`.

pub mod guide;
pub mod hadoop_guide;
pub mod interrupted_election;
pub mod session_passwords;
pub mod workload;

use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_testkit::{TemporaryDirectory, seed};

use crate::servers::subject::oxkeeper_binary;
use crate::support::released::run_ok;

/// Runs a seed on a binary. Returns the number of acknowledged writes, or a report of the failure.
pub type Drill = fn(u64, &Path) -> Result<usize, String>;

pub fn run_seed(drill: Drill, seed: u64) {
    run_concurrently(drill, std::iter::once(seed), 1);
}

/// Runs the drill of `OXKEEPER_SEED`, and starts the following ones for `OXKEEPER_DRILL_MINUTES`.
pub fn run_generated(drill: Drill) {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().expect(name));
    let deadline = Instant::now() + Duration::from_secs(60 * number("OXKEEPER_DRILL_MINUTES", 0));
    let first = seed();
    let seeds = (first..).take_while(|seed| *seed == first || Instant::now() < deadline);
    run_concurrently(drill, seeds, number("OXKEEPER_DRILL_JOBS", 8) as usize);
}

fn run_concurrently(drill: Drill, seeds: impl Iterator<Item = u64> + Send, jobs: usize) {
    // The servers' user may have no access to the build directory.
    let directory = TemporaryDirectory::new();
    let binary = directory.path.join("oxkeeper");
    run_ok(Command::new("install").arg(oxkeeper_binary()).arg(&binary));

    let seeds = Mutex::new(seeds);
    let next_seed = || seeds.lock().unwrap().next();
    let results = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    let result = drill(seed, &binary);
                    match &result {
                        Ok(writes) => println!("OXKEEPER_SEED={seed} passed: {writes} writes"),
                        Err(report) => println!("{report}\n"),
                    }
                    results.lock().unwrap().push(result.map_err(|_| seed));
                }
            });
        }
    });
    let results = results.into_inner().unwrap();
    let writes: usize = results.iter().flatten().sum();
    let failed: Vec<u64> = results.iter().filter_map(|result| result.err()).collect();
    println!("{} drills, {} failed, {writes} acknowledged writes", results.len(), failed.len());
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}
