//! The raw results of a run, as lines of tab-separated fields: `conditions TEXT`, `failure TEXT`
//! and `sample WORKLOAD SERVER METRIC=VALUE...`.

use crate::compare::Sample;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;

/// Writes the results of one part, and shows them as progress.
pub struct Recorder(File);

impl Recorder {
    pub fn create(path: &Path, conditions: &str) -> io::Result<Self> {
        let mut file = File::create(path)?;
        writeln!(file, "conditions\t{conditions}")?;
        Ok(Self(file))
    }

    pub fn record(
        &mut self,
        workload: &str,
        server: &str,
        sample: io::Result<Sample>,
    ) -> io::Result<()> {
        match sample {
            Ok(sample) => {
                let values: Vec<String> = sample
                    .iter()
                    .map(|(metric, value)| format!("{}={value:.3}", metric.title()))
                    .collect();
                self.line(&format!("sample\t{workload}\t{server}\t{}", values.join("\t")))
            }
            Err(error) => self.fail(&format!("{workload} on {server}"), &error),
        }
    }

    pub fn fail(&mut self, what: &str, error: &io::Error) -> io::Result<()> {
        let error = error.to_string().replace(char::is_control, " ");
        self.line(&format!("failure\t{what} failed: {error}"))
    }

    fn line(&mut self, line: &str) -> io::Result<()> {
        eprintln!("{line}");
        writeln!(self.0, "{line}")
    }
}

/// One sample.
pub struct Row {
    pub workload: String,
    pub server: String,
    /// By the titles of the metrics.
    pub values: Vec<(String, f64)>,
}

impl Row {
    pub fn value(&self, metric: &str) -> Option<f64> {
        self.values.iter().find(|(title, _)| title == metric).map(|(_, value)| *value)
    }
}

/// The results of all parts.
#[derive(Default)]
pub struct Samples {
    /// One entry for each part. They are equal unless a part was measured separately.
    pub conditions: Vec<String>,
    pub failures: Vec<String>,
    pub rows: Vec<Row>,
}

impl Samples {
    /// Adds what a [`Recorder`] has written.
    pub fn add(&mut self, text: &str) -> Result<(), String> {
        text.lines().try_for_each(|line| self.add_line(line).ok_or(format!("invalid line: {line}")))
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        let value = |field: &&str| {
            let (metric, value) = field.split_once('=')?;
            Some((metric.to_owned(), value.parse().ok()?))
        };
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["conditions", text] => self.conditions.push(text.into()),
            ["failure", text] => self.failures.push(text.into()),
            ["sample", workload, server, ref values @ ..] => self.rows.push(Row {
                workload: workload.into(),
                server: server.into(),
                values: values.iter().map(value).collect::<Option<_>>()?,
            }),
            _ => return None,
        }
        Some(())
    }
}
