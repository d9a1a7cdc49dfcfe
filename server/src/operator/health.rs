//! Gathers the facts from which [`oxkeeper_monitor::health`] judges the server, and reports changes
//! to the log and to the service manager.

use crate::dispatch::dispatcher::Dispatcher;
use crate::dispatch::reactor_handle::ReactorHandle;
use crate::dispatch::status::Status;
use crate::system::clock;
use crate::tls;
use log::{info, warn};
use oxkeeper_monitor::health::{
    Certificate, Facts, Finding, Health, Kind, ServiceFacts, Severity, shown_time,
};
use oxkeeper_monitor::service_manager;
use oxkeeper_zab::{ElectionCause, PeerCounts, Role, Sid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Interval between two looks at the server, if nobody asks.
const WATCH_INTERVAL_MS: u64 = 1_000;

/// Returns whether the server is well now. Takes the core's lock for a moment.
pub fn check(dispatcher: &Dispatcher) -> Health {
    let services = &dispatcher.services;
    let (config, notes, now) = (&services.config, &services.health, services.now());
    let (ensemble, is_read_only, status) = {
        let core = dispatcher.core();
        let ensemble = config.ensemble.as_ref().map(|own| notes.ensemble(own, core.peer()));
        (ensemble, core.is_read_only(), services.status.get())
    };
    let (since_ms, terms_ms) = notes.service();
    notes.assess(&Facts {
        now,
        tick_ms: config.tick_time_ms.into(),
        service: ServiceFacts {
            is_stopping: status == Status::Stopping,
            is_serving: status.is_serving(),
            is_read_only,
            since_ms,
            terms_ms,
        },
        ensemble,
        longest_turn_ms: longest_turn_ms(dispatcher),
        disk_full_since_ms: notes.disk_full_since_ms(),
        syncs: notes.fsyncs(config.storage.fsync_warning_threshold_ms.max(1).unsigned_abs()),
        clock: notes.clock(now),
        certificates: certificates(),
        dropped: config.security.dropped.clone(),
        misfits: tls::in_use().iter().flat_map(|context| context.misfits()).collect(),
    })
}

/// Returns how long the reactor that is furthest behind has been in its present turn; 0 if all wait
/// for events. Takes no lock.
pub fn longest_turn_ms(dispatcher: &Dispatcher) -> u64 {
    let now_ms = clock::now_ms();
    dispatcher
        .reactors
        .iter()
        .filter_map(ReactorHandle::turn_began_ms)
        .min()
        .map_or(0, |began_ms| now_ms.saturating_sub(began_ms))
}

/// Returns the certificates that this process shows to others.
fn certificates() -> Vec<Certificate> {
    let certificate = |context: Arc<tls::Context>| {
        let purpose = match context.options().family() {
            tls::Family::Client => "the port for clients",
            tls::Family::Quorum => "the links between servers",
            tls::Family::Metrics => "the port for metrics",
        };
        Some(Certificate { purpose: purpose.to_owned(), ends_ms: context.not_after()? * 1000 })
    };
    tls::in_use().into_iter().filter_map(certificate).collect()
}

/// Tells who leads, and what the way there has cost. The log and the console have it.
pub fn story_of_election(leader: Sid, counts: &PeerCounts) -> String {
    let cause = match counts.last_cause {
        ElectionCause::Start => "this server was started",
        ElectionCause::LinkLost => "the link to the leader had ended",
        ElectionCause::Silence => "the leader was silent",
        ElectionCause::HandOver => "the leader had handed over",
        ElectionCause::Other => "the ensemble had changed",
    };
    format!(
        "server {leader} leads now, after {} ms without a leader: {cause}",
        counts.last_leaderless_ms
    )
}

/// Reports each change once: to the log, and to the service manager.
#[derive(Default)]
pub struct HealthWatch {
    next_ms: u64,
    /// Leaders that were found, as far as the log has them.
    leaders: u64,
    /// The findings in the log that last, with their texts.
    reported: BTreeMap<(Kind, Option<Sid>), String>,
    summary: String,
}

impl HealthWatch {
    pub fn look(&mut self, dispatcher: &Dispatcher, now_ms: u64) {
        if now_ms < self.next_ms {
            return;
        }
        self.next_ms = now_ms + WATCH_INTERVAL_MS;
        self.report_leader(dispatcher);
        let health = check(dispatcher);
        self.report(&health);
        if dispatcher.services.is_announced.load(Ordering::SeqCst) {
            self.show(health.summary());
        }
    }

    fn report_leader(&mut self, dispatcher: &Dispatcher) {
        let (leader, role, counts) = {
            let core = dispatcher.core();
            let peer = core.peer();
            (peer.upstream().filter(|_| peer.is_serving()), peer.role(), core.counts().peer)
        };
        let leaders = counts.found_after.iter().sum();
        if let Some(leader) = leader.filter(|_| leaders != self.leaders) {
            self.leaders = leaders;
            // It begins with Java's words.
            let role = if role == Role::Leading { "LEADING" } else { "FOLLOWING" };
            info!(
                "{role} - LEADER ELECTION TOOK - {} MS; {}",
                counts.last_election_ms,
                story_of_election(leader, &counts)
            );
        }
    }

    fn report(&mut self, health: &Health) {
        let key = |finding: &Finding| (finding.kind, finding.member);
        let lasting: Vec<&Finding> =
            health.findings.iter().filter(|finding| finding.severity > Severity::Note).collect();
        self.reported.retain(|known, what| {
            // Without a quorum its finding names the missing ones.
            let is_named =
                known.0 == Kind::MemberMissing && health.finding(Kind::NoQuorum).is_some();
            let lasts = is_named || lasting.iter().any(|finding| key(finding) == *known);
            if !lasts {
                info!("Health: over: {what}");
            }
            lasts
        });
        for finding in lasting {
            self.reported.entry(key(finding)).or_insert_with(|| {
                warn!(
                    "Health: {} since {}: {}",
                    finding.what,
                    shown_time(finding.since_ms),
                    finding.remedy
                );
                finding.what.clone()
            });
        }
    }

    fn show(&mut self, summary: String) {
        if self.summary != summary {
            service_manager::show_status(&summary);
            self.summary = summary;
        }
    }
}
