//! Checks single values, which Oxkeeper parses more leniently than ZooKeeper, or does not use.

use super::Rollback;
use oxkeeper_config::ZooKeeperVersion::{self, V3_4, V3_5, V3_6, V3_7, V3_10};
use oxkeeper_config::value::{Kind, strip_inline_comment};
use oxkeeper_config::{MetricsProvider, table};
use oxkeeper_java_text::number::decode;
use std::path::Path;

pub(super) const NIO_FACTORY: &str = "org.apache.zookeeper.server.NIOServerCnxnFactory";
pub(super) const NETTY_FACTORY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";
const WATCH_MANAGERS: [&str; 2] = [
    "org.apache.zookeeper.server.watch.WatchManager",
    "org.apache.zookeeper.server.watch.WatchManagerOptimized",
];

/// What ZooKeeper requires of a value.
#[derive(Clone, Copy)]
enum Rule {
    /// The value must be at least this number. ZooKeeper uses the default if it is not a number.
    AtLeast(i32),
    NotEmpty,
    /// One of these classes, or one from another jar.
    Class([&'static str; 2]),
}

/// Which servers read an option.
#[derive(Clone, Copy)]
enum Reader {
    All,
    Members,
    Nio,
}

/// Each entry has an option, the first version that enforces the rule, the servers that read the
/// option, and the rule.
const RULES: &[(&str, ZooKeeperVersion, Reader, Rule)] = &[
    ("serverCnxnFactory", V3_4, Reader::All, Rule::Class([NIO_FACTORY, NETTY_FACTORY])),
    ("watchManagerName", V3_6, Reader::All, Rule::Class(WATCH_MANAGERS)),
    ("nio.numSelectorThreads", V3_5, Reader::Nio, Rule::AtLeast(1)),
    ("connection_throttle_tokens", V3_6, Reader::All, Rule::AtLeast(0)),
    ("commitProcessor.maxCommitBatchSize", V3_6, Reader::Members, Rule::AtLeast(1)),
    ("leader.maxConcurrentSnapSyncs", V3_6, Reader::Members, Rule::AtLeast(1)),
    ("leader.maxConcurrentDiffSyncs", V3_6, Reader::Members, Rule::AtLeast(1)),
    ("cnxTimeout", V3_4, Reader::Members, Rule::NotEmpty),
    ("connection_throttle_drop_increase", V3_6, Reader::All, Rule::NotEmpty),
    ("connection_throttle_drop_decrease", V3_6, Reader::All, Rule::NotEmpty),
    ("connection_throttle_decrease_ratio", V3_6, Reader::All, Rule::NotEmpty),
    ("multiAddress.enabled", V3_7, Reader::All, Rule::NotEmpty),
    ("multiAddress.reachabilityCheckEnabled", V3_7, Reader::All, Rule::NotEmpty),
    ("multiAddress.reachabilityCheckTimeoutMs", V3_6, Reader::All, Rule::NotEmpty),
    ("DigestAuthenticationProvider.digestAlg", V3_7, Reader::All, Rule::NotEmpty),
];

pub(super) fn check(rollback: &Rollback<'_>) -> Vec<String> {
    let mut reasons = Vec::new();
    for (option, text) in &rollback.settings {
        // ZooKeeper does not read Oxkeeper's own options.
        if !option.starts_with("oxkeeper.") {
            reasons.extend(check_syntax(rollback, option, text));
        }
    }

    for &(option, since, reader, rule) in RULES {
        if rollback.version >= since
            && reader.includes(rollback)
            && let Some(text) = rollback.get(option)
            && let Some(remedy) = rule.remedy(text)
        {
            reasons.push(format!("rejects {option}={text}: {remedy}"));
        }
    }

    let has_port = |option| rollback.get(option).is_some();
    if let MetricsProvider::Prometheus { port, .. } = rollback.config.operator.metrics
        && rollback.version >= V3_10
        && !has_port("metricsProvider.httpPort")
        && !has_port("metricsProvider.httpsPort")
    {
        reasons.push(format!("has no default metrics port: set metricsProvider.httpPort={port}"));
    }
    reasons
}

fn check_syntax(rollback: &Rollback<'_>, option: &str, text: &str) -> Option<String> {
    let kind = table::find(option)?.kind;
    if kind.allows_inline_comment() && strip_inline_comment(text).is_some() {
        return Some(format!("reads the comment as a part of {option}: move it to its own line"));
    }

    match kind {
        Kind::HoursOrDuration if rollback.version < V3_10 && text.parse::<i32>().is_err() => {
            Some(format!("rejects {option}={text}: write a whole number of hours, without a unit"))
        }
        // Oxkeeper may have dropped a comment, or read the path as UTF-8.
        Kind::Path if effective_path(rollback, option)? != Path::new(text) => Some(format!(
            "reads another path in {option}: remove the comment, and escape non-ASCII characters"
        )),
        _ => None,
    }
}

fn effective_path<'a>(rollback: &Rollback<'a>, option: &str) -> Option<&'a Path> {
    let config = rollback.config;
    match option {
        "dataDir" => Some(&config.data_dir),
        "dataLogDir" => Some(&config.data_log_dir),
        _ => config.properties.0.get(&format!("zookeeper.{option}")).map(Path::new),
    }
}

impl Reader {
    fn includes(self, rollback: &Rollback<'_>) -> bool {
        match self {
            Self::All => true,
            Self::Members => rollback.config.ensemble.is_some(),
            Self::Nio => rollback.uses_nio(),
        }
    }
}

impl Rule {
    /// Returns what to do if the text breaks this rule.
    fn remedy(self, text: &str) -> Option<String> {
        match self {
            Self::AtLeast(min) => (decode::<i32>(text).ok()? < min)
                .then(|| format!("remove it, or raise it to at least {min}")),
            Self::NotEmpty => text.is_empty().then(|| "remove it, or give it a value".to_owned()),
            Self::Class(known) => {
                let may_be_custom =
                    text.contains('.') && !text.starts_with("org.apache.zookeeper.");
                (!known.contains(&text) && !may_be_custom)
                    .then(|| format!("use {}", known.join(" or ")))
            }
        }
    }
}
