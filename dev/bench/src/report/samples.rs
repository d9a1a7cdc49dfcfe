//! The measurements of a run. Their file has lines of tab-separated fields: `conditions TEXT`,
//! `sample WORKLOAD SERVER METRIC=VALUE...` and `failure WORKLOAD SERVER TEXT`.

use super::{distinct, number, table};
use crate::metric::Metric;
use std::path::Path;
use std::{fs, io};

/// The values of one measurement.
pub type Sample = Vec<(Metric, f64)>;

#[derive(Clone)]
struct Record {
    workload: String,
    server: String,
    /// The values by the titles of their metrics, or the error.
    result: Result<Vec<(String, f64)>, String>,
}

impl Record {
    fn value(&self, metric: &str) -> Option<f64> {
        self.result.iter().flatten().find(|(title, _)| title == metric).map(|(_, value)| *value)
    }

    fn line(&self) -> String {
        let Self { workload, server, result } = self;
        match result {
            Ok(values) => {
                let fields: Vec<_> =
                    values.iter().map(|(metric, value)| format!("\t{metric}={value:.3}")).collect();
                format!("sample\t{workload}\t{server}{}\n", fields.concat())
            }
            Err(error) => format!("failure\t{workload}\t{server}\t{error}\n"),
        }
    }

    fn parse(line: &str) -> Option<Self> {
        let value = |field: &&str| {
            let (metric, value) = field.split_once('=')?;
            Some((metric.to_owned(), value.parse().ok()?))
        };
        let fields: Vec<&str> = line.split('\t').collect();
        let result = match fields[..] {
            ["sample", _, _, ref values @ ..] => {
                Ok(values.iter().map(value).collect::<Option<_>>()?)
            }
            ["failure", _, _, error] => Err(error.to_owned()),
            _ => return None,
        };
        Some(Self { workload: fields[1].to_owned(), server: fields[2].to_owned(), result })
    }
}

/// Measurements, including failed ones, in the order in which they were taken.
#[derive(Clone, Default)]
pub struct Samples {
    /// Describes the machine and the settings, in one line per run.
    pub conditions: Vec<String>,
    records: Vec<Record>,
}

impl Samples {
    /// Adds a measurement, and prints it to standard error as progress.
    pub fn record(&mut self, workload: &str, server: &str, sample: io::Result<Sample>) {
        let result = match sample {
            Ok(sample) => {
                Ok(sample.iter().map(|(metric, value)| (metric.title().into(), *value)).collect())
            }
            Err(error) => Err(error.to_string().replace(char::is_control, " ")),
        };
        let record = Record { workload: workload.to_owned(), server: server.to_owned(), result };
        eprint!("{}", record.line());
        self.records.push(record);
    }

    pub fn save(&self, path: &Path) -> io::Result<()> {
        let conditions = self.conditions.iter().map(|text| format!("conditions\t{text}\n"));
        fs::write(path, conditions.chain(self.records.iter().map(Record::line)).collect::<String>())
    }

    /// Adds the contents of a file that [`Samples::save`] wrote.
    pub fn load(&mut self, path: &Path) -> io::Result<()> {
        for line in fs::read_to_string(path)?.lines() {
            let invalid = || io::Error::other(format!("invalid line: {line}"));
            match line.strip_prefix("conditions\t") {
                Some(text) => self.conditions.push(text.to_owned()),
                None => self.records.push(Record::parse(line).ok_or_else(invalid)?),
            }
        }
        Ok(())
    }

    pub fn of_workload(&self, workload: &str) -> Self {
        self.filter(|other, _| other == workload)
    }

    /// Selects measurements by workload and server.
    pub fn filter(&self, is_wanted: impl Fn(&str, &str) -> bool) -> Self {
        let records =
            self.records.iter().filter(|record| is_wanted(&record.workload, &record.server));
        Self { conditions: self.conditions.clone(), records: records.cloned().collect() }
    }

    /// Returns the same measurements with each value converted.
    pub fn map_values(&self, convert: fn(f64) -> f64) -> Self {
        let mut samples = self.clone();
        for (_, value) in samples.records.iter_mut().flat_map(|it| &mut it.result).flatten() {
            *value = convert(*value);
        }
        samples
    }

