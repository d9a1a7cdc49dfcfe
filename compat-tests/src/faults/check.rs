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
