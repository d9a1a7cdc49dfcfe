//! How clients authenticate: the options of all schemes, the SASL mechanism that the JAAS file asks
//! for, and who its users are.

use crate::system::failure::Failure;
use log::{info, warn};
use oxkeeper_auth::{
    Ensemble, Logins, Mechanism, NameCheck, NameObserver, ProvenScheme, Sasl, SchemeOptions,
    SessionSecret,
};
use oxkeeper_config::{EXIT_INVALID_INVOCATION, SaslOptions, ServerConfig};
use oxkeeper_kerberos::Kerberos;
use oxkeeper_monitor::metrics::{Counter, Metrics, Recorder};
use oxkeeper_sasl::{
    ClientLogin, DigestAcceptor, GssAcceptor, JaasFile, Login, PrincipalRules, SaslScheme, Service,
    Unmapped, Users, X509Scheme,
};
use oxkeeper_tls::{Cause, OptionError};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

/// The property that names the JAAS file.
const JAAS_FILE: &str = "java.security.auth.login.config";

/// The section that counts unless sasl.serverconfig names one.
const DEFAULT_SECTION: &str = "Server";

/// Returns the options of all authentication schemes. `metrics` count the checks of the scheme
/// `ensemble`.
///
/// # Errors
/// A JAAS file, a keytab or a rule that cannot be used.
pub fn scheme_options(config: &ServerConfig, metrics: &Metrics) -> Result<SchemeOptions, Failure> {
    let security = &config.security;
    let login = read_login(config)?;
    if matches!(login, Some(Login::Kerberos(_))) {
        check_kerberos_file(config)?;
    }
    let scheme = Arc::new(sasl_scheme(&security.sasl, matches!(login, Some(Login::Kerberos(_))))?);
    let mut proven: Vec<(&'static str, Arc<dyn ProvenScheme>)> = Vec::new();
    if security.providers.sasl {
        proven.push(("sasl", scheme.clone()));
    }
    if security.providers.x509 {
        proven.push(("x509", Arc::new(x509_scheme(config))));
    }
    let enforces_sasl = security
        .enforced_schemes
        .as_ref()
        .is_some_and(|schemes| schemes.iter().any(|scheme| scheme == "sasl"));
    if enforces_sasl && login.is_none() {
        return Err(refusal(
            "clients must authenticate by SASL, and no JAAS file says how; name one with a \
             section Server in -Djava.security.auth.login.config",
        ));
    }
    let logins = login.map(|login| logins(login, &security.sasl, scheme)).transpose()?;
    let names = || Ensemble {
        observer: Some(Arc::new(NameChecks(Mutex::new(metrics.recorder())))),
        ..Ensemble::from_option(security.ensemble_names.as_deref())
    };
    Ok(SchemeOptions {
        ensemble: security.providers.ensemble.then(names),
        proven,
        sasl: logins.map(|logins| Sasl { logins, keeps_failed: security.sasl.keeps_failed }),
        enforced: security
            .enforced_schemes
            .as_ref()
            .map(|schemes| schemes.iter().map(|scheme| scheme.as_str().into()).collect()),
        session_secret: session_secret(config)?,
        ..config.scheme_options()
    })
}

/// Counts the checks of the scheme `ensemble`.
struct NameChecks(Mutex<Recorder>);

impl fmt::Debug for NameChecks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("NameChecks")
    }
}

impl NameObserver for NameChecks {
    fn checked(&self, check: NameCheck) {
        let counter = match check {
            NameCheck::Same => Counter::EnsembleAuthSuccess,
            NameCheck::Other => Counter::EnsembleAuthFail,
            NameCheck::Skipped => Counter::EnsembleAuthSkip,
        };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).add(counter, 1);
    }
}

/// Reads the file with the secret behind the passwords of sessions. A line end behind it, LF or
/// CRLF, does not count.
fn session_secret(config: &ServerConfig) -> Result<Option<SessionSecret>, Failure> {
    /// As long as the passwords.
    const SHORTEST_BYTES: usize = 16;
    let Some(path) = &config.security.session_secret_file else { return Ok(None) };
    let refuse = |cause: String| {
        refusal(&format!("oxkeeper.session.secretFile={}: {cause}", path.display()))
    };
    let secret = std::fs::read(path)
        .map_err(|error| refusal(&unreadable("oxkeeper.session.secretFile", path, &error)))?;
    let secret =
        secret.strip_suffix(b"\r\n").or_else(|| secret.strip_suffix(b"\n")).unwrap_or(&secret);
    if secret.len() < SHORTEST_BYTES {
        return Err(refuse(format!(
            "the secret is too short; make one of {SHORTEST_BYTES} bytes or more, for instance \
             with openssl rand -hex 32"
        )));
    }
    Ok(Some(SessionSecret::new(secret)))
}

