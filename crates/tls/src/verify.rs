//! Whether the other side's certificate is trusted. Host names and dates are checked by the
//! session.

use crate::algorithms;
use crate::own::{OF_CLIENT, OF_SERVER, Purpose};
use oxkeeper_keystore::{Certificate, Usage};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use std::fmt;
use std::sync::Arc;
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};

/// The certificates of a trust store.
#[derive(Clone, Debug)]
pub(crate) struct Trusted {
    /// The authorities among them. The library takes every root for an issuer, whatever its
    /// extensions say.
    pub roots: Arc<RootCertStore>,
    /// The subjects of all of them, by which clients choose the certificate to show.
    pub subjects: Vec<DistinguishedName>,
    /// Java trusts what is in the store without looking further: self-signed certificates, and
    /// those of unknown authorities.
    pub certificates: Arc<[Certificate]>,
}

impl Trusted {
    pub fn new(certificates: &[Certificate]) -> Result<Self, Error> {
        let (mut all, mut roots) = (RootCertStore::empty(), RootCertStore::empty());
        for certificate in certificates {
            all.add(certificate.der().into())?;
            if certificate.is_authority() {
                roots.add(certificate.der().into())?;
            }
        }
        Ok(Self {
            roots: Arc::new(roots),
            subjects: all.subjects(),
            certificates: certificates.into(),
        })
    }

    /// Whether the issuer of a certificate is in the store and is no authority.
    fn has_as_mere_peer(&self, issued: &CertificateDer<'_>) -> bool {
        let issued =
            Certificate::from_der(issued).ok().filter(|issued| !issued.is_issued_by(issued));
        issued.is_some_and(|issued| {
            self.certificates
                .iter()
                .any(|trusted| issued.is_issued_by(trusted) && !trusted.is_authority())
        })
    }

    fn has(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.iter().any(|trusted| trusted.der() == &**certificate)
    }
}

/// Reasons to refuse a certificate for which rustls has no error.
#[derive(Debug)]
enum Refusal {
    /// `extendedKeyUsage` has other purposes; the text is the missing one.
    Purpose(&'static str),
    /// `keyUsage` without `digitalSignature`.
    NoSignatures,
    /// An authority's certificate as a client's or server's own.
    Authority,
    /// An issuer that is no authority.
    NoAuthority,
    /// Whatever else the library finds.
    Other(webpki::Error),
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Purpose(missing) => {
                write!(
                    f,
                    "the peer's certificate is for another purpose; issue it again with \
                     extendedKeyUsage={missing}, or without this extension"
                )
            }
            Self::NoSignatures => f.write_str(
                "the key of the peer's certificate may not sign, which TLS needs; issue it again \
                 with keyUsage=digitalSignature",
            ),
            Self::Authority => f.write_str(
                "the peer shows the certificate of an authority; issue one with \
                 basicConstraints=CA:FALSE",
            ),
            Self::NoAuthority => f.write_str(
                "the peer's certificate has an issuer that may not sign certificates; it needs \
                 basicConstraints=CA:TRUE, and keyCertSign if it has the extension keyUsage",
            ),
            Self::Other(error) => write!(
                f,
                "the peer's certificate breaks a rule of X.509 ({error:?}); issue it again"
            ),
        }
    }
}

impl std::error::Error for Refusal {}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

/// The library's error as TLS knows it, so that the peer gets the right alert.
fn refused(error: webpki::Error) -> Error {
    match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer.into(),
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }.into()
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature.into(),
        webpki::Error::BadDer | webpki::Error::BadDerTime | webpki::Error::TrailingData(_) => {
            CertificateError::BadEncoding.into()
        }
        webpki::Error::UnsupportedSignatureAlgorithmContext(of) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: of.signature_algorithm_id,
                supported_algorithms: of.supported_algorithms,
            }
            .into()
        }
        webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(of) => {
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id: of.signature_algorithm_id,
                public_key_algorithm_id: of.public_key_algorithm_id,
            }
            .into()
        }
        webpki::Error::CaUsedAsEndEntity => Refusal::Authority.into(),
        webpki::Error::EndEntityUsedAsCa => Refusal::NoAuthority.into(),
        other => Refusal::Other(other).into(),
    }
}

/// Java asks for a purpose only in a peer's own certificate, where the library would ask in those
/// of its issuers, too.
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

fn usage_of(certificate: &CertificateDer<'_>) -> Result<Usage, webpki::Error> {
    Certificate::from_der(certificate)
        .map(|certificate| certificate.usage())
        .map_err(|_| webpki::Error::BadDer)
}

fn issuers_may_sign(path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
    path.intermediate_certificates().try_for_each(|issuer| {
        let may_sign = usage_of(&issuer.der())?.certificates;
        if may_sign { Ok(()) } else { Err(webpki::Error::EndEntityUsedAsCa) }
    })
}

impl Trusted {
    /// Checks a peer's chain as Java's trust manager does. `purpose` is what `extendedKeyUsage`
    /// must have where it is there.
    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        (purpose, suits): Purpose,
    ) -> Result<(), Error> {
        if self.has(leaf) {
            return Ok(());
        }
        let algorithms = algorithms::supported().all;
        let parsed = EndEntityCert::try_from(leaf).map_err(refused)?;
        match parsed.verify_for_usage(
            algorithms,
            &self.roots.roots,
            others,
            now,
            AnyPurpose,
            None,
            Some(&issuers_may_sign),
        ) {
            Err(webpki::Error::UnknownIssuer) if self.has_as_mere_peer(leaf) => {
                return Err(Refusal::NoAuthority.into());
            }
            verified => verified.map_err(refused)?,
        };
        let usage = usage_of(leaf).map_err(refused)?;
        if !suits(usage) {
            return Err(Refusal::Purpose(purpose).into());
        }
        if usage.signatures { Ok(()) } else { Err(Refusal::NoSignatures.into()) }
    }
}

/// Checks clients.
#[derive(Debug)]
pub(crate) struct Clients {
    pub trusted: Trusted,
    pub is_mandatory: bool,
}

impl ClientCertVerifier for Clients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trusted.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trusted.check(leaf, others, now, OF_CLIENT)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &algorithms::supported())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &algorithms::supported())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms::supported().supported_schemes()
    }
}

/// Checks servers.
#[derive(Debug)]
pub(crate) struct Servers {
    pub trusted: Trusted,
}

impl ServerCertVerifier for Servers {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trusted.check(leaf, others, now, OF_SERVER)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signature, &algorithms::supported())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signature, &algorithms::supported())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms::supported().supported_schemes()
    }
}
