//! SASL authentication between servers (`quorum.auth.*`): loads the credentials from the JAAS file
//! and starts each exchange.

use log::info;
use oxkeeper_config::ensemble::{EnsembleConfig, QuorumSaslOptions};
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_kerberos::{Kerberos, KerberosError};
use oxkeeper_sasl::{
    DigestAcceptor, DigestInitiator, GssAcceptor, GssInitiator, JaasFile, Login, Members,
    QuorumAcceptor, QuorumInitiator, Service,
};
use oxkeeper_server_runtime::sasl::peer_tickets::{ANY_HOST, PeerTickets, ServicePrincipal};
use oxkeeper_server_runtime::sasl::{
    Acceptor, jaas_file, kerberos_settings, kerberos_watch, open_section, read_jaas,
};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

/// How servers authenticate to each other.
pub(crate) struct QuorumSasl {
    /// Whether a server that connects must authenticate.
    pub(crate) is_required: bool,
    acceptor: Acceptor,
    /// `None`: this server does not authenticate to others.
    initiator: Option<Initiator>,
}

/// One authentication to another server.
pub(crate) struct Attempt {
    /// Creates and verifies the packets.
    pub exchange: QuorumInitiator,
    /// The key version of the Kerberos ticket in use.
    key_version: Option<u32>,
}

/// How this server authenticates to others.
enum Initiator {
    Digest {
        user: String,
        password: String,
    },
    Kerberos {
        tickets: Arc<PeerTickets>,
        /// The keytab is watched for changes while this handle exists. `None` with a ticket cache.
        _keytab: Option<Arc<oxkeeper_kerberos::Acceptor>>,
    },
}

/// Why a JAAS login module cannot authenticate this server.
#[derive(Debug, thiserror::Error)]
enum InitiatorError {
    #[error("the login module needs username and password; add both")]
    NoUser,
    #[error(transparent)]
    Kerberos(KerberosError),
}

impl QuorumSasl {
    /// Reads the JAAS file. As in ZooKeeper, both of its sections must be valid even if they are
    /// not used yet. Returns `None` if servers do not authenticate.
    ///
    /// # Errors
    /// The file or one of its sections is missing or wrong. The exit code is Java's.
    pub(crate) fn open(
        config: &ServerConfig,
        options: &QuorumSaslOptions,
    ) -> Result<Option<Self>, Failure> {
        if !options.enabled {
            return Ok(None);
        }

        let path = &jaas_file(config).ok_or_else(|| {
            Failure::unexpected(
                "quorum.auth.enableSasl=true needs a JAAS file: set \
                 -Djava.security.auth.login.config=FILE in SERVER_JVMFLAGS"
                    .to_owned(),
            )
        })?;
        let file =
            Sections { config, path, file: read_jaas(config, path).map_err(Failure::unexpected)? };
        let acceptor = file.acceptor(&options.server_section)?;
        let initiator = file.initiator(&options.learner_section, &options.service_principal)?;
        if matches!(acceptor, Acceptor::Digest(_)) || matches!(initiator, Initiator::Digest { .. })
        {
            check_digest_allowed(config, path)?;
        }

        info!(
            "quorum.auth: connecting servers {} authenticate; outgoing connections {}",
            if options.server_requires_sasl { "must" } else { "may" },
            if options.learner_requires_sasl {
                "are authenticated"
            } else {
                "are not authenticated"
            }
        );
        Ok(Some(Self {
            is_required: options.server_requires_sasl,
            acceptor,
            initiator: options.learner_requires_sasl.then_some(initiator),
        }))
    }

    /// Whether this server authenticates to others.
    pub(crate) fn has_initiator(&self) -> bool {
        self.initiator.is_some()
    }

    /// Returns the tickets for the other members, if this server authenticates with Kerberos.
    pub(crate) fn tickets(&self) -> Option<&PeerTickets> {
        match self.initiator.as_ref()? {
            Initiator::Kerberos { tickets, .. } => Some(tickets),
            Initiator::Digest { .. } => None,
        }
    }

    /// Keeps tickets for all other members, also for those that are only proposed.
    pub(crate) fn set_members(&self, ensemble: &EnsembleConfig) {
        let Some(tickets) = self.tickets() else { return };
        let (config, proposed) = ensemble.dialable_configs();
        let members = proposed.iter().chain([&config]).flat_map(|config| &config.members);
        let others = members.filter(|(sid, _)| **sid != ensemble.my_id);
        let addresses = others.flat_map(|(_, member)| &member.addresses);
        tickets.set_hosts(addresses.filter(|it| !it.is_wildcard()).map(|it| it.host.as_str()));
    }

