//! The control socket between the `oxkeeper reload` command and the server, with both sides of its
//! protocol.
//!
//! The server sends a greeting line, which tells the command that SIGUSR2 is safe to send. After
//! the next reload attempt, the server sends an exit code on one line, then the text to print, and
//! closes the connection.
//!
//! A *caller* is one connected `oxkeeper reload` command.

use super::Refusal;
use oxkeeper_kernel::exec;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, geteuid, kill_process, test_kill_process};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

const GREETING: &str = "ready for SIGUSR2\n";
/// Prefix of the result line that names the binary. The command parses it, also across versions.
const BINARY_LINE_PREFIX: &str = "The server runs ";
/// The limit on waiting callers. A new one replaces the oldest.
const MAX_WAITING: usize = 32;
/// Pause after a failed accept or call.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The reload was refused for an error that a restart would not solve.
const EXIT_BROKEN: u8 = 1;
/// The server cannot be reloaded, and has to be restarted instead.
const EXIT_RESTART: u8 = 3;
/// The process does not exist, or the caller may not signal it.
const EXIT_NO_PROCESS: u8 = 4;
/// No result arrived, or the new binary does not serve as the old one did.
const EXIT_NO_RESULT: u8 = 5;

/// The result of a reload.
#[derive(Debug)]
pub struct Outcome {
    /// The exit code of `oxkeeper reload`: 0 after a successful reload.
    pub exit_code: u8,
    /// The result or the reason, for the operator.
    pub text: String,
}

impl Outcome {
    /// The outcome that the new binary reports. `failure` is why it does not serve as before.
    pub(super) fn reloaded(
        failure: Option<&str>,
        pause_ms: u64,
        kept: usize,
        closed: usize,
    ) -> Self {
        let counts = format!("{kept} connections kept, {closed} closed");
        let (exit_code, result) = match failure {
            None => (0, format!("Reloaded after a pause of {pause_ms} ms: {counts}")),
            Some(reason) => {
                (EXIT_NO_RESULT, format!("Reload failed: {reason}. See the server log\n{counts}"))
            }
        };
        Self { exit_code, text: format!("{result}\n{BINARY_LINE_PREFIX}{}", this_binary()) }
    }

    pub(super) fn refused(refusal: &Refusal) -> Self {
        let (exit_code, advice) = match refusal {
            Refusal::Broken(_) => (
                EXIT_BROKEN,
                "\nThe server keeps running unchanged. Fix this error first: it would affect a \
                 restart too",
            ),
            Refusal::Files(_) => (
                EXIT_BROKEN,
                "\nThe server keeps running. Do not restart it: it may hold the only good copy of \
                 the data in memory",
            ),
            Refusal::Directory(_) => (
                EXIT_BROKEN,
                "\nThe server keeps running unchanged. Restore the directory's mount, path and \
                 permissions, then reload again",
            ),
            Refusal::Transfer(_) => (
                EXIT_BROKEN,
                "\nKeep this server running: the other members may be unable to elect a leader. \
                 Check them with oxkeeper status, then reload again",
            ),
            Refusal::Restart(_) | Refusal::Busy(_) => {
                (EXIT_RESTART, "\nThe server keeps running unchanged. Restart it instead")
            }
            Refusal::Stopped => (EXIT_NO_RESULT, ""),
        };
        Self { exit_code, text: format!("Reload refused: {refusal}{advice}") }
    }

    /// The outcome for a process that cannot be signalled, or a file that does not name one.
    pub fn no_process(text: String) -> Self {
        Self { exit_code: EXIT_NO_PROCESS, text }
    }
}

fn this_binary() -> String {
    let path = std::env::current_exe().unwrap_or_else(|_| "an unknown file".into());
    format!("Oxkeeper {} from {}", oxkeeper_monitor::version::OXKEEPER, path.display())
}

/// The server's side of the control socket.
pub(super) struct ControlSocket {
    /// `None` if the system has no abstract Unix sockets. SIGUSR2 may still trigger a reload.
    listener: Option<Arc<UnixListener>>,
    waiting: Arc<Mutex<Vec<UnixStream>>>,
}

impl ControlSocket {
    /// Greets callers from now on. `inherited` are the previous binary's socket and callers.
    pub(super) fn listen(inherited: Option<(UnixListener, Vec<UnixStream>)>) -> Self {
        let (listener, waiting) = inherited.unzip();
        let listener = listener.or_else(|| exec::bind_control_socket().ok()).map(Arc::new);
        let waiting = Arc::new(Mutex::new(waiting.unwrap_or_default()));

        // Start the thread that greets callers. If that fails, continue without a control socket.
        let listener = listener.filter(|listener| {
            let listener = listener.clone();
            let waiting = waiting.clone();
            let builder = thread::Builder::new().name("ReloadControl".to_owned());
            builder.spawn(move || greet_callers(&listener, &waiting)).is_ok()
        });
        Self { listener, waiting }
    }

    /// Takes the callers that will get the result of a reload starting now.
    pub(super) fn take_waiting(&self) -> Vec<UnixStream> {
        std::mem::take(&mut self.lock())
    }

    /// Locks the list of callers that have connected since [`Self::take_waiting`]. No new caller is
    /// greeted while the lock is held.
    pub(super) fn lock(&self) -> MutexGuard<'_, Vec<UnixStream>> {
        unpoisoned(self.waiting.lock())
    }

    pub(super) fn listener(&self) -> Option<RawFd> {
        self.listener.as_ref().map(|listener| listener.as_raw_fd())
    }
}

