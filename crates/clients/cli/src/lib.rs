//! The command line client. It has the commands, messages and exit codes of ZooKeeper's zkCli 3.9,
//! and in addition JSON output, `find` and `du`, export and import of subtrees, continuous
//! watching, and a live view of the ensemble (`top`).
//!
//! Scripts parse the output, so it must equal Java's. docs/reference/compatibility.md lists the
//! differences.
//!
//! # Layers
//!
//! Each module uses only those before it, which a test enforces:
//!
//! 1. [`formats`]: paths, tokens, errors and file formats.
//! 2. [`terminal`]: output, input files and signals.
//! 3. [`servers`]: queries without a session, shared with the operator tools.
//! 4. `session`: the connection to ZooKeeper.
//! 5. `top`: the live view.
//! 6. `commands`: the shell's commands.
//! 7. [`shell`]: arguments, help, line editing and the command loop.

#![forbid(unsafe_code)]

mod commands;
pub mod formats;
pub mod servers;
mod session;
pub mod shell;
pub mod terminal;
mod top;

pub use commands::is_extension_option;
pub use formats::text::{escape_controls, for_terminal};
pub use terminal::files::sync_stdout;

use formats::failure::Failure;
use oxkeeper_java_text::Zone;
use session::{Session, Target};
use shell::invocation::Invocation;
use shell::{Shell, manual};
use std::io::IsTerminal;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use terminal::console::Console;
use terminal::interrupt;

/// Runs the client with the arguments of `oxkeeper cli`, which are those of `zkCli.sh`. The command
/// `version` prints `version`.
///
/// Returns the exit code: that of the last command, 127 for an unknown command, 2 for an invalid
/// client configuration, or 1 if a script has skipped a line.
pub fn main(arguments: impl IntoIterator<Item = String>, version: &str) -> ExitCode {
    let code = run(arguments, version);
    interrupt::reset();
    ExitCode::from(code)
}

fn run(arguments: impl IntoIterator<Item = String>, version: &str) -> u8 {
    let mut invocation =
        Invocation::parse(arguments).with_environment(|name| std::env::var(name).ok());
    let console = Arc::new(Console::new(invocation.is_json));
    if let Some(name) = invocation.properties.get("user.timezone") {
        Zone::set_local(name);
    }

    if let Some(help) = manual::requested_help(&invocation.command, invocation.wants_help) {
        console.line(&help);
        console.flush();
        return 0;
    }

    if let Err(failure) = invocation.reject_misplaced_options() {
        return fail(&console, &failure);
    }
    if let Some(usage_error) = &invocation.usage_error {
        console.error(usage_error);
    }

    let is_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let command = std::mem::take(&mut invocation.command);
    let refusal_of_changes = invocation.refusal_of_changes();
    if let Some(refusal) = &refusal_of_changes
        && commands::is_lasting_change(&command)
    {
        return fail(&console, refusal);
    }
    if command.first().is_some_and(|name| name == "top") {
        let result = run_top(&invocation, &command[1..], is_terminal);
        return result.map_or_else(|failure| fail(&console, &failure), |()| 0);
    }

    let has_raw_output = commands::has_raw_output(&command);
    if command.is_empty() || (commands::is_change(&command) && !has_raw_output) {
        console.continue_without_reader();
    }
    console.prints_watches.store(!has_raw_output, Ordering::Relaxed);
    if !invocation.is_json && !has_raw_output {
        console.line(&format!("Connecting to {}", invocation.servers));
        console.flush();
    }

    let (session, target) = match connect(&invocation, &console) {
        Ok(opened) => opened,
        Err(failure) => return fail(&console, &failure),
    };
    let shell = Shell::new(target, session, console, version.to_owned(), is_terminal);
    if command.is_empty() { shell.run_lines(refusal_of_changes) } else { shell.run_single(command) }
}

fn connect(invocation: &Invocation, console: &Arc<Console>) -> Result<(Session, Target), Failure> {
    let target = invocation.target()?;
    for remark in target.security.remarks() {
        console.error(&format!("oxkeeper cli: {remark}"));
    }

    // `top` also runs inside the shell. It connects to servers without this session, and takes its
    // security settings from the process-wide value.
    target.security.clone().set_for_process();
    target.properties.apply_address_preference();
    handle_signals()?;
    Ok((Session::open(&target, console)?, target))
}

/// Runs `top`, which needs no session.
fn run_top(invocation: &Invocation, tokens: &[String], is_terminal: bool) -> Result<(), Failure> {
    invocation.security()?.set_for_process();
    let properties = invocation.all_properties()?;
    properties.apply_address_preference();
    let login = invocation.credentials()?;
    session::reject_dns_srv(&invocation.servers)?;

    handle_signals()?;
    // Defer fatal signals until `reset`, so that `top` can restore the terminal first.
    interrupt::begin_command();
    let result = top::run(&invocation.servers, tokens, &properties, login.as_ref(), is_terminal);
    interrupt::reset();
    result
}

/// Call after loading the security settings: Kerberos is configured through the environment, which
/// cannot change once the signal thread runs.
fn handle_signals() -> Result<(), Failure> {
    interrupt::install()
        .map_err(|error| Failure::refused(format!("oxkeeper cli: cannot handle signals: {error}")))
}

fn fail(console: &Console, failure: &Failure) -> u8 {
    console.error(&failure.message());
    failure.exit_code()
}
