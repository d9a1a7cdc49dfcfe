//! `oxkeeper --preflight [--members | --restart] ARGUMENTS`: runs the checks of [`crate::preflight`] on the
//! command line of a server, offline unless `--members` is given.
//!
//! `zkServer.sh preflight` passes exactly the arguments with which it would start the server, so
//! the check rejects the same flags and reads the same argument files as a real start.

use crate::preflight::{FLAG, Flags, NO_START, Scope};
use oxkeeper_base::failure::{EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_config::args::{self, Invocation, Request, Source};

/// Returns the exit code that the server would have.
///
/// # Errors
/// The arguments name no zoo.cfg, or a data file cannot be read.
pub(crate) fn run(arguments: &[String]) -> Result<u8, Failure> {
    let (scope, arguments) = match arguments {
        [first, rest @ ..] if first == "--members" => (Scope::Ensemble, rest),
        [first, rest @ ..] if first == "--restart" => (Scope::Restart, rest),
        _ => (Scope::Offline, arguments),
    };

    // The checks read the environment themselves.
    match args::parse(arguments.iter().cloned(), |_| None) {
        Ok(Invocation::Serve(Request {
            source: Source::File(file), definitions, notices, ..
        })) => {
            for notice in notices.iter().filter(|notice| notice.level <= log::Level::Warn) {
                say!("warning  {}", notice.message);
            }

            let definitions: Vec<String> =
                definitions.iter().map(|one| format!("{}={}", one.key, one.value)).collect();
            crate::preflight::run(&file, &definitions, Flags::Given, scope)
        }
        Ok(_) => Err(Failure::usage(format!("{FLAG} needs a command line with a zoo.cfg"))),
        Err(error) => {
            say!("PROBLEM  {}", error.message.lines().next().unwrap_or_default());
            say!("rollback: {NO_START}");
            Ok(u8::try_from(error.exit_code).unwrap_or(EXIT_UNEXPECTED_ERROR))
        }
    }
}
