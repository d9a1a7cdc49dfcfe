//! Receives the shutdown and reload signals without losing any across an exec.
//!
//! An exec resets all handlers, and an unhandled signal would kill the process. A signal that every
//! thread blocks, however, stays pending for the new binary. So all threads block these signals
//! from the start, except one that only runs the handlers. That thread also blocks them during the
//! exec.

use oxkeeper_kernel::exec::block_signals;
use rustix::process::{Signal, getpid, kill_process};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR2};
use signal_hook::iterator::{Handle, Signals};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender, sync_channel};
use std::{io, thread};

const SIGNALS: [i32; 5] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR2];

/// The reason for a shutdown.
#[derive(Clone, Copy)]
pub(crate) enum StopReason {
    Signal(i32),
    /// The server restarts within the process, to restore a staged snapshot.
    Restore,
}

/// The thread that receives the signals.
pub(super) struct Receiver {
    /// Set by SIGUSR2, also while no server runs.
    is_reload_requested: Arc<AtomicBool>,
    /// Requests a *hold* from the signal thread. Each request is the receiving end of a new
    /// channel, and the thread blocks the signals until that channel is closed.
    holds: mpsc::Sender<mpsc::Receiver<()>>,
}

/// A [`Receiver`] whose thread does not run yet. The field becomes its `is_reload_requested`.
pub(super) struct BlockedSignals(Arc<AtomicBool>);

/// Signals stay pending until this is dropped.
pub(super) struct SignalBlockGuard(
    #[expect(dead_code, reason = "dropping it ends the hold")] SyncSender<()>,
);

impl Receiver {
    /// Blocks the signals for this thread and for all that it will start.
    pub(super) fn block() -> io::Result<BlockedSignals> {
        block_signals(&SIGNALS, true);
        let is_reload_requested = Arc::default();
        signal_hook::flag::register(SIGUSR2, Arc::clone(&is_reload_requested))?;
        Ok(BlockedSignals(is_reload_requested))
    }

    /// Adds SIGUSR2 to the shutdown signals, so that one wait covers all.
    pub(super) fn signal_requests(&self, signals: Signals) -> io::Result<SignalRequests> {
        signals.add_signal(SIGUSR2)?;
        Ok(SignalRequests {
            signals,
            stop_reason: None,
            is_reload_requested: self.is_reload_requested.clone(),
        })
    }

    /// Blocks the signals in the signal thread. Once this returns, no handler is running.
    pub(super) fn hold(&self) -> SignalBlockGuard {
        // On a rendezvous channel, `send` returns only when the thread has received the message.
        let (sender, hold) = sync_channel(0);
        let _ = self.holds.send(hold);
        let _ = sender.send(());

        // A SIGUSR2 that arrived during this reload has only set a flag, which the exec would lose.
        // Send the signal again, so that it stays pending for the new binary.
        if self.is_reload_requested.swap(false, Ordering::SeqCst) {
            let _ = kill_process(getpid(), Signal::USR2);
        }
        SignalBlockGuard(sender)
    }
}

impl BlockedSignals {
    /// Starts the thread. Signals that have no handler by then have their default effect.
    pub(super) fn spawn_receiver(self) -> io::Result<Receiver> {
        let (holds, hold_requests) = mpsc::channel::<mpsc::Receiver<()>>();
        thread::Builder::new().name("SignalReceiver".to_owned()).spawn(move || {
            block_signals(&SIGNALS, false);
            for hold in hold_requests {
                block_signals(&SIGNALS, true);
                while hold.recv().is_ok() {}
                block_signals(&SIGNALS, false);
            }
        })?;
        Ok(Receiver { is_reload_requested: self.0, holds })
    }
}

/// Pending shutdown, restore and reload requests.
pub(crate) struct SignalRequests {
    signals: Signals,
    stop_reason: Option<StopReason>,
    is_reload_requested: Arc<AtomicBool>,
}

impl SignalRequests {
    /// Returns a handle that requests a restore when it is closed.
    pub(crate) fn handle(&self) -> Handle {
        self.signals.handle()
    }

    /// Returns the pending shutdown request, if any.
    pub(crate) fn stop_reason(&mut self) -> Option<StopReason> {
        let signal = self.signals.pending().find(|signal| *signal != SIGUSR2);
        let restore = self.signals.is_closed().then_some(StopReason::Restore);
        self.stop_reason = self.stop_reason.or(signal.map(StopReason::Signal)).or(restore);
        self.stop_reason
    }

    /// Blocks until a shutdown or a reload is requested. Returns `None` for a reload.
    pub(crate) fn wait(&mut self) -> Option<StopReason> {
        while self.stop_reason().is_none()
            && !self.is_reload_requested.swap(false, Ordering::SeqCst)
        {
            self.stop_reason =
                self.signals.wait().find(|signal| *signal != SIGUSR2).map(StopReason::Signal);
        }
        self.stop_reason
    }
}
