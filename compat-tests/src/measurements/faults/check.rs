//! Makes the runs that the pass rule asks for: the screening, and then the confirmations.

use std::collections::BTreeMap;

use super::comparison::{
    CONFIRMATION_RUNS, Comparison, Samples, Verdict, check_guarantees, screening_runs,
};
use super::known_worse;
use super::reference::{Reference, Values};
use super::results::{self, Results};
use super::sample::Sample;
use super::scenarios::Scenario;

/// One scenario's comparison with one reference.
pub struct Outcome<'a> {
    pub scenario: &'a Scenario,
    pub reference: Reference,
    pub comparison: Comparison,
}

/// A check of one binary.
pub struct Check<'a> {
    ours: &'a Results,
    jobs: usize,
    pub outcomes: Vec<Outcome<'a>>,
    /// Missing and failed runs, violated guarantees, and unusable reference values.
    errors: Vec<String>,
}

impl<'a> Check<'a> {
    pub fn new(ours: &'a Results, jobs: usize) -> Check<'a> {
        Check { ours, jobs, outcomes: Vec::new(), errors: Vec::new() }
    }

    /// Runs each scenario, and compares it with the checked-in values.
    pub fn screen(&mut self, scenarios: &'a [Scenario], references: &[(Reference, Values)]) {
        let series = self.series(self.ours, "screening");
        let mut queue = Vec::new();
        for scenario in scenarios {
            queue.extend((1..=screening_runs(scenario)).map(|number| (&series, scenario, number)));
        }
        results::record(&queue, self.jobs);

        for scenario in scenarios {
            for (reference, values) in references {
                match screening(&series, scenario, *reference, values) {
                    Ok(outcome) => self.outcomes.push(outcome),
                    Err(error) => self.errors.push(error),
                }
            }
        }
    }

    /// Makes new runs of the flagged scenarios, on our binary and on the references that flagged
    /// them.
    pub fn confirm(&mut self, references: &[(Reference, Results)]) {
        // A reference's runs are stored with ours, so that no check of another binary reuses them.
        let ours = self.series(self.ours, "confirmation");
        let mut theirs = BTreeMap::new();
        for (reference, results) in references {
            theirs.insert(*reference, self.series(results, &format!("confirmation-{reference}")));
        }

        // The subjects alternate, so that the machine's load affects them alike.
        let mut queue = Vec::new();
        for outcomes in self.outcomes.chunk_by(|one, next| one.scenario.name == next.scenario.name)
        {
            let scenario = outcomes[0].scenario;
            let flagged = outcomes.iter().filter(|it| it.comparison.verdict() == Verdict::Flagged);
            let mut subjects: Vec<&Results> = flagged.map(|it| &theirs[&it.reference]).collect();
            if subjects.is_empty() {
                continue;
            }

            eprintln!("flagged {}", scenario.name);
            subjects.push(&ours);
            for number in 1..=CONFIRMATION_RUNS {
                queue.extend(subjects.iter().map(|subject| (*subject, scenario, number)));
            }
        }
        results::record(&queue, self.jobs);

        for Outcome { scenario, reference, comparison } in &mut self.outcomes {
            if comparison.verdict() == Verdict::Flagged {
                match confirmation(&ours, &theirs[reference], scenario) {
                    Ok(samples) => comparison.confirmation = Some(samples),
                    Err(error) => self.errors.push(error),
                }
            }
        }
    }

    /// Returns the reasons for which the check fails.
    pub fn failures(&self) -> Vec<String> {
        let mut failures = self.errors.clone();
        failures.dedup();
        for Outcome { scenario, reference, comparison } in &self.outcomes {
            let verdict = comparison.verdict();
            if verdict.is_failure() {
                failures.push(format!("{}: {verdict:?} against {reference}", scenario.name));
            }
        }
        failures
    }

    fn series(&self, subject: &Results, name: &str) -> Results {
        subject.in_directory(self.ours.directory.join(name))
    }
}

fn screening<'a>(
    series: &Results,
    scenario: &'a Scenario,
    reference: Reference,
    values: &Values,
) -> Result<Outcome<'a>, String> {
    let ours = our_sample(series, scenario, screening_runs(scenario))?;
    let recorded = values.sample(scenario).map_err(|problem| {
        format!("{}: the values of {reference} are {problem}; use --record", scenario.name)
    })?;

    let known_worse = match reference {
        Reference::ZooKeeper => known_worse::of_scenario(&scenario.name),
        Reference::Previous => BTreeMap::new(),
    };
    let screening = Samples { ours, reference: recorded };
    let comparison = Comparison { known_worse, screening, confirmation: None };
    Ok(Outcome { scenario, reference, comparison })
}

fn confirmation(ours: &Results, theirs: &Results, scenario: &Scenario) -> Result<Samples, String> {
    Ok(Samples {
        ours: our_sample(ours, scenario, CONFIRMATION_RUNS)?,
        reference: Sample::new(scenario, &theirs.runs(scenario, CONFIRMATION_RUNS)?),
    })
}

