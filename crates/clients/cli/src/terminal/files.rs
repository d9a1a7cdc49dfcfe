//! Files and standard input whose waits a signal can [interrupt]. Any file that a user names may be
//! a pipe or a terminal.

use crate::formats::failure::INTERRUPTED_MESSAGE;
use crate::terminal::interrupt::{self, POLL_INTERVAL};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

/// The bytes that a writable pipe takes without blocking on every POSIX system.
const PIPE_BUF: usize = 512;

/// Waits until a descriptor is ready, and returns whether it is.
fn is_ready(descriptor: impl AsFd, flags: PollFlags, timeout: Duration) -> bool {
    let timeout = Timespec::try_from(timeout).ok();
    poll(&mut [PollFd::new(&descriptor, flags)], timeout.as_ref()).is_ok_and(|ready| ready > 0)
}

/// Waits until the user has typed something, and returns whether that has happened.
pub(crate) fn has_input(timeout: Duration) -> bool {
    is_ready(io::stdin(), PollFlags::IN, timeout)
}

/// Returns the error of an interrupted wait. Its kind is not `Interrupted`, after which the
/// standard library would retry.
fn interrupted() -> io::Error {
    io::Error::other(INTERRUPTED_MESSAGE)
}

/// Opens a file, or standard input for `-`.
pub(crate) fn open_input(name: &str) -> io::Result<Box<dyn Read>> {
    Ok(match name {
        "-" if io::stdin().is_terminal() => {
            Box::new(Interruptible::new(io::stdin().as_fd().try_clone_to_owned()?.into()))
        }
        "-" => Box::new(PipedInput),
        _ => Box::new(open(name)?),
    })
}

/// Opens a file. A named pipe blocks this until it has a writer.
pub(crate) fn open(name: &str) -> io::Result<Interruptible> {
    let name = name.to_owned();
    interrupt::run(|| File::open(name)).ok_or_else(interrupted)?.map(Interruptible::new)
}

/// Creates a file. A named pipe blocks this until it has a reader.
pub(crate) fn create(name: &Path, mode: u32) -> io::Result<File> {
    let name = name.to_owned();
    let open =
        move || File::options().write(true).create(true).truncate(true).mode(mode).open(name);
    interrupt::run(open).ok_or_else(interrupted)?
}

/// Fsyncs standard output if it is redirected to a regular file.
///
/// # Errors
/// The data may not have reached the disk.
pub fn sync_stdout() -> io::Result<()> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    if file.metadata()?.is_file() { file.sync_all() } else { Ok(()) }
}

/// A file whose reads and writes fail after a signal.
pub(crate) struct Interruptible {
    file: File,
    is_regular: bool,
}

impl Interruptible {
    pub(crate) fn new(file: File) -> Self {
        Self { is_regular: file.metadata().is_ok_and(|metadata| metadata.is_file()), file }
    }

    fn wait(&self, flags: PollFlags) -> io::Result<()> {
        while !interrupt::is_pending() {
            if self.is_regular || is_ready(&self.file, flags, POLL_INTERVAL) {
                return Ok(());
            }
        }
        Err(interrupted())
    }
}

impl Read for Interruptible {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.wait(PollFlags::IN)?;
        self.file.read(buffer)
    }
}

impl Write for Interruptible {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(PollFlags::OUT)?;
        self.file.write(if self.is_regular { bytes } else { &bytes[..bytes.len().min(PIPE_BUF)] })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Standard input that is not a terminal, such as the rest of a piped script. Part of the input may
/// already be in the buffer of `Stdin`, which `poll` does not see. So if `poll` reports no input, a
/// separate thread does the read. A signal leaves that thread blocked, which is harmless because
/// the process then exits.
struct PipedInput;

impl Read for PipedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        interrupt::check().map_err(|_| interrupted())?;
        if has_input(Duration::ZERO) {
            return io::stdin().read(buffer);
        }

        let mut bytes = vec![0; buffer.len().min(64 << 10)];
        let read = move || io::stdin().read(&mut bytes).map(|length| (bytes, length));
        let (bytes, length) = interrupt::run(read).ok_or_else(interrupted)??;
        buffer[..length].copy_from_slice(&bytes[..length]);
        Ok(length)
    }
}
