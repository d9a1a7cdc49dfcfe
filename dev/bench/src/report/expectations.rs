//! Checks the samples of one workload against Oxkeeper's expected results.

use super::{Samples, median, number};
use crate::metric::Metric;

const OXKEEPER: &str = "oxkeeper";
const ECHO: &str = "echo";

/// An upper limit for a result of Oxkeeper.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    Absolute(f64),
    TimesJava(f64),
    TimesEcho(f64),
}

impl Samples {
    fn java(&self) -> &str {
        self.servers().into_iter().find(|name| name.starts_with("java")).unwrap_or("java")
    }

    /// Says whether Oxkeeper stays within a limit, with the measured value.
    pub fn verdict(&self, metric: Metric, limit: Limit) -> String {
        let metric = metric.title();
        let (baseline, limit) = match limit {
            Limit::Absolute(limit) => (None, limit),
            Limit::TimesJava(times) => (Some(self.java()), times),
            Limit::TimesEcho(times) => (Some(ECHO), times),
        };
        if self.has_failed(OXKEEPER) {
            return format!("**falls short**: {metric}, a measurement failed");
        }

        let (actual, unit) = match baseline {
            Some(name) => (median(&self.ratios(OXKEEPER, name, metric)), format!(" x {name}")),
            None => (median(&self.values(OXKEEPER, metric)), String::new()),
        };
        if !actual.is_finite() {
            return format!("not measured: {metric}");
        }

        let verdict = if actual <= limit { "met" } else { "**falls short**" };
        format!("{verdict}: {metric} {}{unit}, expected <= {}", precise(actual), precise(limit))
    }
}

/// As [`number`], with a third decimal for small ratios.
fn precise(value: f64) -> String {
    if value > 0.0 && value < 0.2 { format!("{value:.3}") } else { number(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one round on Java, Oxkeeper and the echo server.
    fn samples(metric: Metric, values: &[f64]) -> Samples {
        let mut samples = Samples::default();
        for (server, value) in ["java-3.8.0", OXKEEPER, ECHO].iter().zip(values) {
            samples.record("get", server, Ok(vec![(metric, *value)]));
        }
        samples
    }

    #[test]
    fn verdicts_compare_samples_with_each_kind_of_limit() {
        let metric = Metric::P50Us;
        for (limit, is_met) in [
            (Limit::TimesJava(3.1), true),
            (Limit::TimesJava(2.2), false),
            (Limit::TimesEcho(0.9), true),
            (Limit::TimesEcho(0.8), false),
            (Limit::Absolute(30.0), true),
            (Limit::Absolute(29.0), false),
        ] {
            let verdict = samples(metric, &[10.0, 30.0, 35.0]).verdict(metric, limit);
            assert!(verdict.starts_with(if is_met { "met" } else { "**falls" }), "{verdict}");
        }
    }

    #[test]
    fn missing_and_failed_samples_never_meet_expectations() {
        let metric = Metric::PerSecond;
        let limit = Limit::Absolute(9.0);
        assert!(Samples::default().verdict(metric, limit).starts_with("not measured"));
        let mut samples = samples(metric, &[1.0, 1.0]);
        samples.record("get", OXKEEPER, Err(std::io::Error::other("exited")));
        assert!(samples.verdict(metric, limit).starts_with("**falls short**"));
    }
}