    /// Begins the authentication of a server that has connected. `hosts` are those of the members.
    pub(crate) fn accept(&self, hosts: &[String]) -> QuorumAcceptor {
        match &self.acceptor {
            Acceptor::Digest(users) => {
                let acceptor =
                    DigestAcceptor::new(Service::Servers, users.clone(), oxkeeper_tls::random());
                QuorumAcceptor::new(Box::new(acceptor), Members::AnyUser, self.is_required)
            }
            Acceptor::Kerberos(acceptor) => {
                let acceptor = GssAcceptor::new(acceptor.context());
                QuorumAcceptor::new(
                    Box::new(acceptor),
                    Members::Hosts(hosts.to_vec()),
                    self.is_required,
                )
            }
        }
    }

    /// Begins to authenticate to the server on this host. Returns `None` if this server does not
    /// authenticate. Waits for a KDC if there is no valid ticket.
    ///
    /// # Errors
    /// Kerberos has no credentials for this server.
    pub(crate) fn dial(&self, host: &str) -> Result<Option<Attempt>, KerberosError> {
        let mut key_version = None;
        let initiator: Box<dyn oxkeeper_sasl::Initiator> = match &self.initiator {
            None => return Ok(None),
            Some(Initiator::Digest { user, password }) => Box::new(DigestInitiator::new(
                Service::Servers,
                user,
                password,
                Some(user),
                oxkeeper_tls::random(),
            )),
            Some(Initiator::Kerberos { tickets, .. }) => {
                let ticket = tickets.ticket(host)?;
                key_version = Some(ticket.key_version);
                Box::new(GssInitiator::new(ticket.context()))
            }
        };
        Ok(Some(Attempt { exchange: QuorumInitiator::new(initiator), key_version }))
    }

    /// Records a failed attempt, so that the next one uses another ticket.
    pub(crate) fn on_rejected(&self, host: &str, attempt: &Attempt) {
        if let Some((tickets, key_version)) = self.tickets().zip(attempt.key_version) {
            tickets.on_rejected(host, key_version);
        }
    }
}

/// Rejects DIGEST-MD5 if `fips-mode` is set to true. ZooKeeper also rejects it by default.
fn check_digest_allowed(config: &ServerConfig, jaas_file: &Path) -> Result<(), Failure> {
    match config.properties.0.get("zookeeper.fips-mode") {
        Some(mode) if mode.eq_ignore_ascii_case("true") => {
            let message = format!(
                "{}: FIPS does not allow DIGEST-MD5 for quorum authentication: set \
                 fips-mode=false, or use Kerberos",
                jaas_file.display()
            );
            return Err(Failure::invalid(message));
        }
        Some(_) => {}
        None => info!(
            "Quorum authentication uses DIGEST-MD5: members that run Apache ZooKeeper need \
             fips-mode=false for it"
        ),
    }
    Ok(())
}

/// The sections of the JAAS file, with its path for error messages.
struct Sections<'a> {
    config: &'a ServerConfig,
    path: &'a Path,
    file: JaasFile,
}

impl Sections<'_> {
    fn open<T, E: fmt::Display>(
        &self,
        section: &str,
        open: impl Fn(&Login) -> Result<T, E>,
    ) -> Result<T, Failure> {
        let path = self.path.display();
        let logins = self.file.logins(section).map_err(|error| {
            Failure::unexpected(format!("{path}, for quorum authentication: {error}"))
        })?;
        let location = format!("{path}, section {section}, for quorum authentication");
        open_section(self.config, logins, &location, open)
    }

    fn acceptor(&self, section: &str) -> Result<Acceptor, Failure> {
        self.open(section, |login| Acceptor::open(self.config, login))
    }

    fn initiator(&self, section: &str, service_principal: &str) -> Result<Initiator, Failure> {
        let initiator = self.open::<_, InitiatorError>(section, |login| match login {
            Login::Digest(users) => {
                let (user, password) = users.own_credentials().ok_or(InitiatorError::NoUser)?;
                Ok(Some(Initiator::Digest { user: user.to_owned(), password: password.to_owned() }))
            }
            Login::Kerberos(login) => {
                let Some(target) = ServicePrincipal::parse(service_principal) else {
                    return Ok(None);
                };

                let login = kerberos_settings(self.config).with_login_defaults(login);
                let initiator = Kerberos::load()
                    .and_then(|kerberos| kerberos.checked_initiator(&login))
                    .map_err(InitiatorError::Kerberos)?;

                let tickets = PeerTickets::new(initiator, target);
                kerberos_watch::set_tickets(&tickets);
                let _keytab = kerberos_watch::open_keytab(&login).ok();
                Ok(Some(Initiator::Kerberos { tickets, _keytab }))
            }
        })?;

        initiator.ok_or_else(|| {
            Failure::invalid(format!(
                "quorum.auth.kerberos.servicePrincipal={service_principal} is invalid; allowed: \
                 service/host, or service/{ANY_HOST} for the host of each member, with or without \
                 @REALM"
            ))
        })
    }
}
