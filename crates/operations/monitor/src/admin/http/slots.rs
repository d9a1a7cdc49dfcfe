//! Limits the connections of an HTTP port, so that slow clients cannot lock out health probes.
//!
//! A connection is either working (inside the handler) or waiting (for its client, or for a handler
//! slot). The number of working connections is limited. At the connection limit, a new connection
//! evicts the waiting one that is furthest behind the minimum transfer rate. Fresh requests and
//! transfers that keep that rate therefore outlast clients that stall or trickle.
//!
//! A handler slot is the permission to be working. A [`Slot`], in contrast, is a connection's entry
//! in the table, which it holds until it is closed.

use super::MIN_BYTES_PER_SECOND;
use crate::log_limiter::SharedLogLimiter;
use log::warn;
use oxkeeper_base::unpoisoned;
use std::collections::HashMap;
use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Waiting connections that are allowed regardless of how many are working.
const MIN_WAITING: usize = 4;
/// Limit for the responses in memory. Beyond it, the connections of stalled readers are closed.
const MAX_UNSENT_BYTES: usize = 256 << 20;
/// A reader is stalled when it is this far behind the minimum transfer rate.
const STALL_THRESHOLD: Duration = Duration::from_secs(1);
/// How long to wait for the thread of an evicted connection to release its descriptor.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(100);

/// A request's priority for a handler slot.
#[derive(Clone, Copy, Debug)]
pub(super) enum Priority {
    /// May start to work while fewer than 7/8 of the connection limit are working.
    Normal,
    /// May use a further 1/16 of the connection limit, so that normal requests cannot block
    /// readiness probes. The probes need a limit too: they take the core lock, and pile up while it
    /// is held.
    Readiness,
    /// Never waits, since its handler takes no lock.
    Liveness,
}

impl Priority {
    pub(super) fn for_path(path: &str) -> Self {
        match path {
            "/livez" => Self::Liveness,
            "/readyz" | "/quorumz" => Self::Readiness,
            _ => Self::Normal,
        }
    }

    fn max_working(self, capacity: usize) -> usize {
        let normal_limit = (capacity * 7 / 8).max(1);
        match self {
            Self::Normal => normal_limit,
            Self::Readiness => normal_limit + (capacity / 16).max(1),
            Self::Liveness => usize::MAX,
        }
    }
}

/// The open connections of a port.
#[derive(Default)]
pub(super) struct Slots {
    table: Mutex<Table>,
    /// Notified when a connection stops working, is evicted, or is closed.
    changed: Condvar,
}

#[derive(Default)]
struct Table {
    next_id: u64,
    /// The connection limit at the last accept.
    max_connections: usize,
    entries: HashMap<u64, Entry>,
}

struct Entry {
    stream: Arc<TcpStream>,
    peer: SocketAddr,
    state: State,
    /// Measures how far the connection is behind the minimum transfer rate: the earlier, the
    /// further. It is the start of the current request or response, plus the time that the bytes
    /// transferred so far would take at that rate. It is capped at the current time, because the
    /// kernel buffers megabytes even for a client that reads nothing, which would earn that client
    /// a long credit.
    credited_until: Instant,
    /// Memory of the response that is being sent.
    response_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Working,
    /// The socket is shut down, and the connection's thread is about to exit.
    Evicted,
}

impl Table {
    fn count(&self, state: State) -> usize {
        self.entries.values().filter(|entry| entry.state == state).count()
    }

    fn unsent_bytes(&self) -> usize {
        self.entries.values().map(|entry| entry.response_bytes).sum()
    }

    /// Closes the evictable waiting connection that is furthest behind, and returns its peer.
    fn evict(&mut self, is_evictable: impl Fn(&Entry) -> bool) -> Option<SocketAddr> {
        let waiting = self.entries.values_mut().filter(|entry| entry.state == State::Waiting);
        let entry =
            waiting.filter(|entry| is_evictable(entry)).min_by_key(|entry| entry.credited_until)?;

        entry.state = State::Evicted;
        entry.response_bytes = 0;
        let _ = entry.stream.shutdown(Shutdown::Both);
        Some(entry.peer)
    }
}

impl Slots {
    fn table(&self) -> MutexGuard<'_, Table> {
        unpoisoned(self.table.lock())
    }

    /// Registers a connection, evicting others if it exceeds the limit `max_connections`.
    pub(super) fn acquire(
        self: &Arc<Self>,
        stream: &Arc<TcpStream>,
        peer: SocketAddr,
        max_connections: usize,
    ) -> Slot {
        static EVICTION_LOG: SharedLogLimiter = SharedLogLimiter::new();

        let mut table = self.table();
        table.max_connections = max_connections;
        let max_waiting = max_connections
            .saturating_sub(table.count(State::Working))
            .max(MIN_WAITING.min(max_connections));
        let excess = (table.count(State::Waiting) + 1).saturating_sub(max_waiting);

        let mut evicted = None;
        if excess > 0 {
            for _ in 0..excess {
                evicted = table.evict(|_| true);
            }
            self.changed.notify_all();

            let is_leaving = |table: &mut Table| table.count(State::Evicted) > 0;
            let waited = self.changed.wait_timeout_while(table, EVICTION_TIMEOUT, is_leaving);
            table = unpoisoned(waited).0;
        }

        let id = table.next_id;
        table.next_id += 1;
        let entry = Entry {
            stream: stream.clone(),
            peer,
            state: State::Waiting,
            credited_until: Instant::now(),
            response_bytes: 0,
        };
        table.entries.insert(id, entry);
        drop(table);

        if let Some(slowest) = evicted
            && let Some(suppressed) = EVICTION_LOG.allow()
        {
            warn!(
                "HTTP connection limit reached ({max_connections}); closing the slowest \
                 connection, from {slowest}. Make that client close its connections, or block \
                 it{suppressed}"
            );
        }
        Slot { slots: self.clone(), id }
    }
}

