//! System calls for a hot reload, in which the server executes a new binary and keeps its file
//! descriptors.
//!
//! Without Linux's calls, [`memory_file`] and [`bind_control_socket`] fail with
//! `ErrorKind::Unsupported`, and a server cannot be reloaded.

use std::ffi::{CString, OsStr, OsString};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};

/// Replaces this process's program, with exactly these arguments and `NAME=value` variables. The
/// descriptors in `kept` stay open. It returns only if that fails, and has then changed nothing.
///
/// `Command::exec` is unsuitable. It resets SIGPIPE to its default action, which terminates the
/// process, and does not undo that if the exec fails. The server would then keep running with that
/// action.
pub fn execve(
    program: &Path,
    arguments: &[OsString],
    variables: &[OsString],
    kept: &[RawFd],
) -> io::Error {
    let to_c_string = |text: &OsStr| CString::new(text.as_bytes());
    let to_c_strings = |texts: &[OsString]| {
        texts.iter().map(|text| to_c_string(text)).collect::<Result<Vec<_>, _>>()
    };
    let (Ok(program), Ok(arguments), Ok(variables)) =
        (to_c_string(program.as_os_str()), to_c_strings(arguments), to_c_strings(variables))
    else {
        return io::ErrorKind::InvalidInput.into();
    };

    let pointers = |texts: &[CString]| -> Vec<*const libc::c_char> {
        texts.iter().map(|text| text.as_ptr()).chain([std::ptr::null()]).collect()
    };
    let argv = pointers(&arguments);
    let envp = pointers(&variables);

    let error = match kept.iter().try_for_each(|number| set_flags(*number, 0)) {
        Ok(()) => {
            // SAFETY: the texts end with a zero and the lists with a null pointer, and all of them
            // outlive the call.
            unsafe { libc::execve(program.as_ptr(), argv.as_ptr(), envp.as_ptr()) };
            io::Error::last_os_error()
        }
        Err(error) => error,
    };

    // The exec has failed, and child processes must not inherit these descriptors.
    for number in kept {
        let _ = set_flags(*number, libc::FD_CLOEXEC);
    }
    error
}

