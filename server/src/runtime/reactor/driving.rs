//! The loop of a reactor's thread, and how other threads see that it takes its turns.

use super::{EVENTS_PER_TURN, ReactorHandle};
use crate::runtime::clock::FrequentClock;
use crate::runtime::dispatcher::{Dispatcher, TreeOfTurn};
use crate::runtime::locks::unpoisoned;
use oxkeeper_net::mio::Events;
use std::io;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

/// Interval between two looks at a turn whose end another thread waits for.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

/// Polls a reactor's connections and takes its turns, until the server stops.
pub fn drive(dispatcher: &Dispatcher, index: usize) {
    let (handle, services) = (&dispatcher.reactors[index], &dispatcher.services);
    let mut poll = unpoisoned(handle.poll.lock());
    let (mut clock, mut events) =
        (FrequentClock::default(), Events::with_capacity(EVENTS_PER_TURN));
    // While the reactor is asleep, other threads wake it for its tasks and its inbox. Otherwise it
    // has to look at them.
    let (mut is_asleep, mut timeout) = (false, None);
    while !services.is_stopping() {
        match poll.poll(&mut events, if is_asleep { timeout } else { Some(Duration::ZERO) }) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => panic!("epoll: {error}"),
            _ => {}
        }
        let now = clock.now();
        handle.turn_began_ms.store(now.mono_ms, Ordering::Relaxed);
        handle.wakeup.awake();
        {
            let mut reactor = unpoisoned(handle.reactor.lock());
            let reactor = reactor.as_mut().expect("it is there until its thread ends");
            let mut front = unpoisoned(handle.front.lock());
            reactor.turn(now, &mut front, &events, !is_asleep, TreeOfTurn::new(dispatcher));
            timeout = reactor.timeout(now.mono_ms);
        }
        let has_work =
            || !handle.tasks.is_empty() || handle.has_inbox_items() || services.is_stopping();
        is_asleep = timeout != Some(Duration::ZERO) && handle.wakeup.fall_asleep(has_work);
        handle.turn_began_ms.store(0, Ordering::Relaxed);
    }
    // A reactor holds the dispatcher, which holds the reactor.
    *unpoisoned(handle.reactor.lock()) = None;
}

impl ReactorHandle {
    /// Returns when the present turn began, or `None` while the reactor waits for events. Takes no
    /// lock.
    pub fn turn_began_ms(&self) -> Option<u64> {
        Some(self.turn_began_ms.load(Ordering::Relaxed)).filter(|began_ms| *began_ms > 0)
    }

    /// Returns when the present turn has ended. Waiting for the reactor's lock would not do, since
    /// a busy reactor takes it again at once.
    pub fn wait_for_end_of_turn(&self) {
        let began_ms = self.turn_began_ms();
        while began_ms.is_some() && self.turn_began_ms() == began_ms {
            thread::sleep(LOOK_INTERVAL);
        }
    }
}
