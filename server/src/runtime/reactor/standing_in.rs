//! How another thread sends a few replies in place of a reactor that sleeps, so that it need not be
//! woken for them.
//!
//! A single reply, which is usual, is sent without the reactor's lock. Its client may answer while
//! the system still delivers it: that wakes the reactor, which would have to wait.

use super::{Outputs, Phase, Reactor, ReactorHandle, ReactorTask};
use crate::runtime::clock;
use crate::runtime::deadlines::ConnectionId;
use crate::runtime::locks::unpoisoned;
use oxkeeper_net::{FlushOutcome, Socket, WriteBuffer};
use oxkeeper_replica::front::Front;
use oxkeeper_replica::inbox::Item;
use oxkeeper_replica::request::Now;
use std::mem::{swap, take};
use std::sync::MutexGuard;

/// Most replies that another thread sends. More are worth waking the reactor.
const MOST_REPLIES: usize = 4;

/// A reply that was taken from its connection. It stays locked until it is sent, and the reactor
/// sends nothing meanwhile: replies keep their order.
#[derive(Default)]
pub(super) struct Departing {
    /// Empty between two replies, and kept for its memory.
    buffer: WriteBuffer,
    /// The connection whose socket has not taken all of it.
    unsent: Option<ConnectionId>,
}

enum StoodIn<'a> {
    /// The reactor has to do it.
    No,
    /// Everything is sent.
    Sent,
    /// This reply remains to be sent, without the reactor's lock.
    Sends(Departure<'a>),
}

struct Departure<'a> {
    reply: MutexGuard<'a, Departing>,
    connection: ConnectionId,
    socket: Socket,
}

impl ReactorHandle {
    /// Has new items of the inbox handled: on this thread if they are few and the reactor sleeps,
    /// else by waking it.
    pub fn serve_or_wake(&self, now: Now) {
        if self.wakeup.is_asleep() && !self.stand_in(now) {
            self.wakeup.wake();
        }
    }

    /// Does the reactor's work. It waits for no lock, since the caller may be in a turn of another
    /// reactor. Returns false if the thread has to be woken after all.
    fn stand_in(&self, now: Now) -> bool {
        let Ok(mut locked) = self.reactor.try_lock() else { return false };
        // The reactor may have woken, worked and be about to sleep again. Then it would miss what
        // is left to it here, but it will look at the inbox.
        let Some(reactor) = locked.as_mut().filter(|_| self.wakeup.is_asleep()) else {
            return false;
        };
        let Ok(mut front) = self.front.try_lock() else { return false };
        let stood_in = reactor.stand_in(now, &mut front, self);
        let is_done = !matches!(stood_in, StoodIn::No) && reactor.may_sleep_on(&front);
        drop(front);
        drop(locked);
        if let StoodIn::Sends(Departure { mut reply, connection, mut socket }) = stood_in
            && !matches!(reply.buffer.flush(&mut socket), Ok(FlushOutcome::Done))
        {
            reply.unsent = Some(connection);
            drop(reply);
            // A reactor with too many tasks finds it when it sends their answers.
            let _ = self.tasks.push(ReactorTask::TakeBack);
        }
        is_done
    }
}

impl Reactor {
    fn stand_in<'a>(
        &mut self,
        now: Now,
        front: &mut Front,
        handle: &'a ReactorHandle,
    ) -> StoodIn<'a> {
        let are_few = |items: &[Item]| {
            items.len() <= MOST_REPLIES
                && items.iter().all(|item| matches!(item, Item::Reply { .. }))
        };
        if !are_few(&unpoisoned(handle.shared.inbox.lock()).items) {
            return StoodIn::No;
        }
        self.drain(now, front);
        // The replies go last: the next requests of their clients may wake the thread at once.
        self.record(now, front);
        let Ok(reply) = handle.departing.try_lock() else { return StoodIn::No };
        if reply.unsent.is_some() {
            return StoodIn::No;
        }
        if let Some(departure) = self.take_reply(now, front, reply) {
            return StoodIn::Sends(departure);
        }
        self.send_outputs(now, front);
        StoodIn::Sent
    }

    /// Takes the output of a connection if no other one has any, and nothing has to follow it.
    fn take_reply<'a>(
        &mut self,
        now: Now,
        front: &Front,
        mut reply: MutexGuard<'a, Departing>,
    ) -> Option<Departure<'a>> {
        let Outputs { buffers, dirty, is_dirty, closes, .. } = &mut self.outputs;
        let &[slot] = dirty.as_slice() else { return None };
        let connection = self.connections[slot as usize].as_deref_mut()?;
        let is_simple = connection.phase == Phase::Requests
            && !connection.is_blocked
            && !connection.is_readable
            && closes.is_empty();
        if !is_simple
            || front.has_backlog(slot)
            || front.audit.is_some()
            || self.services.is_leaving()
        {
            return None;
        }
        if front.is_held(slot) || front.is_lease_due(clock::now_ms) {
            return None;
        }
        let socket = connection.stream.plain_socket()?;
        connection.times.active_ms = now.mono_ms;
        swap(&mut buffers[slot as usize], &mut reply.buffer);
        is_dirty[slot as usize] = false;
        dirty.clear();
        Some(Departure { reply, connection: connection.id(slot), socket })
    }

    /// Returns whether the thread can go on sleeping.
    fn may_sleep_on(&self, front: &Front) -> bool {
        let has_earlier_deadline = self
            .deadlines
            .next_ms()
            .is_some_and(|next_ms| self.wakes_by_ms.is_none_or(|by_ms| next_ms < by_ms));
        self.ready.is_empty() && front.submissions.is_empty() && !has_earlier_deadline
    }

    /// Waits until another thread has sent its reply, and takes back what the socket did not take.
    pub(super) fn take_back(&mut self) {
        let mut departing = unpoisoned(self.dispatcher.reactors[self.index].departing.lock());
        let Some(connection) = departing.unsent.take() else { return };
        let unsent = take(&mut departing.buffer);
        drop(departing);
        if self.find(connection).is_some() {
            self.outputs.buffers[connection.slot as usize].prepend(unsent);
            self.outputs.mark(connection.slot);
        }
    }
}
