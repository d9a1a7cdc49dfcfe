//! Client-side SASL authentication: produces the tokens for the server from a JAAS section.

use crate::properties::Properties;
use oxkeeper_kerberos::{
    Initiator as Tickets, Kerberos, KerberosError, ServiceName, canonical_host,
};
use oxkeeper_sasl::{DigestInitiator, GssInitiator, Initiator, InitiatorStep, Service};
use std::fmt;
use std::net::IpAddr;

/// Who the client is, and how it proves that.
pub(crate) struct Login {
    mechanism: Mechanism,
    server: ServerName,
}

enum Mechanism {
    Digest { user: String, password: String },
    Kerberos { tickets: Tickets, principal: String, uses_ticket_cache: bool },
}

/// How Kerberos names the servers.
struct ServerName {
    /// `zookeeper.server.principal`, else the service of `zookeeper.sasl.client.username`.
    service: String,
    /// The host in `zookeeper.server.principal`.
    host: Option<String>,
    /// The servers' realm. If it is set, the principal is used literally, without DNS lookups.
    realm: Option<String>,
    /// Whether Java's client would use the canonical name of the server's address.
    canonicalizes: bool,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.mechanism {
            Mechanism::Digest { user, .. } => write!(f, "DIGEST-MD5 as {user:?}"),
            Mechanism::Kerberos { principal, .. } => write!(f, "GSSAPI as {principal:?}"),
        }
    }
}

/// Why a section of the JAAS file cannot be used to authenticate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// DIGEST-MD5 without `username` or `password`.
    #[error("the login module has no username and password; add both (user_NAME is for servers)")]
    NoUser,
    /// DIGEST-MD5 although `zookeeper.fips-mode=true` forbids it.
    #[error(
        "zookeeper.fips-mode=true forbids DIGEST-MD5; remove it, or authenticate with Kerberos"
    )]
    Fips,
    /// Kerberos cannot be used.
    #[error("{0}")]
    Kerberos(KerberosError),
    /// The file of `java.security.krb5.conf` cannot be passed to the system's library, because the
    /// process already has several threads.
    #[error(
        "cannot apply java.security.krb5.conf={0} after the process has started threads; load the \
         properties earlier, or set the environment variable KRB5_CONFIG={0}"
    )]
    Configuration(String),
}

/// The result of a SASL step: the initiator for the next step and what to send, or the reason of a
/// failure for the log.
pub(crate) type Step = Result<(Box<dyn Initiator>, InitiatorStep), String>;

impl Login {
    pub(crate) fn new(
        login: &oxkeeper_sasl::Login,
        properties: &Properties,
    ) -> Result<Self, LoginError> {
        let mechanism = match login {
            oxkeeper_sasl::Login::Digest(users) => {
                // In Java's client this property defaults to true, which would forbid the
                // DIGEST-MD5 that the JAAS section asks for. So only an explicit `true` counts
                // here.
                if properties.is_true("zookeeper.fips-mode", false) {
                    return Err(LoginError::Fips);
                }
                let (user, password) = users.own_credentials().ok_or(LoginError::NoUser)?;
                Mechanism::Digest { user: user.to_owned(), password: password.to_owned() }
            }
            oxkeeper_sasl::Login::Kerberos(login) => {
                let tickets = Kerberos::load()
                    .and_then(|kerberos| kerberos.initiator(login))
                    .map_err(LoginError::Kerberos)?;
                Mechanism::Kerberos {
                    tickets,
                    principal: login.principal.clone().unwrap_or_default(),
                    uses_ticket_cache: login.uses_ticket_cache,
                }
            }
        };
        Ok(Self { server: ServerName::new(properties, &mechanism), mechanism })
    }

    /// Returns whether steps may wait for a KDC.
    pub(crate) fn is_kerberos(&self) -> bool {
        matches!(self.mechanism, Mechanism::Kerberos { .. })
    }

