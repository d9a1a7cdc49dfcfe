//! Logins between servers (`quorum.auth.*`): what the JAAS file says about them.

use crate::sasl::{check_kerberos_file, read_jaas};
use crate::system::failure::Failure;
use log::info;
use oxkeeper_config::ensemble::LoginOptions;
use oxkeeper_config::{EXIT_INVALID_INVOCATION, ServerConfig};
use oxkeeper_kerberos::Kerberos;
use oxkeeper_sasl::{
    DigestAcceptor, DigestInitiator, GssAcceptor, GssInitiator, JaasFile, KerberosLogin, Login,
    Members, QuorumAcceptor, QuorumInitiator, Service, Users,
};
use std::path::Path;
use std::sync::Arc;

/// The host in a service principal that stands for that of the dialled server.
const ANY_HOST: &str = "_HOST";

/// How servers log in to each other.
pub struct Logins {
    /// Whether a server that connects must log in.
    pub are_required: bool,
    acceptor: Acceptor,
    /// `None`: this server does not log in to others.
    initiator: Option<Initiator>,
}

/// How others log in here.
enum Acceptor {
    Digest(Arc<Users>),
    Kerberos(oxkeeper_kerberos::Acceptor),
}

/// How this server logs in elsewhere.
enum Initiator {
    Digest { user: String, password: String },
    Kerberos { login: oxkeeper_kerberos::Initiator, service: String, host: String },
}

impl Logins {
    /// Reads the JAAS file. As in Java, both of its sections must be right even where they are not
    /// used yet. Returns `None` if servers do not log in.
    ///
    /// # Errors
    /// The file or one of its sections is missing or wrong. The exit code is Java's.
    pub fn open(config: &ServerConfig, options: &LoginOptions) -> Result<Option<Self>, Failure> {
        if !options.enabled {
            return Ok(None);
        }
        let path = config.security.sasl.jaas_file.as_deref().ok_or_else(|| {
            Failure::unexpected(
                "quorum.auth.enableSasl=true needs a JAAS file: name it with \
                 -Djava.security.auth.login.config=FILE in SERVER_JVMFLAGS"
                    .to_owned(),
            )
        })?;
        let file = Sections { path, file: read_jaas(config, path).map_err(Failure::unexpected)? };
        let acceptor = file.acceptor(&options.server_section)?;
        let initiator = file.initiator(&options.learner_section, &options.service_principal)?;
        if matches!(acceptor, Acceptor::Kerberos(_))
            || matches!(initiator, Initiator::Kerberos { .. })
        {
            check_kerberos_file(config)?;
        }
        if matches!(acceptor, Acceptor::Digest(_)) || matches!(initiator, Initiator::Digest { .. })
        {
            match config.raw.0.get("zookeeper.fips-mode") {
                Some(mode) if mode.eq_ignore_ascii_case("true") => {
                    let message = format!(
                        "{}: FIPS does not allow DIGEST-MD5, with which servers are to log in to \
                         each other: set fips-mode=false, or use Kerberos",
                        path.display()
                    );
                    return Err(Failure { exit_code: EXIT_INVALID_INVOCATION, message });
                }
                None => {
                    info!(
                        "Servers log in to each other with DIGEST-MD5: members that run Apache \
                         ZooKeeper need fips-mode=false for it"
                    )
                }
                Some(_) => {}
            }
        }
        info!(
            "quorum.auth: servers that connect {} log in, and this one {}",
            if options.server_requires { "must" } else { "may" },
            if options.learner_requires { "does so, too" } else { "does not do so yet" }
        );
        Ok(Some(Self {
            are_required: options.server_requires,
            acceptor,
            initiator: options.learner_requires.then_some(initiator),
        }))
    }

    /// Whether this server logs in to others.
    pub fn has_initiator(&self) -> bool {
        self.initiator.is_some()
    }

    /// Begins the login of a server that has connected. `hosts` are those of the members.
    pub fn accept(&self, hosts: &[String]) -> QuorumAcceptor {
        match &self.acceptor {
            Acceptor::Digest(users) => {
                let acceptor =
                    DigestAcceptor::new(Service::Servers, users.clone(), oxkeeper_tls::random());
                QuorumAcceptor::new(Box::new(acceptor), Members::AnyUser, self.are_required)
            }
            Acceptor::Kerberos(acceptor) => {
                let acceptor = GssAcceptor::new(acceptor.context());
                QuorumAcceptor::new(
                    Box::new(acceptor),
                    Members::Hosts(hosts.to_vec()),
                    self.are_required,
                )
            }
        }
    }

