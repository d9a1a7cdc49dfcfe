//! The server's checks for `oxkeeper preflight`, which predicts whether startup would succeed. They
//! load the TLS, SASL and Kerberos files, check disk space and briefly bind the ports, without
//! starting a server.

use crate::clients::line_ports;
use crate::dispatch::secure_port::SecurePortFailure;
use crate::operator::admin::EXIT_ADMIN_SERVER;
use crate::operator::limits;
use crate::peers::handshake::security::LinkSecurity;
use crate::peers::handshake::{probe, tls_probe};
use crate::peers::socket::listen::my_id_advice;
use crate::peers::socket::loopback;
use crate::sasl;
use crate::tls::{self, ClientAuth, ClientContext, Family, Side};
use oxkeeper_auth::Schemes;
use oxkeeper_config::args::Request;
use oxkeeper_config::ensemble::hosts_of;
use oxkeeper_config::{
    EXIT_INVALID_INVOCATION, EXIT_UNABLE_TO_BIND_QUORUM_PORT, EXIT_UNEXPECTED_ERROR, Failure,
    MetricsProvider, ServerConfig,
};
use oxkeeper_monitor::admin::http;
use oxkeeper_monitor::health::Usage;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_net::Listener;
use std::any::Any;
use std::io;
use std::net::SocketAddr;

/// The result of one check.
#[derive(Debug)]
pub enum Finding {
    /// The check passed.
    Passed(String),
    /// A warning: the server can start anyway, or the problem may be temporary.
    Warning(String),
    /// The server does not start.
    Failed(Failure),
}

/// Applies the process-wide settings that the checks need. Call it before spawning any thread.
pub fn prepare(request: &Request, config: &ServerConfig) {
    use_kerberos_configuration(request);
    config.apply_address_preference();
}

/// Reads the files for TLS, SASL and Kerberos in startup order. Warnings about them go to the log.
#[must_use]
pub fn check_security(config: &ServerConfig) -> Vec<Finding> {
    let mut findings = check_startup_security(config);
    match line_ports::prepare_configured_port(config, &ClientContext::default()) {
        Some(Err(SecurePortFailure { port, reason })) => findings.push(Finding::Warning(format!(
            "the server would start without the TLS port {port} of its server.N line: {reason}"
        ))),
        Some(Ok(_)) if !config.security.requires_client_tls() => findings
            .push(Finding::Passed("the client port certificate loaded successfully".to_owned())),
        Some(Ok(_)) | None => {}
    }
    findings
}

/// Like [`check_security`], but without the optional TLS port of a `server.N` line.
pub(crate) fn check_startup_security(config: &ServerConfig) -> Vec<Finding> {
    let metrics = config
        .operator
        .metrics_tls
        .as_ref()
        .filter(|_| matches!(config.operator.metrics, MetricsProvider::Prometheus { .. }));
    let metrics =
        metrics.map(|port| load_certificates(config, Family::Metrics, Some(port.client_auth)));
    let clients = config
        .security
        .requires_client_tls()
        .then(|| load_certificates(config, Family::Client, None));

    let to_finding = |part: &str, outcome: Result<Option<()>, Failure>| match outcome {
        Ok(used) => used.map(|()| Finding::Passed(format!("{part} loaded successfully"))),
        Err(failure) => Some(Finding::Failed(failure)),
    };
    let admin = match to_finding("the AdminServer certificate", load_admin_certificates(config)) {
        // As in ZooKeeper, a member runs without its AdminServer if necessary.
        Some(Finding::Failed(failure)) if config.ensemble.is_some() => {
            Some(Finding::Warning(failure.message))
        }
        finding => finding,
    };

    let findings = [
        to_finding(
            "the quorum TLS and SASL settings",
            LinkSecurity::open(config).map(|security| security.map(drop)),
        ),
        to_finding("the metrics port certificate", metrics.transpose()),
        admin,
        to_finding("the client port certificate", clients.transpose()),
        to_finding("the client authentication files", check_schemes(config)),
    ];
    findings.into_iter().flatten().collect()
}

fn load_certificates(
    config: &ServerConfig,
    family: Family,
    client_auth: Option<ClientAuth>,
) -> Result<(), Failure> {
    let options = tls::options(config, family)?;
    let options = match client_auth {
        Some(client_auth) => options.with_client_auth(client_auth),
        None => options,
    };
    tls::open(options, Side::Server).map(drop)
}

