//! `oxkeeper preflight zoo.cfg`: checks, without changing anything, whether a server would start
//! with this configuration and data. [`members`] checks the rest of the ensemble.

mod admin_server;
mod clickhouse;
mod data_files;
pub(crate) mod dry_run;
mod flags;
mod hbase_site;
mod java_only;
mod limits;
mod local_users;
mod log_appenders;
mod members;
mod own_ports;
mod replacement;
mod report;
mod rollback;
mod running;
pub(crate) mod settings;

pub(crate) use flags::Flags;
pub(crate) use report::Report;
pub(crate) use running::identify;

use crate::common::locate::directories_of;
use crate::common::security;
use members::ServerReports;
pub(crate) use members::refuse_reload_for_unlisted;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_base::failure::{EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_base::unpoisoned;
use oxkeeper_config::args::{PACKAGE_ENV_FILE, Request, SCRIPT_ENV_FILES};
use oxkeeper_config::{self as config, LoadedConfig, ServerConfig};
use oxkeeper_kernel::listeners;
use oxkeeper_kernel::users::User;
use oxkeeper_monitor::health::{FORMER_MEMBER_REMEDY, former_member_message};
use oxkeeper_server::preflight as start;
use oxkeeper_store::Directories;
use oxkeeper_store::store::integrity::find_rescue_snapshots;
use report::code_of;
use running::RunningServer;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

/// The first argument that selects [`dry_run`].
pub(crate) const FLAG: &str = "--preflight";

/// The `rollback:` line if the checks end early.
const NO_START: &str = "not prepared: the server would not start";

/// How much is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// What is certain to prevent a start. It reads no data and contacts no server, so that a hung
    /// server or one with corrupt files can be restarted.
    Restart,
    /// Everything on this host.
    Offline,
    /// Also the running servers.
    Ensemble,
}

/// Prints the warnings that a start would log.
struct WarningLogger;

/// What [`WarningLogger`] prints before each message.
static LOG_PREFIX: Mutex<&str> = Mutex::new("");

impl log::Log for WarningLogger {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= log::Level::Warn
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            say!("warning  {}{}", unpoisoned(LOG_PREFIX.lock()), record.args());
        }
    }

    fn flush(&self) {}
}

/// Runs a check, and prints the warnings that it logs.
fn with_warnings<T>(prefix: &'static str, check: impl FnOnce() -> T) -> T {
    // A later call finds the logger in place.
    let _ = log::set_logger(&WarningLogger);
    *unpoisoned(LOG_PREFIX.lock()) = prefix;
    log::set_max_level(log::LevelFilter::Warn);
    let outcome = check();
    log::set_max_level(log::LevelFilter::Off);
    outcome
}

/// Returns the server's user, if this process is root and that user is not: the running server's,
/// or else the owner of the data.
fn server_user(data_dirs: &Directories, running: Option<&RunningServer>) -> Option<User> {
    let candidates = match running.and_then(RunningServer::replaced_process) {
        Some(process) => vec![User::of_process(process.id)],
        None => {
            let owner_of = |path: &Path| fs::metadata(path).ok().map(|it| User::owner_of(&it));
            vec![owner_of(&data_dirs.snapshots()), owner_of(&data_dirs.data)]
        }
    };
    let user = candidates.into_iter().flatten().find(|user| user.uid != 0)?;
    user.run(|| ()).map(|()| user)
}

/// Runs a check with the permissions of the server's `user`.
fn as_user<T: Send>(user: Option<&User>, check: impl Fn() -> T + Sync) -> T {
    user.and_then(|user| user.run(&check)).unwrap_or_else(check)
}

/// Returns the `-D` flags that are meant for the checked server. If `zookeeper.client.secure` is
/// given, the `zookeeper.ssl.*` flags other than `ssl.quorum.*` are left out: they then configure
/// the TLS client with which `preflight` queries the other members.
pub(crate) fn definitions(arguments: &[String]) -> impl Iterator<Item = String> {
    let is_secure =
        arguments.iter().any(|argument| argument.starts_with("-Dzookeeper.client.secure="));
    let is_client_property = move |argument: &str| {
        is_secure
            && argument.starts_with("-Dzookeeper.ssl.")
            && !argument.starts_with("-Dzookeeper.ssl.quorum.")
    };
    arguments
        .iter()
        .filter(move |argument| {
            argument.starts_with("-D") && argument.contains('=') && !is_client_property(argument)
        })
        .cloned()
}

