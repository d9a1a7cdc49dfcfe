//! Hostile sockets: each announces a large frame, sends a few bytes of it, and then stops.

use crate::frame::MAX_FRAME;
use crate::pool::{connect_from, source_address};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Simultaneous connection attempts, limited to protect the SYN queue.
const WINDOW: usize = 256;

/// Sockets that try to occupy a server's memory; closed when dropped.
pub struct HostileSockets {
    state: Arc<State>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

#[derive(Default)]
struct State {
    stop: AtomicBool,
    connected: AtomicUsize,
    closed: AtomicU64,
}

impl HostileSockets {
    /// Opens `sockets` sockets from `addresses` addresses. Those that the server closes reconnect
    /// within a second.
    pub fn send(server: SocketAddr, sockets: usize, addresses: usize) -> Self {
        let state = Arc::new(State::default());
        let shared = state.clone();
        let thread = std::thread::spawn(move || swarm(server, sockets, addresses, &shared));
        Self { state, thread: Some(thread) }
    }

    /// Connected sockets that have announced their frame.
    pub fn connected(&self) -> usize {
        self.state.connected.load(Ordering::Relaxed)
    }

    /// Number of sockets that the server has closed.
    pub fn closed(&self) -> u64 {
        self.state.closed.load(Ordering::Relaxed)
    }

    /// Waits until all sockets are connected. Returns false after `time_limit`.
    pub fn wait(&self, sockets: usize, time_limit: Duration) -> bool {
        let begin = Instant::now();
        while self.connected() < sockets && begin.elapsed() < time_limit {
            std::thread::sleep(Duration::from_millis(20));
        }
        self.connected() >= sockets
    }
}

impl Drop for HostileSockets {
    fn drop(&mut self) {
        self.state.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

struct Hostile {
    stream: TcpStream,
    connected: bool,
}

fn swarm(server: SocketAddr, sockets: usize, addresses: usize, state: &State) -> io::Result<()> {
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    let mut hostiles: Vec<Option<Hostile>> = (0..sockets).map(|_| None).collect();
    let mut waiting: VecDeque<(Instant, usize)> =
        (0..sockets).map(|index| (Instant::now(), index)).collect();
    let mut in_progress = 0;
    let mut announcement = (MAX_FRAME as u32).to_be_bytes().to_vec();
    announcement.extend_from_slice(&[0; 12]);
    let mut jitter = fastrand::Rng::with_seed(sockets as u64);
    let mut buffer = [0; 512];
    while !state.stop.load(Ordering::Relaxed) {
        // The queue is only roughly ordered by time, which is enough here.
        while in_progress < WINDOW && waiting.front().is_some_and(|(due, _)| *due <= Instant::now())
        {
            let (_, index) = waiting.pop_front().expect("one was seen");
            let mut stream = connect_from(source_address(index, addresses), server)?;
            poll.registry().register(
                &mut stream,
                Token(index),
                Interest::READABLE | Interest::WRITABLE,
            )?;
            hostiles[index] = Some(Hostile { stream, connected: false });
            in_progress += 1;
        }
        match poll.poll(&mut events, Some(Duration::from_millis(50))) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            other => other?,
        }
        for event in &events {
            let index = event.token().0;
            let Some(hostile) = &mut hostiles[index] else {
                continue;
            };
            let was_connected = hostile.connected;
            match step(hostile, &announcement, &mut buffer) {
                Ok(()) if hostile.connected && !was_connected => {
                    in_progress -= 1;
                    state.connected.fetch_add(1, Ordering::Relaxed);
                }
                Ok(()) => {}
                Err(_) => {
                    hostiles[index] = None;
                    state.closed.fetch_add(1, Ordering::Relaxed);
                    if was_connected {
                        state.connected.fetch_sub(1, Ordering::Relaxed);
                    } else {
                        in_progress -= 1;
                    }
                    waiting.push_back((
                        Instant::now() + Duration::from_millis(jitter.u64(..1000)),
                        index,
                    ));
                }
            }
        }
    }
    Ok(())
}

fn step(hostile: &mut Hostile, announcement: &[u8], buffer: &mut [u8]) -> io::Result<()> {
    if !hostile.connected {
        if let Some(error) = hostile.stream.take_error()? {
            return Err(error);
        }
        match hostile.stream.peer_addr() {
            Err(error) if error.kind() == io::ErrorKind::NotConnected => return Ok(()),
            other => other?,
        };
        // The buffer of a new socket has space for these bytes.
        hostile.stream.write_all(announcement)?;
        hostile.connected = true;
    }
    match hostile.stream.read(buffer) {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
        Err(error) => Err(error),
    }
}
