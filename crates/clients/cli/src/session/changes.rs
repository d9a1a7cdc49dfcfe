//! Records the writes of a command, so that an interrupted one can say what it has done.

use crate::formats::failure::CallError;

/// The results of a command's writes.
#[derive(Default)]
pub(crate) struct Changes {
    /// The writes that succeeded.
    done: Tally,
    /// The writes that got no reply, and that the server may have executed.
    unknown: Tally,
    /// Replaces the tallies, for a command that counts its pipelined writes itself.
    pub own_summary: Option<String>,
}

#[derive(Default)]
struct Tally {
    count: u64,
    /// The operation and target of the latest write, in backquotes.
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
    /// Records the result of a write. `target` is a path, a session or an address, or empty. A
    /// write that has definitely failed is not recorded, because it has changed nothing.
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
