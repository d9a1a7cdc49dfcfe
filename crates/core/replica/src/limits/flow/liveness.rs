//! Tracks when a throttled client was last known to be alive.
//!
//! A request that a rate limit has delayed keeps its session alive when it runs, because its reply
//! keeps the client connected (`disconnect-before-expiry`). A long backlog could thus keep the
//! session of a frozen client alive for hours, so the server needs proof that the client still
//! runs.
//!
//! Silence does not prove that a client is frozen: the C client sends no pings while it waits for
//! replies. Arriving bytes do not always prove that it runs: if the socket was full, the kernel of
//! a frozen client keeps sending its buffer as the server makes room. Such bytes are called *old*
//! here.

/// Once the queue of delayed requests has had room for this long, the server has read everything
/// that the sockets had buffered. Later bytes are not old.
const CATCH_UP_MS: u64 = 500;
/// This many bytes prove that the client runs, even if they may be old. It is more than the
/// client's and the server's socket buffers hold by default.
const PROOF_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Liveness {
    /// When the client was last known to be running.
    confirmed_ms: u64,
    /// When bytes last arrived, old or not.
    received_ms: u64,
    /// `Some` while arriving bytes may be old. The value is the monotonic time by which the server
    /// will have read everything that the sockets had buffered.
    behind_until_ms: Option<u64>,
    /// Bytes received since the client was last confirmed alive.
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
            // The server has caught up, so the last bytes count as proof. Use their arrival time,
            // not `now_ms`: the queue may have room only because other clients freed the shared
            // pool, which says nothing about this client.
            self.confirm_alive(self.confirmed_ms.max(self.received_ms));
        }
    }

    /// Returns whether a rate limit has delayed a request within the last third of the session
    /// timeout. One delay lasts at most a quarter of the timeout, so this stays true while the
    /// limit keeps delaying requests.
    pub(super) fn is_throttled(&self, now_ms: u64, timeout_ms: u64) -> bool {
        now_ms < self.throttled_ms + timeout_ms / 3
    }

    /// Returns whether a throttled client has given no proof for a whole session timeout that it
    /// still runs. Its connection is then closed. A live client reconnects, and the session of a
    /// frozen one expires.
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
