use super::*;
use crate::config::quorum::{Quorum, Sid};
use crate::lease::state::Leases;
use crate::wire::heartbeat::{LeaseMessage, LeaseMessageKind};
use Clients::*;
use Event::*;

const FAULT_MS: u64 = 50_000;

/// What server 1 of three observes after the fault.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// It keeps its role, but the heartbeat times out.
    Silence,
    /// Its role in epoch 1 ends at once.
    Reset,
    ResetWithoutLease,
    /// Its role ends when the lease is already stale.
    LateReset,
    /// Server 2 answers a probe. It has no leader either.
    VoterLooks,
    /// Server 2 answers a probe after this round trip. It has a leader.
    VoterFollows(u64),
    VotersRefuse,
    Connecting,
    AdmittedTo(i64),
    JoinFailed,
    OwnPause,
    KeepClientsMs(u64),
}

#[derive(Debug, PartialEq)]
enum Clients {
    /// The lease alone decides.
    Kept,
    /// New clients wait too.
    KeptAndAccepted,
    KeptUntilFailover,
    Disconnected,
}

fn clients_after(elapsed_ms: u64, events: &[Event]) -> Clients {
    let leases = Leases::new(Sid(1));
    leases.lock().set_quorums(vec![Quorum::Majority((1..=3).map(Sid).collect())]);
    leases.lock().renew(FAULT_MS, FAULT_MS);
    let mut isolation = Isolation::new(10_000);
    let mut situation = Situation {
        leaderless_since_ms: None,
        has_heartbeat_timed_out: false,
        attempt: None,
        own_pauses: PauseTracker::default(),
    };
    isolation.update(FAULT_MS, &situation, &leases.lock());

    let now_ms = FAULT_MS + elapsed_ms;
    for &event in events {
        match event {
            Silence => situation.has_heartbeat_timed_out = true,
            Reset | ResetWithoutLease | LateReset => {
                let end_ms = if matches!(event, LateReset) { FAULT_MS + 600 } else { FAULT_MS };
                let role = ServedRole { epoch: 1, was_leased: !matches!(event, ResetWithoutLease) };
                isolation.record_role_end(end_ms, role, FAULT_MS, 700, &leases.lock());
                situation.leaderless_since_ms = Some(end_ms);
            }
            VoterLooks => leases.lock().record_reachable(now_ms, Sid(2), true),
            VoterFollows(round_trip_ms) => {
                let reply = LeaseMessage {
                    from: Sid(2),
                    to: Sid(1),
                    epoch: (now_ms - round_trip_ms).cast_signed(),
                    body: LeaseMessageKind::ProbeReply { is_leaderless: false },
                };
                leases.handle_heartbeat(now_ms, Sid(2), reply);
            }
            VotersRefuse => {
                leases.record_refusal(now_ms, Sid(2));
                leases.record_refusal(now_ms, Sid(3));
            }
            Connecting => situation.attempt = Some(JoinAttempt::Connecting),
            AdmittedTo(epoch) => situation.attempt = Some(JoinAttempt::Admitted { epoch }),
            JoinFailed => isolation.record_failed_join(),
            OwnPause => situation.own_pauses.tick(now_ms),
            KeepClientsMs(limit_ms) => isolation.set_limit(Some(limit_ms)),
        }
    }

    let assessment = isolation.update(now_ms, &situation, &leases.lock());
    let isolated_ms = isolation.isolated_for_ms(now_ms, situation.own_pauses);
    if assessment.is_limit_reached || isolated_ms >= ISOLATION_GRACE_MS {
        return Disconnected;
    }
    match assessment.new_outage {
        None | Some(Outage::Unknown) => Kept,
        Some(Outage::Shared) => KeptAndAccepted,
        Some(Outage::Isolated) => KeptUntilFailover,
    }
}

fn assert_table(table: &[(u64, &[Event], Clients)]) {
    for (elapsed_ms, events, expected) in table {
        assert_eq!(clients_after(*elapsed_ms, events), *expected, "{elapsed_ms} ms, {events:?}");
    }
}

#[test]
fn clients_wait_only_while_an_election_can_succeed() {
    assert_table(&[
        (999, &[Reset], Kept),
        (1000, &[Reset], Disconnected),
        (5000, &[Reset, VoterLooks], Kept),
        (5000, &[Reset, VoterFollows(0)], Disconnected),
        (5000, &[Reset, OwnPause], Kept),
    ]);
}

#[test]
fn voters_on_a_lan_get_time_to_answer_after_the_grace_period() {
    assert_table(&[
        (1000, &[Reset, VoterFollows(0)], KeptUntilFailover),
        (1029, &[Reset, VoterFollows(0)], KeptUntilFailover),
        (1030, &[Reset, VoterFollows(0)], Disconnected),
        (1000, &[ResetWithoutLease, VoterFollows(0)], Disconnected),
    ]);
}

#[test]
fn a_silent_outage_keeps_clients_while_they_can_fail_over() {
    assert_table(&[
        (999, &[Silence], Kept),
        (1000, &[Silence], KeptUntilFailover),
        (9999, &[Silence], KeptUntilFailover),
        (10_000, &[Silence], Disconnected),
        (3000, &[Silence, KeepClientsMs(3000)], Disconnected),
        (5000, &[Silence, VoterFollows(0)], Kept),
        (5000, &[Silence, VoterLooks], KeptAndAccepted),
        (5000, &[LateReset], KeptUntilFailover),
        (5000, &[LateReset, VotersRefuse], Disconnected),
        (10_000, &[LateReset], Disconnected),
    ]);
}

#[test]
fn a_joining_server_keeps_the_clients_that_a_lease_or_a_new_leader_protects() {
    assert_table(&[
        (5000, &[Reset, Connecting], KeptUntilFailover),
        (5000, &[Reset, JoinFailed, Connecting], Disconnected),
        (10_000, &[Reset, Connecting], Disconnected),
        (1599, &[Reset, VoterFollows(200)], KeptUntilFailover),
        (1600, &[Reset, VoterFollows(200)], Disconnected),
        (5000, &[Reset, AdmittedTo(1)], Kept),
        (5000, &[ResetWithoutLease, Connecting], Disconnected),
        (5000, &[ResetWithoutLease, AdmittedTo(1)], Disconnected),
        (5000, &[ResetWithoutLease, AdmittedTo(2)], Kept),
    ]);
}
