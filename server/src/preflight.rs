//! The server's checks for `oxkeeper preflight`, which predicts whether startup would succeed. They
//! load the TLS, SASL and Kerberos files, check disk space and briefly bind the ports, without
//! starting a server.
//!
//! The *server to be replaced* is a ZooKeeper or Oxkeeper server that still runs on this machine
//! during the checks, and may hold the same ports.

use oxkeeper_auth::Schemes;
use oxkeeper_config::args::Request;
use oxkeeper_config::ensemble::hosts_of;
use oxkeeper_config::ports::{ADMIN, CLIENTS, METRICS, SECURE_CLIENTS, SECURE_METRICS};
use oxkeeper_config::{
    EXIT_UNABLE_TO_BIND_QUORUM_PORT, EXIT_UNEXPECTED_ERROR, Failure, MetricsProvider, ServerConfig,
};
use oxkeeper_monitor::admin::http;
use oxkeeper_monitor::health::Usage;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_net::Listener;
use oxkeeper_server_node::clients::line_ports;
use oxkeeper_server_node::dispatch::secure_port::SecurePortFailure;
use oxkeeper_server_operator::admin::EXIT_ADMIN_SERVER;
use oxkeeper_server_operator::limits;
use oxkeeper_server_peers::handshake::security::{LinkSecurity, LinkTls};
use oxkeeper_server_peers::handshake::{hostname_probe, probe, tls_probe};
use oxkeeper_server_peers::socket::listen::my_id_advice;
use oxkeeper_server_peers::socket::loopback;
use oxkeeper_server_runtime::sasl;
use oxkeeper_server_runtime::tls::{self, ClientAuth, ClientContext, Family, Side};
use rustix::fs::Access;
use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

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

/// Checks the audit log and the files for TLS, SASL and Kerberos. Warnings about their content are
/// logged, and are not among the findings.
#[must_use]
pub fn check_security(config: &ServerConfig) -> Vec<Finding> {
    let mut findings = check_startup_files(config);
    match line_ports::prepare_configured_port(config, &ClientContext::default()) {
        Some(Err(SecurePortFailure { port, reason })) => findings.push(Finding::Warning(format!(
            "the server would start without the TLS port {port} of its server.N line: {reason}"
        ))),
        Some(Ok(_)) if !config.security.requires_client_tls() => findings
            .push(Finding::Passed("the client port certificate loaded successfully".to_owned())),
        // The `server.N` line has no TLS port, or `check_startup_files` has already reported on
        // the same certificate.
        Some(Ok(_)) | None => {}
    }
    findings
}

/// Like [`check_security`], but without the optional TLS port of a `server.N` line. The check
/// before a reload calls it too.
pub(crate) fn check_startup_files(config: &ServerConfig) -> Vec<Finding> {
    let uses_prometheus = matches!(config.operator.metrics, MetricsProvider::Prometheus { .. });
    let metrics_tls = if uses_prometheus { config.operator.metrics_tls.as_ref() } else { None };
    let metrics_outcome =
        metrics_tls.map(|port| load_certificates(config, Family::Metrics, Some(port.client_auth)));
    let client_outcome = config
        .security
        .requires_client_tls()
        .then(|| load_certificates(config, Family::Client, None));

    // `Ok(None)` means that the configuration does not use the feature, which gives no finding.
    let to_finding = |subject: &str, outcome: Result<Option<()>, Failure>| match outcome {
        Ok(loaded) => loaded.map(|()| Finding::Passed(format!("{subject} loaded successfully"))),
        Err(failure) => Some(Finding::Failed(failure)),
    };
    let admin = match to_finding("the AdminServer certificate", load_admin_certificates(config)) {
        // As in ZooKeeper, an ensemble member starts even if its AdminServer cannot, so this
        // failure is only a warning.
        Some(Finding::Failed(failure)) if config.ensemble.is_some() => {
            Some(Finding::Warning(failure.message))
        }
        finding => finding,
    };

    let findings = [
        check_audit_file(config).err().map(|reason| Finding::Failed(Failure::unexpected(reason))),
        to_finding(
            "the quorum TLS and SASL settings",
            LinkSecurity::open(config).map(|security| security.map(drop)),
        ),
        to_finding("the metrics port certificate", metrics_outcome.transpose()),
        admin,
        to_finding("the client port certificate", client_outcome.transpose()),
        to_finding("the client authentication files", check_schemes(config)),
    ];
    findings.into_iter().flatten().collect()
}

