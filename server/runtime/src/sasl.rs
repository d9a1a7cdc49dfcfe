//! Builds client authentication from the configuration: the enabled ACL schemes, the SASL mechanism
//! of the JAAS file (DIGEST-MD5 or Kerberos), and the mapping of principals and certificates to
//! ids.

pub mod kerberos_watch;
pub mod peer_tickets;
mod registry;
mod renewal;
mod ticket_versions;

pub use registry::SaslRegistry;

use crate::system::locks::unpoisoned;
use log::{info, warn};
use oxkeeper_auth::{
    Ensemble, EnsembleNameCheck, EnsembleNameObserver, ExternalScheme, Identity, Mechanism,
    MechanismFactory, Sasl, SchemeOptions, SessionSecret,
};
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_java_text::{bounded, system};
use oxkeeper_kerberos::{Kerberos, KerberosError, Settings};
use oxkeeper_monitor::metrics::{Counter, Metrics, Recorder};
use oxkeeper_sasl::{
    ClientAuthenticator, DigestAcceptor, GssAcceptor, JaasFile, Login, PrincipalRules, SaslScheme,
    Section, SectionError, Service, UnmappedPolicy, Users, X509Scheme,
};
use oxkeeper_tls::{Cause, Certificate, OptionError};
use registry::CredentialSource;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The property that names the JAAS file.
const JAAS_FILE: &str = "java.security.auth.login.config";

/// The default for `sasl.serverconfig`.
const DEFAULT_SECTION: &str = "Server";

/// Returns the options of all authentication schemes. `metrics` count the checks of the scheme
/// `ensemble`.
///
/// # Errors
/// A JAAS file, a keytab or a rule that cannot be used.
pub fn scheme_options(config: &ServerConfig, metrics: &Metrics) -> Result<SchemeOptions, Failure> {
    scheme_options_with_registry(config, metrics).map(|(options, _)| options)
}

/// Like [`scheme_options`], but also returns the registry of authenticated SASL users.
pub fn scheme_options_with_registry(
    config: &ServerConfig,
    metrics: &Metrics,
) -> Result<(SchemeOptions, Arc<SaslRegistry>), Failure> {
    let security = &config.security;
    let (acceptor, credentials) = find_acceptor(config)?.unzip();
    let scheme = Arc::new(sasl_scheme(config, acceptor.as_ref())?);
    let sasl_registry =
        SaslRegistry::new(credentials.unwrap_or(CredentialSource::Nobody), scheme.clone());

    let mut external_schemes: Vec<(&'static str, Arc<dyn ExternalScheme>)> = Vec::new();
    if security.providers.sasl {
        external_schemes.push(("sasl", scheme.clone()));
    }
    if security.providers.x509 {
        external_schemes.push(("x509", Arc::new(x509_scheme(config))));
    }
    if acceptor.is_none() {
        check_sasl_is_optional(config)?;
    }

    let sasl = acceptor.map(|acceptor| Sasl {
        mechanism_factory: mechanism_factory(acceptor, scheme, sasl_registry.clone()),
        allows_failed_clients: security.sasl.allows_failed_clients,
    });
    let ensemble = || Ensemble {
        observer: Some(Arc::new(NameChecks(Mutex::new(metrics.recorder())))),
        ..Ensemble::from_option(security.ensemble_names.as_deref())
    };
    let options = SchemeOptions {
        ensemble: security.providers.ensemble.then(ensemble),
        external_schemes,
        sasl,
        enforced: security
            .enforced_schemes
            .as_ref()
            .map(|schemes| schemes.iter().map(|scheme| scheme.as_str().into()).collect()),
        session_secret: session_secret(config)?,
        ..config.scheme_options()
    };
    Ok((options, sasl_registry))
}

/// Checks the configuration of a server that has no JAAS section for clients. Fails if SASL is
/// required, because no client could then connect.
fn check_sasl_is_optional(config: &ServerConfig) -> Result<(), Failure> {
    let security = &config.security;
    if security.enforced_schemes.iter().flatten().any(|scheme| scheme == "sasl") {
        return Err(Failure::invalid(
            "SASL authentication is required for clients but not configured; set \
             -Djava.security.auth.login.config to a JAAS file with a Server section",
        ));
    }

    if security.providers.sasl {
        warn!(
            "SASLAuthenticationProvider is configured without a JAAS section, so SASL \
             authentication of every client will fail: set -D{JAAS_FILE} to a file with the \
             section {}",
            security.sasl.section
        );
    }
    Ok(())
}

/// Updates the metrics of the authentication scheme `ensemble`, in which a client states the name
/// of the ensemble that it expects.
struct NameChecks(Mutex<Recorder>);

impl fmt::Debug for NameChecks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("NameChecks")
    }
}

