//! GSSAPI credentials from keytabs or ticket caches, and the security contexts that servers and
//! clients establish with them. "The library" is the system's GSSAPI library. An *acceptor* is the
//! server side of an authentication, and an *initiator* is the client side.

use crate::keytab::Keytab;
use crate::krb5::MemoryCache;
use crate::library::{
    Buffer, CallError, Handle, KRB5_MECHANISM, Library, LibraryGuard, Oid, PRINCIPAL_NAME_TYPE,
    UNKNOWN_KEY_VERSION,
};
use crate::token::InitialToken;
use crate::{KerberosError, ServiceTicket, replay, settings};
use oxkeeper_sasl::{GssContext, GssStep, KerberosLogin, Refusal};
use std::ffi::CString;
use std::ptr::null_mut;
use std::sync::Arc;

/// `GSS_S_CONTINUE_NEEDED`.
const CONTINUE_NEEDED: u32 = 1;
/// `GSS_C_MUTUAL_FLAG`, `GSS_C_REPLAY_FLAG`, `GSS_C_SEQUENCE_FLAG` and `GSS_C_INTEG_FLAG`.
const FLAGS: u32 = 2 | 4 | 8 | 32;
/// `KRB5KDC_ERR_S_PRINCIPAL_UNKNOWN`.
const UNKNOWN_SERVICE: u32 = (-1_765_328_377_i32).cast_unsigned();

/// An object of the library, which is released on drop.
pub(crate) struct Owned {
    pub library: &'static Library,
    pub handle: Handle,
    kind: Kind,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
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
        // If the process is exiting, the object is leaked.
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
    pub(crate) fn new(library: &'static Library, handle: Handle, kind: Kind) -> Self {
        Self { library, handle, kind }
    }

    pub(crate) fn name(
        library: &'static Library,
        name: &str,
        kind: &Oid,
    ) -> Result<Self, KerberosError> {
        let handle = library.open()?.import(name, kind)?;
        Ok(Self::new(library, handle, Kind::Name))
    }

    /// Imports a name and determines its host and realm now, instead of at each use.
    pub(crate) fn resolved_name(
        library: &'static Library,
        name: &str,
        kind: &Oid,
    ) -> Result<Self, KerberosError> {
        let name = Self::name(library, name, kind)?;
        let mut full = Self::new(library, null_mut(), Kind::Name);

        let calls = library.open()?;
        let mut minor = 0;
        // SAFETY: the pointers are to values that outlive the call.
        let major = unsafe {
            (calls.gss_canonicalize_name)(
                &mut minor,
                name.handle,
                &KRB5_MECHANISM,
                &mut full.handle,
            )
        };
        calls.check(major, minor)?;
        Ok(full)
    }

    /// Returns the text of a name.
    fn display(&self) -> Result<String, Refusal> {
        let library = self.library.open()?;
        let mut minor = 0;
        let mut name = Buffer::empty();
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major =
            unsafe { (library.gss_display_name)(&mut minor, self.handle, &mut name, null_mut()) };
        let name = library.take(name);

        library.check(major, minor)?;
        String::from_utf8(name)
            .map_err(|_| Refusal::Kerberos("the principal is not valid UTF-8".to_owned()))
    }
}

pub(crate) fn c_string(text: &str) -> Result<CString, KerberosError> {
    CString::new(text).map_err(|_| KerberosError::Name(text.to_owned()))
}

/// A credential with its ticket cache. The credential must be dropped before the cache, which the
/// order of the fields ensures.
pub(crate) struct Credential {
    pub owned: Owned,
    _cache: Option<Arc<MemoryCache>>,
}

impl Credential {
    pub(crate) fn new(owned: Owned, cache: Option<Arc<MemoryCache>>) -> Self {
        Self { owned, _cache: cache }
    }

    /// Acquires an acceptor credential for a principal, or with `None` for all keys in the keytab.
    fn from_keytab(
        library: &'static Library,
        keytab: &Keytab,
        principal: Option<&str>,
    ) -> Result<Arc<Self>, KerberosError> {
        let name =
            principal.map(|it| Owned::name(library, it, &PRINCIPAL_NAME_TYPE)).transpose()?;
        let name = name.as_ref().map_or(null_mut(), |name| name.handle);
        let path = c_string(&keytab.path())?;
        let handle = library.open()?.acquire_keys(name, &path).map_err(|cause| {
            CallError::Keytab { file: keytab.file.clone(), cause: cause.into() }
        })?;
        Ok(Arc::new(Self::new(Owned::new(library, handle, Kind::Credential), None)))
    }
}

