//! Parses and validates the options `ssl.*` and `ssl.quorum.*`.

use crate::context::Side;
use crate::error::{Cause, OptionError};
use crate::role::Role;
use crate::suites;
use oxkeeper_keystore::StoreType;
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::fmt;
use std::path::PathBuf;

/// The default of `handshakeDetectionTimeoutMillis`, as in ZooKeeper.
const DEFAULT_DETECTION_TIMEOUT_MS: u64 = 5000;

/// A group of TLS options with a common prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// `ssl.*`: the client port, and clients themselves.
    Client,
    /// `ssl.quorum.*`: links between servers, and the AdminServer.
    Quorum,
    /// `metricsProvider.ssl.*`: the port for metrics, since 3.10.
    Metrics,
}

impl Family {
    /// What the names of the options begin with.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Client => "ssl.",
            Self::Quorum => "ssl.quorum.",
            Self::Metrics => "metricsProvider.ssl.",
        }
    }
}

/// Whether a client must show a certificate (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not request a certificate.
    None,
    /// A certificate is optional. If the client presents one, it must be trusted.
    Want,
    /// The client must present a trusted certificate.
    Need,
}

/// A password, which the `Debug` output hides.
#[derive(Clone, Default)]
pub(crate) struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// A store's file and how to open it.
#[derive(Clone, Debug)]
pub(crate) struct StoreFile {
    /// The option that names the file.
    pub option: String,
    pub path: PathBuf,
    pub kind: Option<StoreType>,
    pub password: Secret,
    /// A file that contains the password. It takes precedence over `password`.
    pub password_file: Option<PathBuf>,
    /// The file of the private key, if `path` has only the certificates.
    pub key_file: Option<PathBuf>,
}

/// Values of one family of options, checked as far as that is possible without their files.
#[derive(Clone, Debug)]
pub struct Options {
    pub(crate) family: Family,
    key_store: Option<StoreFile>,
    /// Replaces `key_store` for outgoing connections.
    client_key_store: Option<StoreFile>,
    trust_store: Option<StoreFile>,
    /// Replaces `trust_store` for incoming connections.
    server_trust_store: Option<StoreFile>,
    pub(crate) revocation_lists: Option<PathBuf>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    pub(crate) suites: Vec<SupportedCipherSuite>,
    pub(crate) client_auth: ClientAuth,
    /// False for a member that accepts TLS, but opens its own connections in plaintext.
    pub(crate) has_outgoing_tls: bool,
    verifies_server_hostname: bool,
    verifies_client_hostname: bool,
    detection_timeout_ms: u64,
    remarks: Vec<String>,
}

/// Reads options under one prefix.
struct RawOptions<'a> {
    prefix: &'static str,
    lookup: &'a dyn Fn(&str) -> Option<String>,
}

