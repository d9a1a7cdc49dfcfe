//! Compares the servers in the samples of one workload, and checks Oxkeeper's expected results.

use super::markdown::row;
use super::samples::with_range;
use super::{Samples, median, number, table};
use crate::workload::{Bound, Expectation, Metric, Workload};

const OXKEEPER: &str = "oxkeeper";
const ECHO: &str = "echo";
/// The server name of Oxkeeper's plaintext port in a TLS benchmark.
pub const PLAINTEXT: &str = "oxkeeper without TLS";
/// The server name of the baseline's second measurement in a round, which shows the noise.
pub const REPEATED_BASELINE: &str = "A/A";
/// Ratios closer to 1 than this are noise.
const NOISE: f64 = 0.10;
/// Results are unreliable if other processes used more of the machine.
const MAX_OTHER_CPU_PERCENT: f64 = 10.0;

impl Samples {
    fn java(&self) -> &str {
        self.servers().into_iter().find(|name| name.starts_with("java")).unwrap_or("java")
    }

    /// Says whether Oxkeeper meets an expectation, with the measured value.
    pub fn verdict(&self, expectation: &Expectation) -> String {
        let metric = expectation.metric.title();
        if self.has_failed(OXKEEPER) {
            return format!("**falls short**: {metric}, a measurement failed");
        }
        let value = |server| median(&self.values(server, metric));
        let (baseline, limit, is_minimum) = match expectation.bound {
            Bound::AtLeastTimesJava(times) => (Some(self.java()), times, true),
            Bound::AtMostTimesJava(times) => (Some(self.java()), times, false),
            Bound::AtLeastTimesEcho(times) => (Some(ECHO), times, true),
            Bound::AtMostTimesEcho(times) => (Some(ECHO), times, false),
            Bound::AtLeastTimesPlaintext(times) => (Some(PLAINTEXT), times, true),
            Bound::AtMost(limit) => (None, limit, false),
            Bound::AtMostOnEchoScale { limit, echo } => (None, limit * value(ECHO) / echo, false),
        };
        let (actual, unit) = match baseline {
            Some(name) => (median(&self.ratios(OXKEEPER, name, metric)), format!(" x {name}")),
            None => (value(OXKEEPER), String::new()),
        };
        if !actual.is_finite() || !limit.is_finite() {
            return format!("not measured: {metric}");
        }
        let (is_met, operator) =
            if is_minimum { (actual >= limit, ">=") } else { (actual <= limit, "<=") };
        let verdict = if is_met { "met" } else { "**falls short**" };
        format!(
            "{verdict}: {metric} {}{unit}, expected {operator} {}",
            precise(actual),
            precise(limit)
        )
    }

    /// Renders the table of the servers, followed by ratios, failures and verdicts.
    pub fn section(&self, workload: &Workload) -> String {
        let metric = workload.main_metric.title();
        let servers = self.servers();
        let baseline = match servers.first() {
            Some(first) if !servers.contains(&self.java()) => first,
            _ => self.java(),
        };
        let mut pairs: Vec<_> = servers.iter().map(|server| (*server, baseline)).collect();
        pairs.extend([(OXKEEPER, ECHO), (OXKEEPER, PLAINTEXT)]);
        let mut notes = Vec::new();
        for (server, baseline) in pairs {
            let ratios = self.ratios(server, baseline, metric);
            if server != baseline && !ratios.is_empty() {
                notes.push(format!("{metric}, {server} to {baseline}: {}", ratio_text(&ratios)));
            }
        }
        notes.extend(self.failures());
        if self.is_disturbed() {
            notes.push("**Disturbed** by other processes: the figures are unreliable".into());
        }
        notes.extend(workload.expectations.iter().map(|expectation| self.verdict(expectation)));
        notes.extend(self.conditions.iter().cloned());
        let table = self.summary_table("workload", &[workload.main_metric]);
        format!("### {}\n\n{table}\n\n- {}", workload.title, notes.join("\n- "))
    }

    fn is_disturbed(&self) -> bool {
        let percentages = |server| self.values(server, Metric::OthersCpuPercent.title());
        median(&self.servers().into_iter().flat_map(percentages).collect::<Vec<_>>())
            > MAX_OTHER_CPU_PERCENT
    }

    /// Renders a row for [`brief_header`]. `ceiling` is the server that shows the machine's limit.
    pub fn brief_row(&self, workload: &Workload, ceiling: &str) -> String {
        let metric = workload.main_metric.title();
        let value = |server| {
            if self.has_failed(server) {
                "failed".to_owned()
            } else {
                number(median(&self.values(server, metric)))
            }
        };
        let ratio = |baseline| precise(median(&self.ratios(OXKEEPER, baseline, metric)));
        let note = if self.is_disturbed() { " (disturbed)" } else { "" };
        let cells = [value(self.java()), value(OXKEEPER), ratio(self.java()), ratio(ceiling)];
        row(&format!("`{}`, {metric}{note}", workload.key), &cells)
    }
}

