//! Removes the names of top-level znodes from the metrics, for callers who may not list `/`. Each
//! `*_per_namespace` metric keeps its total, under one key.

use super::registry::{Reading, SummaryReading};
use super::report::GaugeValues;
use super::table::{CounterSet, GaugeSet, SummarySet};

const TOTAL_KEY: &str = "all";

impl Reading {
    /// Replaces the values of the top-level znodes with their total.
    pub fn merge_namespaces(&mut self) {
        for set in [SummarySet::ReadPerNamespace, SummarySet::WritePerNamespace] {
            merge(&mut self.summary_sets[set.index()], add_summaries);
        }
        let exceeded = CounterSet::QuotaExceededErrorPerNamespace;
        merge(&mut self.counter_sets[exceeded.index()], u64::wrapping_add);
    }
}

impl GaugeValues {
    /// Replaces the quota usage of the top-level znodes with its total. The limits are omitted,
    /// because nothing enforces their sum.
    pub fn merge_namespaces(&mut self) {
        for set in [GaugeSet::QuotaCountLimitPerNamespace, GaugeSet::QuotaBytesLimitPerNamespace] {
            self.sets[set.index()].clear();
        }
        for set in [GaugeSet::QuotaCountUsagePerNamespace, GaugeSet::QuotaBytesUsagePerNamespace] {
            let values = std::mem::take(&mut self.sets[set.index()]);
            if let Some(total) = values.into_values().reduce(i64::saturating_add) {
                self.set_for_key(set, TOTAL_KEY, total);
            }
        }
    }
}

fn merge<T>(values: &mut Vec<(String, T)>, add: fn(T, T) -> T) {
    let total = values.drain(..).map(|(_, value)| value).reduce(add);
    values.extend(total.map(|total| (TOTAL_KEY.to_owned(), total)));
}

fn add_summaries(one: SummaryReading, other: SummaryReading) -> SummaryReading {
    // The minimum and maximum of an empty summary are placeholders.
    match (one.count, other.count) {
        (0, _) => other,
        (_, 0) => one,
        _ => SummaryReading {
            count: one.count + other.count,
            sum: one.sum.wrapping_add(other.sum),
            min: one.min.min(other.min),
            max: one.max.max(other.max),
            percentiles: None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::super::Metrics;
    use super::super::report::report;
    use super::*;

    #[test]
    fn totals_stay_and_names_do_not() {
        let metrics = Metrics::new();
        let mut gauges = GaugeValues::default();
        for (name, value) in [("secret-a", 10), ("secret-b", 30)] {
            for set in [SummarySet::ReadPerNamespace, SummarySet::WritePerNamespace] {
                metrics.record(|recorder| recorder.observe_for_key(set, name, value));
            }
            for set in CounterSet::ALL {
                metrics.add_for_key(*set, name, 2);
            }
            for set in GaugeSet::ALL {
                gauges.set_for_key(*set, name, value);
            }
        }

        let mut reading = metrics.read();
        reading.merge_namespaces();
        gauges.merge_namespaces();
        let mut lines = Vec::new();
        report::<()>(&reading, &gauges, |key, value| {
            lines.push(format!("{key} {value}"));
            Ok(())
        })
        .unwrap();

        assert!(!lines.concat().contains("secret"), "{lines:?}");
        for total in [
            "cnt_all_read_per_namespace 2",
            "min_all_read_per_namespace 10",
            "max_all_read_per_namespace 30",
            "sum_all_write_per_namespace 40",
            "all_quota_exceeded_error_per_namespace 4",
            "all_quota_bytes_usage_per_namespace 40",
        ] {
            assert!(lines.iter().any(|line| line == total), "{total}: {lines:?}");
        }
    }
}