impl RawOptions<'_> {
    /// An empty value counts as none.
    fn get(&self, name: &str) -> Option<String> {
        (self.lookup)(&format!("{}{name}", self.prefix)).filter(|value| !value.is_empty())
    }

    /// Rejects values other than `true` and `false`. Java reads them as false, so "yes" would
    /// silently disable a security setting.
    fn is_true(&self, name: &str, default: bool) -> Result<bool, OptionError> {
        match self.get(name).map(|value| value.trim().to_ascii_lowercase()).as_deref() {
            None => Ok(default),
            Some("true") => Ok(true),
            Some("false") => Ok(false),
            Some(_) => Err(self.error(name, Cause::Value("true or false"))),
        }
    }

    fn error(&self, name: &str, cause: Cause) -> OptionError {
        OptionError { option: format!("{}{name}", self.prefix), file: None, cause }
    }

    fn store(&self, name: &str) -> Result<Option<StoreFile>, OptionError> {
        let Some(path) = self.get(&format!("{name}.location")) else { return Ok(None) };
        let kind_option = format!("{name}.type");
        let kind = self.get(&kind_option).map(|kind| kind.parse::<StoreType>()).transpose();
        let kind =
            kind.map_err(|_| self.error(&kind_option, Cause::Value("JKS, PKCS12 or PEM")))?;

        Ok(Some(StoreFile {
            option: format!("{}{name}.location", self.prefix),
            kind: kind.or_else(|| StoreType::of_file_name(&path)),
            path: path.into(),
            password: Secret(self.get(&format!("{name}.password")).unwrap_or_default()),
            password_file: self.get(&format!("{name}.passwordPath")).map(PathBuf::from),
            key_file: self.get(&format!("{name}.keyLocation")).map(PathBuf::from),
        }))
    }

    fn list(&self, name: &str) -> Option<Vec<String>> {
        self.get(name).map(|list| {
            list.split(',')
                .map(|word| word.trim().to_owned())
                .filter(|word| !word.is_empty())
                .collect()
        })
    }

    fn versions(
        &self,
        family: Family,
        remarks: &mut Vec<String>,
    ) -> Result<Vec<&'static SupportedProtocolVersion>, OptionError> {
        const BOTH: [&SupportedProtocolVersion; 2] =
            [&rustls::version::TLS13, &rustls::version::TLS12];

        let (name, words) = match (self.list("enabledProtocols"), self.get("protocol")) {
            (Some(words), _) => ("enabledProtocols", words),
            // On the client port, Java enables only the named protocol. Between servers, `TLSv1.3`
            // also enables TLS 1.2, so there only `TLSv1.2` restricts the versions.
            (None, Some(word)) if family == Family::Client || word == "TLSv1.2" => {
                ("protocol", vec![word])
            }
            _ => return Ok(BOTH.to_vec()),
        };

        let mut versions: Vec<&'static SupportedProtocolVersion> = Vec::new();
        for word in words {
            match word.as_str() {
                "TLS" => versions.extend(BOTH),
                "TLSv1.3" => versions.push(&rustls::version::TLS13),
                "TLSv1.2" => versions.push(&rustls::version::TLS12),
                _ => remarks
                    .push(format!("{}{name}: ignoring unsupported protocol {word}", self.prefix)),
            }
        }

        if versions.is_empty() {
            Err(self.error(name, Cause::Value("TLSv1.3 or TLSv1.2")))
        } else {
            Ok(versions)
        }
    }

    fn suites(
        &self,
        versions: &[&SupportedProtocolVersion],
        remarks: &mut Vec<String>,
    ) -> Result<Vec<SupportedCipherSuite>, OptionError> {
        let Some(words) = self.list("ciphersuites") else { return Ok(suites::all()) };

        let mut found = Vec::new();
        for word in words {
            match suites::by_name(&word) {
                Some(suite) => found.push(suite),
                None => remarks.push(format!(
                    "{}ciphersuites: ignoring unsupported cipher suite {word}",
                    self.prefix
                )),
            }
        }

        if versions.iter().any(|version| {
            found.iter().any(|suite: &SupportedCipherSuite| suite.version() == *version)
        }) {
            return Ok(found);
        }

        let remedy = "none of these cipher suites is supported with the enabled protocols; add \
                      TLS_AES_256_GCM_SHA384 for TLSv1.3 or TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 \
                      for TLSv1.2";
        Err(self.error("ciphersuites", Cause::Unsupported(remedy)))
    }

    /// Fails on settings that cannot be honoured, and on a key file without its key store.
    fn check_supported(&self) -> Result<(), OptionError> {
        for (name, remedy) in [
            (
                "crl",
                "fetching CRLs from distribution points is not supported; remove the option, and \
                 set revocationList.location to a CRL file",
            ),
            ("ocsp", "OCSP is not supported; remove the option, and use short-lived certificates"),
        ] {
            if self.is_true(name, false)? {
                return Err(self.error(name, Cause::Unsupported(remedy)));
            }
        }

        if self.get("context.supplier.class").is_some() {
            let remedy = "Java classes cannot be loaded; remove the option, and set \
                          keyStore.location and trustStore.location";
            return Err(self.error("context.supplier.class", Cause::Unsupported(remedy)));
        }

        for store in ["keyStore", "client.keyStore"] {
            let location = format!("{store}.location");
            if self.get(&format!("{store}.keyLocation")).is_some() && self.get(&location).is_none()
            {
                return Err(self.error(&location, Cause::Missing));
            }
        }
        Ok(())
    }

    fn client_auth(&self) -> Result<ClientAuth, OptionError> {
        match self.get("clientAuth").map(|value| value.to_ascii_lowercase()).as_deref() {
            None | Some("need") => Ok(ClientAuth::Need),
            Some("want") => Ok(ClientAuth::Want),
            Some("none") => Ok(ClientAuth::None),
            Some(_) => Err(self.error("clientAuth", Cause::Value("none, want or need"))),
        }
    }
}

