//! The key stores, trust stores and CRLs of a context. Each is reloaded separately, so that a broken
//! key store does not hold up a revocation.

use crate::configurations::Configurations;
use crate::context::{Current, Reload, Side};
use crate::error::{Cause, OptionError};
use crate::files::WatchedFiles;
use crate::key_selection::{KeyIndices, Keys};
use crate::options::{ClientAuth, Family, Options, StoreFile};
use crate::problem::Problem;
use crate::revocation::Revocations;
use crate::role::Role;
use crate::self_check::{Chains, SelfCheck};
use crate::trust::{ChainValidator, TrustAnchors, Validators};
use std::sync::Arc;

/// The parsed files of one context.
pub(crate) struct Stores {
    side: Side,
    /// The key stores. Each role has at most one key store and one trust store.
    key_stores: Vec<KeyStore>,
    trust_stores: Vec<TrustStore>,
    revocations: WatchedFiles<Option<Arc<Revocations>>>,
    /// Whether one of our own chains has ever passed the [`SelfCheck`], in either role.
    has_passed: bool,
}

struct KeyStore {
    file: StoreFile,
    /// The roles in which its certificates are presented.
    side: Side,
    keys: WatchedFiles<Keys>,
}

struct TrustStore {
    /// `None` if no trust store is configured; see [`TrustAnchors::read`].
    file: Option<StoreFile>,
    /// Our roles in the handshakes that use it.
    side: Side,
    anchors: WatchedFiles<Option<Arc<TrustAnchors>>>,
}

impl Stores {
    pub(crate) fn open(options: &Options, side: Side, now: i64) -> Result<Self, OptionError> {
        let mut key_stores = Vec::new();
        for (file, side) in options.key_stores(side) {
            if let Some(file) = file {
                let keys =
                    WatchedFiles::open(file.files(), || Keys::read(file, options, side, now))?;
                key_stores.push(KeyStore { file: file.clone(), side, keys });
            } else if side.has(Role::Server) {
                return Err(options.error("keyStore.location", Cause::Missing));
            }
        }

        let needs_trust = match options.client_auth {
            ClientAuth::Need => true,
            // The metrics port asks for certificates by default, but does not use their identities.
            // It can therefore work without a trust store.
            ClientAuth::Want => options.family != Family::Metrics,
            ClientAuth::None => false,
        };
        let mut trust_stores = Vec::new();
        for (file, side) in options.trust_stores(side) {
            if file.is_none() && side.has(Role::Server) && needs_trust {
                return Err(options.error("trustStore.location", Cause::Missing));
            }
            let files = file.map(StoreFile::files).unwrap_or_default();
            let anchors = WatchedFiles::open(files, || TrustAnchors::read(file, side))?;
            trust_stores.push(TrustStore { file: file.cloned(), side, anchors });
        }

        let files = Vec::from_iter(options.revocation_lists.clone());
        let revocations =
            WatchedFiles::open(files, || Revocations::read(options, &anchors(&trust_stores)))?;
        Ok(Self { side, key_stores, trust_stores, revocations, has_passed: false })
    }

    /// Reads the files that have changed, and returns one outcome for each store.
    pub(crate) fn refresh(
        &mut self,
        options: &Options,
        own_hosts: &[Vec<String>],
        now: i64,
    ) -> Vec<Reload> {
        let mut outcomes = Vec::new();
        for TrustStore { file, side, anchors } in &mut self.trust_stores {
            outcomes.push(anchors.refresh(|_| TrustAnchors::read(file.as_ref(), *side)));
        }
        outcomes.push(
            self.revocations.refresh(|_| Revocations::read(options, &anchors(&self.trust_stores))),
        );

        // Key stores are read last. A CA rotation may replace all files at once, and a new
        // certificate must then be checked against the new trust store and CRLs.
        let validators = self.validators();
        let check = SelfCheck { options, side: self.side, validators: &validators, now };
        for store in &mut self.key_stores {
            outcomes.push(store.refresh(&check, own_hosts));
        }
        outcomes
    }

    /// Verifies the active certificates. Returns their problems, and those of unusable files.
    pub(crate) fn check(&mut self, options: &Options, now: i64) -> Vec<Problem> {
        let validators = self.validators();
        let check = SelfCheck { options, side: self.side, validators: &validators, now };

        for store in &self.key_stores {
            self.has_passed |= check.accepts_any(&store.keys.value.chains(store.side, now));
        }

        // A trust store may list only the other members, so a rejected chain is not always a fault.
        // It is one if the trust store has accepted one of our chains before, or if peers ask for
        // no client certificate. A working ensemble does not disprove it: a follower joins with
        // outgoing connections alone, which do not test its server certificate.
        let expects_self_trust = self.has_passed || options.client_auth == ClientAuth::None;

        let mut problems = Vec::new();
        for store in &self.key_stores {
            problems.extend(store.keys.problem.clone());
            problems.extend(store.check_active(&check, expects_self_trust));
        }
        problems.extend(self.trust_stores.iter().filter_map(|store| store.anchors.problem.clone()));
        problems.extend(self.revocations.problem.clone());
        problems
    }

