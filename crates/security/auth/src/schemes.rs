//! The authentication schemes of a server: they authenticate clients, validate ACLs and evaluate
//! them.

use crate::digest::{self, DigestAlgorithm, UnknownAlgorithm};
use crate::identity::{is_superuser, is_within_limits};
use crate::permissions::{IdentityIndex, MAX_LINEAR_SCAN};
use crate::{Identity, MechanismFactory, SessionPasswords, SessionSecret, add_identity, address};
use core::fmt;
use core::net::IpAddr;
use oxkeeper_proto::acl::{AclEntry, AclList};
use oxkeeper_proto::records::Acl;
use oxkeeper_proto::{ErrorCode, java_string, perms};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Options of the schemes.
#[derive(Clone, Debug)]
pub struct SchemeOptions {
    /// Whether the scheme `digest` is known (`DigestAuthenticationProvider.enabled`).
    pub digest_enabled: bool,
    /// Name of a [`DigestAlgorithm`] (`DigestAuthenticationProvider.digestAlg`).
    pub digest_algorithm: String,
    /// Digest id of the superuser, `user:hash` (`DigestAuthenticationProvider.superDigest`).
    pub super_digest: Option<String>,
    /// Whether every check of an ACL succeeds (`skipACL`).
    pub skip_acl: bool,
    /// Set if an `authProvider` enables the scheme `ensemble`.
    pub ensemble: Option<Ensemble>,
    /// Further schemes for ACLs, by name.
    pub external_schemes: Vec<(&'static str, Arc<dyn ExternalScheme>)>,
    /// Set if clients can authenticate by SASL.
    pub sasl: Option<Sasl>,
    /// A client must have an identity of at least one of these schemes before its first request
    /// (`enforce.auth.schemes`). If `None`, clients need not authenticate.
    pub enforced: Option<Vec<Box<str>>>,
    /// The secret that makes session passwords unpredictable. It must be the same on all members.
    pub session_secret: Option<SessionSecret>,
    /// Length of the longest transaction, which bounds an ACL.
    pub max_length_bytes: usize,
}

/// A scheme whose identities a client proves elsewhere: `sasl` in an exchange of tokens, `x509` in
/// a TLS handshake.
pub trait ExternalScheme: fmt::Debug + Send + Sync {
    /// Whether an ACL may have this id.
    fn is_valid(&self, id: &str) -> bool;

    /// Whether the id `entry` of an ACL entry applies to a client whose identity has the id
    /// `client`.
    fn matches(&self, client: &str, entry: &str) -> bool;
}

/// SASL for clients.
#[derive(Clone, Debug)]
pub struct Sasl {
    /// Starts the SASL exchange of each connection.
    pub mechanism_factory: Arc<dyn MechanismFactory>,
    /// Whether clients that fail are served, without an identity (`allowSaslFailedClients`).
    pub allows_failed_clients: bool,
}

impl Default for SchemeOptions {
    fn default() -> Self {
        Self {
            digest_enabled: true,
            digest_algorithm: "SHA1".to_owned(),
            super_digest: None,
            skip_acl: false,
            ensemble: None,
            external_schemes: Vec::new(),
            sasl: None,
            enforced: None,
            session_secret: None,
            max_length_bytes: 2 << 20,
        }
    }
}

/// The scheme `ensemble`, with which clients make sure that they talk to the right ensemble.
#[derive(Clone, Debug, Default)]
pub struct Ensemble {
    /// Names of this ensemble (`ensembleAuthName`). `None` accepts every name.
    pub names: Option<Vec<Box<str>>>,
    /// Receives the result of each check.
    pub observer: Option<Arc<dyn EnsembleNameObserver>>,
}

/// The result of comparing the name in a client's auth packet with the names of this ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EnsembleNameCheck {
    /// The client has sent one of this ensemble's names.
    Same,
    /// The client has sent a different name.
    Other,
    /// The client gives no name, or this ensemble has none.
    Skipped,
}

/// Counts the checks of an ensemble's name.
pub trait EnsembleNameObserver: fmt::Debug + Send + Sync {
    /// Counts the result of a check.
    fn checked(&self, check: EnsembleNameCheck);
}

impl Ensemble {
    /// Parses the value of `ensembleAuthName`: names separated by commas.
    pub fn from_option(names: Option<&str>) -> Self {
        let is_blank = |c: char| c <= ' ';
        Self {
            names: names.map(|text| {
                text.split(',').map(|name| name.trim_matches(is_blank).into()).collect()
            }),
            observer: None,
        }
    }

