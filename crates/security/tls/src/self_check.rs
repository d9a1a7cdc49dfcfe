//! Verifies a member's own certificates as its peers would.
//!
//! Established quorum connections outlive a renewal, so a faulty certificate would otherwise go
//! unnoticed until the next election. The check assumes that peers have this member's trust stores,
//! CRLs and options.
//!
//! | Active chain | Renewed chain | Result |
//! |---|---|---|
//! | Passes or fails | Passes | Replaced |
//! | Passes | Fails | Kept and retried, with a `certificate` warning; a reload is refused |
//! | Fails | Fails | Replaced, with a `certificate` warning |

use crate::context::Side;
use crate::hostnames::matches_member;
use crate::options::{ClientAuth, Family, Options, StoreFile};
use crate::problem::{Problem, RejectedCertificate};
use crate::refusal::Refusal;
use crate::role::Role;
use crate::session::SessionError;
use crate::trust::Validators;
use oxkeeper_keystore::Certificate;
use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error};

/// Our own certificate chains: first the one that we present as a server, then the one that we
/// present as a client. The chain of an unused role is empty.
pub type Chains = [Vec<Certificate>; 2];

/// The settings and validators with which our own chains are verified.
pub(crate) struct SelfCheck<'a> {
    pub options: &'a Options,
    pub side: Side,
    pub validators: &'a Validators,
    /// The time of the check, in seconds since 1970.
    pub now: i64,
}

/// A chain that failed the check.
pub(crate) struct Rejection {
    subject: String,
    /// The first role that failed.
    pub role: Role,
    error: SessionError,
    prevents_following: bool,
}

impl SelfCheck<'_> {
    /// Verifies the path, revocation status and key usage of each chain that peers verify.
    pub(crate) fn verify(&self, chains: &Chains) -> Result<(), Rejection> {
        let mut rejections =
            self.verified_roles().filter_map(|role| self.verify_role(chains, role)?.err());
        let Some(mut first) = rejections.next() else { return Ok(()) };

        first.prevents_following |= rejections.any(|other| other.prevents_following);
        Err(first)
    }

    /// Whether the chain of at least one role passes.
    pub(crate) fn accepts_any(&self, chains: &Chains) -> bool {
        self.verified_roles().any(|role| matches!(self.verify_role(chains, role), Some(Ok(()))))
    }

    /// Returns `None` if the role has no chain or no validator.
    fn verify_role(&self, chains: &Chains, role: Role) -> Option<Result<(), Rejection>> {
        let (leaf, issuers) = chains[role as usize].split_first()?;
        let validator = self.validators[role as usize].as_ref()?;
        let issuers: Vec<CertificateDer<'_>> =
            issuers.iter().map(|issuer| issuer.der().into()).collect();

        let result = validator.check(&leaf.der().into(), &issuers, self.now, role.purpose());
        let reject = |error| Rejection::new(leaf, role, SessionError::Protocol(error));
        Some(result.map(drop).map_err(reject))
    }

    /// Fails if peers accept the `active` chains, but would reject the `new` ones. `own_hosts` has
    /// the names of each of this member's addresses.
    pub(crate) fn verify_replacement(
        &self,
        active: &Chains,
        new: &Chains,
        own_hosts: &[Vec<String>],
    ) -> Result<(), Rejection> {
        // If there is no active chain or it fails the check, the new chain is accepted unchecked.
        // Either there is no working certificate to protect, or the peers use other trust stores
        // than ours, in which case the check says nothing about them.
        if active.iter().all(Vec::is_empty) || self.verify(active).is_err() {
            return Ok(());
        }

        self.verify(new)?;
        self.verify_hosts(active, new, own_hosts)
    }

    /// Fails if a new certificate lacks a host that the active one has, and peers verify it.
    fn verify_hosts(
        &self,
        active: &Chains,
        new: &Chains,
        own_hosts: &[Vec<String>],
    ) -> Result<(), Rejection> {
        for role in self.verified_roles().filter(|role| self.options.verifies_hostname(*role)) {
            let Some(active) = active[role as usize].first() else { continue };
            let Some(new) = new[role as usize].first() else { continue };

            // `own_hosts` is empty if this member's line has a wildcard address. Then only the
            // active certificate shows which hosts the peers dial.
            if own_hosts.is_empty() && role == Role::Server && new.is_for_other_hosts(active) {
                let wanted = vec!["a host of the active certificate".to_owned()];
                let error = SessionError::OtherHost { subject: new.subject(), wanted };
                return Err(Rejection::new(new, role, error));
            }

            let is_lost =
                |names: &&Vec<String>| matches_member(active, names) && !matches_member(new, names);
            if let Some(names) = own_hosts.iter().find(is_lost) {
                let error =
                    SessionError::OtherHost { subject: new.subject(), wanted: names.clone() };
                return Err(Rejection::new(new, role, error));
            }
        }
        Ok(())
    }

    /// Returns the roles in which peers verify our certificate. The client role counts only if we
    /// dial with TLS and peers request a certificate. Outside quorum TLS the result is empty,
    /// because the trust stores of clients are unknown.
    pub(crate) fn verified_roles(&self) -> impl Iterator<Item = Role> {
        let is_member = self.options.family == Family::Quorum && self.side == Side::Both;
        let is_client =
            self.options.has_outgoing_tls && self.options.client_auth != ClientAuth::None;
        Role::ALL.into_iter().filter(move |role| is_member && (*role == Role::Server || is_client))
    }
}

impl Rejection {
    fn new(leaf: &Certificate, role: Role, error: SessionError) -> Self {
        Self { subject: leaf.subject(), role, error, prevents_following: role == Role::Client }
    }

    pub(crate) fn describe(self, key_store: &StoreFile) -> RejectedCertificate {
        RejectedCertificate {
            option: key_store.option.clone(),
            file: key_store.path.clone(),
            subject: self.subject,
            reason: self.error.to_string(),
            prevents_following: self.prevents_following,
        }
    }

    /// Describes the rejection of an active chain.
    ///
    /// `expects_self_trust` says that our trust store should accept our own chain. Otherwise the
    /// trust store may list only the other members, and the rejection is conclusive only if its
    /// reason (revocation or key usage) shows that the issuer is trusted.
    pub(crate) fn into_active_problem(
        self,
        key_store: &StoreFile,
        expects_self_trust: bool,
    ) -> Problem {
        let has_trusted_issuer = match &self.error {
            SessionError::Protocol(Error::InvalidCertificate(error)) => match error {
                CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYetContext { .. } => {
                    return Problem::ActiveOutdated(self.describe(key_store));
                }
                CertificateError::Revoked => true,
                CertificateError::Other(other) => {
                    matches!(
                        other.0.downcast_ref(),
                        Some(Refusal::Purpose(_) | Refusal::NoSignatures)
                    )
                }
                _ => false,
            },
            _ => false,
        };

        Problem::ActiveRejected {
            certificate: self.describe(key_store),
            is_conclusive: expects_self_trust || has_trusted_issuer,
        }
    }
}
