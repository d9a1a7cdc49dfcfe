//! Large deleted files are freed in steps, so that they do not delay the log's fsyncs.

use oxkeeper_store::disk::{Disk, OpenMode, RealDisk};
use oxkeeper_testkit::wait_until;
use std::path::PathBuf;
use tempfile::TempDir;

const BYTES: usize = 20 << 20;

/// A file of more than 16 MiB in a directory that goes with it.
struct LargeFile {
    directory: TempDir,
    path: PathBuf,
}

impl LargeFile {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        // `/proc/self/fd` shows paths without symbolic links.
        let path = directory.path().canonicalize().unwrap().join("file");
        std::fs::write(&path, vec![7; BYTES]).unwrap();
        Self { directory, path }
    }

    /// Waits until this process no longer has the file open, which frees a removed one's space.
    fn wait_until_closed(&self) {
        let is_open = || {
            let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
            open.filter_map(|entry| std::fs::read_link(entry.path()).ok())
                .any(|target| target.parent() == self.path.parent())
        };
        wait_until("the file to be closed", || !is_open());
    }
}

/// Returns when no file that was removed earlier can still be shortened. One thread shortens them
/// in the order of their removal, so this removes another one and waits for its end.
fn wait_for_earlier_removals() {
    let sentinel = LargeFile::new();
    RealDisk.remove(&sentinel.path).unwrap();
    sentinel.wait_until_closed();
}

#[test]
fn a_removed_file_can_be_read_to_its_end() {
    let large = LargeFile::new();
    let reader = RealDisk.open(&large.path, OpenMode::Read).unwrap();
    RealDisk.remove(&large.path).unwrap();
    assert!(!large.path.exists());
    wait_for_earlier_removals();
    assert_eq!(reader.size().unwrap(), BYTES as u64);
}

#[test]
fn a_hard_link_keeps_the_content_of_a_deleted_file() {
    let large = LargeFile::new();
    let other = large.directory.path().join("other");
    std::fs::hard_link(&large.path, &other).unwrap();
    RealDisk.remove(&large.path).unwrap();
    wait_for_earlier_removals();
    assert_eq!(std::fs::metadata(&other).unwrap().len(), BYTES as u64);
}

#[test]
fn the_space_of_a_deleted_file_is_freed() {
    let large = LargeFile::new();
    RealDisk.remove(&large.path).unwrap();
    large.wait_until_closed();
}
