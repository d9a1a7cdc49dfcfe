//! Remembers the path, arguments and environment that the server was started with, so that a reload
//! can execute the binary now at that path in the same way. The file is held open from the check to
//! the exec, so that it cannot be swapped in between.

use super::Refusal;
use oxkeeper_kernel::exec;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::RawFd;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The first argument for the pre-reload check. A release without reloads rejects it as an unknown
/// option, and so starts no server.
pub const CHECK_FLAG: &str = "--check-reload";
/// Passes the state file's descriptor to the new binary.
const STATE_VARIABLE: &str = "OXKEEPER_RELOAD_STATE";
/// Passes the path from which the server was originally started.
const PATH_VARIABLE: &str = "OXKEEPER_RELOAD_PROGRAM";

pub(crate) struct LaunchContext {
    /// The path of the binary. A relative one stays valid, since the server never calls `chdir`.
    path: Option<PathBuf>,
    arguments: Vec<OsString>,
    variables: Vec<(OsString, OsString)>,
    /// The descriptor of the state, if the previous binary has left one.
    pub(super) state_fd: Option<RawFd>,
}

impl LaunchContext {
    /// Captures the command line and the environment. Call it before the environment is changed:
    /// the server may point `KRB5_CONFIG` at its own file descriptors, which a new binary does not
    /// inherit.
    pub(crate) fn capture() -> Self {
        let state_fd = std::env::var(STATE_VARIABLE).ok().and_then(|number| number.parse().ok());
        let started_as = exec::invocation_path();
        let original_path =
            state_fd.and_then(|_| std::env::var_os(PATH_VARIABLE)).map(PathBuf::from);
        if let Some(name) = original_path.as_deref().and_then(Path::file_name)
            && started_as.as_deref().is_some_and(exec::is_proc_fd_path)
        {
            // The binary was executed through its descriptor, so the kernel has named the process
            // after the descriptor's number. Restore the original name.
            exec::set_process_name(name);
        }

        let variables =
            std::env::vars_os().filter(|(name, _)| name != STATE_VARIABLE && name != PATH_VARIABLE);
        Self {
            path: original_path.or(started_as),
            arguments: std::env::args_os().collect(),
            variables: variables.collect(),
            state_fd,
        }
    }

    pub(crate) fn is_check(&self) -> bool {
        self.arguments.get(1).is_some_and(|first| first == CHECK_FLAG)
    }

    /// Whether a start script such as `zkServer.sh` built the command line. Such a command line
    /// names one of ZooKeeper's Java main classes.
    pub(super) fn is_from_script(&self) -> bool {
        self.arguments
            .iter()
            .any(|argument| argument.as_encoded_bytes().starts_with(b"org.apache."))
    }

    /// Opens the binary that is now at the original path.
    pub(super) fn open_binary(&self) -> Result<Executable<'_>, Refusal> {
        let unknown =
            || Refusal::Restart("cannot determine the path of the server binary".to_owned());
        let path = self.path.as_deref().ok_or_else(unknown)?;

        let open = || {
            // Without `O_NONBLOCK`, opening a FIFO at this path would wait for a writer.
            let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
            let mut magic = [0; 4];
            file.read_exact_at(&mut magic, 0)
                .map_err(|_| io::Error::other("not an executable file"))?;

            // A script may locate other files relative to its own path, so it must be run by that
            // path.
            let runs_as = exec::proc_fd_path(&file).filter(|_| magic == *b"\x7fELF");
            let runs_as = runs_as.unwrap_or_else(|| Path::new(".").join(path));
            Ok(Executable {
                launch_context: self,
                path,
                runs_as,
                stamp: stamp(&file.metadata()?),
                _file: file,
            })
        };
        open().map_err(|error| exec_refusal(path, &error))
    }
}

/// Classifies an exec error: a restart helps if resources are exhausted, but not if the binary is
/// broken.
pub(super) fn exec_refusal(binary: &Path, error: &io::Error) -> Refusal {
    let reason = format!("cannot execute {}: {error}", binary.display());
    match error.raw_os_error() {
        Some(libc::EAGAIN | libc::ENOMEM | libc::EMFILE | libc::ENFILE) => Refusal::Restart(reason),
        _ => Refusal::Broken(reason),
    }
}

/// An executable that is held open, so that the checked file is the one that runs.
pub(super) struct Executable<'a> {
    launch_context: &'a LaunchContext,
    pub path: &'a Path,
    /// The path to execute: the open descriptor under `/proc` if possible, otherwise `path`.
    runs_as: PathBuf,
    /// The file's metadata when it was opened, to detect a later change.
    stamp: FileStamp,
    _file: File,
}

/// A file's inode, length, and modification time in seconds and nanoseconds.
type FileStamp = (u64, u64, i64, i64);

fn stamp(file: &Metadata) -> FileStamp {
    (file.ino(), file.size(), file.mtime(), file.mtime_nsec())
}

impl Executable<'_> {
    /// Returns the original command line, with [`CHECK_FLAG`] as its first argument.
    pub(super) fn check_command(&self) -> Command {
        let LaunchContext { arguments, variables, .. } = self.launch_context;
        let mut command = Command::new(&self.runs_as);
        command.arg0(arguments.first().map_or(self.path.as_os_str(), |name| name));
        command.arg(CHECK_FLAG).args(arguments.iter().skip(1));
        command.env_clear().envs(variables.iter().cloned());
        command
    }

    /// Whether somebody has written into the file since it was opened, as `cp` does.
    pub(super) fn has_changed(&self) -> bool {
        !fs::metadata(&self.runs_as).is_ok_and(|file| stamp(&file) == self.stamp)
    }

    /// Calls `execve`. Returns only on failure.
    pub(super) fn exec(&self, state_fd: RawFd, kept_fds: &[RawFd]) -> io::Error {
        let reload_variables = [
            (STATE_VARIABLE.into(), state_fd.to_string().into()),
            (PATH_VARIABLE.into(), self.path.into()),
        ];
        let assign = |(name, value): &(OsString, OsString)| [&**name, value].join("=".as_ref());
        let variables: Vec<OsString> =
            self.launch_context.variables.iter().chain(&reload_variables).map(assign).collect();
        let kept_fds = [kept_fds, &[state_fd]].concat();
        exec::execve(&self.runs_as, &self.launch_context.arguments, &variables, &kept_fds)
    }
}