    fn check(&self, name: Option<&[u8]>) -> EnsembleNameCheck {
        let check = match (name.filter(|name| !name.is_empty()), &self.names) {
            (Some(name), Some(names)) => {
                let name = java_string::decode(name);
                if names.iter().any(|known| **known == *name) {
                    EnsembleNameCheck::Same
                } else {
                    EnsembleNameCheck::Other
                }
            }
            _ => EnsembleNameCheck::Skipped,
        };
        if let Some(observer) = &self.observer {
            observer.checked(check);
        }
        check
    }
}

/// The result of an auth packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthOutcome {
    /// The client is authenticated. Reply OK with zxid 0.
    Ok,
    /// The credentials are wrong. Reply `AUTH_FAILED` with zxid 0, then close the connection.
    Failed,
    /// The scheme is unknown. Reply as for `Failed`.
    UnknownScheme,
    /// The connection would exceed a limit on its identities. Reply as for `Failed`.
    TooMany,
    /// The client looks for another ensemble. Close the connection without a reply, so that it
    /// tries another server.
    Close,
}

/// The schemes of a server.
#[derive(Clone, Debug)]
pub struct Schemes {
    /// `None` if digests are disabled.
    digest: Option<DigestAlgorithm>,
    super_digest: Option<Box<str>>,
    skip_acl: bool,
    ensemble: Option<Ensemble>,
    external_schemes: Vec<(&'static str, Arc<dyn ExternalScheme>)>,
    sasl: Option<Sasl>,
    enforced: Option<Vec<Box<str>>>,
    passwords: Arc<SessionPasswords>,
    max_length_bytes: usize,
}

impl Schemes {
    /// Creates the schemes.
    ///
    /// # Errors
    /// The digest algorithm is unknown. Unlike in Java, this also counts if digests are disabled.
    pub fn new(options: &SchemeOptions) -> Result<Self, UnknownAlgorithm> {
        let algorithm: DigestAlgorithm = options.digest_algorithm.parse()?;
        Ok(Self {
            digest: options.digest_enabled.then_some(algorithm),
            super_digest: options.super_digest.as_deref().map(Into::into),
            skip_acl: options.skip_acl,
            ensemble: options.ensemble.clone(),
            external_schemes: options.external_schemes.clone(),
            sasl: options.sasl.clone(),
            enforced: options.enforced.clone(),
            passwords: Arc::new(SessionPasswords::new(options.session_secret.clone())),
            max_length_bytes: options.max_length_bytes,
        })
    }

    /// Returns the passwords with which clients resume their sessions.
    pub fn passwords(&self) -> &SessionPasswords {
        &self.passwords
    }

    /// Returns the length of the longest transaction.
    pub fn max_length_bytes(&self) -> usize {
        self.max_length_bytes
    }

    /// Returns how clients authenticate by SASL, if they can.
    pub fn sasl(&self) -> Option<&Sasl> {
        self.sasl.as_ref()
    }

    /// Returns whether a client with these identities may send requests.
    #[inline]
    pub fn admits(&self, ids: &[Identity]) -> bool {
        self.enforced
            .as_ref()
            .is_none_or(|schemes| ids.iter().any(|identity| schemes.contains(&identity.scheme)))
    }

    /// Returns whether `enforce.auth.schemes` lists this scheme.
    pub fn enforces(&self, scheme: &str) -> bool {
        self.enforced
            .as_ref()
            .is_some_and(|schemes| schemes.iter().any(|enforced| **enforced == *scheme))
    }

    fn external_scheme(&self, scheme: &str) -> Option<&dyn ExternalScheme> {
        self.external_schemes.iter().find(|(name, _)| *name == scheme).map(|(_, scheme)| &**scheme)
    }

    /// Handles an auth packet, and adds the identities that it proves to `ids`. The schemes
    /// `world`, `auth`, `super` and `sasl` cannot be used in an auth packet, and give
    /// [`AuthOutcome::UnknownScheme`]. So does `x509` without a certificate.
    pub fn authenticate(
        &self,
        scheme: &str,
        data: Option<&[u8]>,
        peer: IpAddr,
        ids: &mut Vec<Identity>,
    ) -> AuthOutcome {
        match scheme {
            "ip" => {
                add_identity(ids, Identity::ip(peer));
                AuthOutcome::Ok
            }
            // The TLS handshake has already added the identity.
            "x509" if ids.iter().any(|id| &*id.scheme == "x509") => AuthOutcome::Ok,
            "digest" => {
                let Some(algorithm) = self.digest else { return AuthOutcome::UnknownScheme };
                let Some(data) = data else { return AuthOutcome::Failed };
                let identity = Identity::new("digest", &algorithm.digest_id(data));

                if !is_within_limits(ids, &identity) {
                    return AuthOutcome::TooMany;
                }

                if self
                    .super_digest
                    .as_deref()
                    .is_some_and(|wanted| digest::constant_time_eq(wanted, &identity.id))
                {
                    add_identity(ids, Identity::super_user());
                }
                add_identity(ids, identity);
                AuthOutcome::Ok
            }
            "ensemble" => {
                let Some(ensemble) = &self.ensemble else { return AuthOutcome::UnknownScheme };
                if ensemble.check(data) == EnsembleNameCheck::Other {
                    AuthOutcome::Close
                } else {
                    AuthOutcome::Ok
                }
            }
            _ => AuthOutcome::UnknownScheme,
        }
    }

