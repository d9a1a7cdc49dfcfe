//! Health checks that warn before a resource or protocol limit is reached, with an estimate of the
//! time left at the current growth rate.

use super::DraftFinding;
use crate::health::units::format_size;
use crate::health::{Facts, Headroom, Limit, Severity, Usage};
use oxkeeper_base::duration::precise as duration;
use std::collections::{BTreeMap, VecDeque};

/// The growth rate is measured over this time. The transaction log grows in steps of
/// `preAllocSize`, so a much shorter window would show no growth between two steps, and steep
/// growth at each step.
const WINDOW_MS: u64 = 900_000;
const SAMPLE_INTERVAL_MS: u64 = 10_000;
/// No rate is computed from a shorter time.
const MIN_SPAN_MS: u64 = 2_000;
/// Longer subjects are truncated. A path can be as long as a request.
const MAX_SUBJECT_CHARS: usize = 300;

const DEFERRED_EPHEMERALS_REMEDY: &str = "before you remove that option, spread the znodes over \
                                          several sessions, or on all servers raise jute.maxbuffer \
                                          or set closeSessionTxn.enabled=false; at the limit, \
                                          creates fail with QuotaExceeded";

/// Earlier samples of each usage that still exists, by limit and subject.
#[derive(Debug, Default)]
pub(super) struct Trends(BTreeMap<(Limit, String), VecDeque<Sample>>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: u64,
    used: u64,
}

impl Trends {
    /// Records the usages, and returns each with the time until it reaches its limit.
    pub(super) fn headroom(&mut self, now_ms: u64, usages: &[Usage]) -> Vec<Headroom> {
        let mut previous = std::mem::take(&mut self.0);

        let mut headroom = Vec::with_capacity(usages.len());
        for usage in usages {
            // The size of a single packet has no growth rate.
            let mut time_to_limit_ms = None;
            if !matches!(usage.limit, Limit::Reply | Limit::Request) {
                let key = (usage.limit, usage.subject.clone());
                let mut samples = previous.remove(&key).unwrap_or_default();
                add_sample(&mut samples, now_ms, usage.used);
                time_to_limit_ms = extrapolate(&samples, now_ms, usage);
                self.0.insert(key, samples);
            }

            headroom.push(Headroom { usage: usage.clone(), time_to_limit_ms });
        }
        headroom
    }
}

/// Drops the samples that have left the window, and adds one if it is due.
fn add_sample(samples: &mut VecDeque<Sample>, now_ms: u64, used: u64) {
    samples.retain(|sample| now_ms <= sample.at_ms + WINDOW_MS);
    if samples.back().is_none_or(|last| now_ms >= last.at_ms + SAMPLE_INTERVAL_MS) {
        samples.push_back(Sample { at_ms: now_ms, used });
    }
}

/// Returns the milliseconds until the limit is reached; `None` if the usage does not grow.
fn extrapolate(samples: &VecDeque<Sample>, now_ms: u64, usage: &Usage) -> Option<u64> {
    // Growth counts from the lowest sample on, since a purge may have made room.
    let lowest = samples.iter().min_by_key(|sample| sample.used)?;
    let span_ms = now_ms.checked_sub(lowest.at_ms)?;
    let increase = usage.used.checked_sub(lowest.used)?;
    if span_ms < MIN_SPAN_MS || increase == 0 {
        return None;
    }

    let remaining = usage.max.saturating_sub(usage.used);
    Some((remaining as f64 / increase as f64 * span_ms as f64) as u64)
}

impl Usage {
    /// Returns whether at least 80 % of the limit is used. Sequence and version counters are in
    /// effect reported from 90 % on, because the tree does not list them earlier: the last tenth of
    /// their range lasts for years.
    #[must_use]
    pub fn is_near_limit(&self) -> bool {
        u128::from(self.used) * 5 >= u128::from(self.max) * 4
    }

    /// Returns a message with the usage and the remedy.
    #[must_use]
    pub fn warning(&self) -> String {
        format!("{}: {}", message(self), remedy(self.limit))
    }
}

