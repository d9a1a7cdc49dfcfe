//! Lists the events of znodes or of a session, oldest first.
//!
//! A transaction contains only the new value of a znode. To report old values, the search keeps the
//! values that it has seen in earlier transactions. It reads a snapshot only when it must report an
//! old value that it has not seen.
//!
//! A *note* is an entry of a server's session log. The *scope* is the set of znodes that the query
//! selects.

use crate::clients::CLOCK_TOLERANCE_MS;
use crate::entry::{Action, CloseReason, Entry, Event, Gap, TxnPosition};
use crate::error::Error;
use crate::files::History;
use crate::query::{Bound, Detail, Query};
use crate::subtree::{Change, Retention, Subtree, session_end_reason, write_error};
use crate::walk::{Flow, Step};
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{SessionId, Zxid};
use oxkeeper_store::session_log::{SessionActivity, SessionLogEntry};
use std::collections::VecDeque;
use std::ops::ControlFlow;

/// A summary of the transactions that a search has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SearchSummary {
    /// The last transaction that it has read.
    pub last: Option<TxnPosition>,
    /// Whether any transaction that it has read is in the range of the query.
    pub has_txn_in_range: bool,
    /// Whether a transaction or note of the query's session was found, even outside the range of
    /// the query.
    pub has_session: bool,
}

/// The state of one call of [`History::search`].
struct Search<'a> {
    history: &'a History<'a>,
    query: &'a Query,
    visit: &'a mut dyn FnMut(Entry) -> ControlFlow<()>,
    /// What `visit` has last returned.
    flow: ControlFlow<()>,
    subtree: Subtree<'a>,
    /// The last zxid so far that may have changed the scope. A rebuild need not read the logs
    /// further.
    last_change: Zxid,
    /// The lowest zxid of a snapshot from which old values can be rebuilt. Older snapshots are of
    /// no use, because the logs have a gap between them and the current transaction.
    oldest_snapshot: Zxid,
    /// The notes on the session that are not reported yet.
    notes: VecDeque<SessionLogEntry>,
    summary: SearchSummary,
}

impl History<'_> {
    /// Passes what a query finds to `visit`, oldest first, until that breaks.
    ///
    /// A generic `visit` would compile the whole search in the caller's crate, which the `release`
    /// profile may leave unoptimised.
    ///
    /// # Errors
    /// A log cannot be read, or the budget is spent. Corruption is no error, but a gap.
    pub fn search(
        &self,
        query: &Query,
        visit: &mut dyn FnMut(Entry) -> ControlFlow<()>,
    ) -> Result<SearchSummary, Error> {
        // Start with the log that contains `since`. A time can be in any log, because clocks step
        // back.
        let started_count = match query.since {
            Some(Bound::Zxid(since)) => self.files.logs.partition_point(|log| log.zxid <= since),
            Some(Bound::Time(_)) | None => 0,
        };
        let after = if started_count > 0 {
            Zxid(self.files.logs[started_count - 1].zxid.0 - 1)
        } else {
            self.files.base_zxid()
        };

        let keep = match query.detail {
            Detail::Differences => Retention::All,
            Detail::Changes | Detail::Values => Retention::Ephemerals(query.session),
        };
        // A subtree gets a quarter of the budget: two subtrees exist while one is read from a
        // snapshot, and the other half is for the entries of a page.
        let mut subtree = Subtree::new(&query.scope, keep, self.budget.memory_bytes / 4);
        subtree.reports_values = query.detail != Detail::Changes;
        let session = if query.with_clients { query.session } else { None };
        let notes = session.map(|session| self.clients().notes(session)).unwrap_or_default();

        let mut search = Search {
            history: self,
            query,
            visit,
            flow: ControlFlow::Continue(()),
            subtree,
            last_change: after,
            oldest_snapshot: Zxid::ZERO,
            summary: SearchSummary { has_session: !notes.is_empty(), ..SearchSummary::default() },
            notes: notes.into(),
        };

        self.walk(after, |step| match step {
            Step::Record(at, payload) => search.record(at, payload),
            Step::Gap(gap) => Ok(search.gap(gap)),
        })?;

        search.report_notes(search.summary.last.map_or(after, |last| last.zxid), i64::MAX);
        Ok(search.summary)
    }
}

