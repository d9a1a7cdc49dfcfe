//! The server: the threads and ports that run the state machines.

#![forbid(unsafe_code)]

pub mod peers;
pub mod preflight;
pub mod runtime;
pub mod sasl;
pub mod tls;

use oxkeeper_config as config;
use oxkeeper_config::args::{self, Invocation};
use oxkeeper_java_text::Zone;
use oxkeeper_monitor::{logging, version};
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
        Err(runtime::Failure { exit_code, message }) => {
            eprintln!("oxkeeper: {message}");
            ExitCode::from(u8::try_from(exit_code).unwrap_or(1))
        }
    }
}

fn run(
    arguments: impl IntoIterator<Item = String>,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<(), runtime::Failure> {
    let failed =
        |e: config::ConfigError| runtime::Failure { exit_code: e.exit_code, message: e.message };
    let request = match args::parse(arguments, variable).map_err(failed)? {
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
    oxkeeper_net::reserve_descriptors();
    if let Err(error) = runtime::answer_sigquit() {
        eprintln!("oxkeeper: SIGQUIT would end this server: {error}");
    }
    let config::Loaded { config, notices } = config::load(&request).map_err(failed)?;
    oxkeeper_net::set_ipv4_only(config.ipv4_only);
    let unknown_zone = config.time_zone.as_ref().filter(|name| !Zone::set_local(name));
    let operator = &config.operator;
    logging::start(&logging::LogOptions {
        root_logger: request.root_logger().map(str::to_owned),
        my_id: config.my_id,
        file: operator.log_file.clone(),
        file_bytes: operator.log_file_bytes,
        files_kept: operator.log_files_kept,
        json: operator.log_json,
    });
    let lost = [args::FILES_OF_SCRIPTS, &[args::FILE_OF_PACKAGES]]
        .map(|files| request.lost_definitions(files));
    notices.iter().chain(lost.iter().flatten()).for_each(config::Notice::log);
    if let Some(name) = unknown_zone {
        log::warn!(
            "There is no time zone {name} (user.timezone) on this machine: times are those of UTC"
        );
    }
    runtime::serve(config)
}

/// Passes the configuration of Kerberos that `-D` names on to the system's library, which is
/// possible as long as there is one thread.
fn use_kerberos_configuration(request: &args::Request) {
    if let Some(file) = request.kerberos_configuration()
        && !oxkeeper_kerberos::set_configuration(file.as_ref())
    {
        eprintln!(
            "oxkeeper: java.security.krb5.conf={file} cannot be passed on; set the environment \
             variable KRB5_CONFIG"
        );
    }
}
