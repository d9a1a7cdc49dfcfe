//! The certificates and settings of one kind of port. They are reloaded when their files change.

use crate::algorithms;
use crate::error::{Cause, KEYS, OptionError};
use crate::files::Marks;
use crate::options::{ClientAuth, Family, Options, StoreFile};
use crate::own::{Keys, OF_CLIENT, OF_SERVER, Purpose, for_rustls};
use crate::session::{PortMode, Session};
use crate::signing::PrivateKeys;
use crate::verify::{Clients, Servers, Trusted};
use oxkeeper_keystore::{Certificate, KeyEntry, algorithm_name};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SignatureAlgorithm, SupportedCipherSuite};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::SystemTime;

/// Where systems keep the certificates of public authorities, as PEM.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// Which side of connections a context is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Accepts: a port for clients.
    Server,
    /// Dials: a client. A key store is optional.
    Client,
    /// Both: a member of an ensemble.
    Both,
}

/// The result of checking the files for changes.
#[derive(Debug)]
pub enum Reload {
    /// The files have not changed.
    Unchanged,
    /// New connections use the new ones.
    Done,
    /// They have changed and cannot be used: the old certificates stay. Reported once for each
    /// change.
    Failed(OptionError),
}

#[derive(Clone, Default)]
struct Configurations {
    server: Option<Arc<ServerConfig>>,
    client: Option<Arc<ClientConfig>>,
    /// The certificates that are presented to clients and to servers.
    own: Arc<[Certificate]>,
    /// When another key of the store may be the right one.
    next_choice: Option<i64>,
    remarks: Vec<String>,
}

/// Makes the TLS sessions of one kind of port. Threads share it.
pub struct Context {
    options: Options,
    side: Side,
    marks: Mutex<Marks>,
    current: RwLock<Configurations>,
    /// For each address of this member, the host of its line and the addresses of that host.
    own_hosts: Mutex<Vec<Vec<String>>>,
    of_peers: Arc<Misfits>,
}

/// The subjects of certificates that do not name the host which was dialled, by that host. The
/// configuration bounds the hosts.
pub(crate) type Misfits = Mutex<BTreeMap<String, String>>;

/// A member's certificate that does not name its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misfit {
    /// The host, as the configuration has it.
    pub host: String,
    /// The certificate's subject.
    pub subject: String,
}

impl Context {
    /// Reads the stores. Fails on whatever would make every handshake fail.
    pub fn open(options: Options, side: Side) -> Result<Self, OptionError> {
        Self::open_at(options, side, now())
    }

    fn open_at(options: Options, side: Side, now: i64) -> Result<Self, OptionError> {
        // Record the state of the files before reading them, so that a change during the read is
        // noticed by the next reload.
        let marks = Mutex::new(Marks::of(&options));
        let current = RwLock::new(build(&options, side, now)?);
        Ok(Self {
            options,
            side,
            marks,
            current,
            own_hosts: Mutex::default(),
            of_peers: Arc::default(),
        })
    }

    /// Reads the stores again if one of their files has changed, or if the certificate has ended
    /// and the store has another one. Cheap otherwise: call it every few seconds.
    pub fn reload(&self) -> Reload {
        self.reload_at(now())
    }

    fn reload_at(&self, now: i64) -> Reload {
        let mut marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        let found = Marks::of(&self.options);
        let has_changed = *marks != found;
        if !has_changed && self.current().next_choice.is_none_or(|time| now < time) {
            return Reload::Unchanged;
        }
        *marks = found;
        let new = build(&self.options, self.side, now);
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        match new {
            // New tickets would end all sessions that can be resumed.
            Ok(new) if !has_changed && new.own == current.own => {
                current.next_choice = new.next_choice
            }
            Ok(new) => {
                *current = new;
                return Reload::Done;
            }
            // No certificate is valid any more, which others report. The next one may be valid
            // soon.
            Err(_) if !has_changed => current.next_choice = Some(now + 60),
            Err(error) => return Reload::Failed(error),
        }
        Reload::Unchanged
    }

    /// The end of our own certificate's validity, in seconds since 1970. `None` without a key
    /// store.
    pub fn not_after(&self) -> Option<i64> {
        self.current().own.iter().map(Certificate::not_after).min()
    }

    /// What is left out, without effect or odd, one line each, for the log at the start and after
    /// [`Reload::Done`].
    pub fn remarks(&self) -> Vec<String> {
        [self.options.remarks(), &self.current().remarks].concat()
    }

