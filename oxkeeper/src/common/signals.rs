//! Lets a tool that runs as PID 1, as in a container, be stopped. The kernel applies no signal's
//! default action to that process.

use signal_hook::consts::{SIGINT, SIGTERM};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// As PID 1, exits on SIGTERM and SIGINT with the code that a shell reports for them. The server
/// and the shell have handlers of their own.
pub(crate) fn exit_on_signal_as_pid_1() {
    if std::process::id() != 1 {
        return;
    }
    for signal in [SIGTERM, SIGINT] {
        let always = Arc::new(AtomicBool::new(true));
        // Registration fails only for signals that cannot be caught.
        let _ = signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, always);
    }
}
