//! Why clients are not served. The reason is the state machine's own ([`oxkeeper_zab::Waiting`]);
//! this module decides how bad it is.

use super::{Draft, LONG_MS, age_ms, patience_ms};
use crate::health::{Facts, Kind, MemberHealth, Presence, Severity};
use oxkeeper_zab::{JoinStep, Obstacle, Sid};

/// A synchronisation that takes longer is worth a look.
const LONG_CATCH_UP_MS: u64 = 60_000;

/// Returns why the server does not serve; nothing if it does.
pub(super) fn findings(facts: &Facts, members: &[MemberHealth]) -> Vec<Draft> {
    if facts.service.is_stopping {
        let (what, remedy) = ("the server is being stopped", "start it again when it has ended");
        return vec![Draft::new(Kind::Stopping, Severity::Note, what, remedy)];
    }
    if facts.service.is_serving && facts.ensemble.as_ref().is_some_and(|it| it.is_isolated) {
        let what = "no quorum: the other servers do not answer, and new clients are refused";
        let remedy = "check the network between the servers, and whether they are paused";
        return vec![Draft::new(Kind::NoQuorum, Severity::Warning, what, remedy)];
    }
    let Some(ensemble) = facts.ensemble.as_ref().filter(|_| !facts.service.is_serving) else {
        return Vec::new();
    };
    let lasts_ms = age_ms(facts, facts.service.since_ms);
    let severity = if lasts_ms > patience_ms(facts) { Severity::Critical } else { Severity::Note };
    let presence = |sid: Sid| Some(members.iter().find(|member| member.sid == sid)?.presence);
    let is_missing = |sid: Sid| presence(sid) == Some(Presence::Missing);
    let may_be_gone = |sid: Sid| is_missing(sid) || presence(sid) == Some(Presence::Unknown);
    let mut drafts = Vec::new();
    if !ensemble.config.quorum().is_reached(|sid| !is_missing(sid)) {
        let missing: Vec<Sid> = ensemble.config.voters().filter(|sid| is_missing(*sid)).collect();
        let what = format!("no quorum: {} missing", servers(&missing));
        let remedy = "start them, or repair the network between the members";
        drafts.push(Draft::new(Kind::NoQuorum, severity, what, remedy));
    }
    // An obstacle outlasts the attempt that has met it, but not the member that it is about.
    let obstacle = ensemble.waiting.and_then(|waiting| waiting.obstacle);
    if let Some(obstacle) = obstacle.filter(|obstacle| !obstacle.member().is_some_and(may_be_gone))
    {
        let draft = Draft::new(kind(obstacle), severity, obstacle.what(), obstacle.remedy());
        drafts.push(Draft { member: obstacle.member(), ..draft });
    }
    if drafts.is_empty() {
        let draft = progress(facts, ensemble.waiting.map(|waiting| waiting.step), lasts_ms);
        let kind = if facts.service.is_read_only { Kind::ReadOnly } else { draft.kind };
        drafts.push(Draft { kind, ..draft });
    }
    drafts.into_iter().map(|draft| draft.since(facts.service.since_ms)).collect()
}

fn kind(obstacle: Obstacle) -> Kind {
    match obstacle {
        Obstacle::Newcomer => Kind::VoteWaits,
        Obstacle::Gap => Kind::HistoryGap,
        Obstacle::VoteUncounted(_) => Kind::VoteUncounted,
        Obstacle::LeaderLacks { .. } => Kind::HistoryDiffers,
        Obstacle::PromisedLater { .. } => Kind::EpochPromised,
        Obstacle::Unreachable(_) => Kind::LeaderUnreachable,
        Obstacle::TurnedAway(_) => Kind::LinkRefused,
        Obstacle::OtherAddress { .. } => Kind::AddressDiffers,
    }
}

/// Describes a step that ends by itself. Without one, the member has its history and applies it.
fn progress(facts: &Facts, step: Option<JoinStep>, lasts_ms: u64) -> Draft {
    const SNAPSHOT: &str = "wait; a large snapshot takes minutes";
    const MOMENT: &str = "wait a moment; if it lasts, ask the other members for their health";
    let after = |limit_ms, severity| if lasts_ms > limit_ms { severity } else { Severity::Note };
    let catching_up = |what: &str, remedy| {
        Draft::new(Kind::CatchingUp, after(LONG_CATCH_UP_MS, Severity::Warning), what, remedy)
    };
    match step {
        Some(JoinStep::Flushing) => Draft::new(
            Kind::AwaitingDisk,
            after(patience_ms(facts), Severity::Critical),
            "this member takes part in no election until its transaction log is written",
            "make room on the disk of dataLogDir if it is full, or find out why it is slow; the \
             member then joins by itself",
        ),
        Some(JoinStep::Electing) => {
            let severity = after(LONG_MS.max(5 * facts.tick_ms), Severity::Critical);
            Draft::new(Kind::Electing, severity, "no leader is elected yet", MOMENT)
        }
        Some(JoinStep::Connecting(sid)) => {
            catching_up(&format!("this member connects to server {sid}"), MOMENT)
        }
        Some(JoinStep::AwaitingLeader(sid)) => {
            catching_up(&format!("this member waits until server {sid} is ready for it"), MOMENT)
        }
        Some(JoinStep::Receiving(sid)) => {
            catching_up(&format!("server {sid} brings this member up to date"), SNAPSHOT)
        }
        Some(JoinStep::AwaitingFollowers) => {
            catching_up("this leader waits until a quorum has joined it", MOMENT)
        }
        Some(JoinStep::Synchronising) => {
            catching_up("this leader waits until enough members are up to date", SNAPSHOT)
        }
        None => catching_up("this member is up to date, and about to serve", MOMENT),
    }
}

/// Names servers with their verb.
fn servers(sids: &[Sid]) -> String {
    let names: Vec<String> = sids.iter().map(Sid::to_string).collect();
    match names.as_slice() {
        [] => "no server is".to_owned(),
        [one] => format!("server {one} is"),
        [most @ .., last] => format!("servers {} and {last} are", most.join(", ")),
    }
}
