//! `zkServer.sh`: the commands that make sense in a container.

use super::{
    Variable, client_tls, named_file, other_images, security_settings, server_auth_options,
    sourced_variables,
};
use crate::common::locate::{self, StatusTarget};
use crate::common::output::to_exit_code;
use crate::common::security;
use crate::java;
use oxkeeper_base::failure::{EXIT_INVALID_INVOCATION, Failure};
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_config::PartialConfig;
use oxkeeper_driver::Properties;
use std::path::Path;
use std::process::ExitCode;

pub(super) fn run(arguments: &[String], variable: Variable<'_>) -> ExitCode {
    let file = named_file(arguments, variable);
    match arguments.first().map(String::as_str) {
        Some("start-foreground") => {
            eprintln!("ZooKeeper JMX enabled by default\nUsing config: {}", file.display());
            start(&file, variable).unwrap_or_else(|failure| to_exit_code(Err(failure)))
        }
        Some("status") => {
            eprintln!("ZooKeeper JMX enabled by default\nUsing config: {}", file.display());
            to_exit_code(status(&file))
        }
        Some("version") => java::run(&["org.apache.zookeeper.version.VersionInfoMain".to_owned()])
            .expect("a known class"),
        _ => {
            eprintln!(
                "Usage: zkServer.sh [--config DIR] {{start-foreground|status|version}} [zoo.cfg]"
            );
            ExitCode::from(EXIT_INVALID_INVOCATION)
        }
    }
}

fn start(zoo_cfg: &Path, variable: Variable<'_>) -> Result<ExitCode, Failure> {
    // The entrypoint checks this too, but a manifest may replace it.
    let data_dir = PartialConfig::read(zoo_cfg).ok().and_then(|config| config.data_dir);
    other_images::check(data_dir.as_deref())?;

    let set = sourced_variables(zoo_cfg, variable)?;
    let variable = |name: &str| set.get(name).cloned().or_else(|| variable(name));

    let mut arguments = log_options(&variable);
    arguments.extend(server_auth_options(&variable));
    arguments.extend(security_settings::super_digest_option(zoo_cfg, &variable)?);
    arguments.push(zoo_cfg.display().to_string());
    Ok(oxkeeper_server::main_with(arguments, variable))
}

/// Returns the logging options for `ZOO_LOG4J_PROP` and the other logging variables of the scripts.
fn log_options(variable: Variable<'_>) -> Vec<String> {
    let Some(logger) = variable("ZOO_LOG4J_PROP").or_else(|| variable("ZOO_LOG_LEVEL")) else {
        return Vec::new();
    };
    let directory = variable("ZOO_LOG_DIR").unwrap_or_else(|| "/logs".to_owned());

    // Container runtimes collect logs from the console, so log there even if a file is configured.
    let mut options = vec![
        format!("-Dzookeeper.root.logger={logger},CONSOLE"),
        format!("-Dzookeeper.log.dir={directory}"),
    ];
    options.extend(variable("ZOO_LOG_FILE").map(|file| format!("-Dzookeeper.log.file={file}")));
    options
}

/// Enables TLS for four-letter commands. Settings missing from `CLIENT_JVMFLAGS` are taken from the
/// server, since one CA usually signs both server and client certificates.
fn use_server_certificate(partial_config: &PartialConfig) -> Result<(), Failure> {
    let mut own = Properties::default();
    for definition in client_tls::store_properties(partial_config) {
        own.define(&definition);
    }

    let mut all = Properties::of_environment(|name| std::env::var(name).ok()).after(own);
    all.define("zookeeper.client.secure=true");
    security::apply_without_sasl(all)
}

fn status(file: &Path) -> Result<u8, Failure> {
    // A probe fails with 1 whatever the reason is: Docker reserves the exit code 2.
    let partial_config = locate::read_partial_config(file)
        .map_err(|failure| Failure::unexpected(failure.message))?;
    say!("{}", locate::port_search_report(Some(&partial_config)));

    let Some(StatusTarget { host, port, is_secure }) = StatusTarget::from_config(&partial_config)
    else {
        return Ok(1);
    };

    if is_secure {
        use_server_certificate(&partial_config)?;
    }
    let server = Endpoint::new(Address { host, port });
    let response = server.send("srvr", java::FOUR_LETTER_TIMEOUT).unwrap_or_default();
    match oxkeeper_cli::servers::srvr::Srvr(&response).mode() {
        Some(mode) => {
            say!("Mode: {mode}");
            Ok(0)
        }
        None => {
            say!("Error contacting service. It is probably not running.");
            Ok(1)
        }
    }
}
