//! The TLS state machine of one connection, without I/O. It consumes received bytes, and produces
//! plaintext and bytes to send.

use crate::detect::{FirstBytes, first_bytes};
use crate::hostnames::{ExpectedHosts, Resolver};
use crate::lifetime::{Date, now};
use crate::records::{KeySchedule, Records};
use crate::trust::ChainValidator;
use crate::withdrawal::TrustWatch;
use oxkeeper_keystore::Certificate;
use oxkeeper_net::fields::put_bytes;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::ServerName;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic,
};
use rustls::{CertificateError, ClientConfig, CommonState, PeerIncompatible, ServerConfig};
use std::fmt;
use std::sync::Arc;

/// The limit on received bytes that rustls cannot consume yet: an incomplete record, and the
/// earlier fragments of the same handshake message.
const MAX_WAITING: usize = 96 * 1024;

/// The maximum number of ClientHello bytes that are kept for a [`CurveFallback`].
const MAX_HELLO: usize = 32 * 1024;

/// Which connections a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortMode {
    /// Only TLS.
    Tls,
    /// TLS and plain connections.
    Either,
}

/// The state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The first bytes do not tell yet whether this is TLS. Only on [`PortMode::Either`].
    Detecting,
    /// Certificates and keys are being exchanged.
    Handshake,
    /// Data can be sent.
    Open,
    /// The connection is plaintext. The received bytes have been appended to `plain` unchanged, and
    /// the session can be dropped.
    Plain,
    /// The peer has sent `close_notify`. Data can still be sent to it.
    Ended,
    /// The connection was refused.
    Failed,
}

/// Why a connection must be closed. Send `unsent` first: it may contain an alert for the peer.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SessionError {
    /// The peer sent plaintext, but this port requires TLS.
    NotTls,
    /// A protocol violation, a rejected certificate, or an alert from the peer.
    Protocol(rustls::Error),
    /// The peer's certificate is for other hosts.
    OtherHost {
        /// Who the certificate is for.
        subject: String,
        /// The hosts of which the certificate should have matched one.
        wanted: Vec<String>,
    },
    /// Only a wildcard in the peer's certificate matches a member, and nothing else shows that the
    /// peer is one.
    Wildcard {
        /// Who the certificate is for.
        subject: String,
    },
    /// A changed CRL or trust store rejects the certificate of the open session.
    Withdrawn,
    /// The peer's certificate is not valid today.
    Dates {
        /// Who the certificate is for.
        subject: String,
    },
    /// A handshake message has more fragments than any TLS library sends.
    TooLong,
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use rustls::Error::{InvalidCertificate, NoCertificatesPresented};
        match self {
            Self::NotTls => f.write_str("the peer sent plaintext, but this port requires TLS"),
            Self::Protocol(NoCertificatesPresented) => f.write_str(
                "the peer presented no certificate; configure a key store on the peer, or set \
                 clientAuth=want",
            ),
            Self::Protocol(InvalidCertificate(CertificateError::UnknownIssuer)) => {
                f.write_str("the peer's certificate is not signed by a CA in the trust store")
            }
            Self::Protocol(InvalidCertificate(CertificateError::Revoked)) => f.write_str(
                "a certificate in the peer's chain has been revoked; give the peer a new key and \
                 certificate",
            ),
            Self::Protocol(InvalidCertificate(CertificateError::ExpiredContext {
                not_after,
                ..
            })) => write!(
                f,
                "a certificate in the peer's chain expired on {}; renew it or check the clock",
                Date(not_after.as_secs().cast_signed())
            ),
            Self::Protocol(InvalidCertificate(CertificateError::NotValidYetContext {
                not_before,
                ..
            })) => write!(
                f,
                "a certificate in the peer's chain is not valid before {}; check the clocks",
                Date(not_before.as_secs().cast_signed())
            ),
            Self::Protocol(InvalidCertificate(CertificateError::Other(error))) => {
                write!(f, "{error}")
            }
            Self::Protocol(error) => write!(f, "{error}"),
            Self::OtherHost { subject, wanted } => {
                write!(
                    f,
                    "hostname verification failed: certificate {subject:?} matches none of the \
                     hosts {wanted:?}; add one to its subjectAltName"
                )
            }
            Self::Wildcard { subject } => write!(
                f,
                "hostname verification failed: certificate {subject:?} matches a member only by a \
                 wildcard that this server's certificate lacks, and the peer is not at that \
                 member's address; if it is a member, add its host to its subjectAltName"
            ),
            Self::Withdrawn => {
                f.write_str("the peer's certificate has been revoked or is no longer trusted")
            }
            Self::Dates { subject } => write!(
                f,
                "certificate {subject:?} is expired or not yet valid; renew it or check the clock"
            ),
            Self::TooLong => {
                f.write_str("the peer sent a TLS handshake message in too many fragments")
            }
        }
    }
}

