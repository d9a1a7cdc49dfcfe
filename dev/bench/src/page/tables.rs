//! Selects the figures for each marked section of the README, the performance page and the
//! benchmarks page. The text around the markers is edited in the pages themselves.

use super::idle::{IDLE, IDLE_SESSIONS};
use super::large_tree::LARGE_TREE;
use super::loads::*;
use super::memory::{EMPTY, REJOINING, REWRITTEN, SERVING, SMALL_ZNODES};
use super::parts::{CRASH, HANG, RECOVERY, RELOAD, RESTART};
use super::{ECHO, OXKEEPER, ROUNDS, TUNED_NETTY, TUNED_NIO, ZOOKEEPER};
use crate::java::{TUNED_FLAGS, Tuning};
use crate::metric::Metric;
use crate::report::{
    Samples, append_range, as_printed, distinct, median, number, significant, table,
};

/// The name of a pair of markers, and the text between them.
type Section = (&'static str, String);

/// Returns the path of each page below the workspace, and its sections.
pub(super) fn pages(samples: &Samples) -> [(&'static str, Vec<Section>); 3] {
    [
        ("README.md", readme(samples)),
        ("docs/performance.md", performance(samples)),
        ("docs/internals/benchmarks.md", benchmarks(samples)),
    ]
}

/// The column that has, in each row, the best of the `CONFIGURATIONS`.
const BEST: &str = "Best ZooKeeper";
const CONFIGURATIONS: [&str; 3] = [ZOOKEEPER, TUNED_NIO, TUNED_NETTY];

/// The README's rows: their labels, workloads and metrics.
const HEADLINES: [(&str, &str, Metric); 6] = [
    ("Longest write when the leader crashes (`syncLimit=5`), ms", CRASH, Metric::Milliseconds),
    ("Longest write when the leader hangs (`syncLimit=5`), ms", HANG, Metric::Milliseconds),
    ("Followers' sessions disconnected by the crash, of 16", CRASH, Metric::Disconnected),
    ("Writes/s of 200 synchronous clients", SYNC_WRITES.title, Metric::PerSecond),
    ("Reads/s of 200 synchronous clients", SYNC_READS.title, Metric::PerSecond),
    ("CPU time of an idle ensemble, ms/s", IDLE, Metric::ServerCpuMs),
];

/// Returns the configuration of ZooKeeper with the best median among one workload's samples.
fn best_zookeeper(samples: &Samples, metric: Metric) -> &'static str {
    let cost = |server| {
        let figure = median(&samples.values(server, metric.title()));
        if metric == Metric::PerSecond { -figure } else { figure }
    };
    let measured = CONFIGURATIONS.into_iter().filter(|it| !cost(it).is_nan());
    measured.min_by(|one, other| cost(one).total_cmp(&cost(other))).unwrap_or(ZOOKEEPER)
}

fn readme(samples: &Samples) -> Vec<Section> {
    let layout = Layout { samples, servers: &[ZOOKEEPER, OXKEEPER], rounds: ROUNDS };

    let rows = HEADLINES.map(|(label, workload, metric)| {
        let samples = samples.of_workload(workload);
        let best = best_zookeeper(&samples, metric);
        let settings = if best == ZOOKEEPER { "defaults" } else { "tuned" };
        let [zookeeper, oxkeeper] =
            [best, OXKEEPER].map(|server| samples.values(server, metric.title()));
        let factor = factor(as_printed(median(&zookeeper)), as_printed(median(&oxkeeper)), metric);
        let zookeeper = format!("{} ({settings})", layout.cell(&zookeeper));
        (label, vec![zookeeper, layout.cell(&oxkeeper), factor])
    });
    vec![
        ("ensemble", table("", &[ZOOKEEPER, OXKEEPER, "Oxkeeper is"], rows)),
        ("conditions", distinct(samples.conditions.iter()).join("\n\n")),
    ]
}

/// Describes Oxkeeper's figure relative to ZooKeeper's, as in `55× better`.
fn factor(zookeeper: f64, oxkeeper: f64, metric: Metric) -> String {
    let is_lower = oxkeeper < zookeeper;
    let factor = if is_lower { zookeeper / oxkeeper } else { oxkeeper / zookeeper };
    let is_lower_better = metric != Metric::PerSecond;
    let word = if is_lower == is_lower_better { "better" } else { "worse" };

    if !factor.is_finite() {
        "-".to_owned()
    } else if factor < 1.05 {
        "the same".to_owned()
    } else {
        let decimals = usize::from(factor < 10.0);
        format!("{factor:.decimals$}× {word}")
    }
}

fn performance(samples: &Samples) -> Vec<Section> {
    let repeated = Layout { samples, servers: &[ZOOKEEPER, OXKEEPER], rounds: ROUNDS };
    let single = Layout { rounds: 1, ..repeated };
    let best = Layout { servers: &[BEST, OXKEEPER], ..repeated };
    let with_echo = Layout { servers: &[BEST, OXKEEPER, ECHO], ..repeated };

    let memory = [EMPTY, SMALL_ZNODES, SERVING, REJOINING, REWRITTEN];
    let failovers = [CRASH, HANG];
    let restarts = [RESTART, RELOAD, RECOVERY];

    let conditions = distinct(samples.conditions.iter().chain(&samples.failures())).join("\n\n");
    let mut sections = tuned_loads(&best, &with_echo);
    sections.extend([
        ("conditions", conditions),
        ("memory", single.table("Resident MB", Metric::Megabytes, &memory)),
        ("failover", repeated.table("Longest write, ms", Metric::Milliseconds, &failovers)),
        ("disconnects", repeated.table("Disconnected sessions", Metric::Disconnected, &failovers)),
        ("restart", single.table("Milliseconds", Metric::Milliseconds, &restarts)),
    ]);
    sections
}

fn benchmarks(samples: &Samples) -> Vec<Section> {
    let each = Layout { samples, servers: &CONFIGURATIONS, rounds: ROUNDS };
    let best = Layout { servers: &[BEST, OXKEEPER], ..each };
    let tables: Vec<_> = tuned_loads(&each, &each).into_iter().map(|(_, table)| table).collect();
    let large_writes = [MEDIUM_WRITES.title, LARGE_WRITES.title];
    vec![
        ("tuning", tuning()),
        ("configurations", tables.join("\n\n")),
        ("device", best.table("Device kB per write", Metric::DeviceKilobytes, &large_writes)),
    ]
}

/// Returns the tables of the loads that also run on a tuned ZooKeeper. `with_echo` is the layout
/// of those that the echo server takes part in.
fn tuned_loads(layout: &Layout<'_>, with_echo: &Layout<'_>) -> Vec<Section> {
    let small = [READS, WRITES, SYNC_READS, SYNC_WRITES, TLS_READS, TLS_WRITES, FSYNC_WRITES];
    let rates = [small.map(|load| load.title).as_slice(), &[LARGE_READS.title]].concat();
    let cpu = [SYNC_READS, DISCOVERY, LOCK, LARGE_READS, MEDIUM_WRITES, LARGE_WRITES];
    let cpu = cpu.map(|load| load.title);
    let one_client = [ONE_CLIENT.title, FSYNC_CLIENT.title];
    let paced = [PACED_READS.title, PACED_WRITES.title];

    vec![
        ("throughput", with_echo.table("Operations/s", Metric::PerSecond, &rates)),
        ("latency", layout.table("Median write latency, µs", Metric::P50Us, &one_client)),
        ("tail-latency", with_echo.table("99th percentile, µs", Metric::P99Us, &paced)),
        ("cpu", with_echo.table("CPU per request, µs", Metric::ServerCpuUs, &cpu)),
        ("large-tree", large_tree(&Layout { rounds: 1, ..*layout })),
        ("idle", layout.table("CPU per second, ms", Metric::ServerCpuMs, &[IDLE, IDLE_SESSIONS])),
    ]
}

fn large_tree(layout: &Layout<'_>) -> String {
    let rows = [
        ("Writes/s", Metric::PerSecond),
        ("CPU per write, µs", Metric::ServerCpuUs),
        ("Device kB per write", Metric::DeviceKilobytes),
    ];
    let rows = rows.map(|(label, metric)| (label, layout.row(LARGE_TREE, metric)));
    table("Large tree", &layout.columns(), rows)
}

fn tuning() -> String {
    let [nio, netty] = [Tuning::Nio, Tuning::Netty].map(Tuning::transport_flag);
    format!("```text\n{}\n{nio}  # NIO only\n{netty}  # Netty only\n```", TUNED_FLAGS.join("\n"))
}

/// Tables with a column of medians for each server. If Oxkeeper is among them, the last column is
/// its ratio to ZooKeeper's best.
struct Layout<'a> {
    samples: &'a Samples,
    servers: &'a [&'a str],
    /// The number of samples that the page promises. A cell with fewer says so.
    rounds: usize,
}

