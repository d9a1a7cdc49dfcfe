//! Tests of the checks as a whole, and the facts that the tests of single checks start from.

use super::server_lines::AnnouncedConfig;
use super::{HealthHistory, assess, disk_errors};
use crate::health::{
    ClockFacts, DisplayRole, EnsembleFacts, Facts, FsyncFacts, Kind, LearnerLag, MemberState,
    OwnLag, PeerContact, ServiceFacts, Serving, Severity, certificates,
};
use oxkeeper_proto::{Standing, Zxid};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_zab::{
    Config, JoinStep, LearnerView, LinkId, Member, MemberRole, Obstacle, Role, Sid, Waiting,
};
use std::collections::BTreeMap;

const NOW: Now = Now { mono_ms: 90_000_000, wall_ms: 1_700_000_000_000 };
const LONG_AGO_MS: u64 = NOW.mono_ms - 3_600_000;

pub(super) fn seconds_ago(seconds: u64) -> u64 {
    NOW.mono_ms - seconds * 1000
}

pub(super) fn standalone_facts() -> Facts {
    Facts {
        now: NOW,
        tick_ms: 500,
        started_ms: LONG_AGO_MS,
        unpaused_since_ms: LONG_AGO_MS,
        pauses: Default::default(),
        service: ServiceFacts {
            is_serving: true,
            since_ms: LONG_AGO_MS,
            ..ServiceFacts::default()
        },
        ensemble: None,
        former_member_id: None,
        has_autocreate_override: false,
        membership_wait: None,
        longest_turn_ms: 0,
        over_budget_since_ms: None,
        disk_full_since_ms: None,
        file_corruption: None,
        directory_problem: None,
        digest_mismatch: None,
        is_mismatch_recorded: false,
        replaced_data: None,
        undone_restore: None,
        possible_loss: None,
        has_too_few_with_data: false,
        disk_errors: disk_errors::DiskErrors::default(),
        connection_limits: Vec::new(),
        oversized_requests: None,
        sessions_ahead: Vec::new(),
        dropped_log_lines: None,
        unserved_ports: Vec::new(),
        refused_backups: Vec::new(),
        is_log_blocked: false,
        write_pending_since_ms: None,
        usages: Vec::new(),
        is_ephemeral_limit_deferred: false,
        fsyncs: FsyncFacts { threshold_ms: 1000, ..FsyncFacts::default() },
        clock: ClockFacts::default(),
        certificates: Vec::new(),
        hostname_mismatches: Vec::new(),
        unenforced_security: Vec::new(),
        sasl_without_jaas: 0,
        kerberos_problems: Vec::new(),
        keeper_znodes: Vec::new(),
        has_newer_znodes: false,
    }
}

/// Server 1 of three voters and an observer, all connected.
pub(super) fn member(role: Role) -> Facts {
    let sids = [Sid(1), Sid(2), Sid(3)];
    let mut config = Config::majority(
        sids.map(|sid| (sid, Member::participant("localhost", 2888, 3888))).into(),
    );
    let observer =
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2889, 3889) };
    config.members.insert(Sid(4), observer);
    let contact = PeerContact {
        is_connected: true,
        changed_ms: LONG_AGO_MS,
        last_contact_ms: Some(LONG_AGO_MS),
        config: Some(AnnouncedConfig::new(&config)),
    };
    let learner = |sid: i64| LearnerView {
        link: LinkId(sid.unsigned_abs()),
        sid: Sid(sid),
        is_observer: sid == 4,
        is_synced: true,
        heard_ms: seconds_ago(0),
        acknowledged: Zxid::new(1, 7),
        lags_since_ms: None,
    };
    let leader = if role == Role::Leading { Sid(1) } else { Sid(3) };
    let ensemble = EnsembleFacts {
        me: Sid(1),
        role,
        standing: Standing::Whole,
        is_unlisted_observer: false,
        has_auto_reconfig: false,
        has_oracle: false,
        has_observer_masters: false,
        leader: (role != Role::Looking).then_some(leader),
        config,
        pending_config: None,
        last_leader_contact_ms: None,
        contacts: [2, 3, 4].map(|sid| (Sid(sid), contact.clone())).into(),
        learners: if role == Role::Leading {
            vec![learner(2), learner(3), learner(4)]
        } else {
            Vec::new()
        },
        learner_lags: BTreeMap::new(),
        own_lag: None,
        tls_mismatches: BTreeMap::new(),
        differing_secrets: Default::default(),
        duplicate_ids: Vec::new(),
        joining_servers: BTreeMap::new(),
        sync_failures: BTreeMap::new(),
        last_incompatible_txn: None,
        digest_dispute: None,
        waiting: (role == Role::Looking)
            .then_some(Waiting { step: JoinStep::Electing, obstacle: None }),
        is_stalled: false,
        is_isolated: false,
        lease_lapsed_since_ms: None,
        last_proposed: Zxid::new(1, 7),
    };
    let service = ServiceFacts {
        is_serving: role != Role::Looking,
        since_ms: LONG_AGO_MS,
        ..ServiceFacts::default()
    };
    Facts { ensemble: Some(ensemble), service, ..standalone_facts() }
}

