use std::collections::BTreeMap;

use oxkeeper_testkit::Rng;

use super::Verdict::{self, Better, Equal, Flagged, Inconclusive, Worse};
use super::{CONFIRMATION_RUNS, Comparison, Samples, check_guarantees};
use crate::measurements::faults::known_worse::{Cause, KnownWorse};
use crate::measurements::faults::measures::{Measure, Measures};
use crate::measurements::faults::sample::{Key, Sample};
use crate::measurements::faults::scenarios::{self, Scenario};

const DISCONNECTS: Key = Key { measure: Measure::Disconnects, timeout_s: Some(4) };
const EXPIRIES: Key = Key { measure: Measure::Expiries, timeout_s: Some(30) };
const OUTAGE: Key = Key { measure: Measure::OutageMs, timeout_s: None };

fn scenario(name: &str) -> Scenario {
    scenarios::all().into_iter().find(|it| it.name == name).unwrap()
}

fn samples(key: Key, ours: &[u64], reference: &[u64]) -> Samples {
    let sample =
        |values: &[u64]| Sample { runs: values.iter().map(|it| [(key, *it)].into()).collect() };
    Samples { ours: sample(ours), reference: sample(reference) }
}

fn screened(key: Key, ours: &[u64], reference: &[u64]) -> Comparison {
    let screening = samples(key, ours, reference);
    Comparison { known_worse: BTreeMap::new(), screening, confirmation: None }
}

/// The confirmation of a measure whose screening run was extremely bad.
fn confirmed(key: Key, ours: &[u64], reference: &[u64]) -> Comparison {
    let confirmation = Some(samples(key, ours, reference));
    Comparison { confirmation, ..screened(key, &[1_000_000], &[0]) }
}

fn events_in(runs: usize) -> Vec<u64> {
    (0..CONFIRMATION_RUNS).map(|run| u64::from(run < runs)).collect()
}

/// Returns how many of the checks fail. `draw` is told whether it draws our run.
fn failed_checks(checks: usize, key: Key, draw: impl Fn(&mut Rng, bool) -> u64) -> usize {
    // A fixed seed, because the bounds that the tests assert are statistical.
    let mut random = Rng::with_seed(1);
    let mut runs =
        |count, is_ours| -> Vec<u64> { (0..count).map(|_| draw(&mut random, is_ours)).collect() };

    let mut failures = 0;
    for _ in 0..checks {
        let mut comparison = screened(key, &runs(1, true), &runs(3, false));
        let ours = runs(CONFIRMATION_RUNS, true);
        comparison.confirmation = Some(samples(key, &ours, &runs(CONFIRMATION_RUNS, false)));
        failures += usize::from(comparison.verdict().is_failure());
    }
    failures
}

#[test]
fn identical_distributions_rarely_fail() {
    for percent in [10, 30, 50] {
        let failures =
            failed_checks(400, EXPIRIES, |random, _| u64::from(random.u8(..100) < percent));
        assert!(failures <= 2, "{percent} %: {failures}");
    }
    assert!(failed_checks(200, OUTAGE, |random, _| random.u64(..10_000)) <= 2);
}

#[test]
fn a_shifted_distribution_fails() {
    let slower = |random: &mut Rng, is_ours| random.u64(700..1500) + 1200 * u64::from(is_ours);
    assert!(failed_checks(20, OUTAGE, slower) >= 19);

    // The screening flags half of the checks, and the confirmation detects 85 % of those.
    let in_half_of_the_runs = |random: &mut Rng, is_ours| u64::from(is_ours && random.bool());
    assert!((30..55).contains(&failed_checks(100, DISCONNECTS, in_half_of_the_runs)));
}

#[test]
fn the_screening_flags_differences_beyond_the_tolerance() {
    let cases: [(Key, u64, &[u64], Verdict); 7] = [
        (DISCONNECTS, 1, &[1, 1, 0], Equal),
        (DISCONNECTS, 1, &[1, 0], Flagged),
        (DISCONNECTS, 0, &[1, 0], Better),
        (EXPIRIES, 1, &[1, 1, 0], Flagged),
        (OUTAGE, 1500, &[900, 1100], Equal),
        (OUTAGE, 1501, &[900, 1100], Flagged),
        (Key { measure: Measure::Elections, timeout_s: None }, 9, &[0], Equal),
    ];
    for (key, ours, reference, expected) in cases {
        assert_eq!(screened(key, &[ours], reference).verdict(), expected, "{key} {ours}");
    }
}

