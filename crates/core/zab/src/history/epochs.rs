//! Tracks `acceptedEpoch`, `currentEpoch` and `currentEpoch.tmp`. A new value counts only once the
//! disk barrier after it is done.

/// The values of the epoch files. A *barrier* is a numbered marker among the disk operations, which
/// the caller confirms once everything before it is durable. `step` is always a barrier's number.
pub(crate) struct Epochs {
    /// The durable value of `acceptedEpoch`.
    accepted: i64,
    /// The durable value of `currentEpoch`.
    current: i64,
    /// A pending write of `acceptedEpoch`: the number of the barrier after it, and the epoch.
    accepting: Option<(u64, i64)>,
    /// A pending write of `currentEpoch`, in the same form.
    committing: Option<(u64, i64)>,
    /// The epoch in `currentEpoch.tmp`, durable or being written, and 0 if none is known; `None`
    /// for a standalone server, which has no epoch files.
    announced: Option<i64>,
}

impl Epochs {
    pub(crate) fn new(accepted: i64, current: i64) -> Self {
        Self { accepted, current, accepting: None, committing: None, announced: Some(0) }
    }

    pub(crate) fn standalone() -> Self {
        Self { announced: None, ..Self::new(0, 0) }
    }

    #[inline]
    pub(crate) fn accepted(&self) -> i64 {
        self.accepted
    }

    #[inline]
    pub(crate) fn current(&self) -> i64 {
        self.current
    }

    /// Whether a write of `acceptedEpoch` or `currentEpoch` is not durable yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.accepting.is_some() || self.committing.is_some()
    }

    /// Records a write of `acceptedEpoch` that is durable at this barrier.
    pub(crate) fn begin_accept(&mut self, step: u64, epoch: i64) {
        assert!(epoch >= self.accepted, "epochs-in-order: {epoch} after {}", self.accepted);
        self.accepting = Some((step, epoch));
    }

    /// Records a write of `currentEpoch` that is durable at this barrier.
    pub(crate) fn begin_commit(&mut self, step: u64, epoch: i64) {
        assert!(
            (self.current..=self.accepted).contains(&epoch),
            "epochs-in-order: {epoch}, with current {} and accepted {}",
            self.current,
            self.accepted
        );
        self.committing = Some((step, epoch));
    }

    /// Returns whether `currentEpoch.tmp` has to be written before a transaction of this epoch, and
    /// if so records the epoch as announced. The caller must then write it.
    #[inline]
    pub(crate) fn announce(&mut self, epoch: i64) -> bool {
        let current = self.committing.map_or(self.current, |(_, epoch)| epoch);
        let is_needed =
            epoch > current && self.announced.is_some_and(|announced| announced != epoch);
        if is_needed {
            self.announced = Some(epoch);
        }
        is_needed
    }

    /// Adopts the pending epochs that are durable now that the barrier `step` is done. Returns
    /// whether that completes a write of `currentEpoch`, even one of the same value.
    pub(crate) fn handle_barrier_done(&mut self, step: u64) -> bool {
        if let Some((_, epoch)) = self.accepting.take_if(|(at, _)| *at <= step) {
            self.accepted = epoch;
        }
        let committed = self.committing.take_if(|(at, _)| *at <= step);
        if let Some((_, epoch)) = committed {
            self.current = epoch;
        }

        // `epochs-in-order`: the promised epoch is never below that of the history.
        assert!(
            self.accepted >= self.current,
            "accepted {} and current {}",
            self.accepted,
            self.current
        );
        committed.is_some()
    }

    /// Forgets the writes that the disk has skipped after a refused truncation.
    pub(crate) fn handle_truncate_refused(&mut self) {
        self.committing = None;
        self.announced = self.announced.map(|_| 0);
    }
}