/// Authenticates peers with the keys of a keytab. Threads share it.
pub struct Acceptor(Arc<Keys>);

struct Keys {
    credential: Arc<Credential>,
    /// A credential without a name, for which the library tries every key in the keytab.
    any_key: Arc<Credential>,
    keytab: Keytab,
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
        let keytab = Keytab::new(file, full_name(library, principal)?);
        Ok(Self(Arc::new(Keys {
            credential: Credential::from_keytab(library, &keytab, Some(principal))?,
            any_key: Credential::from_keytab(library, &keytab, None)?,
            keytab,
            clock_skew_s: settings::clock_skew_s(),
        })))
    }

    /// Returns a context for one authentication, for `GssAcceptor`. It never waits for the network.
    pub fn context(&self) -> Box<dyn GssContext> {
        Box::new(Context::new(self.0.credential.clone(), Side::Acceptor(self.0.clone())))
    }

    /// Returns the path of the keytab.
    pub fn keytab(&self) -> &str {
        &self.0.keytab.file
    }

    /// Checks that the keytab is still readable and has the principal. Returns a number that
    /// changes with its content.
    pub fn check_keytab(&self) -> Result<u64, KerberosError> {
        let Keys { keytab, credential, .. } = &*self.0;
        let version = keytab
            .refresh()
            .map_err(|error| KerberosError::Library(format!("keyTab={}: {error}", keytab.file)))?;
        Credential::from_keytab(credential.owned.library, keytab, Some(&keytab.principal))?;
        Ok(version)
    }
}

