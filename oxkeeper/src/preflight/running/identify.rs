//! Tells `zkServer.sh` which processes are the server of a configuration, so that it signals no
//! other. A server is that of a configuration if it uses the same file or the same `dataDir`.
//!
//! A PID file is only a hint: it may be stale, empty or missing.

use super::{Match, RunningServer};
use crate::common::locate::directories_of;
use crate::preflight::data_files;
use oxkeeper_base::failure::Failure;
use oxkeeper_config::PartialConfig;
use oxkeeper_java_text::bounded;
use oxkeeper_kernel::process::{self, Process};
use oxkeeper_store::{Directories, names};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

/// What is known about one process.
enum Verdict {
    Own,
    Doubtful,
    Other,
}

/// Returns the ids of the server's processes; none if it is certain that no server runs. There are
/// two while a new server waits for one that is shutting down.
///
/// # Errors
/// The reason why a server may be running although none was found.
pub(crate) fn servers(zoo_cfg: &Path, pid_file: &Path) -> Result<Vec<u32>, String> {
    let config = PartialConfig::read(zoo_cfg).ok();
    let directories = directories_of(zoo_cfg).ok();
    let lock = directories.as_ref().map(|it| it.snapshots().join(names::LOCK)).unwrap_or_default();
    let named = read_pid(pid_file);

    let mut processes: Vec<Process> = process::all().collect();
    if processes.is_empty() {
        processes.extend(named.and_then(process::from_ps));
    }

    let mut own = Vec::new();
    let mut doubtful = None;
    for process in &processes {
        let is_named = named == Some(process.id);
        match judge(process, zoo_cfg, config.as_ref(), directories.as_ref(), is_named) {
            Verdict::Own => own.push(process.id),
            Verdict::Doubtful => doubtful = Some(process.id),
            Verdict::Other => {}
        }
    }
    if !own.is_empty() {
        return Ok(own);
    }

    // With `hidepid`, the processes of other users are not listed.
    let is_hidden = |id: &u32| processes.iter().all(|process| process.id != *id) && is_foreign(*id);
    if let Some(id) = doubtful.or(named.filter(is_hidden)) {
        return Err(format!("process {id} may be the server"));
    }
    for file in [zoo_cfg, pid_file, &lock] {
        if is_denied(file) {
            return Err(format!("cannot read {}: run this as the server's user", file.display()));
        }
    }
    if directories.as_ref().is_some_and(data_files::is_in_use) {
        return Err("an unknown process is using the data directory".to_owned());
    }
    Ok(own)
}

/// Refuses a configuration whose server is known to run. The directory's lock does not show a
/// ZooKeeper server that has no log open.
pub(crate) fn check_is_stopped(zoo_cfg: &Path) -> Result<(), Failure> {
    match servers(zoo_cfg, Path::new("")).unwrap_or_default().first() {
        None => Ok(()),
        Some(id) => Err(Failure::unexpected(format!(
            "{} is in use by a running server, process {id}: stop it first",
            zoo_cfg.display()
        ))),
    }
}

fn judge(
    process: &Process,
    zoo_cfg: &Path,
    config: Option<&PartialConfig>,
    directories: Option<&Directories>,
    is_named: bool,
) -> Verdict {
    let Some(server) = RunningServer::inspect(process.clone(), zoo_cfg, is_named) else {
        return Verdict::Other;
    };
    if directories.is_some_and(|it| process.has_open(&it.snapshots().join(names::LOCK))) {
        return Verdict::Own;
    }

    // In a container, the same path may be another file. Any Java program may take a zoo.cfg.
    let is_plain = !process.has_other_network() && server.custom_class.is_none();
    match server.compare(zoo_cfg, config) {
        Some(Match::ConfigFile) if is_plain => Verdict::Own,
        // An edited file does not tell which directory the process uses.
        Some(Match::DataDirectory) if is_plain && server.modified_file().is_none() => Verdict::Own,
        Some(Match::ConfigFile | Match::DataDirectory) if is_named => Verdict::Own,
        Some(Match::ConfigFile | Match::DataDirectory) => Verdict::Doubtful,
        _ if directories.is_some_and(|it| server.other_directory(it).is_some()) => Verdict::Other,
        // Its zoo.cfg may have been deleted with an old installation.
        _ if is_named && server.options.is_none() => Verdict::Own,
        _ => Verdict::Other,
    }
}

fn read_pid(file: &Path) -> Option<u32> {
    // Another user may have replaced the file with a FIFO, which would block.
    file.is_file().then(|| bounded::read_to_string(file).ok()?.trim().parse().ok())?
}

/// Returns whether a process with this id exists, and belongs to another user.
fn is_foreign(id: u32) -> bool {
    let pid = i32::try_from(id).ok().and_then(Pid::from_raw);
    pid.is_some_and(|pid| test_kill_process(pid) == Err(Errno::PERM))
}

fn is_denied(file: &Path) -> bool {
    let error = if file.is_file() { File::open(file).err() } else { file.metadata().err() };
    error.is_some_and(|error| error.kind() == ErrorKind::PermissionDenied)
}