pub(super) fn found(facts: &Facts) -> Vec<(Kind, Severity, Option<i64>)> {
    let health = assess(facts, &mut HealthHistory::default());
    health
        .findings
        .iter()
        .map(|finding| (finding.kind, finding.severity, finding.member.map(|sid| sid.0)))
        .collect()
}

pub(super) fn changed(
    mut facts: Facts,
    change: impl FnOnce(&mut Facts, &mut EnsembleFacts),
) -> Facts {
    let mut ensemble = facts.ensemble.take().expect("a member");
    change(&mut facts, &mut ensemble);
    Facts { ensemble: Some(ensemble), ..facts }
}

/// Lets a server send a vote with this configuration.
pub(super) fn announce(ensemble: &mut EnsembleFacts, sid: i64, text: &str) {
    let config = Config::parse(text).expect("a configuration");
    let contact = ensemble.contacts.get_mut(&Sid(sid)).expect("connected");
    contact.config = Some(AnnouncedConfig::new(&config));
}

#[test]
fn serving_server_without_findings_is_healthy() {
    for (facts, summary) in [
        (standalone_facts(), "ok, standalone"),
        (member(Role::Leading), "ok, leader"),
        (member(Role::Following), "ok, follower"),
        (member(Role::Observing), "ok, observer"),
    ] {
        let health = assess(&facts, &mut HealthHistory::default());
        assert_eq!(health.findings, []);
        assert_eq!(
            (health.summary().as_str(), health.worst_severity(), health.is_ready()),
            (summary, Severity::Note, true)
        );
        assert!(health.members.iter().all(|member| member.has_same_voters == Some(true)));
    }
}

fn states(facts: &Facts) -> Vec<MemberState> {
    assess(facts, &mut HealthHistory::default()).members.iter().map(|it| it.presence).collect()
}

#[test]
fn only_heartbeats_show_that_another_member_is_up() {
    use MemberState::{Joining, Unknown, Up};
    let leader_heard = |role, seconds| {
        changed(member(role), |_, it| it.last_leader_contact_ms = Some(seconds_ago(seconds)))
    };
    let electing =
        changed(member(Role::Looking), |facts, _| facts.service.since_ms = seconds_ago(1));

    assert_eq!(states(&member(Role::Leading)), [Up; 4]);
    assert_eq!(states(&electing), [Joining, Unknown, Unknown, Unknown]);
    for role in [Role::Following, Role::Observing] {
        assert_eq!(states(&leader_heard(role, 3)), [Up, Unknown, Up, Unknown]);
        assert_eq!(states(&leader_heard(role, 4)), [Up, Unknown, Unknown, Unknown]);
        assert_eq!(found(&leader_heard(role, 4)), []);
    }
}