    /// Says that our own certificate should have one of these names, of which the first one is the
    /// host.
    pub fn expect_own_host(&self, names: Vec<String>) {
        self.own_hosts.lock().unwrap_or_else(PoisonError::into_inner).push(names);
    }

    /// Our own certificates, and those of the members that were dialled, which do not name their
    /// hosts. There are none if `hostnameVerification` is false.
    pub fn misfits(&self) -> Vec<Misfit> {
        if !self.options.reports_names {
            return Vec::new();
        }
        let mut found = self.of_peers.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let own = self.current().own;
        for names in self.own_hosts.lock().unwrap_or_else(PoisonError::into_inner).iter() {
            let other = own.iter().find(|own| !names.iter().any(|name| own.names_host(name)));
            found.extend(names.first().cloned().zip(other.map(Certificate::subject)));
        }
        found.into_iter().map(|(host, subject)| Misfit { host, subject }).collect()
    }

    /// The options that the context was made from.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// A session for a connection that was accepted.
    ///
    /// `names` are the hosts and addresses that the client may be: its certificate must have one of
    /// them where `clientHostnameVerification` asks for it. Give the peer's address, and between
    /// servers the hosts of the configuration.
    ///
    /// # Panics
    /// If the context was made for [`Side::Client`].
    pub fn accept(&self, mode: PortMode, names: &[&str]) -> Session {
        let config = self.current().server.expect("a context for accepting");
        Session::accept(config, mode, wanted(self.options.checks_client_name, names))
    }

    /// A session for a connection that was dialled.
    ///
    /// `names` are the host and, where that counts as well, the address that were dialled: the
    /// server's certificate must have one of them unless `hostnameVerification` is off. The first
    /// one is sent to the server (SNI) if it is a host name.
    ///
    /// # Panics
    /// If the context was made for [`Side::Server`].
    pub fn dial(&self, names: &[&str]) -> Session {
        let config = self.current().client.expect("a context for dialling");
        let host = names.first().and_then(|name| ServerName::try_from((*name).to_owned()).ok());
        // Addresses are not sent, and neither are names that DNS does not allow.
        let host =
            host.unwrap_or_else(|| ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED)));
        let session = Session::dial(config, host, wanted(self.options.checks_server_name, names));
        match wanted(
            self.options.family == Family::Quorum && !self.options.checks_server_name,
            names,
        ) {
            Some(names) => session.reporting(names, Arc::clone(&self.of_peers)),
            None => session,
        }
    }

    fn current(&self) -> Configurations {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn wanted(is_checked: bool, names: &[&str]) -> Option<Vec<String>> {
    is_checked.then(|| names.iter().map(|&name| name.to_owned()).collect())
}

fn build(options: &Options, side: Side, now: i64) -> Result<Configurations, OptionError> {
    let missing = |name: &str| OptionError {
        option: format!("{}{name}", options.family.prefix()),
        file: None,
        cause: Cause::Missing,
    };
    #[allow(
        deprecated,
        reason = "it has no post-quantum algorithms, which Java 17 does not have either; the \
                  other provider is three times as large"
    )]
    let mut provider = ring::default_provider();
    provider.cipher_suites = options.suites.clone();
    provider.signature_verification_algorithms = algorithms::supported();
    provider.key_provider = &PrivateKeys;
    // A server prefers P-384 where it has it, which costs nearly every client a second round.
    provider.kx_groups = vec![ring::kx_group::X25519, ring::kx_group::SECP256R1];
    let provider = Arc::new(provider);
    let mut remarks = Vec::new();
    let keys =
        options.key_store.as_ref().map(|store| Keys::read(store, now, &mut remarks)).transpose()?;
    let own = |purpose: Purpose, remarks: &mut Vec<String>| {
        let chosen = keys.as_ref().map(|keys| {
            keys.choose(provider.key_provider, purpose, remarks).map(|key| (keys.store, key))
        });
        chosen.transpose()
    };
    let to_clients = if side == Side::Client { None } else { own(OF_SERVER, &mut remarks)? };
    let to_servers = if side == Side::Server { None } else { own(OF_CLIENT, &mut remarks)? };
    if side != Side::Client && to_clients.is_none() {
        return Err(missing("keyStore.location"));
    }
    let trusted = options
        .trust_store
        .as_ref()
        .map(|store| trusted(store, &store.read()?.trusted, &mut remarks))
        .transpose()?;
    let needs_trust = match options.client_auth {
        ClientAuth::Need => true,
        // The port for metrics asks for certificates by default, and its identities count for
        // nothing.
        ClientAuth::Want => options.family != Family::Metrics,
        ClientAuth::None => false,
    };
    if trusted.is_none() && side != Side::Client && needs_trust {
        return Err(missing("trustStore.location"));
    }
    let mut shown: Vec<_> = to_clients.iter().chain(&to_servers).copied().collect();
    shown.dedup_by_key(|(_, key)| *key);
    shown.iter().for_each(|(store, key)| report_signatures(store, key, &mut remarks));
    remarks.dedup();
    let mut configurations = Configurations {
        own: shown.iter().map(|(_, key)| key.chain[0].clone()).collect(),
        next_choice: keys.as_ref().and_then(Keys::next_choice),
        ..Configurations::default()
    };
    if let Some((store, key)) = to_clients {
        configurations.server =
            Some(Arc::new(server(options, &provider, store, key, trusted.clone())?));
    }
    if side != Side::Server {
        let trusted = trusted.unwrap_or_else(system_authorities);
        configurations.client = Some(Arc::new(client(options, &provider, to_servers, trusted)?));
    }
    configurations.remarks = remarks;
    Ok(configurations)
}

