//! The health checks `writes-stalled`, `reactor-stalled` and `output-backlog`.
//!
//! A reactor is a thread that serves client connections, and a turn is one iteration of its event
//! loop. All times are on the monotonic clock.
//!
//! A server reports `writes-stalled`, and fails `/quorumz`, when a write has waited for 1.5 ticks
//! and nothing was committed in that time. The leader also reports it when too few voters can write
//! their transaction logs, even if no client is writing. It informs all members within two ticks.
//! For this check, a `tickTime` below 1 s counts as 1 s.
//!
//! A ZooKeeper leader does not announce stalled writes. Its Oxkeeper followers then detect a stall
//! only while a proposal awaits its commit, and observers only while one of their own clients waits
//! for a write.

use super::{CRITICAL_DURATION_MS, DraftFinding, GRACE_PERIOD_MS, age_ms};
use crate::health::{Facts, Kind, Severity};
use oxkeeper_zab::{Role, stall_threshold_ms};

/// Detects stalled writes, from this server's pending writes or from the leader's report.
pub(super) fn writes(facts: &Facts) -> Option<DraftFinding> {
    let service = &facts.service;
    let ensemble = facts.ensemble.as_ref();

    // The leader looks for a stall once per PING round, which is half a tick. It therefore notices
    // a stall up to half a tick after the threshold. The threshold is at least one tick, so 1.5
    // times the threshold includes that delay.
    let max_wait_ms = stall_threshold_ms(facts.tick_ms) * 3 / 2;

    // Writes cannot commit while the server is not serving or the process is paused, so the wait
    // counts only from the end of both.
    let pending_since_ms = facts
        .write_pending_since_ms
        .map(|since_ms| since_ms.max(service.since_ms).max(facts.unpaused_since_ms));
    let stalled_since_ms =
        pending_since_ms.filter(|since_ms| age_ms(facts, *since_ms) > max_wait_ms);

    // The leader can detect a stall even if no client of this server is writing.
    let is_reported_by_leader = ensemble.is_some_and(|ensemble| ensemble.is_stalled);
    let is_stalled = stalled_since_ms.is_some() || is_reported_by_leader;
    if !service.is_serving || !is_stalled {
        return None;
    }

    let remedy = match ensemble.map(|ensemble| (ensemble.role, ensemble.leader)) {
        // A standalone server needs only its own log to commit.
        None => "check the transaction log disk".to_owned(),
        Some((Role::Following | Role::Observing, Some(leader))) if !is_reported_by_leader => {
            format!(
                "this server may lag behind the leader: check the network to server {leader}, and \
                 the health of server {leader}, which lists servers that are down or lagging"
            )
        }
        Some((Role::Following | Role::Observing, Some(leader))) => format!(
            "commits need a quorum: check the health of server {leader}, which lists servers that \
             are down or lagging"
        ),
        Some(_) => "commits need a quorum: start any stopped servers, and check the network to \
             lagging followers and the health of each voter"
            .to_owned(),
    };
    let draft =
        DraftFinding::new(Kind::WritesStalled, Severity::Critical, "writes are stalled", remedy);
    Some(DraftFinding { since_ms: stalled_since_ms, ..draft })
}

/// Reports a reactor whose current turn has lasted longer than [`GRACE_PERIOD_MS`].
pub(super) fn reactors(facts: &Facts) -> Option<DraftFinding> {
    // A pause of the whole process, as by SIGSTOP, also makes a turn long, although the reactor is
    // not stuck. So only the part of the turn after the last pause counts.
    let turn_ms = facts.longest_turn_ms.min(age_ms(facts, facts.unpaused_since_ms));
    if turn_ms <= GRACE_PERIOD_MS {
        return None;
    }

    let severity =
        if turn_ms > CRITICAL_DURATION_MS { Severity::Critical } else { Severity::Warning };
    let remedy = "check whether log output is blocked; get a thread dump with kill -3; restart \
                  the server if this persists";
    let draft = DraftFinding::new(
        Kind::ReactorStalled,
        severity,
        "a client I/O thread (reactor) is stalled and its clients get no responses",
        remedy,
    );
    Some(draft.since(facts.now.mono_ms.saturating_sub(turn_ms)))
}

/// Reports that the replies and watch events which wait to be sent to clients have exceeded their
/// memory budget, `oxkeeper.maxUnsentBytes`, for several seconds.
pub(super) fn output_backlog(facts: &Facts) -> Option<DraftFinding> {
    /// The budget must be exceeded for this long. A shorter excess is only a burst of output, which
    /// ends when the clients have read it.
    const SUSTAINED_MS: u64 = 3_000;

    let since_ms = facts.over_budget_since_ms?;
    if facts.now.mono_ms < since_ms + SUSTAINED_MS {
        return None;
    }

    let draft = DraftFinding::new(
        Kind::OutputBacklog,
        Severity::Warning,
        "unsent replies and events exceed the memory budget, so slow clients may be disconnected",
        "find them with `oxkeeper cli top -s unsent`, or raise oxkeeper.maxUnsentBytes",
    );
    Some(draft.since(since_ms))
}
