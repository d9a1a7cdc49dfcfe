//! Writes the results as Markdown: real programs, careless neighbours, and what is expected.

use super::bystanders::BYSTANDERS;
use super::stage::Act;
use crate::compare::MEGABYTE;
use crate::report::number;
use std::fmt::Write;
use std::time::Duration;

/// Names of the subjects that expectations speak of.
const JAVA: &str = "java";
const OURS: &str = "oxkeeper";
const BARE: &str = "echo";
/// Acts whose CPU time is given for one question.
const REPEATED: [&str; 2] = ["wchs", "top"];
/// Acts that consist of transactions of the largest size, which are not divided.
const LARGEST: [&str; 3] = ["large-writes", "multis", "close"];

/// An act of one subject.
pub struct Measured {
    pub subject: String,
    pub members: usize,
    pub act: Act,
}

/// All that a run has measured.
#[derive(Default)]
pub struct Results {
    /// Names of the compared servers, without the echo server.
    pub subjects: Vec<String>,
    pub measured: Vec<Measured>,
    /// What was cut off or has failed, and where.
    pub notes: Vec<(usize, String)>,
}

/// Writes a number with commas between its thousands.
pub fn grouped(count: usize) -> String {
    match count {
        0..1000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1000), count % 1000),
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

impl Act {
    fn cpu_us_each(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.operations.max(1) as f64
    }

    fn cpu_ms(&self) -> f64 {
        if REPEATED.contains(&self.key) { self.cpu_us_each() / 1e3 } else { millis(self.cpu) }
    }

    fn added_mb(&self) -> f64 {
        self.added_bytes as f64 / MEGABYTE
    }
}

