//! Generates certificates and CRLs for tests, and writes them to temporary files.

use oxkeeper_tls::{Context, Family, OptionError, Options, PortMode, Side};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use rustls::crypto::{SupportedKxGroup, aws_lc_rs};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, SupportedProtocolVersion};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// From 2020 to 2100, in seconds since 1970.
pub(crate) const LONG_VALIDITY: Range<i64> = 1_577_836_800..4_102_444_800;

/// A certificate for `localhost`, and its key.
pub(crate) struct TestCertificate {
    fields: CertificateParams,
    key: KeyPair,
    certificate: rcgen::Certificate,
}

impl TestCertificate {
    pub(crate) fn new(
        name: &str,
        issuer: Option<&Self>,
        is_ca: bool,
        validity: Range<i64>,
    ) -> Self {
        static SERIAL: AtomicU64 = AtomicU64::new(1);
        let time = |seconds| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds as u64);
        let mut fields = CertificateParams::new(["localhost".to_owned()]).unwrap();
        fields.distinguished_name.push(DnType::CommonName, name);
        fields.serial_number = Some(SERIAL.fetch_add(1, Ordering::Relaxed).into());
        (fields.not_before, fields.not_after) = (time(validity.start), time(validity.end));
        if is_ca {
            fields.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let key = KeyPair::generate().unwrap();
        let certificate = match issuer {
            Some(issuer) => fields.signed_by(&key, &issuer.as_issuer()),
            None => fields.self_signed(&key),
        };
        Self { certificate: certificate.unwrap(), fields, key }
    }

    pub(crate) fn ca(name: &str, issuer: Option<&Self>) -> Self {
        Self::new(name, issuer, true, LONG_VALIDITY)
    }

    pub(crate) fn issue(&self, name: &str) -> Self {
        Self::new(name, Some(self), false, LONG_VALIDITY)
    }

    /// Issues a certificate whose fields differ from the defaults.
    pub(crate) fn issue_with(
        &self,
        name: &str,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let mut issued = self.issue(name);
        change(&mut issued.fields);
        issued.certificate = issued.fields.signed_by(&issued.key, &self.as_issuer()).unwrap();
        issued
    }

    fn as_issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_params(&self.fields, &self.key)
    }

    pub(crate) fn pem(&self) -> String {
        self.certificate.pem()
    }

    pub(crate) fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// The key and the certificate.
    pub(crate) fn store(&self) -> String {
        self.key_pem() + &self.pem()
    }

    /// A list of 2020 whose next update is due in the given year.
    pub(crate) fn crl(&self, revoked: &[&Self], due: i32) -> rcgen::CertificateRevocationList {
        let entry = |one: &&Self| RevokedCertParams {
            serial_number: one.fields.serial_number.clone().unwrap(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let fields = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(due, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        fields.signed_by(&self.as_issuer()).unwrap()
    }

    pub(crate) fn revoke(&self, revoked: &[&Self]) -> String {
        self.crl(revoked, 2100).pem().unwrap()
    }

    /// A client of rustls that presents this certificate, signs with the key of `holder`, and
    /// resumes its sessions.
    pub(crate) fn client(
        &self,
        holder: &Self,
        root: &Self,
        version: &'static SupportedProtocolVersion,
        groups: Option<Vec<&'static dyn SupportedKxGroup>>,
    ) -> Arc<ClientConfig> {
        let mut provider = aws_lc_rs::default_provider();
        provider.kx_groups = groups.unwrap_or_else(|| vec![aws_lc_rs::kx_group::X25519]);
        let mut roots = rustls::RootCertStore::empty();
        roots.add(root.certificate.der().clone()).unwrap();
        let key = PrivatePkcs8KeyDer::from(holder.key.serialize_der()).into();
        let key = provider.key_provider.load_private_key(key).unwrap();
        let key = CertifiedKey::new(vec![self.certificate.der().clone()], key);
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots)
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        Arc::new(config)
    }
}

/// Lets a client of rustls make a handshake, whose bytes arrive in small pieces.
pub(crate) fn connect(
    server: &Context,
    config: &Arc<ClientConfig>,
) -> Result<ClientConnection, String> {
    let mut client =
        ClientConnection::new(config.clone(), "localhost".try_into().unwrap()).unwrap();
    let mut accepted = server.accept(PortMode::Tls, &[]);
    while client.wants_write() {
        let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
        while client.wants_write() {
            client.write_tls(&mut to_server).unwrap();
        }
        for piece in to_server.chunks_mut(50) {
            let result = accepted.receive(piece, &mut Vec::new(), &mut to_client);
            result.map_err(|error| error.to_string())?;
        }
        let mut rest = &to_client[..];
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets().unwrap();
        }
    }
    assert!(accepted.peer().is_some());
    Ok(client)
}

/// A directory with the key store `key`, the trust store `trust`, and further files.
pub(crate) struct Files(tempfile::TempDir);

impl Files {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Puts a new file in place of the old one.
    pub(crate) fn write(&self, name: &str, content: &(impl AsRef<[u8]> + ?Sized)) {
        std::fs::write(self.path("next"), content).unwrap();
        std::fs::rename(self.path("next"), self.path(name)).unwrap();
    }

    /// `more` has options and the names of their files.
    pub(crate) fn options(&self, more: &[(&str, &str)]) -> Result<Options, OptionError> {
        let defaults = [("ssl.keyStore.location", "key"), ("ssl.trustStore.location", "trust")];
        Options::read(Family::Client, &|name| {
            let (_, file) = more.iter().chain(&defaults).find(|(option, _)| *option == name)?;
            Some(self.path(file).display().to_string())
        })
    }

    pub(crate) fn open(&self, side: Side, more: &[(&str, &str)]) -> Context {
        Context::open(self.options(more).unwrap(), side).unwrap_or_else(|error| panic!("{error}"))
    }
}
