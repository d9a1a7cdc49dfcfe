//! Observations for the health checks that warn before a limit is reached: the latest disk, file
//! descriptor and memory usage, and recent requests or responses close to `jute.maxbuffer`.

use oxkeeper_kernel::resources::{Disk, ResourceUsage};
use oxkeeper_monitor::health::{Limit, Usage};
use oxkeeper_replica::front::LargeFrame;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::path::PathBuf;
use std::sync::Mutex;

/// How long a large request or response stays reported.
const FRAME_RETENTION_MS: u64 = 600_000;
/// The limit on remembered frames (requests or responses). Beyond it, the smallest is dropped.
const MAX_FRAMES: usize = 32;

/// Usage of operating system resources.
#[derive(Clone, Default)]
pub struct Resources {
    /// Each file system with data, and a directory on it. That of the transaction log comes first.
    pub disks: Vec<(PathBuf, Disk)>,
    pub descriptors: Option<ResourceUsage>,
    pub memory: Option<ResourceUsage>,
}

/// Returns whether `disk-low` would be reported if the disk held this many more bytes.
pub fn is_disk_low_after_writing(disk: &Disk, bytes: u64) -> bool {
    disk.bytes.is_some_and(|ResourceUsage { used, max }| {
        let used = used.saturating_add(bytes);
        Usage { limit: Limit::Disk, subject: String::new(), is_visible: true, used, max }
            .is_near_limit()
    })
}

#[derive(Default)]
pub struct LimitObservations {
    resources: Mutex<Resources>,
    /// The last large frame for each combination of direction, opcode, path and client IP address,
    /// with the monotonic instant at which it was seen. Sorted by size, the largest first.
    frames: Mutex<Vec<(LargeFrame, u64)>>,
}

impl LimitObservations {
    pub fn resources(&self) -> Resources {
        unpoisoned(self.resources.lock()).clone()
    }

    pub fn set_resources(&self, resources: Resources) {
        *unpoisoned(self.resources.lock()) = resources;
    }

    /// Returns the size of the file system with the transaction log, if it is known.
    pub(crate) fn log_disk_bytes(&self) -> Option<u64> {
        let resources = unpoisoned(self.resources.lock());
        Some(resources.disks.first()?.1.bytes?.max)
    }

    /// Returns whether `disk-low` is reported, or would be with this many more bytes of log.
    pub(crate) fn is_disk_low_after_logging(&self, log_bytes: u64) -> bool {
        let resources = unpoisoned(self.resources.lock());
        let mut disks = resources.disks.iter().zip([log_bytes, 0]);
        disks.any(|((_, disk), bytes)| is_disk_low_after_writing(disk, bytes))
    }

    /// Returns the large frames of the last minutes, the largest first.
    pub fn large_frames(&self, now_ms: u64) -> Vec<LargeFrame> {
        let mut frames = unpoisoned(self.frames.lock());
        frames.retain(|(_, at_ms)| now_ms < at_ms + FRAME_RETENTION_MS);
        frames.iter().map(|(frame, _)| frame.clone()).collect()
    }

    pub(crate) fn record_long_frames(&self, now_ms: u64, new: impl Iterator<Item = LargeFrame>) {
        let mut frames = unpoisoned(self.frames.lock());
        for new in new {
            frames.retain(|(old, _)| {
                (old.is_request, old.op, &old.path, old.peer.ip())
                    != (new.is_request, new.op, &new.path, new.peer.ip())
            });
            let at = frames.partition_point(|(old, _)| old.bytes > new.bytes);
            frames.insert(at, (new, now_ms));
            frames.truncate(MAX_FRAMES);
        }
    }
}