fn server(
    options: &Options,
    provider: &Arc<CryptoProvider>,
    store: &StoreFile,
    key: &KeyEntry,
    trusted: Option<Trusted>,
) -> Result<ServerConfig, OptionError> {
    let refused = |error| store.error(cause(error));
    check_suites(options, provider, key)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&options.versions)
        .map_err(refused)?;
    let builder = match trusted.filter(|_| options.client_auth != ClientAuth::None) {
        Some(trusted) => {
            let clients =
                Clients { trusted, is_mandatory: options.client_auth == ClientAuth::Need };
            builder.with_client_cert_verifier(Arc::new(clients))
        }
        // Without a trust store clients of the port for metrics are not asked: no certificate would
        // be trusted.
        None => builder.with_no_client_auth(),
    };
    let mut config = builder
        .with_single_cert(chain_of(key), for_rustls(key))
        .map_err(|error| store.error(cause_of_key(&error, key)))?;
    // Clients keep the state of their sessions, so that after an outage all can resume them. New
    // stores come with new keys for tickets: whoever is not trusted any more cannot resume. A
    // client has one connection, and needs one ticket.
    config.ticketer = ring::Ticketer::new().map_err(refused)?;
    config.send_tls13_tickets = 1;
    // For `Session::into_records`.
    config.enable_secret_extraction = true;
    Ok(config)
}

/// Suites of TLS 1.2 are for RSA or for elliptic curves. A server whose key fits none of them would
/// serve nobody.
fn check_suites(
    options: &Options,
    provider: &CryptoProvider,
    key: &KeyEntry,
) -> Result<(), OptionError> {
    // A key that cannot be read is reported by whoever uses it.
    let Ok(signer) = provider.key_provider.load_private_key(for_rustls(key)) else { return Ok(()) };
    let (own, other, example) = match signer.algorithm() {
        SignatureAlgorithm::RSA => ("RSA", "ECDSA", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"),
        _ => ("an elliptic curve", "RSA", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    };
    let fits = |suite: &SupportedCipherSuite| match suite {
        SupportedCipherSuite::Tls12(suite) => {
            suite.sign.iter().any(|scheme| signer.choose_scheme(&[*scheme]).is_some())
        }
        SupportedCipherSuite::Tls13(_) => true,
    };
    if options.suites.iter().any(|suite| options.versions.contains(&suite.version()) && fits(suite))
    {
        return Ok(());
    }
    let option = format!("{}ciphersuites", options.family.prefix());
    Err(OptionError { option, file: None, cause: Cause::OtherSuites { own, other, example } })
}

fn client(
    options: &Options,
    provider: &Arc<CryptoProvider>,
    key: Option<(&StoreFile, &KeyEntry)>,
    trusted: Trusted,
) -> Result<ClientConfig, OptionError> {
    let refused = |error| OptionError {
        option: format!("{}*", options.family.prefix()),
        file: None,
        cause: cause(error),
    };
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&options.versions)
        .map_err(refused)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Servers { trusted }));
    let mut config = match key {
        Some((store, key)) => builder
            .with_client_auth_cert(chain_of(key), for_rustls(key))
            .map_err(|error| store.error(cause_of_key(&error, key)))?,
        None => builder.with_no_client_auth(),
    };
    // A resumed session would not check the server's certificate again.
    config.resumption = Resumption::disabled();
    config.enable_secret_extraction = true;
    Ok(config)
}

