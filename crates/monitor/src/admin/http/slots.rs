//! Limits the connections of an HTTP port, so that slow clients cannot lock out health probes.
//!
//! A connection is either working (inside the handler) or waiting (for its client, or for a handler
//! slot). The number of working connections is limited. At the connection limit, a new connection
//! evicts the waiting one that is furthest behind the minimum transfer rate. Fresh requests and
//! transfers that keep that rate therefore outlast clients that stall or trickle.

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
/// Bound on the answers in memory, beyond which readers that are behind by [`STALLED`] are closed.
const MAX_UNSENT_BYTES: usize = 256 << 20;
const STALLED: Duration = Duration::from_secs(1);
/// Limit for the thread of a replaced connection to give its descriptor back.
const EVICTION_TIMEOUT: Duration = Duration::from_millis(100);

/// A request's priority for a handler slot.
#[derive(Clone, Copy, Debug)]
pub(super) enum Priority {
    /// May use seven eighths of the slots.
    Normal,
    /// May use another sixteenth. These probes take the core lock, so they can pile up too.
    Readiness,
    /// Never waits, since its handler takes no lock.
    Liveness,
}

impl Priority {
    pub(super) fn of(path: &str) -> Self {
        match path {
            "/livez" => Self::Liveness,
            "/readyz" | "/quorumz" => Self::Readiness,
            _ => Self::Normal,
        }
    }

    fn max_working(self, places: usize) -> usize {
        let usual = (places * 7 / 8).max(1);
        match self {
            Self::Normal => usual,
            Self::Readiness => usual + (places / 16).max(1),
            Self::Liveness => usize::MAX,
        }
    }
}

/// The open connections of a port.
#[derive(Default)]
pub(super) struct Slots {
    table: Mutex<Table>,
    /// Notified when a connection stops working, is replaced, or ends.
    changed: Condvar,
}

#[derive(Default)]
struct Table {
    next: u64,
    /// The connection limit at the last accept.
    most: usize,
    entries: HashMap<u64, Entry>,
}

struct Entry {
    stream: Arc<TcpStream>,
    peer: SocketAddr,
    state: State,
    /// When the present request or answer began, plus the time that its bytes so far would have
    /// taken at the minimum rate. Never in the future: the kernel's buffers take megabytes for a
    /// client that reads nothing.
    paid_until: Instant,
    /// Memory of the answer that is being sent.
    answer_bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waits,
    Works,
    /// Its socket is shut down, and its thread is about to end.
    Evicted,
}

impl Table {
    fn count(&self, state: State) -> usize {
        self.entries.values().filter(|entry| entry.state == state).count()
    }

    /// Closes the one of these waiting connections that is furthest behind, and returns its peer.
    fn replace(&mut self, may_go: impl Fn(&Entry) -> bool) -> Option<SocketAddr> {
        let waiting = self.entries.values_mut().filter(|entry| entry.state == State::Waits);
        let entry = waiting.filter(|entry| may_go(entry)).min_by_key(|entry| entry.paid_until)?;
        (entry.state, entry.answer_bytes) = (State::Evicted, 0);
        let _ = entry.stream.shutdown(Shutdown::Both);
        Some(entry.peer)
    }
}

impl Slots {
    fn table(&self) -> MutexGuard<'_, Table> {
        unpoisoned(self.table.lock())
    }

    /// Registers a connection, evicting others if it exceeds the limit `most`.
    pub(super) fn take(
        self: &Arc<Self>,
        stream: &Arc<TcpStream>,
        peer: SocketAddr,
        most: usize,
    ) -> Slot {
        static REPLACED: SharedLogLimiter = SharedLogLimiter::new();
        let mut table = self.table();
        table.most = most;
        let room = most.saturating_sub(table.count(State::Works)).max(MIN_WAITING.min(most));
        let too_many = (table.count(State::Waits) + 1).saturating_sub(room);
        let mut replaced = None;
        if too_many > 0 {
            (0..too_many).for_each(|_| replaced = table.replace(|_| true));
            self.changed.notify_all();
            let is_leaving = |table: &mut Table| table.count(State::Evicted) > 0;
            let waited = self.changed.wait_timeout_while(table, EVICTION_TIMEOUT, is_leaving);
            table = unpoisoned(waited).0;
        }
        let number = table.next;
        table.next += 1;
        let (stream, paid_until) = (stream.clone(), Instant::now());
        let entry = Entry { stream, peer, state: State::Waits, paid_until, answer_bytes: 0 };
        table.entries.insert(number, entry);
        drop(table);
        if let Some(slowest) = replaced
            && let Some(more) = REPLACED.allow()
        {
            warn!(
                "HTTP connection limit reached ({most}); closing the slowest connection, from \
                 {slowest}. Make that client close its connections, or block it{more}"
            );
        }
        Slot { places: self.clone(), number }
    }
}