#[test]
fn leader_misses_an_observer_unless_observer_masters_are_configured() {
    let frozen = changed(member(Role::Leading), |_, ensemble| ensemble.learners.truncate(2));
    let never_started = changed(frozen.clone(), |_, it| drop(it.contacts.remove(&Sid(4))));

    for mut facts in [frozen, never_started] {
        let just_elected = changed(facts.clone(), |it, _| it.service.since_ms = seconds_ago(3));
        assert_ne!(states(&just_elected)[3], MemberState::Missing);

        let mut history = HealthHistory::default();
        assert_eq!(assess(&facts, &mut history).findings, []);
        facts.now = Now { mono_ms: NOW.mono_ms + 3_000, wall_ms: NOW.wall_ms + 3_000 };
        let finding = assess(&facts, &mut history).findings.remove(0);
        assert_eq!((finding.kind, finding.member), (Kind::MemberMissing, Some(Sid(4))));

        let with_masters = changed(facts, |_, ensemble| ensemble.has_observer_masters = true);
        assert_eq!(states(&with_masters)[3], MemberState::Unknown);
        assert_eq!(assess(&with_masters, &mut history).findings, []);
    }
}

#[test]
fn vote_counts_only_for_a_listed_voter_with_weight_and_all_its_data() {
    let voters = |change: fn(&mut EnsembleFacts)| {
        let facts = changed(member(Role::Following), |_, ensemble| change(ensemble));
        let members = assess(&facts, &mut HealthHistory::default()).members;
        members.iter().filter(|it| it.has_vote).map(|it| it.sid.0).collect::<Vec<_>>()
    };
    fn take_weight(ensemble: &mut EnsembleFacts) {
        ensemble.config.groups = vec![(1, vec![Sid(1), Sid(2), Sid(3)])];
        ensemble.config.weights = [(Sid(1), 1), (Sid(2), 0), (Sid(3), 1)].into();
    }

    assert_eq!(voters(|_| {}), [1, 2, 3]);
    assert_eq!(voters(take_weight), [1, 3]);
    assert_eq!(voters(|it| it.standing = Standing::New), [2, 3]);
    assert_eq!(voters(|it| it.standing = Standing::Gap), [2, 3]);
    assert_eq!(voters(|it| announce(it, 3, "server.2=b:1:2\nserver.3=c:1:2")), [2, 3]);
}

