//! Metrics with the names and types of ZooKeeper's Prometheus provider (3.9): for `/metrics`, and,
//! with that provider, for `mntr` and the AdminServer's `monitor`.
//!
//! A counter has its plain name without `_total`, a summary has quantiles, `_count` and `_sum`, and
//! a set has the label `key`. Quantiles cover the last ten minutes, as in Java. Families that begin
//! with `oxkeeper_` are ours.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::histogram::Distribution;
use super::number::JavaDouble;
use super::registry::{Distributions, LifetimeCounter, Metrics, Reading, Stage, SummaryReading};
use super::report::GaugeValues;
use super::table::{Counter, CounterSet, Detail, Summary, SummarySet};
use crate::health::{Headroom, Health, Kind, Limit, Serving, Severity};
use oxkeeper_base::unpoisoned;
use oxkeeper_replica::core::CoreCounts;
use oxkeeper_zab::ElectionCause;

/// Quantiles cover the last `WINDOW`. The window advances in steps of `WINDOW / STEPS`.
const WINDOW: Duration = Duration::from_secs(600);
const STEPS: u32 = 10;

/// Upper bounds of the buckets of Oxkeeper's histograms, in microseconds.
const BOUNDS_US: [i64; 16] = [
    100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
];

const MICROS_PER_MS: i64 = 1000;

/// A metric with all its samples.
#[derive(Clone, Debug, PartialEq)]
pub struct Family {
    pub name: String,
    /// `counter`, `gauge`, `summary` or `histogram`.
    pub kind: &'static str,
    pub help: String,
    pub samples: Vec<Sample>,
}

/// One value of a metric.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The suffix of the name: none, `_count`, `_sum` or `_bucket`.
    pub suffix: &'static str,
    pub labels: Vec<(&'static str, String)>,
    pub value: f64,
}

impl Family {
    /// Returns a family without samples.
    fn new(name: &str, kind: &'static str, meaning: &str) -> Self {
        Self { name: name.to_owned(), kind, help: help(meaning), samples: Vec::new() }
    }

    /// Adds a sample without labels.
    fn with_value(mut self, value: f64) -> Self {
        self.samples.push(Sample { suffix: "", labels: Vec::new(), value });
        self
    }

    fn push(&mut self, suffix: &'static str, labels: &[(&'static str, &str)], value: f64) {
        let labels = labels.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        self.samples.push(Sample { suffix, labels, value });
    }

    /// Whether ZooKeeper lacks this family.
    #[must_use]
    pub fn is_oxkeeper_only(&self) -> bool {
        self.name.starts_with("oxkeeper_")
    }

    /// Calls `each` with the key and the value of each sample, as `mntr` prints them.
    pub fn for_each_key(&self, mut each: impl FnMut(&str, f64)) {
        for sample in &self.samples {
            let mut key = format!("{}{}", self.name, sample.suffix);
            if !sample.labels.is_empty() {
                let labels: Vec<String> = sample
                    .labels
                    .iter()
                    .map(|(name, value)| format!("{name}=\"{value}\""))
                    .collect();
                let _ = write!(key, "{{{}}}", labels.join(","));
            }
            each(&key, sample.value);
        }
    }
}

/// Turns a description from the metric table into a sentence, without its markers.
fn help(meaning: &str) -> String {
    let text = meaning.strip_prefix("quorum: ").unwrap_or(meaning);
    let text = text.split("; filled by the registry").next().unwrap_or(text);
    let text = match text.strip_prefix("neutral: ") {
        Some(reason) => format!("Always 0: {reason}"),
        None => text[..1].to_uppercase() + &text[1..],
    };
    if text.ends_with('.') { text } else { text + "." }
}

