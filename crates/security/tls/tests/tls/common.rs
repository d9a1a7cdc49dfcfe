//! Options and contexts over the stores of the crate `keystore`.

#![allow(dead_code, reason = "each test takes what it needs")]

pub(crate) mod issued;

use base64::Engine;
use oxkeeper_tls::{
    Context, Family, OptionError, Options, Phase, PortMode, Session, SessionError, Side,
};
use std::sync::Arc;

pub(crate) const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../keystore/tests/stores/");

/// What has arrived where.
#[derive(Default)]
pub(crate) struct Received {
    pub at_server: Vec<u8>,
    pub at_client: Vec<u8>,
}

/// Carries bytes both ways until nobody has any, in pieces of the given size.
pub(crate) fn exchange(
    server: &mut Session,
    client: &mut Session,
    piece: usize,
) -> Result<Received, SessionError> {
    let mut arrived = Received::default();
    let (mut to_server, mut to_client) = (Vec::new(), Vec::new());
    client.receive(&mut [], &mut arrived.at_client, &mut to_server)?;
    while !to_server.is_empty() || !to_client.is_empty() {
        for piece in std::mem::take(&mut to_server).chunks_mut(piece) {
            server.receive(piece, &mut arrived.at_server, &mut to_client)?;
        }
        for piece in std::mem::take(&mut to_client).chunks_mut(piece) {
            client.receive(piece, &mut arrived.at_client, &mut to_server)?;
        }
    }
    Ok(arrived)
}

/// Makes a whole handshake, and returns why one side has refused it.
pub(crate) fn handshake(server: &Context, client: &Context) -> Result<(), String> {
    let (mut accepted, mut dialled) =
        (server.accept(PortMode::Tls, &["localhost"]), client.dial(&["localhost"]));
    exchange(&mut accepted, &mut dialled, 4096).map_err(|error| error.to_string())?;
    assert_eq!((accepted.phase(), dialled.phase()), (Phase::Open, Phase::Open));
    Ok(())
}

/// Options whose stores are named without their directory.
pub(crate) fn stores(values: &[(&str, &str)]) -> Vec<(String, String)> {
    let full = |(name, value): &(&str, &str)| {
        let is_store = name.ends_with(".location") && !value.is_empty() && !value.starts_with('/');
        (
            (*name).to_owned(),
            if is_store { format!("{STORES}{value}") } else { (*value).to_owned() },
        )
    };
    values.iter().map(full).collect()
}

/// The last value of an option counts.
pub(crate) fn options(family: Family, values: &[(String, String)]) -> Result<Options, OptionError> {
    let lookup = |name: &str| {
        values.iter().rev().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    };
    Options::read(family, &lookup)
}

pub(crate) fn context(family: Family, side: Side, values: &[(&str, &str)]) -> Context {
    let options = options(family, &stores(values)).unwrap_or_else(|error| panic!("{error}"));
    Context::open(options, side).unwrap_or_else(|error| panic!("{error}"))
}

/// A temporary file, removed when dropped.
pub(crate) struct PemFile(tempfile::NamedTempFile);

impl PemFile {
    pub(crate) fn new(text: &str) -> Self {
        let file = tempfile::Builder::new().suffix(".pem").tempfile().unwrap();
        std::fs::write(&file, text).unwrap();
        Self(file)
    }

    pub(crate) fn path(&self) -> &str {
        self.0.path().to_str().unwrap()
    }
}

/// A PEM file with the own certificates of a key store.
pub(crate) fn as_trust_store(store: &str, password: &str) -> PemFile {
    let contents = oxkeeper_keystore::read(
        &std::fs::read(format!("{STORES}{store}")).unwrap(),
        password,
        None,
    )
    .unwrap();
    PemFile::new(&contents.keys.iter().map(|key| as_pem(key.chain[0].der())).collect::<String>())
}

/// A copy of a PEM file with a key and one certificate, which is changed.
pub(crate) fn with_first_certificate(store: &str, change: impl FnOnce(&mut Vec<u8>)) -> PemFile {
    let text = std::fs::read_to_string(format!("{STORES}{store}")).unwrap();
    let mut certificate =
        oxkeeper_keystore::read(text.as_bytes(), "", None).unwrap().trusted[0].der().to_vec();
    change(&mut certificate);
    let key = text.split_once("-----BEGIN CERTIFICATE").unwrap().0;
    PemFile::new(&format!("{key}{}", as_pem(&certificate)))
}

fn as_pem(certificate: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(certificate);
    format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
}

/// A client that takes up its sessions again.
pub(crate) fn resuming_client() -> Arc<rustls::ClientConfig> {
    let key =
        oxkeeper_keystore::read(&std::fs::read(format!("{STORES}client.pem")).unwrap(), "", None)
            .unwrap()
            .keys
            .remove(0);
    let ca = oxkeeper_keystore::read(&std::fs::read(format!("{STORES}ca.pem")).unwrap(), "", None)
        .unwrap()
        .trusted
        .remove(0);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(ca.der().to_vec().into()).unwrap();
    let chain = key.chain.iter().map(|certificate| certificate.der().to_vec().into()).collect();
    let secret = rustls::pki_types::PrivatePkcs8KeyDer::from(key.key.pkcs8().to_vec()).into();
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.kx_groups = vec![rustls::crypto::aws_lc_rs::kx_group::X25519];
    let builder = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap();
    Arc::new(builder.with_root_certificates(roots).with_client_auth_cert(chain, secret).unwrap())
}
