//! Finds out whether another member's election port disagrees with this server about quorum TLS.
//!
//! A port with the other setting closes the connection without giving a reason. So does a proxy in
//! front of a stopped server, so a closed connection alone proves nothing. A mismatch is therefore
//! reported only if the port also accepts the other protocol. The probes need no credentials, and
//! work with ZooKeeper.

use super::probe::open_socket;
use crate::timers::{PLAINTEXT_PROBE_MARGIN, TLS_PROBE_TIMEOUT};
use oxkeeper_monitor::health::TlsMismatch;
use oxkeeper_server_runtime::tls::{FirstBytes, first_bytes};
use oxkeeper_zab::{HostPort, Sid};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read as _, Write as _};
use std::thread;
use std::time::{Duration, Instant};

/// A truncated ClientHello, which a TLS port answers with an alert. A plaintext port reads a server
/// id and an invalid message length, and closes the connection.
const TLS_PROBE: &[u8] = b"\x16\x03\x03\x00\x14\x01\x00\x00\x10\x03\x03oxkeeper probe";
/// The first five bytes of a plaintext initial message, which is what ZooKeeper reads to tell TLS
/// from plaintext. A port that accepts plaintext waits for the rest, and a TLS-only port closes the
/// connection.
const PLAINTEXT_PROBE: &[u8] = &[0xff; 5];
/// The type of the TLS record that holds an alert.
const ALERT: u8 = 0x15;

#[derive(PartialEq)]
enum Response {
    Alert,
    Closed,
    Waiting,
}

/// Probes these election addresses in parallel, which may take seconds. `uses_tls` is this server's
/// `sslQuorum`.
pub fn find_mismatches(
    members: &BTreeMap<Sid, Vec<HostPort>>,
    uses_tls: bool,
) -> BTreeMap<Sid, TlsMismatch> {
    thread::scope(|scope| {
        let mut probes = Vec::new();
        for (sid, addresses) in members {
            let run = move || Some((*sid, addresses.iter().find_map(|to| mismatch(to, uses_tls))?));
            probes.extend(thread::Builder::new().spawn_scoped(scope, run));
        }
        probes.into_iter().filter_map(|probe| probe.join().ok()?).collect()
    })
}

/// Probes one address. The answer to the TLS probe can only suggest a mismatch, so the plaintext
/// probe must then confirm it.
fn mismatch(to: &HostPort, uses_tls: bool) -> Option<TlsMismatch> {
    let (response, elapsed) = send(to, TLS_PROBE, TLS_PROBE_TIMEOUT)?;
    let (suspected, confirmation) = match response {
        Response::Alert if !uses_tls => (TlsMismatch::PeerRequiresTls, Response::Closed),
        Response::Closed if uses_tls => (TlsMismatch::PeerLacksTls, Response::Waiting),
        _ => return None,
    };

    let (response, _) = send(to, PLAINTEXT_PROBE, elapsed + PLAINTEXT_PROBE_MARGIN)?;
    (response == confirmation).then_some(suspected)
}

/// Returns a port's response and how long it took; `None` if the port is unreachable or speaks
/// another protocol.
fn send(to: &HostPort, probe: &[u8], timeout: Duration) -> Option<(Response, Duration)> {
    let mut socket = open_socket(to).ok()?;
    socket.set_read_timeout(Some(timeout)).ok()?;
    socket.write_all(probe).ok()?;

    let sent = Instant::now();
    let mut first = [0];
    let response = match socket.read_exact(&mut first).map_err(|error| error.kind()) {
        Ok(()) if first == [ALERT] => Response::Alert,
        Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => Response::Closed,
        Err(ErrorKind::WouldBlock) => Response::Waiting,
        _ => return None,
    };
    Some((response, sent.elapsed()))
}

/// Returns whether a connection has sent just a probe, which deserves no warning.
pub(crate) fn is_probe(received: &[u8]) -> bool {
    [TLS_PROBE, PLAINTEXT_PROBE].contains(&received)
}

/// Rejects a TLS handshake in place of an initial message, where it would pass for a server id.
pub(crate) fn reject_tls(received: &[u8]) -> Result<(), &'static str> {
    match first_bytes(received) {
        FirstBytes::Tls => {
            Err("the peer uses quorum TLS, but this server does not; set sslQuorum \
                                alike on all members")
        }
        FirstBytes::Plain | FirstBytes::Unclear => Ok(()),
    }
}
