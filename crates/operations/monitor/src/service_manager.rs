//! Notifies systemd (`Type=notify`) that the server is ready, alive, reloading, and stopping.
//!
//! The protocol is datagrams of `KEY=value` lines to the socket that `NOTIFY_SOCKET` names. Without
//! that variable there is nothing to do.

use log::warn;
use std::env;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The longest sleep of the watchdog's thread, which bounds the time that it needs to stop.
const MAX_SLEEP: Duration = Duration::from_millis(100);

/// A guard that stops the watchdog thread and sends `STOPPING=1` when it is dropped.
pub struct Notifier {
    manager: Option<Manager>,
    is_stopped: Arc<AtomicBool>,
}

struct Manager {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl Manager {
    /// Opens the socket that the environment names, if it names one.
    fn open() -> Option<Self> {
        let name = env::var_os("NOTIFY_SOCKET")?;
        let bytes = name.as_encoded_bytes();
        let address = match bytes.strip_prefix(b"@") {
            Some(abstract_name) => oxkeeper_kernel::sockets::abstract_address(abstract_name),
            None => SocketAddr::from_pathname(&name),
        };

        match address.and_then(|address| Ok(Self { socket: UnixDatagram::unbound()?, address })) {
            Ok(manager) => Some(manager),
            Err(error) => {
                warn!("Cannot use NOTIFY_SOCKET: {error}");
                None
            }
        }
    }

    fn send(&self, text: &str) {
        if let Err(error) = self.socket.send_to_addr(text.as_bytes(), &self.address) {
            warn!("Cannot send {text:?} to systemd: {error}");
        }
    }
}

/// Shows a line in the status of the service, if there is a service manager.
pub fn notify_status(text: &str) {
    notify(&format!("STATUS={text}"));
}

/// Notifies the service manager that a reload begins, at this time of the monotonic clock.
pub fn notify_reloading(monotonic: Duration) {
    notify(&format!("RELOADING=1\nMONOTONIC_USEC={}", monotonic.as_micros()));
}

/// Notifies the service manager that the reload was aborted and the server continues.
pub fn notify_reload_aborted() {
    notify("READY=1");
}

fn notify(text: &str) {
    let Some(manager) = Manager::open() else { return };
    // The socket is non-blocking, because a send would otherwise block the server if the service
    // manager has stopped reading and the queue is full.
    if manager.socket.set_nonblocking(true).is_ok() {
        manager.send(text);
    }
}

/// Notifies the service manager that the server is ready. If the watchdog is enabled, a thread then
/// calls `check` periodically, and pings the watchdog each time it returns. If `check` blocks
/// forever, the pings stop and systemd kills the server.
pub fn notify_ready(status: &str, check: impl Fn() + Send + 'static) -> Notifier {
    begin(&format!("READY=1\nSTATUS={status}"), check)
}

/// Keeps pinging the watchdog while the new binary loads its data during a reload.
pub fn ping_watchdog_while_loading() -> Notifier {
    // The watchdog thread sends its first ping only after half an interval, and each reload starts
    // a new thread. Without an immediate ping, a quick series of reloads would send none at all.
    begin(if watchdog_interval().is_some() { "WATCHDOG=1" } else { "STATUS=Reloading" }, || ())
}

/// Sends the first notification, and starts the watchdog's thread if systemd expects pings.
fn begin(first: &str, check: impl Fn() + Send + 'static) -> Notifier {
    let is_stopped = Arc::new(AtomicBool::new(false));
    let Some(manager) = Manager::open() else { return Notifier { manager: None, is_stopped } };
    manager.send(first);

    // The thread gets a socket of its own.
    if let (Some(interval), Some(manager)) = (watchdog_interval(), Manager::open()) {
        let is_stopped = is_stopped.clone();
        let ping = move || ping_watchdog(&manager, interval, &is_stopped, check);
        if let Err(error) = thread::Builder::new().name("Watchdog".to_owned()).spawn(ping) {
            warn!("Cannot start the systemd watchdog thread: {error}");
        }
    }

    Notifier { manager: Some(manager), is_stopped }
}

fn ping_watchdog(manager: &Manager, interval: Duration, is_stopped: &AtomicBool, check: impl Fn()) {
    // Twice as often as required, as sd_watchdog_enabled(3) recommends.
    let pause = interval / 2;
    let mut last_ping = Instant::now();

    while !is_stopped.load(Ordering::SeqCst) {
        if last_ping.elapsed() >= pause {
            last_ping = Instant::now();
            check();
            manager.send("WATCHDOG=1");
        }
        thread::sleep(MAX_SLEEP.min(pause));
    }
}

impl Notifier {
    /// Drops the notifier without a notification, since another one has taken over.
    pub fn disarm(mut self) {
        self.manager = None;
    }
}

/// Returns the interval in which the service manager expects a notification from this process.
fn watchdog_interval() -> Option<Duration> {
    let microseconds: u64 =
        env::var("WATCHDOG_USEC").ok()?.parse().ok().filter(|interval| *interval > 0)?;
    let is_for_this_process =
        env::var("WATCHDOG_PID").ok().is_none_or(|id| id == std::process::id().to_string());
    is_for_this_process.then_some(Duration::from_micros(microseconds))
}

impl Drop for Notifier {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        if let Some(manager) = &self.manager {
            manager.send("STOPPING=1");
        }
    }
}
