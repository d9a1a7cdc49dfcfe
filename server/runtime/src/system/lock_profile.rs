//! Optional profiling of the longest core lock hold, tree lock hold and client event loop
//! iteration. It measures CPU time, so that other load on the machine does not distort the result.
//!
//! Each measurement costs two system calls, so it requires `OXKEEPER_MEASURE_HOLDS=1`. `mntr`
//! prints the results, and `srst` resets them.
//!
//! These are the bounds that it measures:
//!
//! | operation | work per lock hold |
//! |---|---|
//! | simple reads, watch operations, `sync`, `multiRead` | the request and response; data from 8 KiB is not copied |
//! | `getAllChildrenNumber`, creating a quota | one path lookup |
//! | `getChildren` | one copy of the list, shared until it changes |
//! | `getEphemerals` | the session's ephemerals |
//! | `setWatches` | 32 KiB of paths |
//! | single writes | the request, and one step per watcher |
//! | `multi`, `closeSession` | one transaction, or a batch of 2,048 znodes |
//! | session expiry | 2,048 znodes or 256 sessions, rounded up to a whole session |
//! | a learner's session report | leader: 2,048 sessions; learner: 12 bytes per session, up to one packet |
//! | extending all sessions after a pause | constant |
//! | container and TTL cleanup | 8,192 znodes scanned, or 256 deleted |
//! | snapshot | 64 KiB and one znode |
//! | memory compaction | 4,096 znodes or 16 MiB |
//! | growing the znode and ACL tables | 560 entries |
//! | health, purge, backup, history | no tree traversal; files are read without locks |
//! | `cons`, `stat`, `crst`, `clts`, `wchc`, `wchp`, `dump`, quota metrics, `shed_connections`, and their HTTP and console forms | 2,048 entries, or all watchers of one path |
//! | other four-letter commands and probes | constant |
//! | console znode and client pages | a slice; child names are copied 64 KiB at a time and sorted without the lock; the search for the largest stops at 300,000 znodes |

use crate::system::locks::unpoisoned;
use rustix::time::{ClockId, clock_gettime};
use std::ops::{Deref, DerefMut};
use std::panic::Location;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// What is measured.
#[derive(Clone, Copy)]
pub enum Lock {
    Core,
    Tree,
    /// One iteration of a reactor's event loop.
    Turn,
}

/// The names in the `mntr` keys, indexed by [`Lock`].
const NAMES: [&str; 3] = ["core_hold", "tree_hold", "turn"];

/// A CPU time in microseconds, and the source line that took the lock. In a running [`Stopwatch`]
/// the time is the start of the hold; otherwise it is the duration.
type Hold = (u64, &'static Location<'static>);

static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static MAX_HOLDS: Mutex<[Option<Hold>; 3]> = Mutex::new([None; 3]);

/// Starts measuring if the environment asks for it.
pub fn enable_if_requested() {
    if std::env::var_os("OXKEEPER_MEASURE_HOLDS").is_some_and(|value| value == "1") {
        IS_ENABLED.store(true, Ordering::Relaxed);
    }
}

pub fn reset() {
    *unpoisoned(MAX_HOLDS.lock()) = [None; 3];
}

/// Returns the lines for `mntr`; none unless holds are measured.
pub fn mntr_lines() -> String {
    if !IS_ENABLED.load(Ordering::Relaxed) {
        return String::new();
    }

    let longest = *unpoisoned(MAX_HOLDS.lock());
    let lines = NAMES.iter().zip(longest).map(|(name, hold)| {
        let (us, at) = match hold {
            Some((us, at)) => (us, format!("{}:{}", at.file(), at.line())),
            None => (0, "-".to_owned()),
        };
        format!("zk_oxkeeper_longest_{name}_us\t{us}\nzk_oxkeeper_longest_{name}_at\t{at}\n")
    });
    lines.collect()
}

#[cold]
fn cpu_time_us() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec.cast_unsigned() * 1_000_000 + time.tv_nsec.cast_unsigned() / 1000
}

/// Measures until it is dropped, on the same thread.
pub struct Stopwatch(Option<(Lock, Hold)>);

impl Stopwatch {
    #[inline]
    #[track_caller]
    pub fn start(lock: Lock) -> Self {
        if IS_ENABLED.load(Ordering::Relaxed) {
            Self(Some((lock, (cpu_time_us(), Location::caller()))))
        } else {
            Self(None)
        }
    }
}

impl Drop for Stopwatch {
    #[inline]
    fn drop(&mut self) {
        if let Some((lock, started)) = self.0 {
            record(lock, started);
        }
    }
}

#[cold]
fn record(lock: Lock, (start_us, at): Hold) {
    let us = cpu_time_us() - start_us;
    let longest = &mut unpoisoned(MAX_HOLDS.lock())[lock as usize];
    if longest.is_none_or(|(longest_us, _)| us > longest_us) {
        *longest = Some((us, at));
    }
}

/// The guard of a lock, with a stopwatch.
pub struct Timed<G> {
    guard: G,
    _stopwatch: Stopwatch,
}

impl<G> Timed<G> {
    #[inline]
    #[track_caller]
    pub fn new(lock: Lock, guard: G) -> Self {
        Self { guard, _stopwatch: Stopwatch::start(lock) }
    }
}

impl<G: Deref> Deref for Timed<G> {
    type Target = G::Target;

    fn deref(&self) -> &Self::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Timed<G> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.guard
    }
}