fn chain_of(key: &KeyEntry) -> Vec<CertificateDer<'static>> {
    key.chain.iter().map(|certificate| certificate.der().to_vec().into()).collect()
}

fn cause(error: rustls::Error) -> Cause {
    Cause::Refused(error.to_string())
}

fn cause_of_key(error: &rustls::Error, key: &KeyEntry) -> Cause {
    match error {
        rustls::Error::InconsistentKeys(_) => Cause::OtherKey,
        _ => Cause::Refused(algorithm_name(key.chain[0].key_algorithm())),
    }
}

/// Java checks more kinds of signatures than our servers and tools.
fn report_signatures(store: &StoreFile, key: &KeyEntry, remarks: &mut Vec<String>) {
    for one in key.chain.iter().filter(|one| !algorithms::can_check(one)) {
        let (subject, name) = (one.subject(), algorithm_name(one.signature_algorithm()));
        remarks.push(store.remark(&format!(
            "the certificate of {subject:?} is signed with {name}, which Oxkeeper's servers and \
             tools refuse; issue it again with SHA-256"
        )));
    }
}

/// Seconds since 1970.
pub(crate) fn now() -> i64 {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs().cast_signed())
}

fn trusted(
    store: &StoreFile,
    certificates: &[Certificate],
    remarks: &mut Vec<String>,
) -> Result<Trusted, OptionError> {
    if certificates.is_empty() {
        return Err(store.error(Cause::NobodyTrusted));
    }
    let unusable: Vec<_> =
        certificates.iter().filter(|one| !algorithms::can_check_key_of(one)).collect();
    if let [first, ..] = unusable[..]
        && unusable.len() == certificates.len()
    {
        return Err(store.error(Cause::OtherKeys(algorithm_name(first.key_algorithm()))));
    }
    remarks.extend(unusable.iter().map(|one| {
        let (subject, name) = (one.subject(), algorithm_name(one.key_algorithm()));
        store.remark(&format!(
            "the key of {subject:?} is of {name}, which is not supported, so nobody is trusted by \
             it; {KEYS}"
        ))
    }));
    Trusted::new(certificates).map_err(|error| store.error(cause(error)))
}

/// The system's trusted authorities, which a client without a trust store uses. Empty if the system
/// has no such file.
fn system_authorities() -> Trusted {
    let file =
        SYSTEM_AUTHORITIES.iter().find_map(|path| std::fs::read(path).ok()).unwrap_or_default();
    let found = oxkeeper_keystore::read(&file, "", None).unwrap_or_default();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        found.trusted.iter().filter(|one| one.is_authority()).map(|one| one.der().to_vec().into()),
    );
    Trusted { roots: Arc::new(roots), subjects: Vec::new(), certificates: Arc::new([]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three keys: of 2020, from December 2020 to 2100, and of 2100.
    #[test]
    fn the_next_certificate_is_used_when_one_ends() {
        const YEAR: i64 = 31_556_952;
        let year = |year: i64, part: i64| (year - 1970) * YEAR + YEAR * part / 12;
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/../keystore/tests/stores/entries.p12");
        let lookup = |name: &str| match name {
            "ssl.keyStore.location" => Some(store.to_owned()),
            "ssl.keyStore.password" => Some("changeit".to_owned()),
            "ssl.clientAuth" => Some("none".to_owned()),
            _ => None,
        };
        let open = |now| {
            Context::open_at(
                Options::read(Family::Client, true, &lookup).unwrap(),
                Side::Server,
                now,
            )
        };
        let context = open(year(2020, 6)).unwrap();
        let shown = || context.current().own[0].subject();
        assert_eq!(shown(), "CN=first");
        for (now, expected) in [
            (year(2020, 7), None),
            (year(2021, 2), Some("CN=second")),
            (year(2021, 3), None),
            (year(2099, 1), None),
            (year(2100, 6), Some("CN=third")),
            (year(2102, 1), None),
            (year(2102, 2), None),
        ] {
            let before = shown();
            assert_eq!(matches!(context.reload_at(now), Reload::Done), expected.is_some(), "{now}");
            assert_eq!(shown(), expected.unwrap_or(&before));
        }
        assert!(open(year(2019, 6)).is_err() && open(year(2102, 1)).is_err());
    }
}
