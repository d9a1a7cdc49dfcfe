//! The certificates and settings of one kind of port. They are reloaded when their files change.

use crate::configurations::Configurations;
use crate::error::{Cause, OptionError};
use crate::files::WatchedFiles;
use crate::key_selection::{KeyIndices, Keys};
use crate::lifetime::{CredentialKind, ValidityPeriod, now};
use crate::options::{ClientAuth, Family, Options, StoreFile};
use crate::revocation::Revocations;
use crate::session::{PortMode, Session};
use crate::trust::{ChainValidator, TrustAnchors};
use oxkeeper_base::unpoisoned;
use oxkeeper_keystore::Certificate;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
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
    /// New connections use the new ones.
    Done,
    /// Some have changed and cannot be used at present. Their earlier content stays in use, and
    /// they are tried again each time. Reported once for each change.
    Failed(OptionError),
}

/// What the files contain. Each part is renewed by itself, so that a broken key store does not hold
/// up a revocation.
struct Stores {
    keys: WatchedFiles<Option<Keys>>,
    anchors: WatchedFiles<Option<Arc<TrustAnchors>>>,
    revocations: WatchedFiles<Option<Arc<Revocations>>>,
}

/// What new sessions are made from.
struct Current {
    configurations: Configurations,
    trust: Option<Arc<ChainValidator>>,
    choice: KeyIndices,
    /// The chains that are presented to clients and to servers.
    own: Vec<Vec<Certificate>>,
    remarks: Vec<String>,
}

/// Makes the TLS sessions of one kind of port. Threads share it.
pub struct Context {
    options: Options,
    side: Side,
    /// Locked while files are read, which may take long. Only [`Context::reload`] waits for it.
    stores: Mutex<Stores>,
    current: RwLock<Arc<Current>>,
    problems: Mutex<Vec<OptionError>>,
    /// For each address of this member, the host of its line and the addresses of that host.
    own_hosts: Mutex<Vec<Vec<String>>>,
    peer_mismatches: Arc<HostnameMismatches>,
}

/// The subjects of certificates that do not name the host which was dialled, by that host. The
/// configuration bounds the hosts.
pub(crate) type HostnameMismatches = Mutex<BTreeMap<String, String>>;

/// A member's certificate that does not name its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostnameMismatch {
    /// The host, as the configuration has it.
    pub host: String,
    /// The certificate's subject.
    pub subject: String,
}

impl Context {
    /// Reads the stores. Fails on whatever would make every handshake fail forever. A certificate
    /// outside its validity is only one of the [`remarks`](Self::remarks).
    pub fn open(options: Options, side: Side) -> Result<Self, OptionError> {
        Self::open_at(options, side, now())
    }

