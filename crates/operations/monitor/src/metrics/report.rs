//! The list of keys and values that `mntr` (with `zk_` before each key) and the admin server print.
//!
//! Order: gauges, sets of gauges, counters, sets of counters, summaries, sets of summaries, each as
//! in the table. ZooKeeper has the same groups and no defined order within one.

use std::collections::BTreeMap;
use std::fmt;

use super::number::JavaDouble;
use super::prometheus::Family;
use super::registry::{LifetimeCounter, Reading, SummaryReading};
use super::table::{Counter, CounterSet, Gauge, GaugeKind, GaugeSet, Summary, SummarySet};
use crate::health::{Health, Kind, Serving};
use oxkeeper_replica::core::CoreCounts;
use oxkeeper_zab::ElectionCause;

/// A value as it is printed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// Printed as it is.
    Integer(i64),
    /// Printed as Java prints a double.
    Decimal(f64),
    /// Printed as it is.
    Text(&'a str),
}

impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Integer(value) => value.fmt(f),
            Value::Decimal(value) => JavaDouble(*value).fmt(f),
            Value::Text(value) => f.write_str(value),
        }
    }
}

/// The gauges of the running server. The registry fills some of them itself, see `table`.
#[derive(Clone, Debug)]
pub struct GaugeValues {
    /// Whether the server is not serving requests. Most gauges are then not exported.
    is_not_serving: bool,
    values: [Option<Value<'static>>; Gauge::ALL.len()],
    pub(super) sets: [BTreeMap<String, i64>; GaugeSet::ALL.len()],
}

impl Default for GaugeValues {
    fn default() -> Self {
        Self {
            is_not_serving: false,
            values: [None; Gauge::ALL.len()],
            sets: [const { BTreeMap::new() }; GaugeSet::ALL.len()],
        }
    }
}

impl GaugeValues {
    /// Returns the gauges of a member without a leader. As in ZooKeeper, only
    /// `outstanding_tls_handshake` is then exported to Prometheus.
    pub fn not_serving() -> Self {
        Self { is_not_serving: true, ..Self::default() }
    }

    /// Whether the gauge is printed.
    fn has(&self, gauge: Gauge) -> bool {
        !self.is_not_serving || gauge == Gauge::OutstandingTlsHandshake
    }

    /// Sets a gauge. A [`GaugeKind::RoleInteger`] gauge is printed only if it has been set.
    pub fn set(&mut self, gauge: Gauge, value: i64) -> &mut Self {
        self.values[gauge.index()] = Some(match gauge.detail() {
            GaugeKind::Decimal => Value::Decimal(value as f64),
            GaugeKind::Integer | GaugeKind::RoleInteger => Value::Integer(value),
        });
        self
    }

    /// Sets a gauge that is a decimal.
    pub fn set_decimal(&mut self, gauge: Gauge, value: f64) -> &mut Self {
        assert_eq!(gauge.detail(), GaugeKind::Decimal, "{} is an integer", gauge.name());
        self.values[gauge.index()] = Some(Value::Decimal(value));
        self
    }

    /// Sets the gauge of a key. A key that is too long for a metric name is ignored.
    pub fn set_for_key(&mut self, set: GaugeSet, key: &str, value: i64) -> &mut Self {
        if key.len() <= super::registry::MAX_KEY_BYTES {
            self.sets[set.index()].insert(key.to_owned(), value);
        }
        self
    }

    /// Calls `each` with every printed gauge and its value.
    pub(super) fn for_each_gauge(&self, reading: &Reading, mut each: impl FnMut(Gauge, f64)) {
        let mut filled = self.clone();
        filled.fill(reading);
        for gauge in Gauge::ALL.iter().filter(|gauge| self.has(**gauge)) {
            match (gauge.detail(), filled.values[gauge.index()]) {
                (_, Some(Value::Integer(value))) => each(*gauge, value as f64),
                (_, Some(Value::Decimal(value))) => each(*gauge, value),
                (GaugeKind::RoleInteger, None) | (_, Some(Value::Text(_))) => {}
                (_, None) => each(*gauge, 0.0),
            }
        }
    }

