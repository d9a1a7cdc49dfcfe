//! The server process: startup, reload and shutdown. It starts and connects the threads of the
//! crates below this directory, each of which uses only those above it in this table.
//!
//! | crate | content |
//! |---|---|
//! | `runtime` | clocks, locks, threads, TLS and authentication setup |
//! | `peers` | quorum and election connections |
//! | `node` | the shared core and tree, client ports, transaction log and snapshots |
//! | `operator` | four-letter commands, AdminServer, console, health checks |
//!
//! | module | content |
//! |---|---|
//! | [`preflight`] | startup checks that run without starting a server |
//! | `lifecycle` | startup, reload, shutdown, signals |

#![forbid(unsafe_code)]

mod lifecycle;
pub mod preflight;

pub use lifecycle::dry_run::{check_data, check_data_in_use};
pub use lifecycle::reload::{
    CHECK_FLAG, Outcome, UnlistedSearch, request_reload, set_unlisted_search,
};
pub use lifecycle::stop_notice::is_shutting_down;
pub use oxkeeper_config::Failure;
pub use oxkeeper_server_runtime::tls;

use lifecycle::reload::{self, InheritedState, LaunchContext, Reloader};
use oxkeeper_config::args::{self, Invocation, Request};
use oxkeeper_config::{self as config, Notice, ServerConfig};
use oxkeeper_java_text::{Zone, ZoneSetting};
use oxkeeper_monitor::{logging, version};
use oxkeeper_server_runtime::sasl;
use std::path::Path;
use std::process::ExitCode;

/// Parses the command line and the environment, and serves until a shutdown signal. Returns the
/// exit code.
pub fn main(arguments: impl IntoIterator<Item = String>) -> ExitCode {
    // One flag that is not UTF-8 must not hide the others in its variable.
    main_with(arguments, |name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
}

/// As [`main`], with environment variables from `variable`.
pub fn main_with(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> ExitCode {
    match run(arguments, variable) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { exit_code, message }) => {
            logging::Console::Error.write(format!("oxkeeper: {message}\n").as_bytes());
            ExitCode::from(u8::try_from(exit_code).unwrap_or(1))
        }
    }
}

fn startup_message(config_file: Option<&Path>) -> String {
    let source = config_file.map_or("without a configuration file".to_owned(), |file| {
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        format!("with configuration {}", file.display())
    });
    format!("Starting Oxkeeper {} {source}, PID {}", version::OXKEEPER, std::process::id())
}

fn run(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(), Failure> {
    let launch_context = LaunchContext::capture();
    let mut request = match args::parse(arguments, variable)? {
        Invocation::Help => {
            println!("{}", args::USAGE);
            return Ok(());
        }
        Invocation::Version => {
            println!("{}", version::banner());
            return Ok(());
        }
        Invocation::Serve(request) => request,
    };

    match preflight::kerberos_settings(&request).apply_copies() {
        Some(configuration) => sasl::kerberos_watch::set_configuration(configuration),
        None => preflight::use_kerberos_configuration(&request),
    }
    if launch_context.is_check() {
        reload::check_in_child(request);
        return Ok(());
    }

    oxkeeper_kernel::limit_arenas();
    oxkeeper_net::reserve_descriptors();
    let (reloader, mut inherited_state) = Reloader::begin(launch_context)?;

    // This check is skipped after a reload, where a failure would stop a server that has clients.
    if request.source == args::Source::Defaults && inherited_state.is_none() {
        config::check_no_installed_member()?;
    }
    request.content = inherited_state.as_mut().and_then(InheritedState::take_zoo_cfg);
    let config::LoadedConfig { config, notices } = config::load(&request)?;
    config.apply_address_preference();

    start_logging(&request, &config, &notices);
    lifecycle::serve(config, reloader, inherited_state)
}

/// Starts the log, and reports what loading the configuration has found.
fn start_logging(request: &Request, config: &ServerConfig, notices: &[Notice]) {
    // The zone is set first, because the log's timestamps use it.
    Zone::set_local(config.time_zone.as_deref().unwrap_or_default());
    let operator = &config.operator;
    // ZooKeeper's scripts call this binary as `java`, and leave the rotation to a logging
    // configuration that it does not read.
    let invoked_as = std::env::args_os().next().unwrap_or_default();
    let log_options = logging::LogOptions {
        root_logger: request.root_logger().map(str::to_owned),
        avoids_unrotated_file: Path::new(&invoked_as).ends_with("java"),
        my_id: config.my_id,
        file: operator.log_file.clone(),
        file_bytes: operator.log_file_bytes,
        file_backups: operator.log_file_backups,
        json: operator.log_json,
    };
    logging::start(&log_options, &startup_message(config.config_file.as_deref()));

    let unapplied = [args::SCRIPT_ENV_FILES, &[args::PACKAGE_ENV_FILE]]
        .map(|files| request.unapplied_definitions(files));
    for notice in notices.iter().chain(unapplied.iter().flatten()) {
        notice.log();
    }
    if let ZoneSetting { origin, zone: None, .. } = ZoneSetting::local() {
        log::warn!("Time zone not found on this machine ({origin}); using UTC");
    }
}
