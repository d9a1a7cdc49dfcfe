//! The functions of `rules.rs`, each of which breaks its rule while a test has selected its mutant.
//! This module replaces that one in builds with debug assertions; see `docs/internals/testing.md`.

#[path = "rules.rs"]
mod intact;

use crate::overlay::Overlay;
use crate::sessions::SessionTracker;
use oxkeeper_proto::mutant::is;
use oxkeeper_proto::records::TxnHeader;
use oxkeeper_proto::{Mutant, OpCode, SessionId, Zxid};
use oxkeeper_tree::{OwnerKind, Tree};
use oxkeeper_zab::DiskStep;
use std::sync::atomic::AtomicU32;

pub(crate) fn count_report(reports: &AtomicU32) {
    if !is(Mutant::HeardOnceATick) {
        intact::count_report(reports);
    }
}

pub(crate) fn postponed(deadline_ms: u64, ms: u64, tick_ms: u64) -> u64 {
    let postponed_ms = intact::postponed(deadline_ms, ms, tick_ms);
    if is(Mutant::PostponedByTicks) {
        postponed_ms.div_ceil(tick_ms) * tick_ms
    } else {
        postponed_ms
    }
}

pub(crate) fn opened(session: Option<SessionId>) -> Option<SessionId> {
    if is(Mutant::OpeningCounts) { None } else { intact::opened(session) }
}

pub(crate) fn known_until_ms(now_ms: u64, tick_ms: u64) -> u64 {
    if is(Mutant::OpeningCounts) {
        now_ms + tick_ms
    } else {
        intact::known_until_ms(now_ms, tick_ms)
    }
}

pub(crate) fn connection_ended(sessions: &mut SessionTracker, session: SessionId) {
    intact::connection_ended(sessions, session);
    if is(Mutant::OwnerForgotten) {
        sessions.attach(session, None);
    }
}

pub(crate) fn waits_for_writes(has_pending_write: bool, applied: Zxid, committed: Zxid) -> bool {
    !is(Mutant::ReturnNotAwaited) && intact::waits_for_writes(has_pending_write, applied, committed)
}

pub(crate) fn is_due(kind: OwnerKind, cversion: i32, idle_ms: i64, max_never_used_ms: i64) -> bool {
    let can_be_due = matches!(kind, OwnerKind::Ttl(_) | OwnerKind::Container);
    (is(Mutant::DueNotAskedAgain) && can_be_due)
        || intact::is_due(kind, cversion, idle_ms, max_never_used_ms)
}

pub(crate) fn ephemerals(tree: &Tree, overlay: &Overlay, session: SessionId) -> Vec<String> {
    match is(Mutant::PendingEphemeralsOverlooked) {
        true => tree.ephemerals(session).map(|path| path.to_string()).collect(),
        false => intact::ephemerals(tree, overlay, session),
    }
}

pub(crate) fn replaces_tree(step: &DiskStep, committed: Zxid) -> bool {
    !is(Mutant::KeptOverSnapshot) && intact::replaces_tree(step, committed)
}

pub(crate) fn is_settled(sent: i64, epoch: i64, decides: bool) -> bool {
    is(Mutant::SettledEarly) || intact::is_settled(sent, epoch, decides)
}

pub(crate) fn is_outcome(
    id: (SessionId, i32),
    op: OpCode,
    body: &[u8],
    header: &TxnHeader,
    payload: &[u8],
) -> bool {
    !is(Mutant::HandedOnThoughCommitted) && intact::is_outcome(id, op, body, header, payload)
}

pub(crate) fn has_left(has_strayed: bool) -> bool {
    !is(Mutant::StrayedClientWrites) && intact::has_left(has_strayed)
}

pub(crate) fn holds_output(age_ms: u64, timeout_ms: u64) -> bool {
    !is(Mutant::AnsweredUntilClose) && intact::holds_output(age_ms, timeout_ms)
}

pub(crate) fn has_run_out(age_ms: u64, timeout_ms: u64) -> bool {
    !is(Mutant::ServedWithoutLease) && intact::has_run_out(age_ms, timeout_ms)
}

pub(crate) fn gives_up(without_prospect_ms: u64, patience_ms: u64) -> bool {
    !is(Mutant::WaitsWithoutProspect) && intact::gives_up(without_prospect_ms, patience_ms)
}

pub(crate) fn may_hand_on(was_handed_on: bool, bytes: usize) -> bool {
    intact::may_hand_on(was_handed_on && !is(Mutant::HandedOnAgain), bytes)
}

pub(crate) fn needs_own_cxid(is_handed_on: bool, is_resumed: bool) -> bool {
    intact::needs_own_cxid(is_handed_on, is_resumed && !is(Mutant::XidsShared))
}