#[test]
fn standalone_health_covers_reactors_disk_clock_and_certificates() {
    let certificate = |days: i64| {
        let (part, not_after) =
            (oxkeeper_tls::CredentialKind::Own, NOW.wall_ms / 1000 + days * 86_400);
        let (name, not_before) = ("CN=zk".to_owned(), not_after - 180 * 86_400);
        let lifetimes =
            vec![oxkeeper_tls::ValidityPeriod { part, name, begins: not_before, ends: not_after }];
        certificates::CertificateStatus { purpose: "clients", lifetimes, problems: Vec::new() }
    };
    let cases: [(Facts, Option<(Kind, Severity)>); 18] = [
        (Facts { longest_turn_ms: 3_000, ..standalone_facts() }, None),
        (Facts { over_budget_since_ms: Some(seconds_ago(2)), ..standalone_facts() }, None),
        (
            Facts { over_budget_since_ms: Some(seconds_ago(3)), ..standalone_facts() },
            Some((Kind::OutputBacklog, Severity::Warning)),
        ),
        (
            Facts { longest_turn_ms: 3_001, ..standalone_facts() },
            Some((Kind::ReactorStalled, Severity::Warning)),
        ),
        (
            Facts { longest_turn_ms: 10_001, ..standalone_facts() },
            Some((Kind::ReactorStalled, Severity::Critical)),
        ),
        (
            Facts { disk_full_since_ms: Some(seconds_ago(9)), ..standalone_facts() },
            Some((Kind::DiskFull, Severity::Critical)),
        ),
        (
            Facts {
                fsyncs: FsyncFacts {
                    running_since_ms: Some(seconds_ago(2)),
                    ..standalone_facts().fsyncs
                },
                ..standalone_facts()
            },
            Some((Kind::SlowSyncs, Severity::Warning)),
        ),
        (
            Facts {
                fsyncs: FsyncFacts {
                    running_since_ms: Some(seconds_ago(11)),
                    ..standalone_facts().fsyncs
                },
                ..standalone_facts()
            },
            Some((Kind::SlowSyncs, Severity::Critical)),
        ),
        (
            Facts {
                fsyncs: FsyncFacts {
                    slow_count: 1,
                    last_ms: seconds_ago(59),
                    ..standalone_facts().fsyncs
                },
                ..standalone_facts()
            },
            Some((Kind::SlowSyncs, Severity::Warning)),
        ),
        (
            Facts {
                fsyncs: FsyncFacts {
                    slow_count: 1,
                    last_ms: seconds_ago(61),
                    ..standalone_facts().fsyncs
                },
                ..standalone_facts()
            },
            None,
        ),
        (
            Facts {
                clock: ClockFacts { jump: Some((-60_000, seconds_ago(9))), ahead_ms: None },
                ..standalone_facts()
            },
            Some((Kind::Clock, Severity::Warning)),
        ),
        (
            Facts {
                clock: ClockFacts { jump: Some((-60_000, seconds_ago(601))), ahead_ms: None },
                ..standalone_facts()
            },
            None,
        ),
        (
            Facts {
                clock: ClockFacts { jump: None, ahead_ms: Some(-1_001) },
                ..standalone_facts()
            },
            Some((Kind::Clock, Severity::Warning)),
        ),
        (
            Facts { clock: ClockFacts { jump: None, ahead_ms: Some(9_000) }, ..standalone_facts() },
            None,
        ),
        (
            Facts {
                clock: ClockFacts { jump: None, ahead_ms: Some(10_001) },
                ..standalone_facts()
            },
            Some((Kind::Clock, Severity::Warning)),
        ),
        (Facts { certificates: vec![certificate(30)], ..standalone_facts() }, None),
        (
            Facts { certificates: vec![certificate(29)], ..standalone_facts() },
            Some((Kind::Certificate, Severity::Warning)),
        ),
        (
            Facts { certificates: vec![certificate(-1)], ..standalone_facts() },
            Some((Kind::Certificate, Severity::Critical)),
        ),
    ];
    for (facts, expected) in cases {
        let expected: Vec<_> =
            expected.into_iter().map(|(kind, severity)| (kind, severity, None)).collect();
        assert_eq!(found(&facts), expected, "{facts:?}");
    }
    let full = assess(
        &Facts { disk_full_since_ms: Some(seconds_ago(9)), ..standalone_facts() },
        &mut HealthHistory::default(),
    );
    assert_eq!(
        (full.serving, full.is_ready(), full.verdict_line().as_str()),
        (Serving::Reads, false, "the disk is full: reads only")
    );
    assert_eq!(full.findings[0].since_ms, NOW.wall_ms - 9_000);
}

#[test]
fn leader_reports_missing_lagging_and_differently_configured_members() {
    let missing = changed(member(Role::Leading), |_, ensemble| {
        ensemble.learners.remove(0);
        ensemble
            .contacts
            .insert(Sid(2), PeerContact { changed_ms: seconds_ago(20), ..PeerContact::default() });
    });
    assert_eq!(found(&missing), [(Kind::MemberMissing, Severity::Warning, Some(2))]);
    let health = assess(&missing, &mut HealthHistory::default());
    assert_eq!(
        (health.findings[0].since_ms, health.missing_member_count()),
        (NOW.wall_ms - 20_000, 1)
    );
    assert!(
        health.summary().starts_with("leader, but server 2 is missing (since "),
        "{}",
        health.summary()
    );
    // A process that stands still keeps its link for a while.
    let paused = changed(member(Role::Leading), |_, ensemble| {
        ensemble.learners[1].heard_ms = seconds_ago(4)
    });
    assert_eq!(found(&paused), [(Kind::MemberMissing, Severity::Warning, Some(3))]);
    let lagging = changed(member(Role::Leading), |_, ensemble| {
        ensemble.last_proposed = Zxid::new(1, 12);
        ensemble.learner_lags.insert(Sid(2), lag_of(4));
    });
    assert_eq!(found(&lagging), [(Kind::MemberBehind, Severity::Warning, Some(2))]);
    assert_eq!(assess(&lagging, &mut HealthHistory::default()).members[1].lag_txns, Some(5));
    let differs = changed(member(Role::Leading), |_, ensemble| {
        announce(ensemble, 3, "server.1=a:2888:3888\nserver.3=c:2888:3888");
        // This one has not heard of a reconfiguration yet.
        announce(ensemble, 2, "server.2=b:2888:3888\nversion=9");
    });
    assert_eq!(found(&differs), [(Kind::MemberDiffers, Severity::Warning, Some(3))]);
}

