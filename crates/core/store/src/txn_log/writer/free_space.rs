//! What the log does about a full disk: it tests for free space, and keeps a reserve file.

use super::{FIRST_CHUNK_BYTES, TxnLog};
use crate::disk::{DiskFile, OpenMode, is_missing, is_no_space, is_temporary};
use crate::format::log::PIECE_BYTES;
use crate::names;
use std::io;

impl TxnLog {
    /// Tests whether this many further bytes can be written, after an append has failed.
    ///
    /// The test really writes zeros. The number of free bytes would not show a lack of inodes or an
    /// exhausted quota, and some file systems do not report it. After a permanent error the result
    /// is true, so that the next append runs into that error and reports it.
    pub fn has_room(&mut self, bytes: u64) -> bool {
        let outcome = match &self.current {
            // An open file needs no new inode. Zeros after its records are padding.
            Some(current) => {
                let written = write_zeros(&*current.file, current.position, bytes);
                if current.position + bytes > current.size {
                    let _ = current.file.set_size(current.size);
                }
                written
            }
            None => {
                let path = self.directory.join(names::SPACE_PROBE);
                let file = self.disk.open(&path, OpenMode::Create);
                let written = file.and_then(|file| write_zeros(&*file, 0, bytes));
                let _ = self.disk.remove(&path);
                written
            }
        };

        !outcome.is_err_and(|error| is_temporary(&error) || is_missing(&error))
    }

    /// Creates the reserve file if there is none. It occupies space that can be freed when the disk
    /// is full. Call this at startup, and when a full disk has space again. Returns false if there
    /// is not enough space for both the file and the start of a log.
    pub fn create_reserve(&mut self) -> io::Result<bool> {
        if self.has_reserve || self.options.reserve_bytes == 0 {
            return Ok(true);
        }

        let path = self.directory.join(names::RESERVE);
        let existing_bytes = self.disk.open(&path, OpenMode::Read).and_then(|file| file.size());
        if existing_bytes.is_ok_and(|size| size == self.options.reserve_bytes) {
            self.has_reserve = true;
            return Ok(true);
        }

        // The reserve must not take the space that the first write needs.
        let written = self.disk.open(&path, OpenMode::Create).and_then(|file| {
            write_zeros(&*file, 0, self.options.reserve_bytes + FIRST_CHUNK_BYTES)?;
            file.set_size(self.options.reserve_bytes)
        });
        match written {
            Ok(()) => self.has_reserve = true,
            Err(error) => {
                let _ = self.disk.remove(&path);
                if !is_no_space(&error) {
                    return Err(error);
                }
            }
        }
        Ok(self.has_reserve)
    }
}

fn write_zeros(file: &dyn DiskFile, offset: u64, bytes: u64) -> io::Result<()> {
    let zeros = vec![0; PIECE_BYTES];
    for done in (0..bytes).step_by(PIECE_BYTES) {
        let length = PIECE_BYTES.min((bytes - done) as usize);
        file.write_all_at(&zeros[..length], offset + done)?;
    }
    Ok(())
}