/// Returns the scheme that makes identities of certificates.
pub fn x509_scheme(config: &ServerConfig) -> X509Scheme {
    X509Scheme { super_user: config.security.x509_super_user.clone() }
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

/// Reads the JAAS file at this path, by which clients and other servers log in.
///
/// # Errors
/// The file cannot be read. The text shows no password.
pub(crate) fn read_jaas(config: &ServerConfig, path: &Path) -> Result<JaasFile, String> {
    let text = std::fs::read(path).map_err(|error| unreadable(JAAS_FILE, path, &error))?;
    let property = |name: &str| {
        let variable = match name {
            "user.home" => std::env::var("HOME").ok(),
            "user.name" => std::env::var("USER").ok(),
            _ => None,
        };
        config.raw.0.get(name).cloned().or(variable)
    };
    JaasFile::parse(&String::from_utf8_lossy(&text), &property).map_err(|error| {
        format!(
            "{JAAS_FILE}={}: {}; correct the file",
            path.display(),
            error.to_string().replace("\n\t", " ")
        )
    })
}

/// Checks that the configuration of Kerberos which `-D` names can be read: the system's library
/// takes a missing one for an empty one.
///
/// # Errors
/// It cannot be read.
pub fn check_kerberos_file(config: &ServerConfig) -> Result<(), Failure> {
    const OPTION: &str = "java.security.krb5.conf";
    let Some(path) = config.raw.0.get(OPTION).map(Path::new) else { return Ok(()) };
    std::fs::read(path).map(drop).map_err(|error| refusal(&unreadable(OPTION, path, &error)))
}

/// Returns how clients authenticate. As in Java, a file without the section `Server` is for others,
/// such as the members' logins.
fn read_login(config: &ServerConfig) -> Result<Option<Login>, Failure> {
    let SaslOptions { jaas_file: Some(path), section, .. } = &config.security.sasl else {
        return Ok(None);
    };
    // Java's words for whatever is wrong.
    let missing = |cause: String| {
        Failure::unexpected(format!(
            "No JAAS configuration section named '{section}' was found in '{}'. {cause}",
            path.display()
        ))
    };
    let jaas = read_jaas(config, path).map_err(missing)?;
    if section == DEFAULT_SECTION && jaas.section(section).is_none() {
        info!("{} has no section Server: clients cannot authenticate by SASL", path.display());
        return Ok(None);
    }
    jaas.login(section).map(Some).map_err(|error| missing(error.to_string()))
}

fn logins(
    login: Login,
    options: &SaslOptions,
    scheme: Arc<SaslScheme>,
) -> Result<Arc<dyn Logins>, Failure> {
    match login {
        Login::Digest(mut users) => {
            if let Some(password) = &options.super_password {
                users.set_super_password(password.reveal());
            }
            Ok(Arc::new(Passwords { users: Arc::new(users), scheme }))
        }
        Login::Kerberos(login) => {
            let acceptor =
                Kerberos::load().and_then(|library| library.acceptor(&login)).map_err(|error| {
                    let file = options.jaas_file.as_deref().unwrap_or(Path::new(""));
                    Failure::unexpected(format!(
                        "{JAAS_FILE}={}, section {}: {error}",
                        file.display(),
                        options.section
                    ))
                })?;
            Ok(Arc::new(Tickets { acceptor, scheme }))
        }
    }
}

fn sasl_scheme(options: &SaslOptions, uses_kerberos: bool) -> Result<SaslScheme, Failure> {
    let realm = if uses_kerberos || options.requires_realm {
        match Kerberos::load().and_then(Kerberos::default_realm) {
            Ok(realm) => realm,
            Err(error) if options.requires_realm => {
                return Err(Failure::unexpected(format!("requireKerberosConfig=true: {error}")));
            }
            Err(error) => {
                warn!("security.auth_to_local: the rule DEFAULT applies to nobody: {error}");
                String::new()
            }
        }
    } else {
        String::new()
    };
    // Java takes whom the client wants to be taken for, which anybody could abuse.
    let unmapped = Unmapped::with_rules(&options.rules);
    if uses_kerberos && unmapped == Unmapped::WholeName {
        info!(
            "security.auth_to_local is empty: Kerberos clients are known by their whole principals"
        );
    }
    let rules = PrincipalRules::parse(&options.rules, &realm, unmapped);
    let mut rules = rules
        .map_err(|error| refusal(&format!("security.auth_to_local={}: {error}", options.rules)))?;
    (rules.removes_host, rules.removes_realm) = (options.removes_host, options.removes_realm);
    Ok(SaslScheme {
        rules,
        super_users: options.super_users.clone(),
        anybody: options.anybody.clone(),
    })
}

fn refusal(message: &str) -> Failure {
    Failure { exit_code: EXIT_INVALID_INVOCATION, message: message.to_owned() }
}

/// DIGEST-MD5.
#[derive(Debug)]
struct Passwords {
    users: Arc<Users>,
    scheme: Arc<SaslScheme>,
}

impl Logins for Passwords {
    fn begin(&self) -> Box<dyn Mechanism> {
        let acceptor =
            DigestAcceptor::new(Service::Clients, self.users.clone(), oxkeeper_tls::random());
        Box::new(ClientLogin::new(Box::new(acceptor), self.scheme.clone()))
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// GSSAPI. The library reads the keytab and notes each ticket in a file, so that none is used
/// twice.
struct Tickets {
    acceptor: oxkeeper_kerberos::Acceptor,
    scheme: Arc<SaslScheme>,
}

impl fmt::Debug for Tickets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tickets").field("scheme", &self.scheme).finish_non_exhaustive()
    }
}

impl Logins for Tickets {
    fn begin(&self) -> Box<dyn Mechanism> {
        Box::new(ClientLogin::new(
            Box::new(GssAcceptor::new(self.acceptor.context())),
            self.scheme.clone(),
        ))
    }

    fn may_block(&self) -> bool {
        true
    }
}