    /// Returns the printed sets with their values by key.
    pub(super) fn gauge_sets(&self) -> impl Iterator<Item = (GaugeSet, &BTreeMap<String, i64>)> {
        let sets = if self.is_not_serving { &[] } else { GaugeSet::ALL };
        sets.iter().map(|set| (*set, &self.sets[set.index()]))
    }

    /// Sets the gauges whose values come from the registry.
    fn fill(&mut self, reading: &Reading) {
        self.set_decimal(Gauge::AvgLatency, reading.latency.average())
            .set(Gauge::MinLatency, reading.latency.min)
            .set(Gauge::MaxLatency, reading.latency.max)
            .set(Gauge::PacketsReceived, reading.packets_received as i64)
            .set(Gauge::PacketsSent, reading.packets_sent as i64)
            .set(Gauge::LastClientResponseSize, reading.response_sizes.last)
            .set(Gauge::MinClientResponseSize, reading.response_sizes.min)
            .set(Gauge::MaxClientResponseSize, reading.response_sizes.max)
            .set(
                Gauge::AuthFailedCount,
                reading.lifetime_counter(LifetimeCounter::AuthFailed) as i64,
            )
            .set(
                Gauge::NonMtlsRemoteConnCount,
                reading.lifetime_counter(LifetimeCounter::NonMtlsRemote) as i64,
            )
            .set(
                Gauge::NonMtlsLocalConnCount,
                reading.lifetime_counter(LifetimeCounter::NonMtlsLocal) as i64,
            );
    }
}

/// Calls `each` with every key, without prefix, and its value. The first error ends it.
pub fn report<E>(
    reading: &Reading,
    gauges: &GaugeValues,
    mut each: impl FnMut(&str, Value<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let mut gauges = gauges.clone();
    gauges.fill(reading);

    for gauge in Gauge::ALL {
        match (gauge.detail(), gauges.values[gauge.index()]) {
            (_, Some(value)) => each(gauge.name(), value)?,
            (GaugeKind::Integer, None) => each(gauge.name(), Value::Integer(0))?,
            (GaugeKind::Decimal, None) => each(gauge.name(), Value::Decimal(0.0))?,
            (GaugeKind::RoleInteger, None) => {}
        }
    }
    for set in GaugeSet::ALL {
        for (key, value) in &gauges.sets[set.index()] {
            each(&format!("{key}_{}", set.name()), Value::Integer(*value))?;
        }
    }

    for counter in Counter::ALL {
        each(counter.name(), Value::Integer(reading.counter(*counter) as i64))?;
    }
    for set in CounterSet::ALL {
        for (key, value) in reading.counter_set(*set) {
            each(&format!("{key}_{}", set.name()), Value::Integer(*value as i64))?;
        }
    }

    for summary in Summary::ALL {
        report_summary(summary.name(), reading.summary(*summary), &mut each)?;
    }
    for set in SummarySet::ALL {
        for (key, summary) in reading.summary_set(*set) {
            report_summary(&format!("{key}_{}", set.name()), summary, &mut each)?;
        }
    }
    Ok(())
}

/// Calls `each` with the keys that `mntr` gains with the Prometheus provider: the `_count` and
/// `_sum` of summaries, and the metrics of the process. Keys with labels are left out, because
/// collectors such as telegraf give up at the first brace.
pub fn report_provider_keys<E>(
    families: &[Family],
    mut each: impl FnMut(&str, Value<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let is_new = |family: &&Family| family.kind == "summary" || family.name.starts_with("process_");
    for family in families.iter().filter(is_new) {
        for sample in family.samples.iter().filter(|sample| sample.labels.is_empty()) {
            each(&format!("{}{}", family.name, sample.suffix), Value::Decimal(sample.value))?;
        }
    }
    Ok(())
}

/// Calls `each` with Oxkeeper's additional keys: health, denials and election statistics.
pub fn report_oxkeeper_keys<E>(
    reading: &Reading,
    health: &Health,
    elections: Option<&CoreCounts>,
    mut each: impl FnMut(&str, i64) -> Result<(), E>,
) -> Result<(), E> {
    each("oxkeeper_serving", i64::from(health.serving == Serving::All))?;
    each("oxkeeper_disk_full", i64::from(health.finding(Kind::DiskFull).is_some()))?;
    each("oxkeeper_missing_members", health.missing_member_count() as i64)?;
    each("oxkeeper_findings", health.problem_count() as i64)?;
    each("oxkeeper_denied_requests", reading.lifetime_counter(LifetimeCounter::Denied) as i64)?;

    let Some(CoreCounts { kept, resubmitted, peer, .. }) = elections else { return Ok(()) };
    for (cause, count) in ElectionCause::ALL.iter().zip(peer.leaders_found_by_cause) {
        each(&format!("oxkeeper_leader_found_{}", cause.name()), count as i64)?;
    }
    each("oxkeeper_leaderless_ms", peer.leaderless_ms as i64)?;
    each("oxkeeper_last_leaderless_ms", peer.last_leaderless_ms as i64)?;
    each("oxkeeper_last_election_ms", peer.last_election_ms as i64)?;
    each("oxkeeper_kept_connections", *kept as i64)?;
    each("oxkeeper_requests_handed_on", *resubmitted as i64)
}

fn report_summary<E>(
    name: &str,
    summary: &SummaryReading,
    each: &mut impl FnMut(&str, Value<'_>) -> Result<(), E>,
) -> Result<(), E> {
    each(&format!("avg_{name}"), Value::Decimal(summary.average()))?;
    each(&format!("min_{name}"), Value::Integer(summary.min))?;
    each(&format!("max_{name}"), Value::Integer(summary.max))?;
    each(&format!("cnt_{name}"), Value::Integer(summary.count as i64))?;
    each(&format!("sum_{name}"), Value::Integer(summary.sum))?;

    for (prefix, value) in
        ["p50", "p95", "p99", "p999"].iter().zip(summary.percentiles.iter().flatten())
    {
        each(&format!("{prefix}_{name}"), Value::Integer(*value))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::registry::Metrics;
    use super::*;

    fn lines(metrics: &Metrics, gauges: &GaugeValues) -> Vec<String> {
        let mut lines = Vec::new();
        report(&metrics.read(), gauges, |key, value| {
            lines.push(format!("{key} {value}"));
            Ok::<(), ()>(())
        })
        .expect("no error was given");
        lines
    }

    #[test]
    fn gauges_are_printed_by_their_kind_and_role() {
        let metrics = Metrics::new();
        let mut gauges = GaugeValues::default();
        let fresh = lines(&metrics, &gauges);
        for present in [
            "znode_count 0",
            "avg_latency 0.0",
            "connection_drop_probability 0.0",
            "last_client_response_size -1",
        ] {
            assert!(fresh.iter().any(|line| line == present), "{present}");
        }
        assert!(!fresh.iter().any(|line| line.starts_with("learners ")));
        metrics.increment_lifetime_counter(LifetimeCounter::NonMtlsLocal);
        metrics.record(|recorder| recorder.requests_done(super::super::RequestKind::Read, 3, 1));
        gauges
            .set(Gauge::ZnodeCount, 5)
            .set(Gauge::Learners, 0)
            .set(Gauge::ConnectionDropProbability, 1);
        gauges.set_for_key(GaugeSet::QuotaCountLimitPerNamespace, "app", 10);
        let filled = lines(&metrics, &gauges);
        for present in [
            "znode_count 5",
            "learners 0",
            "connection_drop_probability 1.0",
            "app_quota_count_limit_per_namespace 10",
            "non_mtls_local_conn_count 1",
            "avg_latency 3.0",
            "max_latency 3",
            "avg_readlatency 3.0",
            "p999_readlatency 3",
        ] {
            assert!(filled.iter().any(|line| line == present), "{present}");
        }
        assert_eq!(filled.len(), fresh.len() + 2);
    }

    #[test]
    fn server_gauges_are_omitted_while_not_serving() {
        let gauges = GaugeValues::not_serving();
        let mut printed = Vec::new();
        gauges.for_each_gauge(&Metrics::new().read(), |gauge, _| printed.push(gauge.name()));
        assert_eq!(printed, ["outstanding_tls_handshake"]);
        assert_eq!(gauges.gauge_sets().count(), 0);
    }

    #[test]
    fn report_stops_at_the_first_error() {
        let mut calls = 0;
        let result = report(&Metrics::new().read(), &GaugeValues::default(), |_, _| {
            calls += 1;
            if calls == 3 { Err("full") } else { Ok(()) }
        });
        assert_eq!((result, calls), (Err("full"), 3));
    }
}
