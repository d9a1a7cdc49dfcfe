//! The certificates and settings of one kind of port. They are reloaded when their files change.

use crate::configurations::Configurations;
use crate::error::OptionError;
use crate::hostnames::{HostnameMismatch, OnMismatch, PeerMismatches, UnverifiedPeer, matches_any};
use crate::key_selection::KeyIndices;
use crate::lifetime::{CredentialKind, ValidityPeriod, now};
use crate::options::{Family, Options};
use crate::problem::Problem;
use crate::role::Role;
use crate::self_check::Chains;
use crate::session::{PortMode, Session};
use crate::stores::Stores;
use crate::trust::Validators;
use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use rustls::pki_types::ServerName;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, RwLock};

/// Which side of connections a context is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Accepts: a client port.
    Server,
    /// Dials: a client. A key store is optional.
    Client,
    /// Both: a member of an ensemble.
    Both,
}

/// The result of checking the files for changes.
#[derive(Debug)]
pub enum Reload {
    /// The files have not changed.
    Unchanged,
    /// New connections use the reloaded files.
    Done,
    /// Some have changed and cannot be used at present. Their earlier content stays in use, and
    /// they are tried again each time. Reported once for each change.
    Failed(Problem),
}

/// What new sessions are made from.
pub(crate) struct Current {
    pub configurations: Configurations,
    pub validators: Validators,
    pub choice: KeyIndices,
    pub own: Chains,
    pub remarks: Vec<String>,
}

/// Makes the TLS sessions of one kind of port. Threads share it.
pub struct Context {
    options: Options,
    side: Side,
    /// Locked while files are read, which may take long. No handshake waits for it.
    stores: Mutex<Stores>,
    current: RwLock<Arc<Current>>,
    problems: Mutex<Vec<Problem>>,
    /// For each address of this member, the host of its line and the addresses of that host.
    own_hosts: Mutex<Vec<Vec<String>>>,
    peer_mismatches: Arc<PeerMismatches>,
}