/// Returns the families in the text format, version 0.0.4.
#[must_use]
pub fn text(families: &[Family]) -> String {
    let mut out = String::new();
    for Family { name, kind, help, samples } in families {
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        let _ = write!(out, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
        for sample in samples {
            write_sample(&mut out, name, sample);
        }
    }
    out
}

fn write_sample(out: &mut String, name: &str, Sample { suffix, labels, value }: &Sample) {
    let _ = write!(out, "{name}{suffix}");
    for (index, (label, text)) in labels.iter().enumerate() {
        let escaped = text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let _ = write!(out, "{}{label}=\"{escaped}\"", if index == 0 { '{' } else { ',' });
    }
    if !labels.is_empty() {
        out.push('}');
    }

    // The format spells infinity as Go does.
    let _ = if value.is_infinite() {
        writeln!(out, " {}Inf", if *value > 0.0 { '+' } else { '-' })
    } else {
        writeln!(out, " {}", JavaDouble(*value))
    };
}

/// Turns readings into families. It keeps earlier distributions for the quantiles.
#[derive(Default)]
pub struct Exporter {
    /// Earlier copies of the cumulative distributions with their times, oldest first. Subtracting
    /// one from the current distributions gives the values recorded since its time.
    history: Mutex<VecDeque<(Instant, Distributions)>>,
}

impl Exporter {
    /// Returns the families of ZooKeeper's metrics and Oxkeeper's latency histograms.
    pub fn families(
        &self,
        metrics: &Metrics,
        reading: &Reading,
        gauges: &GaugeValues,
        now: Instant,
    ) -> Vec<Family> {
        let current = metrics.distributions();
        let earlier = self.earlier(&current, now);

        let mut families = Vec::new();
        gauges.for_each_gauge(reading, |gauge, value| {
            families.push(Family::new(gauge.name(), "gauge", gauge.meaning()).with_value(value))
        });
        for (set, values) in gauges.gauge_sets() {
            let mut family = Family::new(set.name(), "gauge", set.meaning());
            for (key, value) in values {
                family.push("", &[("key", key)], *value as f64);
            }
            families.push(family);
        }

        for counter in Counter::ALL {
            families.push(
                Family::new(counter.name(), "counter", counter.meaning())
                    .with_value(reading.counter(*counter) as f64),
            );
        }
        for set in CounterSet::ALL {
            let mut family = Family::new(set.name(), "counter", set.meaning());
            for (key, value) in reading.counter_set(*set) {
                family.push("", &[("key", key)], *value as f64);
            }
            families.push(family);
        }

        for summary in Summary::ALL {
            let mut family = Family::new(summary.name(), "summary", summary.meaning());
            let recent = current.summary(*summary).since(&earlier.summary(*summary));
            push_summary(&mut family, None, summary.detail(), &recent, reading.summary(*summary));
            families.push(family);
        }
        for set in SummarySet::ALL {
            let mut family = Family::new(set.name(), "summary", set.meaning());
            for (key, summary) in reading.summary_set(*set) {
                let recent = current.for_key(*set, key).since(&earlier.for_key(*set, key));
                push_summary(&mut family, Some(key), set.detail(), &recent, summary);
            }
            families.push(family);
        }

        let denied = Family::new(
            "oxkeeper_denied_requests_total",
            "counter",
            "Requests of this server's clients that an ACL denied with NoAuth. Each denied read of a multiRead counts.",
        );
        families.push(denied.with_value(reading.lifetime_counter(LifetimeCounter::Denied) as f64));
        families.push(request_durations(&current, reading));
        families.push(stage_durations(&current, reading));
        families
    }

    /// Returns the distributions at the beginning of the present window, and keeps `current` for
    /// later ones.
    fn earlier(&self, current: &Distributions, now: Instant) -> Distributions {
        let mut history = unpoisoned(self.history.lock());

        // Of the entries that are older than the window, the newest is kept. It marks the start of
        // the window, which is thus never shorter than `WINDOW`.
        while history.get(1).is_some_and(|(at, _)| now.saturating_duration_since(*at) >= WINDOW) {
            history.pop_front();
        }
        if history.back().is_none_or(|(at, _)| now.saturating_duration_since(*at) >= WINDOW / STEPS)
        {
            history.push_back((now, current.clone()));
        }

        match history.front() {
            Some((at, earlier)) if now.saturating_duration_since(*at) >= WINDOW => earlier.clone(),
            _ => Distributions::default(),
        }
    }
}

fn push_summary(
    family: &mut Family,
    key: Option<&str>,
    detail: Detail,
    recent: &Distribution,
    summary: &SummaryReading,
) {
    let quantiles: &[(f64, &str)] = match detail {
        Detail::Basic => &[(0.5, "0.5")],
        Detail::Advanced => &[(0.5, "0.5"), (0.9, "0.9"), (0.99, "0.99")],
    };

    let key = key.map(|key| ("key", key));
    for (quantile, name) in quantiles {
        let labels: Vec<_> = key.into_iter().chain([("quantile", *name)]).collect();
        // A quantile is the middle of a bucket, which may lie outside the range of the observed
        // values. It is therefore clamped to that range.
        let value = recent.quantile(*quantile);
        let value = if value.is_nan() {
            value
        } else {
            value.clamp(summary.min as f64, summary.max.max(summary.min) as f64)
        };
        family.push("", &labels, value);
    }

    let labels: Vec<_> = key.into_iter().collect();
    family.push("_count", &labels, summary.count as f64);
    family.push("_sum", &labels, summary.sum as f64);
}

/// Returns a histogram of request latencies. Unlike quantiles, histograms can be added up over an
/// ensemble.
fn request_durations(current: &Distributions, reading: &Reading) -> Family {
    let mut family = Family::new(
        "oxkeeper_request_duration_seconds",
        "histogram",
        "Time from receiving a request to replying, with millisecond resolution.",
    );
    for (kind, summary) in [("read", Summary::ReadLatency), ("update", Summary::UpdateLatency)] {
        let distribution = current.summary(summary);
        let sum = reading.summary(summary).sum;
        push_histogram(&mut family, ("kind", kind), &distribution, MICROS_PER_MS, sum);
    }
    family
}

fn stage_durations(current: &Distributions, reading: &Reading) -> Family {
    let mut family = Family::new(
        "oxkeeper_stage_duration_seconds",
        "histogram",
        "Duration of each write stage. The resolution is a microsecond for log_write and \
         log_sync, otherwise a millisecond.",
    );

    for (stage, summary) in [
        ("prepare_queue", Summary::PrepProcessorQueueTime),
        ("log_queue", Summary::SyncProcessorQueueTime),
        ("log_queue_and_sync", Summary::SyncProcessorQueueAndFlushTime),
    ] {
        let distribution = current.summary(summary);
        let sum = reading.summary(summary).sum;
        push_histogram(&mut family, ("stage", stage), &distribution, MICROS_PER_MS, sum);
    }

    for stage in Stage::ALL {
        let (distribution, sum) = current.stage(stage);
        push_histogram(&mut family, ("stage", stage.name()), distribution, 1, *sum);
    }
    family
}

/// Adds the samples of a histogram, in seconds. `unit_us` is the number of microseconds in one unit
/// of `distribution` and `sum`.
fn push_histogram(
    family: &mut Family,
    label: (&'static str, &str),
    distribution: &Distribution,
    unit_us: i64,
    sum: i64,
) {
    for bound_us in BOUNDS_US {
        let bound = JavaDouble(bound_us as f64 / 1e6).to_string();
        family.push(
            "_bucket",
            &[label, ("le", &bound)],
            distribution.count_up_to(bound_us / unit_us) as f64,
        );
    }

    let count = distribution.count() as f64;
    family.push("_bucket", &[label, ("le", "+Inf")], count);
    family.push("_sum", &[label], sum as f64 * unit_us as f64 / 1e6);
    family.push("_count", &[label], count);
}

/// Returns whether the server is healthy, for alerts.
#[must_use]
pub fn health(health: &Health, version: &str) -> Vec<Family> {
    let gauge = |name: &str, help: &str| Family::new(name, "gauge", help);
    let flag = |is_set: bool| f64::from(u8::from(is_set));

    let mut findings = gauge(
        "oxkeeper_findings",
        "Health check warnings and critical results, by kind. See /api/health on the AdminServer \
         for details.",
    );
    for kind in Kind::ALL {
        let count = health
            .findings
            .iter()
            .filter(|finding| finding.kind == *kind && finding.severity > Severity::Note)
            .count();
        findings.push("", &[("kind", kind.name())], count as f64);
    }

    let mut build =
        gauge("oxkeeper_build_info", "The version of the server; the value is always 1.");
    build.push("", &[("version", version)], 1.0);

    let mut backup_age = gauge(
        "oxkeeper_backup_age_seconds",
        "Time since the last good backup of this server. The label `kind` is `any`, or `scheduled` \
         for one with `--retain-days`. Absent without such a backup.",
    );
    if let Some(backups) = health.backups {
        for (kind, time_ms) in [("any", Some(backups.last_ms)), ("scheduled", backups.scheduled_ms)]
        {
            if let Some(time_ms) = time_ms {
                let age_ms = health.now_ms.saturating_sub(time_ms).max(0);
                backup_age.push("", &[("kind", kind)], (age_ms / 1000) as f64);
            }
        }
    }

    vec![
        gauge("oxkeeper_serving", "1 if clients of this server can read and write, otherwise 0.")
            .with_value(flag(health.serving == Serving::All)),
        gauge("oxkeeper_disk_full", "1 while the transaction log disk is full.")
            .with_value(flag(health.finding(Kind::DiskFull).is_some())),
        gauge("oxkeeper_missing_members", "Ensemble members that this server cannot reach.")
            .with_value(health.missing_member_count() as f64),
        gauge("oxkeeper_wanted_voters", "The number in oxkeeper.ensembleSizeFile, or 0.")
            .with_value(health.wanted_voters.unwrap_or(0) as f64),
        findings,
        backup_age,
        build,
    ]
    .into_iter()
    .chain(limits(&health.headroom))
    .collect()
}

/// Returns how near the server is to each limit. No label names a znode or a client, since anybody
/// may read the metrics and the number of series has to stay small.
fn limits(headroom: &[Headroom]) -> [Family; 4] {
    let gauge = |name: &str, help: &str| Family::new(name, "gauge", help);
    let of_limit = |limit: Limit| headroom.iter().filter(move |it| it.usage.limit == limit);

    let mut used = gauge(
        "oxkeeper_limit_used_ratio",
        "Highest usage of a limit, by health check; 1 at the limit. Znode, session and packet \
         sizes are reported from 0.8, counters from 0.9.",
    );
    let mut left = gauge(
        "oxkeeper_limit_left_seconds",
        "Time until a limit is reached at the growth rate of the last 15 minutes; +Inf without \
         growth.",
    );
    for limit in Limit::ALL {
        let label = [("kind", limit.kind().name())];
        used.push("", &label, of_limit(limit).map(|it| it.usage.ratio()).fold(0.0, f64::max));
        let left_ms = of_limit(limit).filter_map(|it| it.time_to_limit_ms).min();
        left.push("", &label, left_ms.map_or(f64::INFINITY, |ms| ms as f64 / 1000.0));
    }

    let free = |limit: Limit, mut family: Family| {
        for Headroom { usage, .. } in of_limit(limit) {
            let free = usage.max.saturating_sub(usage.used);
            family.push("", &[("directory", &usage.subject)], free as f64);
        }
        family
    };
    let bytes = gauge("oxkeeper_disk_free_bytes", "Free bytes on the disk of this directory.");
    let inodes = gauge("oxkeeper_disk_free_inodes", "Free inodes on the disk of this directory.");
    [used, left, free(Limit::Disk, bytes), free(Limit::Inodes, inodes)]
}

/// Returns how often, why and for how long a member had no leader, and the effect on its clients.
#[must_use]
pub fn elections(counts: &CoreCounts) -> Vec<Family> {
    let CoreCounts { kept, resubmitted, peer: counts, .. } = counts;
    let mut leaders_found = Family::new(
        "oxkeeper_leader_found_total",
        "counter",
        "Times this server found a leader, by the cause of the election.",
    );
    for (cause, count) in ElectionCause::ALL.iter().zip(counts.leaders_found_by_cause) {
        leaders_found.push("", &[("cause", cause.name())], count as f64);
    }

    let seconds = |ms: u64| ms as f64 / 1000.0;
    vec![
        leaders_found,
        Family::new("oxkeeper_leaderless_seconds_total", "counter", "Total time without a leader.")
            .with_value(seconds(counts.leaderless_ms)),
        Family::new(
            "oxkeeper_leaderless_last_seconds",
            "gauge",
            "Duration of the last period without a leader.",
        )
        .with_value(seconds(counts.last_leaderless_ms)),
        Family::new(
            "oxkeeper_election_last_seconds",
            "gauge",
            "Duration of the last leader election.",
        )
        .with_value(seconds(counts.last_election_ms)),
        Family::new(
            "oxkeeper_kept_connections_total",
            "counter",
            "Client connections kept open after losing the leader.",
        )
        .with_value(*kept as f64),
        Family::new(
            "oxkeeper_requests_handed_on_total",
            "counter",
            "Pending client requests resubmitted to a new leader.",
        )
        .with_value(*resubmitted as f64),
    ]
}

/// Returns what Prometheus' own collector shows of a process: CPU time, start, files, memory.
/// Values that the system does not provide are left out.
#[must_use]
pub fn process() -> Vec<Family> {
    use oxkeeper_kernel::{process, resources};

    let mut families = Vec::new();
    let mut add = |name: &str, kind: &'static str, help: &str, value: Option<f64>| {
        if let Some(value) = value {
            families.push(Family::new(name, kind, help).with_value(value));
        }
    };

    let cpu = Some(process::cpu_time().as_millis() as f64 / 1000.0);
    add(
        "process_cpu_seconds_total",
        "counter",
        "Total user and system CPU time spent in seconds.",
        cpu,
    );
    let start = process::start_time().map(|time| time.as_millis() as f64 / 1000.0);
    add(
        "process_start_time_seconds",
        "gauge",
        "Start time of the process since unix epoch in seconds.",
        start,
    );

    let open = resources::open_descriptors().map(|files| files as f64);
    add("process_open_fds", "gauge", "Number of open file descriptors.", open);
    let max = rustix::process::getrlimit(rustix::process::Resource::Nofile)
        .current
        .map(|files| files as f64);
    add("process_max_fds", "gauge", "Maximum number of open file descriptors.", max);

    let mapped = process::virtual_bytes().map(|bytes| bytes as f64);
    add("process_virtual_memory_bytes", "gauge", "Virtual memory size in bytes.", mapped);
    let resident = process::resident_bytes().map(|bytes| bytes as f64);
    add("process_resident_memory_bytes", "gauge", "Resident memory size in bytes.", resident);
    families
}

#[cfg(test)]
mod tests {
    use super::super::table::{Gauge, GaugeSet};
    use super::*;

    fn families(metrics: &Metrics) -> Vec<Family> {
        let mut gauges = GaugeValues::default();
        gauges.set(Gauge::ZnodeCount, 5).set_for_key(
            GaugeSet::QuotaCountLimitPerNamespace,
            "a\"b\\c\nd",
            7,
        );
        Exporter::default().families(metrics, &metrics.read(), &gauges, Instant::now())
    }

    #[test]
    fn prometheus_output_matches_zookeeper() {
        let metrics = Metrics::new();
        metrics.keep_all_distributions();
        metrics.record(|recorder| {
            recorder.add(Counter::ResponseBytes, 12);
            for ms in [0, 0, 1, 2] {
                recorder.requests_done(super::super::RequestKind::Read, ms, 1);
            }
            recorder.observe(Summary::FsyncTime, 4);
            recorder.observe_for_key(SummarySet::ReadPerNamespace, "words", 75);
            recorder.batch().observe_stage(Stage::LogSync, 300);
        });
        let text = text(&families(&metrics));
        for lines in [
            "# HELP znode_count Znodes, including system znodes.\n# TYPE znode_count \
             gauge\nznode_count 5.0\n",
            "# TYPE quota_count_limit_per_namespace \
             gauge\nquota_count_limit_per_namespace{key=\"a\\\"b\\\\c\\nd\"} 7.0\n",
            "# TYPE response_bytes counter\nresponse_bytes 12.0\n",
            "# TYPE quota_exceeded_error_per_namespace counter\n# HELP",
            "# TYPE readlatency summary\nreadlatency{quantile=\"0.5\"} \
             0.0\nreadlatency{quantile=\"0.9\"} 2.0\nreadlatency{quantile=\"0.99\"} \
             2.0\nreadlatency_count 4.0\nreadlatency_sum 3.0\n",
            "# TYPE snapshottime summary\nsnapshottime{quantile=\"0.5\"} NaN\nsnapshottime_count \
             0.0\nsnapshottime_sum 0.0\n",
            "# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\"} 4.0\nfsynctime_count \
             1.0\nfsynctime_sum 4.0\n",
            "read_per_namespace{key=\"words\",quantile=\"0.5\"} \
             75.0\nread_per_namespace_count{key=\"words\"} 1.0\n",
            "oxkeeper_request_duration_seconds_bucket{kind=\"read\",le=\"5.0E-4\"} \
             2.0\noxkeeper_request_duration_seconds_bucket{kind=\"read\",le=\"0.001\"} 3.0\n",
            "oxkeeper_stage_duration_seconds_bucket{stage=\"log_sync\",le=\"2.5E-4\"} \
             0.0\noxkeeper_stage_duration_seconds_bucket{stage=\"log_sync\",le=\"5.0E-4\"} 1.0\n",
            "oxkeeper_stage_duration_seconds_sum{stage=\"log_sync\"} 3.0E-4\n",
        ] {
            assert!(text.contains(lines), "{lines}\nis not in\n{text}");
        }
        assert!(!text.contains("# TYPE learners "), "a standalone server has none");
    }

    #[test]
    fn help_texts_are_sentences() {
        for (meaning, text) in [
            ("ms of one sync", "Ms of one sync."),
            ("quorum: reads parked", "Reads parked."),
            ("neutral: there is no Netty", "Always 0: there is no Netty."),
            ("mean ms of a request; filled by the registry", "Mean ms of a request."),
            ("1 if it serves.", "1 if it serves."),
        ] {
            assert_eq!(help(meaning), text);
        }
    }

    #[test]
    fn quantiles_exclude_values_outside_the_time_window() {
        let metrics = Metrics::new();
        let exporter = Exporter::default();
        let started = Instant::now();
        let p50_after = |minutes: u64| {
            let families = exporter.families(
                &metrics,
                &metrics.read(),
                &GaugeValues::default(),
                started + Duration::from_secs(60 * minutes),
            );
            families
                .iter()
                .find(|family| family.name == "readlatency")
                .expect("it is there")
                .samples[0]
                .value
        };
        let observe = |ms| {
            metrics.record(|recorder| {
                (0..9).for_each(|_| recorder.requests_done(super::super::RequestKind::Read, ms, 1))
            })
        };
        observe(3);
        assert_eq!(p50_after(0), 3.0);
        observe(9);
        assert_eq!(p50_after(5), 3.0);
        // The first scrape is more than ten minutes old, so values before it no longer count.
        assert_eq!(p50_after(11), 9.0);
        assert!(p50_after(30).is_nan());
    }

    #[test]
    fn process_metrics_are_exported() {
        let names: Vec<String> = process().into_iter().map(|family| family.name).collect();
        for name in [
            "process_cpu_seconds_total",
            "process_start_time_seconds",
            "process_open_fds",
            "process_resident_memory_bytes",
        ] {
            assert!(names.iter().any(|known| known == name), "{names:?}");
        }
    }
}