fn our_sample(series: &Results, scenario: &Scenario, count: usize) -> Result<Sample, String> {
    let runs = series.runs(scenario, count)?;
    for (number, run) in (1..).zip(&runs) {
        if let Err(violation) = check_guarantees(scenario, run) {
            return Err(format!(
                "{}: {violation}",
                series.run_directory(scenario, number).display()
            ));
        }
    }
    Ok(Sample::new(scenario, &runs))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurements::faults::measures::Measures;
    use crate::measurements::faults::scenarios;
    use crate::servers::subject::TemporaryDirectory;

    const CLEAN: &str = "done";
    const EXPIRY: &str = "1 LOST 1/30\ndone";
    const OVERLAP: &str = "0 acquired 2/4 1\n5 acquired 2/4 1\ndone";

    /// The stored runs of one scenario. The reference's checked-in run is clean.
    #[derive(Clone, Copy)]
    struct Case<'a> {
        scenario: &'a str,
        reference: Reference,
        has_values: bool,
        screening: &'a [&'a str],
        ours: &'a [&'a str],
        theirs: &'a [&'a str],
    }

    const FLAGGED: Case<'_> = Case {
        scenario: "silence-all-2s",
        reference: Reference::Previous,
        has_values: true,
        screening: &[EXPIRY],
        ours: &[CLEAN; 15],
        theirs: &[CLEAN; 15],
    };

    fn failures(case: Case<'_>) -> String {
        let mut scenarios = scenarios::all();
        scenarios.retain(|it| it.name == case.scenario);
        let temporary = TemporaryDirectory::new();
        let results = Results::without_binary(temporary.path.clone());
        let mut check = Check::new(&results, 0);

        let theirs = format!("confirmation-{}", case.reference);
        let stored =
            [("screening", case.screening), ("confirmation", case.ours), (&theirs, case.theirs)];
        for (name, runs) in stored {
            for (number, events) in (1..).zip(runs) {
                check.series(&results, name).store(&scenarios[0], number, events);
            }
        }
        let mut values = Values::default();
        if case.has_values {
            values.set(&scenarios[0], &Sample::new(&scenarios[0], &[Measures::default()]));
        }

        check.screen(&scenarios, &[(case.reference, values)]);
        check.confirm(&[(case.reference, Results::without_binary(temporary.path.clone()))]);
        check.failures().join("\n")
    }

    #[track_caller]
    fn assert_fails(case: Case<'_>, reason: &str) {
        let failures = failures(case);
        assert!(failures.contains(reason), "{failures}");
    }

    fn clean_except_last(events: &str) -> [&str; 15] {
        let mut runs = [CLEAN; 15];
        runs[14] = events;
        runs
    }

    #[test]
    fn only_a_flagged_scenario_needs_new_runs_and_they_decide() {
        assert_eq!(failures(Case { screening: &[CLEAN], ours: &[], theirs: &[], ..FLAGGED }), "");
        assert_eq!(failures(FLAGGED), "");
        assert_eq!(failures(Case { ours: &[EXPIRY; 15], theirs: &[EXPIRY; 15], ..FLAGGED }), "");
        assert_fails(Case { ours: &[EXPIRY; 15], ..FLAGGED }, "Worse against oxkeeper-");
    }

    #[test]
    fn a_missing_run_or_missing_values_fail() {
        assert_fails(Case { screening: &[], ..FLAGGED }, "1: not run");
        assert_fails(Case { ours: &[CLEAN; 14], ..FLAGGED }, "15: not run");
        assert_fails(Case { theirs: &[CLEAN; 14], ..FLAGGED }, "15: not run");
        assert_fails(Case { screening: &[CLEAN], has_values: false, ..FLAGGED }, "are missing");

        let idle = Case { scenario: "idle-silence-all-3s", screening: &[CLEAN; 2], ..FLAGGED };
        assert_fails(idle, "3: not run");
    }

    #[test]
    fn one_crash_or_overlap_fails_in_any_of_our_runs() {
        for (events, reason) in [("failed", "the run failed"), (OVERLAP, "two holders")] {
            assert_fails(Case { screening: &[events], ..FLAGGED }, reason);
            assert_fails(Case { ours: &clean_except_last(events), ..FLAGGED }, reason);
        }
        assert_fails(Case { theirs: &clean_except_last("failed"), ..FLAGGED }, "the run failed");
        assert_eq!(failures(Case { theirs: &clean_except_last(OVERLAP), ..FLAGGED }), "");
    }

    #[test]
    fn the_list_excuses_no_difference_from_the_previous_release() {
        let runs = ["1 SUSPENDED 1/4\ndone"; 15];
        let listed =
            Case { scenario: "idle-silence-all-3s", screening: &runs, ours: &runs, ..FLAGGED };
        assert_fails(listed, "Worse against oxkeeper-");
        assert_eq!(failures(Case { reference: Reference::ZooKeeper, ..listed }), "");
    }
}
