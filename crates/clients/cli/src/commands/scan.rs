//! The traversal that `find`, `du` and `setAcl --add` share. It walks several subtrees, shows progress, and reports
//! each unreadable znode. If there was one, the command fails after the walk.

use super::Context;
use super::walk::{Leaves, Walk, Znode};
use crate::formats::failure::{CallError, Failure, Origin};
use crate::formats::path;
use crate::terminal::progress::Progress;
use oxkeeper_proto::ErrorCode;
use std::cell::Cell;

/// A run of such a command.
pub(super) struct Scan<'a> {
    context: &'a Context<'a>,
    progress: Progress,
    /// The number of znodes that were reported as unreadable.
    unreadable: Cell<u64>,
}

impl<'a> Scan<'a> {
    /// Starts to show progress with this label.
    pub(super) fn start(context: &'a Context<'a>, label: &str) -> Self {
        context.session.summarize_changes("The output is incomplete".to_owned());
        Self { context, progress: Progress::znodes(label, None), unreadable: Cell::new(0) }
    }

    /// Passes the subtrees of the roots, or else the whole tree, to `visit` in batches.
    ///
    /// # Errors
    /// A root is not a valid path, the walk cannot continue, or `visit` fails.
    pub(super) fn walk(
        &self,
        roots: &[String],
        max_depth: usize,
        mut visit: impl FnMut(&[Znode]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for root in valid_roots(roots)? {
            let mut walk = Walk::new(self.context.session, root, max_depth, Leaves::Skip);
            while let Some(batch) = walk.next_batch()? {
                if batch.first().is_some_and(|znode| znode.error == Some(ErrorCode::NO_NODE)) {
                    self.report(root, ErrorCode::NO_NODE);
                    break;
                }
                self.progress.add(batch.len() as u64);
                visit(&batch)?;
            }
        }
        Ok(())
    }

    /// Reports a znode that cannot be read.
    pub(super) fn report(&self, path: &str, code: ErrorCode) {
        self.report_failure(&CallError::Keeper(code, Some(path.to_owned())).into());
    }

    /// Reports a znode of which a part cannot be read.
    pub(super) fn report_failure(&self, failure: &Failure) {
        self.unreadable.set(self.unreadable.get() + 1);
        self.progress.suspend(|| self.context.console.failure(failure));
    }

    /// Runs `print` above the progress line, and flushes its output.
    pub(super) fn print<T>(&self, print: impl FnOnce() -> T) -> T {
        self.progress.suspend(|| {
            let result = print();
            self.context.console.flush();
            result
        })
    }

    /// Erases the progress line.
    ///
    /// # Errors
    /// A znode could not be read.
    pub(super) fn finish(self) -> Result<(), Failure> {
        let count = self.unreadable.get();
        if count == 0 {
            return Ok(());
        }

        let plural = if count == 1 { "" } else { "s" };
        let message = format!("The output is incomplete: {count} znode{plural} could not be read.");
        Err(Failure::new(message, 1, Origin::Server))
    }
}

/// Returns the paths at which a walk begins.
///
/// # Errors
/// A root is not a valid path.
pub(super) fn valid_roots(roots: &[String]) -> Result<Vec<&str>, Failure> {
    let mut roots: Vec<&str> = roots.iter().map(|root| without_trailing_slash(root)).collect();
    if roots.is_empty() {
        roots.push("/");
    }
    for root in &roots {
        path::validate(root, false).map_err(CallError::Path)?;
    }
    Ok(roots)
}

/// Unix's `find` and `du` accept `/app/` for `/app`.
pub(super) fn without_trailing_slash(root: &str) -> &str {
    root.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(root)
}

/// Parses the value of an option that limits the depth.
///
/// # Errors
/// The value is not a number, or is negative.
pub(super) fn parse_depth(option: &str, value: &str) -> Result<usize, Failure> {
    value.parse().map_err(|_| invalid_value(option, value, "a number of levels, such as 2"))
}

/// Returns the failure for an option's invalid value.
pub(super) fn invalid_value(option: &str, value: &str, expected: &str) -> Failure {
    Failure::refused(format!("Invalid value for {option}: `{value}`. Expected {expected}."))
}
