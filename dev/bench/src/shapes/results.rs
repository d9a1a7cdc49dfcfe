//! Turns measured steps into samples, and lists Oxkeeper's expected results at the full scale.

use super::stage::Act;
use crate::compare::MEGABYTE;
use crate::report::{Sample, Samples};
use crate::workload::{Bound, Expectation, Metric};
use std::time::Duration;

/// Steps that consist of transactions of the maximum size, which are not split into slices.
const UNSLICED: [&str; 3] = ["large-writes", "multis", "close"];

/// The results on one server, or on an ensemble.
#[derive(Default)]
pub struct Results {
    /// Each step with the name of its server.
    pub acts: Vec<(String, Act)>,
    /// Describes the timeouts and failures.
    pub notes: Vec<String>,
}

impl Results {
    /// Returns the tables, and the verdicts on Oxkeeper.
    pub fn render(&self) -> (String, String) {
        let mut samples = Samples::default();
        let mut applications = Vec::new();
        let mut neighbours = Vec::new();
        let mut notes = self.notes.clone();
        for (server, act) in &self.acts {
            // An incomplete step gets a row of its own, so that no ratio or verdict uses it.
            let suffix = if act.is_incomplete { " (incomplete)" } else { "" };
            let title = format!("{}{suffix}", self.title(act));
            samples.record(&title, server, Ok(sample(act)));
            if server == "echo" {
                notes.push(format!("The echo server needs {:?} of CPU{suffix}.", act.cpu));
            } else if act.noticed.is_some() {
                neighbours.push(title);
            } else {
                applications.push(title);
            }
        }
        let mut tables = String::new();
        for (heading, titles) in [("program", applications), ("neighbour", neighbours)] {
            if !titles.is_empty() {
                let rows = samples.filter(|title, server| {
                    server != "echo" && titles.iter().any(|other| other == title)
                });
                tables += &format!("{}\n\n", rows.summary_table(heading, &[]));
            }
        }
        tables.extend(notes.iter().map(|note| format!("- {note}\n")));

        let mut verdicts = String::new();
        for (_, act) in self.acts.iter().filter(|(server, _)| server == "oxkeeper") {
            for (metric, bound) in expectations(act) {
                let verdict =
                    samples.of_workload(self.title(act)).verdict(&Expectation { metric, bound });
                verdicts += &format!("- `{}`, {verdict}\n", act.key);
            }
        }
        (tables, verdicts)
    }

    /// Returns the step's title on the first server, so that all servers use the same one.
    fn title<'a>(&'a self, act: &'a Act) -> &'a str {
        &self
            .acts
            .iter()
            .map(|(_, other)| other)
            .find(|other| other.key == act.key)
            .unwrap_or(act)
            .title
    }
}

fn sample(act: &Act) -> Sample {
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let mut sample =
        vec![(Metric::ServerCpuUs, millis(act.cpu) * 1e3 / act.operations.max(1) as f64)];
    match act.noticed {
        None => sample.push((Metric::Megabytes, act.peak_bytes as f64 / MEGABYTE)),
        Some(noticed) => sample.extend([
            (Metric::ServerCpuMs, millis(act.cpu)),
            (Metric::AddedMegabytes, act.added_bytes as f64 / MEGABYTE),
            (Metric::LongestWaitMs, millis(noticed.longest_wait)),
            (Metric::Disconnected, noticed.dropped as f64),
            (Metric::LongestHoldMs, act.longest_hold.map_or(f64::NAN, millis)),
        ]),
    }
    sample.extend(act.elections.map(|count| (Metric::Elections, count as f64)));
    sample
}

fn expectations(act: &Act) -> Vec<(Metric, Bound)> {
    let mut bounds = match act.key {
        "herd" => vec![
            (Metric::AddedMegabytes, Bound::AtMost(32.0)),
            (Metric::ServerCpuUs, Bound::AtMostTimesEcho(1.3)),
        ],
        "pairs" => vec![(Metric::AddedMegabytes, Bound::AtMost(128.0))],
        "wchs" | "top" => vec![(Metric::ServerCpuUs, Bound::AtMost(5000.0))],
        "long-reads" => vec![(Metric::Disconnected, Bound::AtMost(0.0))],
        _ => Vec::new(),
    };
    if act.noticed.is_none() {
        bounds.push((Metric::ServerCpuUs, Bound::AtMostTimesJava(0.25)));
    } else if !UNSLICED.contains(&act.key) {
        bounds.push((Metric::LongestHoldMs, Bound::AtMost(20.0)));
    }
    bounds
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shapes::bystanders::Noticed;

    #[test]
    fn only_complete_steps_can_meet_expectations() {
        let act = |key: &'static str, operations, cpu_ms| Act {
            key,
            title: key.to_string(),
            operations,
            cpu: Duration::from_millis(cpu_ms),
            ..Act::default()
        };
        let careless = |key, hold_ms| Act {
            noticed: Some(Noticed { longest_wait: Duration::from_millis(7), dropped: 1 }),
            longest_hold: Some(Duration::from_millis(hold_ms)),
            ..act(key, 10, 40)
        };
        let acts = [
            ("java-3.9.6", act("lock", 1000, 100)),
            ("oxkeeper", act("lock", 4000, 80)),
            ("oxkeeper", Act { is_incomplete: true, ..careless("pairs", 30) }),
            ("oxkeeper", careless("close", 90)),
            ("oxkeeper", careless("wchs", 30)),
        ];
        let acts = acts.map(|(server, act)| (server.to_owned(), act)).into();
        let (tables, verdicts) = Results { acts, notes: Vec::new() }.render();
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