fn load_admin_certificates(config: &ServerConfig) -> Result<Option<()>, Failure> {
    let Some(admin) = &config.operator.admin else { return Ok(None) };
    let client_auth = admin.tls_client_auth()?;
    client_auth
        .map(|client_auth| load_certificates(config, Family::Quorum, Some(client_auth)))
        .transpose()
}

/// Returns `None` if authentication needs no file.
fn check_schemes(config: &ServerConfig) -> Result<Option<()>, Failure> {
    let options = sasl::scheme_options(config, &Metrics::new())?;
    let has_files = options.sasl.is_some() || options.session_secret.is_some();
    Schemes::new(&options).map_err(|error| Failure {
        exit_code: EXIT_INVALID_INVOCATION,
        message: error.to_string(),
    })?;
    Ok(has_files.then_some(()))
}

/// Warns of disks that the running server would report as `disk-low` or `inodes-low`.
#[must_use]
pub fn check_disk_space(config: &ServerConfig) -> Vec<Finding> {
    let disks = limits::disks(config, |path| path);
    limits::disk_usages(&disks)
        .filter(Usage::is_near_limit)
        .map(|usage| Finding::Warning(usage.warning()))
        .collect()
}

/// Binds the ports of the server in startup order, and closes all of them at the end. A port in use
/// is no error: the server to be replaced may have it.
#[must_use]
pub fn check_ports(config: &ServerConfig) -> Vec<Finding> {
    check_ports_replacing(config, &[])
}

/// As [`check_ports`], but the server to be replaced is known to hold the `released` ports.
#[must_use]
pub fn check_ports_replacing(config: &ServerConfig, released: &[u16]) -> Vec<Finding> {
    let mut ports = Ports { released: released.to_vec(), ..Ports::default() };
    ports.check_metrics(config);
    ports.check_admin(config);
    ports.check_clients(config);
    ports.check_election(config);

    // Last, because the server starts without this port if it conflicts with another.
    if let Some(address) = line_ports::configured_address(config) {
        ports.check("secureClientPort", address.port(), None, |_| bind_listener(config, address));
    }
    ports.findings
}

fn bind_listener(config: &ServerConfig, address: SocketAddr) -> io::Result<Listener> {
    Listener::bind(address, config.clients.client_port_listen_backlog)
}

/// Warns if this member would listen on loopback while others are on other machines.
#[must_use]
pub fn check_own_address(config: &ServerConfig) -> Vec<Finding> {
    let ensemble = config.ensemble.as_ref();
    let Some(ensemble) = ensemble.filter(|it| !it.options.quorum_listen_on_all_ips) else {
        return Vec::new();
    };

    let hosts = hosts_of(&ensemble.config, None);
    let warning = |host| loopback::warning(host, loopback::resolve(host)?, &hosts);
    ensemble
        .own_addresses()
        .iter()
        .filter_map(|own| warning(&own.host))
        .map(Finding::Warning)
        .collect()
}

/// Warns of running voters that disagree with this configuration about quorum TLS.
#[must_use]
pub fn check_quorum_tls(config: &ServerConfig) -> Vec<Finding> {
    let Some(ensemble) = &config.ensemble else { return Vec::new() };
    let (dialable, _) = ensemble.dialable_configs();
    let addresses = |sid| dialable.members[&sid].addresses.iter().map(|it| it.election()).collect();
    let others = dialable.voters().filter(|sid| *sid != ensemble.my_id);
    let others = others.map(|sid| (sid, addresses(sid))).collect();

    tls_probe::find_mismatches(&others, ensemble.options.tls.ssl_quorum)
        .into_iter()
        .map(|(sid, found)| Finding::Warning(format!("{}: {}", found.message(sid), found.remedy())))
        .collect()
}

#[derive(Default)]
struct Ports {
    findings: Vec<Finding>,
    /// The ports bound so far: option, number and listener. They stay bound to reveal conflicts.
    bound: Vec<(&'static str, u16, Box<dyn Any>)>,
    /// The ports that the server to be replaced holds.
    released: Vec<u16>,
}

impl Ports {
    fn check_metrics(&mut self, config: &ServerConfig) {
        let MetricsProvider::Prometheus { address, port, .. } = config.operator.metrics else {
            return;
        };
        let tls = config.operator.metrics_tls.as_ref();
        let bind = |port| http::bind(address, port);

        if tls.is_none_or(|tls| !tls.is_only_port) {
            self.check("metricsProvider.httpPort", port, Some(EXIT_UNEXPECTED_ERROR), bind);
        }
        if let Some(tls) = tls.filter(|tls| tls.is_only_port || tls.port != port) {
            self.check("metricsProvider.httpsPort", tls.port, Some(EXIT_UNEXPECTED_ERROR), bind);
        }
    }

