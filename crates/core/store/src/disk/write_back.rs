//! Moves bulk data from the page cache to the disk while a file is written from front to back.
//!
//! Left alone, the kernel would write hundreds of megabytes in one burst, and the next fsync of the
//! transaction log would wait for all of them. An fsync after each piece would prevent that, at the
//! price of a journal commit and a cache flush each. Write-back needs neither.

use crate::disk::DiskFile;
use std::io;
use std::time::{Duration, Instant};

const MIN_PIECE_BYTES: u64 = 256 << 10;
const MAX_PIECE_BYTES: u64 = 2 << 20;
/// The assumed throughput of the disk, from which a piece's size is computed. It is that of a basic
/// cloud volume: 125 MB/s.
const BYTES_PER_MICROSECOND: u64 = 125;
const FULL_SPEED_PIECE_BYTES: u64 = 8 << 20;

/// How much of the disk bulk I/O may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Clients are writing. One small piece is in flight at a time.
    Background,
    /// No client waits for the log. The disk writes one large piece while the next is produced.
    FullSpeed,
}

impl Pace {
    /// Returns the number of bytes between two fsyncs. The fsyncs bound the dirty pages on systems
    /// where write-back has no effect, such as macOS.
    fn fsync_interval_bytes(self) -> u64 {
        match self {
            Self::Background => 8 << 20,
            Self::FullSpeed => 128 << 20,
        }
    }
}

/// The write-back state of one file.
pub(crate) struct WriteBack {
    /// Write-back has started up to this offset.
    started: u64,
    /// Write-back has completed up to this offset.
    completed: u64,
    /// The end of the file at the last fsync.
    synced: u64,
    /// The shortest wait for a background piece, which estimates the latency of the disk.
    latency: Option<Duration>,
}

impl WriteBack {
    pub(crate) fn starting_at(offset: u64) -> Self {
        Self { started: offset, completed: offset, synced: offset, latency: None }
    }

    /// Tells the write-back that the file is now written up to `end`, and writes back or fsyncs if
    /// enough has accumulated. The caller must treat an error like a failed fsync.
    pub(crate) fn advance(&mut self, file: &dyn DiskFile, end: u64, pace: Pace) -> io::Result<()> {
        if end - self.synced >= pace.fsync_interval_bytes() {
            file.sync_data()?;
            self.started = end;
            self.completed = end;
            self.synced = end;
        }

        match pace {
            Pace::Background if end - self.completed >= self.piece_bytes() => {
                let start_time = Instant::now();
                file.write_back(self.completed..end, true)?;
                self.latency =
                    Some(start_time.elapsed().min(self.latency.unwrap_or(Duration::MAX)));
                self.started = end;
                self.completed = end;
            }
            Pace::FullSpeed if end - self.started >= FULL_SPEED_PIECE_BYTES => {
                // Start the new piece without waiting, and then wait for the previous piece.
                file.write_back(self.started..end, false)?;
                file.write_back(self.completed..self.started, true)?;
                self.completed = self.started;
                self.started = end;
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the size of a background piece, which is chosen so that its transfer takes about as
    /// long as the disk's latency. An fsync of the log that waits behind one piece then takes at
    /// most twice as long. With smaller pieces, a slow disk would spend most of its time on
    /// latency.
    fn piece_bytes(&self) -> u64 {
        let micros = self.latency.unwrap_or_default().as_micros() as u64;
        (micros * BYTES_PER_MICROSECOND).clamp(MIN_PIECE_BYTES, MAX_PIECE_BYTES)
    }
}