/// The rustls connection of either side.
enum Machine {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

impl Machine {
    fn server(config: Arc<ServerConfig>) -> Self {
        let server = UnbufferedServerConnection::new(config);
        Self::Server(server.expect("a configuration without limits on sizes"))
    }

    fn common(&self) -> &CommonState {
        match self {
            Self::Server(server) => server,
            Self::Client(client) => client,
        }
    }
}

/// The data for processing a ClientHello again. The server first offers only its preferred curve.
/// If the client does not support it, the server starts over with the next list of curves.
struct CurveFallback {
    /// One configuration for each list of
    /// [`server_preferences`](crate::groups::server_preferences). The session starts with the
    /// first.
    configs: Arc<[Arc<ServerConfig>]>,
    /// A copy of the received bytes, because rustls modifies its input in place.
    received: Vec<u8>,
}

/// The state of a session after its handshake.
pub struct Established {
    /// Encrypts and decrypts from now on.
    pub records: Records,
    /// Received bytes of an incomplete record.
    pub incomplete: Vec<u8>,
}

/// One connection's TLS. The caller owns the socket and its time limits;
/// [`Context`](crate::Context) makes sessions.
///
/// Call [`receive`](Self::receive) with whatever the socket has, and send what it leaves in
/// `unsent`. A session that dials is started by a call without bytes.
pub struct Session {
    machine: Box<Machine>,
    phase: Phase,
    mode: PortMode,
    /// Received bytes that cannot be processed until more arrive.
    waiting: Vec<u8>,
    /// The hosts of which the peer's certificate must match one; `None` disables the comparison.
    hosts: Option<ExpectedHosts>,
    /// Set until a server has answered the client's first message.
    curve_fallback: Option<CurveFallback>,
    /// On a server, the validator of client certificates. `check_peer` asks it whether the validity
    /// period of a certificate matters.
    trust: Option<Arc<ChainValidator>>,
    /// `None` in a client, whose files are not polled.
    watch: Option<TrustWatch>,
}

impl Session {
    pub(crate) fn accept(
        configs: Arc<[Arc<ServerConfig>]>,
        trust: Option<Arc<ChainValidator>>,
        mode: PortMode,
    ) -> Self {
        Self {
            machine: Box::new(Machine::server(Arc::clone(&configs[0]))),
            curve_fallback: Some(CurveFallback { configs, received: Vec::new() }),
            trust,
            phase: Phase::Detecting,
            mode,
            waiting: Vec::new(),
            hosts: None,
            watch: None,
        }
    }

    pub(crate) fn dial(config: Arc<ClientConfig>, host: ServerName<'static>) -> Self {
        let client = UnbufferedClientConnection::new(config, host)
            .expect("a configuration without limits on sizes");
        Self {
            machine: Box::new(Machine::Client(client)),
            curve_fallback: None,
            trust: None,
            phase: Phase::Handshake,
            mode: PortMode::Tls,
            waiting: Vec::new(),
            hosts: None,
            watch: None,
        }
    }

    pub(crate) fn with_hosts(self, hosts: ExpectedHosts) -> Self {
        Self { hosts: Some(hosts), ..self }
    }

    pub(crate) fn with_watch(self, watch: TrustWatch) -> Self {
        Self { watch: Some(watch), ..self }
    }

    /// Lets a member with a wildcard certificate be recognised by its address. [`Self::receive`]
    /// then calls `resolver` during the handshake.
    #[must_use]
    pub fn with_resolver(mut self, resolver: Resolver) -> Self {
        if let Some(hosts) = &mut self.hosts {
            hosts.resolver = Some(resolver);
        }
        self
    }

    /// Checks the peer's certificate again if the CRLs or the trust store have changed. Sending and
    /// receiving do this too, so only a caller that wants to close an idle connection needs it.
    ///
    /// # Errors
    /// The connection must be closed.
    pub fn check_trust(&mut self) -> Result<(), SessionError> {
        let chain = self.machine.common().peer_certificates().unwrap_or_default();
        let is_kept = self.watch.as_mut().is_none_or(|watch| watch.keeps(chain));
        if is_kept { Ok(()) } else { Err(SessionError::Withdrawn) }
    }

    /// Returns the state of the session.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the peer's verified certificate, or `None` before the session is open.
    pub fn peer(&self) -> Option<Certificate> {
        if matches!(self.phase, Phase::Open | Phase::Ended) { self.presented() } else { None }
    }

