//! Queries servers with four-letter commands.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// A server's mode (`Mode:` in `srvr`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Leader,
    Follower,
    Observer,
    Standalone,
    ReadOnly,
}

/// Sends a four-letter command and returns the response. Fails after five seconds without data.
pub fn four_letter(address: SocketAddr, command: &[u8]) -> io::Result<String> {
    let mut response = Vec::new();
    send(address, command, Duration::from_secs(5))?.read_to_end(&mut response)?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// As [`four_letter`], but fails with `TimedOut` unless the whole response arrives in time.
pub fn four_letter_within(
    address: SocketAddr,
    command: &str,
    timeout: Duration,
) -> io::Result<String> {
    let start = Instant::now();
    let stream = send(address, command.as_bytes(), timeout)?;
    let mut response = Vec::new();
    while start.elapsed() < timeout {
        match (&stream).take(1 << 20).read_to_end(&mut response) {
            Ok(0) => return String::from_utf8(response).map_err(io::Error::other),
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            _ => {}
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn send(address: SocketAddr, command: &[u8], timeout: Duration) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(command)?;
    Ok(stream)
}

/// Returns a server's mode, or `None` if it does not serve.
///
/// # Panics
/// If the server reports an unknown mode.
pub fn mode(address: SocketAddr) -> Option<Mode> {
    Some(match srvr_field(address, "Mode: ")?.as_str() {
        "leader" => Mode::Leader,
        "follower" => Mode::Follower,
        "observer" => Mode::Observer,
        "standalone" => Mode::Standalone,
        "read-only" => Mode::ReadOnly,
        other => panic!("{address}: unknown mode {other:?}"),
    })
}

/// Returns whether `srvr` shows a mode.
pub fn serves(address: SocketAddr) -> bool {
    srvr_field(address, "Mode: ").is_some()
}

/// Returns the last zxid that a server has applied, if it serves.
pub fn applied_zxid(address: SocketAddr) -> Option<i64> {
    i64::from_str_radix(&srvr_field(address, "Zxid: 0x")?, 16).ok()
}

fn srvr_field(address: SocketAddr, prefix: &str) -> Option<String> {
    let response = four_letter(address, b"srvr").ok()?;
    response.lines().find_map(|line| line.strip_prefix(prefix)).map(str::to_owned)
}

/// Returns the position of the leader, if there is exactly one and enough servers follow.
pub fn find_leader(modes: &[Option<Mode>], min_followers: usize) -> Option<usize> {
    let count = |wanted| modes.iter().filter(|mode| **mode == Some(wanted)).count();
    let leader = modes.iter().position(|mode| *mode == Some(Mode::Leader))?;
    (count(Mode::Leader) == 1 && count(Mode::Follower) >= min_followers).then_some(leader)
}
