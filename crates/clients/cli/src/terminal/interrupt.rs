//! Stops the running command on SIGINT or SIGTERM.
//!
//! The signal handler only sets a flag, after which the session refuses new requests. A thread then
//! withdraws the requests that wait for a connection, and after [`REPLY_TIMEOUT`] abandons those
//! that were sent. The command thus fails through its ordinary error paths, and can report what it
//! has done. An interactive shell survives SIGINT. Otherwise the process then dies of the signal,
//! so that a calling script stops, too.
//!
//! A signal is *fatal* if it terminates the process: SIGTERM always, and SIGINT unless the shell is
//! interactive.

use crate::formats::failure::{ABANDONED, CANCELLED, CallError};
use oxkeeper_base::unpoisoned;
use oxkeeper_driver::ZooKeeper;
use oxkeeper_kernel::exec::block_signals;
use oxkeeper_kernel::process::ignores;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::{flag, low_level};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};
use std::{io, process, thread};

/// How often waits look for a signal.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long an interrupted command waits for outstanding replies.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// When the process exits without the command's report, for instance because a pipe is full.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

static HAS_SIGINT: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static HAS_SIGTERM: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static STATE: LazyLock<Mutex<State>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct State {
    is_interactive: bool,
    is_command_running: bool,
    client: Weak<ZooKeeper>,
    /// When the pending signal was noticed.
    since: Option<Instant>,
}

impl State {
    fn exit_if_fatal(&self) {
        if HAS_SIGTERM.load(SeqCst) {
            exit(SIGTERM);
        }
        if HAS_SIGINT.load(SeqCst) && !self.is_interactive {
            exit(SIGINT);
        }
    }

    /// Takes the next step to stop the command, and returns whether a command is still running with
    /// a signal pending. `is_repeated` means that a further signal has arrived. The caller holds
    /// the state's lock, so the next command cannot begin and have its requests cancelled.
    fn stop_command(&mut self, is_repeated: bool) -> bool {
        if !is_pending() {
            return false;
        }

        let elapsed = self.since.get_or_insert_with(Instant::now).elapsed();
        if !self.is_command_running || is_repeated || elapsed >= EXIT_TIMEOUT {
            self.exit_if_fatal();
        }

        if let Some(client) = self.client.upgrade() {
            client.handle().fail_waiting(CANCELLED);
            if elapsed >= REPLY_TIMEOUT {
                client.abandon_requests(ABANDONED);
            }
        }
        self.is_command_running
    }
}

fn state() -> MutexGuard<'static, State> {
    unpoisoned(STATE.lock())
}

fn exit(signal: i32) -> ! {
    // The kernel does not apply a signal's default action to PID 1, as in a container. That process
    // exits with the status that a shell reports for the signal.
    if process::id() != 1 {
        let _ = low_level::emulate_default_handler(signal);
    }
    low_level::exit(128 + signal)
}

/// Installs the signal handlers and starts their thread.
pub(crate) fn install() -> io::Result<()> {
    // signal-hook drops a signal that arrives during registration, so block both until then.
    block_signals(&[SIGINT, SIGTERM], true);
    let mut handled = Vec::new();
    for (signal, has_arrived) in [(SIGINT, &HAS_SIGINT), (SIGTERM, &HAS_SIGTERM)] {
        // A shell starts background jobs with SIGINT ignored, and a handler would undo that.
        if !ignores(signal) {
            flag::register(signal, Arc::clone(has_arrived))?;
            handled.push(signal);
        }
    }
    let mut signals = Signals::new(handled)?;
    block_signals(&[SIGINT, SIGTERM], false);

    let supervise = move || {
        while signals.forever().next().is_some() {
            while state().stop_command(signals.pending().count() > 0) {
                thread::sleep(POLL_INTERVAL);
            }
        }
    };
    thread::Builder::new().name("Signals".to_owned()).spawn(supervise)?;
    Ok(())
}

/// Lets the process survive SIGINT from now on.
pub(crate) fn set_interactive() {
    let mut state = state();
    // The signal thread may not have acted yet on a SIGINT that ended the wait for a connection.
    state.exit_if_fatal();
    state.is_interactive = true;
}

/// Names the client whose requests a signal stops.
pub(crate) fn set_client(client: &Arc<ZooKeeper>) {
    state().client = Arc::downgrade(client);
}

/// Defers fatal signals until [`reset`].
pub(crate) fn begin_command() {
    state().is_command_running = true;
}

/// Exits if a fatal signal is pending, and otherwise forgets the signal.
pub(crate) fn reset() {
    let mut state = state();
    state.exit_if_fatal();
    state.is_command_running = false;
    state.since = None;
    if state.is_interactive {
        HAS_SIGINT.store(false, SeqCst);
    }
}

/// Returns whether the command must stop.
pub(crate) fn is_pending() -> bool {
    HAS_SIGINT.load(SeqCst) || HAS_SIGTERM.load(SeqCst)
}

/// Fails if the command must stop.
pub(crate) fn check() -> Result<(), CallError> {
    if is_pending() { Err(CallError::Keeper(CANCELLED, None)) } else { Ok(()) }
}

/// Sleeps, and fails as soon as the command must stop.
pub(crate) fn sleep(duration: Duration) -> Result<(), CallError> {
    let end = Instant::now() + duration;
    while !is_pending()
        && let Some(left) = end.checked_duration_since(Instant::now())
    {
        thread::sleep(left.min(POLL_INTERVAL));
    }
    check()
}

/// Runs blocking work on a thread. After a signal it returns `None`, and leaves the thread behind.
pub(crate) fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    run_until(work, is_pending)
}

/// Like [`run`], with another condition for giving up.
pub(crate) fn run_until<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
    mut gives_up: impl FnMut() -> bool,
) -> Option<T> {
    let (sender, result) = channel();
    thread::spawn(move || drop(sender.send(work())));
    loop {
        match result.recv_timeout(POLL_INTERVAL) {
            Err(RecvTimeoutError::Timeout) if !gives_up() => {}
            received => return received.ok(),
        }
    }
}
