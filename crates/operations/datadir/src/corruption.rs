//! Tells corruption from a write in progress, by reading a log again.

use oxkeeper_proto::Zxid;
use oxkeeper_store::RealDisk;
use oxkeeper_store::format::log::{Inspection, inspect};
use oxkeeper_store::txn_log::reader::LogFile;
use std::io;
use std::path::Path;
use std::time::Duration;

/// Time for a concurrent `write` to finish before a file is read again.
pub(crate) const REREAD_DELAY: Duration = Duration::from_millis(20);

/// Inspects a log that a server may be writing, from the start or from the offset of a record. The
/// result shows only corruption that two reads have found at the same offset.
pub(crate) fn inspect_live_log(path: &Path, offset: Option<u64>) -> io::Result<Inspection> {
    let directory = path.parent().unwrap_or(path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    confirm(|| {
        let log = LogFile::open_as(&RealDisk::shared(), directory, &name, Zxid::ZERO)?;
        inspect(&mut log.from(offset).bytes(), |_| Ok(()))
    })
}

/// Calls `read` until it finds no corruption, or finds it at the same offset twice in a row. More
/// than two reads are needed only if each of them races with another write.
fn confirm(mut read: impl FnMut() -> io::Result<Inspection>) -> io::Result<Inspection> {
    let mut suspected = None;
    loop {
        let found = read()?;
        let corrupt_offset = found.has_corrupt_records().then_some(found.valid_end);
        if found.corruption().is_none() || suspected == Some(corrupt_offset) {
            return Ok(found);
        }
        suspected = Some(corrupt_offset);
        std::thread::sleep(REREAD_DELAY);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_counts_only_if_it_persists_at_one_offset() {
        for (offsets, is_corrupt) in [([100, 100], true), ([100, 200], false)] {
            let mut reads = offsets.into_iter().map(|valid_end| Inspection {
                valid_end,
                has_corrupt_tail: true,
                ..Inspection::default()
            });
            let found = confirm(|| Ok(reads.next().unwrap_or_default())).unwrap();
            assert_eq!(found.has_corrupt_records(), is_corrupt);
        }
    }
}
