//! Sends independent writes with many in flight, and accounts for each znode, also after a signal
//! or a lost connection.

use super::Context;
use super::window::RequestWindow;
use crate::formats::failure::{CANCELLED, CallError};
use crate::session::{CallResult, Session};
use crate::terminal::interrupt;
use oxkeeper_driver::client::{Operation, wire_text};
use oxkeeper_driver::{Acl, Pending};
use oxkeeper_proto::ErrorCode;
use serde_json::{Value, json};

/// What a command has done with its znodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub changed: u64,
    /// The znodes that need no change, must not get it, or have disappeared.
    pub skipped: u64,
    pub failed: u64,
    /// The znodes whose request got no reply.
    pub unknown: u64,
}

impl Tally {
    /// Formats the summary. `action` precedes the number of changed znodes, as `Deleted` does.
    pub(super) fn text(&self, action: &str) -> String {
        let Self { changed, skipped, failed, unknown } = self;
        let text = format!("{action} {changed} znodes, skipped {skipped}, failed on {failed}");
        if *unknown == 0 { text } else { format!("{text}; {unknown} have an unknown result") }
    }

    /// Formats the summary as JSON, with the number of changed znodes in the field `key`.
    pub(super) fn json(&self, key: &str, is_dry_run: bool) -> Value {
        let Self { changed, skipped, failed, unknown } = self;
        json!({
            key: changed, "skipped": skipped, "failed": failed, "unknown": unknown,
            "dryRun": is_dry_run,
        })
    }

    /// Prints the summary on standard error, so that standard output has only znodes. JSON goes to
    /// standard output.
    pub(super) fn print(&self, context: &Context<'_>, action: &str, key: &str, is_dry_run: bool) {
        let text = self.text(action);
        context.session.summarize_changes(format!("{text}. Run it again to continue"));
        if context.console.is_json() {
            context.console.value(&self.json(key, is_dry_run));
        } else if interrupt::is_pending() {
            // The shell prints the summary of an interrupted command.
        } else if is_dry_run {
            context.console.error(&format!("{text}. Nothing was changed"));
        } else {
            context.console.error(&text);
        }
    }
}

/// Receives the path of each write that the server has executed, or refused with this error.
type Listener<'a> = &'a mut dyn FnMut(&str, Option<CallError>);

/// The writes of a command. The server executes them in order.
pub(super) struct Writes<'a> {
    session: &'a Session,
    in_flight: RequestWindow<(String, Pending)>,
    listener: Listener<'a>,
    pub tally: Tally,
}

impl<'a> Writes<'a> {
    pub(super) fn new(session: &'a Session, listener: Listener<'a>) -> Self {
        let in_flight = RequestWindow::for_known_sizes();
        Self { session, in_flight, listener, tally: Tally::default() }
    }

    /// Sends a delete.
    ///
    /// # Errors
    /// The connection was lost, or a signal has arrived. Call [`Self::finish`] in any case.
    pub(super) fn delete(&mut self, path: &str, version: i32) -> CallResult<()> {
        self.make_room()?;
        let delete = Operation::Delete { path: &wire_text(path), version };
        self.track(path, self.session.send(&delete, path))
    }

    /// Sends a setACL, and fails as [`Self::delete`] does.
    pub(super) fn set_acl(&mut self, path: &str, acl: &[Acl], version: i32) -> CallResult<()> {
        self.make_room()?;
        self.track(path, self.session.request_set_acl(path, acl, version))
    }

    /// Waits for all replies.
    ///
    /// # Errors
    /// The connection was lost, or a signal has arrived.
    pub(super) fn finish(&mut self) -> CallResult<()> {
        let mut result = Ok(());
        while !self.in_flight.is_empty() {
            result = result.and(self.await_oldest());
        }
        result
    }

    fn make_room(&mut self) -> CallResult<()> {
        while self.in_flight.is_full() {
            self.await_oldest()?;
        }
        Ok(())
    }

    fn track(&mut self, path: &str, sent: CallResult<Pending>) -> CallResult<()> {
        match sent {
            Ok(pending) => self.in_flight.push((path.to_owned(), pending), path.len()),
            // The server has a name that clients may not send.
            Err(error) if error.is(ErrorCode::BAD_ARGUMENTS) => self.note_refusal(path, error),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn await_oldest(&mut self) -> CallResult<()> {
        let Some((path, pending)) = self.in_flight.pop() else { return Ok(()) };
        match pending.wait().map_err(self.session.error_at(&path)) {
            Ok(_) => {
                self.tally.changed += 1;
                (self.listener)(&path, None);
            }
            Err(error) if error.is(ErrorCode::NO_NODE) => self.tally.skipped += 1,
            Err(error) if error.is(CANCELLED) => return Err(error),
            Err(error) if error.is_result_unknown() => {
                self.tally.unknown += 1;
                return Err(error);
            }
            Err(error) => self.note_refusal(&path, error),
        }
        Ok(())
    }

    fn note_refusal(&mut self, path: &str, error: CallError) {
        self.tally.failed += 1;
        (self.listener)(path, Some(error));
    }
}
