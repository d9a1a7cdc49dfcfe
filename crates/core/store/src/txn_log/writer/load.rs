//! Decides from the recent batches whether zero-filling the log is worth writing each byte twice.
//!
//! Filling the log with zeros ahead of the records makes each fsync cheaper, because the fsync then
//! changes no metadata. For large batches or records, the extra writes cost more than that saves.
//!
//! Zero-filling ahead of the log stops while batches average 48 KiB or more, because writing each
//! byte twice then costs more than syncing the metadata. The first record of a batch is not
//! counted. While batches are that large, all but the last 8 MiB of the log is dropped from the
//! page cache, so that its pages are reused. Zero-filling also stops while first records average 32
//! KiB. Each counts as at most 48 KiB, so a load of mostly small writes keeps its zeros.

/// The number of batches in the moving averages.
const AVERAGED_BATCHES: usize = 16;
/// The average backlog from which the log counts as saturated: records arrive so fast that
/// zero-filling would take disk bandwidth from them.
const SATURATED_BYTES: usize = 48 << 10;
/// The average record length from which zero-filling costs more than the cheaper fsyncs save.
const LARGE_RECORD_BYTES: usize = 32 << 10;
/// In the average record length, longer records count as this long. Otherwise a few huge records
/// would turn off zero-filling, and slow down many small writes.
const MAX_COUNTED_BYTES: usize = 48 << 10;

/// Moving averages of the appended batches.
#[derive(Default)]
pub(super) struct WriteLoad {
    /// The length of a batch's first record.
    first_record_bytes: usize,
    /// The other records of a batch, which queued up during the previous fsync.
    backlog_bytes: usize,
}

impl WriteLoad {
    #[inline]
    pub(super) fn record_batch(&mut self, first_record_bytes: usize, batch_bytes: usize) {
        update_average(&mut self.first_record_bytes, first_record_bytes.min(MAX_COUNTED_BYTES));
        update_average(&mut self.backlog_bytes, batch_bytes - first_record_bytes);
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.backlog_bytes >= SATURATED_BYTES
    }

    pub(super) fn has_mostly_large_records(&self) -> bool {
        self.first_record_bytes >= LARGE_RECORD_BYTES
    }
}

#[inline]
fn update_average(average: &mut usize, value: usize) {
    *average = (*average * (AVERAGED_BATCHES - 1) + value) / AVERAGED_BATCHES;
}
