//! The processes of one step. They form a process group, so that they can be ended together.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

/// Time between `SIGTERM` and `SIGKILL`, in which a package manager can stop in good order.
const GRACE: Duration = Duration::from_secs(3);

/// A command and all that it starts. Dropping the value ends them.
pub(super) struct ProcessGroup {
    leader: Child,
    status: Option<ExitStatus>,
}

impl ProcessGroup {
    /// Starts the command, with both of its outputs in the file. A pipe would not do: its reader
    /// waits for as long as any forgotten process holds the other end.
    pub(super) fn start(command: &mut Command, output: File) -> io::Result<Self> {
        // The terminal would stop a group in the background that reads from it.
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).process_group(0);
        Ok(Self { leader: command.spawn()?, status: None })
    }

    /// Whether the command itself has ended.
    ///
    /// This leaves it a zombie. Its process id is the id of the group, and the kernel could give
    /// that to a stranger as soon as the command has been waited for.
    pub(super) fn has_exited(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        !matches!(waitid(WaitId::Pid(self.id()), options), Ok(None))
    }

    /// The processor time of the command and of the processes that it has waited for. It is known
    /// only before [`terminate`](Self::terminate).
    pub(super) fn cpu_time(&self) -> Option<Duration> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.leader.id())).ok()?;
        // The fields `utime`, `stime`, `cutime` and `cstime` count hundredths of a second.
        let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
        let ticks: u64 = fields.filter_map(|field| field.parse::<u64>().ok()).sum();
        Some(Duration::from_millis(ticks * 10))
    }

    /// Ends all processes that are left, and returns the status of the command.
    pub(super) fn terminate(&mut self) -> io::Result<ExitStatus> {
        if let Some(status) = self.status {
            return Ok(status);
        }
        // These calls fail only if no process is left.
        let _ = kill_process_group(self.id(), Signal::TERM);
        let deadline = Instant::now() + GRACE;
        while !self.has_exited() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = kill_process_group(self.id(), Signal::KILL);
        Ok(*self.status.insert(self.leader.wait()?))
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.leader)
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = self.terminate();
    }
}
