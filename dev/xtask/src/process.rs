//! Runs other programs.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// Re-executes `xtask` without the package variables that `cargo run` has set. The build of
/// `aws-lc-sys` depends on these variables: cargo would build it, and all that needs it, whenever a
/// command of xtask follows one of the developer's.
///
/// # Errors
/// It cannot be started.
pub(crate) fn reexec_without_cargo_variables() -> Result<(), String> {
    let variables = std::env::vars_os().map(|(name, _)| name);
    let variables: Vec<_> = variables
        .filter(|name| {
            ["CARGO_PKG_", "CARGO_MANIFEST_"]
                .iter()
                .any(|prefix| name.to_string_lossy().starts_with(prefix))
        })
        .collect();
    if variables.is_empty() {
        return Ok(());
    }
    let program = std::env::current_exe().map_err(|error| format!("xtask: {error}"))?;
    let mut command = Command::new(&program);
    for name in &variables {
        command.env_remove(name);
    }
    Err(format!("{}: {}", program.display(), command.args(std::env::args_os().skip(1)).exec()))
}

/// Runs a command, whose output stays visible.
///
/// # Errors
/// If it cannot be started or fails.
pub(crate) fn execute(command: &mut Command) -> Result<(), String> {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{command:?} ended with {status}")),
        Err(error) => Err(format!("{command:?}: {error}")),
    }
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// If it cannot be started or fails, with everything that it printed.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>, String> {
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .output()
        .map_err(|error| format!("{command:?}: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    Err(format!("{command:?} ended with {}:\n{printed}", output.status))
}

/// Runs a command and returns its standard output as text, without surrounding white space.
///
/// # Errors
/// As [`output`].
pub(crate) fn text(command: &mut Command) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&output(command)?).trim().to_owned())
}

/// Returns a command for the cargo that has started this program.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(root);
    cargo
}