    /// As [`Self::open`], at a time in seconds since 1970.
    pub fn open_at(options: Options, side: Side, now: i64) -> Result<Self, OptionError> {
        let stores = Stores::open(&options, side, now)?;
        let current = RwLock::new(Arc::new(stores.current(&options, side, now)?));
        Ok(Self {
            options,
            side,
            stores: Mutex::new(stores),
            current,
            problems: Mutex::default(),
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
        let (options, side) = (&self.options, self.side);
        let mut stores = unpoisoned(self.stores.lock());
        let outcomes = stores.refresh(options, side, now);
        *unpoisoned(self.problems.lock()) = stores.problems();
        let mut result = Reload::Unchanged;
        // A new configuration ends all sessions that can be resumed, so it is not made in vain.
        if outcomes.iter().any(|outcome| matches!(outcome, Reload::Done))
            || stores.choice(side, now) != self.current().choice
        {
            result = stores.current(options, side, now).map_or_else(Reload::Failed, |new| {
                *unpoisoned(self.current.write()) = Arc::new(new);
                Reload::Done
            });
        }
        outcomes.into_iter().find(|outcome| matches!(outcome, Reload::Failed(_))).unwrap_or(result)
    }

    /// The end of our own certificate's validity, in seconds since 1970. `None` without a key
    /// store.
    pub fn not_after(&self) -> Option<i64> {
        self.current().own.iter().map(|chain| chain[0].not_after()).min()
    }

    /// The dates of everything that handshakes depend on. Reads no file.
    pub fn lifetimes(&self) -> Vec<ValidityPeriod> {
        let current = self.current();
        let mut found = Vec::new();
        for chain in &current.own {
            found.push(ValidityPeriod::of(CredentialKind::Own, &chain[0]));
            found.extend(ValidityPeriod::latest_per_subject(CredentialKind::Issuer, &chain[1..]));
        }
        if let Some(trust) = &current.trust {
            found.extend(trust.lifetimes(&current.own));
        }
        found
    }

    /// Why files could not be used at the last [`reload`](Self::reload). Reads no file.
    pub fn problems(&self) -> Vec<OptionError> {
        unpoisoned(self.problems.lock()).clone()
    }

    /// Which side of connections it is for.
    pub fn side(&self) -> Side {
        self.side
    }

    /// What is left out, without effect or odd, one line each, for the log at the start and after
    /// [`Reload::Done`].
    pub fn remarks(&self) -> Vec<String> {
        [self.options.remarks(), &self.current().remarks].concat()
    }

    /// Says that our own certificate should have one of these names, of which the first one is the
    /// host.
    pub fn set_local_hostnames(&self, names: Vec<String>) {
        unpoisoned(self.own_hosts.lock()).push(names);
    }

    /// Our own certificates, and those of the members that were dialled, which do not name their
    /// hosts. There are none if `hostnameVerification` is false.
    pub fn hostname_mismatches(&self) -> Vec<HostnameMismatch> {
        if !self.options.reports_hostname_mismatches {
            return Vec::new();
        }
        let mut found = unpoisoned(self.peer_mismatches.lock()).clone();
        let current = self.current();
        for names in unpoisoned(self.own_hosts.lock()).iter() {
            let mut own = current.own.iter().map(|chain| &chain[0]);
            let other = own.find(|own| !names.iter().any(|name| own.matches_host(name)));
            found.extend(names.first().cloned().zip(other.map(Certificate::subject)));
        }
        found.into_iter().map(|(host, subject)| HostnameMismatch { host, subject }).collect()
    }

    /// The options that the context was made from.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// A session for a connection that was accepted.
    ///
    /// `names` are the hosts and addresses that the client may be: its certificate must have one of
    /// them where `clientHostnameVerification` asks for it. Give the peer's address, and between
    /// servers the hosts of the configuration.
    ///
    /// # Panics
    /// If the context was made for [`Side::Client`].
    pub fn accept(&self, mode: PortMode, names: &[&str]) -> Session {
        let current = self.current();
        let configs = current.configurations.server.clone().expect("a context for accepting");
        let names = expected_names(self.options.verifies_client_hostname, names);
        Session::accept(configs, current.trust.clone(), mode, names)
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
        let session = Session::dial(
            config,
            host,
            expected_names(self.options.verifies_server_hostname, names),
        );
        match expected_names(
            self.options.family == Family::Quorum && !self.options.verifies_server_hostname,
            names,
        ) {
            Some(names) => session.with_mismatch_report(names, Arc::clone(&self.peer_mismatches)),
            None => session,
        }
    }

    fn current(&self) -> Arc<Current> {
        unpoisoned(self.current.read()).clone()
    }
}

fn expected_names(is_checked: bool, names: &[&str]) -> Option<Vec<String>> {
    is_checked.then(|| names.iter().map(|&name| name.to_owned()).collect())
}

impl Stores {
    fn open(options: &Options, side: Side, now: i64) -> Result<Self, OptionError> {
        let files = |store: &Option<StoreFile>| store.iter().flat_map(StoreFile::files).collect();
        let keys =
            WatchedFiles::open(files(&options.key_store), || Keys::read(options, side, now))?;
        if side != Side::Client && keys.value.is_none() {
            return Err(options.error("keyStore.location", Cause::Missing));
        }
        let anchors =
            WatchedFiles::open(files(&options.trust_store), || TrustAnchors::read(options, side))?;
        let needs_trust = match options.client_auth {
            ClientAuth::Need => true,
            // The port for metrics asks for certificates by default, and its identities count for
            // nothing.
            ClientAuth::Want => options.family != Family::Metrics,
            ClientAuth::None => false,
        };
        if options.trust_store.is_none() && side != Side::Client && needs_trust {
            return Err(options.error("trustStore.location", Cause::Missing));
        }
        let revocations =
            WatchedFiles::open(Vec::from_iter(options.revocation_lists.clone()), || {
                Revocations::read(options, anchors.value.as_deref())
            })?;
        Ok(Self { keys, anchors, revocations })
    }

    fn refresh(&mut self, options: &Options, side: Side, now: i64) -> [Reload; 3] {
        let keys = self.keys.refresh(|old| {
            let new = Keys::read(options, side, now)?;
            let validity_error =
                |keys: &Option<Keys>| keys.as_ref().and_then(|keys| keys.validity_error(side, now));
            // An issuer whose clock is ahead delivers a certificate that peers would still refuse.
            match (validity_error(old), validity_error(&new)) {
                (None, Some(error)) => Err(error),
                _ => Ok(new),
            }
        });
        let anchors = self.anchors.refresh(|_| TrustAnchors::read(options, side));
        let revocations =
            self.revocations.refresh(|_| Revocations::read(options, self.anchors.value.as_deref()));
        [keys, anchors, revocations]
    }

    fn problems(&self) -> Vec<OptionError> {
        let problems = [&self.keys.problem, &self.anchors.problem, &self.revocations.problem];
        problems.into_iter().flatten().cloned().collect()
    }

    fn choice(&self, side: Side, now: i64) -> KeyIndices {
        self.keys.value.as_ref().map(|keys| keys.choose(side, now)).unwrap_or_default()
    }

    fn current(&self, options: &Options, side: Side, now: i64) -> Result<Current, OptionError> {
        let (keys, choice) = (self.keys.value.as_ref(), self.choice(side, now));
        let revocations = self.revocations.value.clone();
        let trust = self
            .anchors
            .value
            .clone()
            .map(|anchors| Arc::new(ChainValidator { anchors, revocations }));
        let mut remarks = keys.map(|keys| keys.remarks(side, now)).unwrap_or_default();
        remarks.extend(trust.iter().flat_map(|trust| trust.anchors.remarks.clone()));
        // The AdminServer shares its options with the links between servers, which use the lists.
        if options.revocation_lists.is_some()
            && side == Side::Server
            && options.family != Family::Quorum
            && (trust.is_none() || options.client_auth == ClientAuth::None)
        {
            remarks.push(format!(
                "{}revocationList.location has no effect, since clients are not asked for \
                 certificates",
                options.family.prefix()
            ));
        }
        let [to_clients, to_servers] =
            choice.map(|index| keys.zip(index).map(|(keys, index)| keys.certified(index)));
        Ok(Current {
            configurations: Configurations::new(options, side, to_clients, to_servers, &trust)?,
            own: keys.map(|keys| keys.chains(choice)).unwrap_or_default(),
            trust,
            choice,
            remarks,
        })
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
