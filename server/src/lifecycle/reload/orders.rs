//! The signals that stop and reload a server, and how they outlast an exec.
//!
//! An exec forgets all handlers and what they have noted, and a signal without a handler ends the
//! process. A signal that all threads block, though, stays pending for the next program. So every
//! thread blocks them from the beginning, except for one that does nothing but run the handlers.
//! That thread blocks them too for the moment of the exec.

use oxkeeper_kernel::exec::block_signals;
use rustix::process::{Signal, getpid, kill_process};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR2};
use signal_hook::iterator::{Handle, Signals};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, SyncSender, sync_channel};
use std::{io, thread};

const SIGNALS: [i32; 5] = [SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGUSR2];

/// Why a server ends.
#[derive(Clone, Copy)]
pub enum End {
    Signal(i32),
    /// A staged snapshot replaces its history.
    Restore,
}

/// The thread that receives the signals.
pub struct Receiver {
    /// Set by SIGUSR2, also while no server runs.
    is_wanted: Arc<AtomicBool>,
    /// Takes a channel, and blocks the signals from its first message to its end.
    holds: mpsc::Sender<mpsc::Receiver<()>>,
}

/// A [`Receiver`] whose thread does not run yet.
pub struct Blocked(Arc<AtomicBool>);

/// Signals stay pending until this is dropped.
pub struct Held(#[expect(dead_code, reason = "dropping it ends the hold")] SyncSender<()>);

impl Receiver {
    /// Blocks the signals for this thread and for all that it will start.
    pub fn block() -> io::Result<Blocked> {
        block_signals(&SIGNALS, true);
        let is_wanted = Arc::default();
        signal_hook::flag::register(SIGUSR2, Arc::clone(&is_wanted))?;
        Ok(Blocked(is_wanted))
    }

    /// Adds SIGUSR2 to the signals that end a server.
    pub fn orders(&self, signals: Signals) -> io::Result<Orders> {
        signals.add_signal(SIGUSR2)?;
        Ok(Orders { signals, end: None, is_wanted: self.is_wanted.clone() })
    }

    /// Returns when no handler runs any more.
    pub fn hold(&self) -> Held {
        // Without a buffer, a message is sent only when it is received.
        let (sender, hold) = sync_channel(0);
        let _ = self.holds.send(hold);
        let _ = sender.send(());
        // A reload that was asked for during this one is for the next program.
        if self.is_wanted.swap(false, Ordering::SeqCst) {
            let _ = kill_process(getpid(), Signal::USR2);
        }
        Held(sender)
    }
}

impl Blocked {
    /// Starts the thread. Signals that have no handler by then have their default effect.
    pub fn receive(self) -> io::Result<Receiver> {
        let (holds, wanted) = mpsc::channel::<mpsc::Receiver<()>>();
        thread::Builder::new().name("Signals".to_owned()).spawn(move || {
            block_signals(&SIGNALS, false);
            for hold in wanted {
                block_signals(&SIGNALS, true);
                hold.iter().for_each(drop);
                block_signals(&SIGNALS, false);
            }
        })?;
        Ok(Receiver { is_wanted: self.0, holds })
    }
}

/// What a running server has been told to do.
pub struct Orders {
    signals: Signals,
    end: Option<End>,
    is_wanted: Arc<AtomicBool>,
}

impl Orders {
    /// Returns what orders a restore by being closed.
    pub fn handle(&self) -> Handle {
        self.signals.handle()
    }

    /// Returns why the server has to end, if it has to.
    pub fn end(&mut self) -> Option<End> {
        let signal = self.signals.pending().find(|signal| *signal != SIGUSR2);
        let restore = self.signals.is_closed().then_some(End::Restore);
        self.end = self.end.or(signal.map(End::Signal)).or(restore);
        self.end
    }

    /// Waits for the end of the server, or for a reload: `None`.
    pub fn wait(&mut self) -> Option<End> {
        while self.end().is_none() && !self.is_wanted.swap(false, Ordering::SeqCst) {
            self.end = self.signals.wait().find(|signal| *signal != SIGUSR2).map(End::Signal);
        }
        self.end
    }
}
