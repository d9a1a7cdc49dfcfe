//! Generated operator drills: seeded sequences of actions on real servers under checked writes.
//! Needs root. `docs/internals/drills.md` has the commands and the rules.

mod cluster;
mod drill;
mod machine;
mod oracle;
mod plan;
mod runbook;
mod volume;
mod workload;

use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::released::run_ok;
use oxkeeper_compat_tests::subject::oxkeeper_binary;
use oxkeeper_testkit::{TemporaryDirectory, seed};

use plan::Plan;

/// Runs a drill that fails on 0.3.0. `cause` has the actions that lead to that failure.
fn run_pinned(_name: &str, seed: u64, cause: &str) {
    let plan = format!("{:?}", Plan::generate(seed));
    assert!(plan.contains(cause), "the generator has changed; pin a seed with {cause}");
    run_concurrently(std::iter::once(seed), 1);
}

cases!(
    pinned_drills_pass,
    run_pinned,
    [
        stop_on_full_disks(305_618, "OnAll(Fill(Log)), OnAll(Stop)"),
        move_a_live_directory(161_037, "On(1, Move(Both)), AwaitFileCheck"),
        restore_one_member(226_790, "bump_epoch: true, expire_sessions: false })), OnAll(Kill)"),
        chown_live_directories(11_375, "OnAll(Chown(Both, Denied)), AwaitFileCheck"),
    ]
);

/// Runs the drill of `OXKEEPER_SEED`, and starts the following ones for `OXKEEPER_DRILL_MINUTES`.
#[test]
#[ignore = "needs minutes; part of the soak"]
fn generated_drills_pass() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().expect(name));
    let deadline = Instant::now() + Duration::from_secs(60 * number("OXKEEPER_DRILL_MINUTES", 0));
    let first = seed();
    let seeds = (first..).take_while(|seed| *seed == first || Instant::now() < deadline);
    run_concurrently(seeds, number("OXKEEPER_DRILL_JOBS", 8) as usize);
}

fn run_concurrently(seeds: impl Iterator<Item = u64> + Send, jobs: usize) {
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
                    let result = drill::run(seed, &binary);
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
