//! The clients of a drill: one for each server, which creates numbered znodes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::clients::client::{Client, Reply};
use crate::clients::connection::ConnectRequest;
use crate::clients::wire::{Request, op, request};

/// Writes are numbered in the order in which they are sent.
pub type Writes = BTreeSet<u64>;

const WRITE_INTERVAL: Duration = Duration::from_millis(40);
/// After this time, the outcome of a request is unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Workload {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    next_write: AtomicU64,
    /// Each write with the index of the server that acknowledged it.
    acknowledged: Mutex<Vec<(u64, usize)>>,
    is_stopping: AtomicBool,
}

impl Workload {
    pub fn start(addresses: impl Iterator<Item = SocketAddr>) -> Workload {
        let shared = Arc::new(Shared::default());
        let spawn = |(index, address)| {
            let shared = shared.clone();
            thread::spawn(move || shared.write_until_stopped(index, address))
        };
        let threads = addresses.enumerate().map(spawn).collect();
        Workload { shared, threads }
    }

    pub fn next_write(&self) -> u64 {
        self.shared.next_write.load(SeqCst)
    }

    pub fn acknowledged(&self) -> Writes {
        self.shared.acknowledged.lock().unwrap().iter().map(|(write, _)| *write).collect()
    }

    /// Returns whether a server has acknowledged the write `first` or a later one.
    pub fn has_progressed(&self, index: usize, first: u64) -> bool {
        let acknowledged = self.shared.acknowledged.lock().unwrap();
        acknowledged.iter().rfind(|(_, by)| *by == index).is_some_and(|(write, _)| *write >= first)
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, SeqCst);
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok() || thread::panicking(), "a client panicked");
        }
    }
}

impl Shared {
    fn write_until_stopped(&self, index: usize, address: SocketAddr) {
        let mut connected = None;
        while !self.is_stopping.load(SeqCst) {
            thread::sleep(WRITE_INTERVAL);
            let Some(mut client) = connected.take().or_else(|| try_connect(address)) else {
                thread::sleep(4 * WRITE_INTERVAL);
                continue;
            };
            // Numbered after connecting, so that a write never reaches a later server process.
            let write = self.next_write.fetch_add(1, SeqCst);
            if try_call_ok(&mut client, &request::create(&format!("/w{write}"), "")).is_some() {
                self.acknowledged.lock().unwrap().push((write, index));
                connected = Some(client);
            }
        }
    }
}

/// Opens a session whose requests time out soon.
pub fn try_connect(address: SocketAddr) -> Option<Client> {
    let client = Client::try_handshake(address, &ConnectRequest::default(), RESPONSE_TIMEOUT)?;
    client.connection.writer().ok()?.set_write_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
    Some(client)
}

/// Returns the writes that the server has after a `sync`.
pub fn list_writes(address: SocketAddr) -> Option<Writes> {
    let mut client = try_connect(address)?;
    try_call_ok(&mut client, &request::path(op::SYNC, "/"))?;
    let names = try_call_ok(&mut client, &request::read(op::CHILDREN, "/", false))?.children();
    Some(names.iter().filter_map(|name| name.strip_prefix('w')?.parse().ok()).collect())
}

/// Makes the log grow by 700 kB, but not the snapshots. Returns whether that succeeded.
pub fn grow_log(client: &mut Client) -> bool {
    let parts = [request::create("/large", &"x".repeat(700_000)), request::delete("/large", -1)];
    try_call_ok(client, &request::multi(op::MULTI, &parts)).is_some()
}

/// Returns `None` after an error or a timeout.
fn try_call_ok(client: &mut Client, request: &Request) -> Option<Reply> {
    client.try_call(request).ok().filter(Reply::is_ok)
}
