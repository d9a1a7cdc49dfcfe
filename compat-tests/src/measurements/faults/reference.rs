//! The references, and their checked-in values in `compat-tests/fault-references`.
//!
//! A file has one line for each run: the scenario, its fingerprint, and the values that are not
//! zero. Its name has the version, so the values of an older release are never used.

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::PathBuf;

use super::sample::{Key, Sample};
use super::scenarios::Scenario;
use crate::servers::subject::Subject;
use crate::support::paths::workspace;
use crate::support::released::PREVIOUS_VERSION;

const HEADER: &str = "# Written by `cargo xtask faults --record`. Each line is one run.\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    ZooKeeper,
    Previous,
}

impl Reference {
    pub const ALL: [Reference; 2] = [Reference::ZooKeeper, Reference::Previous];

    pub fn file(self) -> PathBuf {
        workspace().join(format!("compat-tests/fault-references/{self}.txt"))
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reference::ZooKeeper => Subject::Java39.fmt(formatter),
            Reference::Previous => write!(formatter, "oxkeeper-{PREVIOUS_VERSION}"),
        }
    }
}

/// The text of a reference's file.
#[derive(Default)]
pub struct Values(pub String);

impl Values {
    /// A file that cannot be read has no values, so every scenario reports that they are missing.
    pub fn read(reference: Reference) -> Values {
        Values(fs::read_to_string(reference.file()).unwrap_or_default())
    }

    /// # Errors
    /// If the scenario's values are missing, stale or malformed.
    pub fn sample(&self, scenario: &Scenario) -> Result<Sample, &'static str> {
        let mut runs = Vec::new();
        for line in self.0.lines().filter(|line| scenario_of(line) == scenario.name) {
            let mut fields = line.split(' ').skip(1);
            if fields.next() != Some(&scenario.fingerprint()) {
                return Err("stale");
            }

            let run: Option<BTreeMap<Key, u64>> = fields.map(parse_value).collect();
            runs.push(run.ok_or("malformed")?);
        }

        if runs.is_empty() { Err("missing") } else { Ok(Sample { runs }) }
    }

    /// Replaces the runs of one scenario.
    pub fn set(&mut self, scenario: &Scenario, sample: &Sample) {
        let is_kept = |line: &&str| !line.starts_with('#') && scenario_of(line) != scenario.name;
        let mut lines: Vec<String> = self.0.lines().filter(is_kept).map(str::to_owned).collect();
        for run in &sample.runs {
            let mut line = format!("{} {}", scenario.name, scenario.fingerprint());
            for (key, value) in run {
                line += &format!(" {key}={value}");
            }
            lines.push(line);
        }

        lines.sort_by(|one, other| scenario_of(one).cmp(scenario_of(other)));
        self.0 = format!("{HEADER}{}\n", lines.join("\n"));
    }
}

fn scenario_of(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

fn parse_value(field: &str) -> Option<(Key, u64)> {
    let (key, value) = field.split_once('=')?;
    Some((Key::parse(key)?, value.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::faults::measures::Measures;
    use crate::measurements::faults::scenarios;

    fn sample(scenario: &Scenario, runs: &[&str]) -> Sample {
        Sample::new(scenario, &runs.iter().map(|it| Measures::parse(it)).collect::<Vec<_>>())
    }

    #[test]
    fn recording_a_scenario_replaces_its_runs_and_keeps_the_others() {
        let all = scenarios::all();
        let old = sample(&all[0], &["1 LOST 1/4", "", "9 outage all 700\n9 released 2/12 9000"]);
        let new = sample(&all[0], &["1 SUSPENDED 1/30"]);

        let mut values = Values::default();
        values.set(&all[0], &old);
        values.set(&all[1], &old);
        values.set(&all[0], &new);

        assert_eq!(values.sample(&all[0]), Ok(new));
        assert_eq!(values.sample(&all[1]), Ok(old));
    }

    #[test]
    fn missing_stale_and_malformed_values_are_refused() {
        let all = scenarios::all();
        let mut values = Values::default();
        values.set(&all[0], &sample(&all[0], &["1 LOST 1/4"]));
        assert_eq!(values.sample(&all[1]), Err("missing"));

        let mut longer = all[0].clone();
        longer.steps[0].calm_ms += 1;
        assert_eq!(values.sample(&longer), Err("stale"));

        let renamed = Values(values.0.replace("Expiries", "Losses"));
        assert_eq!(renamed.sample(&all[0]), Err("malformed"));
    }

    #[test]
    fn the_checked_in_files_have_current_values_for_all_scenarios() {
        // The previous release's file may not exist yet, just after a release.
        let is_required = |it: &Reference| *it == Reference::ZooKeeper || it.file().exists();
        for reference in Reference::ALL.into_iter().filter(is_required) {
            let values = Values::read(reference);
            for scenario in scenarios::all() {
                assert_eq!(values.sample(&scenario).err(), None, "{reference} {}", scenario.name);
            }
        }
    }
}
