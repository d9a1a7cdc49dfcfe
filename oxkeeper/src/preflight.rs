//! `oxkeeper preflight zoo.cfg`: checks, without changing anything, whether a server would start
//! with this configuration and data. [`super::members`] checks the rest of the ensemble.

mod admin_server;
mod clickhouse;
mod hbase_site;
mod java_only;
mod limits;
mod own_ports;
pub mod release;
mod replacement;
mod rollback;
mod running;
pub mod settings;

use crate::commands::directories_of;
use crate::members::{self, ServerReports};
use crate::security;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_base::failure::{EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_config::args::{PACKAGE_ENV_FILE, Request, SCRIPT_ENV_FILES};
use oxkeeper_config::{self as config, EXIT_UNABLE_TO_ACCESS_DATADIR, ServerConfig};
use oxkeeper_datadir::{snapshot, txnlog};
use oxkeeper_kernel::listeners;
use oxkeeper_kernel::process::Process;
use oxkeeper_monitor::health::{FORMER_MEMBER_REMEDY, former_member_message};
use oxkeeper_proto::Zxid;
use oxkeeper_server::preflight::{self as start, Finding};
use oxkeeper_store::disk::Lock;
use oxkeeper_store::store::{INITIALIZE, check_no_log_writer};
use oxkeeper_store::txn_log::directory::{LogDirectory, Mismatch};
use oxkeeper_store::{Directories, Disk as _, RealDisk, names};
use running::RunningServer;
use std::fs;
use std::path::Path;

/// The results of all checks.
#[derive(Default)]
pub struct Report {
    /// The exit code of the first problem that keeps a server from starting.
    code: u8,
}

impl Report {
    pub fn ok(&self, message: &str) {
        say!("ok       {message}");
    }

    pub fn warn(&self, message: &str) {
        // It may quote the command line of another user's process.
        say!("warning  {}", Escaped::new(message, Notation::Rust));
    }

    pub fn fail(&mut self, code: u8, message: &str) {
        say!("PROBLEM  {message}");
        if self.code == 0 {
            self.code = code;
        }
    }

    fn add(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            match finding {
                Finding::Passed(message) => self.ok(&message),
                Finding::Warning(message) => self.warn(&message),
                Finding::Failed(failure) => self.fail(code_of(failure.exit_code), &failure.message),
            }
        }
    }
}

