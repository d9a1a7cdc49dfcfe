//! [`Context`] holds the certificates and TLS settings of one kind of port, such as the client port
//! or the quorum ports, and creates a [`Session`] for each connection.
//!
//! A reload reads the key stores, trust stores and CRLs that have changed, and replaces the active
//! configuration. `withdrawal` applies that to established connections. To *dial* is to open an
//! outgoing connection, and a *remark* is a warning for the log.

use crate::client_policy::ClientPolicy;
use crate::configurations::Configurations;
use crate::error::OptionError;
use crate::hostnames::{ExpectedHosts, HostnameMismatch, Peer, RejectedMembers, matches_member};
use crate::key_selection::KeyIndices;
use crate::lifetime::{CredentialKind, ValidityPeriod, now};
use crate::options::{Family, Options};
use crate::problem::{Problem, RejectedCertificate};
use crate::role::Role;
use crate::self_check::{Chains, SelfCheck};
use crate::session::{PortMode, Session};
use crate::stores::Stores;
use crate::trust::Validators;
use crate::withdrawal::{SettledTrust, TrustWatch};
use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use rustls::pki_types::ServerName;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, RwLock};

/// Which side of connections a context is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The context only accepts connections, as on a client port.
    Server,
    /// The context only opens connections, as in a client. A key store is optional.
    Client,
    /// The context accepts and opens connections, as between the members of an ensemble.
    Both,
}

/// The result of checking the files for changes.
#[derive(Debug)]
pub enum Reload {
    /// The files have not changed.
    Unchanged,
    /// New connections use the reloaded files.
    Done,
    /// A file has changed, but cannot be used. Its previous content stays in use, and each later
    /// reload reads the file again. The failure is reported again only if the file or the error
    /// changes.
    Failed(Problem),
}

/// The active configuration, from which new sessions are created. A reload replaces it as a whole.
pub(crate) struct Current {
    pub configurations: Configurations,
    pub validators: Validators,
    /// Which entry of its key store each role presents.
    pub key_indices: KeyIndices,
    /// The certificate chains of those entries.
    pub own_chains: Chains,
    /// Warnings about the stores, for the log.
    pub remarks: Vec<String>,
}

/// Makes the TLS sessions of one kind of port. Threads share it.
pub struct Context {
    options: Options,
    side: Side,
    /// This lock is held while files are read, which can be slow. Handshakes use only `current`, so
    /// they never wait for it.
    stores: Mutex<Stores>,
    current: RwLock<Arc<Current>>,
    /// The result of the last check of the stores, which `problems()` returns.
    problems: Mutex<Vec<Problem>>,
    /// One list for each address in this member's `server.N` line: the configured host, followed by
    /// the IP addresses to which that host resolves.
    own_hosts: Mutex<Vec<Vec<String>>>,
    /// The dialled members whose certificates do not match their hosts.
    rejected_members: RejectedMembers,
    settled: Arc<SettledTrust>,
}

impl Context {
    /// Reads the key stores, trust stores and CRLs. Fails on an error that would make every
    /// handshake fail permanently. A certificate that is expired or not yet valid is not such an
    /// error: it only causes one of the [`remarks`](Self::remarks).
    pub fn open(options: Options, side: Side) -> Result<Self, OptionError> {
        Self::open_at(options, side, now())
    }

    /// As [`Self::open`], at a time in seconds since 1970.
    pub fn open_at(options: Options, side: Side, now: i64) -> Result<Self, OptionError> {
        let mut stores = Stores::open(&options, side, now)?;
        let current = RwLock::new(Arc::new(stores.current(&options, now)?));
        let problems = Mutex::new(stores.check(&options, now));
        Ok(Self {
            options,
            side,
            stores: Mutex::new(stores),
            current,
            problems,
            own_hosts: Mutex::default(),
            rejected_members: Arc::default(),
            settled: Arc::default(),
        })
    }

    /// Reads the files that have changed, and those that could not be used at the last attempt.
    ///
    /// If a key store has several keys, this also selects the key to present again, because a
    /// certificate may have expired or become valid since the last call. The call is cheap if
    /// nothing has changed, so make it every few seconds.
    pub fn reload(&self) -> Reload {
        self.reload_at(now())
    }

