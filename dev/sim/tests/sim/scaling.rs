//! Ensembles with `oxkeeper.autoReconfig` change their size in the simulator, and operators replace
//! the data of members.
//!
//! `OXKEEPER_SEED` sets the first seed, and `OXKEEPER_SCALING_SEEDS` their number.

use oxkeeper_sim::{Cluster, Scaling};

fn env_number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().expect(variable))
}

#[test]
fn resizing_the_ensemble_never_splits_its_history() {
    let (first, count) = (env_number("OXKEEPER_SEED", 1), env_number("OXKEEPER_SCALING_SEEDS", 20));
    let (mut failed, mut reconfigurations) = (Vec::new(), 0);
    for seed in first..first + count {
        match std::panic::catch_unwind(|| Scaling::run(seed)) {
            Ok(committed) => reconfigurations += committed as u64,
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    assert!(reconfigurations > count, "{reconfigurations} reconfigurations");
}

#[test]
fn wiped_and_restored_volumes_lose_no_acknowledged_write() {
    let (first, count) = (env_number("OXKEEPER_SEED", 1), env_number("OXKEEPER_SCALING_SEEDS", 8));
    let fails = |seed: &u64| std::panic::catch_unwind(|| Scaling::replace_volumes(*seed)).is_err();
    let failed: Vec<u64> = (first..first + count).filter(fails).collect();
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}

#[test]
fn discards_and_rebuilds_are_safe_at_any_moment() {
    let (first, count) = (env_number("OXKEEPER_SEED", 1), env_number("OXKEEPER_SCALING_SEEDS", 40));
    let (mut failed, mut discards) = (Vec::new(), 0);
    for seed in first..first + count {
        match std::panic::catch_unwind(|| Cluster::discard_and_rebuild(seed)) {
            Ok(done) => discards += done as u64,
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    assert!(discards > count / 2, "{discards} discards");
}