impl EnsembleNameObserver for NameChecks {
    fn checked(&self, check: EnsembleNameCheck) {
        let counter = match check {
            EnsembleNameCheck::Same => Counter::EnsembleAuthSuccess,
            EnsembleNameCheck::Other => Counter::EnsembleAuthFail,
            EnsembleNameCheck::Skipped => Counter::EnsembleAuthSkip,
        };
        unpoisoned(self.0.lock()).add(counter, 1);
    }
}

/// Reads the secret from which session passwords are derived. A trailing LF or CRLF is ignored.
fn session_secret(config: &ServerConfig) -> Result<Option<SessionSecret>, Failure> {
    /// The length of a session password.
    const MIN_SECRET_BYTES: usize = 16;

    let Some(path) = &config.security.session_secret_file else { return Ok(None) };
    let refuse = |cause: String| {
        Failure::invalid(format!("oxkeeper.session.secretFile={}: {cause}", path.display()))
    };

    let secret = bounded::read(path).map_err(|error| {
        Failure::invalid(unreadable("oxkeeper.session.secretFile", path, &error))
    })?;
    let secret =
        secret.strip_suffix(b"\r\n").or_else(|| secret.strip_suffix(b"\n")).unwrap_or(&secret);
    if secret.len() < MIN_SECRET_BYTES {
        return Err(refuse(format!(
            "the secret is too short; generate at least {MIN_SECRET_BYTES} bytes, for example with \
             openssl rand -hex 32"
        )));
    }
    Ok(Some(SessionSecret::new(secret)))
}

/// Returns the scheme that maps certificates to identities.
pub fn x509_scheme(config: &ServerConfig) -> X509Scheme {
    X509Scheme {
        super_user: config.security.x509_super_user.clone(),
        alternative: config.security.x509_san_identity.clone(),
    }
}

/// Returns the identities of a trusted certificate, or logs why it has none. Every port that
/// authenticates by certificate uses it.
pub fn certificate_identities(
    scheme: &X509Scheme,
    certificate: &Certificate,
) -> Option<Vec<Identity>> {
    let report = |cause: &_| {
        warn!(
            "Client certificate {:?} has no usable x509 identity: {cause}",
            certificate.subject()
        );
    };
    scheme.id(certificate).inspect_err(report).ok().map(|id| scheme.identities(&id))
}

/// Says which file an option names, why it cannot be read, and what to do.
fn unreadable(option: &str, path: &Path, error: &std::io::Error) -> String {
    OptionError {
        option: option.to_owned(),
        file: Some(path.to_owned()),
        cause: Cause::File(error.kind()),
    }
    .to_string()
}

/// Returns a Java system property: the configured value, or else the value that a JVM would set by
/// itself, such as `user.home`.
fn property(config: &ServerConfig, name: &str) -> Option<String> {
    config.properties.0.get(name).cloned().or_else(|| system::property(name))
}

/// Returns the Kerberos settings from the `java.security.krb5.*` system properties.
pub fn kerberos_settings(config: &ServerConfig) -> Settings {
    Settings::of(&|name| property(config, name))
}

/// Returns the JAAS file that is named, or else Java's default file if it exists.
pub fn jaas_file(config: &ServerConfig) -> Option<PathBuf> {
    let property = |name: &str| property(config, name);
    let exists = |path: &str| Path::new(path).exists();
    let path = match &config.security.sasl.jaas_file {
        Some(named) => JaasFile::locate(&named.to_string_lossy(), &property, &exists),
        None => JaasFile::default_location(&property).filter(|path| exists(path))?,
    };
    Some(path.into())
}

/// Reads the JAAS file, which configures both client and quorum authentication.
///
/// # Errors
/// The file cannot be read. The text shows no password.
pub fn read_jaas(config: &ServerConfig, path: &Path) -> Result<JaasFile, String> {
    let bytes = bounded::read(path).map_err(|error| {
        if path.to_string_lossy().contains("://") || path.to_string_lossy().starts_with("jar:") {
            format!(
                "{JAAS_FILE}={}: only file: URLs are supported; specify a local file",
                path.display()
            )
        } else {
            unreadable(JAAS_FILE, path, &error)
        }
    })?;

    JaasFile::read(&bytes, &|name| property(config, name)).map_err(|error| {
        format!(
            "{JAAS_FILE}={}: {}; correct the file",
            path.display(),
            error.to_string().replace("\n\t", " ")
        )
    })
}

/// Checks that `java.security.krb5.conf` is readable, because the Kerberos library silently treats
/// a missing file as empty.
///
/// # Errors
/// It cannot be read, and no properties name realm and KDC in its place.
pub(crate) fn check_kerberos_file(config: &ServerConfig) -> Result<(), Failure> {
    const OPTION: &str = "java.security.krb5.conf";
    // Skip a file of which the library already has a copy. A snapshot restore repeats this check in
    // a running server, which works from that copy even if the file has become unreadable.
    let file = config.properties.0.get(OPTION).filter(|file| !kerberos_watch::has_copy_of(file));
    let Some(path) = file.map(Path::new) else { return Ok(()) };
    match bounded::read(path) {
        Err(error) if !kerberos_settings(config).has_realm_and_kdc() => {
            Err(Failure::invalid(unreadable(OPTION, path, &error)))
        }
        _ => Ok(()),
    }
}