/// A connection's entry, removed when this is dropped.
pub(super) struct Slot {
    places: Arc<Slots>,
    number: u64,
}

impl Slot {
    fn entry<'t>(&self, table: &'t mut Table) -> &'t mut Entry {
        table.entries.get_mut(&self.number).expect("only its place removes an entry")
    }

    /// Notes that the next request is awaited.
    pub(super) fn begin_request(&self) {
        self.begin_answer(0);
    }

    /// Notes that an answer is sent from now on, which takes so much memory.
    pub(super) fn begin_answer(&self, bytes: usize) {
        static STALLED_READER: SharedLogLimiter = SharedLogLimiter::new();
        let (mut table, now) = (self.places.table(), Instant::now());
        let entry = self.entry(&mut table);
        (entry.paid_until, entry.answer_bytes) = (now, bytes);
        let is_stalled = |entry: &Entry| entry.answer_bytes > 0 && entry.paid_until + STALLED < now;
        let mut closed = None;
        while table.entries.values().map(|e| e.answer_bytes).sum::<usize>() > MAX_UNSENT_BYTES
            && let Some(peer) = table.replace(is_stalled)
        {
            closed = Some(peer);
        }
        drop(table);
        if let Some(peer) = closed
            && let Some(more) = STALLED_READER.allow()
        {
            warn!(
                "Unread HTTP responses exceed {} MiB; closing the connection from {peer}. Make \
                 that client read its responses, or request smaller ones{more}",
                MAX_UNSENT_BYTES >> 20
            );
        }
    }

    /// Credits bytes that the client has sent or taken.
    pub(super) fn transferred(&self, bytes: usize) {
        let worth = Duration::from_micros(bytes as u64 * 1_000_000 / MIN_BYTES_PER_SECOND);
        let mut table = self.places.table();
        let entry = self.entry(&mut table);
        entry.paid_until = (entry.paid_until + worth).min(Instant::now());
    }

    /// Waits for the connection's turn to work. It is not replaced until [`Self::pause`].
    ///
    /// # Errors
    /// It has been replaced.
    pub(super) fn work(&self, urgency: Priority) -> io::Result<()> {
        let must_wait = |table: &mut Table| {
            self.entry(table).state == State::Waits
                && table.count(State::Works) >= urgency.max_working(table.most)
        };
        let waited = self.places.changed.wait_while(self.places.table(), must_wait);
        let mut table = unpoisoned(waited);
        let entry = self.entry(&mut table);
        if entry.state == State::Evicted {
            return Err(io::Error::other("evicted by a new connection"));
        }
        entry.state = State::Works;
        Ok(())
    }

    /// Notes that the connection waits for its client again.
    pub(super) fn pause(&self) {
        let mut table = self.places.table();
        let entry = self.entry(&mut table);
        if entry.state == State::Works {
            entry.state = State::Waits;
            self.places.changed.notify_all();
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.places.table().entries.remove(&self.number);
        self.places.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// Returns places of one port whose connections have waited for 50, 40, 30, 20 and 10 s.
    fn five() -> (Vec<Slot>, impl Fn() -> Slot) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (address, places) = (listener.local_addr().expect("bound"), Arc::<Slots>::default());
        let add = move || {
            let _open = &listener;
            places.take(&Arc::new(TcpStream::connect(address).expect("it listens")), address, 5)
        };
        let all: Vec<Slot> = (0..5).map(|_| add()).collect();
        for (place, seconds) in all.iter().zip([50, 40, 30, 20, 10]) {
            place.entry(&mut place.places.table()).paid_until -= Duration::from_secs(seconds);
        }
        (all, add)
    }

    fn replaced(all: &[Slot]) -> Vec<usize> {
        let is_gone = |at: &usize| all[*at].work(Priority::Liveness).is_err();
        (0..all.len()).filter(is_gone).collect()
    }

    #[test]
    fn slow_connection_is_evicted_but_working_and_fast_ones_are_kept() {
        let (all, add) = five();
        all[0].work(Priority::Normal).expect("it has a place");
        all[1].transferred(10 << 20);
        all[2].transferred(100);
        let _new = add();
        assert_eq!(replaced(&all), [2]);
    }

    #[test]
    fn stalled_readers_are_evicted_until_responses_fit_the_memory_limit() {
        let (all, _) = five();
        for place in &all[1..4] {
            place.entry(&mut place.places.table()).answer_bytes = MAX_UNSENT_BYTES / 3;
        }
        all[4].begin_answer(MAX_UNSENT_BYTES / 2);
        assert_eq!(replaced(&all), [1, 2]);
    }
}