/// Returns the warning, if the limit is near.
pub(super) fn finding(
    facts: &Facts,
    Headroom { usage, time_to_limit_ms }: &Headroom,
) -> Option<DraftFinding> {
    let Usage { limit, used, max, .. } = *usage;
    let is_known_as_full = limit == Limit::Disk && facts.disk_full_since_ms.is_some();
    if !usage.is_near_limit() || is_known_as_full {
        return None;
    }

    // The limit is not enforced while `oxkeeper.compatibleWith` is set. Exceeding it does no harm
    // until then, so the finding is never critical.
    if limit == Limit::Ephemerals && facts.is_ephemeral_limit_deferred {
        let message =
            format!("{} that applies once oxkeeper.compatibleWith is removed", message(usage));
        let draft =
            DraftFinding::new(limit.kind(), Severity::Warning, message, DEFERRED_EPHEMERALS_REMEDY);
        return Some(draft.with_subject(&usage.subject));
    }

    let mut message = message(usage);
    if let Some(time_to_limit_ms) = *time_to_limit_ms
        && used < max
    {
        message += &format!(
            " (limit reached in about {} at the current rate)",
            duration(time_to_limit_ms)
        );
    }

    // A protocol limit that is exceeded breaks clients, which is critical. Memory is not a protocol
    // limit, so it stays a warning even above its maximum.
    let severity =
        if used > max && limit != Limit::Memory { Severity::Critical } else { Severity::Warning };
    let draft = DraftFinding::new(limit.kind(), severity, message, remedy(limit));
    Some(draft.with_subject(&usage.subject))
}

fn message(usage: &Usage) -> String {
    let Usage { limit, used, max, .. } = *usage;
    let name = match usage.subject.char_indices().nth(MAX_SUBJECT_CHARS) {
        _ if !usage.is_visible => "(name hidden; see the server log)".to_owned(),
        Some((end, _)) => format!("{}...", &usage.subject[..end]),
        None => usage.subject.clone(),
    };
    let percent = u128::from(used) * 100 / u128::from(max);
    let remaining = max.saturating_sub(used);

    let client_text = || format!("{percent} % of the Java client's {} limit", format_size(max));
    let buffer_text = || format!("{percent} % of jute.maxbuffer");
    let counter_text = || match used > max {
        true => "has overflowed".to_owned(),
        false => format!("has reached {used}, {percent} % of its range"),
    };

    match limit {
        Limit::Disk => {
            format!("the disk of {name} is {percent} % full, with {} free", format_size(remaining))
        }
        Limit::Inodes => {
            format!("the disk of {name} has used {percent} % of its inodes, with {remaining} free")
        }
        Limit::Memory => {
            format!("the container uses {percent} % of its {} memory limit", format_size(max))
        }
        Limit::Descriptors => format!("{used} of {max} file descriptors are in use"),
        Limit::ChildList => {
            format!("the child list of znode {name} is {}, {}", format_size(used), client_text())
        }
        Limit::Reply => {
            format!("the reply to {name} had a size of {}, {}", format_size(used), client_text())
        }
        Limit::Data => format!("znode {name} holds {}, {}", format_size(used), buffer_text()),
        Limit::Request => {
            format!("the request {name} had a size of {}, {}", format_size(used), buffer_text())
        }
        Limit::Sequence if used == max => format!(
            "the sequence counter of znode {name} has stopped at {max}, so sequential creates fail \
             with NodeExists"
        ),
        Limit::Sequence => format!("the sequence counter of znode {name} {}", counter_text()),
        Limit::Version => format!("the version of znode {name} {}", counter_text()),
        Limit::Ephemerals => format!(
            "the ephemeral znode paths of session {name} use {percent} % of the {} per-session \
             limit",
            format_size(max)
        ),
    }
}