/// Alternative names of a service, each with its name type. They are tried in order if the KDC does
/// not know the first name.
pub(crate) type Aliases = Box<dyn Iterator<Item = (String, &'static Oid)> + Send>;

enum Side {
    Acceptor(Arc<Keys>),
    Initiator {
        /// The service that we authenticate to.
        target: Arc<Owned>,
        aliases: Aliases,
    },
}

pub(crate) struct Context {
    credential: Arc<Credential>,
    side: Side,
    context: Owned,
    /// On an acceptor, the initiator's principal.
    peer: Option<Owned>,
    /// The Kerberos error code of the last step.
    minor_status: u32,
    /// On an initiator, the remaining lifetime of the ticket.
    lifetime_s: u32,
}

impl Context {
    fn new(credential: Arc<Credential>, side: Side) -> Self {
        let context = Owned::new(credential.owned.library, null_mut(), Kind::Context);
        Self { credential, side, context, peer: None, minor_status: 0, lifetime_s: 0 }
    }

    pub(crate) fn for_target(
        credential: Arc<Credential>,
        target: Arc<Owned>,
        aliases: Aliases,
    ) -> Self {
        Self::new(credential, Side::Initiator { target, aliases })
    }

    /// Puts the service ticket into the credential's cache.
    pub(crate) fn fetch_ticket(mut self) -> Result<ServiceTicket, Refusal> {
        let token = self.initiate(&[])?.token.unwrap_or_default();
        let key_version = InitialToken::parse(&token).map_or(0, |token| token.key_version());

        let Side::Initiator { target, .. } = &self.side else {
            unreachable!("other modules create only initiator contexts")
        };
        Ok(ServiceTicket {
            credential: self.credential.clone(),
            target: target.clone(),
            lifetime_s: self.lifetime_s,
            key_version,
        })
    }

    fn reset(&mut self) {
        self.context = Owned::new(self.context.library, null_mut(), Kind::Context);
    }

    fn accept(&mut self, token: &[u8], keys: &Keys) -> Result<GssStep, Refusal> {
        // Pick up a changed keytab. If it cannot be read, the previous keys stay active.
        let _ = keys.keytab.refresh();

        let parsed = InitialToken::parse(token);
        let step = match self.advance(token) {
            // Keytabs that are made from a password, as for Active Directory, often have the right
            // key under another version number (kvno) than the ticket names. Java then uses the
            // newest key. To do the same, retry with version 0 in the token, for which the library
            // takes the newest key. Changing the keytab instead would need a wildcard version,
            // which older libraries such as that of Red Hat 7 lack.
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
            // Only validated tokens are recorded, so unauthenticated peers cannot fill the replay
            // cache.
            let parsed = parsed.ok_or(Refusal::Malformed("not a DER-encoded Kerberos AP-REQ"));
            parsed
                .and_then(|it| {
                    replay::record(it.fingerprint, &self.initiator()?, keys.clock_skew_s)
                })
                .inspect_err(|_| self.reset())?;
        }
        Ok(step)
    }

    /// Tries all keys of the keytab, and accepts the token only if it is for our principal.
    ///
    /// After a password change, `ktutil` can leave several keys with the same version number. Java
    /// uses the last of them, but the library normally tries only the first.
    fn accept_with_any_key(&mut self, token: &[u8], keys: &Keys) -> Option<GssStep> {
        self.reset();
        let named_credential = std::mem::replace(&mut self.credential, Arc::clone(&keys.any_key));
        let step = self.advance(token).ok();
        self.credential = named_credential;

        // The keytab may also have the keys of other services.
        let is_own_principal = |target: String| target.eq_ignore_ascii_case(&keys.keytab.principal);
        let step = step.filter(|_| self.target().is_ok_and(is_own_principal));
        if step.is_none() {
            self.reset();
        }
        step
    }

    /// Returns the principal whose key has decrypted the ticket.
    fn target(&self) -> Result<String, Refusal> {
        let mut target = Owned::new(self.context.library, null_mut(), Kind::Name);
        let library = self.calls()?;
        let mut minor = 0;
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (library.gss_inquire_context)(
                &mut minor,
                self.established_handle()?,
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

    /// Runs an initiator's step. If the KDC does not know the service in the first step, its
    /// aliases are tried. If they fail too, the error for the first name is returned.
    fn initiate(&mut self, token: &[u8]) -> Result<GssStep, Refusal> {
        let first = self.advance(token);
        if first.is_ok() || !token.is_empty() || self.minor_status != UNKNOWN_SERVICE {
            return first;
        }

        while let Side::Initiator { target, aliases } = &mut self.side
            && let Some((alias, kind)) = aliases.next()
        {
            let name = Owned::resolved_name(target.library, &alias, kind);
            let Ok(name) = name else { continue };
            *target = Arc::new(name);
            self.reset();
            let step = self.advance(token);
            if step.is_ok() || self.minor_status != UNKNOWN_SERVICE {
                return step.or(first);
            }
        }
        first
    }

    fn calls(&self) -> Result<LibraryGuard, Refusal> {
        Ok(self.context.library.open()?)
    }

    /// Fails if there is no context: its handle is null before the first step and after a failure.
    fn established_handle(&self) -> Result<Handle, Refusal> {
        if self.context.handle.is_null() {
            Err(Refusal::Kerberos("no GSSAPI security context is established".to_owned()))
        } else {
            Ok(self.context.handle)
        }
    }

    /// Passes a token to `gss_init_sec_context` or `gss_accept_sec_context`.
    fn advance(&mut self, token: &[u8]) -> Result<GssStep, Refusal> {
        let library = self.calls()?;
        let mut minor = 0;
        let mut answer = Buffer::empty();
        let token = Buffer::borrowed(token);
        let context = &raw mut self.context.handle;

        let major = if let Side::Initiator { target, .. } = &self.side {
            // SAFETY: the pointers are to values that outlive the call, or null where that is
            // allowed.
            unsafe {
                (library.gss_init_sec_context)(
                    &mut minor,
                    self.credential.owned.handle,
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
                    &mut self.lifetime_s,
                )
            }
        } else {
            let mut peer = Owned::new(self.context.library, null_mut(), Kind::Name);
            // SAFETY: as above.
            let major = unsafe {
                (library.gss_accept_sec_context)(
                    &mut minor,
                    context,
                    self.credential.owned.handle,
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

        self.minor_status = minor;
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
        match &self.side {
            Side::Acceptor(keys) => {
                let keys = Arc::clone(keys);
                self.accept(token, &keys)
            }
            Side::Initiator { .. } => self.initiate(token),
        }
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Refusal> {
        let library = self.calls()?;
        let mut minor = 0;
        let mut wrapped = Buffer::empty();
        // SAFETY: the pointers are to values that outlive the call, or null where that is allowed.
        let major = unsafe {
            (library.gss_wrap)(
                &mut minor,
                self.established_handle()?,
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
        let mut minor = 0;
        let mut message = Buffer::empty();
        // SAFETY: as above.
        let major = unsafe {
            (library.gss_unwrap)(
                &mut minor,
                self.established_handle()?,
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
    Owned::resolved_name(library, name, &PRINCIPAL_NAME_TYPE)?
        .display()
        .map_err(|refusal| KerberosError::Library(refusal.to_string()))
}
