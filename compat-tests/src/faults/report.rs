//! Renders comparisons as Markdown tables.

use super::comparison::{Comparison, Verdict};
use super::measures::{Measure, Measures};

/// One row for each scenario, with the totals of all clients.
pub fn summary(comparisons: &[Comparison<'_>]) -> String {
    let mut table = "Each pair is ZooKeeper / Oxkeeper.\n\n\
        | scenario | verdict | disconnects | expiries | overlaps | outage, s | release, s | elections |\n\
        |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for comparison in comparisons {
        table += &format!("| {} | {:?} |", comparison.scenario.name, comparison.verdict());
        let zookeeper = totals(&Measures::median(&comparison.zookeeper));
        for (java, ours) in zookeeper.iter().zip(totals(&comparison.ours)) {
            table += &format!(" {java} / {ours} |");
        }
        table.push('\n');
    }
    table
}

/// One row for each cell whose verdict is at least `min`.
pub fn details(comparisons: &[Comparison<'_>], min: Verdict) -> String {
    let mut table = "| scenario | measure | client | ZooKeeper | previous | Oxkeeper | verdict |\n\
        |---|---|---|---|---|---|---|\n"
        .to_owned();
    for comparison in comparisons {
        for cell in
            comparison.cells().into_iter().filter(|cell| comparison.verdict_of_cell(*cell) >= min)
        {
            let spread = |runs| match comparison.range(runs, cell) {
                None => "-".to_owned(),
                Some((best, worst)) if best == worst => best.to_string(),
                Some((best, worst)) => format!("{best} to {worst}"),
            };
            table += &format!(
                "| {} | {:?} | {} | {} | {} | {} | {:?} |\n",
                comparison.scenario.name,
                cell.0,
                cell.1.map_or("all".to_owned(), |client| client.to_string()),
                spread(&comparison.zookeeper),
                spread(&comparison.previous),
                comparison.ours.get(cell),
                comparison.verdict_of_cell(cell)
            );
        }
    }
    table
}

fn totals(measures: &Measures) -> [String; 6] {
    let values = |measure| measures.of_clients(measure).map(|(_, value)| value);
    let sum = |measure| values(measure).sum::<u64>().to_string();
    let seconds = |ms: u64| format!("{:.1}", ms as f64 / 1000.0);
    [
        sum(Measure::Disconnects),
        sum(Measure::Expiries),
        sum(Measure::Overlaps),
        seconds(measures.get((Measure::OutageMs, None))),
        seconds(values(Measure::ReleaseMs).max().unwrap_or(0)),
        measures.get((Measure::Elections, None)).to_string(),
    ]
}
