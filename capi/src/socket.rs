//! Creates TCP sockets. The standard library cannot connect without blocking.

use crate::resolve;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

/// Starts a non-blocking connection attempt.
pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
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
