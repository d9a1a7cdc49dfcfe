//! Renders comparisons as Markdown tables.

use std::collections::{BTreeMap, BTreeSet};

use super::comparison::{Comparison, Verdict, compare};
use super::measures::Measure;
use super::sample::{Key, Sample};
use super::tolerance::{tolerance, typical_spread};

/// One row for each scenario, with the totals of all clients.
pub fn summary(comparisons: &[Comparison<'_>]) -> String {
    let mut table = "Each pair is ZooKeeper / Oxkeeper. Counts are sums, and times are means.\n\n\
        | scenario | verdict | disconnects | expiries | overlaps | outage, s | release, s | elections |\n\
        |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for comparison in comparisons {
        table += &format!("| {} | {:?} |", comparison.scenario.name, comparison.verdict());
        for (java, ours) in totals(&comparison.zookeeper).iter().zip(totals(&comparison.ours)) {
            table += &format!(" {java} / {ours} |");
        }
        table.push('\n');
    }
    table
}

/// One row for each selected measure, with the value and the single runs of each subject.
pub fn details(
    comparisons: &[Comparison<'_>],
    is_selected: impl Fn(&Comparison<'_>, Key) -> bool,
) -> String {
    let mut table =
        "| scenario | measure | ZooKeeper | previous | Oxkeeper | verdict | ceiling |\n\
        |---|---|---|---|---|---|---|\n"
            .to_owned();
    for comparison in comparisons {
        for key in comparison.keys().into_iter().filter(|key| is_selected(comparison, *key)) {
            let values =
                |sample: &Sample| format!("{} {:?}", sample.value(key), sample.by_run(key));
            table += &format!(
                "| {} | {key} | {} | {} | {} | {:?} | {} |\n",
                comparison.scenario.name,
                values(&comparison.zookeeper),
                comparison.previous.as_ref().map_or("-".to_owned(), values),
                values(&comparison.ours),
                comparison.verdict_of(key),
                comparison.listing(key).map_or("-".to_owned(), |it| it.ceiling.to_string()),
            );
        }
    }
    table
}

/// The measures that differ from the previous release by more than the tolerance.
pub fn changes(comparisons: &[Comparison<'_>]) -> String {
    if comparisons.iter().all(|it| it.previous.is_none()) {
        return "No previous release was compared, so NewExpiry was not checked.\n".to_owned();
    }

    let table = details(comparisons, |comparison, key| {
        let previous = comparison.previous.as_ref();
        previous.is_some_and(|it| compare(&comparison.ours, it, key) != Verdict::Equal)
    });
    format!("Differences from the previous release:\n\n{table}")
}

/// The number of scenarios with each verdict, and with each cause of a known worse result.
pub fn counts(comparisons: &[Comparison<'_>]) -> String {
    let mut verdicts = BTreeMap::new();
    let mut causes = BTreeMap::new();
    for comparison in comparisons {
        *verdicts.entry(comparison.verdict()).or_insert(0) += 1;

        let keys = comparison.keys().into_iter();
        let known = keys.filter(|key| comparison.verdict_of(*key) == Verdict::KnownWorse);
        let listings = known.filter_map(|key| comparison.listing(key));
        for cause in listings.map(|it| it.cause).collect::<BTreeSet<_>>() {
            *causes.entry(cause).or_insert(0) += 1;
        }
    }
    format!("Scenarios by verdict: {verdicts:?}\n\nScenarios by known cause: {causes:?}\n")
}

/// The tolerances, beside the spread of ZooKeeper's runs on this machine.
pub fn spreads(comparisons: &[Comparison<'_>]) -> String {
    let samples: Vec<&Sample> = comparisons.iter().map(|it| &it.zookeeper).collect();
    let keys: BTreeSet<Key> = samples.iter().flat_map(|sample| sample.keys()).collect();

    let mut table = "| measure | ZooKeeper's spread | tolerance |\n|---|---|---|\n".to_owned();
    for key in keys.into_iter().filter(|key| key.measure != Measure::Elections) {
        table += &format!("| {key} | {} | {} |\n", typical_spread(&samples, key), tolerance(key));
    }
    table
}

fn totals(sample: &Sample) -> [String; 6] {
    let values = |measure| {
        let keys = sample.keys().into_iter().filter(move |key| key.measure == measure);
        keys.map(|key| sample.value(key))
    };
    let sum = |measure| values(measure).sum::<u64>().to_string();
    let ensemble = |measure| sample.value(Key { measure, timeout_s: None });
    let seconds = |ms: u64| format!("{:.1}", ms as f64 / 1000.0);
    [
        sum(Measure::Disconnects),
        sum(Measure::Expiries),
        sum(Measure::Overlaps),
        seconds(ensemble(Measure::OutageMs).max(ensemble(Measure::StalledMs))),
        seconds(values(Measure::ReleaseMs).max().unwrap_or(0)),
        sum(Measure::Elections),
    ]
}
