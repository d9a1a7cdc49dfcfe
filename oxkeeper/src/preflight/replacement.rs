//! Reports the settings of the running server that the new configuration would lose, and what
//! could not be compared. Only limits are shown with their values, since others may be secrets.
//!
//! A gap is a part of the running server's configuration that could not be read or interpreted.

use super::running::{Entries, RunningServer, parse_zoo_cfg};
use super::{Report, hbase_site, limits};
use crate::preflight::members::ServerReports;
use oxkeeper_config::table::{self, OptionRow, Scope, Status};
use oxkeeper_config::{ServerConfig, mask_key};
use oxkeeper_java_text::bounded;
use std::path::Path;

const NO_PROCESS: &str = "no server process with this zoo.cfg, dataDir or client port is visible";

pub(super) fn check(
    report: &Report,
    config: &ServerConfig,
    running: Option<&RunningServer>,
    reports: ServerReports,
) {
    let mut servers = reports.other_options;
    let is_responding = reports.own_options.is_some();
    let reported = reports.own_options.unwrap_or_default();
    let has_conf = reported.contains_key("maxSessionTimeout");

    match running {
        Some(running) => {
            let mut options = check_process(report, config, running, has_conf);
            // `conf` has the active values, whatever the files say by now.
            options.extend(reported);
            servers.push((running.to_string(), options));
        }
        None if is_responding => {
            report.warn(&format!(
                "cannot compare properties with the running server: {NO_PROCESS}. Run this on its \
                 host, as its user or as root"
            ));
            servers.push(("the running server".to_owned(), reported));
        }
        None => report.ok(&format!("properties were not compared: {NO_PROCESS}")),
    }

    for warning in limits::warnings(config, &servers) {
        report.warn(&warning);
    }

    // If the server to be replaced was found, it is last in `servers`, and its limits must be
    // known. Otherwise the limits of any other member are enough.
    let skipped = if running.is_some() || is_responding { servers.len() - 1 } else { 0 };
    let lacks_limits = |(_, options): &(_, Entries)| !options.contains_key("maxSessionTimeout");
    if !servers.is_empty() && servers[skipped..].iter().all(lacks_limits) {
        report.warn(&format!(
            "cannot compare session and connection limits: check {} yourself, or add conf to \
             4lw.commands.whitelist on the running servers",
            limits::KEYS.join(", ")
        ));
    }
}

/// Compares everything but the limits, and returns the settings of the process.
fn check_process(
    report: &Report,
    config: &ServerConfig,
    running: &RunningServer,
    has_conf: bool,
) -> Entries {
    let old = settings(&running.properties(), running.options.clone().unwrap_or_default());
    let zoo_cfg = config.config_file.as_ref().and_then(|file| bounded::read(file).ok());
    let options = zoo_cfg.and_then(|bytes| parse_zoo_cfg(&bytes)).unwrap_or_default();
    let mut new = settings(&config.properties.0, options);
    new.insert("dataLogDir".to_owned(), config.data_log_dir.display().to_string());
    new.insert("clientPort".to_owned(), config.clients.client_port.to_string());

    for (name, value) in &old {
        if let Some(row) = table::find(name).filter(|row| is_compared(row, config, &old))
            && let Some(warning) = lost_setting(running, row, name, value, &new)
        {
            report.warn(&warning);
        }
    }
    if old.contains_key(hbase_site::KEYTAB) && config.security.sasl.jaas_file.is_none() {
        report.warn(&format!(
            "{running} authenticates with {}: put that keytab in the Server section of a JAAS \
             file, and add -Djava.security.auth.login.config=FILE to SERVER_JVMFLAGS",
            hbase_site::KEYTAB
        ));
    }

    report_gaps(report, running, has_conf);
    if running.options.is_some() { limits::with_defaults(old) } else { old }
}

/// Returns a warning if the `new` settings change or lack a setting of the running server.
fn lost_setting(
    running: &RunningServer,
    row: &OptionRow,
    name: &str,
    value: &str,
    new: &Entries,
) -> Option<String> {
    let is_same = |other: &str| {
        let parsed = row.kind.parse(value);
        value == other
            || (parsed.is_some() && parsed == row.kind.parse(other))
            || running.is_same_file(value, Path::new(other))
    };
    // The suffix of a key such as authProvider.1 is arbitrary.
    if new.iter().any(|(key, other)| row.matches(key) && is_same(other)) {
        return None;
    }

    let shown = mask_key(name, value);
    if new.contains_key(name) {
        // An unresolved variable is reported as a gap.
        return (!value.contains("${")).then(|| {
            format!("{running} has a different value for {shown} than this configuration")
        });
    }
    if is_same(row.default) {
        return None;
    }

    let remedy = match row.scope {
        Scope::BareProperty => format!("add -D{shown}=VALUE to SERVER_JVMFLAGS"),
        Scope::File => "add it to zoo.cfg".to_owned(),
        Scope::FileOrProperty | Scope::FileOrEitherProperty => {
            format!("add it to zoo.cfg, or -Dzookeeper.{shown}=VALUE to SERVER_JVMFLAGS")
        }
    };
    Some(format!("{running} sets {shown}, which this configuration lacks: {remedy}"))
}

fn report_gaps(report: &Report, running: &RunningServer, has_conf: bool) {
    let mut gaps = running.gaps.clone();
    if let Some(file) = running.modified_file() {
        let unknown = if has_conf { "options" } else { "options and limits" };
        gaps.push(format!(
            "{} was modified after its start, so it may run with other {unknown}",
            file.display()
        ));
    }

    if gaps.is_empty() {
        report.ok(&format!("compared properties and limits with {running}"));
    }
    for gap in gaps {
        report.warn(&format!("cannot compare everything with {running}: {gap}"));
    }
}

/// Merges the properties and the zoo.cfg entries that take effect, by the names of the options.
pub(super) fn settings(properties: &Entries, mut options: Entries) -> Entries {
    let scope = |name: &str| table::find(name).map(|row| row.scope);
    options.retain(|name, _| scope(name) != Some(Scope::BareProperty));

    let mut merged = Entries::new();
    for (key, value) in properties {
        let (name, required) = match key.strip_prefix("zookeeper.") {
            Some(name) => (name, Scope::FileOrProperty),
            None => (key.as_str(), Scope::BareProperty),
        };
        if [Some(required), Some(Scope::FileOrEitherProperty)].contains(&scope(name)) {
            merged.insert(name.to_owned(), value.trim().to_owned());
        }
    }
    merged.extend(options);
    merged
}

/// Whether `check_process` compares this option. `old` has the settings of the running server.
fn is_compared(row: &OptionRow, config: &ServerConfig, old: &Entries) -> bool {
    let root_logger = old.get("root.logger").map_or("", String::as_str);
    match row.name {
        name if limits::KEYS.contains(&name) => false,
        // The ensemble checks compare the membership.
        "server.*" | "group*" | "weight*" | "dynamicConfigFile" => false,
        // ZooKeeper's scripts define the logging properties for every server, so they are compared
        // only if the server logs to a file or has a non-default root logger.
        "log.dir" | "log.file" => root_logger.contains("ROLLINGFILE"),
        "root.logger" => root_logger != "INFO,CONSOLE",
        _ => match row.status {
            Status::Supported(_) => true,
            Status::EnsembleOnly(_) => config.ensemble.is_some(),
            Status::Unsupported(_) | Status::UnsupportedSecurity(_) | Status::Ignored(_) => false,
        },
    }
}
