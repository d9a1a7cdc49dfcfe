//! Holds one Kerberos ticket and decides when to fetch its replacement. It has no clock and does no
//! I/O.

use super::peer_tickets::cause;
use oxkeeper_kerberos::FetchError;

/// A ticket is replaced at least this often, to find keys that have changed in the KDC.
const MAX_AGE_MS: u64 = 300_000;
/// The minimum interval between fetches, and the first backoff.
const MIN_INTERVAL_MS: u64 = 1_000;
/// The longest backoff after a failed fetch. It is short enough that the health warning clears
/// within 10 s after the cause is fixed.
const MAX_BACKOFF_MS: u64 = 8_000;
/// The first backoff after the KDC has rejected the key. It is long because a few such attempts can
/// lock the account. That delays no fix, since a changed keytab is tried at once.
const MIN_REJECTED_BACKOFF_MS: u64 = 300_000;
const MAX_REJECTED_BACKOFF_MS: u64 = 3_600_000;
/// A renewal that has not succeeded this long after its first fetch began is reported to the health
/// checks.
const OVERDUE_MS: u64 = 5_000;
/// A fetch that has not finished after this long is taken to hang. It cannot be cancelled, so
/// another one starts beside it.
const HUNG_MS: u64 = 60_000;
/// The limit of concurrent background fetches.
const MAX_RUNNING: u32 = 4;
/// A ticket counts as expired this much earlier, because the library rounds lifetimes to seconds.
const EXPIRY_MARGIN_MS: u64 = 1_000;

/// A ticket and its lifetime in seconds, or why there is none.
pub(super) type Fetched<T> = Result<(T, u32), FetchError>;

/// One ticket and the schedule of its renewal. The `_ms` fields are monotonic instants, except for
/// `backoff_ms`.
pub(super) struct Renewal<T> {
    held: Option<Held<T>>,
    /// When the next fetch starts, even without a request.
    due_ms: u64,
    last_start_ms: u64,
    /// Whether [`Self::request`] has asked for a fetch. Only the start of a fetch clears it, so a
    /// fetch that was already running does not satisfy the request.
    is_requested: bool,
    /// The number of fetches in progress.
    running: u32,
    /// The start of the first fetch since the last success.
    pending_since_ms: Option<u64>,
    /// The duration to wait after the next failure, before the limits are applied.
    backoff_ms: u64,
    error: Option<String>,
}

/// A ticket and its times.
pub(super) struct Held<T> {
    ticket: T,
    /// When the fetch of this ticket began.
    pub requested_ms: u64,
    expires_ms: u64,
}

impl<T> Held<T> {
    pub(super) fn new(ticket: T, lifetime_s: u32, requested_ms: u64, now_ms: u64) -> Self {
        Self { ticket, requested_ms, expires_ms: now_ms + u64::from(lifetime_s) * 1_000 }
    }

    /// Returns the ticket unless it has expired.
    pub(super) fn ticket(&self, now_ms: u64) -> Option<&T> {
        (now_ms + EXPIRY_MARGIN_MS < self.expires_ms).then_some(&self.ticket)
    }
}

impl<T> Default for Renewal<T> {
    fn default() -> Self {
        Self {
            held: None,
            due_ms: 0,
            last_start_ms: 0,
            is_requested: false,
            running: 0,
            pending_since_ms: None,
            backoff_ms: MIN_INTERVAL_MS,
            error: None,
        }
    }
}

impl<T> Renewal<T> {
    /// Returns the ticket unless it has expired.
    pub(super) fn ticket(&self, now_ms: u64) -> Option<&T> {
        self.held.as_ref()?.ticket(now_ms)
    }

    /// Asks for a replacement as soon as the rate limit allows.
    pub(super) fn request(&mut self) {
        self.is_requested = true;
    }

