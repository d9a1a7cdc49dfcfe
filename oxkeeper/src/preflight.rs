//! `oxkeeper preflight zoo.cfg`: checks, without changing anything, whether a server would start
//! with this configuration and data. [`super::members`] checks the rest of the ensemble.

mod admin_server;
mod clickhouse;
mod data_files;
mod hbase_site;
mod java_only;
mod limits;
mod log_appenders;
mod own_ports;
pub mod release;
mod replacement;
mod report;
mod rollback;
mod running;
pub mod settings;

pub use report::Report;

use crate::locate::directories_of;
use crate::members::{self, ServerReports};
use crate::security;
use oxkeeper_base::failure::{EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_config::args::{PACKAGE_ENV_FILE, Request, SCRIPT_ENV_FILES};
use oxkeeper_config::{self as config, ServerConfig};
use oxkeeper_kernel::listeners;
use oxkeeper_monitor::health::{FORMER_MEMBER_REMEDY, former_member_message};
use oxkeeper_server::preflight as start;
use oxkeeper_store::Directories;
use report::code_of;
use running::RunningServer;
use std::path::Path;

/// Shows what a start would write to its log as a warning.
struct Warnings;

impl log::Log for Warnings {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.level() <= log::Level::Warn
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            say!("warning  {}", record.args());
        }
    }

    fn flush(&self) {}
}

/// Loads the TLS and SASL credentials as startup does.
fn check_security(report: &mut Report, config: &ServerConfig) {
    let is_shown = log::set_logger(&Warnings).is_ok();
    if is_shown {
        log::set_max_level(log::LevelFilter::Warn);
    }
    let findings = start::check_security(config);
    if is_shown {
        log::set_max_level(log::LevelFilter::Off);
    }
    report.add(findings);
}

/// Returns the `-D` flags that are meant for the server. With `zookeeper.client.secure`, the stores
/// are those of the client that asks the other members.
pub fn definitions(arguments: &[String]) -> impl Iterator<Item = String> {
    let is_secure = arguments.iter().any(|word| word.starts_with("-Dzookeeper.client.secure="));
    let is_client_property = move |word: &str| {
        is_secure
            && word.starts_with("-Dzookeeper.ssl.")
            && !word.starts_with("-Dzookeeper.ssl.quorum.")
    };
    arguments
        .iter()
        .filter(move |word| {
            word.starts_with("-D") && word.contains('=') && !is_client_property(word)
        })
        .cloned()
}

/// Runs all checks and prints a line for each. Returns the exit code of the server; 1 if it would
/// start without options that the scripts set or without its logs, or if the ensemble, which is
/// asked if `queries_members`, is not ready for a rolling migration.
pub fn run(file: &Path, definitions: &[String], queries_members: bool) -> Result<u8, Failure> {
    let mut report = Report::default();
    let mut request = Request::from_file(file, |name| std::env::var(name).ok());
    definitions.iter().for_each(|definition| request.add_definition(&format!("-D{definition}")));
    let loaded = match config::load(&request) {
        Ok(loaded) => Some(loaded),
        Err(error) => {
            let code = code_of(error.exit_code);
            for line in error.message.lines() {
                report.fail(code, line);
            }
            None
        }
    };
    for notice in request.unapplied_definitions(SCRIPT_ENV_FILES) {
        report.fail(EXIT_UNEXPECTED_ERROR, &notice.message);
    }
    // The file exists if a package's service reads it.
    for notice in request.unapplied_definitions(&[PACKAGE_ENV_FILE]) {
        report.warn(&notice.message);
    }
    log_appenders::check(&report, &request, file);
    let running = RunningServer::find(oxkeeper_kernel::process::all(), file);
    for warning in java_only::warnings(file, definitions, running.as_ref()) {
        report.warn(&warning);
    }
    if let Some(loaded) = &loaded {
        report.ok(&format!("{} can be read", file.display()));
        for notice in loaded.notices.iter().filter(|notice| notice.level <= log::Level::Warn) {
            report.warn(&notice.message);
        }
    }
    let data_dirs = match &loaded {
        Some(loaded) => Some(Directories {
            data: loaded.config.data_dir.clone(),
            log: loaded.config.data_log_dir.clone(),
        }),
        // The directories can be checked nevertheless.
        None => directories_of(file).ok(),
    };
    // Same order as at startup, so that the first problem determines the exit code.
    let refusal = loaded.as_ref().and_then(|loaded| loaded.config.check_directories().err());
    if let Some(error) = &refusal {
        report.fail(code_of(error.exit_code), &error.message);
    }
    let data_dirs = data_dirs.filter(|_| refusal.is_none());
    let replaced = running.as_ref().and_then(RunningServer::replaced_process);
    let usable =
        data_dirs.as_ref().filter(|it| data_files::check_directories(&mut report, it, replaced));
    if let Some(loaded) = &loaded {
        start::prepare(&request, &loaded.config);
        check_security(&mut report, &loaded.config);
        let listeners = replaced.map(listeners::list).unwrap_or_default();
        let released = own_ports::released(&loaded.config, &listeners);
        report.add(start::check_ports_replacing(&loaded.config, &released));
        report.add(start::check_own_address(&loaded.config));
        report.add(start::check_disk_space(&loaded.config));
        if let Some(id) = loaded.config.former_member_id() {
            report.warn(&format!("{}: {FORMER_MEMBER_REMEDY}", former_member_message(id)));
        }
    }
    if let Some(data_dirs) = &data_dirs {
        let is_member = loaded.as_ref().is_some_and(|loaded| loaded.config.ensemble.is_some());
        data_files::check_log_directory(&mut report, data_dirs, is_member);
    }
    if let Some(data_dirs) = usable {
        let trusts_logs = loaded.as_ref().is_none_or(|it| it.config.storage.trust_empty_snapshot);
        data_files::check_first_snapshot(&mut report, data_dirs, trusts_logs);
        data_files::check_files(
            &mut report,
            data_dirs,
            running.is_some() || data_files::is_in_use(data_dirs),
        )?;
        if let Some(warning) = clickhouse::warning(data_dirs) {
            report.warn(&warning);
        }
    }
    if let Some(loaded) = loaded {
        let reports = queries_members.then(|| check_running_servers(&mut report, &loaded.config));
        let replaced = reports.as_ref().and_then(|it| it.replaced).map(|build| build.release);
        if let Some(warning) = admin_server::warning(&loaded.config, replaced) {
            report.warn(warning);
        }
        for warning in rollback::warnings(&request, &loaded.config, replaced) {
            report.warn(&warning);
        }
        replacement::check(&report, &loaded.config, running.as_ref(), reports.unwrap_or_default());
        if queries_members {
            report.add(start::check_quorum_tls(&loaded.config));
        }
    }
    Ok(report.code)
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
