//! GSSAPI credentials from keytabs or ticket caches, and the security contexts that servers and
//! clients establish with them.

use crate::library::{
    Buffer, CallError, Handle, KRB5_MECHANISM, KeyValue, Library, LibraryGuard,
    PRINCIPAL_NAME_TYPE, SERVICE_NAME_TYPE, UNKNOWN_KEY_VERSION, UNKNOWN_PRINCIPAL,
};
use crate::token::InitialToken;
use crate::{KerberosError, replay, settings};
use oxkeeper_sasl::{GssContext, GssStep, KerberosLogin, Refusal};
use std::ffi::{CStr, CString};
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// `GSS_S_CONTINUE_NEEDED`.
const CONTINUE_NEEDED: u32 = 1;
/// `GSS_C_MUTUAL_FLAG`, `GSS_C_REPLAY_FLAG`, `GSS_C_SEQUENCE_FLAG` and `GSS_C_INTEG_FLAG`.
const FLAGS: u32 = 2 | 4 | 8 | 32;

/// An object of the library, which is released on drop.
struct Owned {
    library: &'static Library,
    handle: Handle,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Name,
    Credential,
    Context,
}

// SAFETY: the library's objects belong to no thread. Names and credentials, which are shared, are
// locked or never changed by it; contexts have one owner.
unsafe impl Send for Owned {}
// SAFETY: as above.
unsafe impl Sync for Owned {}

impl Drop for Owned {
    fn drop(&mut self) {
        // At the end of the process, the system takes the memory.
        let Ok(library) = self.library.open() else { return };
        let mut minor = 0;
        // SAFETY: the handle is null, or is an object of the library of this kind, and
        // nobody uses it any more.
        unsafe {
            match self.kind {
                Kind::Name => (library.gss_release_name)(&mut minor, &mut self.handle),
                Kind::Credential => (library.gss_release_cred)(&mut minor, &mut self.handle),
                Kind::Context => {
                    (library.gss_delete_sec_context)(&mut minor, &mut self.handle, null_mut())
                }
            };
        }
    }
}

impl Owned {
    fn new(library: &'static Library, handle: Handle, kind: Kind) -> Self {
        Self { library, handle, kind }
    }

    fn name(
        library: &'static Library,
        name: &str,
        kind: &crate::library::Oid,
    ) -> Result<Self, KerberosError> {
        let handle = library.open()?.import(name, kind)?;
        Ok(Self::new(library, handle, Kind::Name))
    }

    /// Returns the text of a name.
    fn display(&self) -> Result<String, Refusal> {
        let library = self.library.open()?;
        let (mut minor, mut name) = (0, Buffer::empty());
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major =
            unsafe { (library.gss_display_name)(&mut minor, self.handle, &mut name, null_mut()) };
        let name = library.take(name);
        library.check(major, minor)?;
        String::from_utf8(name)
            .map_err(|_| Refusal::Kerberos("the principal is not valid UTF-8".to_owned()))
    }
}

fn text(text: &str) -> Result<CString, KerberosError> {
    CString::new(text).map_err(|_| KerberosError::Name(text.to_owned()))
}

/// Lets others log in with the keys of a keytab. Threads share it.
pub struct Acceptor(Arc<Keys>);

struct Keys {
    credential: Arc<Owned>,
    /// A credential without a name, for which the library tries every key in the keytab.
    any_key: Arc<Owned>,
    /// With its realm.
    principal: String,
    clock_skew_s: u32,
}

impl Acceptor {
    pub(crate) fn new(
        library: &'static Library,
        login: &KerberosLogin,
    ) -> Result<Self, KerberosError> {
        let principal = login.principal.as_deref().ok_or(KerberosError::Incomplete("principal"))?;
        let file = login
            .keytab
            .as_deref()
            .ok_or(KerberosError::Incomplete("keyTab with useKeyTab=true"))?;
        let keytab = text(file)?;
        let name = Owned::name(library, principal, &PRINCIPAL_NAME_TYPE)?;
        let acquire = |name| {
            (library.open().and_then(|calls| calls.acquire_keys(name, &keytab)))
                .map(|handle| Arc::new(Owned::new(library, handle, Kind::Credential)))
                .map_err(|cause| CallError::Keytab { file: file.to_owned(), cause: cause.into() })
        };
        Ok(Self(Arc::new(Keys {
            credential: acquire(name.handle)?,
            any_key: acquire(null_mut())?,
            principal: full_name(library, principal)?,
            clock_skew_s: settings::clock_skew_s(),
        })))
    }