fn greet_callers(listener: &UnixListener, waiting: &Mutex<Vec<UnixStream>>) {
    loop {
        let Ok((mut stream, _)) = listener.accept() else {
            thread::sleep(RETRY_PAUSE);
            continue;
        };

        // Admit only root and the server's user. Any local user can connect to the socket, and the
        // reason for a refused reload may quote the configuration.
        let users = [0, geteuid().as_raw()];
        if !exec::peer_credentials(&stream).is_ok_and(|peer| users.contains(&peer.user)) {
            let text = "Permission denied: run this as root or as the server's user".to_owned();
            send_outcome(vec![stream], &Outcome::no_process(text));
            continue;
        }

        let mut waiting = unpoisoned(waiting.lock());
        // Forget the callers that have disconnected.
        waiting.retain(|caller| oxkeeper_net::peek(caller, &mut [0]).is_some());
        if waiting.len() >= MAX_WAITING {
            waiting.remove(0);
        }
        if stream.write_all(GREETING.as_bytes()).is_ok() {
            waiting.push(stream);
        }
    }
}

/// Sends callers the outcome, without blocking.
pub(super) fn send_outcome(callers: Vec<UnixStream>, outcome: &Outcome) {
    let text = format!("{}\n{}", outcome.exit_code, outcome.text);
    for mut caller in callers {
        let _ = caller.set_nonblocking(true).and_then(|()| caller.write_all(text.as_bytes()));
    }
}

/// Reloads the server with this process id and waits for the result. With `check_only`, only checks
/// that it supports reloads. A process that does not is never signalled.
pub fn request_reload(process: u32, check_only: bool, timeout: Duration) -> Outcome {
    let Some(pid) = i32::try_from(process).ok().and_then(Pid::from_raw) else {
        return Outcome::no_process(format!("Invalid process id: {process}"));
    };

    let started = Instant::now();
    let error = loop {
        if let Err(error) = test_kill_process(pid) {
            return Outcome::no_process(match error {
                Errno::SRCH => format!("Process {process} is not running"),
                _ => format!(
                    "Cannot signal process {process}: {error}; run this as root or as the \
                     server's user"
                ),
            });
        }

        match call(pid, check_only, timeout.saturating_sub(started.elapsed())) {
            Ok(Some(outcome)) => return outcome,
            Ok(None) if started.elapsed() < timeout => thread::sleep(RETRY_PAUSE),
            Ok(None) => break ErrorKind::TimedOut.into(),
            Err(error) => break error,
        }
    };
    call_failure(process, timeout, &error)
}

/// Explains why the control socket has delivered no result.
fn call_failure(process: u32, timeout: Duration, error: &io::Error) -> Outcome {
    let (exit_code, text) = match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::Unsupported => (
            EXIT_RESTART,
            format!(
                "Process {process} cannot be reloaded: it is not an Oxkeeper server, runs in \
                 another container, or does not run on Linux. No signal was sent. Restart the \
                 server instead"
            ),
        ),
        ErrorKind::WouldBlock | ErrorKind::TimedOut => (
            EXIT_NO_RESULT,
            format!(
                "Timed out after {} ms waiting for the reload result: see the log of process \
                 {process}",
                timeout.as_millis()
            ),
        ),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => (
            EXIT_NO_RESULT,
            format!("Process {process} exited before reporting the reload result: see its log"),
        ),
        _ => (
            EXIT_NO_RESULT,
            format!("Cannot get the reload result from process {process}: {error}"),
        ),
    };
    Outcome { exit_code, text }
}

/// Connects to the server's control socket, signals the server unless `check_only` is set, and
/// reads the result. Returns `None` if the connection ends without a greeting, as it may during
/// another reload.
fn call(pid: Pid, check_only: bool, timeout: Duration) -> io::Result<Option<Outcome>> {
    let process = pid.as_raw_nonzero().get().unsigned_abs();
    let stream = exec::connect_control_socket(process)?;
    stream.set_read_timeout(Some(timeout.max(RETRY_PAUSE)))?;

    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    match reader.read_line(&mut line) {
        Ok(0) => return Ok(None),
        Err(error) if error.kind() == ErrorKind::ConnectionReset => return Ok(None),
        read => read?,
    };

    // A caller without permission gets its result instead of the greeting.
    if line == GREETING {
        if check_only {
            let text = format!("Process {process} can be reloaded");
            return Ok(Some(Outcome { exit_code: 0, text }));
        }
        kill_process(pid, Signal::USR2)?;
        line.clear();
        reader.read_line(&mut line)?;
    }

    let exit_code = line.trim_end().parse().map_err(|_| ErrorKind::UnexpectedEof)?;
    let mut text = String::new();
    reader.read_to_string(&mut text)?;

    let own = this_binary();
    if text
        .lines()
        .filter_map(|line| line.strip_prefix(BINARY_LINE_PREFIX))
        .any(|binary| binary != own)
    {
        text += &format!(
            "\nWarning: this command is a different binary, {own}. A reload runs the binary at \
             the path that the server was started from; restart the server to change that path"
        );
    }
    Ok(Some(Outcome { exit_code, text }))
}
