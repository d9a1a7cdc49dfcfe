//! Socket options and address types that are not portable.

pub use calls::{
    SEND_FLAGS, abstract_address, limit_backoff, limit_unsent, round_trip_time,
    set_tcp_user_timeout,
};

#[cfg(linux_calls)]
mod calls {
    use rustix::net::{SendFlags, sockopt};
    use std::io;
    use std::os::fd::{AsFd, AsRawFd as _};
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// The flags of each `send`: a connection that the peer has closed causes an error, and not
    /// SIGPIPE.
    pub const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

    /// Sets `TCP_USER_TIMEOUT`: the connection fails when sent bytes stay unacknowledged for
    /// `limit`.
    ///
    /// # Errors
    /// The descriptor is not a TCP socket.
    pub fn set_tcp_user_timeout(socket: impl AsFd, limit: Duration) -> io::Result<()> {
        // The kernel takes a signed number.
        let limit_ms = i32::try_from(limit.as_millis()).unwrap_or(i32::MAX).cast_unsigned();
        Ok(sockopt::set_tcp_user_timeout(socket, limit_ms)?)
    }

    /// Makes TCP retransmit at least once a second, the lowest limit that Linux accepts. It then
    /// runs out of retries after about 15 s, unless [`set_tcp_user_timeout`] sets another time.
    ///
    /// # Errors
    /// Linux is older than 6.15, or the descriptor is not a TCP socket.
    pub fn limit_backoff(socket: impl AsFd) -> io::Result<()> {
        const TCP_RTO_MAX_MS: libc::c_int = 44;
        set_tcp_option(socket, TCP_RTO_MAX_MS, 1000)
    }

    /// Makes writes block while the kernel holds at least `bytes` unsent bytes
    /// (`TCP_NOTSENT_LOWAT`). Unlike `SO_SNDBUF`, this does not limit the bytes in flight.
    ///
    /// # Errors
    /// The descriptor is not a TCP socket, or the kernel lacks the option.
    pub fn limit_unsent(socket: impl AsFd, bytes: u32) -> io::Result<()> {
        set_tcp_option(socket, libc::TCP_NOTSENT_LOWAT, bytes)
    }

    fn set_tcp_option(socket: impl AsFd, option: libc::c_int, value: u32) -> io::Result<()> {
        let fd = socket.as_fd().as_raw_fd();
        let length = size_of_val(&value) as libc::socklen_t;
        // SAFETY: the descriptor is borrowed, and the call only reads the bytes of `value`.
        let result = unsafe {
            libc::setsockopt(fd, libc::IPPROTO_TCP, option, (&raw const value).cast(), length)
        };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    /// Returns the round-trip time of a TCP connection, if the kernel has measured it.
    pub fn round_trip_time(socket: impl AsFd) -> Option<Duration> {
        let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
        // SAFETY: the structure consists of integers, and the kernel writes at most `length` bytes
        // of it. If the call fails, they stay 0.
        let micros = unsafe {
            let mut info: libc::tcp_info = std::mem::zeroed();
            let fd = socket.as_fd().as_raw_fd();
            let value = (&raw mut info).cast();
            libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, value, &raw mut length);
            info.tcpi_rtt
        };
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }

    /// Returns an abstract Unix socket address, which has a name but no file.
    ///
    /// # Errors
    /// The name is too long.
    pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(name)
    }
}

#[cfg(not(linux_calls))]
mod calls {
    use rustix::net::SendFlags;
    use std::io::{self, ErrorKind};
    use std::os::fd::AsFd;
    use std::os::unix::net::SocketAddr;
    use std::time::Duration;

    /// The flags of each `send`: none. Rust programs ignore SIGPIPE, and on macOS `mio` and
    /// `socket2` also set `SO_NOSIGPIPE` on the sockets that they create.
    pub const SEND_FLAGS: SendFlags = SendFlags::empty();

    /// Does nothing: the system's default retransmission timeout applies.
    ///
    /// # Errors
    /// None.
    pub fn set_tcp_user_timeout(_socket: impl AsFd, _limit: Duration) -> io::Result<()> {
        Ok(())
    }

    /// Leaves the retransmission interval to the system.
    ///
    /// # Errors
    /// Always `Unsupported`.
    pub fn limit_backoff(_socket: impl AsFd) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Does nothing: only the size of the send buffer limits the unsent bytes.
    ///
    /// # Errors
    /// None.
    pub fn limit_unsent(_socket: impl AsFd, _bytes: u32) -> io::Result<()> {
        Ok(())
    }

    /// Returns `None`: the round-trip time is not available.
    pub fn round_trip_time(_socket: impl AsFd) -> Option<Duration> {
        None
    }

    /// Fails, because only Linux has abstract Unix sockets.
    ///
    /// # Errors
    /// Always `Unsupported`.
    pub fn abstract_address(_name: &[u8]) -> io::Result<SocketAddr> {
        Err(io::Error::new(ErrorKind::Unsupported, "abstract Unix sockets require Linux"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;
    use std::net::{TcpListener, TcpStream};
    use std::os::unix::net::UnixStream;
    use std::time::Duration;

    #[test]
    fn sending_to_a_closed_peer_is_an_error() {
        let (socket, peer) = UnixStream::pair().unwrap();
        peer.shutdown(std::net::Shutdown::Both).unwrap();
        drop(peer);
        let error = rustix::net::send(&socket, b"x", SEND_FLAGS).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BrokenPipe);
    }

    #[test]
    #[cfg(linux_calls)]
    fn tcp_retransmission_backoff_is_limited_where_supported() {
        let has_option = std::path::Path::new("/proc/sys/net/ipv4/tcp_rto_max_ms").exists();
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(limit_backoff(&socket).is_ok(), has_option);
    }

    #[test]
    #[cfg(linux_calls)]
    fn notsent_lowat_limits_buffering_for_a_peer_that_does_not_read() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        rustix::net::sockopt::set_socket_recv_buffer_size(&listener, 4096).unwrap();
        let [limited, unlimited] = [4096, 1 << 30].map(|limit| {
            let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            stream.set_nonblocking(true).unwrap();
            rustix::net::sockopt::set_socket_send_buffer_size(&stream, 200_000).unwrap();
            limit_unsent(&stream, limit).unwrap();
            rustix::net::send(&stream, &vec![0; 1 << 20], SEND_FLAGS).unwrap()
        });
        assert!(2 * limited < unlimited, "{limited} and {unlimited} bytes");
    }

    #[test]
    fn an_accepted_connection_has_a_round_trip_time() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert_eq!(round_trip_time(listener.accept().unwrap().0).is_some(), cfg!(linux_calls));
        assert_eq!(round_trip_time(&listener), None);
    }

    #[test]
    fn any_tcp_user_timeout_is_accepted() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        for limit in [Duration::MAX, Duration::from_millis(1500)] {
            set_tcp_user_timeout(&stream, limit).unwrap();
        }
        #[cfg(linux_calls)]
        assert_eq!(rustix::net::sockopt::tcp_user_timeout(&stream), Ok(1500));
    }
}
