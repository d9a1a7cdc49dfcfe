//! Writes to standard output and standard error without letting a stopped reader stop the server.
//!
//! Lines are written synchronously, so a crash loses none. If a pipe or socket accepts nothing for
//! a second, it is *stalled*: lines are dropped and counted until it accepts bytes again. Other
//! processes share the descriptor's flags, so it cannot be made non-blocking.

use oxkeeper_base::unpoisoned;
use oxkeeper_kernel::files::ATOMIC_PIPE_BYTES;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::BorrowedFd;
use rustix::fs::{FileType, fstat};
use rustix::io::Errno;
use rustix::net::SendFlags;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// A standard stream.
#[derive(Clone, Copy, Debug)]
pub enum Console {
    /// Standard output.
    Output,
    /// Standard error.
    Error,
}

/// The streams of standard output and standard error; `None` for a file or a terminal. If both are
/// the same pipe or socket, they share one stream, so that neither interrupts the other's line.
static STREAMS: LazyLock<[Option<&'static Stream>; 2]> = LazyLock::new(|| {
    let open = |fd| Some(&*Box::leak(Box::new(Stream::new(fd, STALL_TIMEOUT)?)));
    let identity = |fd| fstat(fd).ok().map(|stat| (stat.st_dev, stat.st_ino));

    let [output_fd, error_fd] = [rustix::stdio::stdout(), rustix::stdio::stderr()];
    let output = open(output_fd);
    [output, if identity(output_fd) == identity(error_fd) { output } else { open(error_fd) }]
});

impl Console {
    /// Writes whole lines, or drops them while the stream is stalled.
    pub fn write(self, lines: &[u8]) {
        match self.stream() {
            Some(stream) => stream.write_or_drop(lines),
            None => self.write_blocking(lines),
        }
    }

    /// Writes whole lines, however long that takes. Other threads do not wait for it.
    pub(super) fn write_always(self, line: &[u8]) {
        match self.stream() {
            Some(stream) => stream.write_always(line),
            None => self.write_blocking(line),
        }
    }

    /// Waits up to a second until a short write would not block, and returns whether that is so.
    pub(super) fn await_room(self) -> bool {
        self.stream().is_none_or(|stream| stream.poll(STALL_TIMEOUT))
    }

    pub(super) fn is_regular_file(self) -> bool {
        let fd = [rustix::stdio::stdout(), rustix::stdio::stderr()][self as usize];
        fstat(fd).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile)
    }

    pub(super) fn has_unfinished_line(self) -> bool {
        self.stream().is_some_and(|stream| !unpoisoned(stream.unfinished.lock()).is_empty())
    }

    /// Makes the next write end the line that the process before a reload has left unfinished.
    pub(super) fn inherit_unfinished_line(self) {
        if let Some(stream) = self.stream() {
            unpoisoned(stream.unfinished.lock()).push(b'\n');
        }
    }

    pub(super) fn dropped_lines(self) -> Option<&'static AtomicU64> {
        self.stream().map(|stream| &stream.dropped_lines)
    }

    fn stream(self) -> Option<&'static Stream> {
        STREAMS[self as usize]
    }

    fn write_blocking(self, bytes: &[u8]) {
        // A failure is ignored, because it would have to be reported on the same console.
        let _ = match self {
            Self::Output => io::stdout().write_all(bytes),
            Self::Error => io::stderr().write_all(bytes),
        };
    }
}

/// Returns the number of dropped lines while a stream is stalled. Never waits.
#[must_use]
pub fn dropped_while_stalled() -> Option<u64> {
    let mut streams = STREAMS.iter().flatten();
    let stalled = streams.find(|stream| stream.is_stalled.load(Ordering::Relaxed))?;
    Some(stalled.dropped_lines.load(Ordering::Relaxed))
}

