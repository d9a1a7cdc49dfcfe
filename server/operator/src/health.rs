//! Collects the inputs of the [`oxkeeper_monitor::health`] checks, and reports changes to the log
//! and the service manager (systemd).
//!
//! A *finding* is one problem that a check reports. A *turn* is one iteration of a reactor's event
//! loop.

use crate::limits::{self, Audience};
use log::{info, warn};
use oxkeeper_admin_api::health::Unlisted;
use oxkeeper_monitor::health::clickhouse::KEEPER_ZNODES;
use oxkeeper_monitor::health::{
    EnsembleFacts, Facts, Finding, Health, Kind, ServiceFacts, Severity, format_time,
};
use oxkeeper_monitor::{logging, service_manager};
use oxkeeper_proto::ZooKeeperVersion;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_server_node::dispatch::status::Status;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::tls;
use oxkeeper_zab::{ElectionCause, LearnerView, PeerCounts, Role, Sid};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// The interval of background health checks.
const CHECK_INTERVAL_MS: u64 = 1_000;

/// Returns the current health, with only the details that unauthenticated clients may see.
pub(crate) fn check(dispatcher: &Dispatcher) -> Health {
    check_for(dispatcher, Audience::Client(&[]))
}

/// Returns the current health. Briefly locks the core and the tree.
pub(crate) fn check_for(dispatcher: &Dispatcher, audience: Audience<'_>) -> Health {
    let services = &dispatcher.services;
    let config = &services.config;
    let observations = &services.health;
    let now = services.now();

    // Except at shutdown, the status changes only while the core is locked. Reading the status
    // under that lock keeps it consistent with the values that are read from the core.
    let core = dispatcher.core();
    let mut ensemble = config
        .ensemble
        .as_ref()
        .map(|startup_config| observations.ensemble(startup_config, core.peer(), now.mono_ms));
    let write_pending_since_ms = observations.sample_write_progress(&core, now.mono_ms);
    let is_read_only = core.is_read_only();
    let status = services.status.get();
    let (since_ms, leader_changes_ms) = observations.service_history();
    let protection = core.peer().session_protection(now.mono_ms);
    let key_record = core.peer().session_key();
    let is_rollback_prepared = core.peer().is_rollback_prepared();
    let undone_restore = observations.replacements.undone_restore(core.peer());
    let possible_loss = observations.replacements.possible_loss(core.peer());
    let has_too_few_with_data = core.peer().has_too_few_with_data(now.mono_ms);
    drop(core);

    // A transaction that the snapshot for a rollback covers is no obstacle.
    if let Some(ensemble) = &mut ensemble {
        let covered = *unpoisoned(services.readable_after.lock());
        ensemble.last_incompatible_txn.take_if(|zxid| Some(*zxid) <= covered);
    }

    let tree = dispatcher.tree();
    let keeper_znodes = KEEPER_ZNODES.into_iter().filter(|path| tree.get(path).is_some()).collect();
    // ZooKeeper 3.4 has neither container nor TTL znodes.
    let is_for_3_4 = config.compatible_with == Some(ZooKeeperVersion::V3_4);
    let has_newer_znodes = is_for_3_4 && tree.any_container_or_ttl_node().is_some();
    let last_zxid = tree.last_zxid();
    let sessions = protection.map(|it| {
        super::session_protection::describe(services, it, key_record, is_rollback_prepared, &tree)
    });
    drop(tree);

    let (wanted_voters, membership_wait) = super::membership::report(dispatcher);
    let unlisted = ensemble.as_ref().and_then(|ensemble| describe_unlisted(dispatcher, ensemble));
    let sees_clients = audience.sees_clients(services);
    let health = observations.assess(&Facts {
        now,
        tick_ms: config.tick_time_ms.into(),
        started_ms: observations.started_ms,
        unpaused_since_ms: observations.pause_tracker.since_ms(now.mono_ms),
        pauses: observations.pause_tracker.recent(),
        service: ServiceFacts {
            is_stopping: status == Status::Stopping,
            is_serving: status.is_serving(),
            is_read_only,
            since_ms,
            leader_changes_ms,
        },
        ensemble,
        former_member_id: services.former_member_id,
        has_autocreate_override: config.storage.db_autocreate == Some(true),
        membership_wait,
        longest_turn_ms: longest_turn_ms(dispatcher, now.mono_ms),
        over_budget_since_ms: dispatcher.reactors[0].limits.unsent.exceeded_since_ms(now.mono_ms),
        disk_full_since_ms: observations.disk_full_since_ms(),
        file_corruption: observations.file_corruption(),
        directory_problem: observations.directory_problem(),
        disk_errors: observations.disk_writes.errors(),
        digest_mismatch: observations.replacements.mismatch().map(|it| it.zxid),
        is_mismatch_recorded: observations.replacements.mismatch().is_some_and(|it| it.is_recorded),
        replaced_data: observations.replacements.last(),
        undone_restore,
        possible_loss,
        has_too_few_with_data,
        connection_limits: observations
            .refused_connections
            .reached_limits(now.mono_ms, sees_clients),
        oversized_requests: observations.refused_clients.oversized_requests(sees_clients),
        sessions_ahead: observations.refused_clients.sessions_ahead(last_zxid, sees_clients),
        refused_backups: observations.refused_backups.latest(now.mono_ms, sees_clients),
        dropped_log_lines: logging::dropped_while_stalled(),
        unserved_ports: super::ports::unserved(services),
        is_log_blocked: dispatcher.services.log_gate.is_blocked(),
        write_pending_since_ms,
        usages: limits::usages(dispatcher, audience, now.mono_ms),
        is_ephemeral_limit_deferred: config.nodes.is_close_session_txn_deferred,
        fsyncs: observations.fsyncs(config, now.mono_ms),
        clock: observations.clock(now),
        certificates: super::certificates::active_certificates(status.is_serving()),
        unenforced_security: config.security.unenforced.clone(),
        sasl_without_jaas: observations.sasl_without_jaas(),
        kerberos_problems: oxkeeper_server_runtime::sasl::kerberos_watch::problems(),
        keeper_znodes,
        has_newer_znodes,
        hostname_mismatches: tls::active_contexts()
            .iter()
            .flat_map(|context| context.hostname_mismatches())
            .collect(),
    });
    Health {
        ports: super::ports::list(services),
        wanted_voters,
        sessions,
        unlisted,
        backups: *unpoisoned(observations.backups.lock()),
        quorum_certificate_error: config.ensemble.as_ref().and_then(tls::quorum_certificate_error),
        ..health
    }
}