#[test]
fn a_failure_needs_both_the_tolerance_and_the_test() {
    assert_eq!(confirmed(EXPIRIES, &events_in(6), &events_in(0)).verdict(), Worse);
    assert_eq!(confirmed(EXPIRIES, &events_in(5), &events_in(0)).verdict(), Inconclusive);
    assert_eq!(confirmed(OUTAGE, &[1501; 15], &[1000; 15]).verdict(), Worse);
    assert_eq!(confirmed(OUTAGE, &[1500; 15], &[1000; 15]).verdict(), Equal);
    assert_eq!(confirmed(OUTAGE, &[1000; 15], &[9000; 15]).verdict(), Better);
}

#[test]
fn a_better_measure_does_not_excuse_a_worse_one() {
    let mut comparison = confirmed(EXPIRIES, &events_in(15), &events_in(0));
    comparison.screening.reference.runs[0].insert(OUTAGE, 60_000);
    assert_eq!(comparison.verdict_of(OUTAGE), Better);
    assert_eq!(comparison.verdict(), Worse);
}

#[test]
fn the_list_excuses_only_the_named_measure_up_to_its_rate() {
    let listing = KnownWorse { ceiling: 1.5, cause: Cause::LapsedLease };
    let cases = [
        (screened(DISCONNECTS, &[1], &[0]), Verdict::KnownWorse),
        (screened(DISCONNECTS, &[2], &[0]), Flagged),
        (screened(EXPIRIES, &[1], &[0]), Flagged),
        (confirmed(DISCONNECTS, &[1; 15], &[0; 15]), Verdict::KnownWorse),
        (confirmed(DISCONNECTS, &[2; 15], &[0; 15]), Worse),
    ];
    for (mut comparison, expected) in cases {
        comparison.known_worse.insert(DISCONNECTS, listing);
        assert_eq!(comparison.verdict(), expected);
    }
}

#[test]
fn counts_are_summed_over_clients_and_times_are_averaged() {
    let events = "1 SUSPENDED 1/4\n1 SUSPENDED 2/4\n9 outage all 900\n9 released 1/12 3000";
    let sample = Sample::new(&scenario("silence-all-2s"), &[Measures::parse(events)]);
    let release = Key { measure: Measure::ReleaseMs, timeout_s: Some(12) };
    assert_eq!(sample.runs, [[(DISCONNECTS, 2), (OUTAGE, 900), (release, 1000)].into()]);
}

#[test]
fn one_run_can_violate_a_guarantee() {
    let cases = [
        ("silence-all-2s", "0 acquired 2/4 1\n5 acquired 2/4 1\n9 told 2/4 1", true),
        ("silence-all-2s", "0 acquired 2/4 1\n5 told 2/4 1\n9 acquired 2/4 1", false),
        ("wan-sites-kill-leader", "1 SUSPENDED 6/30", true),
        ("wan-sites-kill-leader", "1 SUSPENDED 6/10", false),
        ("wan-sites-kill-leader", "1 SUSPENDED 3/30", false),
        ("wan-sites-kill-leader", "1 LOST 4/30", true),
        ("wan-sites-offline-leader-site", "1 SUSPENDED 4/30", false),
        ("wan-firewall-transfer", "1 SUSPENDED 3/120", true),
        ("wan-mtu-black-hole-leader", "1 outage all 70000", true),
        ("wan-mtu-black-hole-leader", "1 outage all 30000", false),
        ("wan-mtu-black-hole-through-followers", "1 outage all 70000\n1 LOST 1/30", false),
        ("kill-leader-permanent", "1 SUSPENDED 1/30", false),
    ];
    for (name, events, is_violated) in cases {
        let result = check_guarantees(&scenario(name), &Measures::parse(events));
        assert_eq!(result.is_err(), is_violated, "{name}: {events}");
    }
}