    fn presented(&self) -> Option<Certificate> {
        let chain = self.machine.common().peer_certificates()?;
        chain.first().and_then(|leaf| Certificate::from_der(leaf).ok())
    }

    /// Processes bytes from the socket, and may overwrite them. Appends the decrypted data to
    /// `plain`, and the bytes to send to `unsent`. After an error, the session must be dropped.
    pub fn receive(
        &mut self,
        received: &mut [u8],
        plain: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<Phase, SessionError> {
        // This leaves the phase alone, since another thread may call `send` before the close.
        if self.phase == Phase::Open {
            self.check_trust()?;
        }

        let plain_before = plain.len();
        let unsent_before = unsent.len();

        let result = self.process_input(received, plain, unsent);
        if let Err(error) = &result {
            // Discard all data of a refused peer, even what came in the same packet as its
            // handshake.
            plain.truncate(plain_before);
            if !matches!(error, SessionError::Protocol(_)) {
                // The error comes from our own checks, so rustls has queued no alert. Its output
                // could complete the handshake for the peer, and must not be sent.
                unsent.truncate(unsent_before);
            }
            self.phase = Phase::Failed;
        }
        result
    }

    /// Ends the detection of TLS: a connection that is still undecided is treated as plain.
    pub fn end_detection(&mut self, plain: &mut Vec<u8>) -> Result<Phase, SessionError> {
        if self.phase == Phase::Detecting
            && let Err(error) = self.become_plain(plain)
        {
            self.phase = Phase::Failed;
            return Err(error);
        }
        Ok(self.phase)
    }

    /// Encrypts `data` and appends the records to `unsent`. Each call starts a new record, so pass
    /// data that belongs together in one call.
    ///
    /// # Panics
    /// If the session is not open.
    pub fn send(&mut self, data: &[u8], unsent: &mut Vec<u8>) -> Result<(), SessionError> {
        assert!(matches!(self.phase, Phase::Open | Phase::Ended), "a session that is open");
        self.check_trust()?;

        // A record holds up to 16 KiB of data, and adds at most 22 bytes in TLS 1.3 or 29 in TLS
        // 1.2. That overhead is rounded up to 32.
        let size = data.len() + (data.len() / 16_384 + 1) * 32;
        self.write(size, unsent, |traffic, buffer| traffic.encrypt(data, buffer))
    }

    /// Takes the traffic keys from rustls, so that [`Records`] encrypts the rest of the connection.
    /// Call this when the session is [`Phase::Open`]. The bytes in `unsent` must be sent before any
    /// new record.
    ///
    /// # Errors
    /// The session is not open.
    pub fn into_records(self) -> Result<Established, SessionError> {
        let mut peer_chain = Vec::new();
        for certificate in self.machine.common().peer_certificates().unwrap_or_default() {
            put_bytes(&mut peer_chain, certificate);
        }

        let (secrets, keys) = match *self.machine {
            Machine::Server(server) => server
                .dangerous_into_kernel_connection()
                .map(|(secrets, keys)| (secrets, KeySchedule::Server(keys))),
            Machine::Client(client) => client
                .dangerous_into_kernel_connection()
                .map(|(secrets, keys)| (secrets, KeySchedule::Client(keys))),
        }
        .map_err(SessionError::Protocol)?;
        let records =
            Records::new(secrets, keys, peer_chain.into()).map_err(SessionError::Protocol)?;
        Ok(Established { records, incomplete: self.waiting })
    }

    /// Returns the memory that buffers incomplete input, in bytes. The peer controls this amount.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting.capacity()
            + self.curve_fallback.as_ref().map_or(0, |it| it.received.capacity())
    }

    /// Tells the peer that nothing more will be sent.
    pub fn close(&mut self, unsent: &mut Vec<u8>) {
        if matches!(self.phase, Phase::Open | Phase::Ended) {
            // Writing fails after a protocol error. No `close_notify` is sent then.
            let _ = self.write(64, unsent, |traffic, buffer| traffic.queue_close_notify(buffer));
        }
    }

