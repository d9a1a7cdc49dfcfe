//! The ensemble checks of `oxkeeper preflight`: whether it is safe to start or replace one server.
//! They cover versions, roles, follower sync, quorum and configuration differences. [`probe`]
//! queries the running servers.

mod comparison;
mod endpoints;
mod mismatches;
mod unlisted;

use crate::common::security;
use crate::ensemble::electorate::{self, Electorate};
use crate::ensemble::probe::{self, ProbeFailure, ServerInfo};
use crate::ensemble::release::{Build, Release};
use crate::preflight::Report;
use comparison::{Difference, Unlisted};
use oxkeeper_admin_api::health::Health;
use oxkeeper_base::failure::EXIT_UNEXPECTED_ERROR;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_driver::Security;
use oxkeeper_monitor::health::{Kind, Severity};
use oxkeeper_zab::{Member, Sid};
use std::collections::BTreeMap;

/// The result of querying each member.
type Responses = BTreeMap<Sid, Result<ServerInfo, ProbeFailure>>;

/// What the running servers have reported.
#[derive(Default)]
pub(crate) struct ServerReports {
    /// The oldest ZooKeeper build among the servers that responded.
    pub oldest: Option<Build>,
    /// The ZooKeeper build of the server to be replaced, or else the newest that responds.
    pub replaced: Option<Build>,
    /// The `conf` output of the server to be replaced, if that responds. It is empty unless the
    /// command is allowed.
    pub own_options: Option<BTreeMap<String, String>>,
    /// The name and the `conf` output of each other member that responded.
    pub other_options: Vec<(String, BTreeMap<String, String>)>,
    pub servers: Vec<Responder>,
    /// The members that have not responded.
    pub silent: Vec<Sid>,
}

/// A server that has responded.
pub(crate) struct Responder {
    pub name: String,
    /// Whether it is the server of the checked configuration.
    pub is_own: bool,
    /// False also if it is not serving, because it then reports no version.
    pub runs_zookeeper: bool,
    pub health: Option<Health>,
}

/// Queries all servers in parallel, and reports why starting or stopping this one would be unsafe.
pub(crate) fn check(
    report: &mut Report,
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
) -> ServerReports {
    let members = &ensemble.config.members;
    let tls = tls_settings(config, ensemble).unwrap_or_else(|reason| {
        report.warn(&format!("cannot query the servers that accept only TLS clients: {reason}"));
        None
    });
    let ports = |sid: Sid| endpoints::find(config, ensemble, sid, tls.as_ref());
    let responses = query_all(members, |sid| probe::query_member(&members[&sid], &ports(sid)));

    let may_be_running = |sid: Sid| {
        responses[&sid].as_ref().err().is_none_or(|probe_failure| probe_failure.may_be_running)
    };
    if !responses.keys().any(|sid| may_be_running(*sid)) {
        report.warn("no server of the ensemble is responding; skipping the ensemble checks");
        return ServerReports::default();
    }

    let is_running = may_be_running(ensemble.my_id);
    for (sid, response) in &responses {
        let is_own = *sid == ensemble.my_id;
        let name = format!("server.{sid}{}", if is_own { " (this server)" } else { "" });
        match response {
            Ok(info) if info.mode.is_empty() => report.warn(&format!(
                "{name} at {} is running but not serving: it is not part of a quorum",
                info.address
            )),
            Ok(info) if info.mode == "standalone" => check_standalone(report, &name, info, is_own),
            Ok(info) => {
                check_version(report, &name, info);
                check_membership(report, &name, (*sid, info), ensemble, is_running);
                check_options(report, &name, info, config, ensemble);
                mismatches::check(report, &name, info, is_running);
            }
            Err(_) if is_own && !is_running => report.ok(&format!("{name} is not running")),
            Err(probe_failure) => report.warn(&format!("{name}: {}", probe_failure.reason)),
        }
    }

    let infos = responses.iter().filter_map(|(sid, info)| Some((*sid, info.as_ref().ok()?)));
    for warning in unlisted::warnings(config, ensemble, &infos.collect()) {
        report.warn(&warning);
    }

    let leaders: Vec<Sid> =
        responses.keys().copied().filter(|sid| mode_of(&responses, *sid) == "leader").collect();
    if leaders.len() > 1 {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            &format!(
                "{} all report being leader: either they are separate ensembles, or an election \
                 is in progress",
                names(&leaders)
            ),
        );
    }

    // Only stopping a running voter can lose the quorum. Starting a member cannot, and neither can
    // stopping an observer or a standalone server.
    if is_running && !ensemble.is_observer && mode_of(&responses, ensemble.my_id) != "standalone" {
        let unknown: Vec<Sid> =
            responses.keys().copied().filter(|sid| ports(*sid).is_empty()).collect();
        if unknown.is_empty() {
            check_safe_to_stop(report, &responses, &leaders, ensemble);
        } else {
            let is_secured = Security::of_process().has_tls()
                || config.security.is_secure_only
                || unknown.iter().any(|sid| endpoints::is_tls_only(&members[sid]));
            let remedy = remedy_for_ports(&names(&unknown), is_secured);
            report.warn(&format!("cannot tell whether it is safe to stop this server: {remedy}"));
        }
    }

    summarize(responses, ensemble.my_id)
}