impl Context {
    /// Reads the stores. Fails on whatever would make every handshake fail forever. A certificate
    /// outside its validity is only one of the [`remarks`](Self::remarks).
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
            peer_mismatches: Arc::default(),
        })
    }

    /// Reads the files that have changed or could not be used, and takes another key of the store
    /// if its time has come. Cheap otherwise: call it every few seconds.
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
            || stores.choice(now) != self.current().choice
        {
            result = match stores.current(options, now) {
                Ok(new) => {
                    *unpoisoned(self.current.write()) = Arc::new(new);
                    Reload::Done
                }
                Err(error) => Reload::Failed(error.into()),
            };
        }
        outcomes.into_iter().find(|outcome| matches!(outcome, Reload::Failed(_))).unwrap_or(result)
    }

    /// The chains that new connections present.
    pub fn chains(&self) -> Chains {
        self.current().own.clone()
    }

    /// Applies the rule for renewed quorum certificates to the [`chains`](Self::chains) of a context
    /// that this one is to replace. Fails if peers accept those, but would reject ours.
    pub fn verify_replacement(&self, active: &Chains) -> Result<(), Problem> {
        let own_hosts = unpoisoned(self.own_hosts.lock()).clone();
        unpoisoned(self.stores.lock()).verify_replacement(&self.options, active, &own_hosts, now())
    }

    /// The end of our own certificate's validity, in seconds since 1970. `None` without a key
    /// store.
    pub fn not_after(&self) -> Option<i64> {
        self.current()
            .own
            .iter()
            .filter_map(|chain| chain.first())
            .map(Certificate::not_after)
            .min()
    }

    /// The dates of everything that handshakes depend on. Reads no file.
    pub fn lifetimes(&self) -> Vec<ValidityPeriod> {
        let current = self.current();
        let mut found = Vec::new();

        // The two roles usually share their stores. Within one role, equal periods are those of
        // CRLs with different scopes.
        let mut add = |mut periods: Vec<ValidityPeriod>| {
            periods.retain(|period| !found.contains(period));
            found.extend(periods);
        };

        for (leaf, issuers) in current.own.iter().filter_map(|chain| chain.split_first()) {
            let mut periods = vec![ValidityPeriod::of(CredentialKind::Own, leaf)];
            periods.extend(ValidityPeriod::latest_per_subject(CredentialKind::Issuer, issuers));
            add(periods);
        }
        for validator in current.validators.iter().flatten() {
            add(validator.lifetimes(&current.own));
        }
        found
    }

    /// Why files could not be used at the last [`reload`](Self::reload), and why peers would reject
    /// the active certificates. Reads no file.
    pub fn problems(&self) -> Vec<Problem> {
        unpoisoned(self.problems.lock()).clone()
    }

    /// Which side of connections it is for.
    pub fn side(&self) -> Side {
        self.side
    }

    /// Warnings about settings and keys that are ignored or unusual, one line each. Log them at
    /// startup and after [`Reload::Done`].
    pub fn remarks(&self) -> Vec<String> {
        [self.options.remarks(), &self.current().remarks].concat()
    }

    /// Adds one of this member's addresses. Our own certificate should have one of `names`, of
    /// which the first is the configured host.
    pub fn set_local_hostnames(&self, names: Vec<String>) {
        unpoisoned(self.own_hosts.lock()).push(names);
    }

    /// Our own certificates, and those of the members that were dialled, which do not name their
    /// hosts. There are none if `hostnameVerification` is false.
    pub fn hostname_mismatches(&self) -> Vec<HostnameMismatch> {
        if !self.options.reports_hostname(Role::Server) {
            return Vec::new();
        }

        let mut found = self.peer_mismatches.outgoing();
        let current = self.current();
        for names in unpoisoned(self.own_hosts.lock()).iter() {
            let roles = Role::ALL.into_iter().filter(|role| self.options.reports_hostname(*role));
            let mut own = roles.filter_map(|role| current.own[role as usize].first());
            let other = own.find(|own| !matches_any(own, names));
            found.extend(names.first().cloned().zip(other.map(Certificate::subject)));
        }
        found.into_iter().map(|(host, subject)| HostnameMismatch { host, subject }).collect()
    }

    /// The open incoming quorum connections that hostname verification would have rejected. There
    /// are none if it is explicitly disabled.
    pub fn unverified_peers(&self) -> Vec<UnverifiedPeer> {
        self.peer_mismatches.incoming()
    }

    /// The options that the context was made from.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// A session for a connection that was accepted.
    ///
    /// `names` are the hosts and addresses that the client may be: its certificate must have one of
    /// them where `clientHostnameVerification` asks for it. Give the members' hosts for a quorum
    /// connection, and always the peer's address last.
    ///
    /// # Panics
    /// If the context was made for [`Side::Client`].
    pub fn accept(&self, mode: PortMode, names: &[&str]) -> Session {
        let current = self.current();
        let configs = current.configurations.server.clone().expect("a context for accepting");
        let validator = current.validators[Role::Client as usize].clone();
        self.expect_names(Session::accept(configs, validator, mode), Role::Client, names)
    }

    /// A session for a connection that was dialled.
    ///
    /// `names` are the host and, where that counts as well, the address that were dialled: the
    /// server's certificate must have one of them unless `hostnameVerification` is off. The first
    /// one is sent to the server (SNI) if it is a host name.
    ///
    /// # Panics
    /// If the context was made for [`Side::Server`].
    pub fn dial(&self, names: &[&str]) -> Session {
        let config = self.current().configurations.client.clone().expect("a context for dialling");
        let host = names.first().and_then(|name| ServerName::try_from((*name).to_owned()).ok());
        // Addresses are not sent, and neither are names that DNS does not allow.
        let host =
            host.unwrap_or_else(|| ServerName::from(std::net::IpAddr::from(Ipv4Addr::UNSPECIFIED)));
        self.expect_names(Session::dial(config, host), Role::Server, names)
    }

    /// Sets up hostname verification for a peer in this role.
    fn expect_names(&self, session: Session, peer: Role, names: &[&str]) -> Session {
        let is_reported = self.options.family == Family::Quorum
            && self.side != Side::Server
            && self.options.reports_hostname(peer);
        let on_mismatch = match peer {
            _ if self.options.verifies_hostname(peer) => OnMismatch::Reject,
            _ if !is_reported => return session,
            Role::Server => OnMismatch::ReportOutgoing(Arc::clone(&self.peer_mismatches)),
            Role::Client => OnMismatch::ReportIncoming(Arc::clone(&self.peer_mismatches)),
        };
        session.with_names(names.iter().map(|&name| name.to_owned()).collect(), on_mismatch)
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
            Context::open_at(
                Options::read(Family::Client, true, &lookup).unwrap(),
                Side::Server,
                now,
            )
        };
        let context = open(year(2020, 6)).unwrap();
        let presented = || context.current().own[0][0].subject();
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
            assert_eq!(context.current().own[0][0].subject(), subject);
            assert!(context.remarks().concat().contains(remark), "{:?}", context.remarks());
        }
    }
}
