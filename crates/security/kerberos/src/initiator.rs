//! The credentials for authenticating to others, from a keytab or a ticket cache.

use crate::context::{Aliases, Context, Credential, Kind, Owned, c_string, full_name};
use crate::keytab::Keytab;
use crate::krb5::MemoryCache;
use crate::library::{
    CallError, Handle, Library, Oid, PRINCIPAL_NAME_TYPE, SERVICE_NAME_TYPE, Store,
};
use crate::{FetchError, GrantingTicket, KerberosError};
use oxkeeper_sasl::{GssContext, KerberosLogin};
use std::ffi::CString;
use std::ptr::null_mut;
use std::sync::Arc;

/// The candidate names of a service. Each is tried only if the KDC knows none of the earlier ones.
pub struct ServiceName {
    first: String,
    kind: &'static Oid,
    aliases: Aliases,
}

impl ServiceName {
    /// A service on a host. For the first candidate, the library canonicalises the host through
    /// DNS, or appends the local domain. ZooKeeper servers use the host as it is written, so that
    /// form is the second candidate.
    pub fn on_host(service: &str, host: &str) -> Self {
        let aliases =
            Box::new(std::iter::once((format!("{service}/{host}"), &PRINCIPAL_NAME_TYPE)));
        Self { first: format!("{service}@{host}"), kind: &SERVICE_NAME_TYPE, aliases }
    }

    /// A principal `service/host@REALM` that is taken as it is, without a DNS lookup.
    pub fn principal(principal: &str) -> Self {
        let aliases = Box::new(std::iter::empty());
        Self { first: principal.to_owned(), kind: &PRINCIPAL_NAME_TYPE, aliases }
    }

    /// Appends further names, which are computed only when they are needed.
    #[must_use]
    pub fn or_else(self, fallback: impl FnOnce() -> Option<Self> + Send + 'static) -> Self {
        let names = |name: Self| std::iter::once((name.first, name.kind)).chain(name.aliases);
        let further = std::iter::once_with(fallback).flatten().flat_map(names);
        Self { aliases: Box::new(self.aliases.chain(further)), ..self }
    }

    pub(crate) fn context(self, credential: Arc<Credential>) -> Result<Context, KerberosError> {
        let target = Owned::resolved_name(credential.owned.library, &self.first, self.kind)?;
        Ok(Context::for_target(credential, Arc::new(target), self.aliases))
    }
}

/// Authenticates this process to services. Threads share it.
pub struct Initiator {
    library: &'static Library,
    principal: Option<String>,
    /// Tried in this order.
    sources: Vec<Source>,
    /// The tickets that were obtained on demand with the keytab.
    cache: Arc<MemoryCache>,
}

enum Source {
    /// The cache of `kinit`; `None` for the default one.
    TicketCache(Option<CString>),
    Keytab(Keytab),
}

impl Initiator {
    pub(crate) fn new(
        library: &'static Library,
        login: &KerberosLogin,
    ) -> Result<Self, KerberosError> {
        let mut sources = Vec::new();
        // As in Java, a ticket from `kinit` takes precedence over the keytab, and may supply the
        // principal.
        if login.uses_ticket_cache {
            sources.push(Source::TicketCache(
                login.ticket_cache.as_deref().map(c_string).transpose()?,
            ));
        }

        match (&login.keytab, &login.principal) {
            (Some(file), Some(principal)) => {
                // This only checks that the path has no NUL character.
                c_string(file)?;
                // An unusable name is reported by the first authentication.
                let principal = full_name(library, principal).unwrap_or_else(|_| principal.clone());
                sources.push(Source::Keytab(Keytab::new(file, principal)));
            }
            _ if !sources.is_empty() => {}
            (Some(_), None) => return Err(KerberosError::Incomplete("principal")),
            (None, _) => {
                return Err(KerberosError::Incomplete(
                    "keyTab with useKeyTab=true, nor useTicketCache=true",
                ));
            }
        }

        let cache = Arc::new(MemoryCache::new(library)?);
        Ok(Self { library, principal: login.principal.clone(), sources, cache })
    }