impl Search<'_> {
    #[inline]
    fn record(&mut self, at: TxnPosition, payload: &[u8]) -> Flow {
        if matches!(self.query.until, Some(Bound::Zxid(until)) if at.zxid > until) {
            // The search ends here. Keep only the earlier notes, which `search` reports after the
            // walk.
            self.notes.retain(|note| note.time_ms < at.time_ms);
            return Ok(ControlFlow::Break(()));
        }

        self.summary.last = Some(at);
        self.summary.has_txn_in_range = self.summary.has_txn_in_range || self.query.covers(at);
        if let Some(logged) = self.subtree.decode(at.zxid, payload, self.query.session)? {
            self.transaction(at, &logged)?;
        }
        Ok(self.flow)
    }

    fn transaction(&mut self, at: TxnPosition, logged: &LoggedTxn<'_>) -> Result<(), Error> {
        let session = SessionId(logged.header.client_id);
        let is_asked_for = self.query.session == Some(session);
        let is_shown = (is_asked_for || self.query.session.is_none()) && self.query.covers(at);

        if is_asked_for {
            self.summary.has_session = true;
            if matches!(logged.txn, Txn::CloseSession(_)) {
                // The event of the close reports the same as these notes.
                self.notes.retain(|note| {
                    !matches!(
                        note.activity,
                        SessionActivity::Closed | SessionActivity::Ended { .. }
                    )
                });
            }
            // Report the earlier notes first, except that `createSession` comes before all notes.
            if !matches!(logged.txn, Txn::CreateSession(_)) {
                self.report_notes(at.zxid, at.time_ms);
            }
        }

        if is_shown && self.subtree.needs_snapshot_for(logged) {
            self.rebuild_before(at.zxid)?;
        }
        // This `closeSession` does not list the ephemeral znodes that it deletes, and an incomplete
        // subtree may not know them. So assume that it has changed the scope.
        if matches!(logged.txn, Txn::CloseSession(None)) {
            self.last_change = at.zxid;
        }

        let Self { history, query, visit, flow, subtree, last_change, .. } = self;
        let mut report = |Change { mut action, path, size, before, after }: Change<'_>| {
            *last_change = at.zxid;
            if !is_shown || flow.is_break() {
                return;
            }

            let known = query.with_clients.then(|| history.clients().for_session(session));
            if let Action::End(ending) | Action::DeleteWithSession(ending) = &mut action
                && let Some(operator) = known.as_ref().and_then(|known| known.ended_by.clone())
            {
                *ending = CloseReason::Operator(operator);
            }
            *flow = visit(Entry::Event(Event {
                zxid: at.zxid,
                time_ms: at.time_ms,
                session,
                client: known.and_then(|known| match action {
                    // The first connection is noted only after `createSession`, so a lookup by time
                    // would miss it. Use the first noted one instead, but only on a standalone
                    // server (epoch 0). In an ensemble, the session may have begun on another
                    // server.
                    Action::Open { .. } if at.zxid.epoch() == 0 => known.initial_client(),
                    _ => known.client_at(at),
                }),
                action,
                path: path.to_owned(),
                is_in_multi: matches!(logged.txn, Txn::Multi(_)),
                size,
                before,
                after,
            }));
        };
        subtree.apply(logged, &mut report)?;

        let session_action = match &logged.txn {
            _ if !is_asked_for => None,
            Txn::CreateSession(txn) => Some(Action::Open { timeout_ms: txn.time_out }),
            Txn::CloseSession(_) => Some(Action::End(session_end_reason(&logged.header))),
            txn => write_error(txn).map(Action::Refused),
        };
        if let Some(action) = session_action {
            report(Change { action, path: "", size: None, before: None, after: None });
        }
        Ok(())
    }

    /// Replaces the incomplete subtree with the complete state before `zxid`, rebuilt from a
    /// snapshot. If the files lack that state, old values stay unknown until a later snapshot can
    /// be used.
    fn rebuild_before(&mut self, zxid: Zxid) -> Result<(), Error> {
        let snapshots = self.oldest_snapshot..=Zxid(zxid.0.saturating_sub(1));
        match self.history.rebuild(&self.subtree, snapshots, Some(self.last_change)) {
            Ok(rebuilt) => self.subtree = rebuilt.subtree,
            Err(Error::InGap(gap)) => self.oldest_snapshot = Zxid(gap.after.0.saturating_add(1)),
            Err(Error::NoSnapshot { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Handles a gap in the logs. The missing transactions may have changed any znode, so all
    /// remembered values are discarded.
    fn gap(&mut self, gap: Gap) -> ControlFlow<()> {
        self.subtree = self.subtree.empty_like();
        self.oldest_snapshot = Zxid(gap.after.0.saturating_add(1));
        self.last_change = gap.before.map_or(gap.after, |before| Zxid(before.0.saturating_sub(1)));
        if self.query.overlaps(&gap) {
            self.report_notes(gap.after, gap.after_ms.unwrap_or(i64::MIN));
            if self.flow.is_continue() {
                self.flow = (self.visit)(Entry::Gap(gap));
            }
        }
        self.flow
    }

    /// Reports the notes up to `until_ms`. Notes have no zxid, so `zxid` stands in when they are
    /// compared with the range of the query.
    fn report_notes(&mut self, zxid: Zxid, until_ms: i64) {
        let is_due = |note: &SessionLogEntry| match note.activity {
            SessionActivity::Connected(_) => {
                note.time_ms <= until_ms.saturating_add(CLOCK_TOLERANCE_MS)
            }
            _ => note.time_ms < until_ms,
        };

        while self.notes.front().is_some_and(is_due) {
            let note = self.notes.pop_front().expect("it has a front");
            if self.flow.is_continue()
                && self.query.covers(TxnPosition { zxid, time_ms: note.time_ms })
            {
                self.flow = (self.visit)(Entry::SessionLogEntry(note));
            }
        }
    }
}
