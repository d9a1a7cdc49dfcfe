//! Prometheus metrics for client flow control: the memory used by unsent responses
//! (`oxkeeper.maxUnsentBytes`), and the counters of each rate limit rule.

use oxkeeper_monitor::metrics::prometheus::{Family, Sample};
use oxkeeper_replica::limits::Limits;
use oxkeeper_replica::limits::rates::Limit;
use std::sync::atomic::Ordering::Relaxed;

/// Returns the metric families. The per-rule families are omitted if there are no rules.
pub fn families(limits: &Limits) -> Vec<Family> {
    let family = |name: &str, kind, help: &str, samples| Family {
        name: name.to_owned(),
        kind,
        help: help.to_owned(),
        samples,
    };
    let unlabelled = |value: f64| vec![Sample { suffix: "", labels: Vec::new(), value }];

    let rules = limits.rates.rules();
    let by_rule = |value: fn(&Limit) -> f64| {
        let sample = |limit: &Limit| {
            let mode = if limit.rule.is_count_only { "count" } else { "delay" };
            let labels = vec![("rule", limit.rule.subject.to_string()), ("mode", mode.to_owned())];
            Sample { suffix: "", labels, value: value(limit) }
        };
        rules.iter().map(|limit| sample(limit)).collect()
    };

    let mut families = vec![
        family(
            "oxkeeper_unsent_bytes",
            "gauge",
            "Memory used by responses and watch events that are waiting to be sent to clients.",
            unlabelled(limits.unsent.used_bytes() as f64),
        ),
        family(
            "oxkeeper_unsent_limit_bytes",
            "gauge",
            "Limit for oxkeeper_unsent_bytes (oxkeeper.maxUnsentBytes).",
            unlabelled(limits.unsent.max_bytes() as f64),
        ),
        family(
            "oxkeeper_unsent_ceiling_bytes",
            "gauge",
            "Value of oxkeeper_unsent_bytes above which steady readers of responses are closed.",
            unlabelled(limits.unsent.reader_ceiling_bytes() as f64),
        ),
        family(
            "oxkeeper_unsent_closed_connections_total",
            "counter",
            "Slow client connections closed because oxkeeper.maxUnsentBytes was exceeded.",
            unlabelled(limits.unsent.evictions() as f64),
        ),
        family(
            "oxkeeper_rate_limits_outdated",
            "gauge",
            "1 if the rate limits file is invalid or unreadable and the previous rules are still \
             active.",
            unlabelled(f64::from(u8::from(limits.rates.is_outdated.load(Relaxed)))),
        ),
        family(
            "oxkeeper_rate_limit_requests_total",
            "counter",
            "Requests that matched a rate limit rule.",
            by_rule(|limit| limit.requests.load(Relaxed) as f64),
        ),
        family(
            "oxkeeper_rate_limit_exceeded_total",
            "counter",
            "Requests that exceeded a rate limit rule.",
            by_rule(|limit| limit.exceeded.load(Relaxed) as f64),
        ),
        family(
            "oxkeeper_rate_limit_delay_seconds_total",
            "counter",
            "Total time by which a rate limit rule delayed requests.",
            by_rule(|limit| limit.delayed_ms.load(Relaxed) as f64 / 1e3),
        ),
    ];
    families.retain(|family| !family.samples.is_empty());
    families
}
