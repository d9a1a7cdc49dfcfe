//! Renders the comparisons as Markdown tables.

use super::count::{Unit, Waits};
use super::verdict::{Comparison, Verdict};

/// Returns a table of all rows.
pub fn table(comparisons: &[Comparison]) -> String {
    let mut table = "| Row | Round trips: ZooKeeper | Oxkeeper | Fsyncs: ZooKeeper | Oxkeeper | \
                     Verdict |\n|---|--:|--:|--:|--:|---|\n"
        .to_owned();
    for comparison in comparisons {
        let verdict = match comparison.verdict() {
            Verdict::NoWorse => "",
            Verdict::Guarantee(guarantee) => guarantee,
            Verdict::Worse => "WORSE",
            Verdict::NotMeasured => "NOT MEASURED",
        };
        let [round_trips, fsyncs] = Unit::ALL.map(|unit| cells(comparison, unit).join(" | "));
        table += &format!("| {} | {round_trips} | {fsyncs} | {verdict} |\n", comparison.row);
    }
    table
}

/// Returns ZooKeeper's count and Oxkeeper's, which is bold if it is higher.
fn cells(comparison: &Comparison, unit: Unit) -> [String; 2] {
    let cell = |waits: Option<Waits>| match waits {
        Some(waits) => format!("{:.1}", waits.get(unit)),
        None => "-".to_owned(),
    };
    let ours = match comparison.verdict_in(unit) {
        Verdict::Guarantee(_) | Verdict::Worse => format!("**{}**", cell(comparison.ours)),
        Verdict::NoWorse | Verdict::NotMeasured => cell(comparison.ours),
    };
    [cell(comparison.zookeeper), ours]
}