    /// A context for one login, to be given to `GssAcceptor`. It never waits for the network.
    pub fn context(&self) -> Box<dyn GssContext> {
        Context::boxed(Arc::clone(&self.0.credential), Side::Acceptor(Arc::clone(&self.0)))
    }
}

/// Logs in to others. Threads share it.
pub struct Initiator {
    library: &'static Library,
    principal: Option<String>,
    /// Tried in this order.
    sources: Vec<Source>,
}

/// Where tickets are, or keys to get them with.
struct Source {
    keytab: Option<String>,
    /// The credential store, as `gss_acquire_cred_from` takes it.
    store: Vec<(&'static CStr, CString)>,
}

impl Initiator {
    pub(crate) fn new(
        library: &'static Library,
        login: &KerberosLogin,
    ) -> Result<Self, KerberosError> {
        // Tickets that are got with a keytab are kept in memory, apart from those of others in this
        // process.
        static CACHES: AtomicU32 = AtomicU32::new(0);
        let mut sources = Vec::new();
        // As in Java, a ticket from `kinit` takes precedence over the keytab, and may supply the
        // principal.
        if login.uses_ticket_cache {
            let cache = login.ticket_cache.as_deref().map(text).transpose()?;
            sources.push(Source {
                keytab: None,
                store: cache.into_iter().map(|cache| (c"ccache", cache)).collect(),
            });
        }
        match &login.keytab {
            Some(keytab) if login.principal.is_some() => {
                let cache = format!("MEMORY:oxkeeper-{}", CACHES.fetch_add(1, Ordering::Relaxed));
                let store = vec![(c"client_keytab", text(keytab)?), (c"ccache", text(&cache)?)];
                sources.push(Source { keytab: Some(keytab.clone()), store });
            }
            _ if !sources.is_empty() => {}
            Some(_) => return Err(KerberosError::Incomplete("principal")),
            None => {
                return Err(KerberosError::Incomplete(
                    "keyTab with useKeyTab=true, nor useTicketCache=true",
                ));
            }
        }
        Ok(Self { library, principal: login.principal.clone(), sources })
    }

    /// A context for logging in to a service on a host, to be given to `GssInitiator`. Both this
    /// and the context's steps may wait for the KDC, as long as `krb5.conf` allows: call them on a
    /// thread that may.
    pub fn context(&self, service: &str, host: &str) -> Result<Box<dyn GssContext>, KerberosError> {
        // The library asks name servers for the host's own name, or appends the local domain.
        // Java's members take the host as it is written, so that name is tried if the KDC knows no
        // other.
        let literal =
            Owned::name(self.library, &format!("{service}/{host}"), &PRINCIPAL_NAME_TYPE).ok();
        self.context_with(
            Owned::name(self.library, &format!("{service}@{host}"), &SERVICE_NAME_TYPE)?,
            literal,
        )
    }

    /// As [`Self::context`], for a principal `service/host@REALM` that is taken as it is: no name
    /// server is asked about its host.
    pub fn context_for_principal(
        &self,
        principal: &str,
    ) -> Result<Box<dyn GssContext>, KerberosError> {
        self.context_with(Owned::name(self.library, principal, &PRINCIPAL_NAME_TYPE)?, None)
    }

    fn context_with(
        &self,
        target: Owned,
        spare: Option<Owned>,
    ) -> Result<Box<dyn GssContext>, KerberosError> {
        Ok(Context::boxed(Arc::new(self.credential(false)?), Side::Initiator { target, spare }))
    }

    /// Checks that there is a valid ticket, or that the keytab yields one. May wait for the KDC.
    pub fn check_ticket(&self) -> Result<(), KerberosError> {
        self.credential(true).map(drop)
    }

