//! Lets the thread that applied a transaction send the reply itself while the connection's reactor
//! is asleep. This saves one thread wake-up in the latency of a single write.

use super::Reactor;
use crate::clients::deadlines::earlier;
use crate::dispatch::reactor_handle::ReactorHandle;
use oxkeeper_replica::execution::inbox::Item;
use oxkeeper_replica::front::Front;
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::locks::unpoisoned;

impl Reactor {
    /// Sends the pending replies from the calling thread. It only try-locks, because the caller may
    /// hold another reactor. Returns false if the reactor must be woken after all.
    pub(super) fn reply_directly(
        &mut self,
        now: Now,
        handle: &ReactorHandle,
        max_replies: usize,
    ) -> bool {
        // The reactor may have woken since the caller checked, and may be about to sleep again. It
        // would then miss any work that this function leaves over. So leave the replies in the
        // inbox, which the reactor always checks before it sleeps.
        if !handle.wakeup.is_asleep() {
            return false;
        }

        let Ok(mut front) = handle.front.try_lock() else { return false };
        let are_few_replies = |items: &[Item]| {
            items.len() <= max_replies
                && items.iter().all(|item| matches!(item, Item::Reply { .. }))
        };
        if !are_few_replies(&unpoisoned(handle.shared.inbox.lock()).items) {
            return false;
        }

        self.drain(now, &mut front);
        // Record the metrics before sending. A client may answer its reply with a new request at
        // once, which wakes the reactor, and the reactor would then wait for the lock that this
        // thread holds.
        self.record_metrics(now, &mut front);
        self.stopwatch.is_on_other_thread = true;
        self.send_outputs(now, &mut front);
        self.stopwatch.is_on_other_thread = false;

        front.sync_budget(&mut self.outputs.account);
        self.can_stay_asleep(&mut front)
    }

    /// Returns whether the reactor's own thread can continue to sleep: sending has left no work for
    /// it, and has set no timer that is due before its poll times out.
    fn can_stay_asleep(&self, front: &mut Front) -> bool {
        let has_earlier_deadline = earlier(self.deadlines.next_ms(), front.next_timer_ms())
            .is_some_and(|next_ms| self.wakes_by_ms.is_none_or(|by_ms| next_ms < by_ms));
        self.ready.is_empty()
            && self.outputs.queue.is_empty()
            && front.submissions().is_empty()
            && !has_earlier_deadline
    }
}