fn code_of(exit_code: i32) -> u8 {
    u8::try_from(exit_code).unwrap_or(EXIT_UNEXPECTED_ERROR)
}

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
    for name in ["logback.xml", "log4j.properties"] {
        let file = file.with_file_name(name);
        let mut appenders = fs::read(&file)
            .map(|text| custom_appenders(&String::from_utf8_lossy(&text)))
            .unwrap_or_default();
        // zkServer.sh passes this one on.
        appenders.retain(|name| !request.root_logger().is_some_and(|root| root.contains(name)));
        if !appenders.is_empty() {
            report.warn(&format!(
                "{} logs to {}, but Oxkeeper does not read it: export \
                 ZOO_LOG4J_PROP=INFO,ROLLINGFILE, or pass -Dzookeeper.root.logger with that value, \
                 to log to a rolling file in ZOO_LOG_DIR",
                file.display(),
                appenders.join(", ")
            ));
        }
    }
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
    let usable = data_dirs.as_ref().filter(|it| check_directories(&mut report, it, replaced));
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
        check_log_directory(&mut report, data_dirs, is_member);
    }
    if let Some(data_dirs) = usable {
        let trusts_logs = loaded.as_ref().is_none_or(|it| it.config.storage.trust_empty_snapshot);
        check_first_snapshot(&mut report, data_dirs, trusts_logs);
        check_files(&mut report, data_dirs, running.is_some() || is_in_use(data_dirs))?;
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

/// Returns the outputs beside the console in a configuration of Java's log.
fn custom_appenders(text: &str) -> Vec<String> {
    let mut appenders: Vec<String> = Vec::new();
    // XML: references outside of comments.
    let mut rest = text;
    while !rest.is_empty() {
        let (live, comment) = rest.split_once("<!--").unwrap_or((rest, ""));
        let named =
            live.split("<appender-ref").skip(1).filter_map(|tag| tag.split(['"', '\'']).nth(1));
        appenders.extend(named.map(str::to_owned));
        rest = comment.split_once("-->").map_or("", |(_, remainder)| remainder);
    }
    // Properties: a level, then appenders. A variable stands for zookeeper.root.logger, which has
    // an effect here, too.
    let loggers = text
        .lines()
        .filter_map(|line| line.trim_start().strip_prefix("log4j.rootLogger")?.split_once('='));
    appenders.extend(
        loggers.flat_map(|(_, value)| value.split(',').skip(1)).map(|name| name.trim().to_owned()),
    );
    appenders.retain(|name| {
        !name.is_empty() && !name.eq_ignore_ascii_case("CONSOLE") && !name.starts_with("${")
    });
    appenders.dedup();
    appenders
}

/// Returns whether both directories are there and can be read.
fn check_directories(
    report: &mut Report,
    data_dirs: &Directories,
    replaced: Option<&Process>,
) -> bool {
    let unusable = u8::try_from(EXIT_UNABLE_TO_ACCESS_DATADIR).unwrap_or(EXIT_UNEXPECTED_ERROR);
    let (snapshots, logs) = (data_dirs.snapshots(), data_dirs.logs());
    let mut directories = vec![&snapshots];
    if logs != snapshots {
        directories.push(&logs);
    }
    let mut all_exist = true;
    for directory in directories {
        match fs::metadata(directory) {
            Err(_) => {
                all_exist = false;
                let result =
                    if snapshots.exists() { "" } else { " and start with an empty database" };
                report.warn(&format!(
                    "{} does not exist: the server will create it{result}",
                    directory.display()
                ));
                continue;
            }
            Ok(metadata) if !metadata.is_dir() => {
                all_exist = false;
                report.fail(unusable, &format!("{} is not a directory", directory.display()));
                continue;
            }
            Ok(_) => {}
        }
        let lock = directory.join(names::LOCK);
        match RealDisk.list(directory) {
            Err(error) => {
                all_exist = false;
                report.fail(
                    unusable,
                    &format!(
                        "{} cannot be read ({error}): run this as the server's user",
                        directory.display()
                    ),
                );
            }
            Ok(_) => match lock.exists().then(|| RealDisk.lock(&lock)) {
                Some(Ok(None)) => {
                    let text = format!("{} is in use by a running server", directory.display());
                    match replaced.filter(|process| process.has_open(&lock)) {
                        Some(_) => report.ok(&format!("{text}: the one to be replaced")),
                        None => report.warn(&text),
                    }
                }
                Some(Ok(Some(Lock { warning: Some(warning), .. }))) => report.warn(&warning),
                _ => report.ok(&format!("{} can be read", directory.display())),
            },
        }
    }
    all_exist
}

/// Checks that the logs are those that belong to the data directory.
fn check_log_directory(report: &mut Report, data_dirs: &Directories, is_member: bool) {
    // What cannot be read is reported by the other checks.
    let Ok(Some(mismatch)) = LogDirectory::new(&RealDisk::shared(), data_dirs).check() else {
        return;
    };
    if data_dirs.log.join(INITIALIZE).exists() {
        return report.warn(&format!(
            "{mismatch} The server will start anyway, because the file `initialize` exists."
        ));
    }
    let mut text = mismatch.to_startup_error().to_string();
    if is_member && !matches!(mismatch, Mismatch::Old { .. }) {
        text += " That file is not needed while the rest of the ensemble is serving: this server \
                 starts without voting and syncs all data from the leader.";
    }
    report.fail(EXIT_UNEXPECTED_ERROR, &text);
}

/// Checks that transaction logs have a snapshot. `trusts_logs` is `snapshot.trust.empty`.
fn check_first_snapshot(report: &mut Report, data_dirs: &Directories, trusts_logs: bool) {
    let list = |directory: &Path| RealDisk.list(directory).unwrap_or_default();
    let has_logs = list(&data_dirs.logs()).iter().any(|file| names::log_zxid(&file.name).is_some());
    let has_snapshots = list(&data_dirs.snapshots())
        .iter()
        .any(|file| names::is_standard_snapshot_name(&file.name));
    if has_logs && !has_snapshots && !trusts_logs {
        report.fail(
            EXIT_UNEXPECTED_ERROR,
            "set snapshot.trust.empty=true if this directory is from ZooKeeper 3.4: it has \
             transaction logs but no snapshot. If it is from a later version, a snapshot was \
             lost: restore it",
        );
    }
}

/// Returns whether a server has the files open. Its process may be invisible to this one.
fn is_in_use(data_dirs: &Directories) -> bool {
    let lock = data_dirs.snapshots().join(names::LOCK);
    let is_locked = lock.exists() && matches!(RealDisk.lock(&lock), Ok(None));
    is_locked || check_no_log_writer(data_dirs).is_err()
}

fn check_files(
    report: &mut Report,
    data_dirs: &Directories,
    is_running: bool,
) -> Result<(), Failure> {
    let base = check_snapshots(report, data_dirs, is_running)?;
    let logs = data_dirs.logs();
    let entries = RealDisk.list(&logs).unwrap_or_default();
    let firsts = entries.iter().filter_map(|entry| names::log_zxid(&entry.name));
    let first_needed = base.and_then(|base| firsts.filter(|first| *first <= base.next()).max());
    for entry in entries {
        if names::is_standard_log_name(&entry.name) {
            let verdict = txnlog::verify(&logs.join(&entry.name))?;
            match (verdict.problem, verdict.note) {
                (Some(problem), _) if names::log_zxid(&entry.name) < first_needed => {
                    report.warn(&format!("{}: {problem}; not needed for recovery", entry.name))
                }
                (Some(problem), _) => {
                    report.fail(EXIT_UNEXPECTED_ERROR, &format!("{}: {problem}", entry.name))
                }
                (None, Some(note)) => report.warn(&format!("{}: {note}", entry.name)),
                (None, None) => {
                    report.ok(&format!("{}: {} transactions", entry.name, verdict.records))
                }
            }
        }
    }
    Ok(())
}

/// Checks the newest complete snapshot, which a start would load, and returns its zxid.
fn check_snapshots(
    report: &mut Report,
    data_dirs: &Directories,
    is_running: bool,
) -> Result<Option<Zxid>, Failure> {
    // A second tree could exceed the memory limit that this process shares with the server.
    let verify = if is_running { snapshot::verify_streaming } else { snapshot::verify };

    let directory = data_dirs.snapshots();
    let mut found: Vec<_> = RealDisk
        .list(&directory)
        .unwrap_or_default()
        .into_iter()
        .filter(|entry| names::is_standard_snapshot_name(&entry.name))
        .filter_map(|entry| Some((names::snapshot_zxid(&entry.name)?, entry.name)))
        .collect();
    found.sort();
    let count = found.len();
    for (zxid, name) in found.into_iter().rev() {
        let verdict = verify(&directory.join(&name))?;
        match verdict.problem {
            Some(problem) => report.warn(&format!("{name} cannot be used: {problem}")),
            None => {
                let note = verdict.note.map(|note| format!("; {note}")).unwrap_or_default();
                report.ok(&format!(
                    "{name}: {} nodes, {} sessions{note}",
                    verdict.nodes, verdict.sessions
                ));
                return Ok(Some(zxid));
            }
        }
    }
    if count > 0 {
        report.fail(EXIT_UNEXPECTED_ERROR, "no valid snapshot: restore one from a backup");
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::custom_appenders;

    #[test]
    fn non_console_log_appenders_are_detected() {
        for (text, expected) in [
            (
                "<root level=\"INFO\">\n<appender-ref ref=\"CONSOLE\" />\n<!-- <appender-ref \
                 ref=\"ROLLINGFILE\"/> -->\n</root>",
                &[][..],
            ),
            (
                "<!-- a --><appender-ref ref='FILE'/><!-- b --><appender-ref ref=\"Syslog\"/>",
                &["FILE", "Syslog"],
            ),
            ("log4j.rootLogger=${zookeeper.root.logger}\n#log4j.rootLogger=INFO, X\n", &[]),
            ("log4j.rootLogger = INFO, CONSOLE, ROLLINGFILE\n", &["ROLLINGFILE"]),
            ("<!-- never closed <appender-ref ref=\"X\"/>", &[]),
        ] {
            assert_eq!(custom_appenders(text), expected, "{text}");
        }
    }
}
