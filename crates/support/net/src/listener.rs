//! Listening sockets.

use crate::Stream;
use mio::event::Source;
use mio::{Interest, Registry, Token};
use rustix::event::{PollFd, PollFlags, poll};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};

/// The default length of the queue of connections that wait for `accept`. It is large because all
/// clients connect at once after a restart. Linux allows no more by default (`net.core.somaxconn`).
const BACKLOG: i32 = 4096;

/// Whether this process uses IPv4 only.
static IS_IPV4_ONLY: AtomicBool = AtomicBool::new(false);

/// Limits wildcard addresses and lookups to IPv4 from now on, as `-Djava.net.preferIPv4Stack=true`
/// does in Java.
pub fn set_ipv4_only(is_ipv4_only: bool) {
    IS_IPV4_ONLY.store(is_ipv4_only, Ordering::Relaxed);
}

/// Whether [`set_ipv4_only`] has limited the process to IPv4.
pub fn is_ipv4_only() -> bool {
    IS_IPV4_ONLY.load(Ordering::Relaxed)
}

/// Changes a listener's backlog. -1 selects the default, and the system caps a number that is too
/// large. Connections that are already waiting stay.
pub fn set_backlog(listener: impl AsFd, backlog: i32) {
    // The call fails only for a socket that is not listening.
    let _ = SockRef::from(&listener).listen(if backlog < 0 { BACKLOG } else { backlog });
}

/// Blocks until a listener has a connection to accept, or an error to report.
pub fn wait_for_connection(listener: &TcpListener) {
    while poll(&mut [PollFd::new(listener, PollFlags::IN)], None) == Err(rustix::io::Errno::INTR) {}
}

/// A nonblocking listener.
#[derive(Debug)]
pub struct Listener {
    socket: mio::net::TcpListener,
    /// A second socket, since no single one listens on both loopback addresses.
    ipv6_loopback: Option<mio::net::TcpListener>,
}

impl Listener {
    /// Binds with SO_REUSEADDR and listens. Port 0 takes any free port, and `backlog` -1 is the
    /// default length of the queue.
    ///
    /// As in Java, a wildcard of either family accepts both. On a machine without IPv6, and after
    /// [`set_ipv4_only`], it accepts IPv4.
    pub fn bind(address: SocketAddr, backlog: i32) -> io::Result<Self> {
        let backlog = if backlog < 0 { BACKLOG } else { backlog };
        if !address.ip().is_unspecified() {
            // Only an IPv4-mapped address is rebuilt. Rebuilding any other IPv6 address would drop
            // its zone (scope id), which a link-local address needs.
            let is_mapped = address.ip().to_canonical() != address.ip();
            let address = if is_mapped {
                SocketAddr::new(address.ip().to_canonical(), address.port())
            } else {
                address
            };
            return Self::bind_one(address, backlog);
        }

        let ipv4 = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), address.port());
        if is_ipv4_only() {
            return Self::bind_one(ipv4, backlog);
        }

        let dual_stack = SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), address.port());
        match Self::bind_one(dual_stack, backlog) {
            Err(error) if lacks_ipv6(&error) => Self::bind_one(ipv4, backlog),
            outcome => outcome,
        }
    }

    fn bind_one(address: SocketAddr, backlog: i32) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(backlog)?;
        Self::adopt(socket.into())
    }

    /// Wraps a socket that is already listening, and makes it nonblocking.
    pub fn adopt(listener: TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { socket: mio::net::TcpListener::from_std(listener), ipv6_loopback: None })
    }

    /// Also listens on `::1` with the same port, if the machine has that address.
    ///
    /// # Errors
    /// See [`bind_ipv6_loopback`].
    pub fn with_ipv6_loopback(self) -> io::Result<Self> {
        let socket = bind_ipv6_loopback(self.local_address()?.port())?;
        let ipv6_loopback = socket.map(Self::adopt).transpose()?.map(|it| it.socket);
        Ok(Self { ipv6_loopback, ..self })
    }

    fn sockets(&mut self) -> impl Iterator<Item = &mut mio::net::TcpListener> {
        [&mut self.socket].into_iter().chain(&mut self.ipv6_loopback)
    }

    /// Returns the bound address, with its real port.
    pub fn local_address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    /// Returns the next connection and its peer; an IPv4-mapped IPv6 address is converted to IPv4.
    /// `None` if none is waiting.
    ///
    /// # Errors
    /// The process or the machine lacks descriptors or memory. The connection still waits and
    /// causes no new event, so the caller has to try again after a pause.
    pub fn accept(&self) -> io::Result<Option<(Stream, SocketAddr)>> {
        match (Self::accept_from(&self.socket)?, &self.ipv6_loopback) {
            (None, Some(second)) => Self::accept_from(second),
            (accepted, _) => Ok(accepted),
        }
    }

    fn accept_from(socket: &mio::net::TcpListener) -> io::Result<Option<(Stream, SocketAddr)>> {
        loop {
            match socket.accept() {
                Ok((socket, peer)) => {
                    let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
                    return Ok(Some((Stream::plain(socket), peer)));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::Interrupted | ErrorKind::ConnectionAborted
                    ) => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Listens on `::1`, in addition to a socket on 127.0.0.1. `localhost` may resolve to both, and a
/// ZooKeeper client that picks a closed address pauses before it tries the other. Returns `None`
/// without IPv6.
///
/// # Errors
/// Another process has the port, and would get some of the clients.
pub fn bind_ipv6_loopback(port: u16) -> io::Result<Option<TcpListener>> {
    if is_ipv4_only() {
        return Ok(None);
    }
    match TcpListener::bind((Ipv6Addr::LOCALHOST, port)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(error),
        bound => Ok(bound.ok().inspect(|socket| set_backlog(socket, -1))),
    }
}

/// Whether an error says that the machine has no IPv6.
fn lacks_ipv6(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::AddrNotAvailable | ErrorKind::Unsupported)
        // "Address family not supported by protocol" has no `ErrorKind`.
        || error.raw_os_error() == Some(libc::EAFNOSUPPORT)
}

impl AsFd for Listener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Source for Listener {
    fn register(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.sockets().try_for_each(|socket| socket.register(registry, token, interests))
    }

    fn reregister(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.sockets().try_for_each(|socket| socket.reregister(registry, token, interests))
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.sockets().try_for_each(|socket| socket.deregister(registry))
    }
}