pub(super) fn lag_of(seconds: u64) -> LearnerLag {
    LearnerLag { position: Zxid::new(1, 7), since_ms: seconds_ago(seconds), is_log_slow: false }
}

#[test]
fn replication_lag_blames_the_disk_only_with_evidence() {
    let leader = |sid, lag| {
        changed(member(Role::Leading), |_, ensemble| {
            ensemble.learner_lags = [(Sid(sid), lag)].into()
        })
    };
    let observer = changed(member(Role::Observing), |_, ensemble| {
        ensemble.own_lag = Some(OwnLag { delay_ms: 32_000, is_skew_measured: true });
    });
    assert_eq!(found(&leader(4, lag_of(3))), []);
    for (facts, sid, cause) in [
        (leader(2, lag_of(32)), 2, "network"),
        (leader(4, lag_of(32)), 4, "network"),
        (leader(2, LearnerLag { is_log_slow: true, ..lag_of(32) }), 2, "disk"),
        (observer, 1, "network"),
    ] {
        assert_eq!(found(&facts), [(Kind::MemberBehind, Severity::Warning, Some(sid))]);
        let finding = assess(&facts, &mut HealthHistory::default()).findings.remove(0);
        assert!(finding.message.contains("replication lag of 32"), "{finding:?}");
        for suspect in ["network", "disk", "clock"] {
            assert_eq!(finding.remedy.contains(suspect), suspect == cause, "{finding:?}");
        }
    }
}

#[test]
fn wildcard_address_is_reported_only_for_other_members() {
    let facts = changed(member(Role::Following), |_, ensemble| {
        ensemble
            .config
            .members
            .extend([1, 2].map(|sid| (Sid(sid), Member::participant("::", 2888, 3888))));
    });
    assert_eq!(found(&facts), [(Kind::MemberAddress, Severity::Warning, Some(2))]);
}

#[test]
fn an_isolated_server_warns_while_it_keeps_its_role() {
    for role in [Role::Leading, Role::Following] {
        let facts = changed(member(role), |_, ensemble| ensemble.is_isolated = true);
        assert_eq!(found(&facts), [(Kind::NoQuorum, Severity::Warning, None)]);
    }
}

#[test]
fn server_without_a_lease_is_neither_healthy_nor_ready() {
    for (role, kind) in [
        (Role::Observing, Kind::LeaderUnreachable),
        (Role::Following, Kind::LeaderUnreachable),
        (Role::Leading, Kind::NoQuorum),
    ] {
        let facts = changed(member(role), |_, ensemble| {
            ensemble.lease_lapsed_since_ms = Some(seconds_ago(10));
        });
        assert_eq!(found(&facts), [(kind, Severity::Critical, None)]);
        assert!(!assess(&facts, &mut HealthHistory::default()).is_ready());
    }
}

#[test]
fn slow_median_fsync_is_a_warning() {
    let mut facts = standalone_facts();
    facts.fsyncs.is_median_slow = true;
    assert_eq!(found(&facts), [(Kind::SlowSyncs, Severity::Warning, None)]);
}