/// A connection's entry, removed when this is dropped.
pub(super) struct Slot {
    slots: Arc<Slots>,
    id: u64,
}

impl Slot {
    fn entry<'t>(&self, table: &'t mut Table) -> &'t mut Entry {
        table.entries.get_mut(&self.id).expect("only its slot removes an entry")
    }

    /// Restarts the measurement of the transfer rate for the next request.
    pub(super) fn begin_request(&self) {
        self.begin_response(0);
    }

    /// Restarts the measurement of the transfer rate for a response that holds `bytes` of memory.
    /// Evicts stalled readers while all responses together exceed [`MAX_UNSENT_BYTES`].
    pub(super) fn begin_response(&self, bytes: usize) {
        static STALLED_READER: SharedLogLimiter = SharedLogLimiter::new();

        let mut table = self.slots.table();
        let now = Instant::now();
        let entry = self.entry(&mut table);
        entry.credited_until = now;
        entry.response_bytes = bytes;

        let is_stalled = |entry: &Entry| {
            entry.response_bytes > 0 && entry.credited_until + STALL_THRESHOLD < now
        };
        let mut closed = None;
        while table.unsent_bytes() > MAX_UNSENT_BYTES
            && let Some(peer) = table.evict(is_stalled)
        {
            closed = Some(peer);
        }
        drop(table);

        if let Some(peer) = closed
            && let Some(suppressed) = STALLED_READER.allow()
        {
            warn!(
                "Unread HTTP responses exceed {} MiB; closing the connection from {peer}. Make \
                 that client read its responses, or request smaller ones{suppressed}",
                MAX_UNSENT_BYTES >> 20
            );
        }
    }

    /// Credits bytes that the client has sent or received.
    pub(super) fn record_transfer(&self, bytes: usize) {
        let credit = Duration::from_micros(bytes as u64 * 1_000_000 / MIN_BYTES_PER_SECOND);
        let mut table = self.slots.table();
        let entry = self.entry(&mut table);
        entry.credited_until = (entry.credited_until + credit).min(Instant::now());
    }

    /// Waits for a handler slot. The connection then cannot be evicted until [`Self::end_work`].
    ///
    /// # Errors
    /// The connection was evicted before it got a handler slot.
    pub(super) fn begin_work(&self, priority: Priority) -> io::Result<()> {
        let must_wait = |table: &mut Table| {
            self.entry(table).state == State::Waiting
                && table.count(State::Working) >= priority.max_working(table.max_connections)
        };
        let waited = self.slots.changed.wait_while(self.slots.table(), must_wait);
        let mut table = unpoisoned(waited);

        let entry = self.entry(&mut table);
        if entry.state == State::Evicted {
            return Err(io::Error::other("evicted by a new connection"));
        }
        entry.state = State::Working;
        Ok(())
    }

    /// Releases the handler slot. The connection counts as waiting again, and can be evicted.
    pub(super) fn end_work(&self) {
        let mut table = self.slots.table();
        let entry = self.entry(&mut table);
        if entry.state == State::Working {
            entry.state = State::Waiting;
            self.slots.changed.notify_all();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.table().entries.remove(&self.id);
        self.slots.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// Returns places of one port whose connections have waited for 50, 40, 30, 20 and 10 s.
    fn five_slots() -> (Vec<Slot>, impl Fn() -> Slot) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (address, slots) = (listener.local_addr().expect("bound"), Arc::<Slots>::default());
        let add = move || {
            let _open = &listener;
            slots.acquire(&Arc::new(TcpStream::connect(address).expect("it listens")), address, 5)
        };
        let all: Vec<Slot> = (0..5).map(|_| add()).collect();
        for (slot, seconds) in all.iter().zip([50, 40, 30, 20, 10]) {
            slot.entry(&mut slot.slots.table()).credited_until -= Duration::from_secs(seconds);
        }
        (all, add)
    }

    fn evicted(all: &[Slot]) -> Vec<usize> {
        let is_gone = |at: &usize| all[*at].begin_work(Priority::Liveness).is_err();
        (0..all.len()).filter(is_gone).collect()
    }

    #[test]
    fn slow_connection_is_evicted_but_working_and_fast_ones_are_kept() {
        let (all, add) = five_slots();
        all[0].begin_work(Priority::Normal).expect("it has a place");
        all[1].record_transfer(10 << 20);
        all[2].record_transfer(100);
        let _new = add();
        assert_eq!(evicted(&all), [2]);
    }

    #[test]
    fn stalled_readers_are_evicted_until_responses_fit_the_memory_limit() {
        let (all, _) = five_slots();
        for slot in &all[1..4] {
            slot.entry(&mut slot.slots.table()).response_bytes = MAX_UNSENT_BYTES / 3;
        }
        all[4].begin_response(MAX_UNSENT_BYTES / 2);
        assert_eq!(evicted(&all), [1, 2]);
    }
}