/// Ends each stall whose reader has continued, and logs how many lines it has cost. Call it
/// periodically, since an idle server writes nothing by which it could notice.
pub fn report_ended_stalls() {
    for stream in STREAMS.iter().flatten() {
        if let Some(count) = stream.take_dropped_if_resumed() {
            log::warn!("Dropped {count} log lines while their reader had stopped");
        }
    }
}

/// A pipe or a socket.
struct Stream {
    fd: BorrowedFd<'static>,
    is_socket: bool,
    timeout: Duration,
    /// The rest of a line that was begun before a stall. Its lock orders the writes.
    unfinished: Mutex<Vec<u8>>,
    is_stalled: AtomicBool,
    dropped_lines: AtomicU64,
}

impl Stream {
    /// Returns `None` for any other kind of file.
    fn new(fd: BorrowedFd<'static>, timeout: Duration) -> Option<Self> {
        let is_socket = match FileType::from_raw_mode(fstat(fd).ok()?.st_mode) {
            FileType::Socket => true,
            FileType::Fifo => false,
            _ => return None,
        };
        Some(Self {
            fd,
            is_socket,
            timeout,
            unfinished: Mutex::default(),
            is_stalled: AtomicBool::new(false),
            dropped_lines: AtomicU64::new(0),
        })
    }

