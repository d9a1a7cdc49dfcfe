//! Finds the running members whose certificates do not name their hosts, before this server begins
//! to reject them.

use super::probe::open_socket;
use super::security::LinkTls;
use crate::timers::TLS_PROBE_TIMEOUT;
use oxkeeper_config::ServerConfig;
use oxkeeper_monitor::health::{HOSTNAME_REMEDY, hostname_mismatch_text};
use oxkeeper_server_runtime::tls::{HostnameMismatch, Phase, SessionError};
use oxkeeper_zab::Member;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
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

    mismatches
        .iter()
        .map(|it| format!("{}: {HOSTNAME_REMEDY}", hostname_mismatch_text(it)))
        .collect()
}

/// Returns `None` if one of the member's addresses is accepted, because one is enough to connect.
fn mismatch(member: &Member, tls: &LinkTls) -> Option<HostnameMismatch> {
    let mut found = None;
    for address in &member.addresses {
        let to = address.election();
        let Ok(socket) = open_socket(&to) else { continue };
        match handshake(socket, &to.host, tls) {
            Some(Names::Accepted) => return None,
            Some(Names::Rejected(mismatch)) => found = Some(mismatch),
            None => {}
        }
    }
    found
}

/// Returns `None` if the handshake fails for another reason.
fn handshake(mut socket: TcpStream, host: &str, tls: &LinkTls) -> Option<Names> {
    let mut session = tls.dial(host, socket.peer_addr().ok()?.ip());
    let deadline = Instant::now() + TLS_PROBE_TIMEOUT;

    let mut received = [0; 4096];
    let mut count = 0;
    loop {
        let mut unsent = Vec::new();
        let outcome = session.receive(&mut received[..count], &mut Vec::new(), &mut unsent);
        // A failed write shows in the next read.
        let _ = socket.write_all(&unsent);
        match outcome {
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