    /// Fails if the login relies on a ticket cache, and there is no valid ticket. May wait for a
    /// KDC.
    pub(crate) fn check_ticket(&self) -> Result<(), LoginError> {
        match &self.mechanism {
            Mechanism::Kerberos { tickets, uses_ticket_cache: true, .. } => {
                tickets.check_ticket().map_err(LoginError::Kerberos)
            }
            _ => Ok(()),
        }
    }

    /// Begins to authenticate to the server at a host. May wait for a KDC.
    pub(crate) fn begin(&self, host: &str, address: IpAddr) -> Step {
        let initiator: Box<dyn Initiator> = match &self.mechanism {
            Mechanism::Digest { user, password } => Box::new(DigestInitiator::new(
                Service::Clients,
                user,
                password,
                None,
                oxkeeper_tls::random(),
            )),
            Mechanism::Kerberos { tickets, .. } => {
                let context = tickets.context_for(self.server.service_name(host, address));
                Box::new(GssInitiator::new(context.map_err(|error| error.to_string())?))
            }
        };
        advance(initiator, &[])
    }

    /// Continues with the server's token. May wait for a KDC.
    pub(crate) fn step(&self, initiator: Box<dyn Initiator>, token: &[u8]) -> Step {
        if token.is_empty() && matches!(self.mechanism, Mechanism::Digest { .. }) {
            // A DIGEST-MD5 server never sends an empty token in a successful exchange. One comes
            // from a server without SASL, or from one that keeps the connection open after a failed
            // authentication.
            return Err(
                "the server has no SASL configuration, or rejected the credentials; check the \
                 Server section of its JAAS file"
                    .to_owned(),
            );
        }
        advance(initiator, token)
    }
}

fn advance(mut initiator: Box<dyn Initiator>, token: &[u8]) -> Step {
    let next = initiator.step(token).map_err(|refusal| refusal.to_string())?;
    Ok((initiator, next))
}

impl ServerName {
    fn new(properties: &Properties, mechanism: &Mechanism) -> Self {
        let principal = properties.get("zookeeper.server.principal");
        let (name, named_realm) = match principal.and_then(|name| name.split_once('@')) {
            Some((name, realm)) => (Some(name), Some(realm)),
            None => (principal, None),
        };
        let (service, host) = match name.map(|name| name.split_once('/').unwrap_or((name, ""))) {
            Some((service, host)) => (service, Some(host).filter(|host| !host.is_empty())),
            None => (properties.get("zookeeper.sasl.client.username").unwrap_or("zookeeper"), None),
        };

        let own_realm = || match mechanism {
            Mechanism::Kerberos { principal, .. } => {
                principal.split_once('@').map(|(_, realm)| realm)
            }
            Mechanism::Digest { .. } => None,
        };

        // Setting a realm disables canonicalisation: only without one does the library resolve the
        // host's canonical name, as `krb5.conf` allows, and derive the realm from it. So
        // `zookeeper.server.realm` is used only if the host needs no canonicalisation, and our own
        // realm only if canonicalisation is disabled.
        let is_literal = !properties.is_true("zookeeper.sasl.client.canonicalize.hostname", true);
        let canonicalizes = !is_literal && host.is_none();
        let configured_realm =
            if canonicalizes { None } else { properties.get("zookeeper.server.realm") };
        let fallback_realm = || if is_literal { own_realm() } else { None };
        let realm = named_realm.or(configured_realm).or_else(fallback_realm);

        Self {
            service: service.to_owned(),
            host: host.map(str::to_owned),
            realm: realm.map(str::to_owned),
            canonicalizes,
        }
    }

    fn service_name(&self, host: &str, address: IpAddr) -> ServiceName {
        let service = self.service.clone();
        let host = self.host.as_deref().unwrap_or(host).to_owned();
        if let Some(realm) = &self.realm {
            return ServiceName::principal(&format!("{service}/{host}@{realm}"));
        }

        let names = ServiceName::on_host(&service, &host);
        if !self.canonicalizes {
            return names;
        }
        names.or_else(move || {
            let canonical = canonical_host(address).filter(|canonical| *canonical != host)?;
            Some(ServiceName::on_host(&service, &canonical))
        })
    }
}