    /// Returns the credential of the first source that has a valid ticket. Unless `needs_ticket`,
    /// the last source need not have one.
    fn credential(&self, needs_ticket: bool) -> Result<Owned, KerberosError> {
        let name = self
            .principal
            .as_deref()
            .map(|name| Owned::name(self.library, name, &PRINCIPAL_NAME_TYPE))
            .transpose()?;
        let name = name.as_ref().map_or(null_mut(), |name| name.handle);
        let calls = self.library.open()?;
        let mut errors = Vec::new();
        for (index, source) in self.sources.iter().enumerate() {
            // Each time again, so that tickets are renewed before they expire.
            match source.acquire(&calls, name, needs_ticket || index + 1 < self.sources.len()) {
                Ok(handle) => return Ok(Owned::new(self.library, handle, Kind::Credential)),
                Err(complaint) => errors.push(complaint.to_string()),
            }
        }
        Err(KerberosError::Library(errors.join("; ")))
    }
}

impl Source {
    fn acquire(
        &self,
        calls: &LibraryGuard,
        name: Handle,
        needs_ticket: bool,
    ) -> Result<Handle, CallError> {
        let store: Vec<_> = self
            .store
            .iter()
            .map(|(key, value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() })
            .collect();
        let acquired = if needs_ticket {
            calls.acquire_ticket(name, &store)
        } else {
            calls.acquire(name, &store)
        };
        let Some(file) = &self.keytab else { return acquired };
        acquired.map_err(|cause| {
            // When initiating, the library silently skips a keytab that it cannot use. Acquiring
            // from it for accepting reveals the reason.
            match calls.acquire_keys(name, &self.store[0].1) {
                Ok(mut credential) => {
                    // SAFETY: the library has made the credential, and nobody uses it.
                    unsafe { (calls.gss_release_cred)(&mut 0, &mut credential) };
                    cause
                }
                Err(reason) => CallError::Keytab { file: file.clone(), cause: Box::new(reason) },
            }
        })
    }
}

enum Side {
    Acceptor(Arc<Keys>),
    Initiator {
        /// The service that we log in to.
        target: Owned,
        /// Another name of that service, in case the KDC does not know the first.
        spare: Option<Owned>,
    },
}

struct Context {
    credential: Arc<Owned>,
    side: Side,
    context: Owned,
    /// The principal of the side that has dialled, where we have accepted.
    peer: Option<Owned>,
}

impl Context {
    fn boxed(credential: Arc<Owned>, side: Side) -> Box<dyn GssContext> {
        let context = Owned::new(credential.library, null_mut(), Kind::Context);
        Box::new(Self { credential, side, context, peer: None })
    }

    fn reset(&mut self) {
        self.context = Owned::new(self.credential.library, null_mut(), Kind::Context);
    }

    fn accept(&mut self, token: &[u8], keys: &Keys) -> Result<GssStep, Refusal> {
        let parsed = InitialToken::parse(token);
        let step = match self.advance(token) {
            // Keytabs that are made from a password, as for Active Directory, often have the right
            // key under another version number. Java then takes the newest key. Older libraries,
            // such as that of Red Hat 7, have no wildcard version in keytabs, so the token is
            // changed instead.
            Err(Refusal::Kerberos(text)) if text.contains(UNKNOWN_KEY_VERSION) => {
                let Some(copy) = parsed.as_ref().and_then(InitialToken::without_key_version) else {
                    return Err(Refusal::Kerberos(text));
                };
                self.reset();
                self.advance(&copy).map_err(|refusal| match refusal {
                    Refusal::Kerberos(second) => Refusal::Kerberos(format!(
                        "{text}; retry with the newest key in the keytab: {second}"
                    )),
                    other => other,
                })
            }
            step => step,
        };
        let step = step.or_else(|refusal| self.accept_with_any_key(token, keys).ok_or(refusal))?;
        if step.is_established {
            // Only validated tokens are recorded, so strangers cannot fill the cache.
            let parsed = parsed.ok_or(Refusal::Malformed("not a DER-encoded Kerberos AP-REQ"));
            parsed
                .and_then(|it| {
                    replay::record(it.fingerprint, &self.initiator()?, keys.clock_skew_s)
                })
                .inspect_err(|_| self.reset())?;
        }
        Ok(step)
    }

    /// Of several keys with one version number, the library takes the first and Java the last.
    /// `ktutil` leaves such a keytab after a password change.
    fn accept_with_any_key(&mut self, token: &[u8], keys: &Keys) -> Option<GssStep> {
        self.reset();
        let own = std::mem::replace(&mut self.credential, Arc::clone(&keys.any_key));
        let step = self.advance(token).ok();
        self.credential = own;
        // The keytab may also have the keys of other services.
        let step = step.filter(|_| self.target().is_ok_and(|target| target == keys.principal));
        if step.is_none() {
            self.reset();
        }
        step
    }

    /// Returns the principal whose key has decrypted the ticket.
    fn target(&self) -> Result<String, Refusal> {
        let mut target = Owned::new(self.credential.library, null_mut(), Kind::Name);
        let (library, mut minor) = (self.calls()?, 0);
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (library.gss_inquire_context)(
                &mut minor,
                self.open()?,
                null_mut(),
                &mut target.handle,
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
                null_mut(),
            )
        };
        library.check(major, minor)?;
        target.display()
    }

    fn initiate(&mut self, token: &[u8], spare: Option<Owned>) -> Result<GssStep, Refusal> {
        match (self.advance(token), spare) {
            (Err(Refusal::Kerberos(text)), Some(target)) if text.contains(UNKNOWN_PRINCIPAL) => {
                self.side = Side::Initiator { target, spare: None };
                self.reset();
                self.advance(token).or(Err(Refusal::Kerberos(text)))
            }
            (step, _) => step,
        }
    }

