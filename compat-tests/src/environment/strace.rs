//! Simulates a slow or failing disk with the fault injection of strace.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Injects a fault into the system calls of a process, until it is dropped. The constructors return
/// before strace has attached, so the first calls may be unaffected.
pub struct Strace(Child);

impl Strace {
    pub fn delay_syncs(process_id: u32, delay: Duration) -> Strace {
        Self::inject(process_id, "fdatasync,fsync", &format!("delay_enter={}", delay.as_micros()))
    }

    /// Lets every read of a data file fail with `error`, such as `EIO`.
    pub fn fail_reads(process_id: u32, error: &str) -> Strace {
        Self::inject(process_id, "pread64", &format!("error={error}"))
    }

    fn inject(process_id: u32, calls: &str, fault: &str) -> Strace {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-qq", "-p", &process_id.to_string()]);
        strace.args(["-e", &format!("trace={calls}"), "-e", &format!("inject={calls}:{fault}")]);
        let child = strace.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Strace(child.expect("strace is there: run `cargo xtask prerequisites`"))
    }
}

impl Drop for Strace {
    fn drop(&mut self) {
        // SIGTERM lets it detach from the server.
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}
