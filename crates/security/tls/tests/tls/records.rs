//! The record layer after the handshake, under seeded random scripts.

mod script;

use crate::common::STORES;
use script::{Fixture, Outcome, SUITE_COUNT};
use std::collections::BTreeSet;

#[test]
fn the_record_layer_agrees_with_a_model_of_the_rfcs() {
    let fixture = Fixture::new(STORES);
    for suite in 0..SUITE_COUNT as u8 {
        let mut outcomes = BTreeSet::new();
        for seed in 0..150 {
            let mut rng = fastrand::Rng::with_seed(seed * 256 + u64::from(suite));
            let mut script = vec![suite; rng.usize(1..200)];
            rng.fill(&mut script[1..]);

            println!("suite {suite}, seed {seed}");
            outcomes.insert(fixture.run(&script));
        }
        assert_eq!(outcomes, [Outcome::Open, Outcome::Closed, Outcome::Failed].into());
    }
}