impl Options {
    /// Returns whether a server asks its peers for a certificate.
    pub fn asks_for_certificate(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    /// Reads the family's options. `lookup` gives an option's text by its full name,
    /// `ssl.keyStore.location`.
    pub fn read(
        family: Family,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, OptionError> {
        let raw = RawOptions { prefix: family.prefix(), lookup };
        raw.check_supported()?;

        let mut remarks = Vec::new();
        if raw.is_true("allowReverseDnsLookup", false)? {
            remarks.push(format!(
                "{}allowReverseDnsLookup has no effect: hostname verification does not trust \
                 reverse DNS",
                raw.prefix
            ));
        }

        let client_auth = raw.client_auth()?;
        let verifies_hostnames = raw.is_true("hostnameVerification", true)?;

        let versions = raw.versions(family, &mut remarks)?;
        let detection_timeout_ms = raw
            .get("handshakeDetectionTimeoutMillis")
            .and_then(|text| text.parse().ok())
            .filter(|&ms| ms > 0);

        Ok(Self {
            family,
            key_store: raw.store("keyStore")?,
            client_key_store: raw.store("client.keyStore")?,
            trust_store: raw.store("trustStore")?,
            server_trust_store: raw.store("server.trustStore")?,
            revocation_lists: raw.get("revocationList.location").map(PathBuf::from),
            suites: raw.suites(&versions, &mut remarks)?,
            versions,
            client_auth,
            verifies_server_hostname: verifies_hostnames,
            verifies_client_hostname: raw
                .is_true("clientHostnameVerification", family == Family::Quorum)?
                && verifies_hostnames,
            has_outgoing_tls: true,
            detection_timeout_ms: detection_timeout_ms.unwrap_or(DEFAULT_DETECTION_TIMEOUT_MS),
            remarks,
        })
    }

    /// Overrides `clientAuth`. The AdminServer and the metrics port have their own options for it.
    #[must_use]
    pub fn with_client_auth(self, client_auth: ClientAuth) -> Self {
        Self { client_auth, ..self }
    }

    /// Disables the check that a client's certificate matches the client's address.
    #[must_use]
    pub fn without_client_hostname_verification(self) -> Self {
        Self { verifies_client_hostname: false, ..self }
    }

    /// Sets whether a member connects with TLS. With `portUnification` alone, it only accepts TLS.
    #[must_use]
    pub fn with_outgoing_tls(self, has_outgoing_tls: bool) -> Self {
        Self { has_outgoing_tls, ..self }
    }

    /// Whether a server's certificate must name its host.
    pub fn verifies_server_hostname(&self) -> bool {
        self.verifies_server_hostname
    }

    /// Whether a client's certificate must name its address.
    pub fn verifies_client_hostname(&self) -> bool {
        self.verifies_client_hostname
    }

    /// Whether clients must show a certificate.
    pub fn client_auth(&self) -> ClientAuth {
        self.client_auth
    }

    /// Returns the family from which these options were read.
    pub fn family(&self) -> Family {
        self.family
    }

    /// How long a quorum or election port waits for the first bytes before it treats a connection
    /// as plaintext.
    pub fn detection_timeout_ms(&self) -> u64 {
        self.detection_timeout_ms
    }

    /// Whether the certificate of a peer in this role must name its host.
    pub(crate) fn verifies_hostname(&self, peer: Role) -> bool {
        match peer {
            Role::Server => self.verifies_server_hostname,
            Role::Client => self.verifies_client_hostname,
        }
    }

    /// Returns the key stores of a context, each with the roles that it serves.
    pub(crate) fn key_stores(&self, side: Side) -> Vec<(Option<&StoreFile>, Side)> {
        let common = self.key_store.as_ref();
        match (self.client_key_store.as_ref(), side) {
            (None, _) | (_, Side::Server) => vec![(common, side)],
            (client, Side::Client) => vec![(client, side)],
            (client, Side::Both) => vec![(common, Side::Server), (client, Side::Client)],
        }
    }

    /// Returns the trust stores of a context, each with the roles that it serves.
    pub(crate) fn trust_stores(&self, side: Side) -> Vec<(Option<&StoreFile>, Side)> {
        let common = self.trust_store.as_ref();
        match (self.server_trust_store.as_ref(), side) {
            (None, _) | (_, Side::Client) => vec![(common, side)],
            (server, Side::Server) if self.family == Family::Client => vec![(server, side)],
            // As in ZooKeeper, the AdminServer and the metrics port have no per-role stores.
            (_, Side::Server) => vec![(common, side)],
            (server, Side::Both) => vec![(common, Side::Client), (server, Side::Server)],
        }
    }

    /// Returns an error of the option with this name, which is given without the prefix.
    pub(crate) fn error(&self, name: &str, cause: Cause) -> OptionError {
        OptionError { option: format!("{}{name}", self.family.prefix()), file: None, cause }
    }

    /// Warnings about ignored settings, one line each.
    pub(crate) fn remarks(&self) -> &[String] {
        &self.remarks
    }
}
