//! The `oxkeeper` binary, as a library. [`main`] dispatches on the binary's name and arguments:
//!
//! - `oxkeeper <subcommand> ...`: to the table in `commands`.
//! - `oxkeeper [-D...] [-cp ...] org.apache.zookeeper.<class> ...`: to `java`, for scripts that
//!   call this binary in place of `java`.
//! - `oxkeeper --preflight ...`: to `preflight::dry_run`.
//! - Under the name of a script of the container image: to `container`.
//! - Everything else, such as `oxkeeper zoo.cfg` or `oxkeeper 2181 /data`, starts a server.
//!
//! The modules form layers, which a test enforces. `common` and `ensemble` have what several
//! tools share, and import no tool. Each tool has a module above them. `java`, `container` and
//! `commands` call the tools; small commands are implemented in `commands` itself.

#![forbid(unsafe_code)]

/// Prints a line to standard output. Unlike `println!`, it ignores write errors, such as a pipe
/// that `head` or `grep -q` has closed.
macro_rules! say {
    ($($text:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!($crate::common::output::stdout(), $($text)*);
    }};
}

mod bench;
mod certs;
mod commands;
mod common;
mod container;
mod download;
mod ensemble;
mod history;
mod java;
mod manual;
mod preflight;
mod status;
mod wait_voters;

use crate::common::output::to_exit_code;
use oxkeeper_base::failure::EXIT_INVALID_INVOCATION;
use oxkeeper_driver::Properties;
use oxkeeper_java_text::jvm;
use std::ffi::OsString;
use std::process::ExitCode;

/// Runs what the arguments of this process ask for, and returns the exit code.
pub fn main() -> ExitCode {
    if cfg!(target_feature = "crt-static") {
        oxkeeper_kernel::use_builtin_name_services();
    }

    let mut os_arguments = std::env::args_os();
    let invoked_as = os_arguments.next().unwrap_or_default().to_string_lossy().into_owned();
    let arguments: Result<Vec<_>, _> = os_arguments.map(OsString::into_string).collect();
    let mut arguments = match arguments {
        Ok(arguments) => arguments,
        Err(invalid) => {
            eprintln!(
                "oxkeeper: argument {} is not UTF-8; if it is a file, rename it",
                invalid.display()
            );
            return ExitCode::from(EXIT_INVALID_INVOCATION);
        }
    };

    // Before a reload, the new binary is run with this flag and the original arguments. It must be
    // dispatched like the real start; the server reads the flag from the process arguments.
    if arguments.first().is_some_and(|first| first == oxkeeper_server::CHECK_FLAG) {
        arguments.remove(0);
        oxkeeper_server::set_unlisted_search(preflight::refuse_reload_for_unlisted);
    }

    // Apply the IPv4 or IPv6 preference from the environment. The server, and the tools that accept
    // properties as arguments, override it later.
    Properties::of_environment(|name| std::env::var(name).ok()).apply_address_preference();
    common::calendar::apply_user_timezone(&[], |name| std::env::var(name).ok());
    if let Some(code) = container::run(&invoked_as, &arguments) {
        return code;
    }

    commands::move_leading_json(&mut arguments);
    if let Some(advice) = commands::service_advice(&arguments) {
        eprintln!("oxkeeper: {advice}");
        return ExitCode::from(EXIT_INVALID_INVOCATION);
    }

    container::add_auth_options(&mut arguments);
    if let Some(code) = commands::run(&arguments) {
        return code;
    }
    if arguments.first().is_some_and(|first| first == preflight::FLAG) {
        return to_exit_code(preflight::dry_run::run(&arguments[1..]));
    }

    // An argument file may contain the main class. If it cannot be read, a tool must not run
    // without its properties: the server's parser reports the error.
    let Ok(arguments) = jvm::expand_argument_files(arguments.clone()) else {
        return oxkeeper_server::main(arguments);
    };
    if let Some(code) = java::run(&arguments) {
        return code;
    }

    if let Some(suggestion) = commands::suggestion(&arguments) {
        eprintln!(
            "oxkeeper: {} is neither a command nor a file; did you mean `oxkeeper {suggestion}`?",
            arguments[0]
        );
        return ExitCode::from(EXIT_INVALID_INVOCATION);
    }
    oxkeeper_server::main(arguments)
}
