//! Records the writes of a command, so that an interrupted one can say what it has done.

use crate::failure::CallError;

/// The results of a command's writes.
#[derive(Default)]
pub(crate) struct Changes {
    done: Tally,
    unknown: Tally,
    /// Replaces the tallies, for a command that counts its pipelined writes itself.
    pub own_summary: Option<String>,
}

#[derive(Default)]
struct Tally {
    count: u64,
    last: String,
}

impl Tally {
    fn text(&self) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some(self.last.clone()),
            count => Some(format!("{count} writes, ending with {}", self.last)),
        }
    }
}

impl Changes {
    /// Notes the result of an operation on a path or another target, which may be empty.
    pub(crate) fn note(&mut self, operation: &str, target: &str, error: Option<&CallError>) {
        let tally = match error {
            None => &mut self.done,
            Some(error) if error.is_result_unknown() => &mut self.unknown,
            Some(_) => return,
        };
        tally.count += 1;
        tally.last = format!("`{}`", format!("{operation} {target}").trim_end());
    }

    /// Says what was done and what is unknown.
    pub(crate) fn summary(self) -> String {
        if let Some(summary) = self.own_summary {
            return summary;
        }

        let done = self.done.text().map(|done| format!("Done: {done}"));
        let unknown = self.unknown.text().map(|unknown| {
            format!("Result unknown: {unknown} got no reply, and may still take effect")
        });
        let sentences: Vec<String> = done.into_iter().chain(unknown).collect();
        if sentences.is_empty() { "Nothing was changed".to_owned() } else { sentences.join(". ") }
    }
}