    /// Validates the ACL of a request and returns it as it is stored: without repeated entries, and
    /// with each `auth` entry replaced by the client's authenticated identities.
    ///
    /// # Errors
    /// `INVALID_ACL` if the ACL is null or empty, a scheme is unknown, an id is invalid, or the ACL
    /// has an `auth` entry and the client has no authenticated identity. `MARSHALLING_ERROR` for a
    /// null id, which raises an exception in Java. `BAD_ARGUMENTS` if the result would not fit into
    /// a transaction, which is checked before the result is allocated.
    pub fn fix_acl(&self, acl: Option<&[Acl<'_>]>, ids: &[Identity]) -> Result<AclList, ErrorCode> {
        let acl = acl.unwrap_or_default();
        // Fast path: nearly all clients send the open ACL, which is always valid.
        let open = oxkeeper_proto::acl::open();
        if oxkeeper_proto::acl::is_same(&open, acl) {
            return Ok(open);
        }

        let kept = without_duplicates(acl)?;
        if kept.is_empty() {
            return Err(ErrorCode::INVALID_ACL);
        }

        let is_auth = |entry: &Acl<'_>| entry.id.scheme.as_deref() == Some("auth");
        let ids = if acl.iter().any(is_auth) { ids } else { &[] };
        let proven: Vec<&Identity> =
            ids.iter().filter(|identity| self.is_authenticating_scheme(&identity.scheme)).collect();
        let proven_bytes: usize =
            proven.iter().map(|identity| size_of::<i32>() + identity.length()).sum();

        // Validate the entries, and add up the encoded length of the result. An encoded entry has
        // three 4-byte fields (the permissions and two lengths), the scheme and the id.
        let mut bytes = 0_usize;
        for entry in &kept {
            let scheme = entry.id.scheme.as_deref().ok_or(ErrorCode::INVALID_ACL)?;
            if scheme == "auth" {
                if proven.is_empty() {
                    return Err(ErrorCode::INVALID_ACL);
                }
                bytes = bytes.saturating_add(proven_bytes);
                continue;
            }

            let id = self.validate_id(scheme, entry.id.id.as_deref())?;
            bytes = bytes.saturating_add(3 * size_of::<i32>() + scheme.len() + id.len());
        }
        if bytes > self.max_length_bytes {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }

        let mut fixed = Vec::with_capacity(kept.len());
        for entry in kept {
            let (perms, scheme, id) = key(entry);
            if is_auth(entry) {
                fixed.extend(proven.iter().map(|identity| AclEntry {
                    perms,
                    scheme: identity.scheme.clone(),
                    id: identity.id.clone(),
                }));
            } else {
                fixed.push(AclEntry {
                    perms,
                    scheme: scheme.unwrap_or_default().into(),
                    id: id.unwrap_or_default().into(),
                });
            }
        }
        Ok(fixed.into())
    }

    /// Returns the id of an ACL entry if its scheme is known and accepts it.
    fn validate_id<'a>(&self, scheme: &str, id: Option<&'a str>) -> Result<&'a str, ErrorCode> {
        // As in Java, the scheme is checked first: an unknown scheme gives `INVALID_ACL` even if
        // the id is null.
        let is_known = match scheme {
            "world" | "ip" => true,
            "digest" => self.digest.is_some(),
            _ => self.external_scheme(scheme).is_some(),
        };
        if !is_known {
            return Err(ErrorCode::INVALID_ACL);
        }

        let id = id.ok_or(ErrorCode::MARSHALLING_ERROR)?;
        let is_valid = match scheme {
            "world" => id == "anyone",
            "ip" => address::is_valid(id),
            "digest" => digest::is_valid(id),
            _ => self.external_scheme(scheme).is_some_and(|external| external.is_valid(id)),
        };
        if is_valid { Ok(id) } else { Err(ErrorCode::INVALID_ACL) }
    }

    /// Returns whether an ACL gives one of these identities at least one of the permissions in
    /// `perm`. An empty ACL allows everything, and a superuser may do everything.
    #[inline]
    pub fn permits(&self, acl: &[AclEntry], perm: i32, ids: &[Identity]) -> bool {
        // Fast path for the usual ACL, whose first entry is for `world:anyone`.
        let is_open = acl.first().is_some_and(|first| first.perms & perm != 0 && is_anyone(first));
        is_open || self.permits_slowly(acl, perm, ids)
    }

