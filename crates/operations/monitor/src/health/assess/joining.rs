//! Health checks for a server that is not serving clients. The Zab state machine supplies the
//! reason ([`oxkeeper_zab::Waiting`]); this module assigns a severity based on how long it has
//! lasted.

use super::{CRITICAL_DURATION_MS, DraftFinding, age_ms, grace_period_ms, pending_config};
use crate::health::{EnsembleFacts, Facts, Kind, MemberHealth, MemberState, Severity};
use oxkeeper_zab::{JoinStep, Obstacle, Role, Sid};

/// A synchronisation that takes longer than this is a warning instead of a note.
const LONG_CATCH_UP_MS: u64 = 60_000;
/// How to give up voters that the membership record still has.
pub(super) const SHORTEN_ADVICE: &str = "Only if the servers are permanently lost: see \
     docs/runbooks/no-quorum.md, which changes the server list with --new-members";

/// Returns why the server does not serve; nothing if it does.
pub(super) fn findings(facts: &Facts, members: &[MemberHealth]) -> Vec<DraftFinding> {
    if facts.service.is_stopping {
        let message = "the server is shutting down";
        let remedy = "wait for it to exit before starting it again";
        return vec![DraftFinding::new(Kind::Stopping, Severity::Note, message, remedy)];
    }

    let Some(ensemble) = &facts.ensemble else { return Vec::new() };
    if let Some(draft) = lapsed_lease(ensemble) {
        return vec![draft];
    }

    if !facts.service.is_serving {
        return reasons_for_waiting(facts, ensemble, members);
    }

    if ensemble.is_isolated {
        let message = "no quorum: the other servers are not responding; refusing new clients";
        let remedy = "check the network between the servers, and whether they are paused";
        return vec![DraftFinding::new(Kind::NoQuorum, Severity::Warning, message, remedy)];
    }
    Vec::new()
}

/// Returns what keeps a member from joining the ensemble, or else how far it has got.
fn reasons_for_waiting(
    facts: &Facts,
    ensemble: &EnsembleFacts,
    members: &[MemberHealth],
) -> Vec<DraftFinding> {
    let duration_ms = age_ms(facts, facts.service.since_ms);
    let severity =
        if duration_ms > grace_period_ms(facts) { Severity::Critical } else { Severity::Note };
    let member = |sid: Sid| members.iter().find(|member| member.sid == sid);
    let is_missing = |sid: Sid| member(sid).is_some_and(|it| it.presence == MemberState::Missing);
    let may_be_gone = |sid: Sid| {
        is_missing(sid)
            || member(sid).is_some_and(|it| it.presence == MemberState::Unknown && !it.is_connected)
    };

    let mut drafts = Vec::new();
    for (sid, mismatch) in &ensemble.tls_mismatches {
        let draft =
            DraftFinding::new(Kind::QuorumTls, severity, mismatch.message(*sid), mismatch.remedy());
        drafts.push(draft.for_member(*sid));
    }

    // Voters that refuse this server for its id also close its election connections. They seem
    // missing, but each new connection shows that they run.
    let obstacle = ensemble.waiting.and_then(|waiting| waiting.obstacle);
    let is_refused = matches!(obstacle, Some(Obstacle::RejectedByLeader(sid))
    if ensemble.contacts.get(&sid).is_some_and(|contact| {
        !contact.is_connected && age_ms(facts, contact.changed_ms) <= grace_period_ms(facts)
    }));

    let missing: Vec<Sid> = ensemble.config.voters().filter(|sid| is_missing(*sid)).collect();
    if !is_refused && !ensemble.config.quorum().is_reached(|sid| !is_missing(sid)) {
        let message = format!("no quorum: {} missing", servers_are(&missing));
        let remedy = no_quorum_remedy(ensemble);
        drafts.push(DraftFinding::new(Kind::NoQuorum, severity, message, remedy));
    }

    // The obstacle is the reason why the last attempt to join failed, and Zab keeps it across
    // retries. It is not reported if it names a server that may have gone down since, because it
    // may then be outdated.
    let is_outdated = |obstacle: &Obstacle| obstacle.member().is_some_and(may_be_gone);
    if let Some(obstacle) = obstacle.filter(|obstacle| is_refused || !is_outdated(obstacle)) {
        let remedy = remedy_for(obstacle, &missing, facts.has_too_few_with_data);
        let draft = DraftFinding::new(kind_of(obstacle), severity, obstacle.problem(), remedy);
        drafts.push(DraftFinding { member: obstacle.member(), ..draft });
    }

    if let Some(error) = &facts.disk_errors.leader_snapshot {
        let message = format!("the leader's snapshot could not be stored in dataDir: {error}");
        let remedy = "make room for a whole snapshot, or repair the disk; the server then joins \
                      automatically";
        drafts.push(DraftFinding::new(Kind::DiskErrors, severity, message, remedy));
    }

    let pending = pending_config::describe_wait(facts, ensemble);
    if drafts.is_empty() || pending.is_some() {
        let mut draft = progress(facts, ensemble.waiting.map(|waiting| waiting.step), duration_ms);
        if let Some(message) = pending {
            let remedy = pending_config::remedy(ensemble);
            draft = DraftFinding::new(draft.kind, draft.severity, message, remedy);
        }
        let kind = if facts.service.is_read_only { Kind::ReadOnly } else { draft.kind };
        drafts.push(DraftFinding { kind, ..draft });
    }

    drafts.into_iter().map(|draft| draft.since(facts.service.since_ms)).collect()
}

