//! Tracks when a throttled client was last known to be alive.
//!
//! Each delayed request keeps its session alive when it runs, since its reply keeps the client
//! connected (`disconnect-before-expiry`). That can last for hours, also for a frozen client.
//! Silence does not tell the two apart: the C client sends no pings while it waits for replies. Nor
//! do bytes from a full socket: the kernel of a frozen client keeps sending its buffer as the
//! server makes room.

/// A queue that has had room for this long has taken all that the sockets had buffered.
const CATCH_UP_MS: u64 = 500;
/// More than two sockets buffer by default. Only a running client delivers this much.
const PROOF_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Liveness {
    confirmed_ms: u64,
    received_ms: u64,
    /// Until then, arriving bytes may be old.
    behind_until_ms: Option<u64>,
    /// Size of such bytes since the last proof.
    old_bytes: usize,
    /// When a rate limit last delayed a request.
    throttled_ms: u64,
}

impl Liveness {
    pub(super) fn confirm_alive(&mut self, now_ms: u64) {
        self.confirmed_ms = now_ms;
        self.old_bytes = 0;
    }

    pub(super) fn received(&mut self, now_ms: u64, bytes: usize) {
        self.received_ms = now_ms;
        self.old_bytes += bytes;
        if self.behind_until_ms.is_none() || self.old_bytes >= PROOF_BYTES {
            self.confirm_alive(now_ms);
        }
    }

    pub(super) fn throttled(&mut self, now_ms: u64) {
        self.throttled_ms = now_ms;
    }

    /// Records whether the queue of delayed requests is full.
    pub(super) fn observe(&mut self, now_ms: u64, is_full: bool) {
        if is_full {
            self.behind_until_ms = Some(now_ms + CATCH_UP_MS);
        } else if self.behind_until_ms.take_if(|until_ms| now_ms >= *until_ms).is_some() {
            // Not `now_ms`: other clients fill and empty the pool, which proves nothing.
            self.confirm_alive(self.confirmed_ms.max(self.received_ms));
        }
    }

    /// Returns whether a rate limit still sets the pace. It delays no request for this long.
    pub(super) fn is_throttled(&self, now_ms: u64, timeout_ms: u64) -> bool {
        now_ms < self.throttled_ms + timeout_ms / 3
    }

    /// Returns whether the connection has to be closed, so that a live client proves itself by
    /// reconnecting.
    pub(super) fn is_unverifiable(&self, now_ms: u64, timeout_ms: u64) -> bool {
        now_ms >= self.confirmed_ms + timeout_ms && self.is_throttled(now_ms, timeout_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns when a client with a timeout of 6 s is disconnected. It delivers `bytes` every 100
    /// ms for as long as its queue is full.
    fn closed_ms(full_until_ms: u64, bytes: usize) -> Option<u64> {
        let mut liveness = Liveness::default();
        (0..60_000).step_by(100).find(|&now_ms| {
            liveness.throttled(now_ms);
            if now_ms < full_until_ms {
                liveness.received(now_ms, bytes);
            }
            liveness.observe(now_ms, now_ms < full_until_ms);
            liveness.is_unverifiable(now_ms, 6000)
        })
    }

    #[test]
    fn buffered_socket_data_does_not_prove_a_throttled_client_alive() {
        assert_eq!(closed_ms(u64::MAX, 10_000), Some(6000));
        assert_eq!(closed_ms(u64::MAX, 1 << 20), None, "more than sockets can buffer");
        assert_eq!(
            closed_ms(3000, 10_000),
            Some(8900),
            "silence counts from the end of the trickle"
        );
    }

    #[test]
    fn activity_of_other_clients_does_not_prove_a_throttled_client_alive() {
        let mut liveness = Liveness::default();
        let closed_ms = (0..60_000).step_by(100).find(|&now_ms| {
            liveness.throttled(now_ms);
            liveness.observe(now_ms, now_ms % 2000 < 1000);
            liveness.is_unverifiable(now_ms, 6000)
        });
        assert_eq!(closed_ms, Some(6000));
    }
}
