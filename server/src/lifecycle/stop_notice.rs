//! Lets a start wait for a server that is shutting down, since init scripts start the next one a
//! second after their signal.
//!
//! From a shutdown signal until its exit, a server holds a shared `flock` on its `version-2`
//! directories, the *notice*. That needs no disk space, and the kernel removes it together with the
//! server's lock files and ports.

use super::reload::SignalRequests;
use super::signals::register_shutdown_signals;
use log::info;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_store::names;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

/// Also the time that a server gets to post its notice after a signal, and to release its ports
/// after the notice.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Posts the notice at the first shutdown signal. A thread of its own does that, because the main
/// thread may be loading data or reloading.
///
/// # Errors
/// A signal handler or the thread cannot be set up.
pub(super) fn post_on_signal(
    config: &ServerConfig,
    signal_requests: &mut SignalRequests,
) -> Result<(), Failure> {
    let mut signals = register_shutdown_signals()?;
    let is_signalled = signal_requests.stop_reason().is_some();
    let directories = directories(config);

    let post = move || {
        if !is_signalled {
            signals.forever().next();
        }
        for directory in directories.iter().filter_map(|path| File::open(path).ok()) {
            // Without the notice, a start fails instead of waiting.
            let _ = flock(&directory, FlockOperation::LockShared);
            std::mem::forget(directory);
        }
    };
    let spawned = thread::Builder::new().name("StopNotice".to_owned()).spawn(post);
    spawned.map(drop).map_err(Failure::with_context("cannot start the thread StopNotice"))
}

/// Waits while another server on these directories is shutting down. Returns false if this process
/// is told to stop meanwhile.
pub(super) fn wait_for_predecessor(
    config: &ServerConfig,
    signal_requests: &mut SignalRequests,
) -> bool {
    let directories = directories(config);
    let has_notice = || directories.iter().any(|directory| is_locked(directory));
    let is_in_use = directories.iter().any(|directory| is_locked(&directory.join(names::LOCK)));
    if !is_in_use && !has_notice() {
        return true;
    }

    thread::sleep(POLL_INTERVAL);
    if !has_notice() {
        return true;
    }

    info!("Waiting for the server on {} to finish its shutdown", config.data_dir.display());
    loop {
        let is_gone = !has_notice();
        thread::sleep(POLL_INTERVAL);
        if signal_requests.stop_reason().is_some() {
            return false;
        }
        if is_gone {
            return true;
        }
    }
}

/// Returns whether the server on this `dataDir` is shutting down.
pub fn is_shutting_down(data_dir: &Path) -> bool {
    is_locked(&data_dir.join(names::VERSION_DIRECTORY))
}

fn directories(config: &ServerConfig) -> [PathBuf; 2] {
    [config.snap_dir(), config.log_dir()]
}

fn is_locked(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| {
        flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK)
    })
}
