//! Writes the results of a check against ZooKeeper into `docs/internals/fault-matrix.md` and the
//! README.

use super::check::Outcome;
use super::comparison::Verdict;
use super::measures::Measure;
use super::reference::Reference;
use super::sample::{Key, Sample};

/// The scenarios in the table, with their titles.
const PUBLISHED: [(&str, &str); 8] = [
    ("kill-leader-permanent", "Leader killed"),
    ("offline-leader-permanent", "Leader offline"),
    ("pause-leader-5s", "Leader paused for 5 s"),
    ("fsync-450ms-kill-leader", "Leader killed, fsyncs of 450 ms"),
    ("silence-all-5s", "All servers partitioned for 5 s"),
    ("quorum-port-leader-15s", "Leader's quorum port blocked for 15 s"),
    ("disk-all-15s", "All disks stalled for 15 s"),
    ("wan-sites-offline-leader-site", "Leader's site offline, of three sites"),
];

/// Returns the page and the text of each marked section.
///
/// # Errors
/// If a scenario of the table was not compared with ZooKeeper.
pub fn sections(
    outcomes: &[Outcome<'_>],
    version: &str,
) -> Result<[(&'static str, String); 2], String> {
    let outcomes: Vec<_> =
        outcomes.iter().filter(|it| it.reference == Reference::ZooKeeper).collect();
    let total = outcomes.len();
    // An inconclusive result is beyond the tolerance too, so it counts.
    let worse =
        outcomes.iter().filter(|it| it.comparison.verdict() >= Verdict::Inconclusive).count();
    let has_overlap = |sample: &Sample| total_rate(sample, Measure::Overlaps) > 0.0;
    let overlaps =
        outcomes.iter().filter(|it| has_overlap(&it.comparison.screening.reference)).count();

    // A check with an overlap on Oxkeeper fails, and is not published.
    let mut text = format!(
        "Of {total} scenarios, Oxkeeper {version} is **worse for some clients in {worse}**. Two \
         clients hold the same lock in {overlaps} scenarios on ZooKeeper, and in none on \
         Oxkeeper.\n\n\
         | ZooKeeper / Oxkeeper | Longest write outage, s | Disconnects | Lost sessions |\n\
         |---|--:|--:|--:|\n"
    );
    for (name, title) in PUBLISHED {
        let outcome = outcomes.iter().find(|it| it.scenario.name == name);
        let comparison = &outcome.ok_or(format!("{name} has not run"))?.comparison;
        // A screening run that was flagged is probably an outlier.
        let samples = comparison.confirmation.as_ref().unwrap_or(&comparison.screening);
        let [theirs, ours] = [&samples.reference, &samples.ours].map(cells);
        let pairs: Vec<_> = theirs.iter().zip(ours).map(|(a, b)| format!("{a} / {b}")).collect();
        text += &format!("| {title} | {} |\n", pairs.join(" | "));
    }

    let summary = format!("Of {total} fault scenarios, Oxkeeper does worse in {worse}.");
    Ok([("docs/internals/fault-matrix.md", format!("\n\n{text}\n")), ("README.md", summary)])
}

/// Replaces the text between the markers of a page.
///
/// # Errors
/// If the page lacks them.
pub fn replace_section(page: &str, text: &str) -> Result<String, String> {
    const BEGIN: &str = "<!--faults-->";
    const END: &str = "<!--/faults-->";
    let (before, rest) = page.split_once(BEGIN).ok_or(format!("no {BEGIN}"))?;
    let (_, after) = rest.split_once(END).ok_or(format!("no {END}"))?;
    Ok(format!("{before}{BEGIN}{text}{END}{after}"))
}

fn cells(sample: &Sample) -> [String; 3] {
    let outage_ms = sample.rate(Key { measure: Measure::OutageMs, timeout_s: None });
    let outage = match outage_ms {
        // Shorter outages are recorded as 0.
        ..150.0 => "under 0.15".to_owned(),
        _ => format!("{:.1}", outage_ms / 1000.0),
    };
    let count = |measure| format!("{}", (total_rate(sample, measure) * 10.0).round() / 10.0);
    [outage, count(Measure::Disconnects), count(Measure::Expiries)]
}

/// Returns the events per run, of all clients together.
fn total_rate(sample: &Sample, measure: Measure) -> f64 {
    let keys = sample.keys().into_iter().filter(|key| key.measure == measure);
    keys.map(|key| sample.sum(key)).sum::<u64>() as f64 / sample.runs.len() as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::faults::measures::Measures;
    use crate::measurements::faults::scenarios;

    #[test]
    fn cells_are_means_over_the_runs_and_sums_over_the_clients() {
        let scenario = &scenarios::all()[0];
        let sample = |runs: &[&str]| {
            Sample::new(scenario, &runs.iter().map(|it| Measures::parse(it)).collect::<Vec<_>>())
        };
        let runs = ["1 SUSPENDED 1/4\n1 SUSPENDED 1/30\n9 outage all 2400", "1 LOST 1/4", ""];

        assert_eq!(cells(&sample(&runs)), ["0.8", "0.7", "0.3"]);
        assert_eq!(cells(&sample(&[""])), ["under 0.15", "0", "0"]);
    }
}
