//! Polls `oxkeeper.rateLimitsFile` and applies changed rules without a restart. If the file is
//! invalid, the previous rules stay active. Also logs each exceeded rule, at most once a minute.

use crate::dispatch::dispatcher::Dispatcher;
use log::{error, info, warn};
use oxkeeper_config::Failure;
use oxkeeper_config::rate_limits::{self, RateLimitsError};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::limits::rates::{Limit, Rates, Rule};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::system::thread_group::{ShutdownStage, ThreadGroup};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum time between two warnings about the same rule.
const REPORT_INTERVAL_MS: u64 = 60_000;

/// The state of a rule when it was last logged.
struct Report {
    limit: Arc<Limit>,
    /// The total number of requests that had exceeded the rule at `at_ms`.
    exceeded: u64,
    at_ms: u64,
}

/// Installs the configured rules and starts the polling thread, if `oxkeeper.rateLimitsFile` is
/// set.
///
/// # Errors
/// A thread cannot be spawned.
pub fn start(threads: &mut ThreadGroup, dispatcher: &Arc<Dispatcher>) -> Result<(), Failure> {
    let Some(path) = dispatcher.services.config.clients.rate_limits_file.clone() else {
        return Ok(());
    };

    // Install the rules before the reactors start, because after a reload they already have
    // clients.
    let rules = Ok(dispatcher.services.config.clients.rate_limits.clone());
    apply(&dispatcher.reactors[0].limits.rates, &path, &rules);

    let dispatcher = dispatcher.clone();
    threads
        .spawn(ShutdownStage::Maintenance, "RateLimits", move || run(&dispatcher, &path))
        .map(drop)
}

fn run(dispatcher: &Dispatcher, path: &Path) {
    // All reactors share one set of limits, so those of the first are those of all.
    let rates = &dispatcher.reactors[0].limits.rates;
    // `handled` is the content that was last applied, and `last` that of the previous read.
    let mut handled = Ok(dispatcher.services.config.clients.rate_limits.clone());
    let mut last = handled.clone();
    let mut reports = Vec::new();

    while !dispatcher.services.is_stopping() {
        std::thread::park_timeout(POLL_INTERVAL);

        let read = rate_limits::read(path);
        // An editor may be in the middle of writing the file, so a change is applied only when two
        // consecutive reads agree.
        if read != handled && read == last {
            handled = read.clone();
            apply(rates, path, &handled);
            for reactor in &dispatcher.reactors {
                reactor.wakeup.wake();
            }
        }
        last = read;

        log_exceeded_rules(rates, &mut reports);
    }
}

fn apply(rates: &Rates, path: &Path, read: &Result<Vec<Rule>, RateLimitsError>) {
    rates.is_outdated.store(read.is_err(), Relaxed);
    match read {
        Ok(rules) => {
            rates.replace(rules);
            info!("Loaded rate limits from {}: {} active", path.display(), rules.len());
        }
        Err(error) => {
            error!("Cannot reload the rate limits; the previous rules stay active: {error}")
        }
    }
}

fn log_exceeded_rules(rates: &Rates, reports: &mut Vec<Report>) {
    let rules = rates.rules();
    let now_ms = clock::now_ms();
    reports.retain(|report| rules.iter().any(|limit| Arc::ptr_eq(limit, &report.limit)));

    for limit in rules.iter() {
        let exceeded = limit.exceeded.load(Relaxed);
        let at = reports.iter().position(|report| Arc::ptr_eq(limit, &report.limit));
        let last = at.map(|at| &reports[at]);
        let before = last.map_or(0, |last| last.exceeded);
        let due_ms = last.map_or(0, |last| last.at_ms + REPORT_INTERVAL_MS);
        if exceeded == before || now_ms < due_ms {
            continue;
        }

        let (consequence, remedy) = match limit.rule.is_count_only {
            true => ("were counted but not delayed", "Remove mode=count to delay such requests"),
            false => ("were delayed", "Raise the limit if this load is expected"),
        };
        warn!(
            "Rate limit exceeded for {}: {} requests {consequence}, most recently from session \
             {}. {remedy}",
            limit.rule.subject,
            exceeded - before,
            SessionId(limit.last_session.load(Relaxed))
        );

        if let Some(at) = at {
            reports.swap_remove(at);
        }
        reports.push(Report { limit: limit.clone(), exceeded, at_ms: now_ms });
    }
}
