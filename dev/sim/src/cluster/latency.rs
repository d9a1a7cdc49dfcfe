//! Models network delay, bandwidth, and the time to apply transactions. As in the server,
//! heartbeats wait neither behind queued data nor for a busy member.

use super::*;

/// A link carries bytes in pieces of this size, so that a long packet arrives bit by bit.
const SEGMENT_BYTES: usize = 1460;

/// The same for all links and members, except for one distant voter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latency {
    /// Half a round trip.
    pub delay_ms: u64,
    /// 0 for no limit.
    pub bytes_per_ms: u64,
    /// For how long a member is busy with a transaction of a kilobyte. Shorter ones cost nothing.
    pub apply_ms_per_kib: u64,
    /// A member, and the further delay of its links.
    pub distant: Option<(usize, u64)>,
}

impl Latency {
    /// Draws what holds while faults occur. In one run of four, everything takes a little time. In
    /// one of eight, one of the first `voters` members is a round trip of 20 to 300 ms away.
    pub(super) fn draw(seed: u64, voters: usize) -> Self {
        let mut random = Random::new(seed ^ 0x0f15_1c50);
        let mut latency = Self::default();
        if random.one_in(4) {
            latency.delay_ms = random.below(20);
            latency.bytes_per_ms = 100 + random.below(2000);
            latency.apply_ms_per_kib = random.below(20);
        }
        if random.one_in(8) {
            latency.distant = Some((random.below(voters as u64) as usize, 10 + random.below(141)));
        }
        latency
    }

    /// Returns the latency between two members.
    pub(super) fn between(mut self, a: usize, b: usize) -> Self {
        if let Some((_, delay_ms)) = self.distant.take().filter(|(host, _)| [a, b].contains(host)) {
            self.delay_ms += delay_ms;
        }
        self
    }
}

/// Messages on their way, each with the time of its arrival.
pub(super) struct InTransit<T> {
    queue: VecDeque<(u64, T)>,
    /// When the last one has left its sender.
    sent_ms: u64,
}

impl<T> Default for InTransit<T> {
    fn default() -> Self {
        Self { queue: VecDeque::new(), sent_ms: 0 }
    }
}

impl<T> InTransit<T> {
    /// Sends a message whose length does not matter.
    pub(super) fn send(&mut self, now_ms: u64, latency: Latency, message: T) {
        self.queue.push_back((now_ms + latency.delay_ms, message));
    }

    /// When the next one arrives.
    pub(super) fn next_ms(&self) -> Option<u64> {
        self.queue.front().map(|(at_ms, _)| *at_ms)
    }

    pub(super) fn has_arrived(&self, now_ms: u64) -> bool {
        self.next_ms().is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// Takes the next one that has arrived.
    pub(super) fn take(&mut self, now_ms: u64) -> Option<T> {
        self.has_arrived(now_ms)
            .then(|| self.queue.pop_front())
            .flatten()
            .map(|(_, message)| message)
    }

    /// Puts back what is left of a message.
    pub(super) fn put_back(&mut self, message: T) {
        self.queue.push_front((0, message));
    }

    /// Drops the oldest ones beyond a number.
    pub(super) fn limit(&mut self, max: usize) {
        self.queue.drain(..self.queue.len().saturating_sub(max));
    }

    pub(super) fn into_last(mut self) -> Option<T> {
        self.queue.pop_back().map(|(_, message)| message)
    }
}

impl InTransit<Vec<u8>> {
    /// Returns whether `window_bytes` have not left the sender, or wait for the receiver to read
    /// them. The bytes between the two need no buffer.
    pub(super) fn is_full(&self, now_ms: u64, latency: Latency, window_bytes: usize) -> bool {
        let mut buffered_bytes = 0;
        for (at_ms, bytes) in &self.queue {
            if *at_ms <= now_ms || *at_ms > now_ms + latency.delay_ms {
                buffered_bytes += bytes.len();
            }
            if buffered_bytes >= window_bytes {
                return true;
            }
        }
        false
    }

    /// Sends bytes behind those that wait.
    pub(super) fn send_bytes(&mut self, now_ms: u64, latency: Latency, bytes: Vec<u8>) {
        if latency.bytes_per_ms == 0 {
            return self.send(now_ms, latency, bytes);
        }
        for segment in bytes.chunks(SEGMENT_BYTES) {
            self.sent_ms = self.sent_ms.max(now_ms) + segment.len() as u64 / latency.bytes_per_ms;
            self.send(self.sent_ms, latency, segment.to_vec());
        }
    }
}

impl Cluster {
    /// Keeps a member busy with a transaction that it applies. Meanwhile it only exchanges
    /// heartbeats.
    pub(super) fn charge_apply_time(&mut self, host: usize, bytes: usize) {
        self.keep_busy(host, self.latency.apply_ms_per_kib * (bytes as u64 >> 10));
    }

    /// Keeps a member busy for a time, unless its whole process is paused.
    pub(super) fn keep_busy(&mut self, host: usize, cost_ms: u64) {
        let now_ms = self.now.mono_ms;
        let host = &mut self.hosts[host];
        if cost_ms > 0 && host.paused_until_ms <= now_ms.max(host.busy_until_ms) {
            host.busy_until_ms = host.busy_until_ms.max(now_ms) + cost_ms;
            host.paused_until_ms = host.busy_until_ms;
            host.paused_since_ms.get_or_insert(now_ms);
        }
    }

    /// Lets a member answer the heartbeats that have come in, and send those that are due, unless
    /// its whole process is paused.
    pub(super) fn exchange_heartbeats(&mut self, host: usize) {
        let now_ms = self.now.mono_ms;
        let local_ms = self.local_now(host).mono_ms;
        let Host { member: Some(member), paused_until_ms, busy_until_ms, .. } = &self.hosts[host]
        else {
            return;
        };
        if *paused_until_ms > now_ms.max(*busy_until_ms) {
            return;
        }

        let leases = member.peer().leases();
        let mut heartbeats = Vec::new();
        for ((_, from), queue) in self.heartbeats.range_mut((host, 0)..(host + 1, 0)) {
            while let Some(heartbeat) = queue.take(now_ms) {
                heartbeats.extend(leases.handle_heartbeat(local_ms, sid_of(*from), heartbeat));
            }
        }
        heartbeats.extend(leases.tick(local_ms));

        for heartbeat in heartbeats {
            let to = heartbeat.to().0 as usize - 1;
            let is_reachable = |other: &Host| other.member.is_some() && other.java_mode.is_none();
            if self.hosts.get(to).is_some_and(is_reachable)
                && !self.is_partitioned(host, to)
                && !self.are_heartbeats_lost
            {
                self.heartbeats.entry((to, host)).or_default().send(
                    self.firewall.pass(now_ms, host, to),
                    self.latency.between(host, to),
                    heartbeat,
                );
            }
        }
    }
}