/// Returns why a server must not be reloaded into this configuration: it would refuse running
/// learners that no voter lists.
pub(crate) fn refuse_reload_for_unlisted(config: &ServerConfig) -> Option<String> {
    let ensemble = config.ensemble.as_ref().filter(|it| unlisted::are_refused(config, it))?;
    let (config, ensemble) = security::with_reachable_ports(config, ensemble).ok()?;
    let tls = tls_settings(&config, &ensemble).unwrap_or_default();

    let responses = query_all(&ensemble.config.members, |sid| {
        let endpoints = endpoints::find(&config, &ensemble, sid, tls.as_ref());
        probe::query_status(&endpoints).map(|(_, info)| info)
    });
    let infos = responses.iter().filter_map(|(sid, info)| Some((*sid, info.as_ref().ok()?)));
    unlisted::refusal(&config, &ensemble, &infos.collect())
}

/// Queries the members in parallel, since each may take until its timeout.
fn query_all<T: Send>(
    members: &BTreeMap<Sid, Member>,
    query: impl Fn(Sid) -> T + Sync,
) -> BTreeMap<Sid, T> {
    std::thread::scope(|scope| {
        let probes: Vec<_> =
            members.keys().map(|sid| (*sid, scope.spawn(|| query(*sid)))).collect();
        probes
            .into_iter()
            .map(|(sid, thread)| (sid, thread.join().expect("asking does not panic")))
            .collect()
    })
}

fn summarize(responses: Responses, my_id: Sid) -> ServerReports {
    let builds = || responses.values().flatten().filter_map(|info| info.build);
    let oldest = builds().min();
    let own_build = responses.get(&my_id).and_then(|response| response.as_ref().ok()?.build);
    let replaced = own_build.or_else(|| builds().max());

    let mut reports = ServerReports { oldest, replaced, ..ServerReports::default() };
    for (sid, response) in responses {
        let Ok(ServerInfo { build, options, health, .. }) = response else {
            reports.silent.push(sid);
            continue;
        };
        let is_own = sid == my_id;
        let name = if is_own { "this server".to_owned() } else { format!("server.{sid}") };
        if is_own {
            reports.own_options = Some(options);
        } else {
            reports.other_options.push((name.clone(), options));
        }
        reports.servers.push(Responder { name, is_own, runs_zookeeper: build.is_some(), health });
    }
    reports
}

/// Queries the server on the client port of a standalone configuration.
pub(crate) fn query_standalone(config: &ServerConfig) -> Option<ServerReports> {
    let mut security = Security::of_process();
    let address = match config.security.secure_client_address {
        Some(address) if config.security.is_secure_only || security.has_tls() => {
            if !security.has_tls() {
                security = security::with_own_certificate(config).ok()?;
            }
            address
        }
        _ => config.client_address(),
    };
    let ip = address.ip();
    let host = if ip.is_unspecified() { "localhost".to_owned() } else { ip.to_string() };
    let endpoints = [Endpoint { address: Address { host, port: address.port() }, security }];

    let (endpoint, mut info) = probe::query_status(&endpoints).ok()?;
    info.options =
        probe::pairs(&endpoint.try_send("conf", probe::TIMEOUT).unwrap_or_default(), '=');
    Some(summarize(Responses::from([(Sid(0), Ok(info))]), Sid(0)))
}

/// Returns the advice for members whose client ports are unknown.
fn remedy_for_ports(members: &str, is_secured: bool) -> String {
    if is_secured {
        // ZooKeeper 3.9 cannot parse a TLS port in a server.N line.
        format!(
            "the TLS client ports of {members} could not be queried; check each with \
             oxkeeper status -Dzookeeper.client.secure=true HOST:PORT"
        )
    } else {
        format!(
            "append the client port (;PORT) to the lines of {members}. ZooKeeper 3.4 cannot parse \
             that, so with 3.4 run preflight on a copy of zoo.cfg"
        )
    }
}

