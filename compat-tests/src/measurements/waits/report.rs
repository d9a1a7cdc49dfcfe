//! Renders the comparisons as Markdown tables.

use super::count::{Unit, Waits};
use super::verdict::{Comparison, Verdict};

const BEGIN_MARKER: &str = "<!--waits-->";
const END_MARKER: &str = "<!--/waits-->";

/// The rows of the performance page, with their titles.
const PUBLISHED: &[(&str, &str)] = &[
    ("3 voters/write/leader", "Write on the leader"),
    ("3 voters/write/follower", "Write"),
    ("3 voters/sync/leader", "`sync` on the leader"),
    ("3 voters/sync behind a write/leader", "`sync` on the leader, behind another client's write"),
    ("3 voters/sync/follower", "`sync`"),
    ("5 voters/sync/follower", "`sync`, five voters"),
    ("3 voters/open a session/follower", "Open a session"),
    ("3 voters/pass a lock/follower", "Pass a lock"),
    ("3 voters/200 writes/follower", "200 pipelined writes"),
    ("3 voters/20 x (write, 300 kB read)/follower", "20 pipelined writes and 300 kB reads"),
    ("3 voters/leader killed/follower", "Write while the leader crashes"),
    ("3 voters/leader stopped/follower", "Write while the leader stops"),
    ("3 voters/rejoin/follower", "Rejoin of a crashed follower"),
    ("dataLogDir/rejoin/leader", "Rejoin of a crashed leader, with `dataLogDir`"),
];

/// Replaces the marked table of the performance page. A worse row is published too, in bold.
///
/// # Errors
/// If the markers are missing, or one of the table's rows was not measured.
pub fn update_page(
    page: &str,
    comparisons: &[Comparison],
    version: &str,
) -> Result<String, String> {
    let (before, rest) = page.split_once(BEGIN_MARKER).ok_or(format!("no {BEGIN_MARKER}"))?;
    let (_, after) = rest.split_once(END_MARKER).ok_or(format!("no {END_MARKER}"))?;

    let mut table =
        format!("| ZooKeeper / Oxkeeper {version} | Round trips | Fsyncs |\n|---|--:|--:|\n");
    for (name, title) in PUBLISHED {
        let comparison = comparisons
            .iter()
            .find(|it| it.row.to_string() == *name && it.verdict() != Verdict::NotMeasured)
            .ok_or(format!("cannot publish: {name} was not measured"))?;
        let [round_trips, fsyncs] = Unit::ALL.map(|unit| cells(comparison, unit).join(" / "));
        table += &format!("| {title} | {round_trips} | {fsyncs} |\n");
    }
    Ok(format!("{before}{BEGIN_MARKER}\n\n{table}\n{END_MARKER}{after}"))
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::waits::rows;

    fn comparisons() -> Vec<Comparison> {
        let zookeeper = Some(Waits { round_trips: 2.0, fsyncs: 1.04 });
        let ours = Some(Waits { round_trips: 3.0, fsyncs: 0.96 });
        rows::all().into_iter().map(|row| Comparison { row, zookeeper, ours }).collect()
    }

    #[test]
    fn a_worse_row_is_marked() {
        let expected = "| 3 voters/read/leader | 2.0 | **3.0** | 1.0 | 1.0 | WORSE |\n";
        assert!(table(&comparisons()).contains(expected));
    }

    fn publish(comparisons: &[Comparison]) -> Result<String, String> {
        update_page("a\n<!--waits-->old<!--/waits-->\nb", comparisons, "1.2.3")
    }

    #[test]
    fn publishing_replaces_only_the_marked_table() {
        let mut comparisons = comparisons();
        for comparison in &mut comparisons {
            comparison.ours = Some(Waits { round_trips: 1.5, fsyncs: 0.96 });
        }
        let page = publish(&comparisons).unwrap();
        assert!(page.starts_with("a\n<!--waits-->\n\n| ZooKeeper / Oxkeeper 1.2.3 |"), "{page}");
        assert!(page.contains("\n| Write | 2.0 / 1.5 | 1.0 / 1.0 |\n"), "{page}");
        assert!(page.ends_with("|\n\n<!--/waits-->\nb"), "{page}");
    }

    #[test]
    fn a_worse_row_is_published_in_bold() {
        let page = publish(&comparisons()).unwrap();
        assert!(page.contains("\n| Write | 2.0 / **3.0** | 1.0 / 1.0 |\n"), "{page}");
    }

    #[test]
    fn a_failed_measurement_is_not_published() {
        let mut comparisons = comparisons();
        for comparison in &mut comparisons {
            comparison.zookeeper = None;
        }
        assert!(publish(&comparisons).is_err());
    }
}
