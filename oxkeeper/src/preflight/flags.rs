//! Takes the flags and the working directory from the running server. After a switch of
//! `JAVA_HOME`, the operator's own scripts start Oxkeeper with the same ones.

use super::Report;
use super::running::RunningServer;
use oxkeeper_config::value::Kind;
use oxkeeper_config::{mask_key, table};
use std::env;
use std::path::{Path, PathBuf};

/// Whose flags are checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flags {
    /// Those of the command line and the environment.
    Given,
    OfRunningServer,
}

impl Flags {
    /// Chooses the running server's flags unless the operator has given any for the server.
    pub(crate) fn of_operator(definitions: &[String]) -> Self {
        let has_variable = ["SERVER_JVMFLAGS", "JVMFLAGS"].map(env::var_os) != [None, None];
        let has_flag = definitions.iter().any(|it| !it.starts_with("zookeeper.client."));
        if has_variable || has_flag { Self::Given } else { Self::OfRunningServer }
    }
}

/// Enters the server's working directory, and reports everything that is taken. Returns the path of
/// `zoo_cfg` from there, and the server's `-D` flags without `-D`.
pub(super) fn take(
    report: &Report,
    running: &RunningServer,
    zoo_cfg: &Path,
) -> (PathBuf, Vec<String>) {
    let mut zoo_cfg = zoo_cfg.to_owned();
    let Some(process) = running.replaced_process() else { return (zoo_cfg, Vec::new()) };

    // This fails for another user's process, which the comparison with it reports.
    if let Ok(directory) = process.directory.read_link()
        && env::current_dir().is_ok_and(|own| own != directory)
        && let Ok(absolute) = std::path::absolute(&zoo_cfg)
        && env::set_current_dir(&process.directory).is_ok()
    {
        zoo_cfg = absolute;
        report.note(&format!("taken from {running}: working directory {}", directory.display()));
    }

    let mut definitions = Vec::new();
    for (key, value) in running.properties() {
        // Only paths are shown, because any other value may be a secret.
        let row = table::find(key.strip_prefix("zookeeper.").unwrap_or(&key));
        let is_path = row.is_some_and(|row| matches!(row.kind, Kind::Path));
        let shown = if is_path { format!("{key}={value}") } else { mask_key(&key, &value).into() };
        report.note(&format!("taken from {running}: -D{shown}"));
        definitions.push(format!("{key}={value}"));
    }
    (zoo_cfg, definitions)
}