/// Returns the TLS settings for querying the TLS ports in `server.N` lines. These are the settings
/// of this process, if it has any. Otherwise, if some member has only a TLS port, they use this
/// server's own certificate.
fn tls_settings(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
) -> Result<Option<Security>, String> {
    let process = Security::of_process();
    if process.has_tls() {
        return Ok(Some(process));
    }

    let has_tls_only_member = ensemble.config.members.values().any(endpoints::is_tls_only);
    has_tls_only_member.then(|| security::with_own_certificate(config)).transpose()
}

fn check_standalone(report: &mut Report, name: &str, info: &ServerInfo, is_own: bool) {
    let text = format!("{name} at {} runs standalone, outside the ensemble", info.address);
    if is_own {
        // Restarting it with this configuration is the remedy.
        report.warn(&text);
    } else {
        report.fail(EXIT_UNEXPECTED_ERROR, &format!("{text}: see docs/runbooks/split-brain.md"));
    }
}

fn check_version(report: &mut Report, name: &str, info: &ServerInfo) {
    let Some(release) = Release::parse_zookeeper(&info.version) else { return };
    if release.is_too_old() {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            &format!("{name} runs {release}: upgrade the ensemble to 3.4 or later first"),
        );
    } else if let Some(caveat) = release.caveat() {
        report.warn(&format!("{name} runs {release}, {caveat}"));
    }
}

/// Compares the members that another server lists with those in this configuration.
fn check_membership(
    report: &mut Report,
    name: &str,
    (sid, info): (Sid, &ServerInfo),
    ensemble: &EnsembleConfig,
    is_running: bool,
) {
    let ServerInfo { address, version, mode, zxid, .. } = info;
    let summary = format!("{name} at {address}: {version}, {mode}, zxid {zxid}");
    let local = &ensemble.config;
    let (differences, agreement) = match &info.config {
        Ok(remote) => (comparison::diff_members(local, remote), "the same members"),
        // ZooKeeper 3.4 reports only its own line.
        Err(_) if info.options.contains_key("quorumPort") => {
            (comparison::diff_server_line(local, sid, &info.options), "the same id, ports and role")
        }
        Err(reason) => {
            return report.warn(&format!("{summary}; cannot read its configuration: {reason}"));
        }
    };

    let mut is_same = true;
    for Difference { text, unlisted } in differences {
        match unlisted {
            // This server is an unlisted observer, with which operators try Oxkeeper in a ZooKeeper
            // ensemble. `unlisted` warns if a member would refuse it.
            Some(Unlisted::Observer(sid)) if sid == ensemble.my_id => continue,
            Some(Unlisted::Observer(_)) => {
                report.warn(&format!("{name} lists different observers: {text}"))
            }
            // This server is a new voter. Adding one voter is safe, because every majority of the
            // old voters overlaps every majority of the new voters.
            Some(Unlisted::Voter(sid)) if sid == ensemble.my_id && !is_running => {
                report.warn(&format!(
                    "{name} does not list this server yet: add it with reconfig, or by a rolling \
                 restart"
                ))
            }
            _ if info.may_have_stale_config() => report.warn(&format!(
                "{name} has a different membership in /zookeeper/config, which a ZooKeeper leader \
                 may not have updated; compare its zoo.cfg: {text}"
            )),
            _ => report
                .fail(EXIT_UNEXPECTED_ERROR, &format!("{name} has a different membership: {text}")),
        }
        is_same = false;
    }

    match &info.config {
        _ if !is_same => {}
        Ok(remote) if remote.version != local.version => report.warn(&format!(
            "{summary}, {agreement}, but configuration version {:x} (local: {:x})",
            remote.version, local.version
        )),
        _ => report.ok(&format!("{summary}, {agreement}")),
    }
}

/// Reports a member's timing options that differ from this configuration, and an election algorithm
/// that Oxkeeper does not support.
fn check_options(
    report: &mut Report,
    name: &str,
    info: &ServerInfo,
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
) {
    let local = [
        ("tickTime", config.tick_time_ms),
        ("initLimit", ensemble.options.init_limit),
        ("syncLimit", ensemble.options.sync_limit),
    ];
    for (key, value) in local {
        if let Some(remote) = info.options.get(key).filter(|remote| **remote != value.to_string()) {
            report.warn(&format!("{name} has {key}={remote}, but this configuration has {value}"));
        }
    }

    if let Some(algorithm) = info.options.get("electionAlg").filter(|it| *it != "3") {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            &format!(
                "{name} has electionAlg={algorithm}, which Oxkeeper does not support: restart the \
                 ensemble with electionAlg=3 first"
            ),
        );
    }
}