    fn of_server(&self, server: &str) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(move |record| record.server == server)
    }

    pub fn workloads(&self) -> Vec<&str> {
        distinct(self.records.iter().map(|record| &record.workload))
    }

    pub fn servers(&self) -> Vec<&str> {
        distinct(self.records.iter().map(|record| &record.server))
    }

    /// Returns the number of successful measurements of a server.
    pub fn count(&self, server: &str) -> usize {
        self.of_server(server).filter(|record| record.result.is_ok()).count()
    }

    pub fn has_failed(&self, server: &str) -> bool {
        self.of_server(server).any(|record| record.result.is_err())
    }

    /// Returns a server's values of the metric with this title.
    pub fn values(&self, server: &str, metric: &str) -> Vec<f64> {
        self.of_server(server).filter_map(|record| record.value(metric)).collect()
    }

    /// Divides each of a server's values by the baseline's value of the same round.
    pub fn ratios(&self, server: &str, baseline: &str, metric: &str) -> Vec<f64> {
        let rounds = self.of_server(server).zip(self.of_server(baseline));
        rounds
            .filter_map(|(record, baseline)| Some(record.value(metric)? / baseline.value(metric)?))
            .collect()
    }

    /// Describes each failed measurement.
    pub fn failures(&self) -> Vec<String> {
        let describe = |Record { workload, server, result }: &Record| {
            Some(format!("{workload} on {server} failed: {}", result.as_ref().err()?))
        };
        self.records.iter().filter_map(describe).collect()
    }

    /// Renders the medians of each workload and server, with the range for the `ranged` metrics.
    pub fn summary_table(&self, heading: &str, ranged: &[Metric]) -> String {
        let metrics = metric_titles(self.records.iter());
        let mut rows = Vec::new();
        for workload in self.workloads() {
            let samples = self.of_workload(workload);
            for server in samples.servers() {
                let mut cells = vec![server.to_owned(), samples.count(server).to_string()];
                for title in &metrics {
                    let values = samples.values(server, title);
                    let is_ranged = ranged.iter().any(|metric| metric.title() == *title);
                    cells.push(if is_ranged {
                        with_range(&values, number)
                    } else {
                        number(median(&values))
                    });
                }
                rows.push((workload, cells));
            }
        }
        table(heading, &[vec!["server", "n"], metrics].concat(), rows)
    }
}

fn metric_titles<'a>(records: impl Iterator<Item = &'a Record>) -> Vec<&'a str> {
    distinct(records.flat_map(|record| &record.result).flatten().map(|(title, _)| title))
}

/// Returns the median: the mean of the two middle values of an even number, NaN of none.
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        length if length % 2 == 1 => sorted[length / 2],
        length => (sorted[length / 2 - 1] + sorted[length / 2]) / 2.0,
    }
}

/// Formats the median, followed by the minimum and maximum if they differ.
pub fn with_range(values: &[f64], format: fn(f64) -> String) -> String {
    append_range(median(values), values, format)
}

/// Formats a figure, followed by the minimum and maximum of `values` if they differ.
pub fn append_range(figure: f64, values: &[f64], format: fn(f64) -> String) -> String {
    let min = values.iter().copied().fold(f64::INFINITY, f64::min);
    let max = values.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    let figure = format(figure);
    if min < max { format!("{figure} ({} to {})", format(min), format(max)) } else { figure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_handles_odd_even_and_empty_inputs() {
        assert_eq!(median(&[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(&[4.0, 1.0, 2.0, 3.0]), 2.5);
        assert!(median(&[]).is_nan());
    }

    fn three_rounds_with_a_failure() -> Samples {
        let mut samples = Samples::default();
        let sample = |value| vec![(Metric::Milliseconds, value)];
        for (java, oxkeeper) in [(10.0, Ok(20.0)), (20.0, Err("exited")), (40.0, Ok(40.0))] {
            samples.record("kill", "java", Ok(sample(java)));
            samples.record("kill", "oxkeeper", oxkeeper.map(sample).map_err(io::Error::other));
        }
        samples
    }

    #[test]
    fn ratios_compare_the_same_round_and_skip_failures() {
        assert_eq!(three_rounds_with_a_failure().ratios("oxkeeper", "java", "ms"), [2.0, 1.0]);
    }

    #[test]
    fn summary_table_shows_count_median_and_range() {
        let table = three_rounds_with_a_failure().summary_table("event", &[Metric::Milliseconds]);
        assert!(table.ends_with("| kill | oxkeeper | 2 | 30 (20 to 40) |"), "{table}");
    }
}
