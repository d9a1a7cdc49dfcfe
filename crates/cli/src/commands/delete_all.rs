//! Deletes subtrees, and counts the deleted znodes for the report after a signal.

use super::{Arguments, Context, walk};
use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use crate::formats::text;
use crate::session::{ANY_VERSION, CallResult, Session};
use crate::terminal::interrupt;
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::reply::{self, MultiResult};
use oxkeeper_driver::client::{MultiOp, Operation, wire_text};
use serde_json::json;
use std::collections::VecDeque;

/// Number of multis in flight.
const BATCHES_IN_FLIGHT: usize = 10;
/// Number of deletes in a multi, unless `-b` is given.
const DEFAULT_BATCH_SIZE: i32 = 1000;
/// The bytes of a multi request without operations: its header, and the one that ends the list.
const MULTI_BYTES: usize = 8 + 9;
/// The bytes of a delete in a multi, apart from its path: a header, the length and the version.
const DELETE_BYTES: usize = 9 + 4 + 4;
const INCOMPLETE: &str = "Failed to delete some node(s) in the subtree!";

pub(super) fn delete_all(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let batch_size: i32 = arguments.parsed.value("b").map_or(Ok(DEFAULT_BATCH_SIZE), |size| {
        text::java_number(size, 10)
            .map_err(|_| Failure::refused("-b argument must be an int value"))
    })?;
    delete_subtree(context, arguments.operand(1), usize::try_from(batch_size).unwrap_or(0))
}

/// Unlike `deleteall`, this fails with the error of the first znode that it cannot delete.
pub(super) fn rmr(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    delete_subtree(context, arguments.operand(1), 0)
}

/// Deletes with multis, or one znode at a time if `batch_size` is 0.
fn delete_subtree(context: &Context<'_>, root: &str, batch_size: usize) -> Result<(), Failure> {
    path::validate(root, false).map_err(CallError::Path)?;
    let mut paths = walk::breadth_first(context.session, root)?;
    let count = paths.len();
    // Children are deleted before their parents.
    paths.reverse();

    let mut deletion = Deletion { session: context.session, deleted: 0, unknown: 0 };
    let result = if batch_size == 0 {
        paths.iter().try_for_each(|path| deletion.delete(path))
    } else {
        let chroot_bytes = wire_text(context.target.chroot()).len();
        // From 80 % of the limit on, the server's health check `request-size` warns.
        let max_bytes = (context.target.max_request_bytes() * 4).saturating_sub(1) / 5;
        deletion.delete_in_batches(&split(&paths, batch_size, chroot_bytes, max_bytes));
        Ok(())
    };

    let Deletion { deleted, unknown, .. } = deletion;
    context.session.summarize_changes(format!(
        "Of {count} znodes in {root}, {deleted} were deleted, {unknown} have an unknown result, \
         and {} were not deleted",
        count - deleted - unknown
    ));
    result?;
    interrupt::check()?;

    let is_complete = deleted == count;
    if context.console.is_json() {
        context.console.value(&json!({"deleted": root, "count": count, "complete": is_complete}));
    }
    if is_complete { Ok(()) } else { Err(Failure::refused(INCOMPLETE)) }
}

/// Divides the paths into batches of at most `max_count`, whose requests have at most `max_bytes`.
/// A longer path gets a batch of its own.
fn split(
    mut paths: &[String],
    max_count: usize,
    chroot_bytes: usize,
    max_bytes: usize,
) -> Vec<&[String]> {
    let mut batches = Vec::new();
    while !paths.is_empty() {
        let mut bytes = MULTI_BYTES;
        let fitting = paths.iter().take(max_count).take_while(|path| {
            bytes += DELETE_BYTES + chroot_bytes + wire_text(path).len();
            bytes <= max_bytes
        });

        let (batch, rest) = paths.split_at(fitting.count().max(1));
        batches.push(batch);
        paths = rest;
    }
    batches
}

/// Deletes znodes, and counts the results.
struct Deletion<'a> {
    session: &'a Session,
    deleted: usize,
    /// The znodes whose request got no reply.
    unknown: usize,
}

impl Deletion<'_> {
    fn delete(&mut self, path: &str) -> CallResult<()> {
        let result = self.session.delete(path, ANY_VERSION);
        self.deleted += usize::from(result.is_ok());
        self.unknown += usize::from(result.as_ref().is_err_and(CallError::is_result_unknown));
        result
    }

    /// Keeps several multis in flight. After a failure no further one is sent.
    fn delete_in_batches(&mut self, batches: &[&[String]]) {
        let mut in_flight = VecDeque::new();
        for batch in batches {
            if in_flight.len() == BATCHES_IN_FLIGHT
                && let Some((pending, size)) = in_flight.pop_front()
                && !self.await_batch(pending, size)
            {
                break;
            }

            let encoded: Vec<_> = batch.iter().map(|path| wire_text(path)).collect();
            let operations: Vec<MultiOp<'_>> =
                encoded.iter().map(|path| MultiOp::Delete { path, version: ANY_VERSION }).collect();
            match self.session.send(&Operation::Multi(&operations), &batch[0]) {
                Ok(pending) => in_flight.push_back((pending, batch.len())),
                Err(_) => break,
            }
        }

        for (pending, size) in in_flight {
            self.await_batch(pending, size);
        }
    }

    /// Waits for a multi, and returns whether it has succeeded.
    fn await_batch(&mut self, pending: Pending, size: usize) -> bool {
        let is_error = |result: &MultiResult<'_>| matches!(result, MultiResult::Error(_));
        match pending.wait().map_err(self.session.error_at("")) {
            Ok(body) if reply::multi(&body).is_ok_and(|results| !results.iter().any(is_error)) => {
                self.deleted += size;
                return true;
            }
            Err(error) if error.is_result_unknown() => self.unknown += size,
            _ => {}
        }
        false
    }
}