fn names(sids: &[Sid]) -> String {
    sids.iter().map(|sid| format!("server.{sid}")).collect::<Vec<_>>().join(", ")
}

/// Returns the mode of a member; empty if it does not serve.
fn mode_of(responses: &Responses, sid: Sid) -> &str {
    responses.get(&sid).and_then(|response| response.as_ref().ok()).map_or("", |info| &info.mode)
}

/// Reports whether the ensemble keeps a safe quorum if this server, a running voter, is stopped.
fn check_safe_to_stop(
    report: &mut Report,
    responses: &Responses,
    leaders: &[Sid],
    ensemble: &EnsembleConfig,
) {
    let quorum = ensemble.config.quorum();
    let serves = |sid: Sid| matches!(mode_of(responses, sid), "leader" | "follower");
    let others = quorum.voters().iter().filter(|sid| **sid != ensemble.my_id);
    let serving = others.clone().filter(|sid| serves(**sid)).count();

    match *leaders {
        [leader] => {
            let metrics = responses[&leader].as_ref().map(|info| &info.metrics);
            let metric =
                |key: &str| metrics.ok().and_then(|metrics| metrics.get(key)?.parse::<f64>().ok());
            let followers = quorum.voters().len() - 1;
            if let Some(synced) =
                metric("zk_synced_followers").filter(|synced| *synced < followers as f64)
            {
                report.warn(&format!(
                    "leader {leader} has {synced} of {followers} followers in sync"
                ));
            }
            if leader == ensemble.my_id {
                report.warn("this server is the leader: migrate it last");
            }
        }
        [] => report.fail(
            EXIT_UNEXPECTED_ERROR,
            "no leader found: the ensemble has no quorum, or its leader is unreachable from this \
             host",
        ),
        _ => {}
    }

    if ensemble.options.tls.ssl_quorum {
        warn_about_certificates(report, responses, others.clone().filter(|sid| serves(**sid)));
    }

    let mut remaining =
        Electorate::new(others.clone().filter(|sid| serves(**sid)).map(|sid| sid.0));
    for (sid, info) in responses {
        if let Ok(ServerInfo { health: Some(health), .. }) = info {
            remaining.add_report(sid.0, health);
        }
    }
    let obstacles = remaining.obstacles();
    let groups = remaining.connected_groups();
    let can_elect = groups.iter().any(|group| quorum.is_reached(|sid| group.contains(&sid.0)));

    let others = others.count();
    if !quorum.is_reached(|sid| sid != ensemble.my_id && serves(sid)) {
        let text = format!(
            "stopping this server would lose quorum: only {serving} of the {others} other voters \
             are serving. Bring the others back first"
        );
        report.fail(EXIT_UNEXPECTED_ERROR, &text);
    } else if serving < others {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            &format!(
                "{} of the other voters not serving: bring them back first, or one more failure \
                 may lose quorum",
                others - serving
            ),
        );
    } else if !can_elect {
        let text = format!(
            "without this server, the other voters could not elect a leader: {}. Correct that first",
            obstacles.join("; ")
        );
        report.fail(EXIT_UNEXPECTED_ERROR, &text);
    } else if leaders.len() == 1 {
        for obstacle in &obstacles {
            report.warn(obstacle);
        }
        if responses.values().flatten().all(|info| mismatches::reported_by(info).is_none()) {
            report
                .ok(&format!("all {others} other voters are serving: this server can be stopped"));
        }
    }
}

/// Warns about voters that do not check their quorum certificate, and about critical findings. A
/// finding refuses no stop, because it may concern another port or a certificate that still works.
fn warn_about_certificates<'a>(
    report: &Report,
    responses: &Responses,
    voters: impl Iterator<Item = &'a Sid>,
) {
    let health_of = |sid: &Sid| responses[sid].as_ref().ok()?.health.clone();
    let voters: Vec<_> = voters.map(|sid| (format!("server.{sid}"), health_of(sid))).collect();
    if let Some(warning) = electorate::unchecked_certificates(&voters) {
        report.warn(&warning);
    }

    for (name, health) in &voters {
        for finding in health.iter().flat_map(|health| &health.findings) {
            let is_critical = finding.severity == Severity::Critical.as_str();
            if is_critical && finding.kind == Kind::Certificate.name() {
                report.warn(&format!("{name}: {}", finding.what));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_never_suggests_a_tls_port_in_a_server_line() {
        assert!(remedy_for_ports("server.2", false).contains(";PORT"));
        let secured = remedy_for_ports("server.2, server.3", true);
        assert!(!secured.contains(";PORT") && secured.contains("server.2, server.3"), "{secured}");
    }
}
