//! Deletes subtrees, and counts the deleted znodes for the report after a signal.

use super::sequences::multi_error;
use super::walk::{Leaves, Walk};
use super::writes::{Tally, Writes};
use super::{Arguments, Context};
use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use crate::formats::text;
use crate::session::{ANY_VERSION, CallResult, Session};
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::{MultiOp, Operation, wire_text};
use oxkeeper_proto::ErrorCode;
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
    let paths = list_deepest_first(context.session, root)?;
    let count = paths.len() as u64;

    let progress = Progress::znodes("Deleting", Some(count));
    let mut deletion = Deletion { session: context.session, progress, tally: Tally::default() };
    let result = if batch_size == 0 {
        paths.iter().try_for_each(|path| deletion.delete(path))
    } else {
        let chroot_bytes = wire_text(context.target.chroot()).len();
        // From 80 % of the limit on, the server's health check `request-size` warns.
        let max_bytes = (context.target.max_request_bytes() * 4).saturating_sub(1) / 5;
        deletion.delete_in_batches(&split(&paths, batch_size, chroot_bytes, max_bytes))
    };

    drop(deletion.progress);
    let Tally { changed, skipped, unknown, .. } = deletion.tally;
    let deleted = changed + skipped;
    let summary = format!(
        "Of {count} znodes in {root}, {deleted} were deleted, {unknown} have an unknown result, \
         and {} were not deleted",
        count - deleted - unknown
    );
    // Scripts get only zkCli's output.
    let console = context.console;
    if console.is_read_by_a_person() && !console.is_json() && !interrupt::is_pending() {
        console.error(&summary);
    }
    context.session.summarize_changes(summary);
    result?;
    interrupt::check()?;

    let is_complete = deleted == count;
    if context.console.is_json() {
        context.console.value(&json!({"deleted": root, "count": count, "complete": is_complete}));
    }
    if is_complete { Ok(()) } else { Err(Failure::refused(INCOMPLETE)) }
}

/// Returns all paths of a subtree, children before their parents. Fails if a znode is unreadable.
/// The order, and the znode that an error names, are those of zkCli's breadth-first walk.
fn list_deepest_first(session: &Session, root: &str) -> CallResult<Vec<String>> {
    let progress = Progress::znodes("Listing", None);
    let mut found = Vec::new();
    let mut walk = Walk::new(session, root, usize::MAX, Leaves::List).unsorted();
    while let Some(batch) = walk.next_batch()? {
        progress.add(batch.len() as u64);
        found.extend(batch.into_iter().map(|znode| (znode.depth, znode.error, znode.path)));
    }

    found.sort_by_key(|(depth, ..)| *depth);
    if let Some((_, Some(code), path)) = found.iter().find(|(_, error, _)| error.is_some()) {
        return Err(CallError::Keeper(*code, Some(path.clone())));
    }
    Ok(found.into_iter().rev().map(|(.., path)| path).collect())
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
    progress: Progress,
    /// The znodes that another client has deleted count as skipped.
    tally: Tally,
}

impl Deletion<'_> {
    fn delete(&mut self, path: &str) -> CallResult<()> {
        self.progress.add(1);
        match self.session.delete(path, ANY_VERSION) {
            Ok(()) => self.tally.changed += 1,
            Err(error) if error.is(ErrorCode::NO_NODE) => self.tally.skipped += 1,
            Err(error) => {
                self.tally.unknown += u64::from(error.is_result_unknown());
                return Err(error);
            }
        }
        Ok(())
    }

    /// Keeps several multis in flight. After a failure no further one is sent.
    fn delete_in_batches(&mut self, batches: &[&[String]]) -> CallResult<()> {
        let mut unsent = batches.iter().copied();
        let mut in_flight = VecDeque::new();
        let mut failed = Vec::new();
        loop {
            if failed.is_empty()
                && in_flight.len() < BATCHES_IN_FLIGHT
                && let Some(batch) = unsent.next()
            {
                match self.send_batch(batch) {
                    Ok(pending) => in_flight.push_back((batch, pending)),
                    Err(error) => failed.push((batch, error)),
                }
            } else if let Some((batch, pending)) = in_flight.pop_front() {
                failed.extend(
                    self.await_batch(pending, batch.len() as u64).err().map(|it| (batch, it)),
                );
            } else {
                break;
            }
        }

        // A multi fails as a whole if another client has deleted one of its znodes.
        let has_vanished = failed.first().is_some_and(|(_, error)| error.is(ErrorCode::NO_NODE));
        if !has_vanished || self.tally.unknown > 0 {
            return Ok(());
        }
        self.delete_singly(failed.into_iter().map(|(batch, _)| batch).chain(unsent).flatten())
    }

    /// Sends a request for each znode, with many in flight.
    fn delete_singly<'p>(&mut self, mut paths: impl Iterator<Item = &'p String>) -> CallResult<()> {
        let mut listener = |_: &str, _| self.progress.add(1);
        let mut writes = Writes::new(self.session, &mut listener);
        writes.tally = self.tally;
        let sent = paths.try_for_each(|path| writes.delete(path, ANY_VERSION));
        let result = sent.and(writes.finish());
        self.tally = writes.tally;
        result
    }

    fn send_batch(&self, batch: &[String]) -> CallResult<Pending> {
        let encoded: Vec<_> = batch.iter().map(|path| wire_text(path)).collect();
        let operations: Vec<MultiOp<'_>> =
            encoded.iter().map(|path| MultiOp::Delete { path, version: ANY_VERSION }).collect();
        self.session.send(&Operation::Multi(&operations), &batch[0])
    }

    fn await_batch(&mut self, pending: Pending, size: u64) -> CallResult<()> {
        let reply = pending.wait().map_err(self.session.error_at(""));
        if reply.as_ref().is_err_and(CallError::is_result_unknown) {
            self.tally.unknown += size;
        }
        if let Some(code) = multi_error(&reply?) {
            return Err(CallError::Keeper(code, None));
        }

        self.tally.changed += size;
        self.progress.add(size);
        Ok(())
    }
}