/// Checks that the audit log can be opened, without creating it.
fn check_audit_file(config: &ServerConfig) -> Result<(), String> {
    if !config.operator.audit {
        return Ok(());
    }
    let Some(file) = config.operator.audit_file.as_deref() else { return Ok(()) };

    // Test the file itself or, if it does not exist yet, its nearest existing ancestor.
    let existing = file.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    let access = match (existing == file, existing.is_dir()) {
        (true, true) => Err(rustix::io::Errno::ISDIR),
        (false, false) => Err(rustix::io::Errno::NOTDIR),
        _ => rustix::fs::access(existing, Access::WRITE_OK),
    };
    access.map_err(|error| format!("cannot open the audit log {}: {error}", file.display()))
}

/// Loads the key store and trust store of one family of `ssl.*` options, and discards them.
/// `client_auth` overrides the family's own setting.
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

/// Loads the AdminServer's certificates, which come from the `ssl.quorum.*` options. Returns
/// `Ok(None)` if the AdminServer is disabled or does not use TLS.
fn load_admin_certificates(config: &ServerConfig) -> Result<Option<()>, Failure> {
    let Some(admin) = &config.operator.admin else { return Ok(None) };
    let client_auth = admin.tls_client_auth()?;
    client_auth
        .map(|client_auth| load_certificates(config, Family::Quorum, Some(client_auth)))
        .transpose()
}