    fn write_or_drop(&self, lines: &[u8]) {
        let mut unfinished = unpoisoned(self.unfinished.lock());
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if !self.begin_line(&mut unfinished, line) {
                self.dropped_lines.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    fn write_always(&self, line: &[u8]) {
        let mut is_begun = false;
        loop {
            let mut unfinished = unpoisoned(self.unfinished.lock());
            is_begun = is_begun || self.begin_line(&mut unfinished, line);
            if is_begun && self.finish_line(&mut unfinished) {
                return;
            }

            drop(unfinished);
            self.poll(self.timeout);
        }
    }

    fn take_dropped_if_resumed(&self) -> Option<u64> {
        if self.is_stalled.load(Ordering::Relaxed) {
            let mut unfinished = self.unfinished.try_lock().ok()?;
            if !self.poll(Duration::ZERO) || !self.finish_line(&mut unfinished) {
                return None;
            }
            self.is_stalled.store(false, Ordering::Relaxed);
        }
        Some(self.dropped_lines.swap(0, Ordering::Relaxed)).filter(|count| *count > 0)
    }

    /// Writes as much of a line as possible, and keeps its rest. Returns false if none was written.
    fn begin_line(&self, unfinished: &mut Vec<u8>, line: &[u8]) -> bool {
        let count = if self.finish_line(unfinished) { self.send(line) } else { 0 };
        if count > 0 {
            unfinished.extend_from_slice(&line[count..]);
        }
        count > 0
    }

    /// Returns whether the last line is complete now.
    fn finish_line(&self, unfinished: &mut Vec<u8>) -> bool {
        let count = self.send(unfinished);
        unfinished.drain(..count);
        unfinished.is_empty()
    }

    /// Writes until the stream stalls, and returns the number of written bytes.
    fn send(&self, bytes: &[u8]) -> usize {
        let mut sent = 0;
        let mut full_since: Option<Instant> = None;
        while sent < bytes.len() {
            match self.try_send(&bytes[sent..]) {
                Ok(count) => {
                    sent += count;
                    full_since = None;
                    self.is_stalled.store(false, Ordering::Relaxed);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => {
                    // A socket polls as writable only when most of its buffer is free, so the
                    // verdict comes from another attempt after the wait.
                    let waited = full_since.get_or_insert_with(Instant::now).elapsed();
                    if self.is_stalled.load(Ordering::Relaxed) || waited >= self.timeout {
                        self.is_stalled.store(true, Ordering::Relaxed);
                        break;
                    }
                    self.poll(self.timeout - waited);
                }
                // The reader is gone permanently, so there is nothing to wait for.
                Err(_) => {
                    self.is_stalled.store(false, Ordering::Relaxed);
                    return bytes.len();
                }
            }
        }
        sent
    }

    fn try_send(&self, bytes: &[u8]) -> Result<usize, Errno> {
        if self.is_socket {
            return rustix::net::send(self.fd, bytes, SendFlags::DONTWAIT);
        }

        // The write can still block if another process fills the pipe between these two calls.
        if !self.poll(Duration::ZERO) {
            return Err(Errno::AGAIN);
        }
        rustix::io::write(self.fd, &bytes[..bytes.len().min(ATOMIC_PIPE_BYTES)])
    }

    /// Returns whether the stream has room, or an error, within the timeout.
    fn poll(&self, timeout: Duration) -> bool {
        let timeout = Timespec::try_from(timeout).unwrap_or_default();
        let mut fds = [PollFd::from_borrowed_fd(self.fd, PollFlags::OUT)];
        poll(&mut fds, Some(&timeout)).is_ok_and(|ready| ready > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::io::{BufRead as _, BufReader};
    use std::os::fd::{AsFd as _, OwnedFd};
    use std::os::unix::net::UnixStream;
    use std::thread;

    /// Returns a pipe and a socket, each with its reader.
    fn streams(timeout: Duration) -> [(Stream, BufReader<File>); 2] {
        let (pipe_reader, pipe_writer) = io::pipe().unwrap();
        let (socket_reader, socket_writer) = UnixStream::pair().unwrap();
        let ends: [(OwnedFd, OwnedFd); 2] = [
            (pipe_reader.into(), pipe_writer.into()),
            (socket_reader.into(), socket_writer.into()),
        ];
        ends.map(|(reader, writer)| {
            let fd = Box::leak(Box::new(writer));
            (Stream::new(OwnedFd::as_fd(fd), timeout).unwrap(), BufReader::new(reader.into()))
        })
    }

    fn line(length: usize) -> Vec<u8> {
        [&vec![b'x'; length][..], b"\n"].concat()
    }

    /// Returns the lengths of the lines before the line `end`.
    fn read_lengths(reader: BufReader<File>) -> Vec<usize> {
        let lines = reader.lines().map(Result::unwrap);
        lines.take_while(|line| line != "end").map(|line| line.len()).collect()
    }

    #[test]
    fn a_stalled_stream_drops_and_counts_whole_lines_but_keeps_audit_lines() {
        for length in [100, 5_000, 3 << 20] {
            for (stream, reader) in streams(Duration::from_millis(1)) {
                let flags = rustix::fs::fcntl_getfl(stream.fd).unwrap();
                let mut offered = 0;
                while stream.dropped_lines.load(Ordering::Relaxed) < 3 {
                    stream.write_or_drop(&line(length));
                    offered += 1;
                }
                assert_eq!(stream.take_dropped_if_resumed(), None);

                let lengths = thread::scope(|scope| {
                    scope.spawn(|| stream.write_always(b"end\n"));
                    read_lengths(reader)
                });
                assert_eq!(lengths, vec![length; offered - 3]);
                assert_eq!(stream.take_dropped_if_resumed(), Some(3));
                assert_eq!(rustix::fs::fcntl_getfl(stream.fd).unwrap(), flags);
            }
        }
    }

    #[test]
    fn a_working_reader_loses_nothing() {
        for (stream, reader) in streams(Duration::from_secs(600)) {
            let lengths: Vec<usize> = (0..300).map(|index| index * 97).collect();
            let read = thread::spawn(|| read_lengths(reader));
            for length in &lengths {
                stream.write_or_drop(&line(*length));
            }
            stream.write_or_drop(b"end\n");
            assert_eq!(read.join().unwrap(), lengths);
        }
    }

    #[test]
    fn a_closed_stream_does_not_stall() {
        for (stream, reader) in streams(Duration::from_secs(600)) {
            drop(reader);
            stream.write_always(&line(1 << 20));
            assert!(!stream.is_stalled.load(Ordering::Relaxed));
        }
    }
}