/// The server side of a SASL mechanism.
pub enum Acceptor {
    Digest(Arc<Users>),
    Kerberos(Arc<oxkeeper_kerberos::Acceptor>),
}

impl Acceptor {
    pub fn open(config: &ServerConfig, login: &Login) -> Result<Self, KerberosError> {
        Ok(match login {
            Login::Digest(users) => Self::Digest(Arc::new(users.clone())),
            Login::Kerberos(login) => Self::Kerberos(kerberos_watch::open_keytab(
                &kerberos_settings(config).with_login_defaults(login),
            )?),
        })
    }
}

/// Opens the first usable login module of a JAAS section, and warns about options without effect.
/// `location` prefixes each message.
///
/// # Errors
/// No login module can be opened. The message includes the warnings about options, since a
/// misspelled option may be the cause.
pub fn open_section<T, E: fmt::Display>(
    config: &ServerConfig,
    mut section: Section,
    location: &str,
    open: impl Fn(&Login) -> Result<T, E>,
) -> Result<T, Failure> {
    let mut is_kerberos = false;
    let opened = section.open(|login, _| {
        is_kerberos = matches!(login, Login::Kerberos(_));
        open(login)
    });
    if is_kerberos {
        check_kerberos_file(config)?;
        section.remarks.extend(kerberos_settings(config).remark());
    }

    let opened = opened.map_err(|error| {
        let parts: Vec<String> =
            [error.to_string()].into_iter().chain(section.remarks.drain(..)).collect();
        Failure::unexpected(format!("{location}: {}", parts.join(". Also, ")))
    })?;
    for remark in &section.remarks {
        warn!("{location}: {remark}");
    }
    Ok(opened)
}

/// Returns the server side of the SASL mechanism for clients, with the credentials that it checks.
/// Returns `None` if SASL is not configured for clients.
fn find_acceptor(config: &ServerConfig) -> Result<Option<(Acceptor, CredentialSource)>, Failure> {
    let Some(path) = jaas_file(config) else { return Ok(None) };
    match read_acceptor(config, &path) {
        // This is Java's default JAAS file, which may be meant for other applications.
        Err(failure) if config.security.sasl.jaas_file.is_none() => {
            warn!("SASL authentication of clients is disabled: {}", failure.message);
            Ok(None)
        }
        login => login,
    }
}

/// Opens the section for clients in the JAAS file at `path`. As in ZooKeeper, a missing `Server`
/// section is not an error, because the file may be only for quorum authentication.
fn read_acceptor(
    config: &ServerConfig,
    path: &Path,
) -> Result<Option<(Acceptor, CredentialSource)>, Failure> {
    let section = &config.security.sasl.section;
    // ZooKeeper also uses this wording for an unreadable file.
    let missing = |cause: String| {
        Failure::unexpected(format!(
            "No JAAS configuration section named '{section}' was found in '{}'. {cause}",
            path.display()
        ))
    };

    let jaas = read_jaas(config, path).map_err(missing)?;
    if section == DEFAULT_SECTION && jaas.section(section).is_none() {
        info!(
            "SASL authentication of clients is disabled: {} has no Server section",
            path.display()
        );
        return Ok(None);
    }

    let logins = jaas.logins(section).map_err(|error| match error {
        SectionError::Missing(_) => missing(error.to_string()),
        _ => Failure::unexpected(format!("{JAAS_FILE}={}: {error}", path.display())),
    })?;
    let location = format!("{JAAS_FILE}={}, section {section}", path.display());
    open_section(config, logins, &location, |login| open_for_clients(config, login)).map(Some)
}

fn open_for_clients(
    config: &ServerConfig,
    login: &Login,
) -> Result<(Acceptor, CredentialSource), KerberosError> {
    match login {
        Login::Digest(users) => {
            let mut users = users.clone();
            if let Some(password) = &config.security.sasl.super_password {
                users.set_super_password(password.reveal());
            }
            let users = Arc::new(users);
            Ok((Acceptor::Digest(users.clone()), CredentialSource::Passwords(users)))
        }
        Login::Kerberos(kerberos_login) => {
            let credentials = CredentialSource::from_keytab(
                &kerberos_settings(config).with_login_defaults(kerberos_login),
            );
            Ok((Acceptor::open(config, login)?, credentials))
        }
    }
}