/// A column, and its figure if the act has one.
type Column = (&'static str, fn(&Act) -> Option<String>);

const ADDED: Column = ("memory added, MB", |act| Some(format!("{:.0}", act.added_mb())));
const OF_PROGRAMS: &[Column] = &[
    ("CPU for an operation, us", |act| Some(number(act.cpu_us_each()))),
    ("most memory, MB", |act| Some(format!("{:.0}", act.peak_bytes as f64 / MEGABYTE))),
];
const OF_NEIGHBOURS: &[Column] = &[
    ("CPU, ms", |act| {
        let digits = if REPEATED.contains(&act.key) { 1 } else { 0 };
        Some(format!("{:.digits$}", act.cpu_ms()))
    }),
    ADDED,
    ("longest wait, ms", |act| Some(format!("{:.0}", millis(act.noticed?.longest_wait)))),
    ("dropped", |act| Some(act.noticed?.dropped.to_string())),
    ("longest hold, ms", |act| Some(format!("{:.1}", millis(act.longest_hold?)))),
    ("elections", |act| Some(act.elections?.to_string())),
];

impl Results {
    /// Returns the act of the first subject whose name begins so.
    fn act(&self, subject: &str, members: usize, key: &str) -> Option<&Act> {
        let is_it = |each: &&Measured| {
            each.subject.starts_with(subject) && (each.members, each.act.key) == (members, key)
        };
        self.measured.iter().find(is_it).map(|each| &each.act)
    }

    fn whole(&self, subject: &str, members: usize, key: &str) -> Option<&Act> {
        self.act(subject, members, key).filter(|act| !act.is_incomplete)
    }

    /// Divides our CPU time for an operation by that of another subject.
    fn cpu_ratio(&self, to: &str, members: usize, key: &str) -> Option<f64> {
        let (ours, other) = (self.whole(OURS, members, key)?, self.whole(to, members, key)?);
        (!other.cpu.is_zero()).then(|| ours.cpu_us_each() / other.cpu_us_each())
    }

    /// Renders the tables of so many members.
    pub fn text(&self, members: usize) -> String {
        let servers = if members == 1 { "one server" } else { "three servers" };
        let columns = &OF_NEIGHBOURS[..OF_NEIGHBOURS.len() - usize::from(members == 1)];
        let mut text =
            format!("### Shapes on {servers}\n\nCells have {}.\n", self.subjects.join(" / "));
        text += &self.table(members, false, OF_PROGRAMS);
        text += &self.table(members, true, columns);
        let notes = self.notes.iter().filter(|(of, _)| *of == members);
        let mut lines: Vec<String> = notes.map(|(_, note)| format!("- {note}\n")).collect();
        if let Some(bare) = self.whole(BARE, members, "herd") {
            let cpu = millis(bare.cpu);
            lines.insert(0, format!("- The echo server needs {cpu:.0} ms of CPU for the herd.\n"));
        }
        if lines.is_empty() { text } else { text + "\n" + &lines.concat() }
    }

    fn table(&self, members: usize, is_careless: bool, columns: &[Column]) -> String {
        // The subject that has got furthest gives the order.
        let mut all: Vec<_> = self.measured.iter().filter(|each| each.members == members).collect();
        let counted = all.clone();
        all.sort_by_key(|each| {
            counted.iter().filter(|other| other.subject != each.subject).count()
        });
        let mut rows: Vec<&Act> = Vec::new();
        for each in all {
            if each.act.noticed.is_some() == is_careless
                && each.subject != BARE
                && rows.iter().all(|row| row.key != each.act.key)
            {
                rows.push(&each.act);
            }
        }
        if rows.is_empty() {
            return String::new();
        }
        let mut head = vec![if is_careless { "neighbour" } else { "program" }];
        head.extend(columns.iter().map(|(title, _)| title));
        head.extend((!is_careless).then_some("ratio of CPU"));
        let mut text = format!("\n| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));
        for row in rows {
            let mut cells = vec![row.title.clone()];
            for (place, (_, figure)) in columns.iter().enumerate() {
                let of = |subject: &String| {
                    let act = self.act(subject, members, row.key)?;
                    let mark = if act.is_incomplete && place == 0 { " (cut off)" } else { "" };
                    Some(figure(act)? + mark)
                };
                let figures = self.subjects.iter().map(|each| of(each).unwrap_or("-".into()));
                cells.push(figures.collect::<Vec<_>>().join(" / "));
            }
            if !is_careless {
                cells.push(self.cpu_ratio(JAVA, members, row.key).map_or("-".into(), number));
            }
            let _ = writeln!(text, "| {} |", cells.join(" | "));
        }
        text
    }

    /// Renders what is expected of our server at the full scale, beside what it did.
    pub fn verdicts(&self, members: usize) -> String {
        let mut text = format!(
            "| expected of Oxkeeper on {members} | at most | measured | verdict |\n\
             |---|---|---|---|\n"
        );
        let mut row = |what: &str, most: f64, measured: Option<f64>| {
            let (value, verdict) = match measured {
                Some(value) if value <= most => (number(value), "met"),
                Some(value) => (number(value), "**falls short**"),
                None => ("-".to_string(), "not measured"),
            };
            let _ = writeln!(text, "| {what} | {most} | {value} | {verdict} |");
        };
        let ours = |key| self.whole(OURS, members, key);
        row("memory added by the herd, MB", 32.0, ours("herd").map(Act::added_mb));
        row(
            "memory added by pairs of delete and list, MB",
            128.0,
            ours("pairs").map(Act::added_mb),
        );
        for key in REPEATED {
            row(&format!("CPU time of `{key}`, ms"), 5.0, ours(key).map(Act::cpu_ms));
        }
        let noticed = ours("long-reads").and_then(|act| act.noticed);
        let what = format!("bystanders dropped beside long reads, of {BYSTANDERS}");
        row(&what, 0.0, noticed.map(|noticed| noticed.dropped as f64));
        let holds = self.measured.iter().filter(|each| {
            (each.subject.as_str(), each.members) == (OURS, members)
                && each.act.noticed.is_some()
                && !LARGEST.contains(&each.act.key)
        });
        let holds: Option<Vec<Duration>> = holds.map(|each| each.act.longest_hold).collect();
        let longest = holds.into_iter().flatten().max();
        row(
            "longest hold, but for transactions of the largest size, ms",
            20.0,
            longest.map(millis),
        );
        for key in ["lock", "queue-put", "queue-take", "clickhouse", "helix", "dubbo"] {
            row(
                &format!("CPU time of {key}, Java's is 1"),
                0.25,
                self.cpu_ratio(JAVA, members, key),
            );
        }
        if members == 1 {
            let what = "CPU time of the herd, the echo server's is 1";
            row(what, 1.3, self.cpu_ratio(BARE, members, "herd"));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shapes::bystanders::Noticed;

    #[test]
    fn thousands_are_grouped() {
        assert_eq!([999, 1000, 1_500_007].map(grouped), ["999", "1,000", "1,500,007"]);
    }

    #[test]
    fn subjects_share_a_row_and_an_act_that_was_cut_off_meets_nothing() {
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
            (OURS, act("lock", 4000, 80)),
            (OURS, Act { is_incomplete: true, ..careless("pairs", 30) }),
            (OURS, careless("close", 90)),
            (OURS, careless("wchs", 1)),
        ];
        let measured =
            |(subject, act): (&str, Act)| Measured { subject: subject.into(), members: 1, act };
        let results = Results {
            subjects: vec!["java-3.9.6".into(), OURS.into()],
            measured: acts.map(measured).into(),
            notes: vec![(1, "of one".into()), (3, "of three".into())],
        };
        let text = results.text(1) + &results.verdicts(1);
        for line in [
            "| lock | 100 / 20.0 | 0 / 0 | 0.20 |",
            "| pairs | - / 40 (cut off) | - / 0 | - / 7 | - / 1 | - / 30.0 |",
            "- of one",
            "| memory added by pairs of delete and list, MB | 128 | - | not measured |",
            "| CPU time of `wchs`, ms | 5 | 4.00 | met |",
            "| longest hold, but for transactions of the largest size, ms | 20 | 30.0 | \
             **falls short** |",
            "| CPU time of lock, Java's is 1 | 0.25 | 0.20 | met |",
        ] {
            assert!(text.lines().any(|each| each == line), "{line}\n{text}");
        }
        assert!(!text.contains("of three"), "{text}");
    }
}
