//! The server: the threads and ports that run the state machines.
//!
//! Each part uses only those above it in this table; `tests/layers.rs` checks that.
//!
//! | part | content |
//! |---|---|
//! | `system` | clocks, locks, threads and failures |
//! | [`tls`], [`sasl`] | certificates and logins, from the configuration |
//! | [`peers`] | links between members |
//! | `dispatch` | the core and the tree behind their locks, and where their outputs go |
//! | `clients` | ports for clients, reactors, TLS handshakes, logins |
//! | `disk` | the transaction writer, snapshots, recovery, restore |
//! | `operator` | four-letter words, AdminServer, console, health |
//! | [`preflight`] | the checks of a start, without starting |
//! | `lifecycle` | open, start, reload, stop, signals |

#![forbid(unsafe_code)]

mod clients;
mod disk;
mod dispatch;
mod lifecycle;
mod operator;
pub mod peers;
pub mod preflight;
pub mod sasl;
mod system;
pub mod tls;

pub use lifecycle::reload::{CHECK_FLAG, Outcome, request_reload};
pub use system::failure::Failure;

use lifecycle::reload::{self, Heritage, Origin, Reloader};
use oxkeeper_config as config;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_java_text::Zone;
use oxkeeper_monitor::{logging, version};
use preflight::use_kerberos_configuration;
use std::process::ExitCode;

/// Runs the program: reads the command line and the environment, and serves until a signal. Returns
/// the exit code.
pub fn main(arguments: impl IntoIterator<Item = String>) -> ExitCode {
    main_with(arguments, |name| std::env::var(name).ok())
}

/// As [`main`], with environment variables from `variable`.
pub fn main_with(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> ExitCode {
    match run(arguments, variable) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure { exit_code, message }) => {
            eprintln!("oxkeeper: {message}");
            ExitCode::from(u8::try_from(exit_code).unwrap_or(1))
        }
    }
}

fn run(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(), Failure> {
    let failed = |e: config::ConfigError| Failure { exit_code: e.exit_code, message: e.message };
    let origin = Origin::of_process();
    let mut request = match args::parse(arguments, variable).map_err(failed)? {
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
    use_kerberos_configuration(&request);
    if origin.is_check() {
        reload::answer_check(request);
        return Ok(());
    }
    oxkeeper_kernel::limit_arenas();
    oxkeeper_net::reserve_descriptors();
    let (reloader, mut heritage) = Reloader::begin(origin)?;
    request.content = heritage.as_mut().and_then(Heritage::take_content);
    let config::Loaded { config, notices } = config::load(&request).map_err(failed)?;
    oxkeeper_net::set_ipv4_only(config.ipv4_only);
    let unknown_zone = config.time_zone.as_ref().filter(|name| !Zone::set_local(name));
    let operator = &config.operator;
    logging::start(&logging::LogOptions {
        root_logger: request.root_logger().map(str::to_owned),
        my_id: config.my_id,
        file: operator.log_file.clone(),
        file_bytes: operator.log_file_bytes,
        file_backups: operator.log_file_backups,
        json: operator.log_json,
    });
    let lost = [args::FILES_OF_SCRIPTS, &[args::FILE_OF_PACKAGES]]
        .map(|files| request.lost_definitions(files));
    notices.iter().chain(lost.iter().flatten()).for_each(config::Notice::log);
    if let Some(name) = unknown_zone {
        log::warn!("Time zone {name} (user.timezone) not found on this machine; using UTC");
    }
    lifecycle::serve(config, reloader, heritage)
}