/// Sets the descriptor flags: 0 keeps the descriptor open across an exec, and `FD_CLOEXEC` closes
/// it.
fn set_flags(number: RawFd, flags: libc::c_int) -> io::Result<()> {
    // SAFETY: the call takes numbers, and only changes what an exec does with the descriptor.
    let status = unsafe { libc::fcntl(number, libc::F_SETFD, flags) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Takes ownership of a descriptor that the previous program kept open in [`execve`], and sets
/// `FD_CLOEXEC` so that no child inherits it. Call this before a second thread is started.
///
/// # Errors
/// The descriptor is not open, was not inherited, or has been taken already.
pub fn inherit(number: RawFd) -> io::Result<OwnedFd> {
    // SAFETY: the call takes numbers and changes nothing.
    if number <= libc::STDERR_FILENO || unsafe { libc::fcntl(number, libc::F_GETFD) } != 0 {
        return Err(io::Error::other(format!("file descriptor {number} was not inherited")));
    }
    set_flags(number, libc::FD_CLOEXEC)?;
    // SAFETY: the descriptor is open, and has no owner: whatever this program opens has
    // FD_CLOEXEC, and so has whatever this function has returned.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}

/// Blocks or unblocks signals for the calling thread. New threads and a new program inherit that.
pub fn block_signals(signals: &[libc::c_int], is_blocked: bool) {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    let how = if is_blocked { libc::SIG_BLOCK } else { libc::SIG_UNBLOCK };
    // SAFETY: the first call initialises the set. The others fail only for unknown numbers.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in signals {
            libc::sigaddset(set.as_mut_ptr(), *signal);
        }
        libc::pthread_sigmask(how, set.as_ptr(), std::ptr::null_mut());
    }
}

/// Returns an empty file in memory, which has no name in any file system.
///
/// # Errors
/// The system call fails.
pub fn memory_file() -> io::Result<File> {
    #[cfg(linux_calls)]
    return Ok(rustix::fs::memfd_create("oxkeeper-reload", rustix::fs::MemfdFlags::CLOEXEC)?.into());
    #[cfg(not(linux_calls))]
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns the path by which this program was started, after any search in `PATH`. Unlike
/// `current_exe`, this path has its symbolic links unresolved, and does not change when the file is
/// replaced.
pub fn invocation_path() -> Option<PathBuf> {
    // `rustix` looks for `getauxval` with `dlsym`, which finds nothing in a static binary.
    #[cfg(linux_calls)]
    // SAFETY: the entry is null, or points to a text on the initial stack that ends with a zero.
    unsafe {
        let path = libc::getauxval(libc::AT_EXECFN) as *const libc::c_char;
        (!path.is_null())
            .then(|| OsStr::from_bytes(std::ffi::CStr::from_ptr(path).to_bytes()).into())
    }
    #[cfg(not(linux_calls))]
    std::env::current_exe().ok()
}

/// Returns a path below `/proc/self/fd` by which this process and its children can execute an open
/// binary, even if another file has replaced it under its name. `None` if the system has no such
/// paths.
pub fn proc_fd_path(file: &File) -> Option<PathBuf> {
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    (cfg!(linux_calls) && path.exists()).then_some(path)
}

/// Returns whether a path has the form that [`proc_fd_path`] returns.
pub fn is_proc_fd_path(path: &Path) -> bool {
    path.starts_with("/proc/self/fd")
}

/// Sets the name that `ps` and `pgrep` know. Call this on the main thread.
pub fn set_process_name(name: &OsStr) {
    if cfg!(linux_calls) {
        let _ = std::fs::write("/proc/self/comm", name.as_bytes());
    }
}

/// Returns the address of a process's control socket. It is an abstract Unix address, which has no
/// file and disappears when the process exits. It includes the process's start time, because
/// containers that share a network namespace share these addresses and may use the same process id.
#[cfg(linux_calls)]
fn address_of(process: u32) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt as _;
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // `starttime` is field 22 in proc(5), and the fields after the name begin with field 3.
    let start_ticks = stat.rsplit_once(')').and_then(|(_, rest)| rest.split_whitespace().nth(19));
    SocketAddr::from_abstract_name(format!(
        "oxkeeper-reload-{process}-{}",
        start_ticks.unwrap_or("0")
    ))
}

#[cfg(not(linux_calls))]
fn address_of(_process: u32) -> io::Result<SocketAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Listens at an address that [`connect_control_socket`] finds by the id of this process.
///
/// # Errors
/// The system call fails.
pub fn bind_control_socket() -> io::Result<UnixListener> {
    UnixListener::bind_addr(&address_of(std::process::id())?)
}

/// Connects to a process that has called [`bind_control_socket`].
///
/// # Errors
/// `ConnectionRefused` if that process is not listening, or if another process listens at its
/// address.
pub fn connect_control_socket(process: u32) -> io::Result<UnixStream> {
    let stream = UnixStream::connect_addr(&address_of(process)?)?;
    if peer_credentials(&stream)?.process != process {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// The credentials of the process at the other end of a Unix socket (`SO_PEERCRED`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The process id; 0 if the process is not visible in this PID namespace.
    pub process: u32,
    /// The effective user id.
    pub user: u32,
}

/// Returns the credentials of the process at the other end of a Unix socket.
///
/// # Errors
/// The system call fails.
#[cfg(linux_calls)]
pub fn peer_credentials(stream: &UnixStream) -> io::Result<Peer> {
    let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
    let mut length = size_of::<libc::ucred>() as libc::socklen_t;
    let socket = stream.as_raw_fd();
    let into = (&raw mut peer).cast();
    // SAFETY: the kernel writes at most `length` bytes.
    let status =
        unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, libc::SO_PEERCRED, into, &mut length) };

    if status != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(Peer { process: peer.pid.unsigned_abs(), user: peer.uid })
}

/// Returns the credentials of the process at the other end of a Unix socket.
///
/// # Errors
/// Always `Unsupported`.
#[cfg(not(linux_calls))]
pub fn peer_credentials(_stream: &UnixStream) -> io::Result<Peer> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::IntoRawFd as _;

    #[test]
    fn inherit_accepts_only_inherited_descriptors_and_each_once() {
        let number = tempfile::tempfile().unwrap().into_raw_fd();
        assert!(inherit(number).is_err() && inherit(1).is_err() && inherit(RawFd::MAX).is_err());
        set_flags(number, 0).unwrap();
        let _owned = inherit(number).unwrap();
        assert!(inherit(number).is_err());
    }

    #[test]
    fn a_failed_exec_restores_close_on_exec() {
        let file = tempfile::tempfile().unwrap();
        let error = execve(Path::new("/nowhere"), &["x".into()], &[], &[file.as_raw_fd()]);
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
        assert_eq!(rustix::io::fcntl_getfd(&file), Ok(rustix::io::FdFlags::CLOEXEC));
    }

    #[test]
    fn the_control_socket_accepts_connections_only_while_bound() {
        let own = std::process::id();
        assert!(connect_control_socket(own).is_err());
        let listener = bind_control_socket();
        assert_eq!(connect_control_socket(own).is_ok(), cfg!(linux_calls));
        drop(listener);
        assert!(connect_control_socket(own).is_err());
    }
}