impl Layout<'_> {
    fn table(&self, heading: &str, metric: Metric, workloads: &[&str]) -> String {
        let rows = workloads.iter().map(|workload| (*workload, self.row(workload, metric)));
        table(heading, &self.columns(), rows)
    }

    fn columns(&self) -> Vec<&str> {
        let mut columns = self.servers.to_vec();
        if self.servers.contains(&OXKEEPER) {
            columns.push("Oxkeeper ÷ ZooKeeper");
        }
        columns
    }

    /// The ratio is the quotient of the printed medians, so that a reader can check it. Its range
    /// comes from the single rounds, which are rounded in the same way.
    fn row(&self, workload: &str, metric: Metric) -> Vec<String> {
        let samples = self.samples.of_workload(workload).map_values(as_printed);
        let best = best_zookeeper(&samples, metric);
        let values =
            |server| samples.values(if server == BEST { best } else { server }, metric.title());
        let mut cells: Vec<_> = self.servers.iter().map(|it| self.cell(&values(it))).collect();

        if self.servers.contains(&OXKEEPER) {
            let printed = |server| as_printed(median(&values(server)));
            let ratio = printed(OXKEEPER) / printed(best);
            let rounds = samples.ratios(OXKEEPER, best, metric.title());
            cells.push(append_range(ratio, &rounds, significant));
        }
        cells
    }

    fn cell(&self, values: &[f64]) -> String {
        let text = number(median(values));
        let count = values.len();
        if (1..self.rounds).contains(&count) { format!("{text} (n={count})") } else { text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::PREVIOUS;
    use std::{fs, io};

    #[test]
    fn saved_samples_render_as_medians_ratios_and_failures() {
        let mut original = Samples::default();
        for round in [[10.0, 50.0, 100.0], [20.0, 66.0, 60.0], [30.0, 80.0, 120.0]] {
            for (server, rate) in [ZOOKEEPER, PREVIOUS, OXKEEPER].into_iter().zip(round) {
                original.record(WRITES.title, server, Ok(vec![(Metric::PerSecond, rate)]));
            }
        }
        original.record(CRASH, OXKEEPER, Ok(vec![(Metric::Milliseconds, 7.0)]));
        original.record(CRASH, ZOOKEEPER, Err(io::Error::other("no\nleader")));

        let file = tempfile::NamedTempFile::new().unwrap();
        original.save(file.path()).unwrap();
        let mut samples = Samples::default();
        samples.load(file.path()).unwrap();
        fs::write(&file, "sample\tload\tserver\tms=").unwrap();
        assert!(samples.load(file.path()).is_err());

        let [readme, page, _] = pages(&samples).map(|(_, sections)| format!("{sections:?}"));
        assert!(page.contains("writes | 20 (n=3) | 100 (n=3) | - | 5 (3 to 10) |"), "{page}");
        assert!(page.contains("(SIGKILL) | - | 7 (n=1) | - |"), "{page}");
        assert!(page.contains("on ZooKeeper failed: no leader"), "{page}");
        assert!(readme.contains("ms | - (defaults) | 7 (n=1) | - |"), "{readme}");
    }

    #[test]
    fn each_row_is_compared_with_its_own_best_configuration() {
        let mut samples = Samples::default();
        let rows = [
            (SYNC_READS.title, Metric::PerSecond, [10.0, 40.0, 20.0, 80.0]),
            (SYNC_WRITES.title, Metric::PerSecond, [50.0, 40.0, 20.0, 25.0]),
            (IDLE, Metric::ServerCpuMs, [6.0, 4.0, 3.0, 9.0]),
        ];
        for (workload, metric, values) in rows {
            let servers = [ZOOKEEPER, TUNED_NIO, TUNED_NETTY, OXKEEPER];
            for (server, value) in servers.into_iter().zip(values) {
                for _ in 0..ROUNDS {
                    samples.record(workload, server, Ok(vec![(metric, value)]));
                }
            }
        }
        samples.record(SYNC_READS.title, ECHO, Ok(vec![(Metric::PerSecond, 90.0)]));

        let [readme, page, benchmarks] =
            pages(&samples).map(|(_, sections)| format!("{sections:?}"));
        for row in [
            "| 40 (tuned) | 80 | 2.0× better",
            "| 50 (defaults) | 25 | 2.0× worse",
            "| 3 (tuned) | 9 | 3.0× worse",
        ] {
            assert!(readme.contains(row), "{row}: {readme}");
        }
        assert!(page.contains("reads | 40 | 80 | 90 (n=1) | 2 |"), "{page}");
        assert!(page.contains("sessions | 3 | 9 | 3 |"), "{page}");
        assert!(benchmarks.contains("reads | 10 | 40 | 20 |\\n"), "{benchmarks}");
    }

    #[test]
    fn a_ratio_is_the_quotient_of_the_printed_figures() {
        let mut samples = Samples::default();
        samples.record(CRASH, ZOOKEEPER, Ok(vec![(Metric::Milliseconds, 1334.9)]));
        samples.record(CRASH, OXKEEPER, Ok(vec![(Metric::Milliseconds, 10.06)]));

        let layout = Layout { samples: &samples, servers: &[ZOOKEEPER, OXKEEPER], rounds: 1 };
        assert_eq!(layout.row(CRASH, Metric::Milliseconds), ["1,330", "10.1", "0.00759"]);
    }

    #[test]
    fn the_readme_gives_one_factor_and_its_direction() {
        assert_eq!(factor(1420.0, 25.6, Metric::Milliseconds), "55× better");
        assert_eq!(factor(5.81, 18.9, Metric::ServerCpuMs), "3.3× worse");
        assert_eq!(factor(300.0, 100.0, Metric::PerSecond), "3.0× worse");
        assert_eq!(factor(100.0, 101.0, Metric::PerSecond), "the same");
        assert_eq!(factor(16.0, 0.0, Metric::Disconnected), "-");
        assert_eq!(factor(f64::NAN, 0.0, Metric::Disconnected), "-");
    }
}