/// A missing voter may have the latest data, so a rebuild is advised only if none is missing.
fn remedy_for(obstacle: Obstacle, missing: &[Sid], has_too_few_with_data: bool) -> String {
    let lacks_data =
        matches!(obstacle, Obstacle::Gap | Obstacle::Newcomer | Obstacle::VoteUncounted(_));
    if lacks_data && !missing.is_empty() {
        format!("{} missing: {}", servers_are(missing), obstacle.remedy())
    } else if lacks_data && has_too_few_with_data {
        format!(
            "all voters run, but too few have data. Check that their disks are mounted. With two \
             voters, run `oxkeeper discard` on the one without data. Otherwise rebuild the ensemble from a survivor's files or a backup: {}",
            Obstacle::REBUILD
        )
    } else {
        obstacle.remedy()
    }
}

fn no_quorum_remedy(ensemble: &EnsembleFacts) -> String {
    const START: &str =
        "start the missing servers, or check DNS and the network between the servers";

    if !ensemble.tls_mismatches.is_empty() {
        "correct the quorum TLS settings".to_owned()
    } else if ensemble.config.version != 0 && !ensemble.has_auto_reconfig {
        // The membership record may have overridden a list that the operator has just written.
        format!("{START}. {SHORTEN_ADVICE}")
    } else {
        START.to_owned()
    }
}

fn lapsed_lease(ensemble: &EnsembleFacts) -> Option<DraftFinding> {
    let since_ms = ensemble.lease_lapsed_since_ms?;

    let (kind, message) = if ensemble.role == Role::Leading || ensemble.is_isolated {
        (Kind::NoQuorum, "no quorum: this server's lease is not renewed; refusing all clients")
    } else {
        (Kind::LeaderUnreachable, "this server gets no lease from the leader; refusing all clients")
    };
    let remedy = "check the health of the voters, and the network between the servers";
    Some(DraftFinding::new(kind, Severity::Critical, message, remedy).since(since_ms))
}

fn kind_of(obstacle: Obstacle) -> Kind {
    match obstacle {
        Obstacle::Newcomer | Obstacle::VoterInLaterEpoch(_) => Kind::VoteWaits,
        Obstacle::Gap => Kind::HistoryGap,
        Obstacle::VoteUncounted(_) => Kind::VoteUncounted,
        Obstacle::LeaderLacksCommits { .. } => Kind::HistoryDiffers,
        Obstacle::AcceptedLaterEpoch { .. } | Obstacle::Restored { .. } => Kind::EpochPromised,
        Obstacle::Unreachable(_) => Kind::LeaderUnreachable,
        Obstacle::RejectedByLeader(_) => Kind::LinkRefused,
        Obstacle::OtherAddress { .. } => Kind::AddressDiffers,
        Obstacle::OtherList { .. } => Kind::MemberDiffers,
    }
}

/// Describes the current step of joining the ensemble, which normally completes without an
/// operator. `step` is `None` if the server has synced and is applying the transactions.
fn progress(facts: &Facts, step: Option<JoinStep>, duration_ms: u64) -> DraftFinding {
    const LONG_WAIT_REMEDY: &str = "wait; a large snapshot takes minutes";
    const SHORT_WAIT_REMEDY: &str = "wait; if this persists, check the health of the other servers";

    let after = |limit_ms, severity| if duration_ms > limit_ms { severity } else { Severity::Note };
    let catching_up = |message: &str, remedy| {
        DraftFinding::new(
            Kind::CatchingUp,
            after(LONG_CATCH_UP_MS, Severity::Warning),
            message,
            remedy,
        )
    };

    match step {
        Some(JoinStep::Flushing) => DraftFinding::new(
            Kind::AwaitingDisk,
            after(grace_period_ms(facts), Severity::Critical),
            "this server cannot vote until its transaction log is flushed",
            "check whether dataDir or dataLogDir is full, slow or not writable; the server joins \
             automatically after the flush",
        ),
        Some(JoinStep::Electing) => {
            let severity = after(CRITICAL_DURATION_MS.max(5 * facts.tick_ms), Severity::Critical);
            DraftFinding::new(
                Kind::Electing,
                severity,
                "leader election is in progress",
                SHORT_WAIT_REMEDY,
            )
        }
        Some(JoinStep::Connecting(sid)) => {
            catching_up(&format!("this server is connecting to server {sid}"), SHORT_WAIT_REMEDY)
        }
        Some(JoinStep::AwaitingLeader(sid)) => catching_up(
            &format!("this server is waiting for server {sid} to start the sync"),
            SHORT_WAIT_REMEDY,
        ),
        Some(JoinStep::Receiving(sid)) => {
            catching_up(&format!("this server is syncing from server {sid}"), LONG_WAIT_REMEDY)
        }
        Some(JoinStep::AwaitingFollowers) => catching_up(
            "this leader is waiting for a quorum of followers to connect",
            SHORT_WAIT_REMEDY,
        ),
        Some(JoinStep::Synchronising) => catching_up(
            "this leader is waiting for a quorum of followers to sync",
            LONG_WAIT_REMEDY,
        ),
        None => {
            catching_up("this server has synced and is about to serve clients", SHORT_WAIT_REMEDY)
        }
    }
}

/// Returns the start of a sentence: `server 2 is`, or `servers 2 and 3 are`.
pub(super) fn servers_are(sids: &[Sid]) -> String {
    let names: Vec<String> = sids.iter().map(Sid::to_string).collect();
    match names.as_slice() {
        [] => "no server is".to_owned(),
        [one] => format!("server {one} is"),
        [others @ .., last] => format!("servers {} and {last} are", others.join(", ")),
    }
}
