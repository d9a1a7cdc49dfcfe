//! Renders the outcomes of a check as Markdown tables.

use std::collections::BTreeMap;

use super::check::Outcome;
use super::comparison::{Comparison, Samples};
use super::sample::{Key, Sample};

/// The number of scenarios with each verdict, for each reference.
pub fn counts(outcomes: &[Outcome<'_>]) -> String {
    let mut counts = BTreeMap::new();
    for outcome in outcomes {
        *counts.entry((outcome.reference, outcome.comparison.verdict())).or_insert(0) += 1;
    }

    let mut table = "| reference | verdict | scenarios |\n|---|---|---|\n".to_owned();
    for ((reference, verdict), count) in counts {
        table += &format!("| {reference} | {verdict:?} | {count} |\n");
    }
    table
}

/// One row for each selected measure. A flagged measure shows the runs of its confirmation. For
/// the scenario's other measures, which those runs do not decide, they are in the note.
pub fn measures(outcomes: &[Outcome<'_>], is_selected: fn(&Comparison, Key) -> bool) -> String {
    let mut table = "| scenario | measure | reference | its rate | our rate | verdict | note |\n\
        |---|---|---|---|---|---|---|\n"
        .to_owned();
    for Outcome { scenario, reference, comparison } in outcomes {
        for key in comparison.keys().into_iter().filter(|key| is_selected(comparison, *key)) {
            let confirmation =
                comparison.confirmation.as_ref().filter(|_| comparison.is_flagged(key));
            let samples = confirmation.unwrap_or(&comparison.screening);

            let mut notes = Vec::new();
            if let Some(confirmation) = confirmation {
                notes.push(format!("p = {:.4}", confirmation.p_value(key)));
            } else if let Some(Samples { ours, reference }) = &comparison.confirmation {
                notes.push(format!("then {} / {}", rate(reference, key), rate(ours, key)));
            }
            if let Some(known) = comparison.known_worse.get(&key) {
                notes.push(format!("{:?}, up to {}", known.cause, known.ceiling));
            }

            table += &format!(
                "| {} | {key} | {reference} | {} | {} | {:?} | {} |\n",
                scenario.name,
                rate(&samples.reference, key),
                rate(&samples.ours, key),
                comparison.verdict_of(key),
                notes.join("; "),
            );
        }
    }
    table
}

fn rate(sample: &Sample, key: Key) -> String {
    let runs = sample.runs.len();
    if key.measure.is_time() {
        format!("{:.0}, mean of {runs}", sample.rate(key))
    } else {
        format!("{} in {runs}", sample.sum(key))
    }
}
