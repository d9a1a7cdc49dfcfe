//! A server process with its log file.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::serves;
use crate::{ChildGuard, Wait};

const LOG_TAIL_BYTES: usize = 4000;

/// A process whose output goes to a file. Dropping the value kills it with SIGKILL.
#[derive(Debug)]
pub struct Process {
    child: ChildGuard,
    log: PathBuf,
}

impl Process {
    /// Starts the command, and appends its standard output and standard error to `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(log)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        Ok(Self { child: ChildGuard::try_spawn(command)?, log: log.to_owned() })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status if the process has exited.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child of this process")
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Sends SIGSTOP, and waits until it has taken effect. Needs Linux's `/proc`.
    pub fn pause(&self) -> io::Result<()> {
        self.signal(Signal::STOP)?;
        let path = format!("/proc/{}/status", self.id());
        let is_stopped =
            || fs::read_to_string(&path).is_ok_and(|text| text.contains("\nState:\tT"));
        if !Wait::DEFAULT.every(Duration::from_millis(1)).holds(is_stopped) {
            return Err(self.error("did not stop in time"));
        }
        Ok(())
    }

    pub fn wait_for_exit(&mut self, wait: Wait) -> io::Result<ExitStatus> {
        wait.poll(|| self.exit_status().ok_or(())).map_err(|()| self.error("did not exit in time"))
    }

    /// Waits until the process serves clients at this address (`None`) or has exited.
    pub fn wait_until_serving_or_exited(
        &mut self,
        address: SocketAddr,
    ) -> io::Result<Option<ExitStatus>> {
        let probe = || {
            if serves(address) { Ok(None) } else { self.exit_status().map(Some).ok_or(()) }
        };
        Wait::DEFAULT.poll(probe).map_err(|()| self.error("did not serve in time"))
    }

    /// Fails with the end of the log if the process has exited.
    pub fn check_running(&mut self) -> io::Result<()> {
        match self.exit_status() {
            Some(status) => Err(self.error(&format!("exited with {status}"))),
            None => Ok(()),
        }
    }

    fn error(&self, problem: &str) -> io::Error {
        let tail = log_tail(&self.log);
        io::Error::other(format!("the server {problem}; end of {}:\n{tail}", self.log.display()))
    }
}

/// Returns the end of a log, for messages. One stack trace can push a line out of it.
pub fn log_tail(log: &Path) -> String {
    let text = fs::read(log).unwrap_or_default();
    String::from_utf8_lossy(&text[text.len().saturating_sub(LOG_TAIL_BYTES)..]).into_owned()
}