/// Runs all checks and prints a line for each. Returns the exit code of the server; 1 if it would
/// start without options that the scripts set or without its logs, or if the ensemble is not ready
/// for a rolling migration.
pub(crate) fn run(
    file: &Path,
    definitions: &[String],
    flags: Flags,
    scope: Scope,
) -> Result<u8, Failure> {
    let mut report = Report::default();
    let running = RunningServer::find(oxkeeper_kernel::process::all(), file);
    let (file, taken) = match running.as_ref().filter(|_| flags == Flags::OfRunningServer) {
        Some(running) => flags::take(&report, running, file),
        None => (file.to_owned(), Vec::new()),
    };
    let file = file.as_path();

    let mut request = Request::from_file(file, |name| std::env::var(name).ok());
    for definition in taken.iter().chain(definitions) {
        request.add_definition(&format!("-D{definition}"));
    }
    let loaded = load(&mut report, &request);
    if scope == Scope::Restart {
        if let Some(loaded) = &loaded {
            check_restart(&mut report, &request, &loaded.config, running.as_ref());
        }
        return Ok(report.code);
    }

    for notice in request.unapplied_definitions(SCRIPT_ENV_FILES) {
        report.fail(EXIT_UNEXPECTED_ERROR, &notice.message);
    }
    // Only a warning: the service of a package reads this file, and passes its settings on.
    for notice in request.unapplied_definitions(&[PACKAGE_ENV_FILE]) {
        report.warn(&notice.message);
    }
    log_appenders::check(&report, &request, file);
    for warning in java_only::warnings(file, definitions, running.as_ref()) {
        report.warn(&warning);
    }

    if let Some(loaded) = &loaded {
        report.ok(&format!("{} can be read", file.display()));
        for notice in loaded.notices.iter().filter(|notice| notice.level <= log::Level::Warn) {
            report.warn(&notice.message);
        }
    }

    let config = loaded.as_ref().map(|loaded| &loaded.config);
    let checked = check_startup(&mut report, &request, file, config, running.as_ref());
    let readiness = match config.filter(|_| checked.is_ok()) {
        Some(config) => check_migration(&mut report, &request, config, running.as_ref(), scope),
        None => NO_START.to_owned(),
    };
    say!("rollback: {}", Escaped::new(readiness, Notation::Rust));
    checked.map(|()| report.code)
}

/// Runs the checks of [`Scope::Restart`], and reports the settings that the restart would change.
fn check_restart(
    report: &mut Report,
    request: &Request,
    config: &ServerConfig,
    running: Option<&RunningServer>,
) {
    if let Err(error) = config.check_directories() {
        report.fail(code_of(error.exit_code), &error.message);
    }
    if let Some(running) = running.filter(|running| running.replaced_process().is_some())
        && let Some(used) = running.other_directory(&config.directories())
    {
        let used = used.display();
        let text =
            format!("{running} has its data in {used}, which this configuration does not use");
        report.fail(EXIT_UNEXPECTED_ERROR, &text);
    }
    // A member starts even without its logs.
    if config.ensemble.is_none() {
        data_files::check_log_directory(report, &config.directories(), false);
    }

    start::prepare(request, config);
    report.add(start::check_security(config));
    let replaced = running.and_then(RunningServer::replaced_process);
    let listeners = replaced.map(listeners::list).unwrap_or_default();
    let released = own_ports::released(config, &listeners);
    let is_complete = listeners.iter().any(|listener| listener.is_held);
    report.add(start::check_ports_replacing(config, &released, is_complete));

    replacement::check(report, config, running, ServerReports::default());
}

/// Loads the configuration, or reports each of its errors.
fn load(report: &mut Report, request: &Request) -> Option<LoadedConfig> {
    match config::load(request) {
        Ok(loaded) => Some(loaded),
        Err(error) => {
            let code = code_of(error.exit_code);
            for line in error.message.lines() {
                report.fail(code, line);
            }
            None
        }
    }
}

