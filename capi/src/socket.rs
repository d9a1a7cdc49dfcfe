//! The socket calls that the standard library lacks: connecting without blocking, and reading into
//! uninitialised memory.

use crate::resolve;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Starts a non-blocking connection attempt.
pub(crate) fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let family = if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    // SAFETY: no pointers; the descriptor is owned from here on.
    let socket = unsafe {
        let socket =
            libc::socket(family, libc::SOCK_STREAM | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC, 0);
        if socket < 0 {
            return Err(io::Error::last_os_error());
        }
        OwnedFd::from_raw_fd(socket)
    };
    let stream = TcpStream::from(socket);
    stream.set_nodelay(true)?;

    // SAFETY: all of its members may be zero.
    let mut raw: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
    let mut length = size_of_val(&raw) as libc::socklen_t;
    // SAFETY: the storage has room for every address, and `connect` gets its length.
    let failed = unsafe {
        resolve::write_address(address, (&raw mut raw).cast(), &mut length);
        libc::connect(stream.as_raw_fd(), (&raw const raw).cast(), length) != 0
    };

    if failed {
        let error = io::Error::last_os_error();
        if error.raw_os_error() != Some(libc::EINPROGRESS) {
            return Err(error);
        }
    }
    Ok(stream)
}

/// Reads once, and appends up to `max_bytes` to `buffer`. Returns their number.
pub(crate) fn read_appending(
    stream: &TcpStream,
    buffer: &mut Vec<u8>,
    max_bytes: usize,
) -> io::Result<usize> {
    buffer.reserve(max_bytes);
    let target = buffer.spare_capacity_mut().as_mut_ptr();

    // SAFETY: the target has room for `max_bytes`.
    let result = unsafe { libc::recv(stream.as_raw_fd(), target.cast(), max_bytes, 0) };
    let count = usize::try_from(result).map_err(|_| io::Error::last_os_error())?;

    // SAFETY: the kernel has initialised these bytes.
    unsafe { buffer.set_len(buffer.len() + count) };
    Ok(count)
}