/// Sets up the client authentication schemes, and discards them. Returns `Ok(None)` if they need
/// neither a JAAS file nor a session secret file.
fn check_schemes(config: &ServerConfig) -> Result<Option<()>, Failure> {
    let options = sasl::scheme_options(config, &Metrics::new())?;
    let has_files = options.sasl.is_some() || options.session_secret.is_some();
    Schemes::new(&options).map_err(Failure::invalid)?;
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

/// Binds the ports of the server in startup order, and closes all of them at the end. A port that
/// is in use is only a warning, because the server to be replaced may hold it.
#[must_use]
pub fn check_ports(config: &ServerConfig) -> Vec<Finding> {
    check_ports_replacing(config, &[], false)
}

/// As [`check_ports`], but the server to be replaced is known to hold the `released` ports. They
/// will be free once it has stopped, so they pass the check. If that list `is_complete`, any other
/// port in use is a failure.
#[must_use]
pub fn check_ports_replacing(
    config: &ServerConfig,
    released: &[u16],
    is_complete: bool,
) -> Vec<Finding> {
    let mut ports = Ports { released: released.to_vec(), is_complete, ..Ports::default() };
    ports.check_metrics(config);
    ports.check_admin(config);
    ports.check_clients(config);
    ports.check_election(config);

    // The TLS port of the `server.N` line is optional: if it conflicts with another port, the
    // server starts without it. It is bound last, so that such a conflict is reported as a warning
    // about this port, and not as a failure of the other one.
    if let Some(address) = line_ports::configured_address(config) {
        ports.check(SECURE_CLIENTS, address.port(), None, |_| bind_listener(config, address));
    }
    ports.findings
}

fn bind_listener(config: &ServerConfig, address: SocketAddr) -> io::Result<Listener> {
    Listener::bind(address, config.clients.client_port_listen_backlog)
}

/// Warns if this member would listen on a loopback address, where members on other machines cannot
/// reach it.
#[must_use]
pub fn check_own_address(config: &ServerConfig) -> Vec<Finding> {
    let Some(ensemble) = &config.ensemble else { return Vec::new() };
    if ensemble.options.quorum_listen_on_all_ips {
        return Vec::new();
    }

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
    let (active, _proposed) = ensemble.dialable_configs();
    let election_addresses =
        |sid| active.members[&sid].addresses.iter().map(|it| it.election()).collect();
    let other_voters = active.voters().filter(|sid| *sid != ensemble.my_id);
    let targets = other_voters.map(|sid| (sid, election_addresses(sid))).collect();

    tls_probe::find_mismatches(&targets, ensemble.options.tls.ssl_quorum)
        .into_iter()
        .map(|(sid, mismatch)| {
            Finding::Warning(format!("{}: {}", mismatch.message(sid), mismatch.remedy()))
        })
        .collect()
}

/// Fails for each running member whose certificate this server would reject for its names.
#[must_use]
pub fn check_member_hostnames(config: &ServerConfig) -> Vec<Finding> {
    let Some(ensemble) = &config.ensemble else { return Vec::new() };
    // `check_security` reports an error.
    let Ok(Some(tls)) = LinkTls::open(config, ensemble.options.tls) else { return Vec::new() };

    let mismatches = hostname_probe::find_mismatches(config, &tls);
    mismatches.into_iter().map(|message| Finding::Failed(Failure::unexpected(message))).collect()
}

/// Binds the server's ports one after another, and collects a finding for each.
#[derive(Default)]
struct Ports {
    findings: Vec<Finding>,
    /// The ports bound so far. They stay bound, so that a later option with the same port fails as
    /// it would at startup.
    bound: Vec<BoundPort>,
    /// The ports that the server to be replaced holds, with one entry for each of its sockets.
    released: Vec<u16>,
    /// Whether no other port will be released.
    is_complete: bool,
}

struct BoundPort {
    /// The option that configures the port.
    option: &'static str,
    port: u16,
    /// Keeps the port bound.
    _listener: Box<dyn Any>,
}

impl Ports {
    fn check_metrics(&mut self, config: &ServerConfig) {
        let MetricsProvider::Prometheus { address, port, .. } = config.operator.metrics else {
            return;
        };
        let tls = config.operator.metrics_tls.as_ref();
        let bind = |port| http::bind(address, port);

        if tls.is_none_or(|tls| !tls.is_only_port) {
            self.check(METRICS, port, Some(EXIT_UNEXPECTED_ERROR), bind);
        }
        // If HTTP and HTTPS have the same port number, they share the socket that was checked
        // above.
        if let Some(tls) = tls.filter(|tls| tls.is_only_port || tls.port != port) {
            self.check(SECURE_METRICS, tls.port, Some(EXIT_UNEXPECTED_ERROR), bind);
        }
    }

    fn check_admin(&mut self, config: &ServerConfig) {
        let Some(admin) = &config.operator.admin else { return };
        // An ensemble member starts even if its AdminServer cannot, so only a standalone server
        // fails.
        let exit_code = config.ensemble.is_none().then_some(EXIT_ADMIN_SERVER);
        self.check(ADMIN, admin.port, exit_code, |port| http::bind(admin.address, port));
    }

    fn check_clients(&mut self, config: &ServerConfig) {
        self.check(CLIENTS, config.clients.client_port, Some(EXIT_UNEXPECTED_ERROR), |_| {
            bind_listener(config, config.client_address())
        });
        if let Some(address) = config.security.secure_client_address {
            self.check(SECURE_CLIENTS, address.port(), Some(EXIT_UNEXPECTED_ERROR), |_| {
                bind_listener(config, address)
            });
        }
    }

    /// Binds the election ports. The quorum port is not tested, because the server to be replaced
    /// binds it only when it becomes the leader, and that would fail while this check holds the
    /// port.
    fn check_election(&mut self, config: &ServerConfig) {
        let Some(ensemble) = &config.ensemble else { return };
        // The server exits only if it can bind none of its election addresses. With several
        // addresses, one failure is therefore only a warning.
        let has_one_address = ensemble.own_addresses().len() == 1;
        let exit_code = has_one_address.then_some(EXIT_UNABLE_TO_BIND_QUORUM_PORT);

        for own in ensemble.own_addresses() {
            let host = ensemble.listen_host(own);
            let bind = |port| {
                bind_listener(config, probe::own_address(host, port)?).map_err(|error| {
                    let advice = my_id_advice(&error, ensemble.my_id);
                    io::Error::new(error.kind(), format!("{error}{advice}"))
                })
            };
            self.check("the election port", own.election_port, exit_code, bind);
        }
    }

    /// Binds a port and records the finding. Port 0 is skipped, because the system then chooses a
    /// free one. `exit_code` is that of a server which cannot bind this port, or `None` if the
    /// server would start without it.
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
                self.bound.push(BoundPort { option, port, _listener: Box::new(listener) });
                self.findings.push(Finding::Passed(format!("{option} {port} is free")));
                return;
            }
            Err(error) => error,
        };

        let text = format!("{option} {port} cannot be bound ({error})");
        let conflict = self
            .bound
            .iter()
            .find(|bound| bound.port == port && error.kind() == io::ErrorKind::AddrInUse);

        // An entry of `released` excuses only one failure, so it is removed here. If two options
        // have that port, they will conflict once the old server has stopped. The second option
        // then finds no entry, and gets a warning.
        let released_index = self.released.iter().position(|released| *released == port);
        if let Some(index) = released_index {
            self.released.swap_remove(index);
        }

        let (text, exit_code) = match (error.kind(), conflict) {
            (_, Some(BoundPort { option: other, .. })) => {
                (format!("{option} {port} conflicts with {other}: change one of them"), exit_code)
            }
            (io::ErrorKind::AddrInUse, None) if released_index.is_some() => {
                let text = format!("{option} {port} is in use by the server to be replaced");
                return self.findings.push(Finding::Passed(text));
            }
            _ if self.is_complete => (text, exit_code),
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
