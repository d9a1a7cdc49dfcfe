//! Installs the handlers for the signals that trigger a graceful shutdown.

use oxkeeper_config::Failure;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

/// Catches SIGTERM, SIGINT and SIGHUP from now on. As in ZooKeeper, the last two stay ignored if
/// the server was started so, with `nohup` or in the background of a script.
///
/// # Errors
/// A signal handler cannot be installed.
pub(super) fn register_shutdown_signals() -> Result<Signals, Failure> {
    let signals = [SIGTERM, SIGINT, SIGHUP]
        .into_iter()
        .filter(|&signal| signal == SIGTERM || !oxkeeper_kernel::process::ignores(signal));
    Signals::new(signals).map_err(Failure::with_context("cannot set up signal handling"))
}