    /// As [`Self::reload`], at a time in seconds since 1970.
    pub fn reload_at(&self, now: i64) -> Reload {
        let options = &self.options;
        let own_hosts = unpoisoned(self.own_hosts.lock()).clone();
        let mut stores = unpoisoned(self.stores.lock());
        let outcomes = stores.refresh(options, &own_hosts, now);
        *unpoisoned(self.problems.lock()) = stores.check(options, now);

        let mut result = Reload::Unchanged;
        // A new configuration invalidates all session tickets, so build one only after a change.
        if outcomes.iter().any(|outcome| matches!(outcome, Reload::Done))
            || stores.key_indices(now) != self.current().key_indices
        {
            result = match stores.current(options, now) {
                Ok(new) => {
                    *unpoisoned(self.current.write()) = Arc::new(new);
                    Reload::Done
                }
                Err(error) => Reload::Failed(error.into()),
            };
        }
        // A file that has failed is reported even if other files were reloaded.
        let failure = outcomes.into_iter().find(|outcome| matches!(outcome, Reload::Failed(_)));
        let result = failure.unwrap_or(result);

        let has_changed = !matches!(result, Reload::Unchanged);
        self.settled.record_reload(has_changed, &self.current().validators);
        result
    }

    /// Returns whether changed files have just become stable. A [`Session`] then checks its peer by
    /// itself, but the owner of [`Records`](crate::Records) must ask
    /// [`ClientPolicy::still_trusts`]. This is true after two reloads in a row, so that no
    /// connection is missed on its way from a `Session` to that owner.
    pub fn has_just_settled(&self) -> bool {
        self.settled.is_fresh()
    }

    /// The chains that new connections present.
    pub fn chains(&self) -> Chains {
        self.current().own_chains.clone()
    }

    /// Checks that this context can replace another one, whose [`chains`](Self::chains) are
    /// `active`. Fails if quorum peers accept the active chains, but would reject the chains of
    /// this context. A reload makes the same check for a renewed quorum certificate.
    pub fn verify_replacement(&self, active: &Chains) -> Result<(), Problem> {
        let own_hosts = unpoisoned(self.own_hosts.lock()).clone();
        unpoisoned(self.stores.lock()).verify_replacement(&self.options, active, &own_hosts, now())
    }

    /// Returns when our own certificate expires, in seconds since 1970. If each role has its own
    /// certificate, the earlier time counts. Returns `None` without a key store.
    pub fn not_after(&self) -> Option<i64> {
        self.current()
            .own_chains
            .iter()
            .filter_map(|chain| chain.first())
            .map(Certificate::not_after)
            .min()
    }

    /// Returns the validity periods of our own chains, the trusted certificates and the CRLs. Reads
    /// no file.
    pub fn lifetimes(&self) -> Vec<ValidityPeriod> {
        let current = self.current();
        let mut lifetimes = Vec::new();

        // The server and client roles usually share their stores, so `add` skips the periods that
        // an earlier call has added. It keeps equal periods within one call, because those belong
        // to different CRLs: CRLs with different scopes in one file.
        let mut add = |mut periods: Vec<ValidityPeriod>| {
            periods.retain(|period| !lifetimes.contains(period));
            lifetimes.extend(periods);
        };

        for (leaf, issuers) in current.own_chains.iter().filter_map(|chain| chain.split_first()) {
            let mut periods = vec![ValidityPeriod::of(CredentialKind::Own, leaf)];
            periods.extend(ValidityPeriod::latest_per_subject(CredentialKind::Issuer, issuers));
            add(periods);
        }
        for validator in current.validators.iter().flatten() {
            add(validator.lifetimes(&current.own_chains));
        }
        lifetimes
    }

    /// Why files could not be used at the last [`reload`](Self::reload), and why peers would reject
    /// the active certificates. Reads no file.
    pub fn problems(&self) -> Vec<Problem> {
        unpoisoned(self.problems.lock()).clone()
    }

