//! Tracks the result of each znode in an import, and prints the summary as text or JSON. After a
//! failure it separates failed requests from those whose outcome is unknown.

use crate::commands::Context;
use crate::commands::sequences::LaggingCounter;
use crate::commands::writes::Tally;
use crate::formats::export::Node;
use crate::formats::failure::{CANCELLED, CallError, Failure};
use serde_json::{Value, json};

/// The number of znodes that text output lists. JSON lists all.
pub(super) const MAX_LISTED_ZNODES: usize = 20;

/// Formats the part of a summary that counts changed ACLs, if there are any.
pub(super) fn acls_text(verb: &str, count: u64) -> String {
    if count == 0 { String::new() } else { format!(", {verb} {count} ACLs") }
}

/// The results of the znodes that an import has reached, which are the first ones of its file.
pub(super) struct Report<'a> {
    root: &'a str,
    /// The znodes to import, without the ephemeral ones.
    total: u64,
    ephemerals: u64,
    pub created: u64,
    pub replaced: u64,
    /// How many of the replaced znodes have got another ACL.
    pub changed_acls: u64,
    kept: u64,
    failed: Vec<FailedRequest>,
    /// What `--delete` has done.
    pub deletion: Option<Tally>,
}

struct FailedRequest {
    path: String,
    operation: &'static str,
    /// Whether it got no reply, so that the server may have executed it.
    is_unknown: bool,
    /// The other part of the znode, if that was replaced. The znode then counts as replaced.
    replaced_part: Option<&'static str>,
    failure: Failure,
}

impl<'a> Report<'a> {
    pub(super) fn new(root: &'a str, total: u64, ephemerals: u64) -> Self {
        Self {
            root,
            total,
            ephemerals,
            created: 0,
            replaced: 0,
            changed_acls: 0,
            kept: 0,
            failed: Vec::new(),
            deletion: None,
        }
    }

    /// Counts an existing znode that the import leaves unchanged.
    pub(super) fn keep(&mut self, path: &str) {
        // The root always exists, so it is not counted at all.
        if path == "/" { self.total -= 1 } else { self.kept += 1 }
    }

    pub(super) fn fail(
        &mut self,
        path: &str,
        node: &Node,
        operation: &'static str,
        error: CallError,
        replaced_part: Option<&'static str>,
    ) {
        // A request that a signal cancelled has changed nothing, so its znode counts as not
        // attempted. It is a failure if the other part of the znode was replaced.
        if error.is(CANCELLED) && replaced_part.is_none() {
            return;
        }

        let is_unknown = error.is_result_unknown();
        let bytes = node.data.as_ref().map_or(0, Vec::len);
        let failure = Failure::from(error).with_size_hint(bytes);
        self.failed.push(FailedRequest {
            path: path.to_owned(),
            operation,
            is_unknown,
            replaced_part,
            failure,
        });
    }

    /// Returns the first failure.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.failed.first().map(|failed| &failed.failure)
    }

    /// Prints the summary of a complete import.
    pub(super) fn print(&self, context: &Context<'_>, lagging: &[LaggingCounter]) {
        context.session.summarize_changes(self.summary_text());
        let mut summary = self.summary_json();
        summary["sequencesBehind"] = lagging.iter().map(|lagging| lagging.path.as_str()).collect();
        context.print_result(|| self.summary_text(), || summary);
    }

    /// Prints what a failed import has done, and returns the failure with the way to continue.
    pub(super) fn print_incomplete(&self, context: &Context<'_>, mut failure: Failure) -> Failure {
        let unwritten = self.failed.iter().filter(|failed| failed.replaced_part.is_none()).count();
        let reached = self.created + self.replaced + self.kept + unwritten as u64;
        let total = self.total;
        let not_attempted = total - reached;
        let unknown = self.failed.iter().filter(|failed| failed.is_unknown).count();

        let text = || {
            let mut lines: Vec<String> =
                self.failed.iter().take(MAX_LISTED_ZNODES).map(FailedRequest::line).collect();
            if self.failed.len() > MAX_LISTED_ZNODES {
                lines.push(format!("and {} more", self.failed.len() - MAX_LISTED_ZNODES));
            }
            lines.push(self.summary_text());
            lines.push(format!(
                "Of {total} znodes, {} failed, {unknown} have an unknown result, and the last \
                 {not_attempted} were not attempted. Sequence counters are not restored yet",
                self.failed.len() - unknown
            ));
            lines.join("\n")
        };
        context.print_result(text, || {
            let mut summary = self.summary_json();
            summary["incomplete"] = true.into();
            summary["notAttempted"] = not_attempted.into();
            for (key, is_unknown) in [("failed", false), ("unknown", true)] {
                let listed = self.failed.iter().filter(|failed| failed.is_unknown == is_unknown);
                summary[key] = listed.map(FailedRequest::value).collect();
            }
            summary
        });

        let state = format!(
            "The import is incomplete: {} of {total} znodes were created and {} replaced{}",
            self.created,
            self.replaced,
            self.deletion_text()
        );
        context.session.summarize_changes(format!("{state}. Run it again to continue"));
        if let Failure::Refused { message, .. } = &mut failure {
            *message += &format!("\n{state}. Fix the cause, and run it again to continue");
        }
        failure
    }

    fn summary_text(&self) -> String {
        let Self { root, created, replaced, ephemerals, kept, .. } = self;
        let kept = if *kept > 0 { format!(", kept {kept} existing ones") } else { String::new() };
        format!(
            "Imported {created} znodes into {root}, replaced {replaced}{}, skipped {ephemerals} \
             ephemeral znodes{kept}{}",
            acls_text("changed", self.changed_acls),
            self.deletion_text()
        )
    }

    fn deletion_text(&self) -> String {
        self.deletion.map_or(String::new(), |tally| format!(". {}", tally.text("Deleted")))
    }

    fn summary_json(&self) -> Value {
        let Self { root, created, replaced, ephemerals, kept, .. } = self;
        let mut summary =
            json!({"path": root, "created": created, "replaced": replaced, "skipped": ephemerals});
        summary["aclsChanged"] = self.changed_acls.into();
        if *kept > 0 {
            summary["kept"] = (*kept).into();
        }
        if let Some(tally) = self.deletion {
            summary["deleted"] = tally.changed.into();
            summary["deletion"] = tally.json("deleted", false);
        }
        summary
    }
}

impl FailedRequest {
    fn line(&self) -> String {
        let Self { path, operation, is_unknown, replaced_part, failure } = self;
        let result = if *is_unknown { "unknown" } else { "failed" };
        let done = replaced_part.map_or(String::new(), |part| format!("{part} replaced; "));
        format!("{result:8} {path}  ({done}{operation}: {})", failure.message())
    }

    fn value(&self) -> Value {
        json!({"path": self.path, "operation": self.operation, "message": self.failure.message()})
    }
}
