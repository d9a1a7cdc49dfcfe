//! Generated operator drills: seeded sequences of actions on real servers under checked writes.
//! Needs root. `docs/internals/drills.md` has the commands.

mod cluster;
mod drill;
mod machine;
mod oracle;
mod plan;
mod runbook;
mod volume;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::drills::{run_generated, run_seed, workload};

use plan::Plan;

/// Runs a drill that fails on 0.3.0. `cause` has the actions that lead to that failure.
fn run_pinned(_name: &str, seed: u64, cause: &str) {
    let plan = format!("{:?}", Plan::generate(seed));
    assert!(plan.contains(cause), "the generator has changed; pin a seed with {cause}");
    run_seed(drill::run, seed);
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

#[test]
#[ignore = "needs minutes; part of the release check"]
fn generated_drills_pass() {
    run_generated(drill::run);
}
