//! Renders samples as Markdown tables, and puts them between the marks of the pages. The text
//! around the marks is edited in the pages themselves.

use super::parts::{
    FAILOVERS, ONE_READS, ONE_WRITES, PACED_READS, PACED_WRITES, READS, RECOVERIES, TREES, WRITES,
};
use super::samples::{Row, Samples};
use super::{ECHO, ETCD, OXKEEPER, ROUNDS, ZOOKEEPER};
use crate::report::median;
use crate::workload::Metric;

/// The name of a pair of marks, and the text between them.
type Section = (&'static str, String);

/// A table of medians, with a row for each workload and a column for each server.
struct Summary {
    mark: &'static str,
    heading: &'static str,
    workloads: &'static [&'static str],
    servers: &'static [&'static str],
    /// The values of a cell, each with the divisor that gives the unit of the heading.
    metrics: &'static [(Metric, f64)],
    /// The number of samples that the page promises. A cell with fewer says so.
    samples: usize,
}

const BOTH: &[&str] = &[ZOOKEEPER, OXKEEPER];
const SUMMARIES: [Summary; 6] = [
    Summary {
        mark: "throughput",
        heading: "Operations/s",
        workloads: &[ONE_READS.title, ONE_WRITES.title, READS.title, WRITES.title],
        servers: &[ZOOKEEPER, OXKEEPER, ECHO],
        metrics: &[(Metric::PerSecond, 1.0)],
        samples: ROUNDS,
    },
    Summary {
        mark: "latency",
        heading: "p99 / p99.9, ms",
        workloads: &[PACED_READS.title, PACED_WRITES.title],
        servers: BOTH,
        metrics: &[(Metric::P99Us, 1e3), (Metric::P999Us, 1e3)],
        samples: ROUNDS,
    },
    Summary {
        mark: "cpu",
        heading: "CPU microseconds",
        workloads: &[READS.title, WRITES.title],
        servers: &[ZOOKEEPER, OXKEEPER, ETCD],
        metrics: &[(Metric::ServerCpuUs, 1.0)],
        samples: ROUNDS,
    },
    Summary {
        mark: "memory",
        heading: "Resident MB",
        workloads: &[TREES[0].0, TREES[1].0],
        servers: BOTH,
        metrics: &[(Metric::Megabytes, 1.0)],
        samples: 1,
    },
    Summary {
        mark: "failover",
        heading: "Longest write, ms / sessions disconnected",
        workloads: &[FAILOVERS[0].0, FAILOVERS[1].0],
        servers: BOTH,
        metrics: &[(Metric::Milliseconds, 1.0), (Metric::Disconnected, 1.0)],
        samples: ROUNDS,
    },
    Summary {
        mark: "slow-disk",
        heading: "Seconds",
        workloads: &[RECOVERIES[0].0, RECOVERIES[1].0],
        servers: BOTH,
        metrics: &[(Metric::Milliseconds, 1e3)],
        samples: 1,
    },
];

