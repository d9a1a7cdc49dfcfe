//! Restores the counters of sequential znodes after an import.
//!
//! A server numbers sequential znodes by the count of all children that their parent has ever had.
//! No request sets this counter, so the import creates and deletes children until it is right, a
//! thousand in one transaction.

use super::Context;
use crate::formats::failure::{CallError, Failure};
use crate::session::{ANY_VERSION, NO_TTL, Session};
use crate::terminal::interrupt;
use crate::terminal::progress::Progress;
use oxkeeper_driver::Pending;
use oxkeeper_driver::client::reply::{self, MultiResult};
use oxkeeper_driver::client::{AclRef, CreateMode, MultiOp, Operation, wire_text};
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, perms};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// The limit on temporary children for all parents together, unless `import -s` removes it.
/// Creating this many takes several seconds and about 100 MB of transaction log.
pub(super) const MAX_CHILDREN: u64 = 1_000_000;
const REQUESTS_IN_FLIGHT: usize = 256;
/// The temporary children of all multis in flight.
const CHILDREN_IN_FLIGHT: u64 = 4000;
const MAX_CHILDREN_PER_MULTI: usize = 1000;
/// The approximate length of a multi, which all servers accept.
const MULTI_BYTES: usize = 250_000;
/// The approximate length of a create and a delete, without their paths.
const PAIR_OVERHEAD_BYTES: usize = 100;
/// Number of digits at the end of a sequential znode's name.
const DIGITS: usize = 10;
/// The bounds of how far a sequential child may be ahead of its parent's exported counter. A live
/// export reads the counter before it lists the children. Between the bounds the margin equals the
/// counter, because a busy parent has a high one.
const MIN_MARGIN: u32 = 1000;
const MAX_MARGIN: u32 = 100_000;

/// The sequence counters that an import must restore.
#[derive(Debug, Default)]
pub(super) struct SequenceCounters {
    /// The number that each parent's next sequential child should get, by the parent's path.
    targets: BTreeMap<String, u32>,
    /// The counters in the export, by the parent's path.
    exported: BTreeMap<String, u32>,
    /// The parents that the import changes, with the number of children that it creates in each.
    created: BTreeMap<String, u32>,
}

/// A parent whose counter was not restored.
#[derive(Debug)]
pub(super) struct LaggingCounter {
    pub path: String,
    /// Number that the next sequential child will get; `None` if the parent may not be read.
    pub next: Option<u64>,
    /// Number that it should get.
    pub target: u32,
    /// The error; `None` if too many children would have been necessary.
    pub error: Option<Failure>,
}

/// A counter that is lower than its target. Those that need the fewest children sort first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Deficit {
    /// Number of children to create.
    missing: u64,
    path: String,
    target: u32,
}

impl SequenceCounters {
    /// Notes an imported znode, and the number for its next child according to the export.
    pub(super) fn note(&mut self, path: &str, next: u32) {
        if next > 0 {
            self.exported.insert(path.to_owned(), next);
            let target = self.targets.entry(path.to_owned()).or_default();
            *target = next.max(*target);
        }

        // The export may lack the parent's counter, or have an older one than this child.
        if let Some((parent, name)) = path.rsplit_once('/')
            && let Some(number) = sequence_number(name)
        {
            let parent = if parent.is_empty() { "/" } else { parent };
            if !self.is_far_above_counter(parent, number) {
                let target = self.targets.entry(parent.to_owned()).or_default();
                *target = (number + 1).max(*target);
            }
        }
    }

    /// Returns whether the exported counter shows that a number, such as the end of a UUID or a
    /// padded id, is not a sequence number.
    fn is_far_above_counter(&self, parent: &str, number: u32) -> bool {
        self.exported.get(parent).is_some_and(|&counter| {
            number.saturating_sub(counter) > counter.clamp(MIN_MARGIN, MAX_MARGIN)
        })
    }

    /// Notes that the import writes a znode, and creates a number of children in it.
    pub(super) fn note_change(&mut self, path: &str, children: u32) {
        if self.targets.contains_key(path) {
            *self.created.entry(path.to_owned()).or_default() += children;
        }
    }

    /// Returns whether a parent that cannot be read may need a higher counter. It does not if the
    /// import leaves it alone, or creates enough children in it.
    pub(super) fn may_lag(&self, path: &str) -> bool {
        self.created.get(path).is_some_and(|created| Some(created) < self.targets.get(path))
    }

    /// Returns each parent with the number for its next child.
    pub(super) fn targets(&self) -> impl Iterator<Item = (&str, u32)> {
        self.targets.iter().map(|(path, next)| (path.as_str(), *next))
    }

