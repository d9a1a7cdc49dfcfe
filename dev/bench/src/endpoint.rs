//! Where clients connect: the address of a port, and how they speak TLS there.

use crate::server::ScratchDirectory;
use oxkeeper_net::Stream;
use oxkeeper_tls::{Context, Family, Options, Phase, Session, Side};
use std::fs;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A port of a server.
#[derive(Clone)]
pub struct Endpoint {
    pub address: SocketAddr,
    /// `None` for a plain port.
    pub tls: Option<Arc<Context>>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { address, tls: None }
    }
}

/// Reads the certificates of clients. Their host names are not checked, and a server's certificate
/// that is among the trusted ones needs no signature of an authority: the generator must be cheaper
/// than any server.
///
/// # Errors
/// What is wrong with which file.
pub fn client_context(trusted: &Path, key: Option<&Path>) -> io::Result<Arc<Context>> {
    let lookup = |name: &str| match name {
        "ssl.trustStore.location" => Some(trusted.display().to_string()),
        "ssl.keyStore.location" => key.map(|key| key.display().to_string()),
        "ssl.hostnameVerification" => Some("false".to_string()),
        _ => None,
    };
    let context = Options::read(Family::Client, &lookup)
        .and_then(|options| Context::open(options, Side::Client));
    context
        .map(Arc::new)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error.to_string()))
}

/// Certificates of servers and clients that are started here, with keys on P-256. Written to a
/// directory, since Java takes files only.
pub struct Certificates {
    directory: ScratchDirectory,
}

const SERVER: &str = include_str!("../../../crates/security/keystore/tests/stores/server.pem");
const SERVER_CERTIFICATE: &str =
    include_str!("../../../crates/security/keystore/tests/stores/server.crt");
const CLIENT: &str = include_str!("../../../crates/security/keystore/tests/stores/client.pem");
const CA: &str = include_str!("../../../crates/security/keystore/tests/stores/ca.pem");

impl Certificates {
    /// # Errors
    /// The files cannot be written.
    pub fn write(parent: &Path) -> io::Result<Self> {
        let directory = ScratchDirectory::new(parent)?;
        for (name, text) in [
            ("server.pem", SERVER),
            ("server-certificate.pem", SERVER_CERTIFICATE),
            ("client.pem", CLIENT),
            ("authority.pem", CA),
        ] {
            fs::write(directory.path().join(name), text)?;
        }
        Ok(Self { directory })
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Lines of zoo.cfg for mutual TLS between servers, and with clients on the ordinary port.
    pub fn ensemble_settings(&self) -> String {
        let stores = ["ssl", "ssl.quorum"].map(|prefix| {
            format!(
                "{prefix}.keyStore.location={}\n{prefix}.trustStore.location={}\n",
                self.file("server.pem").display(),
                self.file("authority.pem").display()
            )
        });
        // ZooKeeper registers the provider by itself only for a `secureClientPort`.
        format!(
            "sslQuorum=true\nclient.portUnification=true\n\
             authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n{}",
            stores.concat()
        )
    }

    /// # Errors
    /// The files have been changed.
    pub fn client_context(&self) -> io::Result<Arc<Context>> {
        client_context(&self.file("server-certificate.pem"), Some(&self.file("client.pem")))
    }
}

/// The TLS handshake of a client.
pub struct Handshake {
    session: Session,
    /// What the server has sent behind its part.
    plain: Vec<u8>,
}

impl Handshake {
    /// Begins, and appends the first message to `out`.
    ///
    /// # Errors
    /// The library cannot make the message.
    pub fn begin(context: &Context, out: &mut Vec<u8>) -> io::Result<Self> {
        let mut handshake = Self { session: context.dial(&["localhost"]), plain: Vec::new() };
        handshake.receive(&mut [], out)?;
        Ok(handshake)
    }

    /// Reads what the socket has and appends the answers to `out`. Returns whether the handshake is
    /// complete.
    ///
    /// # Errors
    /// The server refuses the client, or has closed the connection.
    pub fn advance(
        &mut self,
        stream: &mut Stream,
        buffer: &mut [u8],
        out: &mut Vec<u8>,
    ) -> io::Result<bool> {
        while self.session.phase() != Phase::Open {
            match stream.read(buffer) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.receive(&mut buffer[..count], out)?,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn receive(&mut self, received: &mut [u8], out: &mut Vec<u8>) -> io::Result<()> {
        self.session.receive(received, &mut self.plain, out).map(drop).map_err(io::Error::other)
    }

    /// Encrypts the stream from now on. The server must have been sent all of `out`.
    ///
    /// # Errors
    /// The handshake is not complete.
    pub fn encrypt(self, stream: Stream) -> io::Result<Stream> {
        let established = self.session.into_records().map_err(io::Error::other)?;
        Ok(stream.into_encrypted(Box::new(established.records), self.plain, established.incomplete))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tls::PortMode;
    use std::mem::take;

    #[test]
    fn benchmark_certificates_complete_a_mutual_tls_handshake() {
        let certificates = Certificates::write(&std::env::temp_dir()).expect("a directory");
        let settings = certificates.ensemble_settings();
        let lookup = |name: &str| {
            settings
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
                .map(str::to_string)
        };
        let server =
            Context::open(Options::read(Family::Client, &lookup).expect("options"), Side::Server)
                .expect("stores");
        let (mut accepted, mut plain) = (server.accept(PortMode::Tls, &[]), Vec::new());
        let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
        let mut dialled =
            Handshake::begin(&certificates.client_context().expect("stores"), &mut to_server)
                .expect("a first message");
        while !to_server.is_empty() {
            accepted
                .receive(&mut take(&mut to_server), &mut plain, &mut to_client)
                .expect("the client is accepted");
            dialled
                .receive(&mut take(&mut to_client), &mut to_server)
                .expect("the server is accepted");
        }
        assert_eq!((accepted.phase(), dialled.session.phase()), (Phase::Open, Phase::Open));
        assert_eq!(accepted.peer().expect("a certificate").subject(), "CN=client,O=Acme,C=DE");
    }
}