/// Returns the sections of each page, with its path below `docs`.
pub fn pages(samples: &Samples) -> [(&'static str, Vec<Section>); 2] {
    let notes = distinct(samples.conditions.iter().chain(&samples.failures));
    let mut sections = vec![("conditions", notes.join("\n\n"))];
    sections.extend(SUMMARIES.iter().map(|summary| (summary.mark, summary.render(samples))));
    [("performance.md", sections), ("reference/benchmarks.md", vec![("samples", raw(samples))])]
}

/// Replaces the text between the marks of each section.
pub fn fill(page: String, sections: &[Section]) -> Result<String, String> {
    sections.iter().try_fold(page, |page, (name, text)| {
        let (begin, end) = (format!("<!--{name}-->"), format!("<!--/{name}-->"));
        let missing = || format!("the page lacks {begin} or {end}");
        let (before, rest) = page.split_once(&begin).ok_or_else(missing)?;
        let (_, after) = rest.split_once(&end).ok_or_else(missing)?;
        Ok(format!("{before}{begin}\n\n{text}\n\n{end}{after}"))
    })
}

impl Summary {
    fn render(&self, samples: &Samples) -> String {
        let rows = self.workloads.iter().map(|workload| {
            let cells = self.servers.iter().map(|server| self.cell(samples, workload, server));
            (*workload, cells.collect())
        });
        table(self.heading, self.servers, rows)
    }

    fn cell(&self, samples: &Samples, workload: &str, server: &str) -> String {
        let rows =
            samples.rows.iter().filter(|row| row.workload == workload && row.server == server);
        let medians = self.metrics.iter().map(|(metric, divisor)| {
            let values: Vec<f64> =
                rows.clone().filter_map(|row| row.value(metric.title())).collect();
            number(median(&values) / divisor)
        });
        let text = medians.collect::<Vec<_>>().join(" / ");
        match rows.count() {
            0 => "-".to_owned(),
            count if count < self.samples => format!("{text} (n={count})"),
            _ => text,
        }
    }
}

/// Renders every sample of the repeated workloads. The summary already shows the single ones.
fn raw(samples: &Samples) -> String {
    let repeated = SUMMARIES.iter().filter(|summary| summary.samples > 1);
    let workloads = distinct(repeated.flat_map(|summary| summary.workloads));
    let tables = workloads.into_iter().map(|workload| {
        let mut rows: Vec<&Row> =
            samples.rows.iter().filter(|row| row.workload == workload).collect();
        rows.sort_by_key(|row| [ZOOKEEPER, OXKEEPER, ECHO, ETCD].map(|name| name != row.server));
        let metrics = distinct(rows.iter().flat_map(|row| &row.values).map(|(metric, _)| metric));
        let rows = rows.iter().map(|row| {
            let cells = metrics.iter().map(|metric| row.value(metric).map_or("-".into(), number));
            (row.server.as_str(), cells.collect())
        });
        format!("### {workload}\n\n{}", table("Server", &metrics, rows))
    });
    tables.collect::<Vec<_>>().join("\n\n")
}

fn table<'a>(
    heading: &str,
    columns: &[&str],
    rows: impl Iterator<Item = (&'a str, Vec<String>)>,
) -> String {
    let head =
        format!("| {heading} | {} |\n|---|{}", columns.join(" | "), "--:|".repeat(columns.len()));
    rows.fold(head, |text, (label, cells)| format!("{text}\n| {label} | {} |", cells.join(" | ")))
}

/// Removes repetitions and keeps the order.
fn distinct<'a, T: AsRef<str> + 'a>(texts: impl Iterator<Item = &'a T>) -> Vec<&'a str> {
    let mut seen = std::collections::BTreeSet::new();
    texts.map(T::as_ref).filter(|text| seen.insert(*text)).collect()
}

/// Rounds to three significant digits and at most two decimals, and separates thousands.
fn number(value: f64) -> String {
    let rounded: f64 = format!("{value:.2e}").parse().expect("a formatted number");
    let mut text = ((rounded * 100.0).round() / 100.0).to_string();
    let digits = text.find('.').unwrap_or(text.len());
    for place in (3..digits).step_by(3) {
        text.insert(digits - place, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::samples::Recorder;
    use super::*;
    use std::{fs, io};

    #[test]
    fn numbers_have_three_significant_digits() {
        let shown = [0.0, 0.126, 16.0, 39.64, 999.7, 644_321.0, 1_374_295.0].map(number);
        assert_eq!(shown, ["0", "0.13", "16", "39.6", "1,000", "644,000", "1,370,000"]);
    }

    #[test]
    fn the_pages_show_medians_raw_samples_and_failures() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut recorder = Recorder::create(file.path(), "Measured here.").unwrap();
        for (server, rate) in [(OXKEEPER, 9.0), (ZOOKEEPER, 4.0), (OXKEEPER, 1.0), (OXKEEPER, 2.0)]
        {
            recorder.record(WRITES.title, server, Ok(vec![(Metric::PerSecond, rate)])).unwrap();
        }
        recorder.record(WRITES.title, ZOOKEEPER, Err(io::Error::other("no\nleader"))).unwrap();
        let mut samples = Samples::default();
        samples.add(&fs::read_to_string(file.path()).unwrap()).unwrap();
        assert!(samples.add("sample\tload\tserver\tms=").is_err());

        let [summary, raw] = pages(&samples).map(|(name, sections)| {
            let path = format!("{}/../../docs/{name}", env!("CARGO_MANIFEST_DIR"));
            let page = fill(fs::read_to_string(path).unwrap(), &sections).unwrap();
            assert_eq!(fill(page.clone(), &sections).as_ref(), Ok(&page));
            page
        });
        assert!(summary.contains("| Ensemble, pipelined writes | 4 (n=1) | 2 | - |"), "{summary}");
        assert!(summary.contains("on ZooKeeper failed: no leader"), "{summary}");
        assert!(raw.contains("| ZooKeeper | 4 |\n| Oxkeeper | 9 |\n| Oxkeeper | 1 |"), "{raw}");
    }
}