/// Renders the header of a table with one row for each workload.
pub fn brief_header(ceiling: &str) -> String {
    table("workload", &["Java", "Oxkeeper", "ratio", &format!("ratio to {ceiling}")], [])
}

/// As [`number`], with a third decimal for small ratios.
fn precise(value: f64) -> String {
    if value > 0.0 && value < 0.2 { format!("{value:.3}") } else { number(value) }
}

fn ratio_text(ratios: &[f64]) -> String {
    let is_noise = (median(ratios) - 1.0).abs() < NOISE;
    with_range(ratios, precise) + if is_noise { ", no difference" } else { "" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::{OVER_TLS, WORKLOADS};

    /// Returns one round on Java, Oxkeeper, the echo server and the plaintext port.
    fn samples(metric: Metric, values: &[f64]) -> Samples {
        let mut samples = Samples::default();
        for (server, value) in ["java-3.8.0", OXKEEPER, ECHO, PLAINTEXT].iter().zip(values) {
            samples.record("get", server, Ok(vec![(metric, *value)]));
        }
        samples
    }

    #[test]
    fn verdicts_compare_samples_with_each_kind_of_bound() {
        let metric = Metric::P50Us;
        for (bound, is_met) in [
            (Bound::AtLeastTimesJava(2.2), true),
            (Bound::AtLeastTimesJava(3.1), false),
            (Bound::AtMostTimesJava(3.1), true),
            (Bound::AtLeastTimesEcho(0.8), true),
            (Bound::AtMostTimesEcho(0.8), false),
            (Bound::AtMost(29.0), false),
            // The echo server takes half of the reference's 70 us, so the limit is halved too.
            (Bound::AtMostOnEchoScale { limit: 62.0, echo: 70.0 }, true),
            (Bound::AtMostOnEchoScale { limit: 58.0, echo: 70.0 }, false),
        ] {
            let verdict =
                samples(metric, &[10.0, 30.0, 35.0]).verdict(&Expectation { metric, bound });
            assert!(verdict.starts_with(if is_met { "met" } else { "**falls" }), "{verdict}");
        }
    }

    #[test]
    fn missing_and_failed_samples_never_meet_expectations() {
        let expectation = Expectation { metric: Metric::PerSecond, bound: Bound::AtMost(9.0) };
        assert!(Samples::default().verdict(&expectation).starts_with("not measured"));
        let mut samples = samples(Metric::PerSecond, &[1.0, 1.0]);
        samples.record("get", OXKEEPER, Err(std::io::Error::other("exited")));
        assert!(samples.verdict(&expectation).starts_with("**falls short**"));
    }

    #[test]
    fn a_busy_machine_is_reported() {
        for (percent, is_disturbed) in [(9.0, false), (30.0, true)] {
            let text = samples(Metric::OthersCpuPercent, &[percent; 3]).section(&WORKLOADS[0]);
            assert_eq!(text.contains("**Disturbed**"), is_disturbed);
        }
    }

    #[test]
    fn brief_row_shows_units_ratios_and_failures() {
        let mut samples = samples(Metric::PerSecond, &[5e4, 2e5, 25e4]);
        assert_eq!(
            samples.brief_row(&WORKLOADS[0], ECHO),
            "| `get-16x16`, ops/s | 50,000 | 200,000 | 4 | 0.8 |"
        );
        samples.record("get", OXKEEPER, Err(std::io::Error::other("exited")));
        assert!(samples.brief_row(&WORKLOADS[0], ECHO).contains("| 50,000 | failed |"));
    }

    #[test]
    fn ratios_within_ten_percent_are_reported_as_noise() {
        assert!(ratio_text(&[0.9, 1.09, 1.2]).ends_with("no difference"));
        assert!(!ratio_text(&[0.8, 0.89, 1.2]).ends_with("no difference"));
    }

    #[test]
    fn tls_throughput_is_compared_with_the_plaintext_port() {
        for (rate, expected) in [(75.0, "met: ops/s 0.75 x"), (50.0, "short**: ops/s 0.5 x")] {
            let text = samples(Metric::PerSecond, &[5.0, rate, 1.0, 100.0]).section(&OVER_TLS[0]);
            assert!(text.contains(expected) && text.contains("expected >= 10"), "{text}");
        }
    }
}
