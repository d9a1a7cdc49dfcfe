//! The certificate verifiers for rustls. They check that the peer's chain is trusted and that the
//! peer holds the private key. Hostname verification is in `session`.

use crate::key_selection::{CLIENT_AUTH, SERVER_AUTH};
use crate::schemes;
use crate::trust::{ChainValidator, ParsedCertificate};
use oxkeeper_x509 as x509;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved,
    ProtocolVersion, SignatureScheme,
};
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

thread_local! {
    /// The leaf certificate that this thread has accepted last. rustls usually verifies that peer's
    /// handshake signature next, and decoding the certificate again would cost 5 % of the
    /// handshake.
    static ACCEPTED: Cell<Option<ParsedCertificate>> = const { Cell::new(None) };
}

/// Verifies the certificates and handshake signatures of clients or of servers.
pub(crate) struct Verifier {
    pub trust: Arc<ChainValidator>,
    /// Whether clients must present a certificate.
    pub is_mandatory: bool,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").finish_non_exhaustive()
    }
}

fn verify_signature(
    version: ProtocolVersion,
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let known = ACCEPTED.take().filter(|known| known.fields.der() == &leaf[..]);
    let leaf = known.map(|known| known.x509).or_else(|| x509::Certificate::from_der(leaf));
    let key = leaf.and_then(|leaf| leaf.key()).ok_or(CertificateError::BadEncoding)?;

    let method = schemes::method(signed.scheme, key.kind(), version)
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;

    if key.verify(method, message, signed.signature()) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.anchors.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let accepted = self.trust.check(leaf, others, now.as_secs().cast_signed(), CLIENT_AUTH)?;
        ACCEPTED.set(Some(accepted));
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(ProtocolVersion::TLSv1_2, message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(ProtocolVersion::TLSv1_3, message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes::offered()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let accepted = self.trust.check(leaf, others, now.as_secs().cast_signed(), SERVER_AUTH)?;
        ACCEPTED.set(Some(accepted));
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(ProtocolVersion::TLSv1_2, message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(ProtocolVersion::TLSv1_3, message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes::offered()
    }
}