    fn check_admin(&mut self, config: &ServerConfig) {
        let Some(admin) = &config.operator.admin else { return };
        // A member starts without its AdminServer.
        let exit_code = config.ensemble.is_none().then_some(EXIT_ADMIN_SERVER);
        self.check("admin.serverPort", admin.port, exit_code, |port| {
            http::bind(admin.address, port)
        });
    }

    fn check_clients(&mut self, config: &ServerConfig) {
        self.check("clientPort", config.clients.client_port, Some(EXIT_UNEXPECTED_ERROR), |_| {
            bind_listener(config, config.client_address())
        });
        if let Some(address) = config.security.secure_client_address {
            self.check("secureClientPort", address.port(), Some(EXIT_UNEXPECTED_ERROR), |_| {
                bind_listener(config, address)
            });
        }
    }

    /// The quorum port is left alone: a server that runs here may become the leader and need it at
    /// this moment.
    fn check_election(&mut self, config: &ServerConfig) {
        let Some(ensemble) = &config.ensemble else { return };
        let has_one_address = ensemble.own_addresses().len() == 1;
        let exit_code = has_one_address.then_some(EXIT_UNABLE_TO_BIND_QUORUM_PORT);

        for own in ensemble.own_addresses() {
            let host = if ensemble.options.quorum_listen_on_all_ips { "::" } else { &own.host };
            let bind = |port| {
                bind_listener(config, probe::own_address(host, port)?).map_err(|error| {
                    let advice = my_id_advice(&error, ensemble.my_id);
                    io::Error::new(error.kind(), format!("{error}{advice}"))
                })
            };
            self.check("the election port", own.election_port, exit_code, bind);
        }
    }

    /// Binds a port unless it is 0. `exit_code` is set if a failure would abort startup.
    fn check<L: Any>(
        &mut self,
        option: &'static str,
        port: u16,
        exit_code: Option<i32>,
        bind: impl Fn(u16) -> io::Result<L>,
    ) {
        if port == 0 {
            return;
        }

        let error = match bind(port) {
            Ok(listener) => {
                self.bound.push((option, port, Box::new(listener)));
                self.findings.push(Finding::Passed(format!("{option} {port} is free")));
                return;
            }
            Err(error) => error,
        };

        let text = format!("{option} {port} cannot be bound ({error})");
        let conflict = self
            .bound
            .iter()
            .find(|(_, bound, _)| *bound == port && error.kind() == io::ErrorKind::AddrInUse);

        // Each socket of the replaced server frees one address. A second option with the same port
        // would conflict, so it gets the warning.
        let released = self.released.iter().position(|other| *other == port);
        let released = released.map(|index| self.released.swap_remove(index));

        let (text, exit_code) = match (error.kind(), conflict) {
            (_, Some((other, ..))) => {
                (format!("{option} {port} conflicts with {other}: change one of them"), exit_code)
            }
            (io::ErrorKind::AddrInUse, None) if released.is_some() => {
                let text = format!("{option} {port} is in use by the server to be replaced");
                return self.findings.push(Finding::Passed(text));
            }
            (io::ErrorKind::AddrInUse, None) => {
                (format!("{text}: unless the server to be replaced has it, choose another"), None)
            }
            (io::ErrorKind::PermissionDenied, None) => {
                (format!("{text}: run this as the server's user"), None)
            }
            _ => (text, exit_code),
        };
        self.findings.push(match exit_code {
            Some(exit_code) => Finding::Failed(Failure { exit_code, message: text }),
            None => Finding::Warning(text),
        });
    }
}

/// Passes the `java.security.krb5.*` properties to the system's Kerberos library. This changes the
/// environment, so the process must still be single-threaded.
pub(crate) fn use_kerberos_configuration(request: &Request) {
    if !kerberos_settings(request).apply() {
        eprintln!(
            "oxkeeper: cannot pass the java.security.krb5.* properties to the Kerberos library; \
             set the environment variable KRB5_CONFIG instead"
        );
    }
}

pub(crate) fn kerberos_settings(request: &Request) -> oxkeeper_kerberos::Settings {
    oxkeeper_kerberos::Settings::of(&|name| request.kerberos_property(name).map(str::to_owned))
}