fn mechanism_factory(
    acceptor: Acceptor,
    scheme: Arc<SaslScheme>,
    sasl_registry: Arc<SaslRegistry>,
) -> Arc<dyn MechanismFactory> {
    match acceptor {
        Acceptor::Digest(users) => Arc::new(Passwords { users, scheme, sasl_registry }),
        Acceptor::Kerberos(acceptor) => Arc::new(Tickets { acceptor, scheme, sasl_registry }),
    }
}

fn sasl_scheme(config: &ServerConfig, acceptor: Option<&Acceptor>) -> Result<SaslScheme, Failure> {
    let options = &config.security.sasl;
    let realm = default_realm(config, acceptor)?;
    let unmapped = match acceptor {
        Some(Acceptor::Kerberos(_)) => unmapped_policy(config),
        Some(Acceptor::Digest(_)) | None => UnmappedPolicy::WholeName,
    };

    let rules = PrincipalRules::parse(&options.auth_to_local_rules, &realm, unmapped);
    let mut rules = rules.map_err(|error| {
        Failure::invalid(format!("security.auth_to_local={}: {error}", options.auth_to_local_rules))
    })?;
    rules.removes_host = options.removes_host;
    rules.removes_realm = options.removes_realm;

    Ok(SaslScheme {
        rules,
        super_users: options.super_users.clone(),
        anybody: options.let_any_user_do.clone(),
    })
}

/// Returns the realm for the `DEFAULT` rule of `security.auth_to_local`. It is empty if it is
/// unknown or not needed.
fn default_realm(config: &ServerConfig, acceptor: Option<&Acceptor>) -> Result<String, Failure> {
    let is_required = config.security.sasl.requires_realm;
    if is_required || matches!(acceptor, Some(Acceptor::Kerberos(_))) {
        match Kerberos::load().and_then(Kerberos::default_realm) {
            Ok(realm) => Ok(realm),
            Err(error) if is_required => {
                Err(Failure::unexpected(format!("requireKerberosConfig=true: {error}")))
            }
            Err(error) => {
                warn!(
                    "Cannot determine the default Kerberos realm, so the DEFAULT rule of \
                     security.auth_to_local matches no principal: {error}"
                );
                Ok(String::new())
            }
        }
    } else if matches!(acceptor, Some(Acceptor::Digest(users)) if users.has_user_with_realm()) {
        Ok(kerberos_settings(config).default_realm().unwrap_or_default())
    } else {
        Ok(String::new())
    }
}

/// Decides whether Kerberos principals that match no rule of `security.auth_to_local` are accepted.
/// By default they are not if authentication by itself grants access, because that would admit all
/// users of every trusted realm.
fn unmapped_policy(config: &ServerConfig) -> UnmappedPolicy {
    let options = &config.security.sasl;
    let grants_access =
        config.security.enforced_schemes.is_some() || options.let_any_user_do.is_some();
    if options.allows_unmapped.unwrap_or(!grants_access) {
        return UnmappedPolicy::WholeName;
    }

    let policy = UnmappedPolicy::with_rules(&options.auth_to_local_rules);
    if policy == UnmappedPolicy::Refused && options.allows_unmapped.is_none() {
        warn!(
            "Kerberos principals that match no rule of security.auth_to_local, such as users of a \
             trusted realm, are rejected because authentication is mandatory or letAnySaslUserDoX \
             is set: set oxkeeper.kerberos.allowUnmappedPrincipals=true to accept them as \
             ZooKeeper does, or false to keep rejecting them"
        );
    }
    policy
}

/// The DIGEST-MD5 mechanism for clients.
#[derive(Debug)]
struct Passwords {
    users: Arc<Users>,
    scheme: Arc<SaslScheme>,
    sasl_registry: Arc<SaslRegistry>,
}

impl MechanismFactory for Passwords {
    fn begin(&self) -> Box<dyn Mechanism> {
        let acceptor =
            DigestAcceptor::new(Service::Clients, self.users.clone(), oxkeeper_tls::random());
        Box::new(ClientAuthenticator::new(
            self.sasl_registry.wrap_acceptor(acceptor),
            self.scheme.clone(),
        ))
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// The GSSAPI mechanism. The library reads the keytab for each authentication, which may block.
struct Tickets {
    acceptor: Arc<oxkeeper_kerberos::Acceptor>,
    scheme: Arc<SaslScheme>,
    sasl_registry: Arc<SaslRegistry>,
}

impl fmt::Debug for Tickets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tickets").field("scheme", &self.scheme).finish_non_exhaustive()
    }
}

impl MechanismFactory for Tickets {
    fn begin(&self) -> Box<dyn Mechanism> {
        Box::new(ClientAuthenticator::new(
            self.sasl_registry.wrap_acceptor(GssAcceptor::new(self.acceptor.context())),
            self.scheme.clone(),
        ))
    }

    fn may_block(&self) -> bool {
        true
    }
}
