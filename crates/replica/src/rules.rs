//! The rules about sessions that tests break on purpose, each as one function.
//!
//! Builds with debug assertions use `mutants.rs` in place of this module. It calls these functions,
//! and breaks a rule where a test asks for it.

use crate::outcome;
use crate::overlay::{Overlay, PendingOwner};
use crate::sessions::SessionTracker;
use oxkeeper_proto::records::TxnHeader;
use oxkeeper_proto::{OpCode, SessionId, Zxid};
use oxkeeper_tree::{OwnerKind, Tree};
use oxkeeper_zab::{DiskStep, lease};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};

/// Counts a report to the leader, so that fronts report again whom they hear from later.
pub(crate) fn count_report(reports: &AtomicU32) {
    reports.fetch_add(1, Ordering::Relaxed);
}

/// Returns the new deadline of a session after the process has stood still for `ms`. Only time in
/// which it could hear nothing is added; the broken form rounds it up to ticks.
pub(crate) fn postponed(deadline_ms: u64, ms: u64, _tick_ms: u64) -> u64 {
    deadline_ms + ms
}

/// Returns the session whose whole timeout begins when its transaction is committed, however long
/// that has taken.
pub(crate) fn opened(session: Option<SessionId>) -> Option<SessionId> {
    session
}

/// Returns until when a front need not report that it hears from a session which was just opened.
/// The leader counts from an earlier moment, so the first request has to be reported.
pub(crate) fn known_until_ms(_now_ms: u64, _tick_ms: u64) -> u64 {
    0
}

/// The connection of a session has ended. Its owner stays, so that older writes from elsewhere are
/// still refused.
pub(crate) fn connection_ended(_sessions: &mut SessionTracker, _session: SessionId) {}

/// Returns whether a client that has resumed its session must wait before it reads: earlier writes
/// of the session may not be applied yet.
pub(crate) fn waits_for_writes(has_pending_write: bool, applied: Zxid, committed: Zxid) -> bool {
    has_pending_write || applied < committed
}

/// Returns whether a container or TTL node is due to be deleted, by its present state.
pub(crate) fn is_due(kind: OwnerKind, cversion: i32, idle_ms: i64, max_never_used_ms: i64) -> bool {
    kind.is_over(cversion, idle_ms, max_never_used_ms)
}

/// Returns the ephemeral nodes that a session has once all proposals are applied.
pub(crate) fn ephemerals(tree: &Tree, overlay: &Overlay, session: SessionId) -> Vec<String> {
    let is_left = |path: &String| match overlay.owner(path) {
        PendingOwner::Unchanged => true,
        PendingOwner::Deleted => false,
        PendingOwner::Session(owner) => owner == session,
    };
    let mut all: BTreeSet<String> =
        tree.ephemerals(session).map(|path| path.to_string()).filter(is_left).collect();
    all.extend(overlay.owned_by(session).map(str::to_owned));
    all.into_iter().collect()
}

/// Returns whether a disk step leads to another tree than that of what was committed here.
pub(crate) fn replaces_tree(step: &DiskStep, committed: Zxid) -> bool {
    match step {
        DiskStep::InstallSnapshot(_) | DiskStep::AbandonSnapshot | DiskStep::Resume => true,
        DiskStep::Truncate(to) => to.zxid < committed,
        DiskStep::SaveAccepted(_)
        | DiskStep::AnnounceEpoch(_)
        | DiskStep::CommitEpoch(_)
        | DiskStep::Barrier(_) => false,
    }
}

/// `settled-first`: returns whether a later leader's history decides what became of the requests of
/// an earlier epoch.
pub(crate) fn is_settled(sent: i64, epoch: i64, decides: bool) -> bool {
    decides && epoch > sent
}

/// `own-answer`: returns whether a transaction is that of a request. Session and cxid alone do not
/// tell, since a client may count from 1 on each connection.
pub(crate) fn is_outcome(
    id: (SessionId, i32),
    op: OpCode,
    body: &[u8],
    header: &TxnHeader,
    payload: &[u8],
) -> bool {
    id == (SessionId(header.client_id), header.cxid) && outcome::fits(op, body, payload)
}

/// `newest-home`: returns whether the writes of a kept connection are refused.
pub(crate) fn has_left(has_strayed: bool) -> bool {
    has_strayed
}

/// `told-before-expiry`: returns whether a client is sent nothing while the base of the lease is so
/// old.
pub(crate) fn holds_output(age_ms: u64, timeout_ms: u64) -> bool {
    age_ms >= lease::answer_ms(timeout_ms)
}

/// `told-before-expiry`: returns whether a client is disconnected when the base of the lease has
/// become so old.
pub(crate) fn has_run_out(age_ms: u64, timeout_ms: u64) -> bool {
    age_ms >= lease::close_ms(timeout_ms)
}

/// `waiting-can-pay`: returns whether a member without a leader lets its clients go.
pub(crate) fn gives_up(without_prospect_ms: u64, patience_ms: u64) -> bool {
    without_prospect_ms >= patience_ms
}

/// `handed-on-once`: returns whether a request that a leader has got and not carried out is given
/// to the next one. It may be the reason why that leader is gone, and one that is large is the most
/// likely to be.
pub(crate) fn may_hand_on(was_handed_on: bool, bytes: usize) -> bool {
    const LARGEST_BYTES: usize = 64 << 10;
    !was_handed_on && bytes <= LARGEST_BYTES
}

/// `own-answer`: returns whether a request goes to the leader with a cxid of this member in place
/// of its xid.
pub(crate) fn needs_own_cxid(is_handed_on: bool, is_resumed: bool) -> bool {
    is_handed_on || is_resumed
}
