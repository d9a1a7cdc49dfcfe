//! Finds the running learners that no voter lists. ZooKeeper admits them, so a migration could drop
//! them unannounced.

use crate::common::security;
use crate::ensemble::probe::ServerInfo;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::query::{AdminPort, AdminServer};
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_server::tls::{self, ClientAuth, Family};
use oxkeeper_zab::Sid;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const REMEDY: &str = "list it in a server.N line on the voters, stop it, or set oxkeeper.allowUnlistedServers=true \
     on the voters";

/// The members that have responded.
type Infos<'a> = BTreeMap<Sid, &'a ServerInfo>;

/// Names the running learners that this configuration would refuse, if there are any.
pub(super) fn refusal(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
    infos: &Infos<'_>,
) -> Option<String> {
    let learners = Vec::from_iter(find(config, ensemble, infos)).join(" and ");
    (!learners.is_empty()).then(|| {
        format!("no voter lists {learners}, so this configuration would refuse it: {REMEDY}")
    })
}

/// Returns whether a leader with this configuration refuses learners that it would otherwise admit.
pub(super) fn are_refused(config: &ServerConfig, ensemble: &EnsembleConfig) -> bool {
    let options = &ensemble.options;
    let needs_certificate = options.tls.ssl_quorum
        && !options.tls.port_unification
        && tls::options(config, Family::Quorum)
            .is_ok_and(|it| it.client_auth() == ClientAuth::Need);
    !(options.admits_unlisted_servers || needs_certificate || options.sasl.server_requires_sasl)
}

/// Returns the warnings of `preflight`, about this server and about other learners.
pub(super) fn warnings(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
    infos: &Infos<'_>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if is_self_refused(config, ensemble, infos) {
        warnings.push(format!("no voter lists this server, so Oxkeeper refuses it: {REMEDY}"));
    }

    if are_refused(config, ensemble) {
        warnings.extend(refusal(config, ensemble, infos));
    }
    warnings
}

fn is_self_refused(config: &ServerConfig, ensemble: &EnsembleConfig, infos: &Infos<'_>) -> bool {
    // All members agree about `reconfigEnabled`. The other exemptions are the voters' own.
    let options = &ensemble.options;
    if config.reconfig_enabled || options.tls.ssl_quorum || options.sasl.learner_requires_sasl {
        return false;
    }

    let me = ensemble.my_id;
    let mut voters = infos.iter().filter(|(sid, _)| **sid != me && ensemble.config.is_voter(**sid));
    let may_refuse = |info: &ServerInfo| {
        let health = info.health.as_ref();
        health.is_some_and(|health| health.unlisted.as_ref().is_some_and(|it| !it.are_admitted))
    };
    voters.clone().any(|(_, info)| may_refuse(info))
        && !voters.any(|(_, info)| listed_by(info).contains(&me))
}

/// Asks the leader and the observer masters for their learners, and describes each unlisted one.
fn find(config: &ServerConfig, ensemble: &EnsembleConfig, infos: &Infos<'_>) -> BTreeSet<String> {
    // The running server's own lines count too, so that removing one is never refused.
    let mut listed: BTreeSet<Sid> = ensemble.config.members.keys().copied().collect();
    for (_, info) in infos.iter().filter(|(sid, _)| ensemble.config.is_voter(**sid)) {
        listed.extend(listed_by(info));
    }

    let has_masters = ensemble.options.observer_master_port.is_some();
    let has_learners =
        |info: &ServerInfo| info.mode == "leader" || (has_masters && info.mode == "follower");
    let mut found = BTreeSet::new();
    for (&sid, &info) in infos.iter().filter(|(_, info)| has_learners(info)) {
        let Some(learners) = Learners::query(config, info, sid == ensemble.my_id) else {
            continue;
        };

        for id in learners.ids.iter().filter(|id| !listed.contains(id)) {
            found.insert(format!("server {id}, a learner of server.{sid}"));
        }

        // The servers that are only counted may be listed observers, or listed by another voter.
        let own_list = listed_by(info);
        let may_be_counted = |id: &&Sid| {
            let is_listed_elsewhere = !own_list.is_empty() && !own_list.contains(id);
            let is_observer = !learners.names_observers && !ensemble.config.is_voter(**id);
            (is_listed_elsewhere || is_observer) && !learners.ids.contains(id)
        };
        if learners.unnamed > listed.iter().filter(may_be_counted).count() {
            found.insert(format!("one of the learners of server.{sid} (see its log)"));
        }
    }
    found
}

/// Returns the servers in a member's configuration; none if that is unknown.
fn listed_by(info: &ServerInfo) -> BTreeSet<Sid> {
    match (&info.health, &info.config) {
        (Some(health), _) => health.members.iter().map(|member| Sid(member.sid)).collect(),
        (None, Ok(config)) => config.members.keys().copied().collect(),
        (None, Err(_)) => BTreeSet::new(),
    }
}

/// The learners of one member, as far as they may be unlisted.
struct Learners {
    ids: Vec<Sid>,
    /// The number of further learners without a vote.
    unnamed: usize,
    /// Whether no observer is among `unnamed`.
    names_observers: bool,
}

impl Learners {
    /// Uses `hlth`, or for ZooKeeper the AdminServer, or else `mntr`.
    fn query(config: &ServerConfig, info: &ServerInfo, is_own: bool) -> Option<Self> {
        if let Some(unlisted) = info.health.as_ref().and_then(|health| health.unlisted.as_ref()) {
            let ids = unlisted.learners.iter().copied().map(Sid).collect();
            return Some(Self { ids, unnamed: 0, names_observers: true });
        }

        Self::ask_admin_server(config, info, is_own).or_else(|| {
            let count = |key: &str| info.metrics.get(key)?.parse::<usize>().ok();
            let followers = count("zk_synced_non_voting_followers").unwrap_or(0);
            let unnamed = count("zk_synced_observers")? + followers;
            Some(Self { ids: Vec::new(), unnamed, names_observers: false })
        })
    }

    fn ask_admin_server(config: &ServerConfig, info: &ServerInfo, is_own: bool) -> Option<Self> {
        let own = config.operator.admin.as_ref()?;
        let mut server = Address::parse(&info.address).ok()?;
        if let Some(address) = own.address.filter(|it| !it.is_unspecified())
            && is_own
        {
            server.host = address.to_string();
        }

        let security = security::with_own_certificate(config).unwrap_or_default();
        let admin = AdminServer::find(&server, &AdminPort::new(own.port, security)).ok()?;
        let observers: Value = admin.command("observers").ok()?;
        let monitor: Value = admin.command("monitor").ok()?;

        let observers = observers["observers"].as_array()?.iter();
        Some(Self {
            ids: observers.filter_map(|observer| observer["sid"].as_i64().map(Sid)).collect(),
            unnamed: monitor["synced_non_voting_followers"].as_f64().unwrap_or(0.0) as usize,
            names_observers: true,
        })
    }
}
