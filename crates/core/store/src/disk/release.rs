//! Frees the space of large removed files in steps, on a thread. On a disk with discards, removing
//! 200 MB at once delays the next fsync of the log by 130 ms.

use super::STAT_BLOCK_BYTES;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

/// Smaller files are freed at once.
const LARGE_FILE_BYTES: u64 = 16 << 20;
/// A large file is truncated by this much at a time, with [`STEP_PAUSE`] in between.
const STEP_BYTES: u64 = 8 << 20;
const STEP_PAUSE: Duration = Duration::from_millis(50);
/// The capacity of the queue. It is small because each queued file holds a descriptor.
const MAX_QUEUED_FILES: usize = 4;

/// The files that are queued or being freed.
static PENDING: AtomicUsize = AtomicUsize::new(0);
static QUEUE: LazyLock<SyncSender<File>> = LazyLock::new(|| {
    let (queue, files) = sync_channel(MAX_QUEUED_FILES);
    // If the thread cannot be started, the receiver is dropped. Every send then fails, and files
    // are freed at once.
    let _ = std::thread::Builder::new().name("Release".to_owned()).spawn(move || {
        for file in files {
            free_in_steps(file);
            PENDING.fetch_sub(1, Ordering::Relaxed);
        }
    });
    queue
});

/// Returns whether the queue of the background thread may be full. A large file that is removed
/// then is freed at once instead of in steps. A caller that removes many files can wait until this
/// is false.
pub fn is_release_queue_full() -> bool {
    PENDING.load(Ordering::Relaxed) >= MAX_QUEUED_FILES
}

/// Closes a file whose name was removed. A large file goes to the background thread, which frees it
/// in steps.
pub(super) fn release(file: File) {
    let is_unlinked = file.metadata().is_ok_and(|metadata| metadata.nlink() == 0);
    // Freeing in steps truncates the file. That is allowed only if it has no other name, and if
    // nobody else, such as a backup or a learner's synchronisation, still has it open.
    if is_unlinked
        && allocated_bytes(&file) >= LARGE_FILE_BYTES
        && oxkeeper_kernel::is_only_open_handle(&file)
    {
        PENDING.fetch_add(1, Ordering::Relaxed);
        if QUEUE.try_send(file).is_err() {
            PENDING.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Returns the disk space that a file uses. That can be far less than its length, because most of a
/// padded log is a hole.
fn allocated_bytes(file: &File) -> u64 {
    file.metadata().map_or(0, |metadata| (metadata.blocks() * STAT_BLOCK_BYTES).min(metadata.len()))
}

fn free_in_steps(file: File) {
    let mut left = allocated_bytes(&file);
    while left > STEP_BYTES {
        left -= STEP_BYTES;
        if file.set_len(left).and_then(|()| file.sync_data()).is_err() {
            return;
        }
        std::thread::sleep(STEP_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{FallocateFlags, fallocate};

    #[test]
    fn deleted_files_waiting_to_be_freed_use_few_descriptors() {
        for _ in 0..20 {
            let padded = tempfile::tempfile().unwrap();
            padded.set_len(64 << 20).unwrap();
            release(padded);
        }
        assert_eq!(PENDING.load(Ordering::Relaxed), 0, "a hole needs no steps");
        for _ in 0..20 {
            let large = tempfile::tempfile().unwrap();
            fallocate(&large, FallocateFlags::empty(), 0, LARGE_FILE_BYTES).unwrap();
            release(large);
            assert!(PENDING.load(Ordering::Relaxed) <= MAX_QUEUED_FILES + 1);
        }
    }
}
