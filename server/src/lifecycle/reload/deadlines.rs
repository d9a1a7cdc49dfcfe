//! Disconnects clients before their sessions can expire while a reload has all client I/O stopped
//! (`disconnect-before-expiry`). Otherwise a client could believe that it still holds a lock.
//!
//! A watchdog thread does this both before and after the exec. The state file begins with a table
//! of sockets and deadlines, so that the new binary can start its watchdog before parsing the rest.

use super::handoff;
use oxkeeper_kernel::exec::inherit;
use oxkeeper_replica::reload::State;
use oxkeeper_server_runtime::system::clock;
use rustix::net::{Shutdown, shutdown};
use std::fs::File;
use std::io::{self, Read as _, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, RawFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

const MAGIC: [u8; 8] = *b"OXSOCKET";
/// The size of one row of the table: a descriptor (4 bytes) and a deadline (8 bytes).
const ROW_BYTES: usize = 12;
const THREAD_NAME: &str = "ReloadDeadlines";

/// For each connection that a reload preserves, its descriptor and the monotonic instant in
/// milliseconds at which it must be closed. The rows are in the order of the state's connections.
pub(super) struct DeadlineTable(Vec<(RawFd, u64)>);

impl DeadlineTable {
    pub(super) fn from_state(state: &State) -> io::Result<Self> {
        let rows = state.connections.iter();
        let rows = rows.map(|it| Some((handoff::decode_socket(&it.extra)?.0, it.deadline_ms)));
        rows.collect::<Option<_>>().map(Self).ok_or(io::ErrorKind::InvalidData.into())
    }

    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&MAGIC)?;
        out.write_all(&((self.0.len() * ROW_BYTES) as u64).to_be_bytes())?;
        for (fd, deadline_ms) in &self.0 {
            out.write_all(&handoff::encode_socket(*fd, *deadline_ms))?;
        }
        Ok(())
    }

    /// Reads the table, leaving the file positioned at the state.
    pub(super) fn read(mut file: &File) -> io::Result<Self> {
        // The table begins with `MAGIC` and the length of its rows in bytes, 8 bytes each.
        let mut head = [[0; 8]; 2];
        file.read_exact(head.as_flattened_mut())?;
        let [MAGIC, length] = head else {
            return Err(io::Error::other("it has no deadline table"));
        };

        let mut rows = Vec::new();
        file.take(u64::from_be_bytes(length)).read_to_end(&mut rows)?;
        Ok(Self(rows.chunks(ROW_BYTES).filter_map(handoff::decode_socket).collect()))
    }
}

/// Half-closes a connection, so that replies in flight still arrive.
pub(super) fn shutdown_write(socket: impl AsFd) {
    // It fails only if the connection has ended.
    let _ = shutdown(socket, Shutdown::Write);
}

/// Half-closes each socket at its deadline, until the sender of `stop` is dropped. Deadlines are
/// milliseconds of the monotonic clock.
fn enforce(sockets: &[(impl AsFd, u64)], stop: &Receiver<()>) {
    let mut sockets: Vec<_> = sockets.iter().collect();
    sockets.sort_unstable_by_key(|(_, deadline_ms)| *deadline_ms);
    for (socket, deadline_ms) in sockets {
        let remaining = Duration::from_millis(deadline_ms.saturating_sub(clock::now_ms()));
        if stop.recv_timeout(remaining) != Err(RecvTimeoutError::Timeout) {
            return;
        }
        shutdown_write(socket);
    }
}

/// Enforces deadlines in the old binary, while `work` runs.
pub(super) fn enforce_during<T>(
    sockets: &[(impl AsFd + Sync, u64)],
    work: impl FnOnce() -> T,
) -> io::Result<T> {
    thread::scope(|scope| {
        let (_running, stop) = channel();
        let thread = thread::Builder::new().name(THREAD_NAME.to_owned());
        thread.spawn_scoped(scope, move || enforce(sockets, &stop))?;
        Ok(work())
    })
}

/// The inherited sockets in the new binary, whose deadlines are being enforced.
pub(super) struct GuardedSockets {
    sockets: Arc<Vec<(TcpStream, u64)>>,
    /// Dropping this sender stops the watchdog thread.
    running: Sender<()>,
    thread: JoinHandle<()>,
}

impl GuardedSockets {
    pub(super) fn inherit(DeadlineTable(rows): DeadlineTable) -> io::Result<Self> {
        let take = |(fd, deadline_ms)| Ok((inherit(fd)?.into(), deadline_ms));
        let sockets = Arc::new(rows.into_iter().map(take).collect::<io::Result<Vec<_>>>()?);

        let (running, stop) = channel();
        let shared = sockets.clone();
        let thread = thread::Builder::new().name(THREAD_NAME.to_owned());
        Ok(Self { sockets, running, thread: thread.spawn(move || enforce(&shared, &stop))? })
    }

    pub(super) fn get(&self, index: usize) -> &TcpStream {
        &self.sockets[index].0
    }

    /// Stops the thread, and returns the sockets in their original order. Those whose deadline has
    /// passed may have been half-closed.
    pub(super) fn release(self) -> impl Iterator<Item = TcpStream> {
        drop(self.running);
        let _ = self.thread.join();
        let sockets = Arc::into_inner(self.sockets).expect("the thread has ended");
        sockets.into_iter().map(|(socket, _)| socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixStream;

    #[test]
    fn stuck_reload_closes_only_sockets_past_their_deadline() {
        let [(later, _peer), (due, mut client)] = [0, 1].map(|_| UnixStream::pair().unwrap());
        client.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        let sockets = [(&later, u64::MAX), (&due, clock::now_ms() + 1)];
        assert_eq!(enforce_during(&sockets, || client.read(&mut [0]).unwrap()).unwrap(), 0);
        (&later).write_all(b"open").unwrap();
    }
}