    fn process_input(
        &mut self,
        received: &mut [u8],
        plain: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<Phase, SessionError> {
        match self.phase {
            Phase::Plain => plain.extend_from_slice(received),
            Phase::Ended | Phase::Failed => {}
            Phase::Detecting => {
                self.waiting.extend_from_slice(received);
                match first_bytes(&self.waiting) {
                    FirstBytes::Unclear => {}
                    FirstBytes::Plain => self.become_plain(plain)?,
                    FirstBytes::Tls => {
                        self.phase = Phase::Handshake;
                        let mut received = std::mem::take(&mut self.waiting);
                        self.handshake(&mut received, plain, unsent)?;
                    }
                }
            }
            Phase::Handshake => self.handshake(received, plain, unsent)?,
            Phase::Open => self.decrypt(received, plain, unsent)?,
        }
        Ok(self.phase)
    }

    /// Continues the handshake, and retries with other curves if needed; see [`CurveFallback`].
    fn handshake(
        &mut self,
        received: &mut [u8],
        plain: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<(), SessionError> {
        let Some(mut fallback) = self.curve_fallback.take() else {
            return self.decrypt(received, plain, unsent);
        };

        fallback.received.reserve_exact(received.len());
        fallback.received.extend_from_slice(received);

        let before = unsent.len();
        let no_curve = Err(SessionError::Protocol(PeerIncompatible::NoKxGroupsInCommon.into()));
        let mut result = self.decrypt(received, plain, unsent);
        for config in &fallback.configs[1..] {
            if result != no_curve {
                break;
            }
            // Discard the alert of the failed attempt, and start over with other curves.
            unsent.truncate(before);
            *self.machine = Machine::server(Arc::clone(config));
            self.waiting = Vec::new();
            result = self.decrypt(&mut fallback.received.clone(), plain, unsent);
        }

        // If rustls has not answered yet, the ClientHello is incomplete and may still need a retry.
        let is_needed = unsent.len() == before && fallback.received.len() <= MAX_HELLO;
        self.curve_fallback = is_needed.then_some(fallback);
        result
    }

    fn become_plain(&mut self, plain: &mut Vec<u8>) -> Result<(), SessionError> {
        if self.mode == PortMode::Tls {
            return Err(SessionError::NotTls);
        }
        self.phase = Phase::Plain;
        plain.append(&mut std::mem::take(&mut self.waiting));
        Ok(())
    }

    fn decrypt(
        &mut self,
        received: &mut [u8],
        plain: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<(), SessionError> {
        // Usually no bytes are waiting, and `received` is processed in place without a copy.
        let mut waiting = std::mem::take(&mut self.waiting);
        let input = if waiting.is_empty() {
            received
        } else {
            waiting.extend_from_slice(received);
            &mut waiting[..]
        };

        let (used, has_ended) = match &mut *self.machine {
            Machine::Server(server) => advance(server, input, plain, unsent),
            Machine::Client(client) => advance(client, input, plain, unsent),
        }
        .map_err(SessionError::Protocol)?;

        let rest = &input[used..];
        if rest.len() > MAX_WAITING {
            return Err(SessionError::TooLong);
        }
        self.waiting = rest.to_vec();

        if self.phase == Phase::Handshake && !self.machine.common().is_handshaking() {
            self.check_peer()?;
            self.phase = Phase::Open;
        }
        if has_ended {
            self.phase = Phase::Ended;
        }
        Ok(())
    }

    /// Checks what rustls does not: host names, and the dates of a resumed session's certificate.
    fn check_peer(&mut self) -> Result<(), SessionError> {
        let Some(peer) = self.presented() else { return Ok(()) };
        if self.trust.as_ref().is_some_and(|trust| !trust.is_within_dates(&peer, now())) {
            return Err(SessionError::Dates { subject: peer.subject() });
        }

        self.check_trust()?;
        self.hosts.as_ref().map_or(Ok(()), |hosts| hosts.admit(&peer))
    }

    fn write(
        &mut self,
        size: usize,
        unsent: &mut Vec<u8>,
        write: impl FnMut(&mut dyn Traffic, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> Result<(), SessionError> {
        // rustls expects its unprocessed input with every call.
        match &mut *self.machine {
            Machine::Server(server) => {
                write_traffic(server, &mut self.waiting, size, unsent, write)
            }
            Machine::Client(client) => {
                write_traffic(client, &mut self.waiting, size, unsent, write)
            }
        }
        .map_err(SessionError::Protocol)
    }
}

/// Unifies the server and client connections of rustls, which have no common trait.
trait Connection {
    type Data;

    fn process<'c, 'i>(
        &'c mut self,
        received: &'i mut [u8],
    ) -> UnbufferedStatus<'c, 'i, Self::Data>;

    fn has_unsent(&self) -> bool;
}

impl Connection for UnbufferedServerConnection {
    type Data = ServerConnectionData;

    fn process<'c, 'i>(
        &'c mut self,
        received: &'i mut [u8],
    ) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }

    fn has_unsent(&self) -> bool {
        self.wants_write()
    }
}

impl Connection for UnbufferedClientConnection {
    type Data = ClientConnectionData;

    fn process<'c, 'i>(
        &'c mut self,
        received: &'i mut [u8],
    ) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(received)
    }

    fn has_unsent(&self) -> bool {
        self.wants_write()
    }
}

/// Hides the side's type parameter of `WriteTraffic`, so that one closure serves both sides.
trait Traffic {
    fn encrypt(&mut self, data: &[u8], buffer: &mut [u8]) -> Result<usize, EncryptError>;
    fn queue_close_notify(&mut self, buffer: &mut [u8]) -> Result<usize, EncryptError>;
}

impl<Data> Traffic for WriteTraffic<'_, Data> {
    fn encrypt(&mut self, data: &[u8], buffer: &mut [u8]) -> Result<usize, EncryptError> {
        WriteTraffic::encrypt(self, data, buffer)
    }

    fn queue_close_notify(&mut self, buffer: &mut [u8]) -> Result<usize, EncryptError> {
        WriteTraffic::queue_close_notify(self, buffer)
    }
}

/// Processes `input` until more is needed. Returns the number of bytes consumed, and whether the
/// peer has closed its side.
fn advance<C: Connection>(
    connection: &mut C,
    input: &mut [u8],
    plain: &mut Vec<u8>,
    unsent: &mut Vec<u8>,
) -> Result<(usize, bool), rustls::Error> {
    let mut used = 0;
    loop {
        let UnbufferedStatus { mut discard, state } = connection.process(&mut input[used..]);
        let mut is_blocked = false;
        match state {
            Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                while let Some(record) = traffic.next_record() {
                    let record = record?;
                    discard += record.discard;
                    plain.extend_from_slice(record.payload);
                }
            }
            Ok(ConnectionState::EncodeTlsData(mut data)) => {
                encode(unsent, |buffer| data.encode(buffer))
            }
            Ok(ConnectionState::TransmitTlsData(data)) => data.done(),
            Ok(ConnectionState::PeerClosed | ConnectionState::Closed) => {
                return Ok((input.len(), true));
            }
            Ok(ConnectionState::WriteTraffic(_) | ConnectionState::BlockedHandshake) => {
                is_blocked = true
            }
            Ok(_) => {
                return Err(rustls::Error::General("unexpected TLS early data".to_owned()));
            }
            Err(error) => {
                // Collect the alert that tells the peer the reason. rustls gets empty input for
                // this, because it must not process the faulty input again.
                while connection.has_unsent()
                    && let Ok(ConnectionState::EncodeTlsData(mut data)) =
                        connection.process(&mut []).state
                {
                    encode(unsent, |buffer| data.encode(buffer));
                }
                return Err(error);
            }
        }

        used += discard;
        if is_blocked {
            return Ok((used, false));
        }
    }
}

/// Appends a message to `unsent`. A first call with an empty buffer makes rustls report the size.
fn encode(unsent: &mut Vec<u8>, mut write: impl FnMut(&mut [u8]) -> Result<usize, EncodeError>) {
    if let Err(EncodeError::InsufficientSize(size)) = write(&mut []) {
        let start = unsent.len();
        unsent.resize(start + size.required_size, 0);
        let written = write(&mut unsent[start..]).expect("the size that was asked for");
        unsent.truncate(start + written);
    }
}

/// Calls `write` to append encrypted data to `unsent`. `size` is an estimate of the space needed;
/// if it is too small, `write` is called again with the size that rustls reports.
fn write_traffic<C: Connection>(
    connection: &mut C,
    waiting: &mut [u8],
    size: usize,
    unsent: &mut Vec<u8>,
    mut write: impl FnMut(&mut dyn Traffic, &mut [u8]) -> Result<usize, EncryptError>,
) -> Result<(), rustls::Error> {
    loop {
        match connection.process(waiting).state? {
            ConnectionState::WriteTraffic(mut traffic) => {
                let start = unsent.len();
                unsent.resize(start + size, 0);
                let written = match write(&mut traffic, &mut unsent[start..]) {
                    Err(EncryptError::InsufficientSize(size)) => {
                        unsent.resize(start + size.required_size, 0);
                        write(&mut traffic, &mut unsent[start..])
                    }
                    written => written,
                };
                unsent.truncate(start + written.as_ref().map_or(0, |written| *written));
                return written
                    .map(|_| ())
                    .map_err(|error| rustls::Error::General(error.to_string()));
            }
            // A pending answer to the peer's `KeyUpdate` must be sent before the data.
            ConnectionState::EncodeTlsData(mut data) => {
                encode(unsent, |buffer| data.encode(buffer))
            }
            ConnectionState::TransmitTlsData(data) => data.done(),
            _ => return Err(rustls::Error::HandshakeNotComplete),
        }
    }
}
