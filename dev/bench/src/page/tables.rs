//! Selects the figures for each marked section of the README and the performance page. The text
//! around the markers is edited in the pages themselves.

use super::loads::*;
use super::memory::{EMPTY, REJOINING, REWRITTEN, SERVING, SMALL_ZNODES};
use super::parts::{CRASH, HANG, IDLE, RECOVERY, RELOAD, RESTART};
use super::{ECHO, OXKEEPER, PREVIOUS, ROUNDS, ZOOKEEPER};
use crate::metric::Metric;
use crate::report::{Samples, distinct, median, number, table, with_range};

/// The name of a pair of markers, and the text between them.
type Section = (&'static str, String);

/// Returns the path of each page below the workspace, and its sections.
pub(super) fn pages(samples: &Samples) -> [(&'static str, Vec<Section>); 2] {
    [("README.md", readme(samples)), ("docs/performance.md", performance(samples))]
}

fn readme(samples: &Samples) -> Vec<Section> {
    let layout = Layout { samples, servers: &[ZOOKEEPER, OXKEEPER], rounds: ROUNDS };
    let small = [READS.title, WRITES.title, SYNC_WRITES.title];
    let large = [DISCOVERY.title, LARGE_READS.title, MEDIUM_WRITES.title];
    let tables = [
        layout.table("Operations/s", Metric::PerSecond, &small),
        layout.table("CPU per request, µs", Metric::ServerCpuUs, &large),
    ];
    vec![("ensemble", tables.join("\n\n"))]
}

fn performance(samples: &Samples) -> Vec<Section> {
    let repeated = Layout { samples, servers: &[ZOOKEEPER, PREVIOUS, OXKEEPER], rounds: ROUNDS };
    let with_echo = Layout { servers: &[ECHO, ZOOKEEPER, PREVIOUS, OXKEEPER], ..repeated };
    let single = Layout { rounds: 1, ..repeated };

    let small = [READS, WRITES, SYNC_READS, SYNC_WRITES, TLS_READS, TLS_WRITES, FSYNC_WRITES];
    let small = small.map(|load| load.title);
    let large = [DISCOVERY, LOCK, LARGE_READS, MEDIUM_WRITES, LARGE_WRITES].map(|load| load.title);
    let large_writes = [MEDIUM_WRITES.title, LARGE_WRITES.title];
    let one_client = [ONE_CLIENT.title, FSYNC_CLIENT.title];
    let paced = [PACED_READS.title, PACED_WRITES.title];
    let memory = [EMPTY, SMALL_ZNODES, SERVING, REJOINING, REWRITTEN];
    let failovers = [CRASH, HANG];
    let restarts = [RESTART, RELOAD, RECOVERY];

    let conditions = distinct(samples.conditions.iter().chain(&samples.failures())).join("\n\n");
    vec![
        ("conditions", conditions),
        ("throughput", repeated.table("Operations/s", Metric::PerSecond, &small)),
        ("latency", repeated.table("Median write latency, µs", Metric::P50Us, &one_client)),
        ("tail-latency", repeated.table("99th percentile, µs", Metric::P99Us, &paced)),
        ("cpu", with_echo.table("CPU per request, µs", Metric::ServerCpuUs, &large)),
        ("device", repeated.table("Device kB per write", Metric::DeviceKilobytes, &large_writes)),
        ("idle", repeated.table("CPU per second, ms", Metric::ServerCpuMs, &[IDLE])),
        ("memory", single.table("Resident MB", Metric::Megabytes, &memory)),
        ("failover", repeated.table("Longest write, ms", Metric::Milliseconds, &failovers)),
        ("disconnects", repeated.table("Disconnected sessions", Metric::Disconnected, &failovers)),
        ("restart", single.table("Milliseconds", Metric::Milliseconds, &restarts)),
    ]
}

/// Tables with a column of medians for each server, and Oxkeeper's ratio to ZooKeeper.
struct Layout<'a> {
    samples: &'a Samples,
    servers: &'a [&'a str],
    /// The number of samples that the page promises. A cell with fewer says so.
    rounds: usize,
}

impl Layout<'_> {
    fn table(&self, heading: &str, metric: Metric, workloads: &[&str]) -> String {
        let rows = workloads.iter().map(|workload| {
            let samples = self.samples.of_workload(workload);
            let values = self.servers.iter().map(|server| samples.values(server, metric.title()));
            let mut cells: Vec<_> = values.map(|values| self.cell(&values)).collect();
            cells.push(with_range(&samples.ratios(OXKEEPER, ZOOKEEPER, metric.title()), number));
            (*workload, cells)
        });

        let mut columns = self.servers.to_vec();
        columns.push("Ratio to ZooKeeper");
        table(heading, &columns, rows)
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
    use std::{fs, io};

    #[test]
    fn saved_samples_render_as_medians_ratios_and_failures() {
        let mut original = Samples::default();
        for round in [[10.0, 50.0, 100.0], [20.0, 60.0, 60.0], [30.0, 80.0, 120.0]] {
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

        let [readme, page] = pages(&samples).map(|(_, sections)| format!("{sections:?}"));
        assert!(readme.contains("| Pipelined writes | 20 | 100 | 4 (3 to 10) |"), "{readme}");
        assert!(page.contains("| Pipelined writes | 20 | 60 | 100 | 4 (3 to 10) |"), "{page}");
        assert!(page.contains("(SIGKILL) | - | - | 7 (n=1) | - |"), "{page}");
        assert!(page.contains("on ZooKeeper failed: no leader"), "{page}");
    }
}