    /// Asks for a replacement unless a fetch is pending, or began within `age_ms`.
    pub(super) fn request_if_older(&mut self, age_ms: u64, now_ms: u64) {
        self.is_requested |=
            self.pending_since_ms.is_none() && now_ms >= self.last_start_ms + age_ms;
    }

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        let is_wanted = self.is_requested && now_ms >= self.last_start_ms + MIN_INTERVAL_MS;
        self.running < MAX_RUNNING && (is_wanted || now_ms >= self.due_ms)
    }

    /// Records the start of a fetch. [`Self::finish`] must follow.
    pub(super) fn start(&mut self, now_ms: u64) {
        self.running += 1;
        self.is_requested = false;
        self.last_start_ms = now_ms;
        self.due_ms = now_ms + HUNG_MS;
        self.pending_since_ms.get_or_insert(now_ms);
    }

    pub(super) fn finish(&mut self, fetched: Fetched<T>, started_ms: u64, now_ms: u64) {
        // The count may already be 0: if a member is removed and added again during a fetch, it has
        // a new `Renewal`.
        self.running = self.running.saturating_sub(1);
        // Ignore the result of a slow fetch if one that began later has already delivered a ticket.
        if self.held.as_ref().is_some_and(|held| held.requested_ms > started_ms) {
            return;
        }

        match fetched {
            Ok((ticket, lifetime_s)) => {
                let lifetime_ms = u64::from(lifetime_s) * 1_000;
                self.held = Some(Held::new(ticket, lifetime_s, started_ms, now_ms));
                // Renew after a third of the lifetime. That leaves time for several attempts before
                // the ticket expires, even if each of them waits for a hung KDC.
                self.due_ms = now_ms + (lifetime_ms / 3).clamp(MIN_INTERVAL_MS, MAX_AGE_MS);
                self.backoff_ms = MIN_INTERVAL_MS;
                self.pending_since_ms = None;
                self.error = None;
            }
            Err(error) => {
                let delay_ms = if error.is_key_rejected {
                    self.backoff_ms.clamp(MIN_REJECTED_BACKOFF_MS, MAX_REJECTED_BACKOFF_MS)
                } else {
                    self.backoff_ms.min(MAX_BACKOFF_MS)
                };
                self.due_ms = now_ms + delay_ms;
                self.backoff_ms = delay_ms * 2;
                self.error = Some(cause(error.cause));
            }
        }
    }

    /// Returns why the renewal is overdue, if it is.
    pub(super) fn problem(&self, now_ms: u64) -> Option<&str> {
        let is_overdue = now_ms >= self.pending_since_ms? + OVERDUE_MS;
        is_overdue.then(|| self.error.as_deref().unwrap_or("a KDC does not answer"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_kerberos::KerberosError;

    fn failure(is_key_rejected: bool) -> Fetched<&'static str> {
        Err(FetchError { cause: KerberosError::Library("refused".to_owned()), is_key_rejected })
    }

    fn holding(lifetime_s: u32) -> Renewal<&'static str> {
        let mut renewal = Renewal::default();
        renewal.start(0);
        renewal.finish(Ok(("old", lifetime_s)), 0, 0);
        renewal
    }

    #[test]
    fn failed_renewals_back_off_and_keep_the_ticket_until_it_expires() {
        let mut renewal = holding(90);
        let mut attempts_s = Vec::new();
        for now_ms in (0..60_000).step_by(1_000) {
            if renewal.is_due(now_ms) {
                attempts_s.push(now_ms / 1_000);
                renewal.start(now_ms);
                renewal.finish(failure(false), now_ms, now_ms);
            }
            assert_eq!(renewal.ticket(now_ms), Some(&"old"));
            assert_eq!(renewal.problem(now_ms), (now_ms >= 35_000).then_some("refused"));
        }
        assert_eq!(attempts_s, [30, 31, 33, 37, 45, 53]);
        assert_eq!(renewal.ticket(90_000), None);
    }

    #[test]
    fn new_keytab_ends_the_backoff_after_a_rejected_key() {
        let mut renewal = holding(36_000);
        renewal.start(1_000);
        renewal.finish(failure(true), 1_000, 1_000);
        assert!(!renewal.is_due(300_000));

        // The keytab changes during the next attempt, which still has the old key.
        renewal.start(301_000);
        renewal.request();
        renewal.finish(failure(true), 301_000, 301_000);
        assert!(renewal.is_due(302_000));

        renewal.start(302_000);
        renewal.finish(failure(false), 302_000, 302_000);
        assert!(renewal.is_due(310_000));
    }

    #[test]
    fn requests_are_rate_limited_and_hung_fetches_are_bounded() {
        let mut renewal = holding(36_000);
        let mut attempts_ms = Vec::new();
        for now_ms in (0..100_000).step_by(100) {
            renewal.request();
            if renewal.is_due(now_ms) {
                attempts_ms.push(now_ms);
                renewal.start(now_ms);
            }
        }
        assert_eq!(attempts_ms, [1_000, 2_000, 3_000, 4_000]);
        assert_eq!(renewal.problem(100_000), Some("a KDC does not answer"));
    }

    #[test]
    fn late_result_does_not_replace_a_newer_ticket() {
        let mut renewal = holding(36_000);
        renewal.start(1_000);
        renewal.start(9_000);
        renewal.finish(Ok(("new", 36_000)), 9_000, 9_000);
        renewal.finish(Ok(("late", 36_000)), 1_000, 20_000);
        assert_eq!(renewal.ticket(20_000), Some(&"new"));
        assert_eq!(renewal.problem(20_000), None);
    }
}
