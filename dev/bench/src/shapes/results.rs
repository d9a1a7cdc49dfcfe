//! Turns measured steps into samples, and lists Oxkeeper's expected results at the full scale.

use super::runner::Step;
use crate::metric::{MEGABYTE, Metric};
use crate::report::{Limit, Sample, Samples};
use std::time::Duration;

/// Steps that consist of transactions of the maximum size, which are not split into slices.
const UNSLICED: [&str; 3] = ["large-writes", "multis", "close"];

/// The results on one server, or on an ensemble.
#[derive(Default)]
pub(super) struct Results {
    /// Each step with the name of its server.
    pub steps: Vec<(String, Step)>,
    /// Describes the timeouts and failures.
    pub notes: Vec<String>,
}

impl Results {
    /// Returns the tables, and the verdicts on Oxkeeper.
    pub(super) fn render(&self) -> (String, String) {
        let mut samples = Samples::default();
        let mut applications = Vec::new();
        let mut noisy_clients = Vec::new();
        let mut notes = self.notes.clone();
        for (server, step) in &self.steps {
            // An incomplete step gets a row of its own, so that no ratio or verdict uses it.
            let suffix = if step.is_incomplete { " (incomplete)" } else { "" };
            let title = format!("{}{suffix}", self.title(step));
            samples.record(&title, server, Ok(sample(step)));
            if server == "echo" {
                let cpu = step.cpu.div_f64(step.operations.max(1) as f64);
                notes.push(format!("{title}: the echo server needs {cpu:.1?} of CPU per request."));
            } else if step.impact.is_some() {
                noisy_clients.push(title);
            } else {
                applications.push(title);
            }
        }
        let mut tables = String::new();
        for (heading, titles) in [("program", applications), ("neighbour", noisy_clients)] {
            if !titles.is_empty() {
                let rows = samples.filter(|title, server| {
                    server != "echo" && titles.iter().any(|other| other == title)
                });
                tables += &format!("{}\n\n", rows.summary_table(heading, &[]));
            }
        }
        tables.extend(notes.iter().map(|note| format!("- {note}\n")));

        let mut verdicts = String::new();
        for (_, step) in self.steps.iter().filter(|(server, _)| server == "oxkeeper") {
            for (metric, limit) in expectations(step) {
                let verdict = samples.of_workload(self.title(step)).verdict(metric, limit);
                verdicts += &format!("- `{}`, {verdict}\n", step.key);
            }
        }
        (tables, verdicts)
    }

    /// Returns the step's title on the first server, so that all servers use the same one.
    fn title<'a>(&'a self, step: &'a Step) -> &'a str {
        &self
            .steps
            .iter()
            .map(|(_, other)| other)
            .find(|other| other.key == step.key)
            .unwrap_or(step)
            .title
    }
}

pub(super) fn sample(step: &Step) -> Sample {
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let mut sample =
        vec![(Metric::ServerCpuUs, millis(step.cpu) * 1e3 / step.operations.max(1) as f64)];
    match step.impact {
        None => {
            let kilobytes = |bytes: u64| bytes as f64 / 1e3 / step.operations.max(1) as f64;
            sample.push((Metric::Megabytes, step.peak_bytes as f64 / MEGABYTE));
            sample.extend(step.device_bytes.map(|it| (Metric::DeviceKilobytes, kilobytes(it))));
        }
        Some(impact) => sample.extend([
            (Metric::ServerCpuMs, millis(step.cpu)),
            (Metric::AddedMegabytes, step.added_bytes as f64 / MEGABYTE),
            (Metric::LongestWaitMs, millis(impact.longest_wait)),
            (Metric::Disconnected, impact.disconnected as f64),
            (Metric::LongestHoldMs, step.longest_hold.map_or(f64::NAN, millis)),
        ]),
    }
    sample.extend(step.elections.map(|count| (Metric::Elections, count as f64)));
    sample
}

fn expectations(step: &Step) -> Vec<(Metric, Limit)> {
    let mut limits = match step.key {
        "herd" => vec![
            (Metric::AddedMegabytes, Limit::Absolute(32.0)),
            (Metric::ServerCpuUs, Limit::TimesEcho(1.3)),
        ],
        "pairs" => vec![(Metric::AddedMegabytes, Limit::Absolute(128.0))],
        "wchs" | "top" => vec![(Metric::ServerCpuUs, Limit::Absolute(5000.0))],
        "long-reads" => vec![(Metric::Disconnected, Limit::Absolute(0.0))],
        _ => Vec::new(),
    };
    if step.impact.is_none() {
        limits.push((Metric::ServerCpuUs, Limit::TimesJava(0.25)));
    } else if !UNSLICED.contains(&step.key) {
        limits.push((Metric::LongestHoldMs, Limit::Absolute(20.0)));
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shapes::bystanders::ClientImpact;

    #[test]
    fn only_complete_steps_can_meet_expectations() {
        let step = |key: &'static str, operations, cpu_ms| Step {
            key,
            title: key.to_string(),
            operations,
            cpu: Duration::from_millis(cpu_ms),
            ..Step::default()
        };
        let noisy = |key, hold_ms| Step {
            impact: Some(ClientImpact { longest_wait: Duration::from_millis(7), disconnected: 1 }),
            longest_hold: Some(Duration::from_millis(hold_ms)),
            ..step(key, 10, 40)
        };
        let steps = [
            ("java-3.9.6", step("lock", 1000, 100)),
            ("oxkeeper", step("lock", 4000, 80)),
            ("oxkeeper", Step { is_incomplete: true, ..noisy("pairs", 30) }),
            ("oxkeeper", noisy("close", 90)),
            ("oxkeeper", noisy("wchs", 30)),
        ];
        let steps = steps.map(|(server, step)| (server.to_owned(), step)).into();
        let (tables, verdicts) = Results { steps, notes: Vec::new() }.render();
        assert!(tables.contains("| pairs (incomplete) | oxkeeper |"), "{tables}");
        for text in [
            "`lock`, met: server CPU us/op 0.2 x java",
            "`pairs`, not measured: memory added",
            "`wchs`, met: server CPU us/op 4,000",
            "`wchs`, **falls short**: longest hold ms 30",
        ] {
            assert!(verdicts.contains(text), "{text}\n{verdicts}");
        }
        assert!(!verdicts.contains("close"), "{verdicts}");
    }
}