/// Lists the learners that `preflight` and a reload must know of, since they may be refused later.
fn describe_unlisted(dispatcher: &Dispatcher, ensemble: &EnsembleFacts) -> Option<Unlisted> {
    let links = dispatcher.links.as_ref()?;
    let is_unlisted = |learner: &&LearnerView| {
        !ensemble.config.members.contains_key(&learner.sid)
            && links.get(learner.link).is_some_and(|link| !link.is_authenticated)
    };

    Some(Unlisted {
        are_admitted: dispatcher.services.config.ensemble.as_ref()?.options.admits_unlisted_servers,
        learners: ensemble.learners.iter().filter(is_unlisted).map(|it| it.sid.0).collect(),
    })
}

/// Returns how long the reactor that is furthest behind has been in its current turn; 0 if all wait
/// for events. Takes no lock.
pub(crate) fn longest_turn_ms(dispatcher: &Dispatcher, now_ms: u64) -> u64 {
    dispatcher
        .reactors
        .iter()
        .filter_map(ReactorHandle::turn_started_ms)
        .min()
        .map_or(0, |began_ms| now_ms.saturating_sub(began_ms))
}

/// Describes the last election for the log and the console: leader, duration and cause.
pub(crate) fn describe_election(leader: Sid, counts: &PeerCounts) -> String {
    let cause = match counts.last_cause {
        ElectionCause::Start => "this server was started",
        ElectionCause::LinkLost => "the connection to the leader was lost",
        ElectionCause::Silence => "heartbeats timed out",
        ElectionCause::LeadershipTransfer => "leadership was transferred",
        ElectionCause::Other => "the ensemble changed",
    };
    format!(
        "server {leader} is the leader, after {} ms without a leader: {cause}",
        counts.last_leaderless_ms
    )
}

