//! The loop of the threads that drive the reactors.
//!
//! Usually each thread drives its own reactor and sleeps in its poll. If there are fewer threads than reactors (`drivers`), a thread
//! drives several, and sleeps in a poll of their polls. No connection moves.

use super::drivers::Review;
use super::{EVENTS_PER_TURN, ReactorHandle};
use crate::runtime::clock::{self, FrequentClock};
use crate::runtime::dispatcher::{Dispatcher, TreeOfTurn};
use crate::runtime::locks::unpoisoned;
use oxkeeper_net::mio::unix::SourceFd;
use oxkeeper_net::mio::{Events, Interest, Poll, Token};
use std::io;
use std::os::fd::AsRawFd as _;
use std::sync::MutexGuard;
use std::time::Duration;

/// The poll of a reactor and what its last turn has left. Whoever drives the reactor has it locked.
pub(super) struct Seat {
    pub(super) poll: Poll,
    events: Events,
    /// When the reactor wants a turn without an event; `Some(0)` is at once.
    timeout: Option<Duration>,
    due_ms: Option<u64>,
    /// Other threads wake the reactor for its tasks and its inbox. Otherwise it has to look at them.
    is_asleep: bool,
}

impl Seat {
    pub(super) fn new(poll: Poll) -> Self {
        Self { poll, events: Events::with_capacity(EVENTS_PER_TURN), timeout: Some(Duration::ZERO), due_ms: Some(0), is_asleep: false }
    }
}

/// A reactor that this thread drives.
struct Driven<'a> {
    dispatcher: &'a Dispatcher,
    handle: &'a ReactorHandle,
    seat: MutexGuard<'a, Seat>,
}

impl<'a> Driven<'a> {
    /// Waits until its last driver has left it.
    fn take(dispatcher: &'a Dispatcher, handle: &'a ReactorHandle) -> Self {
        let mut seat = unpoisoned(handle.seat.lock());
        // Part of the time may be over.
        let now_ms = clock::now_ms();
        seat.timeout = seat.due_ms.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now_ms)));
        Self { dispatcher, handle, seat }
    }

    /// Polls the reactor's connections, at most until it wants a turn, and does the turn. `is_over` tells whether the thread has to look
    /// up from its reactors. Returns the time.
    fn turn(&mut self, clock: &mut FrequentClock, waits: bool, is_over: impl Fn() -> bool) -> u64 {
        let Self { dispatcher, handle, seat } = self;
        let Seat { poll, events, timeout, due_ms, is_asleep } = &mut **seat;
        poll_events(poll, events, if waits && *is_asleep { *timeout } else { Some(Duration::ZERO) });
        let now = clock.now();
        if !waits && *is_asleep && events.is_empty() && due_ms.is_none_or(|at_ms| now.mono_ms < at_ms) {
            return now.mono_ms;
        }
        handle.wakeup.awake();
        {
            let mut reactor = unpoisoned(handle.reactor.lock());
            let reactor = reactor.as_mut().expect("it is there until the last driver ends");
            let mut front = unpoisoned(handle.front.lock());
            reactor.turn(now, &mut front, events, !*is_asleep, TreeOfTurn::new(dispatcher));
            *timeout = reactor.timeout(now.mono_ms);
            *due_ms = reactor.wakes_by_ms;
        }
        let has_work = || !handle.tasks.is_empty() || handle.has_inbox_items() || dispatcher.synced.is_offered() || is_over();
        *is_asleep = *timeout != Some(Duration::ZERO) && handle.wakeup.fall_asleep(has_work);
        now.mono_ms
    }

    /// Returns when it needs a turn without an event.
    fn next_ms(&self, now_ms: u64) -> Option<u64> {
        let Seat { events, due_ms, is_asleep, .. } = &*self.seat;
        // After a full batch of events there may be more, for which no new one comes.
        let is_due = !is_asleep || events.iter().nth(EVENTS_PER_TURN - 1).is_some();
        if is_due { Some(now_ms) } else { *due_ms }
    }
}

/// Drives the reactors that fall to a thread, until the server stops.
pub fn drive(dispatcher: &Dispatcher, index: usize) {
    let Dispatcher { reactors, drivers, services, .. } = dispatcher;
    drivers.enter();
    let (mut clock, mut review) = (FrequentClock::default(), Review::default());
    while let Some(count) = drivers.wait_for_work(index, || services.is_stopping()) {
        let is_over = || drivers.count() != count || services.is_stopping();
        let mut look = |now_ms| {
            if index == 0 {
                review.look(now_ms, drivers, reactors);
            }
        };
        let mut driven: Vec<_> = reactors.iter().skip(index).step_by(count).map(|handle| Driven::take(dispatcher, handle)).collect();
        if let [reactor] = &mut *driven {
            while !is_over() {
                look(reactor.turn(&mut clock, true, is_over));
            }
        } else if let Err(error) = drive_several(&mut driven, &mut clock, is_over, look) {
            drivers.stop_sharing(reactors, &error);
        }
    }
    if drivers.leave() {
        // A reactor holds the dispatcher, which holds the reactor.
        reactors.iter().for_each(|handle| *unpoisoned(handle.reactor.lock()) = None);
    }
}

/// Returns an error if the reactors cannot be driven together.
fn drive_several(
    driven: &mut [Driven<'_>],
    clock: &mut FrequentClock,
    is_over: impl Fn() -> bool,
    mut look: impl FnMut(u64),
) -> io::Result<()> {
    let mut all = Poll::new()?;
    for (token, Driven { seat, .. }) in driven.iter().enumerate() {
        all.registry().register(&mut SourceFd(&seat.poll.as_raw_fd()), Token(token), Interest::READABLE)?;
    }
    let mut events = Events::with_capacity(driven.len());
    let mut now_ms = clock::now_ms();
    while !is_over() {
        let next_ms = driven.iter().filter_map(|reactor| reactor.next_ms(now_ms)).min();
        poll_events(&mut all, &mut events, next_ms.map(|at_ms| Duration::from_millis(at_ms.saturating_sub(now_ms))));
        now_ms = clock.now().mono_ms;
        for (token, reactor) in driven.iter_mut().enumerate() {
            let is_due = reactor.next_ms(now_ms).is_some_and(|at_ms| at_ms <= now_ms);
            if is_due || events.iter().any(|event| event.token() == Token(token)) {
                reactor.turn(clock, false, &is_over);
            }
        }
        look(now_ms);
    }
    Ok(())
}

fn poll_events(poll: &mut Poll, events: &mut Events, timeout: Option<Duration>) {
    match poll.poll(events, timeout) {
        Err(error) if error.kind() != io::ErrorKind::Interrupted => panic!("epoll: {error}"),
        _ => {}
    }
}
