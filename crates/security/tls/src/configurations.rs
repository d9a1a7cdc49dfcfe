//! Builds the rustls client and server configurations from options, keys and trusted certificates.

use crate::error::{Cause, OptionError};
use crate::groups;
use crate::options::{ClientAuth, Options};
use crate::trust::Validators;
use crate::verify::Verifier;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, ServerConfig};
use std::sync::Arc;

/// The rustls configurations of a context. A role that the context does not have is `None`.
pub(crate) struct Configurations {
    /// One server configuration for each list of curves in [`groups::server_preferences`].
    pub server: Option<Arc<[Arc<ServerConfig>]>>,
    pub client: Option<Arc<ClientConfig>>,
}

impl Configurations {
    /// `to_clients` is the key that we present as a server, and `to_servers` the key that we
    /// present as a client.
    pub(crate) fn new(
        options: &Options,
        to_clients: Option<CertifiedKey>,
        to_servers: Option<CertifiedKey>,
        validators: &Validators,
    ) -> Result<Self, OptionError> {
        let refused = |error: Error| options.error("*", Cause::Refused(error.to_string()));
        let is_mandatory = options.client_auth == ClientAuth::Need;
        let verifier = |trust| Arc::new(Verifier { trust, is_mandatory });
        let [of_servers, of_clients] = validators.clone().map(|trust| trust.map(verifier));

        let server = to_clients.map(|key| server(options, key, of_clients));
        let client = of_servers.map(|verifier| client(options, to_servers, verifier));
        Ok(Self {
            server: server.transpose().map_err(refused)?,
            client: client.transpose().map_err(refused)?,
        })
    }
}

fn provider(
    options: &Options,
    kx_groups: Vec<&'static dyn SupportedKxGroup>,
) -> Arc<CryptoProvider> {
    let cipher_suites = options.suites.clone();
    Arc::new(CryptoProvider { cipher_suites, kx_groups, ..aws_lc_rs::default_provider() })
}

fn server(
    options: &Options,
    key: CertifiedKey,
    verifier: Option<Arc<Verifier>>,
) -> Result<Arc<[Arc<ServerConfig>]>, Error> {
    let key = Arc::new(SingleCertAndKey::from(key));
    let verifier = if options.client_auth == ClientAuth::None { None } else { verifier };

    // Session tickets leave the state of a TLS session with the client, so that any number of
    // clients can resume after an outage. Each reload of a store or CRL calls this function and
    // thus creates new ticket keys. Older tickets then become invalid, so a client that is no
    // longer trusted cannot resume.
    let ticketer = aws_lc_rs::Ticketer::new()?;

    let config_for = |groups| {
        let builder = ServerConfig::builder_with_provider(provider(options, groups))
            .with_protocol_versions(&options.versions)?;
        let builder = match verifier.clone() {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            // Without a trust store, the metrics port asks for no certificate: none would be
            // trusted.
            None => builder.with_no_client_auth(),
        };

        let mut config = builder.with_cert_resolver(key.clone());
        config.ticketer = Arc::clone(&ticketer);
        // A client has one connection, and needs one ticket.
        config.send_tls13_tickets = 1;
        // `Session::into_records` takes the traffic keys from rustls after the handshake.
        config.enable_secret_extraction = true;
        Ok::<_, Error>(Arc::new(config))
    };
    groups::server_preferences().into_iter().map(config_for).collect()
}

fn client(
    options: &Options,
    key: Option<CertifiedKey>,
    verifier: Arc<Verifier>,
) -> Result<Arc<ClientConfig>, Error> {
    let builder = ClientConfig::builder_with_provider(provider(options, groups::all()))
        .with_protocol_versions(&options.versions)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };

    // A resumed session would not check the server's certificate again.
    config.resumption = Resumption::disabled();
    config.enable_secret_extraction = true;
    Ok(Arc::new(config))
}