    /// Raises the counters of all parents, beginning with those that need the fewest children.
    /// Returns the parents that were left out.
    ///
    /// # Errors
    /// The connection was lost, or a signal has arrived.
    pub(super) fn restore(
        self,
        context: &Context<'_>,
        max_children: u64,
    ) -> Result<Vec<LaggingCounter>, Failure> {
        let (mut deficits, mut lagging) = self.read_counters(context)?;
        deficits.sort();

        let mut raiser = Raiser {
            session: context.session,
            progress: Progress::znodes("Restoring sequence counters", None),
            in_flight: VecDeque::new(),
            errors: BTreeMap::new(),
            left: max_children,
        };
        let mut is_over_limit = vec![false; deficits.len()];
        for (deficit, is_over_limit) in deficits.iter().zip(&mut is_over_limit) {
            // A parent that fails returns its share of the limit.
            if deficit.missing > raiser.left {
                raiser.await_all();
            }
            *is_over_limit = deficit.missing > raiser.left;
            if !*is_over_limit {
                raiser.raise(deficit);
            }
            interrupt::check()?;
        }
        raiser.await_all();
        interrupt::check()?;

        for (Deficit { missing, path, target }, is_over_limit) in deficits.iter().zip(is_over_limit)
        {
            let error = raiser.errors.remove(path.as_str()).map(Failure::from);
            if is_over_limit || error.is_some() {
                let next = Some(u64::from(*target) - missing);
                lagging.push(LaggingCounter { path: path.clone(), next, target: *target, error });
            }
        }
        Ok(lagging)
    }

    /// Returns the counters that are below their targets, and the counters that cannot be read but
    /// may be below their targets.
    fn read_counters(
        &self,
        context: &Context<'_>,
    ) -> Result<(Vec<Deficit>, Vec<LaggingCounter>), Failure> {
        let session = context.session;
        let mut deficits = Vec::new();
        let mut unreadable = Vec::new();
        let mut in_flight: VecDeque<(String, u32, Pending)> = VecDeque::new();
        let mut targets = self.targets().map(|(path, target)| (path.to_owned(), target));
        loop {
            interrupt::check()?;
            if in_flight.len() < REQUESTS_IN_FLIGHT
                && let Some((path, target)) = targets.next()
            {
                let pending = session
                    .send(&Operation::Exists { path: &wire_text(&path), watch: None }, &path)?;
                in_flight.push_back((path, target, pending));
                continue;
            }

            let Some((path, target, pending)) = in_flight.pop_front() else { break };
            let body = match pending.wait() {
                Err(error) if error.code() == ErrorCode::NO_NODE => continue,
                Err(error) if error.code() == ErrorCode::NO_AUTH => {
                    if self.may_lag(&path) {
                        let error = Some(session.error_at(&path)(error).into());
                        unreadable.push(LaggingCounter { path, next: None, target, error });
                    }
                    continue;
                }
                body => body.map_err(session.error_at(&path))?,
            };
            let stat = reply::stat(&body)
                .map_err(|_| CallError::Keeper(ErrorCode::MARSHALLING_ERROR, Some(path.clone())))?;

            let count = children_created(&stat);
            if u64::from(target) > count {
                deficits.push(Deficit { missing: u64::from(target) - count, path, target });
            }
        }
        Ok((deficits, unreadable))
    }
}

/// Returns the sequence number at the end of a znode's name: exactly ten digits. The first digit
/// must be 0, because other ten-digit numbers may be Unix timestamps.
fn sequence_number(name: &str) -> Option<u32> {
    let digits = name.get(name.len().checked_sub(DIGITS)?..)?;
    let before = name.as_bytes()[..name.len() - DIGITS].last();
    let is_number = digits.starts_with('0')
        && digits.bytes().all(|byte| byte.is_ascii_digit())
        && !before.is_some_and(u8::is_ascii_digit);
    is_number.then(|| digits.parse().ok()).flatten()
}

/// Computes how many children a znode has ever had. The `cversion` that clients see is twice that
/// number, minus the present children.
pub(super) fn children_created(stat: &Stat) -> u64 {
    let twice = i64::from(stat.cversion) + i64::from(stat.num_children);
    // `cversion` is an `i32`, which wraps around.
    let twice = if twice < 0 { twice + (1 << 32) } else { twice };
    twice as u64 / 2
}

/// Raises counters, with the multis of many parents in flight.
struct Raiser<'a> {
    session: &'a Session,
    progress: Progress,
    /// Each multi, with its parent and the number of its children.
    in_flight: VecDeque<(&'a Deficit, u64, Pending)>,
    /// The first error of each parent.
    errors: BTreeMap<&'a str, CallError>,
    /// The number of children that may still be created.
    left: u64,
}

