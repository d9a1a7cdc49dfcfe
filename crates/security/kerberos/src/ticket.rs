//! Tickets that are fetched before they are needed. Each has its own cache, so a request to the KDC
//! never blocks or discards a ticket that is in use.

use crate::KerberosError;
use crate::context::{Context, Credential, Kind, Owned};
use crate::initiator::ServiceName;
use crate::krb5::MemoryCache;
use oxkeeper_sasl::GssContext;
use std::ptr::null_mut;
use std::sync::Arc;

/// A ticket-granting ticket (TGT).
#[derive(Clone)]
pub struct GrantingTicket {
    pub(crate) credential: Arc<Credential>,
    /// The remaining lifetime when it was fetched.
    pub lifetime_s: u32,
}

/// A ticket for one service.
#[derive(Clone)]
pub struct ServiceTicket {
    pub(crate) credential: Arc<Credential>,
    /// The name that the KDC knows.
    pub(crate) target: Arc<Owned>,
    /// The remaining lifetime when it was fetched.
    pub lifetime_s: u32,
    /// The version number (kvno) of the service's key, or 0 if the ticket has none.
    pub key_version: u32,
}

/// Why a ticket could not be fetched.
#[derive(Debug)]
pub struct FetchError {
    /// What has failed.
    pub cause: KerberosError,
    /// Whether the KDC has rejected the key. Each such attempt counts towards an account lockout.
    pub is_key_rejected: bool,
}

impl From<KerberosError> for FetchError {
    fn from(cause: KerberosError) -> Self {
        Self { cause, is_key_rejected: false }
    }
}

impl GrantingTicket {
    /// Asks the KDC for a new service ticket, and waits for it.
    pub fn fetch(&self, service: ServiceName) -> Result<ServiceTicket, KerberosError> {
        let context = service.context(Arc::new(self.copy()?))?;
        context.fetch_ticket().map_err(|refusal| KerberosError::Library(refusal.to_string()))
    }

    /// Copies the TGT into a new cache, so that the service ticket is stored there.
    fn copy(&self) -> Result<Credential, KerberosError> {
        let library = self.credential.owned.library;
        let calls = library.open()?;
        let cache = MemoryCache::new(library)?;
        calls.store(self.credential.owned.handle, &cache.name)?;

        // An empty keytab keeps the library from renewing the TGT with the system's keytab.
        let store = [(c"ccache", &*cache.name), (c"client_keytab", c"MEMORY:oxkeeper-empty")];
        let (handle, _) = calls.acquire_ticket(null_mut(), &store)?;
        Ok(Credential::new(Owned::new(library, handle, Kind::Credential), Some(Arc::new(cache))))
    }
}

impl ServiceTicket {
    /// A context for `GssInitiator`. It needs no KDC until the ticket expires.
    pub fn context(&self) -> Box<dyn GssContext> {
        let no_aliases = Box::new(std::iter::empty());
        Box::new(Context::for_target(self.credential.clone(), self.target.clone(), no_aliases))
    }
}
