//! `oxkeeper locate`: prints a server's directories and client port as shell assignments, so that
//! scripts need not parse zoo.cfg.

use oxkeeper_base::failure::Failure;
use oxkeeper_config::{PartialConfig, PortSource};
use oxkeeper_store::{Directories, names};
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

/// Reads a zoo.cfg as the server does.
///
/// # Errors
/// The file cannot be read or parsed.
pub(crate) fn read_partial_config(file: &Path) -> Result<PartialConfig, Failure> {
    PartialConfig::read(file).map_err(|error| Failure::usage(error.message))
}

/// Returns the dataDir and dataLogDir of a zoo.cfg. The other options are not validated, so the
/// file may be incomplete or from a later version.
pub(crate) fn directories_of(file: &Path) -> Result<Directories, Failure> {
    // `read_partial_config` reports every error as a usage error. Opening the file first gives an
    // unreadable file a different exit code.
    File::open(file).map_err(|error| Failure::of_file(file, &error))?;
    let partial_config = read_partial_config(file)?;
    let Some(data) = partial_config.data_dir else {
        return Err(Failure::usage(format!("Unable to determine dataDir from {}", file.display())));
    };
    Ok(Directories { log: partial_config.data_log_dir.unwrap_or_else(|| data.clone()), data })
}

/// The address that `zkServer.sh status` queries.
pub(crate) struct StatusTarget {
    /// The name or address of the host.
    pub host: String,
    pub port: u16,
    /// Whether the port requires TLS.
    pub is_secure: bool,
}

impl StatusTarget {
    /// Returns `None` if the configuration has no client port.
    pub(crate) fn from_config(partial_config: &PartialConfig) -> Option<Self> {
        let found = partial_config.client_port.as_ref()?;
        Some(Self {
            host: found.host.clone().unwrap_or_else(|| "localhost".to_owned()),
            port: found.port,
            is_secure: found.is_secure,
        })
    }
}

/// Returns the lines in which ZooKeeper's `zkServer.sh status` reports its search for the port.
pub(crate) fn port_search_report(partial_config: Option<&PartialConfig>) -> String {
    const NO_ID: &str =
        "myid could not be determined, will not able to locate clientPort in the server configs.";
    const DENIED_ID: &str =
        "Cannot read myid: permission denied. Give this user access to dataDir and that file.";
    const NOT_STATIC: &str =
        "Client port not found in static config file. Looking in dynamic config file.";
    const NOT_DYNAMIC: &str = "Client port not found in the server configs";
    const NOT_PLAIN: &str =
        "Client port not found. Looking for secureClientPort in the static config.";

    let source = partial_config
        .and_then(|partial_config| partial_config.client_port.as_ref())
        .map(|port| port.source);
    let has_id = partial_config.is_some_and(|partial_config| partial_config.my_id.is_some());
    let mut lines = match source {
        Some(PortSource::ClientPort | PortSource::StaticLine) => vec![],
        Some(PortSource::DynamicLine) => vec![NOT_STATIC],
        Some(PortSource::SecureClientPort) | None if has_id => {
            vec![NOT_STATIC, NOT_DYNAMIC, NOT_PLAIN]
        }
        Some(PortSource::SecureClientPort) | None => vec![NO_ID, NOT_PLAIN],
    };

    // Without `myid`, the server's own `server.N` line is unknown.
    let data_dir = partial_config.and_then(|partial_config| partial_config.data_dir.as_ref());
    let my_id = data_dir.filter(|_| source.is_none()).map(|it| File::open(it.join(names::MY_ID)));
    if matches!(my_id, Some(Err(error)) if error.kind() == ErrorKind::PermissionDenied) {
        lines.insert(0, DENIED_ID);
    }

    let result = match partial_config.and_then(StatusTarget::from_config) {
        Some(StatusTarget { host, port, is_secure }) => {
            format!("Client port found: {port}. Client address: {host}. Client SSL: {is_secure}.")
        }
        None => "Unable to find either secure or unsecure client port in any configs. Terminating."
            .to_owned(),
    };
    lines.push(&result);
    lines.join("\n")
}

/// Prints assignments for a shell. All variables are assigned, also after a failure; those without
/// a value are empty.
///
/// # Errors
/// The file cannot be read or parsed, or has no dataDir.
pub(crate) fn run(file: &Path) -> Result<u8, Failure> {
    let read = read_partial_config(file);
    let partial_config = read.as_ref().ok();
    let directory = |path_of: fn(&PartialConfig) -> Option<&Path>| {
        partial_config
            .and_then(path_of)
            .map_or(Vec::new(), |path| path.as_os_str().as_bytes().to_vec())
    };
    let target = partial_config.and_then(StatusTarget::from_config);
    let part =
        |of: fn(&StatusTarget) -> String| target.as_ref().map(of).unwrap_or_default().into_bytes();

    let data_dir = partial_config.and_then(|config| config.data_dir.as_deref());
    let is_stopping = data_dir.is_some_and(oxkeeper_server::is_shutting_down);

    let mut text = Vec::new();
    for (name, value) in [
        ("dataDir", directory(|config| config.data_dir.as_deref())),
        ("dataLogDir", directory(|config| config.data_log_dir.as_deref())),
        ("isStopping", is_stopping.to_string().into_bytes()),
        ("clientPortAddress", part(|target| target.host.clone())),
        ("clientPort", part(|target| target.port.to_string())),
        ("isSSL", part(|target| target.is_secure.to_string())),
        ("clientPortReport", port_search_report(partial_config).into_bytes()),
    ] {
        text.extend([name.as_bytes(), b"=", &quoted(&value), b"\n"].concat());
    }
    crate::common::output::stdout().write_all(&text)?;

    match read?.data_dir {
        Some(_) => Ok(0),
        None => Err(Failure::usage(format!(
            "{}: dataDir is not set: add a line such as dataDir=/var/lib/zookeeper",
            file.display()
        ))),
    }
}

/// Quotes a value so that a shell expands nothing in it.
fn quoted(value: &[u8]) -> Vec<u8> {
    let pieces: Vec<&[u8]> = value.split(|byte| *byte == b'\'').collect();
    [b"'", &pieces.join(&b"'\\''"[..])[..], b"'"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_values_round_trip_through_a_shell() {
        for value in ["", "/a b # c", "it's $(echo x) `echo y` \\ \"z\"\n'", "目录"] {
            let quoted = String::from_utf8(quoted(value.as_bytes())).unwrap();
            let script = format!("value={quoted}; printf %s \"$value\"");
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, value.as_bytes());
        }
    }
}