    fn calls(&self) -> Result<LibraryGuard, Refusal> {
        Ok(self.credential.library.open()?)
    }

    /// The functions for messages need a context, which is null before the first step and after a
    /// failure.
    fn open(&self) -> Result<Handle, Refusal> {
        if self.context.handle.is_null() {
            Err(Refusal::Kerberos("no GSSAPI security context is established".to_owned()))
        } else {
            Ok(self.context.handle)
        }
    }

    fn advance(&mut self, token: &[u8]) -> Result<GssStep, Refusal> {
        let library = self.calls()?;
        let (mut minor, mut answer) = (0, Buffer::empty());
        let token = Buffer::borrowed(token);
        let context = &raw mut self.context.handle;
        let major = if let Side::Initiator { target, .. } = &self.side {
            // SAFETY: the pointers are to values that outlive the call, or null where that is
            // allowed.
            unsafe {
                (library.gss_init_sec_context)(
                    &mut minor,
                    self.credential.handle,
                    context,
                    target.handle,
                    &KRB5_MECHANISM,
                    FLAGS,
                    0,
                    null_mut(),
                    &token,
                    null_mut(),
                    &mut answer,
                    null_mut(),
                    null_mut(),
                )
            }
        } else {
            let mut peer = Owned::new(self.credential.library, null_mut(), Kind::Name);
            // SAFETY: as above.
            let major = unsafe {
                (library.gss_accept_sec_context)(
                    &mut minor,
                    context,
                    self.credential.handle,
                    &token,
                    null_mut(),
                    &mut peer.handle,
                    null_mut(),
                    &mut answer,
                    null_mut(),
                    null_mut(),
                    null_mut(),
                )
            };
            self.peer = Some(peer);
            major
        };
        let answer = library.take(answer);
        library.check(major, minor)?;
        Ok(GssStep {
            token: Some(answer).filter(|answer| !answer.is_empty()),
            is_established: major & CONTINUE_NEEDED == 0,
        })
    }
}

impl GssContext for Context {
    fn step(&mut self, token: &[u8]) -> Result<GssStep, Refusal> {
        match &mut self.side {
            Side::Acceptor(keys) => {
                let keys = Arc::clone(keys);
                self.accept(token, &keys)
            }
            Side::Initiator { spare, .. } => {
                let spare = spare.take();
                self.initiate(token, spare)
            }
        }
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Refusal> {
        let library = self.calls()?;
        let (mut minor, mut wrapped) = (0, Buffer::empty());
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (library.gss_wrap)(
                &mut minor,
                self.open()?,
                0,
                0,
                &Buffer::borrowed(message),
                null_mut(),
                &mut wrapped,
            )
        };
        let wrapped = library.take(wrapped);
        library.check(major, minor)?;
        Ok(wrapped)
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Refusal> {
        let library = self.calls()?;
        let (mut minor, mut message) = (0, Buffer::empty());
        // SAFETY: as above.
        let major = unsafe {
            (library.gss_unwrap)(
                &mut minor,
                self.open()?,
                &Buffer::borrowed(token),
                &mut message,
                null_mut(),
                null_mut(),
            )
        };
        let message = library.take(message);
        library.check(major, minor)?;
        Ok(message)
    }

    fn initiator(&mut self) -> Result<String, Refusal> {
        let peer = self.peer.as_ref().filter(|peer| !peer.handle.is_null());
        peer.ok_or_else(|| {
            Refusal::Kerberos("the GSSAPI security context has no peer name".to_owned())
        })?
        .display()
    }
}

/// Returns a principal as the library shows it, with its realm.
pub(crate) fn full_name(library: &'static Library, name: &str) -> Result<String, KerberosError> {
    let name = Owned::name(library, name, &PRINCIPAL_NAME_TYPE)?;
    let mut full = Owned::new(library, null_mut(), Kind::Name);
    let calls = library.open()?;
    let (mut minor, mut shown) = (0, Buffer::empty());
    // SAFETY: the pointers are to values that outlive the call.
    let major = unsafe {
        (calls.gss_canonicalize_name)(&mut minor, name.handle, &KRB5_MECHANISM, &mut full.handle)
    };
    calls.check(major, minor)?;
    // SAFETY: as above, or null where that is allowed.
    let major =
        unsafe { (calls.gss_display_name)(&mut minor, full.handle, &mut shown, null_mut()) };
    let shown = calls.take(shown);
    calls.check(major, minor)?;
    Ok(String::from_utf8_lossy(&shown).into_owned())
}
