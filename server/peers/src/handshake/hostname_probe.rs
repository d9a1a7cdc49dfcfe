//! Finds the running members whose certificates do not name their hosts, before this server begins
//! to reject them.

use super::probe::open_socket;
use super::security::{LinkTls, is_verified_by_default};
use crate::timers::TLS_PROBE_TIMEOUT;
use oxkeeper_config::ServerConfig;
use oxkeeper_monitor::health::{HOSTNAME_REMEDY, hostname_mismatch_text};
use oxkeeper_server_runtime::tls::{HostnameMismatch, Phase, SessionError};
use oxkeeper_zab::Member;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::thread;
use std::time::Instant;

/// The result of a handshake that has got as far as the certificate's names.
enum Names {
    Accepted,
    Rejected(HostnameMismatch),
}

/// Makes a TLS handshake with each other member, in parallel, which may take seconds. Returns a
/// message for each member that is rejected for its names. A member that is down passes.
pub fn find_mismatches(config: &ServerConfig, tls: &LinkTls) -> Vec<String> {
    let Some(ensemble) = &config.ensemble else { return Vec::new() };
    if !tls.is_used_outbound || !tls.context.options().verifies_server_hostname() {
        return Vec::new();
    }

    let (active, _proposed) = ensemble.dialable_configs();
    let mismatches: Vec<HostnameMismatch> = thread::scope(|scope| {
        let mut probes = Vec::new();
        for (_, member) in active.members.iter().filter(|(sid, _)| **sid != ensemble.my_id) {
            probes.extend(thread::Builder::new().spawn_scoped(scope, || mismatch(member, tls)));
        }
        probes.into_iter().filter_map(|probe| probe.join().ok()?).collect()
    });

    let mut messages: Vec<String> = mismatches
        .iter()
        .map(|it| format!("{}: {HOSTNAME_REMEDY}", hostname_mismatch_text(it)))
        .collect();
    if messages.is_empty() && is_verified_by_default(config) && has_unnamed_peer(config, tls) {
        messages.push(
            "a peer of the running server has a certificate that names no member (see \
             certificate-host in `oxkeeper status`): reissue it, or set \
             ssl.quorum.hostnameVerification=false on all members. To reject that peer, set the \
             option to true"
                .to_owned(),
        );
    }
    messages
}

/// Asks the running server about its incoming connections. No probe shows the certificate of an
/// unlisted observer, or that of a `client.keyStore`, but Oxkeeper 0.8.0 reports them.
fn has_unnamed_peer(config: &ServerConfig, tls: &LinkTls) -> bool {
    const HTTP_REQUEST: &[u8] =
        b"GET /api/health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

    let mut health = Vec::new();
    if let Ok(socket) = connect_locally(config.client_address()) {
        ask_in_plaintext(socket, b"hlth", &mut health);
    }

    // The client port may accept only TLS, with a CA that is not the quorum's. The AdminServer uses
    // the quorum's stores.
    if let (Some(admin), Some(ensemble)) = (&config.operator.admin, &config.ensemble)
        && let ip = admin.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into())
        && let Ok(socket) = connect_locally((ip, admin.port).into())
    {
        let (active, _proposed) = ensemble.dialable_configs();
        let own = active.members.get(&ensemble.my_id).and_then(|member| member.addresses.first());
        if let (true, Some(own)) = (admin.force_https, own) {
            handshake(socket, &own.election().host, tls, HTTP_REQUEST, &mut health);
        } else {
            ask_in_plaintext(socket, HTTP_REQUEST, &mut health);
        }
    }
    String::from_utf8_lossy(&health).contains("a certificate that names no member")
}

/// Connects to a port that this machine listens on.
fn connect_locally(mut to: SocketAddr) -> io::Result<TcpStream> {
    if to.ip().is_unspecified() {
        to.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let socket = TcpStream::connect_timeout(&to, TLS_PROBE_TIMEOUT)?;
    socket.set_read_timeout(Some(TLS_PROBE_TIMEOUT))?;
    Ok(socket)
}

/// Sends a request, and appends as much of the response as arrives.
fn ask_in_plaintext(mut socket: TcpStream, request: &[u8], response: &mut Vec<u8>) {
    let _ = socket.write_all(request).and_then(|()| socket.read_to_end(response));
}

/// Returns `None` if one of the member's addresses is accepted, because one is enough to connect.
fn mismatch(member: &Member, tls: &LinkTls) -> Option<HostnameMismatch> {
    let mut found = None;
    for address in &member.addresses {
        let to = address.election();
        let Ok(socket) = open_socket(&to) else { continue };
        match handshake(socket, &to.host, tls, b"", &mut Vec::new()) {
            Some(Names::Accepted) => return None,
            Some(Names::Rejected(mismatch)) => found = Some(mismatch),
            None => {}
        }
    }
    found
}

/// Returns `None` if the handshake fails for another reason. A
/// `request` that is not empty is sent after the handshake, and its response is appended.
fn handshake(
    mut socket: TcpStream,
    host: &str,
    tls: &LinkTls,
    request: &[u8],
    response: &mut Vec<u8>,
) -> Option<Names> {
    let mut session = tls.dial(host, socket.peer_addr().ok()?.ip());
    let deadline = Instant::now() + TLS_PROBE_TIMEOUT;

    let mut received = [0; 4096];
    let mut count = 0;
    let mut is_sent = false;
    loop {
        let mut unsent = Vec::new();
        let outcome = session.receive(&mut received[..count], response, &mut unsent);
        if matches!(outcome, Ok(Phase::Open)) && !request.is_empty() && !is_sent {
            session.send(request, &mut unsent).ok()?;
            is_sent = true;
        }
        // A failed write shows in the next read.
        let _ = socket.write_all(&unsent);
        match outcome {
            Ok(Phase::Open) if is_sent => {}
            Ok(Phase::Open | Phase::Ended) => return Some(Names::Accepted),
            Ok(_) => {}
            Err(SessionError::OtherHost { subject, .. }) => {
                return Some(Names::Rejected(HostnameMismatch { host: host.to_owned(), subject }));
            }
            Err(_) => return None,
        }

        socket.set_read_timeout(Some(deadline.checked_duration_since(Instant::now())?)).ok()?;
        count = socket.read(&mut received).ok().filter(|count| *count > 0)?;
    }
}