/// Identifies a finding across checks: its kind, the member that it concerns, and its subject.
type FindingKey = (Kind, Option<Sid>, String);

/// Runs the health checks periodically, and reports each change once to the log and the service
/// manager.
#[derive(Default)]
pub struct HealthReporter {
    next_check_ms: u64,
    /// The number of completed elections at the time of the last election log line.
    logged_elections: u64,
    /// The logged findings that are still open, each with its logged severity and message.
    reported: BTreeMap<FindingKey, (Severity, String)>,
    /// The status line that was last sent to the service manager.
    notified_summary: String,
}

impl HealthReporter {
    pub fn poll(&mut self, dispatcher: &Dispatcher, now_ms: u64) {
        if now_ms < self.next_check_ms {
            return;
        }
        self.next_check_ms = now_ms + CHECK_INTERVAL_MS;

        logging::report_ended_stalls();
        self.log_new_leader(dispatcher);
        let health = check_for(dispatcher, Audience::Operator);
        self.log_findings(&health);
        if dispatcher.services.is_ready_notified.load(Ordering::SeqCst) {
            self.notify_service_manager(health.summary());
        }
    }

    fn log_new_leader(&mut self, dispatcher: &Dispatcher) {
        let core = dispatcher.core();
        let leader = core.peer().upstream();
        let is_serving = core.peer().is_serving();
        let role = core.peer().role();
        let counts = core.counts().peer;
        drop(core);

        let elections = counts.leaders_found_by_cause.iter().sum();
        if let Some(leader) = leader
            && is_serving
            && elections != self.logged_elections
        {
            self.logged_elections = elections;
            // Up to the semicolon, the line has ZooKeeper's wording.
            let role = if role == Role::Leading { "LEADING" } else { "FOLLOWING" };
            info!(
                "{role} - LEADER ELECTION TOOK - {} MS; {}",
                counts.last_election_ms,
                describe_election(leader, &counts)
            );
        }
    }

    /// Logs the findings that were resolved, and those that are new or have become more severe.
    fn log_findings(&mut self, health: &Health) {
        let key = |finding: &Finding| (finding.kind, finding.member, finding.subject.clone());
        let active: Vec<&Finding> =
            health.findings.iter().filter(|finding| finding.severity > Severity::Note).collect();

        self.reported.retain(|reported_key, (_, message)| {
            let (kind, _, _) = reported_key;
            // `no-quorum` replaces the findings about missing members. Those members are still
            // missing, so their findings must not be logged as resolved.
            let is_replaced =
                *kind == Kind::MemberMissing && health.finding(Kind::NoQuorum).is_some();
            let is_active =
                is_replaced || active.iter().any(|finding| key(finding) == *reported_key);
            if !is_active {
                info!("Health: resolved: {message} [{}]", kind.name());
            }
            is_active
        });

        for finding in active {
            let is_new_or_worse = self
                .reported
                .get(&key(finding))
                .is_none_or(|(logged_severity, _)| *logged_severity < finding.severity);
            if is_new_or_worse {
                warn!(
                    "Health: {} since {}: {} [{}]",
                    finding.message,
                    format_time(finding.since_ms),
                    finding.remedy,
                    finding.kind.name()
                );
                self.reported.insert(key(finding), (finding.severity, finding.message.clone()));
            }
        }
    }

    fn notify_service_manager(&mut self, summary: String) {
        if self.notified_summary != summary {
            service_manager::notify_status(&summary);
            self.notified_summary = summary;
        }
    }
}
