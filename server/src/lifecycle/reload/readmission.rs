//! Admits an inherited connection under the new configuration: checks its port, its TLS session,
//! its identities and the connection limits.

use super::revalidation::Revalidator;
use super::tls_import::TlsImport;
use super::{handoff, ports};
use crate::lifecycle::listeners::{Listeners, address_of};
use oxkeeper_config::ServerConfig;
use oxkeeper_net::{Admission, Encrypted, Refusal};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::reload::Connection;
use std::net::{SocketAddr, TcpStream};

/// What an admitted connection needs besides its socket.
pub(super) struct Readmitted {
    /// Its slot in the connection limits.
    pub admission: Admission,
    /// Its TLS layer, if it has one.
    pub encrypted: Option<Box<Encrypted>>,
}

impl Readmitted {
    /// Ends the TLS session of a connection that must be closed after all.
    pub(super) fn send_close_notify(&mut self, mut socket: &TcpStream) {
        if let Some(encrypted) = &mut self.encrypted {
            encrypted.end(&mut socket);
        }
    }
}

pub(super) struct Readmission<'a> {
    listeners: &'a Listeners,
    /// The addresses of the plaintext port and the TLS port.
    plain_address: Option<SocketAddr>,
    secure_address: Option<SocketAddr>,
    has_port_unification: bool,
    revalidator: Revalidator<'a>,
    tls: TlsImport<'a>,
}

impl<'a> Readmission<'a> {
    pub(super) fn new(
        config: &ServerConfig,
        listeners: &'a Listeners,
        revalidator: Revalidator<'a>,
        tls: TlsImport<'a>,
    ) -> Self {
        Self {
            listeners,
            plain_address: address_of(listeners.plain.as_ref()),
            secure_address: address_of(listeners.secure.as_ref()),
            has_port_unification: config.security.client_port_unification,
            revalidator,
            tls,
        }
    }

    /// Admits a connection, or returns the reason to close it. A rejected TLS client has been sent
    /// `close_notify` if possible.
    pub(super) fn readmit(
        &mut self,
        mut socket: &TcpStream,
        connection: &mut Connection,
    ) -> Result<Readmitted, &'static str> {
        let Some(state) = handoff::take_tls_state(connection) else {
            let admission = self.admit(socket, connection, false)?;
            return Ok(Readmitted { admission, encrypted: None });
        };

        let mut imported = self.tls.import(state, connection).ok_or("its TLS state is corrupt")?;
        match imported.close_reason.map_or_else(|| self.admit(socket, connection, true), Err) {
            Ok(admission) => Ok(Readmitted { admission, encrypted: Some(imported.encrypted) }),
            Err(reason) => {
                imported.encrypted.end(&mut socket);
                Err(reason)
            }
        }
    }

    /// Makes the checks that apply with and without TLS.
    fn admit(
        &self,
        socket: &TcpStream,
        connection: &mut Connection,
        is_encrypted: bool,
    ) -> Result<Admission, &'static str> {
        let local =
            socket.local_addr().map_err(|_| "it was an internal connection of the server")?;
        let local = SocketAddr::new(local.ip().to_canonical(), local.port());
        let reaches = |bound: Option<SocketAddr>| bound.is_some_and(|at| ports::reaches(local, at));

        // The two ports may have exchanged their roles.
        connection.uses_secure_port = is_encrypted && reaches(self.secure_address);
        let limits = if connection.uses_secure_port {
            &self.listeners.secure_limits
        } else if reaches(self.plain_address) && (!is_encrypted || self.has_port_unification) {
            &self.listeners.limits
        } else if is_encrypted {
            return Err("its client port was removed, has moved, or no longer accepts TLS");
        } else {
            return Err("its client port was removed, has moved, or now requires TLS");
        };

        // The client may have a certificate, which gives it an identity or gets it refused.
        if is_encrypted && self.revalidator.newly_asks_for_certificate() {
            return Err("ssl.clientAuth now asks for a certificate");
        }
        if connection.session != SessionId::NONE
            && let Some(reason) =
                self.revalidator.close_reason(&connection.identities, connection.is_sasl_finished)
        {
            return Err(reason);
        }

        limits.admit(connection.peer.ip()).map_err(|refusal| match refusal {
            Refusal::PerAddress(_) => "its IP address exceeds maxClientCnxns",
            Refusal::Total(_) => "the total number of connections exceeds maxCnxns",
        })
    }
}