#[test]
fn leaderless_member_reports_the_reason() {
    let gone = PeerContact { changed_ms: seconds_ago(20), ..PeerContact::default() };
    let isolated = changed(member(Role::Looking), |facts, ensemble| {
        facts.service.since_ms = seconds_ago(20);
        ensemble.contacts = [(Sid(2), gone.clone()), (Sid(3), gone.clone())].into();
    });
    assert_eq!(found(&isolated), [(Kind::NoQuorum, Severity::Critical, None)]);
    let health = assess(&isolated, &mut HealthHistory::default());
    assert!(
        health.summary().starts_with("not serving: no quorum: servers 2 and 3 are missing (since "),
        "{}",
        health.summary()
    );
    assert_eq!(
        (health.verdict_line().as_str(), health.is_ready()),
        ("not serving requests", false)
    );
    let read_only = changed(isolated, |facts, _| facts.service.is_read_only = true);
    let health = assess(&read_only, &mut HealthHistory::default());
    assert_eq!(
        (health.serving, health.role, health.is_ready()),
        (Serving::Reads, DisplayRole::ReadOnly, true)
    );

    let electing = |seconds: u64| {
        changed(member(Role::Looking), |facts, ensemble| {
            facts.service.since_ms = seconds_ago(seconds);
            ensemble
                .contacts
                .values_mut()
                .for_each(|contact| contact.last_contact_ms = Some(seconds_ago(0)));
        })
    };
    assert_eq!(found(&electing(2)), [(Kind::Electing, Severity::Note, None)]);
    assert_eq!(found(&electing(11)), [(Kind::Electing, Severity::Critical, None)]);
    // Processes that stand still do not vote.
    let paused = changed(electing(11), |_, ensemble| {
        ensemble
            .contacts
            .values_mut()
            .for_each(|contact| contact.last_contact_ms = Some(LONG_AGO_MS))
    });
    assert_eq!(found(&paused), [(Kind::NoQuorum, Severity::Critical, None)]);
    let joining = changed(member(Role::Following), |facts, ensemble| {
        (facts.service.is_serving, facts.service.since_ms) = (false, seconds_ago(5));
        ensemble.waiting = Some(Waiting { step: JoinStep::Receiving(Sid(3)), obstacle: None });
    });
    assert_eq!(found(&joining), [(Kind::CatchingUp, Severity::Note, None)]);
}

#[test]
fn observer_reports_missing_voters_only_after_trying_to_connect() {
    // Server 2 was restarted long ago, and the leader has just gone.
    let looking = |seconds: u64| {
        changed(member(Role::Looking), |facts, ensemble| {
            facts.service.since_ms = seconds_ago(seconds);
            let lost = |changed_ms| PeerContact { changed_ms, ..PeerContact::default() };
            let first = PeerContact { is_connected: true, ..lost(LONG_AGO_MS) };
            ensemble.me = Sid(4);
            ensemble.contacts = [
                (Sid(1), PeerContact { last_contact_ms: Some(seconds_ago(0)), ..first }),
                (Sid(2), lost(LONG_AGO_MS)),
                (Sid(3), lost(seconds_ago(seconds))),
            ]
            .into();
            let obstacle = Some(Obstacle::Unreachable(Sid(3)));
            ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle });
        })
    };
    assert_eq!(found(&looking(0)), [(Kind::Electing, Severity::Note, None)]);
    assert_eq!(found(&looking(5)), [(Kind::NoQuorum, Severity::Critical, None)]);
}

#[test]
fn starting_voter_reports_no_quorum_only_after_the_grace_period() {
    let started = |seconds: u64| {
        changed(member(Role::Looking), |facts, ensemble| {
            facts.started_ms = seconds_ago(seconds);
            facts.service.since_ms = facts.started_ms;
            let replaced = PeerContact { changed_ms: seconds_ago(0), ..PeerContact::default() };
            ensemble.contacts = [(Sid(2), replaced)].into();
            ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle: None });
        })
    };
    assert_eq!(found(&started(2)), [(Kind::Electing, Severity::Note, None)]);
    assert_eq!(found(&started(5)), [(Kind::NoQuorum, Severity::Critical, None)]);
}