    pub(crate) fn skips_acl_check(&self, acl: &[AclEntry]) -> bool {
        self.skip_acl || acl.is_empty()
    }

    fn permits_slowly(&self, acl: &[AclEntry], perm: i32, ids: &[Identity]) -> bool {
        if self.skips_acl_check(acl) {
            return true;
        }

        if acl.len().min(ids.len()) > MAX_LINEAR_SCAN {
            return IdentityIndex::new(ids).permits(self, acl, perm, ids);
        }

        is_superuser(ids)
            || acl.iter().filter(|entry| entry.perms & perm != 0).any(|entry| {
                is_anyone(entry) || ids.iter().any(|identity| self.matches(identity, entry))
            })
    }

    /// Returns whether an entry of an ACL gives a permission to one of these identities in
    /// particular, and not to everybody.
    pub fn grants_explicitly(&self, acl: &[AclEntry], perm: i32, ids: &[Identity]) -> bool {
        acl.iter().any(|entry| {
            entry.perms & perm != 0 && ids.iter().any(|identity| self.matches(identity, entry))
        })
    }

    /// Returns whether an ACL has password hashes that these identities may not see.
    pub fn hides_hashes(&self, acl: &[AclEntry], ids: &[Identity]) -> bool {
        acl.iter().any(|entry| &*entry.scheme == "digest") && !self.permits(acl, perms::ADMIN, ids)
    }

    /// Returns an ACL as getACL shows it: without the ADMIN permission, digests contain only the
    /// user.
    pub fn mask_digests(&self, acl: &AclList, ids: &[Identity]) -> AclList {
        if !self.hides_hashes(acl, ids) {
            return Arc::clone(acl);
        }
        let mask = |entry: &AclEntry| match &*entry.scheme {
            "digest" => AclEntry { id: digest::mask_digest(&entry.id).into(), ..entry.clone() },
            _ => entry.clone(),
        };
        acl.iter().map(mask).collect()
    }

    /// Returns whether `auth` in an ACL stands for the identities of this scheme.
    fn is_authenticating_scheme(&self, scheme: &str) -> bool {
        (scheme == "digest" && self.digest.is_some()) || self.external_scheme(scheme).is_some()
    }

    /// Returns whether an ACL entry names this identity. It does not check the permission bits, and
    /// does not handle `world:anyone`.
    pub(crate) fn matches(&self, identity: &Identity, entry: &AclEntry) -> bool {
        identity.scheme == entry.scheme
            && match &*entry.scheme {
                "ip" => address::matches(&identity.id, &entry.id),
                "digest" => {
                    self.digest.is_some() && digest::constant_time_eq(&identity.id, &entry.id)
                }
                scheme => self
                    .external_scheme(scheme)
                    .is_some_and(|scheme| scheme.matches(&identity.id, &entry.id)),
            }
    }
}

#[inline]
pub(crate) fn is_anyone(entry: &AclEntry) -> bool {
    &*entry.scheme == "world" && &*entry.id == "anyone"
}

/// Permissions, scheme and id of an entry.
type Key<'a> = (i32, Option<&'a str>, Option<&'a str>);

fn key<'a>(entry: &'a Acl<'_>) -> Key<'a> {
    (entry.perms, entry.id.scheme.as_deref(), entry.id.id.as_deref())
}

/// Returns the first occurrence of each entry.
fn without_duplicates<'a, 'b>(acl: &'a [Acl<'b>]) -> Result<Vec<&'a Acl<'b>>, ErrorCode> {
    let mut kept = Vec::with_capacity(acl.len());
    let mut seen = BTreeSet::new();

    for entry in acl {
        if acl.len() == 1 || is_new(entry, &mut seen)? {
            kept.push(entry);
        }
    }
    Ok(kept)
}

/// Adds an entry to the set, and returns whether it was missing.
///
/// Java compares the entry with each earlier one in the order permissions, scheme, id, and throws
/// if the comparison reaches a null field of the new entry. That happens if an earlier entry is
/// equal in all fields before the null one. This function then returns `MARSHALLING_ERROR`.
fn is_new<'a>(entry: &'a Acl<'_>, seen: &mut BTreeSet<Key<'a>>) -> Result<bool, ErrorCode> {
    let key = key(entry);
    let throws_in_java = match key {
        (perms, None, _) => {
            seen.range((perms, None, None)..).next().is_some_and(|other| other.0 == perms)
        }
        (perms, scheme, None) => {
            seen.range(key..).next().is_some_and(|other| (other.0, other.1) == (perms, scheme))
        }
        _ => false,
    };
    if throws_in_java { Err(ErrorCode::MARSHALLING_ERROR) } else { Ok(seen.insert(key)) }
}