/// Runs the checks in the same order as a starting server, so that the first problem gives the exit
/// code that the server would have. `config` is `None` if `zoo_cfg` is invalid.
fn check_startup(
    report: &mut Report,
    request: &Request,
    zoo_cfg: &Path,
    config: Option<&ServerConfig>,
    running: Option<&RunningServer>,
) -> Result<(), Failure> {
    let data_dirs = match config {
        Some(config) => {
            Some(Directories { data: config.data_dir.clone(), log: config.data_log_dir.clone() })
        }
        // The directories can be checked even if other options are invalid.
        None => directories_of(zoo_cfg).ok(),
    };
    let refusal = config.and_then(|config| config.check_directories().err());
    if let Some(error) = &refusal {
        report.fail(code_of(error.exit_code), &error.message);
    }
    let data_dirs = data_dirs.filter(|_| refusal.is_none());
    let replaced = running.and_then(RunningServer::replaced_process);
    let usable =
        data_dirs.as_ref().filter(|it| data_files::check_directories(report, it, replaced));

    let mut user = None;
    if let Some(config) = config {
        start::prepare(request, config);
        user = server_user(&config.directories(), running);
        if let Some(uid) = user.as_ref().map(|user| user.uid) {
            report.note(&format!(
                "permissions are tested as uid {uid}, which runs or owns the server"
            ));
            if let Err(error) = as_user(user.as_ref(), || config::load(request).map(drop)) {
                report.fail(code_of(error.exit_code), &error.message);
            }
        }
        report.add(with_warnings("", || as_user(user.as_ref(), || start::check_security(config))));
        let listeners = replaced.map(listeners::list).unwrap_or_default();
        let released = own_ports::released(config, &listeners);
        report.add(start::check_ports_replacing(config, &released, false));
        report.add(start::check_own_address(config));
        report.add(start::check_disk_space(config));
        if let Some(id) = config.former_member_id() {
            report.warn(&format!("{}: {FORMER_MEMBER_REMEDY}", former_member_message(id)));
        }
    }

    let Some(data_dirs) = &data_dirs else { return Ok(()) };
    if let Some(config) = config {
        let is_running = running.is_some() || data_files::is_in_use(data_dirs);
        check_data(report, config, user.as_ref(), is_running);
    }

    let is_member = config.is_some_and(|config| config.ensemble.is_some());
    data_files::check_log_directory(report, data_dirs, is_member);
    if usable.is_some() {
        let trusts_logs = config.is_none_or(|config| config.storage.trust_empty_snapshot);
        data_files::check_files(report, data_dirs, trusts_logs)?;
        if let Some(warning) = clickhouse::warning(data_dirs) {
            report.warn(&warning);
        }
    }
    Ok(())
}

/// Gives the verdict of a start on the data files.
fn check_data(report: &mut Report, config: &ServerConfig, user: Option<&User>, is_running: bool) {
    if !is_running {
        let check = || as_user(user, || oxkeeper_server::check_data(config));
        return report.add(with_warnings("a start would log: ", check));
    }

    // A second tree could exceed a memory limit that this process shares with the server.
    report.add(as_user(user, || oxkeeper_server::check_data_in_use(config)));
    report.note("digests were not checked, because a server is using the directory");
    if config.ensemble.is_none() {
        for snapshot in find_rescue_snapshots(&config.directories()) {
            report.warn(&format!(
                "found the rescue snapshot {}: the next start is refused if the data ends before \
                 zxid {}",
                snapshot.path.display(),
                snapshot.zxid
            ));
        }
    }
}

/// Checks what changes when this configuration replaces a running server, and whether a rollback
/// would work. Returns the text of the `rollback:` line.
fn check_migration(
    report: &mut Report,
    request: &Request,
    config: &ServerConfig,
    running: Option<&RunningServer>,
    scope: Scope,
) -> String {
    let queries_members = scope == Scope::Ensemble;
    let mut reports = match queries_members {
        true => check_running_servers(report, config),
        false => ServerReports::default(),
    };
    let replaced = reports.replaced.map(|build| build.release);
    let wrong_option = reports.oldest.and_then(|it| settings::missing_option(config, it.release));

    for warning in admin_server::warnings(config, &reports) {
        report.warn(warning);
    }
    let obstacles = rollback::warnings(request, config, replaced);
    for warning in &obstacles {
        report.warn(warning);
    }

    local_users::check(report, config, running);
    let servers = std::mem::take(&mut reports.servers);
    let silent = std::mem::take(&mut reports.silent);
    replacement::check(report, config, running, reports);
    if queries_members {
        report.add(start::check_quorum_tls(config));
        report.add(start::check_member_hostnames(config));
    }

    let Some(version) = config.compatible_with else {
        return "not prepared: oxkeeper.compatibleWith is not set".to_owned();
    };
    if !obstacles.is_empty() {
        format!("not prepared: ZooKeeper {version} would not work with the settings named above")
    } else if !queries_members {
        "waiting for a check of the running servers: run this with --members".to_owned()
    } else if let Some(text) = wrong_option {
        format!("not prepared: {text}")
    } else if report.code != 0 {
        "waiting until the problems above are resolved".to_owned()
    } else {
        rollback::readiness::describe(version, &servers, &silent)
    }
}

/// Asks the ensemble, or the standalone server that this one replaces.
fn check_running_servers(report: &mut Report, config: &ServerConfig) -> ServerReports {
    let reports =
        match config.ensemble.as_ref().map(|it| security::with_reachable_ports(config, it)) {
            Some(Ok((config, ensemble))) => members::check(report, &config, &ensemble),
            Some(Err(reason)) => {
                report.warn(&format!(
                    "cannot query the servers, which accept only TLS clients: {reason}"
                ));
                ServerReports::default()
            }
            None => members::query_standalone(config).unwrap_or_default(),
        };

    if let Some(oldest) = reports.oldest {
        settings::check(report, config, oldest);
    }
    reports
}