    /// Begins to log in to the server on this host. Returns `None` if this server does not log in.
    /// May wait for a KDC.
    ///
    /// # Errors
    /// Kerberos has no credentials for this server.
    pub fn dial(&self, host: &str) -> Result<Option<QuorumInitiator>, String> {
        let initiator: Box<dyn oxkeeper_sasl::Initiator> = match &self.initiator {
            None => return Ok(None),
            Some(Initiator::Digest { user, password }) => Box::new(DigestInitiator::new(
                Service::Servers,
                user,
                password,
                Some(user),
                oxkeeper_tls::random(),
            )),
            Some(Initiator::Kerberos { login, service, host: configured }) => {
                let host =
                    if configured == ANY_HOST { host.to_lowercase() } else { configured.clone() };
                Box::new(GssInitiator::new(
                    login.context(service, &host).map_err(|error| error.to_string())?,
                ))
            }
        };
        Ok(Some(QuorumInitiator::new(initiator)))
    }
}

/// The JAAS file, for messages with its name.
struct Sections<'a> {
    path: &'a Path,
    file: JaasFile,
}

impl Sections<'_> {
    fn failure(&self, section: &str, reason: impl std::fmt::Display) -> Failure {
        Failure::unexpected(format!(
            "{}, section {section}, for logins between servers: {reason}",
            self.path.display()
        ))
    }

    fn login(&self, section: &str) -> Result<Login, Failure> {
        let failure = |error| {
            Failure::unexpected(format!(
                "{}, for logins between servers: {error}",
                self.path.display()
            ))
        };
        self.file.login(section).map_err(failure)
    }

    fn acceptor(&self, section: &str) -> Result<Acceptor, Failure> {
        match self.login(section)? {
            Login::Digest(users) => Ok(Acceptor::Digest(Arc::new(users))),
            Login::Kerberos(login) => {
                let acceptor = Kerberos::load().and_then(|kerberos| kerberos.acceptor(&login));
                acceptor.map(Acceptor::Kerberos).map_err(|error| self.failure(section, error))
            }
        }
    }

    fn initiator(&self, section: &str, service_principal: &str) -> Result<Initiator, Failure> {
        match self.login(section)? {
            Login::Digest(users) => {
                let (user, password) = users.own().ok_or_else(|| {
                    self.failure(section, "the login module needs username and password; add both")
                })?;
                Ok(Initiator::Digest { user: user.to_owned(), password: password.to_owned() })
            }
            Login::Kerberos(login) => {
                let parts = service_principal
                    .split_once('/')
                    .filter(|(service, host)| !service.is_empty() && !host.contains(['/', '@']));
                let Some((service, host)) = parts else {
                    let message = format!(
                        "quorum.auth.kerberos.servicePrincipal={service_principal} is wrong; \
                         allowed: service/host, or service/{ANY_HOST} for the host of each member"
                    );
                    return Err(Failure { exit_code: EXIT_INVALID_INVOCATION, message });
                };
                let login = open_initiator(&login).map_err(|error| self.failure(section, error))?;
                Ok(Initiator::Kerberos {
                    login,
                    service: service.to_owned(),
                    host: host.to_owned(),
                })
            }
        }
    }
}

/// Prepares for logging in to others, and looks for the keys or the ticket that this takes. The
/// library itself would miss them only when the first server is dialled. No KDC is asked, so
/// members may start before it.
fn open_initiator(login: &KerberosLogin) -> Result<oxkeeper_kerberos::Initiator, String> {
    let kerberos = Kerberos::load().map_err(|error| error.to_string())?;
    let initiator = kerberos.initiator(login).map_err(|error| error.to_string())?;
    if login.keytab.is_some() {
        kerberos.acceptor(login).map_err(|error| error.to_string())?;
    } else {
        initiator.context_of("any/host").map_err(|error| {
            let cache = login
                .ticket_cache
                .as_ref()
                .map_or_else(String::new, |cache| format!("ticketCache={cache}: "));
            format!("{cache}{error}; get a ticket with kinit, or use a keytab")
        })?;
    }
    Ok(initiator)
}