impl<'a> Raiser<'a> {
    /// Sends the multis that create and delete the missing children of a parent.
    fn raise(&mut self, deficit: &'a Deficit) {
        self.left -= deficit.missing;
        let parent = deficit.path.as_str();
        let child = format!("{}/oxkeeper-import", if parent == "/" { "" } else { parent });
        let path = wire_text(&child);
        let open = [AclRef { perms: perms::ALL, scheme: b"world", id: b"anyone" }];
        let pair = [
            MultiOp::Create {
                path: &path,
                data: None,
                acl: Some(&open),
                mode: CreateMode::PERSISTENT,
                ttl_ms: NO_TTL,
                with_stat: false,
            },
            MultiOp::Delete { path: &path, version: ANY_VERSION },
        ];
        let per_multi =
            (MULTI_BYTES / (2 * path.len() + PAIR_OVERHEAD_BYTES)).clamp(1, MAX_CHILDREN_PER_MULTI);

        let mut missing = deficit.missing;
        while missing > 0 && !self.errors.contains_key(parent) {
            if self.is_full() {
                self.await_oldest();
                continue;
            }

            let children = missing.min(per_multi as u64);
            missing -= children;
            match self.session.send(&Operation::Multi(&pair.repeat(children as usize)), parent) {
                Ok(pending) => self.in_flight.push_back((deficit, children, pending)),
                Err(error) => self.fail(deficit, error),
            }
        }
    }

    fn is_full(&self) -> bool {
        let children: u64 = self.in_flight.iter().map(|(_, children, _)| children).sum();
        self.in_flight.len() >= REQUESTS_IN_FLIGHT || children >= CHILDREN_IN_FLIGHT
    }

    fn await_all(&mut self) {
        while !self.in_flight.is_empty() {
            self.await_oldest();
        }
    }

    fn await_oldest(&mut self) {
        let Some((deficit, children, pending)) = self.in_flight.pop_front() else { return };
        self.progress.add(children);
        let error = match pending.wait() {
            Ok(body) => {
                multi_error(&body).map(|code| CallError::Keeper(code, Some(deficit.path.clone())))
            }
            Err(error) => Some(self.session.error_at(&deficit.path)(error)),
        };
        if let Some(error) = error {
            self.fail(deficit, error);
        }
    }

    fn fail(&mut self, deficit: &'a Deficit, error: CallError) {
        if let Entry::Vacant(entry) = self.errors.entry(&deficit.path) {
            entry.insert(error);
            self.left += deficit.missing;
        }
    }
}

/// Returns why a multi has failed, if it has.
pub(super) fn multi_error(body: &[u8]) -> Option<ErrorCode> {
    let Ok(results) = reply::multi(body) else { return Some(ErrorCode::MARSHALLING_ERROR) };
    results.into_iter().rev().find_map(|result| match result {
        // The operations before the failed one report OK, and those after it RuntimeInconsistency.
        MultiResult::Error(ErrorCode::OK | ErrorCode::RUNTIME_INCONSISTENCY) => None,
        MultiResult::Error(code) => Some(code),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn created_child_count_is_derived_from_the_stat() {
        for (count, children) in [(0u64, 0), (0, 1), (12, 2), (1 << 30, 0), ((1 << 31) - 1, 5)] {
            // As a server shows it; a new root has a child that was never counted.
            let cversion = (count as i32).wrapping_mul(2).wrapping_sub(children);
            assert_eq!(
                children_created(&Stat { cversion, num_children: children, ..Stat::default() }),
                count,
                "{count} {children}"
            );
        }
    }

    #[test]
    fn sequence_number_is_parsed_from_a_znode_name() {
        for (name, number) in [
            ("lock-0000000012", Some(12)),
            ("0000000000", Some(0)),
            ("ü0999999999", Some(999_999_999)),
            ("1766102400", None),
            ("00000000012", None),
            ("lock-000000001x", None),
            ("lock", None),
            ("", None),
            ("üüüüü1", None),
        ] {
            assert_eq!(sequence_number(name), number, "{name}");
        }
    }

    #[test]
    fn next_sequence_number_exceeds_those_of_imported_children() {
        let mut sequences = SequenceCounters::default();
        for (path, next) in [
            ("/q", 7),
            ("/q/n-0000000003", 0),
            ("/old", 0),
            ("/old/n-0000000011", 0),
            ("/0000000001", 0),
            ("/plain", 0),
        ] {
            sequences.note(path, next);
        }
        let target: Vec<(&str, u32)> =
            sequences.targets.iter().map(|(path, next)| (path.as_str(), *next)).collect();
        assert_eq!(target, [("/", 2), ("/old", 12), ("/q", 7)]);
    }

    #[test]
    fn exported_counter_is_trusted_over_names_far_above_it() {
        for (counter, name, expected) in [
            (2, "3f2b8c1e-5d4a-4e6f-9a7b-4c0915804971", 2),
            (2, "order-0000004711", 2),
            (2, "n-0000000040", 41),
            (500_000, "n-0000520000", 520_001),
            (500_000, "order-0000900000", 500_000),
            (0, "n-0000900000", 900_001),
        ] {
            let mut sequences = SequenceCounters::default();
            sequences.note("/q", counter);
            sequences.note(&format!("/q/{name}"), 0);
            assert_eq!(Vec::from_iter(sequences.targets()), [("/q", expected)], "{name}");
        }
    }
}