    /// Returns the active quorum certificate, if peers would reject it at a time in seconds since
    /// 1970. Unlike [`Self::problems`], this notices an expiry since the last reload. It reads
    /// no file.
    pub fn unusable_certificate_at(&self, now: i64) -> Option<RejectedCertificate> {
        // With a key store for each role, the client's problem has the wider effect.
        let problems = self.problems();
        let unusable = problems.iter().filter_map(Problem::unusable_certificate);
        if let Some(certificate) = unusable.max_by_key(|it| it.prevents_following) {
            return Some(certificate.clone());
        }

        let Current { own_chains, validators, .. } = &*self.current();
        if own_chains.iter().flatten().all(|certificate| now <= certificate.not_after()) {
            return None;
        }

        let check = SelfCheck { options: &self.options, side: self.side, validators, now };
        let rejection = check.verify(own_chains).err()?;
        let key_stores = self.options.key_stores(self.side);
        let (file, _) = key_stores.into_iter().find(|(_, side)| side.has(rejection.role))?;
        rejection.into_active_problem(file?, false).unusable_certificate().cloned()
    }

    /// Returns whether the context accepts connections, opens them, or both.
    pub fn side(&self) -> Side {
        self.side
    }

    /// Warnings about settings and keys that are ignored or unusual, one line each. Log them at
    /// startup and after [`Reload::Done`].
    pub fn remarks(&self) -> Vec<String> {
        [self.options.remarks(), &self.current().remarks].concat()
    }

    /// Records the names of one of this member's addresses: the configured host first, then its IP
    /// addresses. Each call appends to the earlier ones. Our own certificate is expected to match
    /// at least one of the names.
    pub fn set_local_hostnames(&self, names: Vec<String>) {
        unpoisoned(self.own_hosts.lock()).push(names);
    }

    /// Returns the certificates that do not match their hosts: our own, and those of the members
    /// that we have dialled. The result is empty if `hostnameVerification` is false.
    pub fn hostname_mismatches(&self) -> Vec<HostnameMismatch> {
        let mut subjects_by_host = unpoisoned(self.rejected_members.lock()).clone();
        let leaves = self.verified_leaves();
        for names in unpoisoned(self.own_hosts.lock()).iter() {
            if let Some((_, leaf)) = leaves.iter().find(|(_, leaf)| !matches_member(leaf, names))
                && let Some(host) = names.first()
            {
                subjects_by_host.insert(host.clone(), leaf.subject());
            }
        }
        subjects_by_host
            .into_iter()
            .map(|(host, subject)| HostnameMismatch { host, subject })
            .collect()
    }

    /// Returns our own certificate if members reject its names at each of our addresses.
    /// `member_hosts` are the hosts of all members.
    pub fn own_hostname_mismatch(&self, member_hosts: &[String]) -> Option<HostnameMismatch> {
        let own_hosts = unpoisoned(self.own_hosts.lock()).concat();
        let host = own_hosts.first()?.clone();

        // On a connection that we open, members also accept any member's host, and our source
        // address, which depends on routes and NAT.
        let may_connect =
            |leaf: &Certificate| leaf.has_address() || matches_member(leaf, member_hosts);
        let is_accepted = |(role, leaf): &(Role, Certificate)| {
            matches_member(leaf, &own_hosts) || (*role == Role::Client && may_connect(leaf))
        };
        let (_, leaf) = self.verified_leaves().into_iter().find(|own| !is_accepted(own))?;
        Some(HostnameMismatch { host, subject: leaf.subject() })
    }

    /// Returns our own certificates whose names the other members verify.
    fn verified_leaves(&self) -> Vec<(Role, Certificate)> {
        let Current { own_chains, validators, .. } = &*self.current();
        let check = SelfCheck { options: &self.options, side: self.side, validators, now: now() };
        let roles = check.verified_roles().filter(|role| self.options.verifies_hostname(*role));
        roles.filter_map(|role| Some((role, own_chains[role as usize].first()?.clone()))).collect()
    }

    /// The options that the context was made from.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// A session for a connection that was accepted.
    ///
    /// If `clientHostnameVerification` is enabled, the client's certificate must match one of
    /// `names`. For a quorum connection, pass the hosts of all members. The last name must always
    /// be the peer's IP address.
    ///
    /// # Panics
    /// If the context was made for [`Side::Client`].
    pub fn accept(&self, mode: PortMode, names: &[&str]) -> Session {
        let current = self.current();
        let configs = current.configurations.server.clone().expect("a context for accepting");
        let validator = current.validators[Role::Client as usize].clone();
        self.check_peer(Session::accept(configs, validator, mode), Role::Client, names)
    }