fn remedy(limit: Limit) -> &'static str {
    match limit {
        Limit::Disk => {
            "delete old snapshots and logs with `oxkeeper cleanup`, set autopurge.purgeInterval=1, \
             or enlarge the disk"
        }
        Limit::Inodes => {
            "delete old snapshots and logs with `oxkeeper cleanup`, and other unneeded files on \
             that disk"
        }
        Limit::Memory => {
            "raise the memory limit before the kernel throttles or kills the server, or delete \
             znodes; the console shows the largest subtrees"
        }
        Limit::Descriptors => {
            "raise the open file limit (LimitNOFILE, ulimit -n), or find the client with many \
             connections and set maxClientCnxns"
        }
        Limit::ChildList => {
            "delete children or spread them over several parents, or raise jute.maxbuffer on all \
             clients and servers"
        }
        Limit::Reply => "read less per request, or raise jute.maxbuffer on all clients and servers",
        Limit::Data => {
            "store less in one znode, or raise jute.maxbuffer on all clients and servers"
        }
        Limit::Request => {
            "send less per request, or raise jute.maxbuffer on all clients and servers"
        }
        Limit::Sequence => {
            "stop the clients that use it, then delete the znode with its children and recreate \
             it; the counter stops at 2147483647, and sequential creates then fail"
        }
        Limit::Version => {
            "stop the clients that use it, then delete and recreate the znode; past 2147483647, \
             versions turn negative, which breaks recipes that compare them"
        }
        Limit::Ephemerals => {
            "delete ephemeral znodes or spread them over several sessions; at the limit, creates \
             fail with QuotaExceeded"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::standalone_facts;
    use super::*;

    fn usage(limit: Limit, used: u64) -> Usage {
        Usage { limit, subject: "/a".to_owned(), is_visible: true, used, max: 1000 }
    }

    #[test]
    fn each_limit_warns_at_80_percent_and_hides_restricted_paths() {
        for limit in Limit::ALL {
            let found =
                |usage| finding(&standalone_facts(), &Headroom { usage, time_to_limit_ms: None });
            assert!(found(usage(limit, 799)).is_none(), "{limit:?}");
            let draft = found(usage(limit, 800)).expect("a warning");
            assert_eq!((draft.kind, draft.severity), (limit.kind(), Severity::Warning));
            let is_process_wide = matches!(limit, Limit::Memory | Limit::Descriptors);
            assert_eq!(draft.message.contains("/a"), !is_process_wide, "{}", draft.message);
            let hidden = found(Usage { is_visible: false, ..usage(limit, 800) });
            assert!(!hidden.expect("a warning").message.contains("/a"));
        }
    }

    #[test]
    fn exceeding_a_deferred_ephemeral_limit_is_only_a_warning() {
        let facts = Facts { is_ephemeral_limit_deferred: true, ..standalone_facts() };
        let found = |limit, used| {
            finding(&facts, &Headroom { usage: usage(limit, used), time_to_limit_ms: None })
        };
        assert!(found(Limit::Ephemerals, 799).is_none());

        let draft = found(Limit::Ephemerals, 1430).expect("a warning");
        assert_eq!(draft.severity, Severity::Warning);
        assert!(draft.message.contains("143 %"), "{}", draft.message);
        assert!(draft.message.ends_with("compatibleWith is removed"), "{}", draft.message);
        assert_eq!(found(Limit::Data, 1430).expect("a finding").severity, Severity::Critical);
    }

    #[test]
    fn exhausted_sequence_counter_names_the_error() {
        assert!(!message(&usage(Limit::Sequence, 999)).contains("NodeExists"));
        assert!(message(&usage(Limit::Sequence, 1000)).contains("NodeExists"));
    }

    /// Each row: the use at intervals of a minute, and the minutes that are left then.
    #[test]
    fn time_to_limit_is_extrapolated_from_the_lowest_sample() {
        for (uses, minutes) in [
            (&[800][..], None),
            (&[800, 800, 800], None),
            (&[900, 850], None),
            (&[700, 750, 800], Some(4)),
            (&[700, 700, 700, 700, 800], Some(8)),
            (&[990, 500, 600], Some(4)),
            (&[&[0][..], &[800; 16]].concat(), None),
        ] {
            let mut trends = Trends::default();
            let mut time_to_limit_ms = None;
            for (minute, used) in (0..).zip::<&[u64]>(uses) {
                time_to_limit_ms = trends.headroom(minute * 60_000, &[usage(Limit::Disk, *used)])
                    [0]
                .time_to_limit_ms;
            }
            assert_eq!(time_to_limit_ms, minutes.map(|minutes| minutes * 60_000), "{uses:?}");
        }
    }
}