    /// Returns a context for authenticating to a service, for `GssInitiator`. This call and the
    /// context's steps may block on the KDC for as long as `krb5.conf` allows.
    pub fn context_for(&self, service: ServiceName) -> Result<Box<dyn GssContext>, KerberosError> {
        // Acquired each time, so that the library renews the TGT before it expires.
        let ticket = self.acquire(&self.cache, false).map_err(|error| error.cause)?;
        Ok(Box::new(service.context(ticket.credential)?))
    }

    /// [`Self::context_for`] with [`ServiceName::on_host`].
    pub fn context(&self, service: &str, host: &str) -> Result<Box<dyn GssContext>, KerberosError> {
        self.context_for(ServiceName::on_host(service, host))
    }

    /// Checks that there is a valid ticket, or that the keytab yields one. May wait for the KDC.
    pub fn check_ticket(&self) -> Result<(), KerberosError> {
        self.acquire(&self.cache, true).map(drop).map_err(|error| error.cause)
    }

    /// Returns the TGT of `kinit`, or else asks the KDC for a new one and waits for it.
    pub fn fetch_granting_ticket(&self) -> Result<GrantingTicket, FetchError> {
        self.acquire(&Arc::new(MemoryCache::new(self.library)?), true)
    }

    /// Acquires a credential from the first source that has a valid ticket. If `needs_ticket` is
    /// false, the last source is used without checking its ticket, and the lifetime is reported as
    /// 0.
    fn acquire(
        &self,
        cache: &Arc<MemoryCache>,
        needs_ticket: bool,
    ) -> Result<GrantingTicket, FetchError> {
        let name = self
            .principal
            .as_deref()
            .map(|name| Owned::name(self.library, name, &PRINCIPAL_NAME_TYPE))
            .transpose()?;
        let name = name.as_ref().map_or(null_mut(), |name| name.handle);

        let mut errors = Vec::new();
        for (index, source) in self.sources.iter().enumerate() {
            let needs_ticket = needs_ticket || index + 1 < self.sources.len();
            match source.acquire(self.library, name, cache, needs_ticket) {
                Ok((handle, lifetime_s)) => {
                    let owned = Owned::new(self.library, handle, Kind::Credential);
                    let credential = Arc::new(Credential::new(owned, Some(cache.clone())));
                    return Ok(GrantingTicket { credential, lifetime_s });
                }
                Err(error) => errors.push(error),
            }
        }

        let text = errors.iter().map(CallError::to_string).collect::<Vec<_>>().join("; ");
        let is_key_rejected = matches!(errors.last(), Some(CallError::KeyRejected(_)));
        Err(FetchError { cause: KerberosError::Library(text), is_key_rejected })
    }

    /// Checks that credentials exist, even if they have expired.
    pub(crate) fn check_credentials(&self) -> Result<(), KerberosError> {
        self.acquire(&self.cache, false).map(drop).map_err(|error| error.cause)
    }
}

impl Source {
    fn acquire(
        &self,
        library: &'static Library,
        name: Handle,
        cache: &MemoryCache,
        needs_ticket: bool,
    ) -> Result<(Handle, u32), CallError> {
        let calls = library.open()?;

        let acquire = |store: &Store| {
            if needs_ticket {
                calls.acquire_ticket(name, store)
            } else {
                calls.acquire(name, store).map(|handle| (handle, 0))
            }
        };
        let keytab = match self {
            Self::TicketCache(None) => return acquire(&[]),
            Self::TicketCache(Some(file)) => return acquire(&[(c"ccache", file)]),
            Self::Keytab(keytab) => keytab,
        };

        let path =
            c_string(&keytab.path()).map_err(|error| CallError::Failed(error.to_string()))?;
        acquire(&[(c"client_keytab", &path), (c"ccache", &cache.name)]).map_err(|cause| {
            // When initiating, the library silently skips a keytab that it cannot use. Acquiring
            // from it for accepting reveals the reason.
            match calls.acquire_keys(name, &path) {
                Ok(handle) => {
                    drop(Owned::new(library, handle, Kind::Credential));
                    cause
                }
                Err(cause) => CallError::Keytab { file: keytab.file.clone(), cause: cause.into() },
            }
        })
    }
}
