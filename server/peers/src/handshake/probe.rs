//! Tests the addresses and credentials of a configuration, without joining the ensemble.

use super::security::LinkSecurity;
use super::stages::{Handshake, Preamble};
use crate::socket::connection::Connection;
use crate::socket::names;
use crate::timers::{PROBE_ALERT_DELAY, PROBE_CONNECT_TIMEOUT, PROBE_HANDSHAKE_TIMEOUT};
use oxkeeper_net::{Stream, mio};
use oxkeeper_zab::HostPort;
use std::io::{self, ErrorKind, Read as _};
use std::net::{SocketAddr, TcpStream};

/// Returns the address to which a member would bind.
///
/// # Errors
/// The host name does not resolve.
pub fn own_address(host: &str, port: u16) -> io::Result<SocketAddr> {
    oxkeeper_net::listen_address(&names::look_up(host, port)?).ok_or(ErrorKind::NotFound.into())
}

/// Connects to another member, authenticates, and closes the connection.
///
/// # Errors
/// The step that has failed.
pub fn connect(to: &HostPort, security: Option<&LinkSecurity>) -> io::Result<()> {
    let socket = open_socket(to)?;
    let Some(security) = security else {
        // ZooKeeper's TLS port would log an orderly close as a blocked plaintext connection.
        Stream::from(mio::net::TcpStream::from_std(socket)).abort();
        return Ok(());
    };

    socket.set_nonblocking(true)?;
    let address = socket.peer_addr()?;
    let stream = Stream::from(mio::net::TcpStream::from_std(socket)).into();
    let connection = Connection { stream, address, token: mio::Token(0) };
    let mut established = Handshake::new(connection, PROBE_HANDSHAKE_TIMEOUT)?
        .dial(security, &to.host, Preamble::default())
        .map_err(|refused| io::Error::other(refused.reason))?;

    if security.tls.as_ref().is_none_or(|tls| !tls.is_used_outbound) {
        return Ok(());
    }
    // In TLS 1.3, the peer rejects our certificate only after our side of the handshake has
    // finished. So wait briefly, and then check for an alert or a closed connection.
    std::thread::sleep(PROBE_ALERT_DELAY);
    match established.connection.stream.read(&mut [0]) {
        Ok(0) => Err(ErrorKind::ConnectionAborted.into()),
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
        _ => Ok(()),
    }
}

/// Connects to the first address of a host that accepts.
pub(super) fn open_socket(to: &HostPort) -> io::Result<TcpStream> {
    let mut socket = Err(ErrorKind::NotFound.into());
    for address in names::look_up(&to.host, to.port)? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, PROBE_CONNECT_TIMEOUT));
    }
    socket
}