    /// Returns the rules by which this context now accepts clients.
    pub fn client_policy(&self) -> ClientPolicy<'_> {
        ClientPolicy::new(&self.options, self.current().validators[Role::Client as usize].clone())
    }

    /// A session for a connection that was dialled.
    ///
    /// If `hostnameVerification` is enabled, the server's certificate must match one of `names`.
    /// Pass the dialled host first, and then its IP address if that is acceptable too. The first
    /// name is sent to the server (SNI) if it is a host name.
    ///
    /// # Panics
    /// If the context was made for [`Side::Server`].
    pub fn dial(&self, names: &[&str]) -> Session {
        let config = self.current().configurations.client.clone().expect("a context for dialling");
        let host = names.first().and_then(|name| ServerName::try_from((*name).to_owned()).ok());
        // rustls requires a server name, but sends no SNI for an IP address. So 0.0.0.0 replaces a
        // name that is missing or invalid in DNS. Hostname verification uses `names` instead.
        let host =
            host.unwrap_or_else(|| ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED)));
        self.check_peer(Session::dial(config, host), Role::Server, names)
    }

    /// Makes the session reject a peer in this role whose certificate is withdrawn later, or matches
    /// none of `names` unless hostname verification is disabled.
    fn check_peer(&self, mut session: Session, role: Role, names: &[&str]) -> Session {
        let is_member = self.options.family == Family::Quorum && self.side == Side::Both;
        if self.side != Side::Client {
            session = session.with_watch(TrustWatch::new(self.settled.clone(), role, is_member));
        }
        if !self.options.verifies_hostname(role) {
            return session;
        }

        let peer = match role {
            _ if !is_member => Peer::Other,
            Role::Server => Peer::DialledMember(Arc::clone(&self.rejected_members)),
            Role::Client => {
                let own = self.chains().into_iter().filter_map(|chain| chain.into_iter().next());
                Peer::AcceptedMember(Arc::clone(&self.rejected_members), own.collect())
            }
        };
        let names = names.iter().map(|&name| name.to_owned()).collect();
        session.with_hosts(ExpectedHosts { names, peer, resolver: None })
    }

    fn current(&self) -> Arc<Current> {
        unpoisoned(self.current.read()).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three keys: of 2020, from December 2020 to 2100, and of 2100.
    #[test]
    fn next_certificate_is_used_when_one_expires() {
        const YEAR: i64 = 31_556_952;
        let year = |year: i64, part: i64| (year - 1970) * YEAR + YEAR * part / 12;
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/../keystore/tests/stores/entries.p12");
        let lookup = |name: &str| match name {
            "ssl.keyStore.location" => Some(store.to_owned()),
            "ssl.keyStore.password" => Some("changeit".to_owned()),
            "ssl.clientAuth" => Some("none".to_owned()),
            _ => None,
        };
        let open = |now| {
            Context::open_at(Options::read(Family::Client, &lookup).unwrap(), Side::Server, now)
        };
        let context = open(year(2020, 6)).unwrap();
        let presented = || context.current().own_chains[0][0].subject();
        assert_eq!(presented(), "CN=first");
        for (now, expected) in [
            (year(2020, 7), None),
            (year(2021, 2), Some("CN=second")),
            (year(2021, 3), None),
            (year(2099, 1), None),
            (year(2100, 6), Some("CN=third")),
            (year(2102, 1), None),
            (year(2102, 2), None),
        ] {
            let before = presented();
            assert_eq!(matches!(context.reload_at(now), Reload::Done), expected.is_some(), "{now}");
            assert_eq!(presented(), expected.unwrap_or(&before));
        }
        for (now, subject, remark) in [
            (year(2019, 6), "CN=first", "is not valid before 2020-"),
            (year(2102, 1), "CN=third", "expired on 210"),
        ] {
            let context = open(now).unwrap();
            assert_eq!(context.current().own_chains[0][0].subject(), subject);
            assert!(context.remarks().concat().contains(remark), "{:?}", context.remarks());
        }
    }
}