    /// Fails if peers accept the `active` chains of another context, but would reject ours.
    pub(crate) fn verify_replacement(
        &self,
        options: &Options,
        active: &Chains,
        own_hosts: &[Vec<String>],
        now: i64,
    ) -> Result<(), Problem> {
        let validators = self.validators();
        let check = SelfCheck { options, side: self.side, validators: &validators, now };

        for KeyStore { file, side, keys, .. } in &self.key_stores {
            let replaced = Role::ALL.map(|role| {
                if side.has(role) { active[role as usize].clone() } else { Vec::new() }
            });
            let new = keys.value.chains(*side, now);
            check
                .verify_replacement(&replaced, &new, own_hosts)
                .map_err(|rejection| Problem::Rejected(rejection.describe(file)))?;
        }
        Ok(())
    }

    /// Returns the index of the key that each role presents at `now`.
    pub(crate) fn key_indices(&self, now: i64) -> KeyIndices {
        Role::ALL.map(|role| self.chosen(role, now).map(|(_, index)| index))
    }

    /// Builds the configuration for new sessions from the loaded stores.
    pub(crate) fn current(&self, options: &Options, now: i64) -> Result<Current, OptionError> {
        let validators = self.validators();
        let chosen = Role::ALL.map(|role| self.chosen(role, now));
        let [to_clients, to_servers] =
            chosen.map(|key| key.map(|(keys, index)| keys.certified(index)));

        Ok(Current {
            configurations: Configurations::new(options, to_clients, to_servers, &validators)?,
            own_chains: chosen
                .map(|key| key.map(|(keys, index)| keys.chain(index)).unwrap_or_default()),
            validators,
            key_indices: self.key_indices(now),
            remarks: self.remarks(options, now),
        })
    }

    /// Returns the key store of a role, and the index of the key that it presents at `now`.
    fn chosen(&self, role: Role, now: i64) -> Option<(&Keys, usize)> {
        self.key_stores.iter().find_map(|store| {
            let keys = &store.keys.value;
            Some((keys, keys.choose(store.side, now)[role as usize]?))
        })
    }

    fn validators(&self) -> Validators {
        // The result is indexed by the role of the chain's owner. We verify a server's chain when
        // we are the client, and the reverse, so the roles are listed in the opposite order.
        [Role::Client, Role::Server].map(|verifier| {
            let store = self.trust_stores.iter().find(|store| store.side.has(verifier))?;
            let anchors = store.anchors.value.clone()?;
            Some(Arc::new(ChainValidator { anchors, revocations: self.revocations.value.clone() }))
        })
    }

    fn remarks(&self, options: &Options, now: i64) -> Vec<String> {
        let mut remarks = Vec::new();
        for store in &self.key_stores {
            remarks.extend(store.keys.value.remarks(store.side, now));
        }
        let anchors = anchors(&self.trust_stores);
        remarks.extend(anchors.iter().flat_map(|anchors| anchors.remarks.clone()));

        // The quorum family gets no warning: a context that only accepts is then the AdminServer's,
        // and the quorum connections, which share its options, still use the CRLs.
        if options.revocation_lists.is_some()
            && self.side == Side::Server
            && options.family != Family::Quorum
            && (anchors.is_empty() || options.client_auth == ClientAuth::None)
        {
            remarks.push(format!(
                "{}revocationList.location has no effect, since clients are not asked for \
                 certificates",
                options.family.prefix()
            ));
        }
        remarks
    }
}

impl KeyStore {
    fn refresh(&mut self, check: &SelfCheck<'_>, own_hosts: &[Vec<String>]) -> Reload {
        let side = self.side;
        let now = check.now;
        self.keys.refresh(|active| {
            let new = Keys::read(&self.file, check.options, side, now)?;

            // Never replace a valid certificate with one that is expired or not yet valid. A CA
            // whose clock is ahead issues certificates that peers reject at first. The file is read
            // again at each reload, so such a certificate is activated once it is valid.
            if active.validity_error(side, now).is_none()
                && let Some(error) = new.validity_error(side, now)
            {
                return Err(Problem::Unusable(error));
            }

            check
                .verify_replacement(&active.chains(side, now), &new.chains(side, now), own_hosts)
                .map_err(|rejection| Problem::Rejected(rejection.describe(&self.file)))?;
            Ok(new)
        })
    }

    fn check_active(&self, check: &SelfCheck<'_>, expects_self_trust: bool) -> Option<Problem> {
        let result = check.verify(&self.keys.value.chains(self.side, check.now));
        Some(result.err()?.into_active_problem(&self.file, expects_self_trust))
    }
}

fn anchors(stores: &[TrustStore]) -> Vec<&TrustAnchors> {
    stores.iter().filter_map(|store| store.anchors.value.as_deref()).collect()
}