#[test]
fn refusal_is_reported_while_the_leader_closes_each_new_election_link() {
    let closed = |seconds: u64| {
        changed(member(Role::Looking), |_, ensemble| {
            let contact =
                PeerContact { changed_ms: seconds_ago(seconds), ..PeerContact::default() };
            ensemble.contacts.values_mut().for_each(|it| *it = contact.clone());
            let obstacle = Some(Obstacle::RejectedByLeader(Sid(3)));
            ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle });
        })
    };
    assert_eq!(found(&closed(0))[0], (Kind::LinkRefused, Severity::Critical, Some(3)));
    assert_eq!(found(&closed(20)), [(Kind::NoQuorum, Severity::Critical, None)]);
}

#[test]
fn unreachable_leader_is_reported_only_while_its_election_link_is_up() {
    let blocked = changed(member(Role::Looking), |_, ensemble| {
        ensemble.contacts.values_mut().for_each(|one| one.last_contact_ms = Some(seconds_ago(1)));
        let obstacle = Some(Obstacle::Unreachable(Sid(3)));
        ensemble.waiting = Some(Waiting { step: JoinStep::Electing, obstacle });
    });
    assert_eq!(found(&blocked), [(Kind::LeaderUnreachable, Severity::Critical, Some(3))]);
    assert!(assess(&blocked, &mut HealthHistory::default()).findings[0].remedy.contains("DNS"));
    let gone = changed(blocked, |_, ensemble| {
        ensemble.contacts.insert(Sid(3), PeerContact::default());
    });
    assert_eq!(
        found(&gone),
        [
            (Kind::Electing, Severity::Critical, None),
            (Kind::MemberMissing, Severity::Warning, Some(3))
        ]
    );
}

#[test]
fn write_stall_fails_the_quorum_probe_immediately_and_readiness_later() {
    let waiting =
        |ms| Facts { write_pending_since_ms: Some(NOW.mono_ms - ms), ..standalone_facts() };
    assert_eq!(found(&waiting(1_500)), []);
    let reported_by_leader =
        changed(member(Role::Observing), |_, ensemble| ensemble.is_stalled = true);
    for facts in [waiting(1_501), reported_by_leader] {
        let mut history = HealthHistory::default();
        let health = assess(&facts, &mut history);
        assert_eq!(found(&facts), [(Kind::WritesStalled, Severity::Critical, None)]);
        assert_eq!(
            (health.serving, health.is_ready(), health.quorum_line().as_str()),
            (Serving::Reads, true, "writes do not complete: reads only")
        );
        let now = Now { mono_ms: NOW.mono_ms + 11_000, wall_ms: NOW.wall_ms + 11_000 };
        assert!(!assess(&Facts { now, ..facts }, &mut history).is_ready());
    }
}

#[test]
fn process_pause_causes_no_false_health_findings() {
    let woken = changed(member(Role::Leading), |facts, ensemble| {
        facts.longest_turn_ms = 20_000;
        facts.fsyncs.running_since_ms = Some(seconds_ago(20));
        facts.write_pending_since_ms = Some(seconds_ago(20));
        ensemble.learners[0].heard_ms = seconds_ago(20);
        ensemble.learner_lags.insert(Sid(3), lag_of(20));
    });
    assert_eq!(found(&woken).len(), 5);
    assert_eq!(found(&Facts { unpaused_since_ms: seconds_ago(0), ..woken }), []);
}

#[test]
fn findings_keep_their_start_time_and_frequent_elections_are_reported() {
    let mut history = HealthHistory::default();
    let skewed = changed(member(Role::Following), |facts, _| facts.clock.ahead_ms = Some(-5_000));
    let first = assess(&skewed, &mut history).findings[0].since_ms;
    let later = Now { mono_ms: NOW.mono_ms + 7_000, wall_ms: NOW.wall_ms + 7_000 };
    assert_eq!(assess(&Facts { now: later, ..skewed }, &mut history).findings[0].since_ms, first);
    let unstable = changed(member(Role::Following), |facts, _| {
        facts.service.leader_changes_ms = [899, 600, 300, 60].map(seconds_ago).into()
    });
    assert_eq!(found(&unstable), [(Kind::Elections, Severity::Warning, None)]);
    let stable =
        changed(unstable, |facts, _| facts.service.leader_changes_ms[0] = seconds_ago(901));
    assert_eq!(found(&stable), []);
}
