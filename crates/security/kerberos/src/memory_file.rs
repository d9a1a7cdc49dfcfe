//! Private copies of files, which the library opens by path.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;

/// A file in memory. Its path is valid until it is dropped.
pub(crate) struct MemoryFile {
    file: File,
    path: String,
    content: Vec<u8>,
}

impl MemoryFile {
    pub(crate) fn new(content: &[u8]) -> io::Result<Self> {
        let (mut file, path) = oxkeeper_kernel::files::in_memory("kerberos")?;
        file.write_all(content)?;
        // Check that the path can be opened. That fails in a chroot without /proc.
        File::open(&path)?;
        Ok(Self { file, path, content: content.to_vec() })
    }

    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    pub(crate) fn content(&self) -> &[u8] {
        &self.content
    }

    /// Replaces the content atomically: a concurrent reader gets all of the old or of the new one.
    pub(crate) fn replace(&mut self, other: Self) -> io::Result<()> {
        // The path contains our descriptor's number, so `dup2` points that number to the new file.
        // `dup2` clears the close-on-exec flag, which is therefore set again.
        let own = self.file.as_raw_fd();
        // SAFETY: both descriptors are open, and belong to these two values.
        let has_failed = unsafe {
            libc::dup2(other.file.as_raw_fd(), own) < 0
                || libc::fcntl(own, libc::F_SETFD, libc::FD_CLOEXEC) < 0
        };
        if has_failed {
            return Err(io::Error::last_os_error());
        }
        self.content = other.content;
        Ok(())
    }
}
